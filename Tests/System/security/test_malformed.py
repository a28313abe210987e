"""Malformed requests must not consume memory or affect other clients."""
import contextlib
import random
import socket
import struct
import subprocess
import time

from command_line import read_metrics
from harness import BINARY, until
from kafka import KafkaProducer

COUNT = 400
GROWTH_KIB_MAX = 48 * 1024
API_VERSIONS = struct.pack(">ihhih", 14, 18, 0, 7, 4) + b"good"


def malformed(rng: random.Random) -> bytes:
    """Returns an invalid request, built from bad lengths, versions and array sizes and from random bytes."""
    noise = rng.randbytes(rng.randrange(0, 300))
    header = struct.pack(">hhih", rng.choice([0, 1, 2, 3, 18, 19, 44]), rng.randrange(0, 20), 1, -1)
    wild_array = struct.pack(">i", rng.choice([-2, 1 << 20, (1 << 31) - 1])) + noise
    body = rng.choice([noise, header + noise, header + wild_array])
    length = rng.choice([len(body), len(body) + 7, (1 << 31) - 1, -1, 90 << 20])
    return struct.pack(">i", length) + body


def read_response(connection) -> bytes:
    connection.settimeout(0.05)
    try:
        return connection.recv(1 << 16)
    except (TimeoutError, ConnectionResetError):
        return b""


def test_memory_stays_bounded_and_other_clients_are_served(broker):
    rng = random.Random(20261121)
    healthy_client = socket.create_connection(("127.0.0.1", broker.port))
    before = broker.resident_kib()
    held = []
    for _ in range(COUNT):
        connection = socket.create_connection(("127.0.0.1", broker.port))
        connection.sendall(malformed(rng))
        read_response(connection)
        held.append(connection)
        healthy_client.sendall(API_VERSIONS)
        length, correlation = struct.unpack(">ii", healthy_client.recv(8, socket.MSG_WAITALL))
        assert correlation == 7
        healthy_client.recv(length - 4, socket.MSG_WAITALL)
    assert broker.is_running()
    assert broker.resident_kib() - before < GROWTH_KIB_MAX
    for connection in held:
        connection.close()


def test_partial_requests_stay_within_the_request_memory_limit(make_broker):
    broker = make_broker("queued.max.request.bytes=33554432")
    subprocess.run([BINARY, "topic", "create", "t", "-b", broker.address, "-c", "max.message.bytes=6000000"], check=True)
    before = broker.resident_kib()
    # The first 4 MB of a 5 MB Produce request.
    part = struct.pack(">ihhih4s", 5_000_000, 0, 9, 1, 4, b"half") + bytes(4_000_000)
    held = []
    for _ in range(60):
        connection = socket.create_connection(("127.0.0.1", broker.port))
        connection.setblocking(False)
        held.append([connection, memoryview(part)])
    # Send until the sockets have accepted no data for one second.
    idle = 0
    while idle < 20:
        sent = 0
        for entry in held:
            with contextlib.suppress(BlockingIOError):
                count = entry[0].send(entry[1][:1 << 18]) if entry[1] else 0
                entry[1], sent = entry[1][count:], sent + count
        idle = 0 if sent else idle + 1
        if not sent:
            time.sleep(0.05)
    # If the broker stalled during that second, it has yet to read the data that the kernel buffered.
    held_bytes = until(lambda: (found := read_metrics(broker)["martlet_request_bytes_held"]) > 20_000_000 and found, 60)
    # One request may exceed the limit.
    assert held_bytes < 34_000_000 + 5_000_000
    assert broker.resident_kib() - before < 100 * 1024
    # Small requests are still served, and large ones are served once memory is available again.
    produced = subprocess.run([BINARY, "produce", "t", "-b", broker.address], input=b"small\n", timeout=30)
    assert produced.returncode == 0
    for connection, _ in held:
        connection.close()
    large = KafkaProducer(bootstrap_servers=broker.address, max_request_size=6_000_000, batch_size=0)
    assert large.send("t", bytes(5_000_000)).get(timeout=60).offset == 1
    large.close()
    until(lambda: read_metrics(broker)["martlet_request_bytes_held"] < 100_000)
