"""Benchmarks consumer groups: heartbeats, rebalancing one large group, and offset loading.

Frames are encoded without a client library, and repeated frames are encoded before the measurement starts. Broker CPU is
the process time reported by the kernel. This script shares the broker's cores, so rebalance times include its own run time.
Heartbeats are sent first to the broker and then to the C baseline, which responds without a group lookup.
"""
import os
import selectors
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence

import measuring
from measuring import BINARY, ROUNDS, Server, row


GROUPS = int(os.environ.get("GROUPS", "1000"))
MEMBERS = int(os.environ.get("MEMBERS", "1000"))
OFFSETS = int(os.environ.get("OFFSETS", "1000000"))
SECONDS = int(os.environ.get("SECONDS_OF_HEARTBEATS", "10"))
# Default heartbeat interval of classic clients, in seconds. With the consumer protocol (KIP-848), the broker sets it.
CLASSIC_INTERVAL = 3
OFFSETS_TOPIC_PARTITIONS = 50
LOADING = 14

# Pairs of a connection index and a frame, or a function that returns the current frame.
Frames = Sequence[tuple[int, bytes | Callable[[], bytes]]]


# Wire encoding

def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def uvarint(number: int) -> bytes:
    """An unsigned varint."""
    found = bytearray()
    while number > 127:
        found.append(number & 127 | 128)
        number >>= 7
    return bytes(found + bytes([number]))


def compact(value: str | None) -> bytes:
    return b"\0" if value is None else uvarint(len(value) + 1) + value.encode()


def frame(key: int, version: int, body: bytes, flexible: bool = False) -> bytes:
    head = struct.pack(">hhi", key, version, 7) + text("bench") + (b"\0" if flexible else b"")
    return struct.pack(">i", len(head) + len(body)) + head + body


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, count: int) -> bytes:
        self.at += count
        return self.data[self.at - count:self.at]

    def number(self, form: str) -> int:
        size = struct.calcsize(">" + form)
        return int(struct.unpack(">" + form, self.take(size))[0])

    def uvarint(self) -> int:
        value = shift = 0
        while True:
            byte = self.take(1)[0]
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    def compact(self) -> str | None:
        size = self.uvarint()
        return None if size == 0 else self.take(size - 1).decode()

    def text(self) -> str:
        return self.take(self.number("h")).decode()

    def sized_bytes(self) -> bytes:
        return self.take(self.number("i"))


# The broker and connections to it

