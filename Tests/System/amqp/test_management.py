"""The RabbitMQ management API, called the way RabbitMQ tools call it, and RabbitMQ-compatible metrics."""
import base64
import hashlib
import random
import re
import subprocess
import urllib.parse

import pika
import pytest
from admin_listener import SETTING, admin_port, send_request
from amqp_fixtures import connect, count, declare, drain, make_amqp, publish  # noqa: F401
from command_line import martlet
from harness import FULL, ROOT, free_port, until
from management import Api, request
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, ConnectionClosedByBroker

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

ALL = {"configure": ".*", "write": ".*", "read": ".*"}


@pytest.fixture
def amqp(make_amqp):  # noqa: F811
    port = free_port()
    broker = make_amqp(f"martlet.management.listener=http://127.0.0.1:{port}", SETTING,
        "share.coordinator.state.topic.num.partitions=1")
    until(lambda: request(port, "GET", "whoami")[0] == 200)
    broker.api = Api(port)
    return broker


@pytest.fixture
def api(amqp):
    return amqp.api


def quoted(text):
    return urllib.parse.quote(text, safe="")


def login(amqp, user, password=None, host="/"):
    return connect(amqp, credentials=pika.PlainCredentials(user, password or user), virtual_host=host)


def salted(password, algorithm):
    return base64.b64encode(b"salt" + hashlib.new(algorithm, b"salt" + password.encode()).digest()).decode()


def test_queue_length_and_rate_are_available_to_autoscalers(amqp, api):
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    # Rates cover the last five to ten seconds, so the queue whose rate is checked comes last, after the broker has
    # created its internal topics.
    for name, is_temporary in [("other", False), ("jobs.fast", True), ("jobs", False)]:
        publish(channel, declare(channel, name, is_temporary), "a", "b", "c")
        channel.basic_get(name)
        assert api.length(name) == (2, 1)
    found = api("GET", "queues/%2f/jobs")
    assert (found["messages"], found["state"], found["consumers"], found["message_stats"]["publish"]) == (3, "running", 0, 3)
    assert 0 < found["message_stats"]["publish_details"]["rate"] <= 0.6
    page = api("GET", "queues/%2f?page=1&use_regex=true&pagination=false&name=%5Ejobs&page_size=100")
    assert ([item["name"] for item in page["items"]], page["page_count"], page["total_count"]) == (["jobs", "jobs.fast"], 1, 3)
    assert api("GET", "queues?columns=name,message_stats.publish&sort=name&sort_reverse=true&page=2&page_size=2")["items"] == [
        {"name": "jobs", "message_stats": {"publish": 3}}]
    assert api("GET", "queues/%2f/none", expect=404)["reason"] == "Not Found"
    api("GET", "queues?page=3&page_size=2", expect=400)
    overview = api("GET", "overview")
    assert (overview["queue_totals"]["messages_unacknowledged"], overview["object_totals"]["connections"]) == (3, 1)
    assert api("GET", "vhosts")[0]["messages"] == 9
    assert api("GET", f"health/checks/port-listener/{amqp.amqp_port}")["status"] == api("GET",
        "health/checks/alarms")["status"] == "ok"
    api("GET", "health/checks/protocol-listener/mqtt", expect=503)


def test_queue_created_with_the_cli_is_visible_with_its_messages(amqp, api):
    martlet(amqp, "queue", "create", "jobs")
    martlet(amqp, "queue", "publish", "jobs", input="one\ntwo\n")
    assert api.length("jobs") == (2, 0)
    assert [message["payload"] for message in api.get("jobs")] == ["one", "two"]


