"""Benchmarks the cost of idle partitions, and the first write to a new partition, on three nodes with default settings.

One cluster has only the measured topics. A second one also has IDLE (default 10,000) empty partitions with three replicas.
IDLE_QUEUES (default 2,000) of them are AMQP queues, and the rest belong to one topic. The clusters alternate within each
round. CPU time is that of all three processes, including their periodic work and opening the consumer's session.
"""
import json
import os
import pathlib
import statistics
import struct
import time
import uuid

import measuring
from amqp_frames import Connection, frame, method, shortstr
from measuring import ROUNDS, cell, free_port, run_load
from replication import BenchCluster, martlet

IDLE = int(os.environ.get("IDLE", "10000"))
IDLE_QUEUES = int(os.environ.get("IDLE_QUEUES", "2000"))
RATE = 50
# Covers every periodic task that runs at least each 15 seconds.
SECONDS = int(os.environ.get("IDLE_SECONDS", "15"))
NEW_PARTITIONS = 5
ACKS_ALL = {"LOAD_ACKS": "-1"}


def declare(queue: str, waits: bool = True) -> bytes:
    """Returns the frame that declares a durable queue."""
    return method(50, 10, b"\0\0" + shortstr(queue) + bytes([2 if waits else 18]) + bytes(4))


class MeasuredCluster:
    def __init__(self, idle_partitions: int, idle_queues: int) -> None:
        self.idle_partitions = idle_partitions
        self.cluster = BenchCluster("martlet", 1 << 26, lambda: {"martlet.amqp.listeners": f"AMQP://127.0.0.1:{free_port()}"})
        self.idle_queues = idle_queues
        self.results: dict[str, list[float]] = {}
        self.end_offset = 0

    def prepare(self) -> None:
        address = self.cluster.address
        self.amqp = Connection(int(self.cluster.nodes[0].settings["martlet.amqp.listeners"].rsplit(":")[-1]))
        self.amqp.call(method(85, 10, b"\0"))
        # The first durable queue creates internal topics.
        self.first_confirm()
        self.amqp.call(b"".join(declare(f"idle-{number}", waits=False) for number in range(self.idle_queues)) + declare("last"))
        if self.idle_partitions:
            martlet("topic", "create", "idle", "--partitions", str(self.idle_partitions), "--replication-factor", "3",
                    "--timeout", "5m", "-b", address)
        self.cluster.create_topic("busy", 3)
        martlet("cluster", "health", "--wait", "5m", "-b", address)
        self.port = self.leader_port("busy")

    def leader_port(self, topic: str) -> int:
        return int(self.cluster.nodes[self.cluster.replicas(topic)[0] - 1].address.split(":")[1])

    def cpu_seconds(self) -> float:
        """Reads the scheduler's counters, because the load uses only a few clock ticks."""
        return sum(int(thread.read_text().split()[0]) for node in self.cluster.nodes
                   for thread in pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")) / 1e9

    def record(self, name: str, value: float) -> None:
        self.results.setdefault(name, []).append(value)

    def steady_load(self, name: str, kind: str, *arguments: object) -> None:
        before = self.cpu_seconds()
        report = run_load(kind, self.port, "busy", *arguments, **ACKS_ALL)
        assert not report["refused"], json.dumps(report)
        self.end_offset += int(report["requests"])
        self.record(f"{name}: p50 ms", report["p50"] / 1000)
        self.record(f"{name}: p99 ms", report["p99"] / 1000)
        self.record(f"{name}: CPU µs per record", (self.cpu_seconds() - before) / report["requests"] * 1e6)

    def first_confirm(self) -> float:
        queue = uuid.uuid4().hex
        self.amqp.call(declare(queue))
        publish = method(60, 40, b"\0\0\0" + shortstr(queue) + b"\0")
        started = time.monotonic()
        self.amqp.call(publish + frame(2, struct.pack(">HHQHB", 60, 0, 100, 0x1000, 2)) + frame(3, bytes(100)))
        return (time.monotonic() - started) * 1000

    def first_write(self) -> float:
        """Returns the latency of the first write that the new leader accepts. Writes start when the creation returns."""
        topic = uuid.uuid4().hex
        martlet("topic", "create", topic, "--replica-assignment", "1:2:3", "-b", self.cluster.address)
        port = self.cluster.nodes[0].address.split(":")[1]
        while (report := run_load("produce", port, topic, 1, 1, 1, 100, 1, 0, **ACKS_ALL))["refused"]:
            pass
        return float(report["p50"]) / 1000

    def run_round(self) -> None:
        count = RATE * SECONDS
        self.steady_load(f"acks=all at {RATE} records/s", "produce", 1, 5, 1, 100, count, RATE)
        self.steady_load("same, to a consumer whose session has the idle topic", "e2e", count, RATE, self.end_offset, "idle",
                         self.idle_partitions)
        for name, measure in (("first confirm of a new queue", self.first_confirm),
                              ("first acks=all write to a new topic", self.first_write)):
            self.record(f"{name}: ms", statistics.median(measure() for _ in range(NEW_PARTITIONS)))


def compare() -> None:
    clusters: list[MeasuredCluster] = []
    try:
        for partitions, queues in (0, 0), (IDLE - IDLE_QUEUES, IDLE_QUEUES):
            clusters.append(MeasuredCluster(partitions, queues))
            clusters[-1].prepare()
        os.sync()
        for _ in range(min(ROUNDS, max(1, measuring.PART_SECONDS // (4 * SECONDS)))):
            for cluster in clusters:
                cluster.run_round()
    finally:
        for cluster in clusters:
            cluster.cluster.end()
    print(f"\n| three nodes | no idle partitions | {IDLE:,} idle partitions | ratio |\n| --- | ---: | ---: | ---: |")
    for name, alone in clusters[0].results.items():
        beside = clusters[1].results[name]
        ratio = statistics.median(beside) / statistics.median(alone)
        print(f"| {name} | {cell(alone)} | {cell(beside)} | {ratio:.2f} |", flush=True)


PARTS = {"idle": compare}
