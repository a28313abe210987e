"""Broker metrics, as reported by `martlet cluster metrics`."""
import socket
import struct
import time

from command_line import martlet, read_metrics
from confluent_kafka import Producer
from cost_fixtures import array, data, text
from harness import until


def produce(broker, topic, count):
    lines = "".join(f"record {number}\n" for number in range(count))
    martlet(broker, "produce", topic, input=lines, timeout=None)


def test_unsynced_bytes_and_their_age(broker):
    martlet(broker, "topic", "create", "cached", text=False, timeout=None)
    martlet(broker, "topic", "create", "synced", "-c", "durability=fsync", text=False, timeout=None)
    before = read_metrics(broker)
    assert before["martlet_log_unsynced_bytes"] == 0
    assert before["martlet_log_unsynced_age_seconds"] == 0
    produce(broker, "synced", 100)
    after = read_metrics(broker)
    assert after["martlet_log_unsynced_bytes"] == 0
    assert after["martlet_log_bytes"] > before["martlet_log_bytes"]
    assert sum(value for name, value in after.items() if name.startswith("martlet_folder_syncs_total")) > 0
    produce(broker, "cached", 100)
    first = read_metrics(broker)
    assert 0 < first["martlet_log_unsynced_bytes"] < first["martlet_log_bytes"]
    second = read_metrics(broker)
    assert second["martlet_log_unsynced_age_seconds"] > first["martlet_log_unsynced_age_seconds"]


def test_requests_are_counted_by_api(broker):
    martlet(broker, "topic", "create", "t", text=False, timeout=None)
    before = read_metrics(broker)
    produce(broker, "t", 3)
    after = read_metrics(broker)
    name = 'martlet_requests_total{api="Produce"}'
    assert after[name] == before.get(name, 0) + 1
    assert after["martlet_partitions"] == after["martlet_partitions_led"] == 1


def test_errors_are_counted_for_each_api(broker):
    def run(*args):
        return martlet(broker, *args, check=False, timeout=None)

    run("topic", "create", "t").check_returncode()
    for _ in range(2):
        assert run("topic", "create", "t").returncode != 0
    assert run("topic", "delete", "missing", "-y").returncode != 0
    errors = {name: value for name, value in read_metrics(broker).items() if name.startswith("martlet_request_errors_total")}
    assert errors['martlet_request_errors_total{api="CreateTopics",error="TOPIC_ALREADY_EXISTS"}'] == 2
    assert any('error="UNKNOWN_TOPIC_OR_PARTITION"' in name for name in errors), errors


def test_response_send_time_is_measured_as_a_request_phase(broker):
    martlet(broker, "topic", "create", "t", text=False, timeout=None)
    line = "x" * 1_000_000 + "\n"
    martlet(broker, "produce", "t", input=line * 24, timeout=None)
    phase = "martlet_request_phase_seconds_{}{{kind=\"fetch\",phase=\"send\"}}"
    with socket.socket() as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        client.connect(("127.0.0.1", broker.port))
        fetch = struct.pack(">iiiib", -1, 0, 1, 1 << 26, 0) + array(text("t") + array(struct.pack(">iqi", 0, 0, 1 << 26)))
        stream = client.makefile("rb")
        # A read that has to wait for the disk returns at most 8 MiB, and the kernel can evict pages at any time.
        for attempt in range(10):
            (broker.directory / "t-0/00000000000000000000.log").read_bytes()
            before = until(lambda sent=attempt: (found := read_metrics(broker))[phase.format("count")] == sent and found)
            client.sendall(data(struct.pack(">hhi", 1, 4, 7) + text("slow") + fetch))
            size, = struct.unpack(">i", stream.read(4))
            if size > 20_000_000:
                break
            stream.read(size)
        assert size > 20_000_000
        # The broker has started sending the response but cannot finish, because the socket buffers are full.
        during = read_metrics(broker)
        assert during[phase.format("count")] == before[phase.format("count")]
        stream.read(size)
    after = until(lambda: (found := read_metrics(broker))[phase.format("count")] > before[phase.format("count")] and found)
    assert after[phase.format("sum")] > before[phase.format("sum")]


def test_time_lag_is_the_age_of_the_first_unread_record(broker):
    """This holds even if the same batch contains newer records, as is common with imported data."""
    martlet(broker, "topic", "create", "imports", text=False, timeout=None)
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 1000})
    now = int(time.time() * 1000)
    for hours in (5, 3, 1):
        producer.produce("imports", b"x", timestamp=now - hours * 3_600_000)
    producer.flush(30)
    martlet(broker, "group", "reset", "readers", "imports", "--to", "1", "--execute", text=False, timeout=None)
    age = read_metrics(broker)['martlet_group_lag_seconds{group="readers",topic="imports"}']
    assert 3 * 3600 <= age < 3 * 3600 + 600