def test_queues_exchanges_and_bindings_are_created_and_deleted(amqp, api):
    name = 'a/b "c" <ü>'
    api("PUT", f"queues/%2f/{quoted(name)}", {"durable": "true", "arguments": {"x-max-length": 5}}, expect=201)
    api("PUT", f"queues/%2f/{quoted(name)}", {"arguments": {"x-max-length": 5.0}}, expect=204)
    assert "inequivalent arg 'x-max-length'" in api("PUT", f"queues/%2f/{quoted(name)}", {}, expect=400)["reason"]
    api("PUT", "exchanges/%2f/logs", {"type": "topic"}, expect=201)
    assert "unknown exchange type" in api("PUT", "exchanges/%2f/odd", {"type": "odd"}, expect=400)["reason"]
    ends = f"bindings/%2f/e/logs/q/{quoted(name)}"
    locations = [request(api.port, "POST", ends, {"routing_key": "a.#", "arguments": given})[2]["Location"] for given in ({},
        {"n": 1})]
    assert [binding["source"] for binding in api("GET", f"queues/%2f/{quoted(name)}/bindings")] == ["", "logs", "logs"]
    assert api.publish("a.b", "x", "logs") and not api.publish("b", "x", "logs")
    for location in locations:
        api("DELETE", f"{ends}/{location.split('/')[-1]}", expect=204)
    assert api("GET", "exchanges/%2f/logs/bindings/source") == []
    api("DELETE", f"queues/%2f/{quoted(name)}?if-empty=true", expect=400)
    api("DELETE", f"queues/%2f/{quoted(name)}/contents", expect=204)
    api("DELETE", f"queues/%2f/{quoted(name)}?if-empty=true", expect=204)
    api("DELETE", "exchanges/%2f/logs", expect=204)
    api("DELETE", "exchanges/%2f/logs", expect=404)


def test_messages_are_peeked_consumed_and_moved(amqp, api):
    channel = connect(amqp).channel()
    for name in ("from", "to", "copies"):
        declare(channel, name)
    assert api.publish("from", "first", headers={"n": 1, "deep": {"list": [True]}}, priority=3, timestamp=1700000000,
        user_id="guest")
    channel.confirm_delivery()
    channel.basic_publish("", "from", b"\xff\x00", pika.BasicProperties(headers={"CC": ["copies"]}))
    first, second = api.get("from")
    assert first["properties"] == {"headers": {"n": 1, "deep": {"list": [True]}}, "priority": 3, "timestamp": 1700000000,
        "user_id": "guest"}
    assert (first["redelivered"], first["message_count"], second["payload"], second["payload_encoding"]) == (False, 1, "/wA=",
        "base64")
    assert [(found["redelivered"], found["payload"]) for found in api.get("from", 1, truncate=2)] == [(True, "fi")]
    channel = connect(amqp).channel()
    publish(channel, "from", *map(str, range(600)))
    assert count(channel, "from") == 602
    assert api("POST", "queues/%2f/from/move", {"destination": "to", "count": 2}) == {"moved": 2, "remaining": 0}
    until(lambda: api("POST", "queues/%2f/from/move", {"destination": "to"})["remaining"] == 0)
    assert [api.length(name) for name in ("from", "to", "copies")] == [(0, 0), (602, 0), (1, 0)]
    assert api.get("to", 2, "ack_requeue_false")[0]["properties"] == first["properties"]
    assert drain(channel, "to") == list(map(str, range(600)))


