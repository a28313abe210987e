"""Benchmarks how the cost of an AMQP message grows with unacked messages, bindings, fanout width and priority backlog.

Each case runs at a usual size and at ten times that, on a broker of its own. The sizes alternate within each round. Memory
is the growth of the broker's anonymous memory since before the load, per message, binding or queue. SCALE (default 1)
multiplies all sizes.
"""
import contextlib
import os
import pathlib
import statistics
import struct
import time
from collections.abc import Callable, Generator, Iterator
from typing import NamedTuple

from amqp_brokers import running
from amqp_frames import Connection, frame, method, shortstr
from measuring import ROUNDS, cell, resident

SCALE = float(os.environ.get("SCALE", "1"))
# A case starts no further round that would exceed this time, but runs at least MIN_ROUNDS.
CASE_SECONDS = 30
MIN_ROUNDS = 3
WINDOW = 1000
BINDING_CONNECTIONS = 100
BASIC_DELIVER, BASIC_ACK = struct.pack(">HH", 60, 60), struct.pack(">HH", 60, 80)


class Result(NamedTuple):
    cpu_microseconds: float
    memory_bytes: float


# Yields one result for each round.
Rounds = Generator[Result, None, None]


def scaled(size: int) -> int:
    return max(1, int(size * SCALE))


def message(exchange: str, key: str, priority: int = 0) -> bytes:
    """Returns the frames of a persistent 100-byte message."""
    return bytes(method(60, 40, b"\0\0" + shortstr(exchange) + shortstr(key) + b"\0")
                 + frame(2, struct.pack(">HHQHBB", 60, 0, 100, 0x1800, 2, priority)) + frame(3, bytes(100)))


def binding(queue: str, exchange: str, key: str = "") -> bytes:
    return bytes(method(50, 20, b"\0\0" + shortstr(queue) + shortstr(exchange) + shortstr(key) + bytes(5)))


def ack(tag: int, is_multiple: bool = False) -> bytes:
    return bytes(method(60, 80, struct.pack(">QB", tag, is_multiple)))


class ConnectedBroker:
    """A running broker and one client connection with publisher confirms."""

    def __init__(self, pid: int, port: int) -> None:
        self.pid = pid
        self.port = port
        self.client = self.connect()
        self.client.call(method(85, 10, b"\0"))
        self.published = 0
        # The first durable queue creates internal topics, which must not count toward a measurement.
        self.declare("warmup")
        self.publish([message("", "warmup")] * WINDOW)
        self.idle_mib: float = resident(pid)[1]
        self.peak_mib: float = self.idle_mib

    def connect(self) -> Connection:
        connection = Connection(self.port)
        connection.socket.settimeout(60)
        return connection

    def cpu(self) -> float:
        """Returns the CPU time in microseconds. The clock ticks in /proc/PID/stat are too coarse for the small sizes."""
        threads = pathlib.Path(f"/proc/{self.pid}/task").glob("*/schedstat")
        return sum(int(path.read_text().split()[0]) for path in threads) / 1000

    def sample_memory(self) -> float:
        """Returns the highest growth seen so far, in bytes."""
        self.peak_mib = max(self.peak_mib, float(resident(self.pid)[1]))
        return (self.peak_mib - self.idle_mib) * (1 << 20)

    def declare(self, queue: str, arguments: bytes = b"") -> None:
        self.client.call(method(50, 10, b"\0\0" + shortstr(queue) + b"\x02" + struct.pack(">I", len(arguments)) + arguments))

    def publish(self, messages: list[bytes], on_confirm: Callable[[], object] = lambda: None) -> None:
        for first in range(0, len(messages), WINDOW):
            batch = messages[first:first + WINDOW]
            unconfirmed = set(range(self.published + 1, self.published + len(batch) + 1))
            self.published += len(batch)
            self.client.socket.sendall(b"".join(batch))
            while unconfirmed:
                for payload in self.client.methods():
                    assert payload.startswith(BASIC_ACK), payload
                    tag, is_multiple = struct.unpack(">QB", payload[4:])
                    unconfirmed -= {each for each in unconfirmed if each <= tag} if is_multiple else {tag}
                on_confirm()

    @contextlib.contextmanager
    def consumer(self, queue: str, prefetch: int) -> Iterator[Connection]:
        connection = self.connect()
        with connection.socket:
            connection.call(method(60, 10, struct.pack(">IHB", 0, prefetch, 0)))
            # With no-wait, only deliveries follow.
            connection.socket.sendall(method(60, 20, b"\0\0" + shortstr(queue) + b"\0\x08\0\0\0\0"))
            yield connection
            # The broker confirms channel.close after it has processed the acks.
            connection.call(method(20, 40, b"\0\xc8\0\0\0\0\0"))


@contextlib.contextmanager
def running_node() -> Iterator[ConnectedBroker]:
    with running("Martlet") as broker:
        node = ConnectedBroker(broker.pids[0], broker.port)
        with node.client.socket:
            yield node


