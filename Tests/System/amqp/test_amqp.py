"""RabbitMQ clients on the AMQP listener: pika, kombu, Celery, and a raw socket for frames that no library sends."""
import re
import socket
import struct
import subprocess
import sys

import kombu
import pika
import pytest
from amqp_fixtures import HEADER, amqp, channel, connect, consume, count, declare, drain, make_amqp, method, opened, publish, pump  # noqa: F401
from command_line import run_martlet
from harness import BINARY, free_port, until
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker, NackError, ProbableAuthenticationError, UnroutableError

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


def read_to_eof(link):
    return b"".join(iter(lambda: link.recv(1 << 16), b""))


# Connections

def test_port_in_use_is_fatal_only_if_configured_explicitly(make_broker, tmp_path):
    # At most one of the two brokers gets the default port, whatever else is running on the machine.
    log = [make_broker() for _ in range(2)][0].log
    until(lambda: log.read_text().count(" started ") == 2)
    text = log.read_text()
    assert "the default port is in use" in text and text.count("serving AMQP") + text.count("AMQP listener disabled") == 2
    with socket.create_server(("127.0.0.1", port := free_port())):
        result = run_martlet("broker", "--set", f"log.dirs={tmp_path}/other",
                             "--set", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}", "--set", "martlet.admin.listener=",
                             "--set", f"martlet.amqp.listeners=AMQP://127.0.0.1:{port}", check=False, timeout=60)
    assert result.returncode != 0 and f"AMQP://127.0.0.1:{port}" in result.stderr


@pytest.mark.parametrize("value, expected_text", [
    ("AMQPS://:5671", "cannot configure TLS on listener AMQPS"), ("5672", "such as AMQP://127.0.0.1:5672")])
def test_invalid_listener_setting_is_explained(tmp_path, value, expected_text):
    result = run_martlet("broker", "--set", f"log.dirs={tmp_path}", "--set", f"martlet.amqp.listeners={value}", check=False,
                         timeout=60)
    assert result.returncode != 0 and expected_text in result.stderr


