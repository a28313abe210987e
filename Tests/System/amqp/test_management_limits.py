"""The management API with long lists, large bodies and little memory, and the fields that frameworks and monitors require."""
import base64
import http.client
import json
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from admin_listener import SETTING, admin_port, send_request
from amqp_fixtures import connect, declare, make_amqp, method, opened, publish  # noqa: F401
from command_line import martlet
from harness import free_port, until
from management import Api, request

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

LOGIN = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}
PEEK = {"count": 1, "ackmode": "ack_requeue_true"}


@pytest.fixture
def amqp(make_amqp):  # noqa: F811
    """A broker whose management requests share 8 MiB."""
    port = free_port()
    broker = make_amqp(f"martlet.management.listener=http://127.0.0.1:{port}", SETTING,
                       "share.coordinator.state.topic.num.partitions=1", f"martlet.memory.budget.bytes={32 << 20}")
    until(lambda: request(port, "GET", "whoami")[0] == 200)
    broker.api = Api(port)
    return broker


@pytest.fixture
def api(amqp):
    return amqp.api


@pytest.fixture
def channel(amqp):
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    return channel


def test_lists_longer_than_a_batch_are_sorted_paged_and_summed(api, channel):
    names = [declare(channel, f"q{number:03}", temporary=True) for number in range(140)]
    publish(channel, "q139", "a", "b")
    publish(channel, "q007", "c")
    with ThreadPoolExecutor(8) as pool:
        for rows in pool.map(lambda _: api("GET", "queues"), range(8)):
            assert [(row["name"], row["state"]) for row in rows] == [(name, "running") for name in names]
    assert api("GET", "queues?page=1&page_size=2&sort=messages&sort_reverse=true&columns=name") == {
        "items": [{"name": "q139"}, {"name": "q007"}], "item_count": 2, "page": 1, "page_size": 2, "page_count": 70,
        "filtered_count": 140, "total_count": 140}
    assert [row["destination"] for row in api("GET", "bindings?page=2")["items"]] == names[100:]
    assert api("GET", "overview")["queue_totals"]["messages"] == api("GET", "vhosts/%2f")["message_stats"]["publish"] == 3


def test_channel_index_is_read_in_several_batches(amqp, api):
    links = [opened(amqp) for _ in range(210)]
    for link in links:
        link.sendall(b"".join(method(number, 20, 10, b"\0") for number in range(2, 11)))
    until(lambda: api("GET", "overview")["object_totals"]["channels"] == 2100)
    names = [row["name"] for row in api("GET", "channels?columns=name")]
    assert len(names) == 2100 and names == sorted(set(names))
    assert [row["name"] for row in api("GET", "channels?page=21")["items"]] == names[2000:]


def test_unread_response_holds_memory_and_only_large_requests_are_refused(api, channel):
    publish(channel, declare(channel, "large"), b"x" * (8 << 20))
    publish(channel, declare(channel, "small"), "kept")
    stalled = http.client.HTTPConnection("127.0.0.1", api.port, timeout=120)
    stalled.connect()
    stalled.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    stalled.request("POST", "/api/queues/%2f/large/get", json.dumps(PEEK), LOGIN)
    with stalled.getresponse() as response:
        assert response.status == 200
        refused = api("POST", "queues/%2f/small/get", {"ackmode": "ack_requeue_false"}, expect=503)
        assert "martlet.memory.budget.bytes" in refused["reason"]
        assert api("GET", "health/checks/alarms")["status"] == "ok" and api.length("small") == (1, 0)
    assert api.get("small")[0]["payload"] == "kept"


def test_tunneled_response_returns_its_memory(amqp, api, channel):
    body = "a€" * (700 << 10)
    publish(channel, declare(channel, "q"), body)
    for _ in range(2):
        assert martlet(amqp, "queue", "get", "q", "--requeue").stdout.strip() == body
    assert api.get("q")[0]["payload"] == body


def test_large_payload_of_control_characters_is_base64(api, channel):
    publish(channel, declare(channel, "q"), b"\1" * 10, b"\1" * 300_001, b"")
    small, large, empty = api.get("q")
    assert (small["payload"], empty["payload"], large["payload_encoding"]) == ("\1" * 10, "", "base64")
    assert base64.b64decode(large["payload"], validate=True) == b"\1" * 300_001