def deliveries(consumer: Connection, count: int) -> Iterator[int]:
    """Yields the latest delivery tag after each read, until `count` messages have arrived."""
    received = 0
    while received < count:
        if payloads := consumer.methods():
            assert all(payload.startswith(BASIC_DELIVER) for payload in payloads), payloads[-1]
            received += len(payloads)
            yield received


def unacked(size: int) -> Rounds:
    """Delivers all messages before the first ack. Then acks every second message, and finally the others."""
    while True:
        with running_node() as node:
            node.declare("jobs")
            node.publish([message("", "jobs")] * size)
            before = node.cpu()
            with node.consumer("jobs", prefetch=0) as consumer:
                for _ in deliveries(consumer, size):
                    node.sample_memory()
                for first in 2, 1:
                    consumer.socket.sendall(b"".join(map(ack, range(first, size + 1, 2))))
                    consumer.call(method(50, 10, b"\0\0" + shortstr("jobs") + b"\x01\0\0\0\0"))
                    node.sample_memory()
            result = Result((node.cpu() - before) / size, node.sample_memory() / size)
        yield result


def priority_backlog(size: int) -> Rounds:
    """Publishes a backlog in which every tenth message is urgent, and then consumes it."""
    urgent, normal = message("", "jobs", priority=9), message("", "jobs")
    while True:
        with running_node() as node:
            node.declare("jobs", shortstr("x-max-priority") + b"b\x09")
            before = node.cpu()
            node.publish([normal if number % 10 else urgent for number in range(size)])
            with node.consumer("jobs", prefetch=WINDOW) as consumer:
                for tag in deliveries(consumer, size):
                    consumer.socket.sendall(ack(tag, is_multiple=True))
                    node.sample_memory()
            result = Result((node.cpu() - before) / size, node.sample_memory() / size)
        yield result


def bindings(size: int) -> Rounds:
    """Publishes messages that each match one of the bindings `device.N.#`. All rounds use the same broker."""
    with running_node() as node:
        node.declare("events")
        # Concurrent binds share the controller's disk syncs.
        binders = [node.connect() for _ in range(min(size, BINDING_CONNECTIONS))]
        for first in range(0, size, len(binders)):
            active = binders[:size - first]
            for number, binder in enumerate(active, first):
                binder.socket.sendall(binding("events", "amq.topic", f"device.{number}.#"))
            for binder in active:
                binder.call(b"")
        for binder in binders:
            binder.socket.close()
        memory = node.sample_memory()
        messages = [message("amq.topic", f"device.{number * 7919 % size}.state") for number in range(scaled(50_000))]
        while True:
            before = node.cpu()
            node.publish(messages)
            yield Result((node.cpu() - before) / len(messages), memory / size)


def fanout(size: int) -> Rounds:
    """Publishes a burst to `size` durable queues. CPU time is per copy. All rounds use the same broker."""
    with running_node() as node:
        for number in range(size):
            node.declare(f"q{number}")
            node.client.call(binding(f"q{number}", "amq.fanout"))
        messages = [message("amq.fanout", "")] * scaled(500)
        node.publish(messages[:1])
        while True:
            before = node.cpu()
            node.publish(messages, on_confirm=node.sample_memory)
            yield Result((node.cpu() - before) / len(messages) / size, node.sample_memory() / size)


class Case(NamedTuple):
    title: str
    run: Callable[[int], Rounds]
    sizes: list[int]
    memory_unit: str


CASES = [
    Case("unacked messages", unacked, [scaled(50_000), scaled(500_000)], "message"),
    Case("wildcard bindings", bindings, [10, scaled(10_000), scaled(100_000)], "binding"),
    Case("fanout queues (CPU per copy)", fanout, [scaled(100), scaled(1000)], "queue"),
    Case("priority backlog", priority_backlog, [scaled(50_000), scaled(500_000)], "message"),
]


def measure_case(case: Case) -> None:
    rounds: list[list[Result]] = []
    with contextlib.ExitStack() as stack:
        runs = [stack.enter_context(contextlib.closing(case.run(size))) for size in case.sizes]
        deadline = time.monotonic() + CASE_SECONDS
        while len(rounds) < ROUNDS:
            started = time.monotonic()
            rounds.append([next(run) for run in runs])
            now = time.monotonic()
            if len(rounds) >= MIN_ROUNDS and now + (now - started) > deadline:
                break
    baseline = statistics.median(results[0].cpu_microseconds for results in rounds)
    for size, results in zip(case.sizes, zip(*rounds)):
        cpu = [result.cpu_microseconds for result in results]
        memory = statistics.median(result.memory_bytes for result in results)
        print(f"| {case.title} | {size:,} | {cell(cpu)} | {statistics.median(cpu) / baseline:.2f} "
              f"| {memory * size / (1 << 20):.1f} | {memory:,.0f} per {case.memory_unit} |", flush=True)


def measure() -> None:
    print("\n| case | size | CPU µs/message | ratio to smallest | memory growth, MiB | bytes |")
    print("| --- |" + " ---: |" * 5)
    for case in CASES:
        measure_case(case)


PARTS = {"queue-scale": measure}
