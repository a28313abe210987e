"""A graceful shutdown stores the produce requests that the broker has already read."""
import struct

import pytest
from command_line import martlet
from cost_fixtures import Peer, data
from disk_faults import FaultyDisk
from gzip_batches import gzip_request
from harness import until

NUMBERS = [str(number) for number in range(20)]


@pytest.fixture
def disk(tmp_path):
    return FaultyDisk(tmp_path, tmp_path)


def send_all(broker, requests):
    """Sends Produce requests in one packet, and returns the connection."""
    client = Peer(broker.port)
    client.socket.sendall(b"".join(data(struct.pack(">hhih", 0, 3, 7, -1) + body) for body in requests))
    return client


def read_error(client):
    return struct.unpack(">h", client.read_response()[-22:-20])[0]


def test_idle_event_loops_keep_serving_the_requests_of_busy_ones(make_broker, disk):
    broker = make_broker("martlet.threads=8", environment=disk.environment)
    martlet(broker, "topic", "create", "t", "-p", "1")
    delayed = gzip_request("t", [b"later"], headers=[("martlet-delay", b"1h")])
    until(lambda: read_error(send_all(broker, [delayed])) == 0)
    disk.sync_delay_us = 20_000
    client = send_all(broker, [delayed] * 12)
    assert read_error(client) == 0
    broker.stop()
    assert [read_error(client) for _ in range(11)] == [0] * 11


def test_appends_that_wait_for_deduplication_are_stored(make_broker, disk):
    broker = make_broker("martlet.threads=1", environment=disk.environment)
    martlet(broker, "topic", "create", "t", "-p", "1", "-c", "martlet.dedup.window.ms=3600000")
    martlet(broker, "produce", "t", input="first\n")
    disk.only("/t-0/")
    disk.looks_uncached = disk.reads_hang = 1
    # Each duplicate returns to the queue until its original has been appended.
    values = [number.encode() for number in NUMBERS for _ in range(2)]
    client = send_all(broker, [gzip_request("t", [value], acks=0, headers=[("martlet-id", value)]) for value in values])
    Peer(broker.port).send_request(18, 0, b"")
    client.stream.close()
    client.socket.close()
    idle = Peer(broker.port)
    idle.send_request(18, 0, b"")
    broker.process.terminate()
    assert idle.stream.read() == b""
    disk.reads_hang = 0
    assert broker.process.wait(timeout=120) == 0
    broker.start()
    assert martlet(broker, "consume", "t", "-e").stdout.split() == ["first", *NUMBERS]
