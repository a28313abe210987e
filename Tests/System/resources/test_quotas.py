"""Client quotas: reported throttle times, enforcement against clients that ignore them, and which clients share a quota."""
import json
import re
import socket
import struct
import subprocess
import time

import kafka
import pytest
from command_line import martlet
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, until
from kafka import KafkaConsumer, KafkaProducer
from kafka.admin import KafkaAdminClient
from kafka.protocol.admin.client_quotas import AlterClientQuotasRequest, DescribeClientQuotasRequest
from sasl_clients import PasswordBroker
from tour_fixtures import run

# Allows a burst of two seconds' worth of quota.
SHORT = ("quota.window.num=3", "controller.quota.window.num=3")
# A quota window long enough that recorded usage outlasts any stall of the machine.
LONG = ("quota.window.num=301",)


def quota(address, *args, code=0):
    return martlet(address, "quota", *args, code=code, timeout=60)


class ThrottledProducer:
    """A producer that records the throttle times it receives, in seconds."""

    def __init__(self, address, client="x", **settings):
        self.seconds = []
        self.producer = Producer({
            "bootstrap.servers": address, "client.id": client, "linger.ms": 0, "batch.size": 100_000,
            "throttle_cb": lambda event: event.throttle_time and self.seconds.append(event.throttle_time), **settings})

    def send(self, count, size=10_000):
        for _ in range(count):
            self.producer.produce("t", bytes(size), partition=0)
            self.producer.poll(0)
        assert self.producer.flush(60) == 0
        self.producer.poll(0)
        return self.seconds


def max_allowed_bytes(limit, started, request):
    """Returns the most bytes allowed since `began` under SHORT: the quota for the elapsed time and three samples, plus the last
    request.
    """
    return limit * (time.monotonic() - started + 3) + request


def test_producer_is_throttled_to_its_quota(make_broker):
    broker = make_broker(*SHORT)
    quota(broker.address, "set", "--client-id", "x", "--produce", "100KB")
    started = time.monotonic()
    client = ThrottledProducer(broker.address)
    assert sum(client.send(50)) > 1
    # The producer does not wait out the throttle time of its last request.
    assert 500_000 < max_allowed_bytes(100_000, started, 100_000)
    assert not ThrottledProducer(broker.address, "other").send(50)
    metrics = martlet(broker, "cluster", "metrics", check=False, timeout=60)
    counted, = re.findall(r'martlet_throttle_seconds_total\S*Produce\S*\s+(\S+)', metrics.stdout)
    assert float(counted) * 1000 == pytest.approx(sum(client.seconds) * 1000, abs=len(client.seconds))

    producer = KafkaProducer(bootstrap_servers=broker.address, client_id="x", compression_type=None)
    for _ in range(50):
        producer.send("t", bytes(10_000))
    producer.flush()
    assert 1_000_000 < max_allowed_bytes(100_000, started, 100_000)
    reported = [value for group in producer.metrics().values() for name, value in group.items() if name == "throttle-time-max"]
    assert max(reported) > 0
    producer.close()


def test_throttled_consumers_receive_all_records_within_their_quota(make_broker):
    broker = make_broker(*SHORT)
    ThrottledProducer(broker.address).send(60)
    quota(broker.address, "set", "--default-client-id", "--fetch", "200KB")
    reported = []
    confluent = Consumer({
        "bootstrap.servers": broker.address, "group.id": "g", "client.id": "confluent", "fetch.max.bytes": 100_000,
        "message.max.bytes": 100_000, "throttle_cb": lambda event: reported.append(event.throttle_time)})
    confluent.assign([TopicPartition("t", 0, 0)])
    python = KafkaConsumer(bootstrap_servers=broker.address, client_id="python", fetch_max_bytes=100_000,
                           max_partition_fetch_bytes=100_000)
    python.assign([kafka.TopicPartition("t", 0)])
    python.seek(kafka.TopicPartition("t", 0), 0)
    for poll in (lambda: confluent.consume(100, timeout=0.1), lambda: sum(python.poll(100).values(), [])):
        started, records = time.monotonic(), []
        until(lambda: records.extend(poll()) or len(records) == 60)
        assert 600_000 < max_allowed_bytes(200_000, started, 100_000)
        assert [record.offset if isinstance(record.offset, int) else record.offset() for record in records] == list(range(60))
    assert max(reported) > 0
    confluent.close()
    python.close()


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def fetch(connection, client, offset):
    """Sends a Fetch v4 request. Returns the response size in bytes and the throttle time in seconds."""
    body = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + struct.pack(">i", 1) + text("t")
    body += struct.pack(">iiqi", 1, 0, offset, 1 << 20)
    request = struct.pack(">hhi", 1, 4, 7) + text(client) + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    length, _, throttle = struct.unpack(">iii", connection.recv(12, socket.MSG_WAITALL))
    assert len(connection.recv(length - 8, socket.MSG_WAITALL)) == length - 8
    return length, throttle / 1000


