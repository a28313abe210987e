"""Benchmarks log storage: many partitions, fsync durability, and recovery.

A slow disk is simulated by preloading Tests/System/support/disk_faults.c.
"""
import os
import pathlib
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Mapping

import measuring as bench
from measuring import Metrics, row

sys.path.insert(0, str(bench.ROOT / "Tests/System/support"))
from disk_faults import FaultyDisk  # noqa: E402

PARTITIONS = int(os.environ.get("PARTITIONS", "10000"))
BATCHES = int(os.environ.get("BATCHES", "20000"))
RECORDS = 64
DELAY_US = 5000


class TimedBroker(bench.BrokerProcess):
    """A broker that reports how long its startup, shutdown and commands take."""

    def __init__(self, environment: Mapping[str, str] | None = None, log_directories: int = 1) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
        log_dirs = ",".join(str(self.directory / f"data{number or ''}") for number in range(log_directories))
        self.admin = bench.free_port()
        super().__init__(log_dirs, f"martlet.admin.listener=http://127.0.0.1:{self.admin}", environment=environment)

    def start(self) -> tuple[float, float]:
        """Starts the broker. Returns the wall-clock and CPU seconds until its first response."""
        started = time.monotonic()
        self.launch(stdout=subprocess.DEVNULL)
        while True:
            try:
                with socket.create_connection(("127.0.0.1", self.port)) as connection:
                    connection.sendall(bench.API_VERSIONS_REQUEST)
                    if connection.recv(4):
                        return time.monotonic() - started, self.cpu()
            except OSError:
                time.sleep(0.001)

    def memory(self) -> tuple[float, float]:
        return bench.resident(self.process.pid)

    def command(self, *arguments: str, input: bytes | None = None) -> float:
        """Runs a `martlet` command and returns its duration in seconds."""
        started = time.monotonic()
        subprocess.run([bench.BINARY, *arguments, "-b", self.address], check=True, stderr=subprocess.DEVNULL, input=input)
        return time.monotonic() - started

    def create(self, name: str, partitions: int, *configuration: str) -> float:
        extra = [part for pair in configuration for part in ("-c", pair)]
        return self.command("topic", "create", name, "--partitions", str(partitions), "--timeout", "60s", *extra)

    def load(self, topic: str, *arguments: object) -> Metrics:
        before = self.cpu()
        return {**bench.run_load("produce", self.port, topic, *arguments), "cpu": self.cpu() - before}

    def timed_stop(self) -> float:
        started = time.monotonic()
        self.stop()
        return time.monotonic() - started

    def remove(self) -> None:
        if self.process.poll() is None:
            self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


def many_partitions() -> None:
    """Measures memory usage and startup time with PARTITIONS partitions of one record each."""
    node = TimedBroker()
    node.start()
    started = time.monotonic()
    node.create("t", PARTITIONS)
    row(f"{PARTITIONS:,} partitions: created, s", time.monotonic() - started)
    node.load("t", 4, 5, 1, 100, PARTITIONS, 0, PARTITIONS)
    row(f"{PARTITIONS:,} partitions, each written to: VmRSS MiB", node.memory()[0])
    row(f"{PARTITIONS:,} partitions: graceful shutdown, s", node.timed_stop())
    clean, killed = [], []
    for _ in range(3):
        clean.append(node.start()[0])
        node.stop()
    node.start()
    for _ in range(3):
        node.load("t", 4, 5, 1, 100, PARTITIONS, 0, PARTITIONS)
        node.kill()
        killed.append(node.start()[0])
    row(f"{PARTITIONS:,} partitions: start after a clean stop, s", clean)
    row(f"{PARTITIONS:,} partitions: start after kill -9, s", killed)
    node.remove()


def partition_lifecycle(count: int, log_directories: int = 1) -> tuple[list[float], float]:
    """Times topic creation, shutdown, startup, and topic deletion with `count` partitions, in seconds.

    Also returns the worst latency of a small produce to another topic during the creation.
    """
    node = TimedBroker(log_directories=log_directories)
    node.start()
    node.create("other", 1)
    latencies: list[float] = []
    is_done = threading.Event()

    def produce() -> None:
        while not is_done.is_set():
            latencies.append(node.command("produce", "other", input=b"x\n"))

    producer = threading.Thread(target=produce)
    producer.start()
    created = node.create("t", count)
    is_done.set()
    producer.join()
    times = [created, node.timed_stop(), node.start()[0], node.command("topic", "delete", "t", "--yes")]
    node.remove()
    return times, max(latencies)