def test_guest_can_authenticate_unless_the_node_has_an_authorizer(make_amqp):
    amqp = make_amqp()
    with pytest.raises(ProbableAuthenticationError, match="ACCESS_REFUSED"):
        connect(amqp, credentials=pika.PlainCredentials("guest", "other"))
    with pytest.raises(pika.exceptions.AMQPConnectionError, match="vhost other not found"):
        connect(amqp, virtual_host="other")
    amqp.stop()
    amqp.log.unlink()
    auth_broker = make_amqp("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                        "super.users=User:ANONYMOUS", "martlet.amqp.default.user=guest")
    with pytest.raises(ProbableAuthenticationError):
        connect(auth_broker)
    assert "guest cannot log in without permissions because this node has an authorizer" in auth_broker.log.read_text()


def test_wrong_protocol_header_is_answered_with_the_amqp_header(amqp):
    link = socket.create_connection(("127.0.0.1", amqp.amqp_port), timeout=60)
    link.sendall(b"GET / HT")
    assert read_to_eof(link) == HEADER


@pytest.mark.parametrize("frames, text", [
    (method(1, 20, 10, b"\0"), "CHANNEL_ERROR - second 'channel.open' seen"),
    (method(2, 60, 80, bytes(9)), "CHANNEL_ERROR - expected 'channel.open'"),
    (method(1, 50, 10, b"\0\0\x09a"), "FRAME_ERROR - a field is longer than its frame"),
    (method(1, 77, 1), "COMMAND_INVALID - unimplemented method"),
    (b"\x01\0\x01\xff\xff\xff\xff", "FRAME_ERROR - frame size 4294967303 exceeds the limit"),
    (b"\x03\0\x01\0\0\0\x01x\xce", "UNEXPECTED_FRAME - expected method frame"),
], ids=["open-twice", "not-open", "short", "unknown", "long", "body"])
def test_invalid_frame_closes_only_its_connection(amqp, channel, frames, text):
    link = opened(amqp)
    link.sendall(frames)
    assert text.encode() in read_to_eof(link)
    assert count(channel, declare(channel)) == 0


def test_idle_client_receives_heartbeats_and_times_out(amqp):
    assert b"\x08\0\0\0\0\0\0\xce" in read_to_eof(opened(amqp, heartbeat=1))
    assert "missed heartbeats from the AMQP client" in amqp.log.read_text()


def test_connection_metrics_limits_and_shutdown_apply_to_amqp(make_amqp):
    amqp = make_amqp("max.connections.per.ip=4")
    connection, metrics = connect(amqp), [BINARY, "cluster", "metrics", "listener_connections", "-b", amqp.address]
    assert re.search(r'listener="AMQP"\S* +1\n', subprocess.check_output(metrics, text=True))
    links = [opened(amqp) for _ in range(4)]
    until(lambda: "closed a new connection that exceeded max.connections.per.ip" in amqp.log.read_text())
    amqp.stop()
    with pytest.raises(ConnectionClosedByBroker, match="CONNECTION_FORCED"):
        pump(connection, lambda: False)
    for link in links:
        link.close()


# Queues and exchanges

@pytest.mark.parametrize("act, code, text", [
    (lambda c: c.basic_get("none"), 404, "no queue 'none' in vhost '/'"),
    (lambda c: c.queue_declare("q", durable=True), 406, "inequivalent arg 'durable' for queue 'q'"),
    (lambda c: declare(c, "q", message_ttl=5), 406, "received the value '5' of type 'signedint' but current is none"),
    (lambda c: declare(c, "r", expires=0), 406, "invalid arg 'x-expires'"),
    (lambda c: c.queue_declare("amq.q"), 403, "reserved prefix"),
    (lambda c: c.exchange_declare("x", "other"), 406, "unknown exchange type 'other'"),
    (lambda c: c.queue_bind("q", ""), 403, "default exchange"),
    (lambda c: c.basic_ack(7), 406, "unknown delivery tag 7"),
    (lambda c: c.basic_publish("none", "", "a"), 404, "no exchange 'none'"),
    (lambda c: publish(c, "q", "a", user_id="other"), 406, "user_id property set to 'other'"),
    (lambda c: publish(c, "q", bytes((16 << 20) + 1)), 406, "larger than configured max size 16777216"),
])
def test_channel_error_closes_only_its_channel(amqp, channel, act, code, text):
    declare(channel, "q")
    with pytest.raises(ChannelClosedByBroker, match=re.escape(text)) as closed:
        act(channel)
        count(channel, "q")
    assert closed.value.reply_code == code
    assert count(channel.connection.channel(), "q") == 0


def test_routing_for_each_exchange_type(channel):
    bindings = {"direct": ("amq.direct", "a.b", None), "fanout": ("amq.fanout", "other", None),
                "topic": ("amq.topic", "*.#.b", None),
                "all": ("amq.match", "", {"n": 1, "s": "x"}), "any": ("amq.match", "", {"x-match": "any", "n": 1, "s": "x"})}
    for queue, (exchange, key, arguments) in bindings.items():
        channel.queue_bind(declare(channel, queue), exchange, key, arguments)
    channel.exchange_declare("all", "fanout")
    for exchange in {exchange for exchange, _, _ in bindings.values()}:
        channel.exchange_bind(exchange, "all")
    # This binding creates a cycle.
    channel.exchange_bind("all", "amq.fanout")
    for key, headers in [("a.b", {"n": 1, "s": "x"}), ("a.c.b", {"n": 1}), ("b", {"n": "1"})]:
        channel.basic_publish("all", key, key, pika.BasicProperties(headers=headers))
    assert {queue: drain(channel, queue) for queue in bindings} == {
        "direct": ["a.b"], "fanout": ["a.b", "a.c.b", "b"], "topic": ["a.b", "a.c.b"], "all": ["a.b"], "any": ["a.b", "a.c.b"]}


def test_unroutable_message_goes_to_the_alternate_exchange_or_is_returned(channel):
    channel.confirm_delivery()
    channel.exchange_declare("x", arguments={"alternate-exchange": "amq.fanout"})
    with pytest.raises(UnroutableError):
        channel.basic_publish("x", "k", "returned", mandatory=True)
    channel.queue_bind(declare(channel, "rest"), "amq.fanout")
    channel.basic_publish("x", "k", "kept", mandatory=True)
    assert drain(channel, "rest") == ["kept"]


def test_exclusive_and_auto_delete_queues_are_deleted_on_disconnect(amqp, channel):
    owner = connect(amqp)
    own = owner.channel()
    own.queue_declare("own", exclusive=True)
    own.queue_declare("auto", auto_delete=True)
    consume(own, "auto")
    with pytest.raises(ChannelClosedByBroker, match="RESOURCE_LOCKED"):
        count(channel, "own")
    owner.close()
    for queue in ["own", "auto"]:
        with pytest.raises(ChannelClosedByBroker, match="NOT_FOUND"):
            count(channel.connection.channel(), queue)


# Messages

def test_message_body_and_properties_round_trip(amqp):
    channel, body = connect(amqp, frame_max=8192).channel(), bytes(range(256)) * 20_000
    sent = pika.BasicProperties(content_type="a/b", headers={"list": [1, "é", None], "table": {"t": True}},
                                delivery_mode=2, priority=200,
                                correlation_id="c", timestamp=1 << 40)
    channel.basic_publish("", declare(channel, "q"), body, sent)
    _, properties, got = channel.basic_get("q")
    assert got == body and vars(properties) == vars(sent)


def test_round_robin_delivery_respects_prefetch_and_redelivers_unacked_messages(amqp, channel):
    other = connect(amqp).channel()
    for each in [channel, other]:
        each.basic_qos(prefetch_count=2)
    first, second = consume(channel, declare(channel, "q")), consume(other, "q")
    publish(channel, "q", *"abcde")
    pump(channel.connection, lambda: len(first) == 2)
    pump(other.connection, lambda: len(second) == 2)
    assert [body for _, body in first + second] == list("acbd") and count(channel, "q") == 1
    other.connection.close()
    channel.basic_ack(2, multiple=True)
    pump(channel.connection, lambda: len(first) == 4)
    assert [(body, method.redelivered) for method, body in first[2:]] == [("b", True), ("d", True)]


@pytest.mark.parametrize("temporary", [False, True], ids=["log", "memory"])
def test_priorities_and_queue_length_limits(channel, temporary):
    declare(channel, "ranked", temporary, max_priority=5)
    for body, priority in [("low", None), ("high", 9), ("middle", 2), ("top", 5)]:
        publish(channel, "ranked", body, priority=priority)
    assert drain(channel, "ranked") == ["high", "top", "middle", "low"]
    channel.confirm_delivery()
    publish(channel, declare(channel, "short", temporary, max_length=2), *"abc")
    assert drain(channel, "short") == ["b", "c"]
    with pytest.raises(NackError):
        publish(channel, declare(channel, "strict", temporary, max_length=2, overflow="reject-publish"), *"abc")
    assert drain(channel, "strict") == ["a", "b"]
    publish(channel, declare(channel, "small", temporary, max_length_bytes=5), "aa", "bb", "cc")
    assert drain(channel, "small") == ["bb", "cc"]


def test_rejected_message_is_retried_through_a_ttl_queue(channel):
    declare(channel, "work", dead_letter_exchange="", dead_letter_routing_key="wait")
    declare(channel, "wait", dead_letter_exchange="", dead_letter_routing_key="work", message_ttl=20)
    publish(channel, "work", "job")
    for _ in range(3):
        method, properties, _ = until(lambda: (got := channel.basic_get("work"))[0] and got)
        channel.basic_reject(method.delivery_tag, requeue=False)
    deaths = [(death["queue"], death["reason"], death["count"]) for death in properties.headers["x-death"]]
    assert deaths == [("wait", "expired", 2), ("work", "rejected", 2)]


def test_dead_letter_cycle_is_broken(channel):
    for queue, key in [("a", "b"), ("b", "a")]:
        declare(channel, queue, max_length=0, dead_letter_exchange="amq.direct", dead_letter_routing_key=key)
        channel.queue_bind(queue, "amq.direct", queue)
        channel.queue_bind(declare(channel, "seen"), "amq.direct", queue)
    publish(channel, "a", "letter")
    until(lambda: count(channel, "seen") == 2 and count(channel, "a") + count(channel, "b") == 0)
    assert drain(channel, "seen") == ["letter", "letter"]


def test_transaction_takes_effect_on_commit(channel):
    declare(channel, "q")
    channel.tx_select()
    publish(channel, "q", "dropped")
    channel.tx_rollback()
    publish(channel, "q", "kept")
    assert count(channel, "q") == 0
    channel.tx_commit()
    assert drain(channel, "q") == ["kept"]


@pytest.mark.parametrize("is_full", [False, True])
def test_a_transaction_acknowledges_only_if_its_publishes_are_stored(amqp, channel, is_full):
    publish(channel, declare(channel, "in"), "job")
    publish(channel, declare(channel, "out", max_length=1 if is_full else 2, overflow="reject-publish"), "first")
    assert (count(channel, "in"), count(channel, "out")) == (1, 1)
    worker = connect(amqp).channel()
    worker.tx_select()
    worker.basic_ack(worker.basic_get("in")[0].delivery_tag)
    publish(worker, "out", "result")
    if is_full:
        with pytest.raises(ChannelClosedByBroker, match="partial tx completion"):
            worker.tx_commit()
    else:
        worker.tx_commit()
    worker.connection.close()
    assert (drain(channel, "in"), drain(channel, "out")) == ((["job"], ["first"]) if is_full else ([], ["first", "result"]))


def test_direct_reply_to_needs_no_reply_queue(amqp, channel):
    replies, server = consume(channel, "amq.rabbitmq.reply-to", auto_ack=True), connect(amqp).channel()
    publish(channel, declare(channel, "calls"), "question", reply_to="amq.rabbitmq.reply-to")
    _, properties, _ = until(lambda: (got := server.basic_get("calls", auto_ack=True))[0] and got)
    publish(server, properties.reply_to, "answer")
    assert pump(channel.connection, lambda: replies)[0][1] == "answer"


# Memory

def test_queue_memory_limit_blocks_publishers_without_message_loss(make_amqp):
    amqp = make_amqp("martlet.amqp.queues.max.bytes=100000")
    sender, channel, events = connect(amqp), connect(amqp).channel(), []
    sender.add_on_connection_blocked_callback(lambda *_: events.append("blocked"))
    sender.add_on_connection_unblocked_callback(lambda *_: events.append("unblocked"))
    bodies = [f"{number:1000}" for number in range(100)]
    publish(own := sender.channel(), declare(channel, "q", temporary=True), *bodies[:70])
    until(lambda: count(channel, "q") >= 64)
    publish(own, "q", *bodies[70:])
    pump(sender, lambda: events)
    assert events == ["blocked"] and 50 < count(channel, "q") < 100
    got = consume(channel, "q", auto_ack=True)
    pump(channel.connection, lambda: len(got) == 100)
    pump(sender, lambda: events[-1] == "unblocked")
    assert [body for _, body in got] == bodies


def test_transaction_memory_is_charged_per_queue_and_does_not_block_publishers(make_amqp):
    amqp = make_amqp("martlet.amqp.queues.max.bytes=100000")
    wide, held, channel = (connect(amqp).channel() for _ in range(3))
    for _ in range(100):
        wide.queue_bind(declare(wide, temporary=True), "amq.fanout")
    wide.tx_select()
    with pytest.raises(ChannelClosedByBroker, match="not enough queue memory for this transaction"):
        for _ in range(20):
            wide.basic_publish("amq.fanout", "", "")
        wide.tx_commit()
    held.tx_select()
    publish(held, declare(held, "q", temporary=True), bytes(95_000))
    count(held, "q")
    publish(channel, "q", bytes(10_000))
    assert count(channel, "q") == 1
    with pytest.raises(ChannelClosedByBroker, match="not enough queue memory for this transaction"):
        publish(held, "q", bytes(10_000))
        held.tx_commit()
    publish(channel, "q", "next")
    assert count(channel, "q") == 2


def test_long_queue_does_not_starve_other_channels(amqp, channel):
    for name in "ab":
        publish(channel, declare(channel, name), *[name * 100_000] * 400)
    count(channel, "b")
    link = opened(amqp)
    link.sendall(method(2, 20, 10, b"\0") + b"".join(
        method(number, 60, 20, b"\0\0\x01" + name + b"\0\x02\0\0\0\0") for number, name in ((1, b"a"), (2, b"b"))))
    while b"b" * 100 not in link.recv(1 << 20):
        pass
    assert count(channel, "a") > 100


def test_publish_order_is_preserved_with_many_topic_bindings(channel):
    declare(channel, "q")
    for number in range(200):
        channel.queue_bind("q", "amq.topic", f"{'*.' * 100}{number}")
    bodies = [str(number) for number in range(200)]
    for body in bodies:
        channel.basic_publish("amq.topic", "w." * 100 + body, body)
    assert drain(channel, "q") == bodies


def test_huge_message_interleaved_with_other_frames_does_not_block_the_next_message(make_amqp):
    amqp = make_amqp("queued.max.request.bytes=2000000")
    channel, link = connect(amqp).channel(), opened(amqp)
    declare(channel, "q")
    link.sendall(method(2, 20, 10, b"\0"))
    header = struct.pack(">BHIHHQH", 2, 1, 14, 60, 0, 100 * 100_000, 0) + b"\xce"
    part = struct.pack(">BHI", 3, 1, 100_000) + bytes(100_000) + b"\xce" + method(2, 60, 10, bytes(7))
    link.sendall((method(1, 60, 40, b"\0\0\0\x01q\0") + header + part * 100) * 2)
    until(lambda: count(channel, "q") == 2, 60)


def test_messages_stay_queued_while_the_consumer_does_not_read_its_socket(amqp, channel):
    declare(channel, "q")
    link = opened(amqp)
    link.sendall(method(1, 60, 20, b"\0\0\x01q\0\x02\0\0\0\0"))
    until(lambda: channel.queue_declare("q", passive=True).method.consumer_count)
    publish(channel, "q", *[bytes(100_000)] * 400)
    assert count(channel, "q") > 200
    received = 0
    while received < 400 * 100_000:
        received += len(link.recv(1 << 20))
    until(lambda: count(channel, "q") == 0)


# Higher-level libraries

def test_kombu(amqp):
    with kombu.Connection(amqp.url, login_method="AMQPLAIN") as connection, connection.SimpleQueue("jobs") as queue:
        queue.put({"number": 1})
        message = queue.get(timeout=60)
        message.ack()
        assert message.payload == {"number": 1} and queue.qsize() == 0


def test_celery_worker_runs_a_task_and_answers_a_ping(amqp, tmp_path):
    (tmp_path / "tasks.py").write_text(
        f"import celery\napp = celery.Celery(broker='{amqp.url}', backend='rpc://')\n@app.task\ndef add(a, b):\n    return a + b\n")
    worker = subprocess.Popen([sys.executable, "-m", "celery", "-A", "tasks", "worker", "--pool=solo", "--events"], cwd=tmp_path)
    try:
        program = "from tasks import *\nprint(add.delay(2, 3).get(60), app.control.ping(timeout=60, limit=1))"
        assert re.fullmatch(r"5 .*'pong'.*\n", subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True))
    finally:
        worker.kill()
        worker.wait()


def test_kombu_can_raise_consumer_prefetch_as_celery_does_for_eta_tasks(amqp, channel):
    publish(channel, declare(channel, "q"), "a", "b", "c")
    with kombu.Connection(amqp.url) as connection:
        own, held = connection.channel(), []
        own.basic_qos(0, 1, False)
        own.basic_consume("q", callback=held.append)
        connection.drain_events(timeout=30)
        own.basic_qos(0, 2, False)
        connection.drain_events(timeout=30)
        assert len(held) == 2 and count(channel, "q") == 1
