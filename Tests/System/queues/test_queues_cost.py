"""The broker's cost per acknowledgement, measured as in test_cost.py.

It must be the same whether the in-flight window has 10 or 10,000 runs (ranges of offsets in the same state).
"""
import itertools
import struct

import pytest
from command_line import martlet
from cost_fixtures import Peer
from callgrind_broker import ManualClockBroker, cheapest
from harness import until
from wide_requests import uvarint

pytestmark = pytest.mark.production_build

SAMPLES = 3
ROUNDS = 25


def compact_string(value):
    return uvarint(len(value) + 1) + value.encode()


class Member(Peer):
    """A share group member that has acquired all `count` records of its own queue."""

    def __init__(self, broker, name, count):
        super().__init__(broker.port)
        martlet(broker, "queue", "create", name, "-c", "share.partition.max.record.locks=10000", "-c", "durability=page-cache",
                "-c", "share.record.lock.duration.ms=3600000", "--keep", "1h", "--timeout", "60s")
        martlet(broker, "queue", "publish", name, input="x\n" * count)
        self.epochs = itertools.count()
        self.member_fields = compact_string(f"queue.{name}") + compact_string("m")
        self.send_flexible(3, 12, b"\2" + bytes(16) + compact_string(f"queue.{name}") + b"\0\0\0\0")
        self.topic = self.read_response().split(f"queue.{name}".encode())[1][:16]
        last = struct.pack(">qh", count - 1, 1)
        until(lambda: last in self.fetch(count))

    def partition(self, offsets):
        accepted = b"".join(struct.pack(">qq", offset, offset) + b"\2\1\0" for offset in offsets)
        return b"\2" + self.topic + b"\2" + bytes(4) + uvarint(len(offsets) + 1) + accepted + b"\0\0"

    def fetch(self, count):
        limits = struct.pack(">iiiiii", next(self.epochs), 1000, 1, 1 << 24, count, count)
        self.send_flexible(78, 1, self.member_fields + limits + self.partition([]) + b"\1\0")
        return self.read_response()

    def accept(self, *offsets):
        self.send_flexible(79, 1, self.member_fields + struct.pack(">i", next(self.epochs)) + self.partition(offsets) + b"\0")
        response = self.read_response()
        assert response[5:7] == bytes(2) and response.split(self.topic)[1][5:7] == bytes(2), response


def fragmented_queue(broker, runs):
    """Creates a queue with `runs` runs, and returns a workload that acknowledges ROUNDS records in the middle, one by one."""
    middle, reserved = runs // 4 * 2, SAMPLES * ROUNDS
    count = runs + reserved
    member = Member(broker, f"runs{runs:05}", count)
    # Acknowledge every other record, except for those reserved for the workload.
    member.accept(*range(1, middle, 2), *range(middle + reserved + 1, count, 2))
    offsets = itertools.count(middle)

    def acknowledge():
        for _ in range(ROUNDS):
            member.accept(next(offsets))
            broker.wait_until_idle()

    return acknowledge


def test_acknowledgement_cost_is_the_same_with_10_and_10000_offset_ranges(tmp_path):
    settings = [
        "share.coordinator.state.topic.num.partitions=1", "offsets.topic.num.partitions=1", "martlet.threads=1",
        "group.share.max.partition.max.record.locks=10000", "group.share.max.record.lock.duration.ms=3600000"]
    with ManualClockBroker(tmp_path / "data", *settings) as broker:
        workloads = [fragmented_queue(broker, runs) for runs in (10, 10_000)]
        broker.start_counting()
        samples = [[broker.measure(work, ROUNDS) for _ in range(SAMPLES)] for work in workloads]
    print(*samples, sep="\n")
    small, large = map(cheapest, samples)
    # The larger window costs about 8% more, because its runs are stored in a tree instead of a single page.
    assert large.instructions <= small.instructions * 1.1
    assert large.system_calls <= small.system_calls + 1
    assert large.copied_bytes <= small.copied_bytes * 1.1
