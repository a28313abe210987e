"""Producer state stays within its share of the memory budget."""
import struct
import time

from command_line import martlet, read_metrics
from cost_fixtures import Peer, array, data, text
from crc32c import crc32c
from harness import until

SHARE = 64 << 10
PARTITIONS = 10


def produce(peer, producer):
    """Sends the producer's first batch to every partition, and returns the offsets."""
    now = int(time.time() * 1000)
    tail = struct.pack(">hiqqqhii", 0, 0, now, now, producer, 0, 0, 1) + b"\x0e\0\0\0\1\2x\0"
    batch = struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail
    partitions = array(*(struct.pack(">i", index) + data(batch) for index in range(PARTITIONS)))
    response = peer.send_request(0, 3, struct.pack(">hhi", -1, -1, 60_000) + array(text("t") + partitions))
    results = list(struct.iter_unpack(">ihqq", response[11:-4]))
    assert not any(error for _, error, _, _ in results)
    return {offset for _, _, offset, _ in results}


def metric(broker, *words):
    value, = [value for name, value in read_metrics(broker).items() if all(word in name for word in words)]
    return value


def test_short_lived_producers_are_evicted_while_running_and_at_startup(make_broker):
    broker = make_broker(f"martlet.memory.budget.bytes={8 * SHARE}")
    martlet(broker, "topic", "create", "t", "--partitions", str(PARTITIONS), check=False, timeout=None)
    peer = Peer(broker.port)
    for producer in range(300):
        assert produce(peer, producer) == {producer}
    until(lambda: metric(broker, "memory_reserved_bytes", "producers") <= SHARE)
    until(lambda: metric(broker, "producers_evicted_total") > 2000)
    until(lambda: "evicted the longest-idle producers" in broker.log.read_text())
    assert "evicted the state of recently active producers" in martlet(
        broker, "cluster", "health", check=False, timeout=None).stdout
    assert produce(peer, 299) == {299}, "a recent producer's retry is recognized"
    broker.kill()
    broker.start()
    until(lambda: 0 < metric(broker, "memory_reserved_bytes", "producers") <= SHARE)
    peer = Peer(broker.port)
    assert produce(peer, 299) == {299}
    assert produce(peer, 0) == {300}, "an evicted producer can still write"