def test_oversized_bodies_get_status_413(api):
    assert "martlet amqp import" in api("POST", "definitions", {"queues": [{}] * 100_000}, expect=413)["reason"]
    api("POST", "definitions", {"queues": [], "comment": '"{},' * 100_000}, expect=204)
    api("POST", "definitions", b" " * (20 << 20), expect=413)
    chunked = http.client.HTTPConnection("127.0.0.1", api.port, timeout=120)
    chunked.request("POST", "/api/definitions", iter([b" " * (1 << 20)] * 20), LOGIN)
    assert chunked.getresponse().status == 413


def test_concurrent_uploads_all_finish(api):
    with ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda _: api("POST", "unknown", b" " * (4 << 20), expect=404), range(12)))


def test_startup_checks_of_frameworks_and_monitors(api):
    assert api("GET", "overview")["disable_stats"] is False
    assert {"name": "stream_queue", "state": "enabled"} in api("GET", "feature-flags?columns=name,state")
    api("PUT", "queues/%2f/q", {"arguments": {"x-queue-type": "quorum"}})
    assert api("GET", "queues/%2f/q")["delivery_limit"] == 20
    api("PUT", "policies/%2f/p", {"pattern": "q", "apply-to": "quorum_queues", "definition": {"delivery-limit": -1}})
    assert api("GET", "queues/%2f/q")["delivery_limit"] == "unlimited"
    assert send_request(api.port, "/api/overview")[1]["WWW-Authenticate"] == 'Basic realm="RabbitMQ Management"'
    assert api("GET", "nodes/rabbit@localhost")["name"] == api("GET", "overview")["node"]
    api("GET", "nodes/martlet@99", expect=404)
    assert api("GET", "health/checks/node-is-quorum-critical")["status"] == "ok"


def test_queue_shows_its_head_message_and_consumer_timeout(api, channel):
    publish(channel, declare(channel, "q", consumer_timeout=123_000, max_length=9), "a", "b", timestamp=1_700_000_000)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("q", lambda *_: None)
    until(lambda: api("GET", "queues/%2f/q")["message_stats"]["deliver"] == 1)
    found = api("GET", "queues/%2f/q")
    assert found["consumer_details"][0]["consumer_timeout"] == 123_000
    assert 0 <= found["consumer_utilisation"] <= 1 and found["effective_settings"]
    until(lambda: api("GET", "queues/%2f/q")["head_message_timestamp"] == 1_700_000_000)


def test_implicit_permissions_are_listed_and_users_are_deleted_in_bulk(api):
    full = {"configure": ".*", "write": ".*", "read": ".*"}
    assert api("GET", "permissions/%2f/guest") == {"user": "guest", "vhost": "/"} | full
    assert api("GET", "definitions")["permissions"] == []
    for user in ("ann", "bob", "eve"):
        api("PUT", f"users/{user}", {"password": user, "tags": "management"})
        api("PUT", f"permissions/%2f/{user}", full)
    api("POST", "users/bulk-delete", {"users": ["ann"]}, user="eve", expect=401)
    api("POST", "users/bulk-delete", {"users": "ann"}, expect=400)
    api("POST", "users/bulk-delete", {"users": ["ann", "bob", "guest", "unknown"]}, expect=204)
    assert [row["name"] for row in api("GET", "users")] == [row["user"] for row in api("GET", "permissions")] == ["eve", "guest"]
    assert "no permissions found" in api("GET", "permissions/%2f/ann", expect=404)["detail"]
    assert "no topic permissions found" in api("DELETE", "topic-permissions/%2f/ann", expect=404)["detail"]


def test_names_that_print_alike_share_one_metric_series(amqp, api):
    for name in ("%fe", "%ff", "%01", "%02", "%c3%a9", "e%cc%81"):
        api("PUT", f"queues/%2f/{name}", {"durable": False, "auto_delete": True})
    for path in ("/metrics", "/metrics/rabbitmq"):
        lines = send_request(admin_port(amqp), path)[2].split(b"\n")
        series = [line.rpartition(b" ")[0] for line in lines if b'queue="' in line]
        assert series and len(series) == len(set(series))