def test_a_move_to_a_full_queue_loses_nothing(amqp, api):
    channel = connect(amqp).channel()
    declare(channel, "full", max_length=0, overflow="reject-publish")
    channel.queue_declare("from", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    publish(channel, "from", "a", "b")
    assert count(channel, "from") == 2
    assert "'full'" in api("POST", "queues/%2f/from/move", {"destination": "full"}, expect=400)["reason"]
    until(lambda: api.length("from") == (2, 0))


def test_connections_and_channels_are_shown_and_closed(amqp, api):
    connection = connect(amqp, client_properties={"connection_name": "<worker>"})
    channel = connection.channel()
    channel.basic_qos(prefetch_count=7)
    declare(channel, "q", single_active_consumer=True)
    for tag in ("first", "second"):
        channel.basic_consume("q", lambda *_: None, consumer_tag=tag)
    [found], [shown] = api("GET", "connections/"), api("GET", "channels")
    assert (found["client_properties"]["connection_name"], found["user"], found["port"]) == ("<worker>", "guest", amqp.amqp_port)
    assert (shown["prefetch_count"], shown["consumer_count"], shown["connection_details"]["name"]) == (7, 2, found["name"])
    single = api("GET", f"connections/{quoted(found['name'])}")
    assert all(single[field] == value for field, value in found.items() if not field.endswith("_oct_details"))
    details = [api("GET", path)["consumer_details"] for path in ("queues/%2f/q", f"channels/{quoted(shown['name'])}")]
    for consumers in [api("GET", "consumers"), *details]:
        assert [(consumer["consumer_tag"], consumer["active"]) for consumer in consumers] == [("first", True), ("second", False)]
    api("DELETE", f"connections/{quoted(found['name'])}", headers={"X-Reason": "go home"}, expect=204)
    with pytest.raises(ConnectionClosedByBroker, match="320.*go home"):
        connection.sleep(60)
    api("DELETE", f"connections/{quoted(found['name'])}", expect=404)


def test_tags_and_permissions_control_api_access(amqp, api):
    api("PUT", "vhosts/shop", expect=201)
    api("PUT", "queues/shop/secret")
    for user, tags in [("plain", ""), ("own", "management"), ("watcher", ["monitoring"]), ("maker", "policymaker, other")]:
        api("PUT", f"users/{user}", {"password": user, "tags": tags}, expect=201)
        api("PUT", f"permissions/%2f/{user}", {"configure": "^own", "write": "", "read": "^own"})
    admin = connect(amqp)
    name = quoted(api("GET", "connections")[0]["name"])
    policy = {"pattern": "^own", "definition": {"max-length": 1}}
    for method, path, body, allowed in [
        ("GET", "overview", None, "own watcher maker"), ("GET", "queues/shop", None, "watcher"), ("GET", "nodes", None, "watcher"),
        ("PUT", "queues/%2f/own", {}, "own watcher maker"), ("PUT", "queues/%2f/else", {}, ""), ("PUT", "policies/%2f/p", policy,
            "maker"),
        ("PUT", "policies/shop/p", policy, ""), ("PUT", "operator-policies/%2f/p", policy, ""), ("GET", "users", None, ""),
        ("POST", "queues/shop/secret/get", {"ackmode": "ack_requeue_true"}, ""), ("GET", "definitions", None, ""),
        ("PUT", "users/own", {"tags": "administrator"}, ""), ("PUT", "permissions/shop/own", ALL, ""),
        ("DELETE", f"connections/{name}", None, ""), ("DELETE", "connections/username/guest", None, ""),
    ]:
        done = [user for user in ("plain", "own", "watcher", "maker") if request(api.port, method, path, body, user)[0] < 300]
        assert done == allowed.split(), (method, path)
    assert admin.channel().is_open and api("GET", "connections", user="own") == []
    assert [queue["name"] for queue in api("GET", "queues", user="own")] == ["own"]
    assert api("GET", "whoami", password="wrong", expect=401)["error"] == "not_authorized"
    connection = login(amqp, "plain")
    api("DELETE", "users/plain", expect=204)
    with pytest.raises(ConnectionClosedByBroker):
        connection.sleep(60)
    assert "martlet.amqp.default.user" in api("DELETE", "users/guest", expect=400)["reason"]


def test_api_cannot_change_the_password_of_a_cluster_user(amqp, api):
    password = martlet(amqp, "user", "create", "alice").stdout.strip()
    until(lambda: "alice" in [user["name"] for user in api("GET", "users")])
    assert "martlet user" in api("PUT", "users/alice", {"password": "mine", "tags": ""}, expect=400)["reason"]
    api("PUT", "users/alice", {"tags": "management"}, expect=204)
    assert api("GET", "whoami", user="alice", password=password) == {"name": "alice", "tags": ["management"]}


def test_default_user_keeps_its_tags_and_configured_password(make_amqp):  # noqa: F811
    api = Api(free_port())
    make_amqp(f"martlet.management.listener=http://127.0.0.1:{api.port}", "martlet.amqp.default.password=secret")
    until(lambda: request(api.port, "GET", "whoami", password="secret")[0] == 200)
    api("POST", "definitions", {"users": [{"name": "guest", "password_hash": salted("guest", "sha256")}]}, password="secret")
    api("GET", "whoami", expect=401)
    api("POST", "definitions", api("GET", "definitions", password="secret"), password="secret")
    assert api("GET", "whoami", password="secret")["tags"] == ["administrator"]
    for body in ({"password": "bob", "tags": "management"}, {"tags": "management"}):
        api("PUT", "users/bob", body, password="secret")
        api("GET", "whoami", user="bob", expect=200 if "password" in body else 401)


def test_long_strings_are_preserved_or_rejected(amqp, api):
    body = "ä€" * 200_000
    api("PUT", "queues/%2f/q")
    assert api.publish("q", body)
    assert martlet(amqp, "queue", "get", "q", "--requeue").stdout.strip() == body
    api("PUT", "vhosts/many")
    # More than 500 definitions are planned and deleted in batches.
    names = [f"exchange-{number:0240}" for number in range(520 if FULL else 110)]
    api("POST", "definitions/many", {"exchanges": [{"name": name, "type": "direct"} for name in names]})
    saved = martlet(amqp, "amqp", "export").stdout
    assert saved.count('"exchange-') == len(names) and len(saved) > 1 << 15
    api("DELETE", "vhosts/many")
    martlet(amqp, "amqp", "import", "-", "-y", input=saved)
    assert martlet(amqp, "amqp", "export").stdout == saved
    assert "32767 bytes" in api("PUT", "vhosts/long", {"description": "x" * 30_000}, expect=400)["reason"]


def test_cross_site_requests_are_rejected(api):
    api("PUT", "queues/%2f/q", headers={"Origin": "http://evil.example"}, expect=401)
    api("PUT", "queues/%2f/q", headers={"Sec-Fetch-Site": "cross-site"}, expect=401)
    api("GET", "queues", headers={"Host": "evil.example"}, expect=401)
    for header in "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "Forwarded", "Via":
        api("GET", "queues", headers={header: "192.0.2.1"}, expect=401)
    api("PUT", "users/keda", {"password": "keda", "tags": "monitoring"})
    assert api("GET", "queues", user="keda", headers={"Host": "rabbitmq.default.svc"}) == []
    assert send_request(api.port, "/")[1]["Location"] == "console/" and send_request(api.port, "/console/login")[0] == 200


def test_topic_permissions_operator_policies_and_default_queue_type_are_applied(amqp, api):
    api("PUT", "vhosts/shop", {"default_queue_type": "quorum"})
    api("PUT", "users/a.b", {"password": "a.b", "tags": ""})
    api("PUT", "permissions/shop/a.b", ALL)
    api("PUT", "topic-permissions/shop/a.b", {"exchange": "amq.topic", "write": "^{username}$", "read": "^public"})
    api("PUT", "policies/shop/long", {"pattern": "", "definition": {"max-length": 3}})
    api("PUT", "policies/shop/young", {"pattern": "", "definition": {"max-age": "1h"}, "priority": 1})
    api("PUT", "operator-policies/shop/short", {"pattern": "^q", "definition": {"max-length": 2}})
    connection = login(amqp, "a.b", host="shop")
    channel = connection.channel()
    channel.queue_declare("q", durable=True)
    publish(channel, "q", "1", "2", "3")
    assert drain(channel, "q") == ["2", "3"]
    found = api("GET", "queues/shop/q")
    assert (found["type"], found["policy"], found["operator_policy"]) == ("quorum", "long", "short")
    channel.queue_bind("q", "amq.topic", "public.#")
    channel.basic_publish("amq.topic", "a.b", "")
    channel.basic_qos()
    for act, text in [(lambda c: c.queue_bind("q", "amq.topic", "#"), "read access to topic '#'"),
                      (lambda c: c.basic_publish("amq.topic", "axb", "") or c.basic_qos(), "write access to topic 'axb'")]:
        with pytest.raises(ChannelClosedByBroker, match=text):
            act(connection.channel())

    api("PUT", "queues/shop/events", {"arguments": {"x-queue-type": "stream", "x-max-age": "1D"}})
    topic = api("GET", "queues/shop/events")["topic"]

    def has_retention(milliseconds):
        return f"retention.ms={milliseconds} " in martlet(amqp, "topic", "describe", topic).stdout
    until(lambda: has_retention(3_600_000))
    api("DELETE", "policies/shop/young")
    until(lambda: has_retention(86_400_000))


def test_definitions_round_trip_through_import_and_export(amqp, api):
    definitions = {
        "users": [{"name": name, "password_hash": salted(name, name), "tags": ""} for name in ("md5", "sha256", "sha512")]
        + [{"name": "certificate", "password_hash": "", "tags": []}],
        "permissions": [{"user": name, "vhost": "shop"} | ALL for name in ("md5", "sha256", "sha512", "certificate")],
        "parameters": [{"component": "shovel", "vhost": "shop", "name": "s", "value": {}}],
        "policies": [{"vhost": "shop", "name": "p", "pattern": "", "definition": {"max-length": 9,
            "federation-upstream-set": "all"}}],
        "exchanges": [{"vhost": "shop", "name": name, "type": kind} for name, kind in [("e", "fanout"), ("odd", "x-odd")]],
        "queues": [{"vhost": "shop", "name": "q", "durable": True, "arguments": []}],
        "bindings": [{"vhost": "shop", "source": name, "destination": "q", "destination_type": "queue"} for name in ("e", "odd")]}
    plan = api("POST", "definitions?plan=true", definitions)
    assert [row["name"] for row in plan if row["action"] == "skip"] == ["shovel s", "odd", "odd to q"] and api("GET",
        "queues") == []
    assert "imported all but 3" in api("POST", "definitions", definitions, expect=400)["reason"]
    for name in ("md5", "sha256", "sha512"):
        assert count(login(amqp, name, host="shop").channel(), "q") == 0
    for name in ("sha256", "certificate"):
        with pytest.raises(AMQPConnectionError):
            login(amqp, name, "wrong", "shop")
    saved = api("GET", "definitions")
    assert {row["action"] for row in api("POST", "definitions?plan=true", saved)} == {"keep"}
    one = api("GET", "definitions/shop")
    api("DELETE", "vhosts/shop", expect=204)
    assert api("GET", "queues") == api("GET", "definitions")["permissions"] == api("GET", "policies") == []
    api("POST", "definitions", saved, expect=204)
    assert api("GET", "definitions") == saved
    api("POST", "definitions/other", one, expect=204)
    assert api("GET", "definitions/other") == one


@pytest.mark.release
def test_fuzzed_api_requests_all_get_a_response(amqp, api):
    api("PUT", "queues/%2f/q")
    rng = random.Random(1)
    routes = re.findall(r'routes\(\s*"(\w+)",\s+\w+:\s+"([^"]+)"',
                        (ROOT / "Sources/Frontends/QueueManagement/ApiRoute.swift").read_text())
    names = ["%2f", "%2f", "q", "q", "e", "amq.topic", "amq.default", "", "%ff%00", "%", "x" * 256]
    keys = """arguments durable type payload routing_key properties headers priority count ackmode destination pattern
        definition tags password_hash exchange configure read write queues users
        bindings name source x-max-length truncate timestamp""".split()

    def value(depth):
        plain = [None, True, -1, 1, 2 ** 63 - 1, 2 ** 70, 1e308, "", "q", "(", "x" * 300, "ack_requeue_true"]
        if depth == 0 or rng.random() < 0.6:
            return rng.choice(plain)
        return [table(depth - 1)] if rng.random() < 0.3 else table(depth - 1)

    def table(depth):
        return {key: value(depth) for key in rng.sample(keys, 14 if depth == 2 else 4)}
    for _ in range(6000 if FULL else 300):
        method, paths = rng.choice(routes)
        path = re.sub(r"\*", lambda _: rng.choice(names), rng.choice(paths.split()))
        query = rng.choice(["", "?page=0", "?page=1&page_size=9223372036854775807", "?sort=.&columns=,.",
            "?name=(&use_regex=true"])
        assert request(api.port, method, path + query, table(2))[0] in (200, 201, 204, 400, 401, 404, 405, 503), (method, path)
    for body in (b"[]", b"{", b"\xff", b'{"a":' * 60 + b"1" + b"}" * 60):
        api("PUT", "queues/%2f/q", body, expect=400)


@pytest.mark.release
def test_metrics_use_martlet_and_rabbitmq_names_and_escape_labels(amqp):
    port = admin_port(amqp)
    assert b"rabbitmq_connections 0" in send_request(port, "/metrics/rabbitmq")[2]
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    name = declare(channel, 'a"b\\c', dead_letter_exchange="amq.fanout")
    publish(channel, name, "a", "b", "c")
    channel.basic_reject(channel.basic_get(name)[0].delivery_tag, requeue=False)
    channel.basic_get(name)
    labels = r'{vhost="/",queue="a\"b\\c"}'
    for path, lines in [
        ("/metrics", [f"martlet_amqp_queue_{kind}{labels} 1" for kind in ("ready_messages", "unacked_messages",
            "dead_letters_total")]),
        ("/metrics/rabbitmq", [f"rabbitmq_queue_messages{labels} 2",
            'rabbitmq_global_messages_confirmed_total{protocol="amqp091"} 3',
                               'rabbitmq_message_size_bytes_bucket{le="100.0"} 3', "rabbitmq_channels_opened_total 1"]),
    ]:
        until(lambda: set(lines) <= set(send_request(port, path)[2].decode().splitlines()))  # noqa: B023
        checked = subprocess.run(
            [ROOT / ".venv/prometheus/usr/bin/promtool", "check", "metrics"], input=send_request(port, path)[2], capture_output=True
        )
        # Exit code 3 means that the output is valid but a metric name violates promtool's conventions.
        assert checked.returncode in ([0] if path == "/metrics" else [0, 3]), checked.stderr


def test_queue_commands_remove_only_the_requested_messages(amqp, api):
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    channel.queue_declare("orders", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})
    publish(channel, "orders", "held", "ready")
    channel.basic_get("orders")
    for _ in range(2):
        assert martlet(amqp, "queue", "get", "orders", "--requeue").stdout == "ready\n"
    martlet(amqp, "queue", "delete", "queue.orders", "--if-exists", "-y")
    assert "the backing topic of queue 'orders'" in martlet(amqp, "queue", "purge", "queue.orders", "-y", check=False).stderr
    assert api.length("orders") == (1, 1)
    martlet(amqp, "queue", "purge", "orders", "-y")
    assert api.length("orders") == (0, 1)
    output = martlet(amqp, "amqp", "user", "set", "guest", "--no-password", check=False).stderr
    assert "cannot clear the password of 'guest'" in output


def test_exclusive_standbys_are_listed_as_active_or_waiting(amqp, api):
    channel = connect(amqp).channel()
    queue = declare(channel, "jobs")
    for tag in ("first", "second"):
        channel.basic_consume(queue, print, consumer_tag=tag, arguments={"x-exclusive-standby": True})

    def statuses():
        return {row["consumer_tag"]: row["activity_status"] for row in api("GET", "consumers")}

    assert statuses() == {"first": "single_active", "second": "waiting"}
    channel.basic_cancel("first")
    assert statuses() == {"second": "single_active"}