def lifecycle_growth() -> None:
    """Measures the effect of ten times as many partitions, and of a second log directory."""
    (few, _), (many, wait), (two_directories, _) = (
        partition_lifecycle(*arguments) for arguments in [(PARTITIONS // 10,), (PARTITIONS,), (PARTITIONS, 2)])
    for operation, one, ten in zip(["created", "shut down gracefully", "started", "deleted"], few, many):
        row(f"{PARTITIONS // 10:,} partitions: {operation}, s", one)
        row(f"{PARTITIONS:,} partitions: {operation}, s", ten)
        row(f"{PARTITIONS:,} partitions: {operation}, time relative to a tenth as many", ten / one)
    row(f"{PARTITIONS:,} partitions in two log directories: created, s", two_directories[0])
    row("slowest concurrent produce command to another topic, ms", wait * 1000)


def scrapes() -> None:
    """Times the metrics endpoints with PARTITIONS partitions, and their effect on 1,000 small produce requests per second."""
    node = TimedBroker()
    node.start()
    for name, partitions in (("t", PARTITIONS), ("own", 1)):
        node.create(name, partitions)
    endpoints: dict[str, list[float]] = {path: [] for path in ("/metrics", "/metrics/kafka")}
    is_done = threading.Event()

    def scrape() -> None:
        while not is_done.wait(1):
            for path, times in endpoints.items():
                started = time.monotonic()
                urllib.request.urlopen(f"http://127.0.0.1:{node.admin}{path}").read()
                times.append((time.monotonic() - started) * 1000)

    def produce() -> float:
        return bench.run_load("produce", node.port, "own", 1, 1, 1, 100, 10000, 1000)["p99"] / 1000

    alone = [produce()]
    scraper = threading.Thread(target=scrape)
    scraper.start()
    with_scrapes = [produce()]
    is_done.set()
    scraper.join()
    alone.append(produce())
    for path, times in endpoints.items():
        row(f"{PARTITIONS:,} partitions: GET {path}, ms", times)
    row("small produces at 1,000/s: p99 ms", alone)
    row("same load while scraping both metrics endpoints every second: p99 ms", with_scrapes)
    node.remove()


def large_records(kind: str) -> Metrics:
    """Compares the CPU cost of producing the same volume as 1 MB and as 10 MB records."""
    costs = {}
    for size in (1, 10):
        server = bench.Server(kind, 1, 700 << 20, settings=["message.max.bytes=20000000"])
        server.load("produce", 1, 1, 1, size * 1_000_000, 20 // size, 0)
        result = server.produce(1, 1, 1, size * 1_000_000, 600 // size, 0)
        server.end()
        assert result["refused"] == 0
        costs[f"records of {size} MB: CPU s/GB"] = result["cpu"] / result["bytes"] * 1e9
    return costs


def spread(partitions: int) -> list[float]:
    """Returns the CPU seconds per GB of the C baseline and the broker for 64 KiB batches spread over `partitions`."""
    directory = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
    port = bench.free_port()
    baseline = subprocess.Popen([bench.TOOLS / "baseline", str(port), directory / "log", str(RECORDS), str(partitions)])
    node = TimedBroker()
    node.start()
    node.create("bench", partitions)
    costs = []
    for server_kind, target in [("baseline", port), ("broker", node.port)]:
        server = bench.Server.__new__(bench.Server)
        server.process, server.port = (baseline if server_kind == "baseline" else node.process), target
        while True:
            try:
                socket.create_connection(("127.0.0.1", target)).close()
                break
            except OSError:
                time.sleep(0.001)
        server.load("produce", 1, 1, RECORDS, 1000, partitions, 0, partitions)
        bench.settle(BATCHES * RECORDS * 1000 * 11 // 10)
        result = server.produce(4, 5, RECORDS, 1000, BATCHES, 0, partitions)
        costs.append(result["cpu"] / result["bytes"] * 1e9)
    baseline.kill()
    baseline.wait()
    node.remove()
    shutil.rmtree(directory, ignore_errors=True)
    return costs


def round_robin() -> None:
    """Compares 64 KiB batches spread over many partitions with a C baseline that writes to the same number of files."""
    one, many = [], []
    for _ in range(bench.ROUNDS):
        one.append(spread(1))
        many.append(spread(PARTITIONS))
    baseline_one, broker_one = (statistics.median(costs) for costs in zip(*one))
    baseline_many, broker_many = (statistics.median(costs) for costs in zip(*many))
    row("64 KiB batches to 1 partition: CPU s/GB", broker_one, baseline_one)
    row(f"64 KiB batches to {PARTITIONS:,} partitions: CPU s/GB", broker_many, baseline_many)


def group_commit() -> None:
    """Measures throughput with durability=fsync on a slow disk, for 1 and for 64 producers."""
    scratch = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
    node = TimedBroker()
    disk = FaultyDisk(scratch, node.directory)
    node.environment.update(disk.environment)
    node.start()
    node.create("t", 1, "durability=fsync")
    disk.sync_delay_us = DELAY_US
    disk.only("t-0")
    alone = node.load("t", 1, 1, 1, 100, 300, 0)
    before = disk.syncs
    together = node.load("t", 64, 1, 1, 100, 19200, 0)
    syncs = disk.syncs - before
    single = alone["requests"] / alone["seconds"]
    shared = together["requests"] / together["seconds"]
    row("durability=fsync, 5 ms syncs: requests/s with 1 producer (one sync each)", single)
    row("durability=fsync, 5 ms syncs: requests/s with 64 producers", shared)
    row("durability=fsync: acknowledgments per sync with 64 producers", together["requests"] / syncs)
    node.remove()
    shutil.rmtree(scratch, ignore_errors=True)


def recovery() -> None:
    """Measures how fast the broker validates an unsynced segment after kill -9, with the file in the page cache."""
    node = TimedBroker()
    node.start()
    node.create("t", 1)
    written = node.load("t", 4, 4, RECORDS, 1000, 16000, 0)["bytes"]
    node.kill()
    empty = TimedBroker()
    costs = []
    for _ in range(3):
        idle = empty.start()[1]
        empty.kill()
        costs.append(node.start()[1] - idle)
        node.kill()
    row("recovery of an unsynced segment: GB per CPU second", written / 1e9 / max(statistics.median(costs), 0.01))
    node.remove()
    empty.remove()


PARTS = {"partitions": many_partitions, "scrapes": scrapes, "round-robin": round_robin, "fsync": group_commit,
         "large-records": lambda: bench.rounds(large_records, bench.server_kinds()), "recovery": recovery}
