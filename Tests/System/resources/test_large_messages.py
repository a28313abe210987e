"""Large messages and batches on a node with several event loops and little memory."""
import contextlib
import pathlib
import socket
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from amqp_fixtures import make_amqp  # noqa: F401
from bulk_amqp import BulkClient, message
from command_line import martlet, read_metrics
from confluent_kafka import KafkaError, Producer
from cost_fixtures import Peer, array, data, text
from disk_faults import FaultyDisk
from gzip_batches import gzip_batch, gzip_request
from harness import until

# Queue names that four event loops place on one loop each, and on the first loop.
SPREAD_QUEUES = ["q11", "q7", "q1", "q0"]
FIRST_LOOP_QUEUES = ["q11", "q19", "q23", "q27", "q34", "q36"]
DELAYED = [("martlet-delay", b"1h")]


@pytest.fixture
def node(make_amqp):
    return make_amqp("martlet.threads=4", "martlet.memory.budget.bytes=16000000", "queued.max.request.bytes=17000000")


def declare(node, queues):
    with BulkClient(node) as client:
        for queue in queues:
            client.declare(queue)


def send_batch(node, topic, values, codec="zstd", headers=None):
    """Returns the names of the errors."""
    producer = Producer({"bootstrap.servers": node.address, "message.max.bytes": 200_000_000, "batch.size": 200_000_000,
                         "linger.ms": 60_000, "compression.type": codec, "log_level": 0})
    producer.list_topics(topic, timeout=60)
    errors = []
    for value in values:
        producer.produce(topic, value, partition=0, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(120) == 0
    return {error.name() for error in errors if error}


def peak_mib(node):
    return (node.resident_kib("VmHWM") - node.resident_kib("RssFile")) >> 10


def test_only_one_event_loop_exceeds_its_share_of_the_request_memory(node):
    def held():
        return read_metrics(node)["martlet_request_bytes_held"] // size

    size = 4_000_000
    with contextlib.ExitStack() as stack:
        for _ in range(24):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", node.port)))
            connection.sendall(struct.pack(">ihhih", size, 0, 3, 1, -1) + bytes(1000))
        until(lambda: held() >= 5)
        assert held() == 5


@pytest.mark.parametrize("codec", ["uncompressed", "lz4"])
def test_a_batch_that_is_too_large_to_rewrite_is_not_expanded(node, codec):
    martlet(node, "topic", "create", "t", "-c", f"compression.type={codec}")
    assert send_batch(node, "t", [bytes(1_000_000)] * 100) == {"MSG_SIZE_TOO_LARGE"}
    assert peak_mib(node) < 50


@pytest.mark.parametrize("codec, partitions, sizes, expected", [
    ("producer", 1, [900_000] * 100, KafkaError.MSG_SIZE_TOO_LARGE), ("uncompressed", 150, [900_000], KafkaError.NO_ERROR)])
def test_one_request_with_delayed_records_is_expanded_in_bounded_memory(node, codec, partitions, sizes, expected):
    martlet(node, "topic", "create", "t", "--partitions", str(partitions), "-c", f"compression.type={codec}")
    batch = data(gzip_batch(map(bytes, sizes), DELAYED))
    topic = text("t") + array(*(struct.pack(">i", index) + batch for index in range(partitions)))
    response = Peer(node.port).send_request(0, 3, struct.pack(">hhi", -1, -1, 60_000) + array(topic))
    errors = [error for _, error, _, _ in struct.iter_unpack(">ihqq", response[11:-4])]
    assert expected in errors
    assert peak_mib(node) < 50


def test_a_batch_that_times_out_waiting_for_memory_is_not_written_later(make_broker, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    node = make_broker("martlet.memory.budget.bytes=16000000", "compression.type=lz4", "martlet.threads=1",
                       "martlet.disk.stall.timeout.ms=3600000", environment=disk.environment)
    martlet(node, "produce", "t", "--delay", "1h", input="creates the delay log\n")
    padding = b" " * 3_000_000
    patient, impatient, *holders = (Peer(node.port) for _ in range(14))
    # A delayed batch keeps its memory until the delay log is synced, or for five seconds.
    disk.only("delay")
    disk.syncs_hang = 1
    for holder in holders:
        holder.send(0, 3, gzip_request("t", [b"delayed", padding], headers=DELAYED))
    until(lambda: any(value for name, value in read_metrics(node).items() if "rewrites" in name))
    patient.send(0, 3, gzip_request("t", [b"never-retried", padding], acks=0, timeout_ms=1))
    impatient.send(0, 3, gzip_request("t", [b"abandoned", padding], timeout_ms=1))
    with contextlib.suppress(ConnectionError):
        impatient.send(0, 3, gzip_request("t", [b"overtaking"]))
        assert impatient.stream.read(1) == b""
    disk.syncs_hang = 0
    patient.send_request(0, 3, gzip_request("t", [b"last", padding]))
    assert martlet(node, "consume", "t", "-e").stdout.split() == ["never-retried", "last"]


def test_small_rewrites_on_many_loops_do_not_starve_a_large_one(make_broker):
    def keep_sending(peer):
        while not is_done.is_set():
            peer.send_request(0, 3, small)
            served.append(peer)

    node = make_broker("martlet.memory.budget.bytes=120000000", "martlet.threads=16", "martlet.pool.threads=1")
    martlet(node, "topic", "create", "t", "-c", "compression.type=lz4")
    small, large = (gzip_request("t", [bytes(size)], timeout_ms=60_000) for size in (2_400_000, 4_000_000))
    peers, served, is_done = [Peer(node.port) for _ in range(32)], [], threading.Event()
    with ThreadPoolExecutor(len(peers)) as pool:
        senders = pool.map(keep_sending, peers)
        try:
            until(lambda: len(served) > len(peers))
            assert Peer(node.port).send_request(0, 3, large)[-22:-20] == bytes(2)
        finally:
            is_done.set()
        list(senders)


def test_large_compressed_batches_are_expanded_in_turn(node):
    queues = [f"q{number}" for number in range(12)]
    declare(node, queues)
    with ThreadPoolExecutor(len(queues)) as pool:
        errors = pool.map(
            lambda queue: send_batch(node, f"queue.{queue}", [bytes(1_000_000)] * 12, headers={"martlet-delay": "1h"}), queues)
        assert not any(errors)
    assert peak_mib(node) < 90
    until(lambda: [value for name, value in read_metrics(node).items() if "rewrites" in name] == [0])


def test_queues_on_different_loops_do_not_evict_each_others_batches(node):
    def bytes_read():
        return int(pathlib.Path(f"/proc/{node.process.pid}/io").read_text().split()[1])

    declare(node, SPREAD_QUEUES)
    for queue in SPREAD_QUEUES:
        assert not send_batch(node, f"queue.{queue}", [struct.pack(">Q", number) * 2500 for number in range(200)], "none")
    before = bytes_read()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(BulkClient(node)) for _ in SPREAD_QUEUES]
        for client, queue in zip(clients, SPREAD_QUEUES):
            client.consume(queue, prefetch=1)
        for expected in range(200):
            for client in clients:
                tag, number = client.receive()
                assert number == expected
                client.ack(tag)
    assert bytes_read() - before < 10 * 16_000_000


def test_event_loops_take_turns_to_read_large_messages(node):
    other, arrivals = SPREAD_QUEUES[1], []
    counts = dict.fromkeys(FIRST_LOOP_QUEUES, 40) | {other: 20}
    declare(node, counts)
    with BulkClient(node) as client:
        for queue, count in counts.items():
            client.publish({number: message("", queue, number, 600_000) for number in range(count)}, set())

    def drain(queue, client):
        with client:
            client.consume(queue, prefetch=0)
            for _ in range(counts[queue]):
                client.receive()
                arrivals.append(queue)

    with ThreadPoolExecutor(len(counts)) as pool:
        list(pool.map(drain, counts, [BulkClient(node) for _ in counts]))
    assert arrivals[:-40].count(other) >= 15
