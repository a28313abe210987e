"""Share group filters and binding selectors in a cluster with an older release, which would ignore them."""
import base64
import socket
import struct
import urllib.parse

import pika
import pytest
from amqp_fixtures import connect, drain
from clusters import cluster, make_node  # noqa: F401
from command_line import martlet
from harness import free_port, until
from raw_client import RawClient

SELECTORS_LEVEL = 6
SELECTOR = {"x-selector": "amount > 100"}


@pytest.fixture
def node(make_node):
    controller, amqp_port = free_port(), free_port()
    created = make_node(controller, controller_quorum_voters=f"1@127.0.0.1:{controller}",
                        martlet_amqp_listeners=f"AMQP://127.0.0.1:{amqp_port}")
    created.amqp_port, created.controller = amqp_port, f"127.0.0.1:{controller}"
    created.start()
    until(lambda: f"amqp://127.0.0.1:{amqp_port}" in created.log.read_text(), 30)
    # The tests send requests to the controller without retries, so wait until it is active.
    martlet(created, "queue", "declare", "ready")
    return created


def text(value):
    """Encodes a compact string of fewer than 127 bytes."""
    return bytes([len(value) + 1]) + value.encode()


def register_broker(node, port, level):
    """Registers broker 9, as a release at this `martlet.version` level would."""
    features = [("metadata.version", 7, 33), ("eligible.leader.replicas.version", 0, 1), ("group.version", 0, 1),
                ("share.version", 0, 2), ("streams.version", 0, 1), ("transaction.version", 0, 2), ("kraft.version", 0, 1),
                ("martlet.version", 0, level)]
    client = RawClient(node.controller)
    client.request(62, 4, b"\0" + struct.pack(">i", 9) + text(node.settings["cluster.id"]) + b"incarnation-id-9"
                   + b"\2" + text("PLAINTEXT") + text("127.0.0.1") + struct.pack(">Hhb", port, 0, 0) + bytes([len(features) + 1])
                   + b"".join(text(name) + struct.pack(">hhb", low, high, 0) for name, low, high in features)
                   + b"\0\0\2log-directory-id" + struct.pack(">qb", -1, 0))
    assert struct.unpack_from(">h", client.response(), 5) == (0,)


def is_waiting(node):
    rows = martlet(node, "cluster", "metrics", "feature_waiting", check=False).stdout.splitlines()
    return any("message selectors" in row and "node 9" in row for row in rows)


def test_selectors_can_be_removed_but_not_added_while_a_node_is_older(node):
    channel = connect(node).channel()
    channel.queue_declare("q", durable=True)
    channel.queue_bind("q", "amq.direct", "old", SELECTOR)
    martlet(node, "group", "set", "old", "martlet.share.filter=amount > 100")
    with socket.create_server(("127.0.0.1", 0)) as older:
        register_broker(node, older.getsockname()[1], SELECTORS_LEVEL - 1)
        until(lambda: is_waiting(node))
        refused = martlet(node, "group", "set", "new", "martlet.share.filter=amount > 100", check=False)
        assert "martlet.share.filter cannot be set until node 9 is upgraded" in refused.stderr
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="406.*selector until node 9 is upgraded"):
            connect(node).channel().queue_bind("q", "amq.direct", "new", SELECTOR)
        channel.queue_bind("q", "amq.direct", "plain")
        channel.queue_unbind("q", "amq.direct", "old", SELECTOR)
        martlet(node, "group", "set", "old", "martlet.share.filter=")
        assert "x-selector" not in martlet(node, "exchange", "describe", "amq.direct").stdout

        register_broker(node, older.getsockname()[1], SELECTORS_LEVEL)
        until(lambda: not is_waiting(node))
        martlet(node, "group", "set", "new", "martlet.share.filter=amount > 100")
        channel.queue_bind("q", "amq.direct", "new", SELECTOR)


def store_binding(node, key, selector):
    """Binds amq.fanout to amq.direct without validation, with the request that an older broker sends to the controller."""
    field = b"\x0ax-selectorS" + struct.pack(">I", len(selector)) + selector.encode()
    arguments = urllib.parse.quote(base64.b64encode(struct.pack(">I", len(field)) + field), safe="+=")
    built_in_id = "A" * 22
    client = RawClient(node.controller)
    client.request(44, 1, b"\0\2" + bytes([119]) + text("") + b"\2" + text(f"binding/%2F/amq.direct/e/amq.fanout/{key}/{arguments}")
                   + b"\0" + text(f"{built_in_id} {built_in_id}") + b"\0\0\0\0")
    assert struct.unpack_from(">h", client.response(), 6) == (0,)


def test_a_stored_argument_filters_only_if_it_is_a_valid_selector(node):
    store_binding(node, "invalid", "amount != 5")
    store_binding(node, "valid", SELECTOR["x-selector"])
    channel = connect(node).channel()
    channel.confirm_delivery()
    channel.queue_declare("q", exclusive=True)
    channel.queue_bind("q", "amq.fanout")
    # Applications declare their bindings again at every start.
    channel.exchange_bind("amq.fanout", "amq.direct", "invalid", {"x-selector": "amount != 5"})
    for key in "invalid", "valid":
        for amount in 5, 500:
            channel.basic_publish("amq.direct", key, f"{key} {amount}", pika.BasicProperties(headers={"amount": amount}))
    assert drain(channel, "q") == ["invalid 5", "invalid 500", "valid 500"]