class GroupBroker(measuring.BrokerProcess):
    def __init__(self, *settings: str) -> None:
        self.directory = tempfile.TemporaryDirectory(prefix="martlet-bench-")
        super().__init__(f"{self.directory.name}/data", *settings)
        self.start()

    def start(self) -> None:
        self.started = time.monotonic()
        self.launch(stdout=subprocess.DEVNULL)
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.port)).close()
                break
            except OSError:
                time.sleep(0.001)

    def memory(self) -> float:
        return measuring.resident(self.process.pid)[0]

    def topic(self, name: str, partitions: int) -> None:
        subprocess.run([BINARY, "topic", "create", name, "--partitions", str(partitions), "-b", self.address],
                       check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(60) == 0

    def end(self) -> None:
        self.kill()
        self.directory.cleanup()


class ConnectionPool:
    """Connections with in-order responses. `on_response(connection, body)` receives each without its length prefix."""

    def __init__(self, broker: GroupBroker | Server, count: int) -> None:
        self.selector = selectors.EpollSelector()
        self.sockets: list[socket.socket] = []
        self.buffers: list[bytes] = []
        self.in_flight = 0
        self.on_response: Callable[[int, bytes], object] = lambda connection, body: None
        for index in range(count):
            connection = socket.create_connection(("127.0.0.1", broker.port))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.selector.register(connection, selectors.EVENT_READ, index)
            self.sockets.append(connection)
            self.buffers.append(b"")

    def send(self, connection: int, data: bytes) -> None:
        self.in_flight += 1
        self.sockets[connection].sendall(data)

    def poll(self, timeout: float) -> None:
        for key, _ in self.selector.select(timeout):
            buffer = self.buffers[key.data] + self.sockets[key.data].recv(1 << 20)
            at = 0
            while len(buffer) - at >= 4:
                size = struct.unpack_from(">i", buffer, at)[0]
                if len(buffer) - at - 4 < size:
                    break
                self.in_flight -= 1
                self.on_response(key.data, buffer[at + 4:at + 4 + size])
                at += 4 + size
            self.buffers[key.data] = buffer[at:]

    def drain(self) -> None:
        while self.in_flight:
            self.poll(1)

    def call(self, data: bytes) -> Reader:
        """Sends a request on the first connection and waits for the response."""
        found: list[bytes] = []
        before, self.on_response = self.on_response, lambda _, body: found.append(body)
        self.send(0, data)
        while not found:
            self.poll(1)
        self.on_response = before
        return Reader(found[0][4:])

    def close(self) -> None:
        for connection in self.sockets:
            connection.close()


def await_coordinator(pool: ConnectionPool, group: str) -> None:
    while pool.call(frame(10, 0, text(group))).number("h") != 0:
        time.sleep(0.05)


def await_coordinators(pool: ConnectionPool, count: int = GROUPS) -> None:
    """Waits for all __consumer_offsets partitions to load, because a loading coordinator rejects group requests."""
    for group in range(count):
        await_coordinator(pool, f"g{group}")
        while describe_error(pool, f"g{group}") == 14:
            time.sleep(0.05)


def describe_error(pool: ConnectionPool, group: str) -> int:
    response = pool.call(frame(15, 0, struct.pack(">i", 1) + text(group)))
    response.number("i")
    return response.number("h")


# Consumer protocol (KIP-848) members

class Member:
    def __init__(self, group: str, name: str) -> None:
        self.group, self.name = group, name
        self.epoch = 0
        self.owned: list[int] = []
        self.listed: bytes | None = b""
        self.interval = 0.0
        self.encode()

    def encode(self) -> None:
        """Encodes the next heartbeat, including the owned partitions if they have not been reported yet."""
        reported = b"\0" if self.listed is None else (self.listed or b"\1")
        joining = self.epoch == 0
        self.frame = frame(68, 0, b"".join([
            compact(self.group), compact(self.name), struct.pack(">i", self.epoch), b"\0\0",
            struct.pack(">i", 300000 if joining else -1), b"\2" + compact("t") if joining else b"\0", b"\0", reported, b"\0"]),
            flexible=True)

    def current_frame(self) -> bytes:
        return self.frame

    def apply(self, body: bytes) -> bool:
        """Applies a heartbeat response. Returns true if the member has a change to report."""
        response = Reader(body[5:])
        response.take(4)
        code = response.number("h")
        assert code == 0, (code, response.compact())
        response.compact()
        response.compact()
        epoch = response.number("i")
        self.interval = response.number("i") / 1000
        changed = response.number("b") == 1
        if changed:
            start = response.at
            self.owned = []
            for _ in range(response.uvarint() - 1):
                response.take(16)
                self.owned += [response.number("i") for _ in range(response.uvarint() - 1)]
                response.uvarint()
            self.listed = response.data[start:response.at]
        elif epoch != self.epoch or self.listed is not None:
            self.listed = None
            changed = True
        if changed or epoch != self.epoch:
            self.epoch = epoch
            self.encode()
        return changed


def paced(pool: ConnectionPool, frames: Frames, interval: float, seconds: float) -> int:
    """Sends each frame once per interval, evenly spaced, for `seconds`. `frames` holds (connection, callable or bytes)."""
    gap = interval / len(frames)
    started = time.monotonic()
    count = 0
    while (now := time.monotonic()) - started < seconds:
        while count * gap <= now - started:
            connection, data = frames[count % len(frames)]
            pool.send(connection, data() if callable(data) else data)
            count += 1
        pool.poll(0.001)
    pool.drain()
    return count


def stable_groups(count: int) -> tuple[GroupBroker, ConnectionPool, Frames, float]:
    """Creates `count` stable groups of 10. Returns the broker, connections, heartbeat frames, and heartbeat interval."""
    broker = GroupBroker("group.initial.rebalance.delay.ms=0")
    broker.topic("t", 10)
    pool = ConnectionPool(broker, 10 * count)
    await_coordinators(pool, count)
    members = [Member(f"g{index % count}", f"member-{index}") for index in range(10 * count)]
    pool.on_response = lambda connection, body: members[connection].apply(body)
    # Heartbeat faster than the broker requests until every member has its target assignment.
    paced(pool, [(index, member.current_frame) for index, member in enumerate(members)], 3, 15)
    settled = sum(len(member.owned) == 1 for member in members)
    assert settled == len(members), settled
    pool.on_response = lambda connection, body: assert_no_error(body[9:11])
    return broker, pool, [(index, member.frame) for index, member in enumerate(members)], members[0].interval


def heartbeats_consumer() -> None:
    compare_with_baseline("consumer protocol", *stable_groups(GROUPS))


def growth() -> None:
    """Measures how CPU usage scales with ten times as many groups."""
    costs = []
    for count in (GROUPS // 10, GROUPS):
        broker, pool, frames, interval = stable_groups(count)
        costs.append(statistics.median(cpu_percent(broker, pool, frames, interval)))
        row(f"{count:,} groups of 10, consumer protocol: % of a core", costs[-1])
        pool.close()
        broker.end()
    row(f"{GROUPS:,} groups: cost relative to a tenth as many", costs[1] / costs[0])


def assert_no_error(code: bytes) -> None:
    assert code == b"\0\0", code


def compare_with_baseline(label: str, broker: GroupBroker, pool: ConnectionPool, frames: Frames, interval: float) -> None:
    """Measures heartbeat CPU usage on the broker, then on the C baseline with the same frames and connection count."""
    label = f"{GROUPS} groups of 10, {label}, heartbeat every {interval:g} s, {len(pool.sockets)} connections"
    count = len(pool.sockets)
    broker_cpu, memory = cpu_percent(broker, pool, frames, interval), broker.memory()
    pool.close()
    broker.end()
    baseline = Server("baseline-heartbeats")
    idle = ConnectionPool(baseline, count)
    row(f"{label}: % of a core", broker_cpu, cpu_percent(baseline, idle, frames, interval))
    row("after that: VmRSS MiB", memory)
    idle.close()
    baseline.end()


def cpu_percent(server_kind: GroupBroker | Server, connections: ConnectionPool, frames: Frames, interval: float) -> list[float]:
    """Returns the CPU usage in each of ROUNDS rounds, as a percentage of one core."""
    used = []
    for _ in range(ROUNDS):
        # Warm up, so that every member was recently active and is on at least its third heartbeat.
        paced(connections, frames, interval, 2 * interval)
        before, started = server_kind.cpu(), time.monotonic()
        paced(connections, frames, interval, SECONDS)
        used.append((server_kind.cpu() - before) / (time.monotonic() - started) * 100)
    return used


SUBSCRIPTION = struct.pack(">hi", 0, 1) + text("t") + struct.pack(">i", -1)


def join(group: str) -> bytes:
    return frame(11, 3, text(group) + struct.pack(">ii", 45000, 300000) + text("") + text("consumer") + struct.pack(">i", 1)
                 + text("range") + struct.pack(">i", len(SUBSCRIPTION)) + SUBSCRIPTION)


def parse_join_response(body: bytes) -> tuple[int, str, list[str]]:
    response = Reader(body[8:])
    code, generation = response.number("h"), response.number("i")
    assert code == 0, code
    response.text()
    response.text()
    name = response.text()
    members = []
    for _ in range(response.number("i")):
        members.append(response.text())
        response.sized_bytes()
    return generation, name, members


def sync(group: str, generation: int, name: str, members: list[str]) -> bytes:
    body = text(group) + struct.pack(">i", generation) + text(name) + struct.pack(">i", len(members))
    for index, member in enumerate(members):
        assignment = struct.pack(">hi", 0, 1) + text("t") + struct.pack(">iii", 1, index, -1)
        body += text(member) + struct.pack(">i", len(assignment)) + assignment
    return frame(14, 2, body)


def join_classic_groups(broker: GroupBroker, groups: int,
                        members: int) -> tuple[ConnectionPool, dict[int, bytes], float, dict[str, float]]:
    """Joins and syncs `members` members in each classic group.

    Returns the connections, the heartbeat frames, the time the last JoinGroup was sent, and a dict with the times of the
    first JoinGroup response and the last SyncGroup response.
    """
    pool = ConnectionPool(broker, groups * members)
    await_coordinators(pool)
    state = {"first": 0.0, "last": 0.0, "synced": 0}
    heartbeats: dict[int, bytes] = {}

    def handle_response(connection: int, body: bytes) -> None:
        group = f"g{connection % groups}"
        if connection not in heartbeats:
            state["first"] = state["first"] or time.monotonic()
            generation, name, others = parse_join_response(body)
            heartbeats[connection] = frame(12, 2, text(group) + struct.pack(">i", generation) + text(name))
            pool.send(connection, sync(group, generation, name, others))
        else:
            assert Reader(body[8:]).number("h") == 0
            state["synced"] += 1
            state["last"] = time.monotonic()

    pool.on_response = handle_response
    for connection in range(groups * members):
        pool.send(connection, join(f"g{connection % groups}"))
        if connection % 50 == 0:
            pool.poll(0)
    sent = time.monotonic()
    while state["synced"] < groups * members:
        pool.poll(1)
    return pool, heartbeats, sent, state


def heartbeats_classic() -> None:
    broker = GroupBroker("group.initial.rebalance.delay.ms=3000")
    broker.topic("t", 10)
    pool, heartbeats, _, _ = join_classic_groups(broker, GROUPS, 10)
    pool.on_response = lambda connection, body: assert_no_error(body[8:10])
    compare_with_baseline("classic", broker, pool, sorted(heartbeats.items()), CLASSIC_INTERVAL)


def one_group_classic() -> None:
    broker = GroupBroker("group.initial.rebalance.delay.ms=3000")
    broker.topic("t", MEMBERS)
    before = broker.cpu()
    pool, _, sent, state = join_classic_groups(broker, 1, MEMBERS)
    row(f"one classic group of {MEMBERS}: all synced after the first joined, s", state['last'] - state['first'])
    row("same run: all synced after the last join was sent (with 3 s of initial delay, once or twice), s",
        state['last'] - sent)
    row("same run: broker CPU s", broker.cpu() - before)
    pool.close()
    broker.end()


def one_group_consumer() -> None:
    interval = 2.0
    broker = GroupBroker(f"group.consumer.heartbeat.interval.ms={int(interval * 1000)}",
                    "group.consumer.min.heartbeat.interval.ms=1000")
    broker.topic("t", MEMBERS)
    pool = ConnectionPool(broker, MEMBERS)
    await_coordinator(pool, "g")
    members = [Member("g", f"member-{index:04}") for index in range(MEMBERS)]
    due = [index * interval / MEMBERS for index in range(MEMBERS)]
    waiting = [False] * MEMBERS
    before = broker.cpu()
    started = time.monotonic()

    def handle_response(connection: int, body: bytes) -> None:
        waiting[connection] = False
        if members[connection].apply(body):
            # Acknowledge assigned or revoked partitions immediately, as real clients do.
            due[connection] = min(due[connection], time.monotonic() - started + 0.01)

    pool.on_response = handle_response
    last_join = interval
    settled = None
    while settled is None:
        now = time.monotonic() - started
        for index in range(MEMBERS):
            if due[index] <= now and not waiting[index]:
                waiting[index] = True
                pool.send(index, members[index].frame)
                due[index] = now + interval
        pool.poll(0.002)
        if now > last_join and all(len(member.owned) == 1 for member in members):
            owned = [member.owned[0] for member in members]
            settled = time.monotonic() - started if len(set(owned)) == MEMBERS else None
        assert now < 120, sum(len(member.owned) == 1 for member in members)
    row(f"one group of {MEMBERS}, consumer protocol: settled after the last join, heartbeat intervals of {interval:.0f} s",
        (settled - last_join) / interval)
    row("same run: broker CPU s since the first join", broker.cpu() - before)
    pool.close()
    broker.end()


# Offset loading

def java_hash(value: str) -> int:
    number = 0
    for character in value:
        number = (number * 31 + ord(character)) & 0xFFFFFFFF
    return abs(number - (1 << 32) if number >= 1 << 31 else number)


def loading() -> None:
    partitions = 1000
    groups = OFFSETS // partitions
    broker = GroupBroker()
    broker.topic("t", partitions)
    pool = ConnectionPool(broker, 1)
    await_coordinators(pool)
    offsets = b"".join(struct.pack(">iq", index, 1000 + index) + text("") for index in range(partitions))
    rejected: list[int] = []
    pool.on_response = lambda _, body: rejected.append(1) if any(
        struct.unpack_from(">h", body, 4 + 4 + 3 + 4 + 4 + index * 6)[0] for index in range(partitions)) else None
    for index in range(groups):
        body = text(f"g{index}") + struct.pack(">i", -1) + text("") + struct.pack(">qi", -1, 1) + text("t")
        pool.send(0, frame(8, 2, body + struct.pack(">i", partitions) + offsets))
        while pool.in_flight > 4:
            pool.poll(1)
    pool.drain()
    assert not rejected, len(rejected)
    pool.close()
    broker.stop()
    group_by_partition: dict[int, str] = {}
    for index in range(groups):
        group_by_partition.setdefault(java_hash(f"g{index}") % OFFSETS_TOPIC_PARTITIONS, f"g{index}")
    broker.start()
    pool = ConnectionPool(broker, 1)
    for group in group_by_partition.values():
        request = frame(9, 2, text(group) + struct.pack(">i", 1) + text("t") + struct.pack(">ii", 1, 7))
        while True:
            response = pool.call(request)
            code = struct.unpack(">h", response.data[-2:])[0]
            if code == 0:
                response.take(4 + 3 + 4 + 4)
                found = response.number("q")
                # The broker reports no committed offset while it does not know the topic.
                assert found == 1007, found
                break
            time.sleep(0.002)
    row(f"{groups * partitions} offsets: start to last OffsetFetch response, s",
        time.monotonic() - broker.started)
    row("same run: broker CPU s", broker.cpu())
    row("same run: VmRSS MiB", broker.memory())
    pool.close()
    broker.end()


PARTS = {"heartbeats": heartbeats_consumer, "classic-heartbeats": heartbeats_classic, "classic-group": one_group_classic,
         "group": one_group_consumer, "offsets": loading, "group-growth": growth}
