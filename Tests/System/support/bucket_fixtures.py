"""Fixtures and helpers that test_tiered_storage.py shares with other tests."""
import os
import socket
import struct
import subprocess

import pytest
from admin_listener import SETTING, admin_port, send_request
from command_line import martlet
from confluent_kafka import KafkaException, Producer, TopicPartition
from harness import until
from share_groups import SETTINGS
from stores import KEY, SECRET, FaultyStore

CLUSTER = "5L6g3nShT-eMCtK--X86sw"
QUICK = ["martlet.remote.roll.ms=1500", "martlet.remote.piece.bytes=8000", "log.retention.check.interval.ms=200",
         "remote.log.manager.task.retry.backoff.ms=50", "remote.log.manager.task.retry.backoff.max.ms=200",
         "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=1",
         "share.coordinator.state.topic.num.partitions=1"]


@pytest.fixture(autouse=True)
def key(monkeypatch, tmp_path):
    """Gives brokers the test S3 credentials, and hides the credentials of the user who runs the tests."""
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name, value in {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "HOME": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def store():
    created = FaultyStore()
    yield created
    created.close()


@pytest.fixture
def make_tiered(make_broker_on, tmp_path):
    def make(store, *settings, directory="one", cluster=CLUSTER, environment=None):
        (tmp_path / directory).mkdir(exist_ok=True)
        return make_broker_on(tmp_path / directory / "data", f"cluster.id={cluster}", SETTING, *store.settings, *QUICK, *SETTINGS,
                              *settings, environment=environment)
    return make


@pytest.fixture
def node(make_tiered, store):
    return make_tiered(store)


def create(node, topic, *options):
    settings = ["remote.storage.enable=true", "local.retention.ms=1", "internal.segment.bytes=30000"]
    martlet(node, "topic", "create", topic, *(word for setting in settings for word in ("-c", setting)), *options)


def value(number):
    return f"{number:06}" + "x" * 194


def send(node, topic, numbers, first_time=None, **settings):
    producer = Producer({"bootstrap.servers": node.address, "batch.num.messages": 10, "enable.idempotence": True, "log_level": 0,
                         **settings})
    errors = []
    for number in numbers:
        producer.produce(topic, value(number), partition=0, timestamp=first_time + number if first_time else 0,
                         on_delivery=lambda error, _: error and errors.append(error))
    assert producer.flush(120) == 0 and not errors


def reader(node, topic, *options):
    """Starts a kcat consumer, which exits with an error if its offset is out of range."""
    args = ["kcat", "-C", "-b", node.address, "-t", topic, "-p", "0", "-e", "-q", "-X", "auto.offset.reset=error", *options]
    return subprocess.Popen(args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def numbers(process):
    text, errors = process.communicate(timeout=120)
    assert process.returncode == 0, errors
    assert all(line == value(int(line[:6])) for line in text.split())
    return [int(line[:6]) for line in text.split()]


def read(node, topic, *options):
    return numbers(reader(node, topic, *options))


def offset(node, topic, timestamp):
    """Returns the offset from a ListOffsets request, or None on error.

    `timestamp` is a time, or -1 (latest), -2 (earliest), -3 (max timestamp), -4 (earliest local), -5 (latest tiered) or -6
    (earliest pending upload).
    """
    code, found = raw_offset(node, topic, timestamp)
    return None if code else found


def raw_offset(node, topic, timestamp):
    name = topic.encode()
    head = struct.pack(">hhih", 2, 11, 1, -1) + b"\0"
    body = struct.pack(">ibBB", -1, 0, 2, len(name) + 1) + name + struct.pack(">BiiqBBiB", 2, 0, -1, timestamp, 0, 0, 60_000, 0)
    with socket.create_connection(("127.0.0.1", int(node.address.split(":")[1])), timeout=120) as connection:
        connection.sendall(struct.pack(">i", len(head + body)) + head + body)
        stream = connection.makefile("rb")
        response = stream.read(struct.unpack(">i", stream.read(4))[0])
    code, _, found = struct.unpack_from(">hqq", response, 5 + 4 + 2 + len(name) + 1 + 4)
    return code, found


def wait_until_offloaded(node, topic):
    """Waits until the local segments are deleted, so that the records exist only in the bucket."""
    until(lambda: (end := offset(node, topic, -1)) and offset(node, topic, -4) == end, description="the records stay on the disk")


def metric(node, name, path="/metrics"):
    lines = send_request(admin_port(node), path)[2].decode().splitlines()
    return sum(float(line.rsplit(" ", 1)[1]) for line in lines if line.startswith(name))


def restart(node, how="stop"):
    getattr(node, how)()
    # Clear the log, because the admin listener will report a new port there.
    node.log.write_text("")
    node.start()


def commit(consumer, position):
    try:
        return consumer.commit(offsets=[TopicPartition("t", 0, position)], asynchronous=False)
    except KafkaException:
        return None


def health(node):
    result = martlet(node, "cluster", "health", check=False)
    return result.stdout + result.stderr


def fill(node, count=400):
    create(node, "t")
    send(node, "t", range(count))
    wait_until_offloaded(node, "t")