def test_quota_is_enforced_on_a_consumer_that_ignores_throttle_time(make_broker):
    broker = make_broker(*SHORT)
    ThrottledProducer(broker.address).send(100)
    quota(broker.address, "set", "--default-client-id", "--fetch", "200KB")
    with socket.create_connection(("127.0.0.1", broker.port)) as connection:
        started = requested_at = time.monotonic()
        received, reported, waits = 0, 0, 0
        while waits < 3:
            previous, requested_at = requested_at, time.monotonic()
            length, throttle = fetch(connection, "greedy", 0)
            # The broker responds immediately, but mutes the connection for the previous response's throttle time.
            assert time.monotonic() - previous >= reported
            assert throttle == 0 or length < 1000
            received, reported, waits = received + length, throttle, waits + (throttle > 0)
        assert 200_000 < received < max_allowed_bytes(200_000, started, 420_000)


def test_user_quota_is_shared_by_its_clients_and_the_default_is_per_user(tmp_path):
    broker = PasswordBroker(tmp_path / "data", *LONG).start()
    try:
        def login(user):
            return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user,
                    "sasl.password": {"alice": "al=ice, secret", "bob": "b"}[user]}

        # This allows a burst of 300 KB.
        quota(broker.address, "set", "--default-user", "--produce", "1KB")
        assert ThrottledProducer(broker.sasl_address, "one", **login("alice")).send(1, 400_000)
        assert ThrottledProducer(broker.sasl_address, "two", **login("alice")).send(1, 10)
        assert not ThrottledProducer(broker.sasl_address, "one", **login("bob")).send(1, 10)
        # A user-specific quota overrides the default and takes effect immediately.
        quota(broker.address, "set", "--user", "alice", "--produce", "100MB")
        assert not ThrottledProducer(broker.sasl_address, "three", **login("alice")).send(1, 10)
    finally:
        broker.kill()


def test_request_time_quota_throttles_busy_clients(make_broker):
    broker = make_broker(*SHORT)
    quota(broker.address, "set", "--client-id", "x", "--requests", "0.001")
    assert ThrottledProducer(broker.address).send(20)
    assert not ThrottledProducer(broker.address, "y").send(20)


def test_controller_mutation_quota_limits_topic_changes(make_broker):
    broker = make_broker("controller.quota.window.num=2")
    quota(broker.address, "set", "--client-id", "x", "--topic-changes", "1")
    # The burst is two partitions, which the last accepted topic may exceed. kafka-python supports THROTTLING_QUOTA_EXCEEDED.
    admin = KafkaAdminClient(bootstrap_servers=broker.address, client_id="x")
    topics = {name: {"num_partitions": 30, "replication_factor": 1} for name in ("many", "more")}
    found = {topic["name"]: topic["error_code"] for topic in admin.create_topics(topics, raise_errors=False)["topics"]}
    assert sorted(found.values()) == [0, 89]
    admin.close()

    # librdkafka uses a request version without that error, so its topic is created and the client is throttled.
    admin = AdminClient({"bootstrap.servers": broker.address, "client.id": "x"})
    started = time.monotonic()
    admin.create_topics([NewTopic("old", 1)])["old"].result(timeout=20)
    with pytest.raises(KafkaException):
        admin.create_topics([NewTopic("older", 1)], request_timeout=2)["older"].result(timeout=20)
    assert time.monotonic() - started > 2
    # Other clients have no quota.
    assert subprocess.run([str(BINARY), "topic", "create", "other", "-b", broker.address], timeout=60).returncode == 0


