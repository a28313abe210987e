"""Requests that are none cost no memory and harm nobody else."""
import contextlib
import os
import random
import socket
import struct
import subprocess
import time

from harness import BINARY, until
from kafka import KafkaProducer
from metrics_fixtures import figures

COUNT = 400
GROWTH_KIB_MAX = 48 * 1024
API_VERSIONS = struct.pack(">ihhih", 14, 18, 0, 7, 4) + b"good"


def malformed(chance: random.Random) -> bytes:
    """Bytes that are no request: wild lengths, versions and arrays, and noise."""
    noise = chance.randbytes(chance.randrange(0, 300))
    header = struct.pack(">hhih", chance.choice([0, 1, 2, 3, 18, 19, 44]), chance.randrange(0, 20), 1, -1)
    wild_array = struct.pack(">i", chance.choice([-2, 1 << 20, (1 << 31) - 1])) + noise
    body = chance.choice([noise, header + noise, header + wild_array])
    length = chance.choice([len(body), len(body) + 7, (1 << 31) - 1, -1, 90 << 20])
    return struct.pack(">i", length) + body


def answer_of(connection) -> bytes:
    connection.settimeout(0.05)
    try:
        return connection.recv(1 << 16)
    except (TimeoutError, ConnectionResetError):
        return b""


def test_memory_stays_bounded_and_others_are_served(broker):
    chance = random.Random(20261121)
    witness = socket.create_connection(("127.0.0.1", broker.port))
    before = broker.resident_kib()
    held = []
    for _ in range(COUNT):
        connection = socket.create_connection(("127.0.0.1", broker.port))
        connection.sendall(malformed(chance))
        answer_of(connection)
        held.append(connection)
        witness.sendall(API_VERSIONS)
        length, correlation = struct.unpack(">ii", witness.recv(8, socket.MSG_WAITALL))
        assert correlation == 7
        witness.recv(length - 4, socket.MSG_WAITALL)
    assert broker.is_running()
    assert broker.resident_kib() - before < GROWTH_KIB_MAX
    for connection in held:
        connection.close()


def test_requests_that_stop_half_way_take_no_more_memory_than_their_limit(make_broker):
    broker = make_broker("queued.max.request.bytes=33554432")
    subprocess.run([BINARY, "topic", "create", "t", "-b", broker.address, "-c", "max.message.bytes=6000000"], check=True)
    before = broker.resident_kib()
    # The first 4 MB of a produce of 5 MB.
    part = struct.pack(">ihhih4s", 5_000_000, 0, 9, 1, 4, b"half") + bytes(4_000_000)
    held = []
    for _ in range(60):
        connection = socket.create_connection(("127.0.0.1", broker.port))
        connection.setblocking(False)
        held.append([connection, memoryview(part)])
    # Until nothing more is taken for a second.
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
    # A broker that stood still for that second has yet to read what the kernel took.
    held_bytes = until(lambda: (found := figures(broker)["martlet_request_bytes_held"]) > 20_000_000 and found, 60)
    # One request of each loop may go beyond the limit.
    assert held_bytes < 34_000_000 + 5_000_000 * os.cpu_count()
    assert broker.resident_kib() - before < 100 * 1024
    # Others are served, and large requests when there is room again.
    produced = subprocess.run([BINARY, "produce", "t", "-b", broker.address], input=b"small\n", timeout=30)
    assert produced.returncode == 0
    for connection, _ in held:
        connection.close()
    large = KafkaProducer(bootstrap_servers=broker.address, max_request_size=6_000_000, batch_size=0)
    assert large.send("t", bytes(5_000_000)).get(timeout=60).offset == 1
    large.close()
    until(lambda: figures(broker)["martlet_request_bytes_held"] < 100_000)
