"""The broker's cost per produced batch, fetch and heartbeat, in instructions, system calls and copied bytes.

Costs are counted rather than timed, and the broker's clock is stopped, so machine load does not affect them. Each has an upper
bound to catch regressions.
"""
import gzip
import struct
import subprocess

import pytest
from cost_fixtures import Peer, array, batch, data, text
from callgrind_broker import TIMEOUT, ManualClockBroker, check_bounds
from harness import BINARY, ROOT, until

pytestmark = pytest.mark.production_build

# Per-request limits: (instructions, system calls, bytes copied). About 5% above the measured cost.
# A heartbeat takes 1.2 to 2 system calls, depending on how often the two event loops must wake each other.
BOUNDS = {
    "produce": (21_200, 4.4, 950), "fetch": (16_500, 6.4, 300), "heartbeat": (4_150, 3, 40),
    "fetch through the index file": (21_600, 7.5, 700), "produce and waiting fetch": (52_200, 8.7, 2_400)}
# The first sample warms up the code, and a later one may include a rare timer when it advances the clock.
SAMPLES = 5
ROUNDS = 25


class Member(Peer):
    """The only member of a group, on its own connection."""

    def __init__(self, port, group):
        super().__init__(port)
        self.group = text(group)
        self.identity = b""

    def has_coordinator(self):
        """Returns whether the coordinator has loaded its log, after which it responds with UNKNOWN_MEMBER_ID."""
        if self.send_request(10, 1, self.group + b"\0")[4:6] != bytes(2):
            return False
        unknown = struct.pack(">h", 25)
        return self.send_request(12, 1, self.group + struct.pack(">i", 0) + text("nobody"))[4:6] == unknown

    def join(self):
        self.send(11, 2, self.group + struct.pack(">ii", 300_000, 300_000) + text("") + text("consumer")
                  + array(text("range") + data(b"")))

    def sync(self):
        """Reads the JoinGroup response and sends a SyncGroup request."""
        joined = self.read_response()
        error, generation = struct.unpack(">hi", joined[4:10])
        assert error == 0, joined
        # The protocol name, leader ID and member ID.
        strings, at = [], 10
        for _ in range(3):
            length, = struct.unpack(">h", joined[at:at + 2])
            strings.append(joined[at + 2:at + 2 + length])
            at += 2 + length
        member = text(strings[2].decode())
        self.identity = self.group + struct.pack(">i", generation) + member
        self.send(14, 1, self.identity + array(member + data(b"")))


def producer(broker, topic="t", settings=()):
    """Creates a topic, and returns the connection and a Produce request body for that topic."""
    peer = Peer(broker.port)
    layout = struct.pack(">ih", 1, 1) + array() + array(*(text(key) + text(value) for key, value in settings))
    peer.send_request(19, 2, array(text(topic) + layout) + struct.pack(">ib", 30_000, 0))
    produce = struct.pack(">hhi", -1, -1, 30_000) + array(text(topic) + array(struct.pack(">i", 0) + data(batch())))
    until(lambda: peer.send_request(0, 3, produce)[11:17] == bytes(6) or None, TIMEOUT)
    return peer, produce


def fetch(offset, wait_ms, topic="t"):
    return struct.pack(">iiiib", -1, wait_ms, 1, 1 << 20, 0) + array(text(topic) + array(struct.pack(">iqi", 0, offset, 200)))


def fill(broker, topic, count, *settings):
    peer, produce = producer(broker, topic, settings)
    for _ in range(count):
        peer.send_request(0, 3, produce)


def requests(broker):
    """Returns the workloads to measure, by name. Each takes no arguments and sends ROUNDS requests."""
    peer, produce = producer(broker)
    # A fetch costs more if its index entry is no longer in memory, so each kind reads a topic that does not grow.
    fill(broker, "s", 350)
    fill(broker, "l", 600, ("index.interval.bytes", "100"))
    members = [Member(broker.port, f"g{number}") for number in range(ROUNDS)]
    until(lambda: all(member.has_coordinator() for member in members) or None, TIMEOUT)
    for member in members:
        member.join()
    for member in members:
        member.sync()
    for member in members:
        assert member.read_response()[4:6] == bytes(2)

    def repeat(*request):
        for _ in range(ROUNDS):
            peer.send_request(*request)
            broker.wait_until_idle()

    def send_heartbeats():
        """Sends all heartbeats at once, as many members would. The broker defers reads on these connections, so sequential
        heartbeats would mostly measure its background work between reads.
        """
        with broker.suspended():
            for member in members:
                member.send(12, 1, member.identity)
        # A heartbeat and its response may each wait this long to pass between the event loops.
        for _ in range(2):
            broker.advance_clock(50)
        for member in members:
            assert member.read_response()[4:6] == bytes(2)

    return {
        "produce": lambda: repeat(0, 3, produce), "fetch": lambda: repeat(1, 4, fetch(0, 0, "s")),
        "fetch through the index file": lambda: repeat(1, 4, fetch(0, 0, "l")), "heartbeat": send_heartbeats}


def long_poll_requests(broker):
    """Returns a workload whose reader long-polls at the log end for each record, as consumers and followers do."""
    (peer, produce), reader = producer(broker), Peer(broker.port)

    def follow():
        last, = struct.unpack(">q", peer.send_request(0, 3, produce)[17:25])
        for offset in range(last + 1, last + 1 + ROUNDS):
            reader.send(1, 4, fetch(offset, 30_000))
            broker.wait_until_idle()
            peer.send_request(0, 3, produce)
            assert reader.read_response().endswith(b"x" * 100 + b"\0")
            broker.wait_until_idle()

    return {"produce and waiting fetch": follow}


# With one event loop, the Fetch request is always read before the produced batch is appended.
@pytest.mark.parametrize("counted, settings", [(requests, ()), (long_poll_requests, ("martlet.threads=1",))])
def test_produce_fetch_and_heartbeat_costs_do_not_regress(tmp_path, counted, settings):
    with ManualClockBroker(tmp_path / "data", *settings) as broker:
        workloads = counted(broker)
        broker.start_counting()
        samples = {name: [broker.measure(work, ROUNDS) for _ in range(SAMPLES)] for name, work in workloads.items()}
    check_bounds(samples, BOUNDS)


def test_functions_in_the_link_order_file_exist():
    order = gzip.decompress((ROOT / "Tools/Package/link-order.gz").read_bytes()).decode()
    named = {line.removeprefix(".text.") for line in order.split()}
    symbols = subprocess.run(["nm", "--defined-only", BINARY], check=True, capture_output=True, text=True).stdout.splitlines()
    missing = named - {line.split()[-1] for line in symbols}
    assert len(missing) < len(named) / 5, "a broker takes more memory than it needs: run Tools/scripts/link-order"