def test_connections_above_the_ip_rate_quota_are_delayed_and_closed(make_broker):
    broker = make_broker(*SHORT)
    quota(broker.address, "set", "--ip", "127.0.0.1", "--connections", "2")
    versions = struct.pack(">ihhih", 14, 18, 0, 7, 4) + b"many"
    served = 0
    for _ in range(10):
        with socket.create_connection(("127.0.0.1", broker.port)) as connection:
            connection.sendall(versions)
            try:
                served += len(connection.recv(4)) == 4
            except ConnectionResetError:
                pass
    assert 1 <= served < 10
    # The quota also applies to the command, which has to reconnect.
    until(lambda: martlet(broker, "quota", "remove", "--ip", "127.0.0.1", check=False, text=False, timeout=60).returncode == 0)


def test_kafka_python_alters_and_describes_quotas(make_broker):
    broker = make_broker()
    admin = KafkaAdminClient(bootstrap_servers=broker.address)

    def send(request):
        return admin._manager.run(admin._manager.send, request).to_dict()

    def alter(entity, *operations):
        part = AlterClientQuotasRequest.EntryData
        entry, = send(AlterClientQuotasRequest(entries=[part(
            entity=[part.EntityData(entity_type=kind, entity_name=name) for kind, name in entity],
            ops=[part.OpData(key=key, value=value or 0.0, remove=value is None) for key, value in operations])],
            validate_only=False))["entries"]
        return entry["error_code"]

    assert alter([("user", "alice"), ("client-id", None)], ("producer_byte_rate", 1000.0), ("request_percentage", 12.5)) == 0
    assert alter([("user", "alice")], ("connection_creation_rate", 5.0)) == 42
    found = send(DescribeClientQuotasRequest(
        components=[DescribeClientQuotasRequest.ComponentData(entity_type="user", match_type=0, match="alice")], strict=False))
    entry, = found["entries"]
    assert {value["key"]: value["value"] for value in entry["values"]} == {"producer_byte_rate": 1000, "request_percentage": 12.5}
    assert {part["entity_type"]: part["entity_name"] for part in entry["entity"]} == {"user": "alice", "client-id": None}
    assert alter([("user", "alice"), ("client-id", None)], ("producer_byte_rate", None)) == 0
    listed = json.loads(quota(broker.address, "list", "-o", "json").stdout)
    assert listed == [
        {"entity": {"user": "alice", "client-id": None}, "quota": "request_percentage", "limit": 12.5}]
    admin.close()


@pytest.mark.parametrize("args, output", [
    (["set", "--produce", "1"], "no quota entity specified"), (["set", "--user", "a"], "no quota specified"),
    (["set", "--user", "a", "--produce", "much"], "expected bytes per second"),
    (["set", "--user", "a", "--connections", "1"], "--connections is only for IP addresses"),
    (["set", "--ip", "::1", "--connections", "0.5"], "expected a whole number"),
    (["set", "--ip", "::1", "--user", "a", "--connections", "1"], "--ip cannot be combined"),
    (["remove", "--user", "a", "speed"], "unknown quota"),
])
def test_invalid_quota_command_explains_the_expected_usage(args, output):
    assert output in quota("127.0.0.1:1", *args, code=2).stderr


def test_quotas_survive_a_restart(make_broker):
    broker = make_broker()
    quota(broker.address, "set", "--user", "a", "--fetch", "10MB", "--topic-changes", "0.5")
    broker.stop()
    broker.start()
    assert "10MB/s" in quota(broker.address, "list", "--user", "a").stdout
    quota(broker.address, "remove", "--user", "a", "fetch")
    quota(broker.address, "remove", "--user", "a")
    quota(broker.address, "remove", "--user", "a", code=3)


def test_every_command_in_the_quota_docs_runs(broker, tmp_path):
    result = run("quotas", tmp_path, broker.address, tmp_path, page="Docs/operations/quotas.md")
    assert "alice" in result.stdout
