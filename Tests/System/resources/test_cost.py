"""What one produced batch, one fetch and one heartbeat cost the broker: instructions, system calls and copied bytes. They are
counted, not timed, so that a busy machine changes nothing, and each has a bound: nobody makes these paths dearer unseen."""
import gzip
import struct
import subprocess
import time

import pytest
from cost_fixtures import Peer, array, data, text
from counted_broker import CountedBroker
from crc32c import crc32c
from harness import BINARY, ROOT, go_on, pause, until

pytestmark = pytest.mark.production_build

# What one request may cost: instructions, system calls, bytes copied. Some 5 % above what it costs on a busy machine.
BOUNDS = {
    "produce": (20_600, 5, 1_000), "fetch": (16_300, 6, 500), "heartbeat": (4_400, 2, 80),
    "produce and waiting fetch": (51_200, 9, 2_500)}
PARTS = 14
ROUNDS = 25


class Member(Peer):
    """The only member of a group, with a connection of its own."""

    def __init__(self, port, group):
        super().__init__(port)
        self.group = text(group)
        self.who = b""

    def has_coordinator(self):
        """Whether there is one that has read its log: it then knows that it does not know the member."""
        if self.ask(10, 1, self.group + b"\0")[4:6] != bytes(2):
            return False
        unknown = struct.pack(">h", 25)
        return self.ask(12, 1, self.group + struct.pack(">i", 0) + text("nobody"))[4:6] == unknown

    def join(self):
        self.send(11, 2, self.group + struct.pack(">ii", 300_000, 300_000) + text("") + text("consumer")
                  + array(text("range") + data(b"")))

    def sync(self):
        """Takes the answer to the join, and asks for the assignment."""
        joined = self.answer()
        error, generation = struct.unpack(">hi", joined[4:10])
        assert error == 0, joined
        # The name of the protocol, the leader, and this member.
        strings, at = [], 10
        for _ in range(3):
            length, = struct.unpack(">h", joined[at:at + 2])
            strings.append(joined[at + 2:at + 2 + length])
            at += 2 + length
        member = text(strings[2].decode())
        self.who = self.group + struct.pack(">i", generation) + member
        self.send(14, 1, self.who + array(member + data(b"")))


def batch():
    """One record of 100 bytes."""
    record = bytes([0, 0, 0, 1]) + b"\xc8\x01" + b"x" * 100 + b"\0"
    record = bytes([len(record) << 1 & 0x7f | 0x80, len(record) << 1 >> 7]) + record
    # Retention would take away records that are older than the topic keeps them.
    now = int(time.time() * 1000)
    tail = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + record
    return struct.pack(">qiib", 0, len(tail) + 9, -1, 2) + struct.pack(">I", crc32c(tail)) + tail


def producer(broker):
    """A connection that has made a topic, and the body of a produce for it."""
    peer = Peer(broker.port)
    peer.ask(19, 2, array(text("t") + struct.pack(">ih", 1, 1) + array() + array()) + struct.pack(">ib", 30_000, 0))
    produce = struct.pack(">hhi", -1, -1, 30_000) + array(text("t") + array(struct.pack(">i", 0) + data(batch())))
    until(lambda: peer.ask(0, 3, produce)[11:17] == bytes(6) or None, 30)
    return peer, produce


def fetch(offset, wait_ms):
    return struct.pack(">iiiib", -1, wait_ms, 1, 1 << 20, 0) + array(text("t") + array(struct.pack(">iqi", 0, offset, 200)))


def requests(broker):
    """What is counted, each as a call without arguments that makes ROUNDS requests."""
    peer, produce = producer(broker)
    members = [Member(broker.port, f"g{number}") for number in range(ROUNDS)]
    until(lambda: all(member.has_coordinator() for member in members) or None, 60)
    for member in members:
        member.join()
    for member in members:
        member.sync()
    for member in members:
        assert member.answer()[4:6] == bytes(2)

    def repeat(*request):
        for _ in range(ROUNDS):
            peer.ask(*request)

    def beat():
        """Together, as those of many members. The broker reads such connections only now and then: one heartbeat after the other
        would mostly count what it does in the meantime."""
        # However slowly a busy machine sends them.
        pause(broker.process)
        for member in members:
            member.send(12, 1, member.who)
        go_on(broker.process)
        for member in members:
            member.answer()

    return {"produce": lambda: repeat(0, 3, produce), "fetch": lambda: repeat(1, 4, fetch(0, 0)), "heartbeat": beat}


def requests_of_a_waiting_reader(broker):
    """It waits at the end of the log for each record, as consumers and followers do."""
    (peer, produce), reader = producer(broker), Peer(broker.port)

    def follow():
        last, = struct.unpack(">q", peer.ask(0, 3, produce)[17:25])
        for offset in range(last + 1, last + 1 + ROUNDS):
            reader.send(1, 4, fetch(offset, 30_000))
            peer.ask(0, 3, produce)
            assert reader.answer().endswith(b"x" * 100 + b"\0")

    return {"produce and waiting fetch": follow}


def is_within(name, costs):
    return all(cost <= bound for cost, bound in zip(costs, BOUNDS[name]))


# With one event loop the fetch is always read before the produce is written.
@pytest.mark.parametrize("counted, settings", [(requests, ()), (requests_of_a_waiting_reader, ("martlet.threads=1",))])
def test_a_batch_a_fetch_and_a_heartbeat_cost_no_more_than_before(tmp_path, counted, settings):
    broker = CountedBroker(tmp_path / "data", *settings)
    broker.launch()
    found = {}
    for name, make_requests in counted(broker).items():
        parts = []
        # The cheapest part has the least of what the broker does now and then by itself. A busy machine takes more parts.
        while len(parts) < PARTS or (len(parts) < 5 * PARTS and not is_within(name, found[name])):
            before = broker.counts()
            make_requests()
            after = broker.counts()
            parts.append((after[0], after[1] - before[1], after[2] - before[2]))
            found[name] = tuple(round(min(counts) / ROUNDS, 1) for counts in zip(*parts))
    broker.kill()
    print(found)
    for name, costs in found.items():
        assert is_within(name, costs), f"{name} costs {costs}, and may cost {BOUNDS[name]}"


def test_the_functions_that_are_kept_together_exist():
    order = gzip.decompress((ROOT / "Tools/Package/link-order.gz").read_bytes()).decode()
    named = {line.removeprefix(".text.") for line in order.split()}
    symbols = subprocess.run(["nm", "--defined-only", BINARY], check=True, capture_output=True, text=True).stdout.splitlines()
    missing = named - {line.split()[-1] for line in symbols}
    assert len(missing) < len(named) / 5, "a broker takes more memory than it needs: run Tools/scripts/link-order"
