"""Benchmarks mirrors: their CPU time compared with a follower's, and the effect of idle partitions on a busy one.

Every run starts new brokers, and the two sides of each comparison alternate. The producer is idempotent, so the mirror has
to mask the producer ID and recompute the checksum of every batch. SCALE=0.01 shrinks the sizes for a smoke test.
"""
import contextlib
import itertools
import os
import pathlib
import statistics
import sys
import time
from collections.abc import Callable, Iterator

from measuring import ROUNDS, Server, cell, run_load, used
from replication import BenchCluster, martlet

SCALE = float(os.environ.get("SCALE", "1"))
RECORDS = 64
BATCHES = max(1, int(6000 * SCALE))
# The source's and the copy's logs.
DISK_BYTES = 2 * BATCHES * RECORDS * 1100
IDLE_PARTITIONS = max(1, int(1000 * SCALE))
RATE = 1000
LATENCY_SAMPLES = max(1, int(2000 * SCALE))
# Time budget per comparison. A round is not started if it would exceed the budget.
COMPARISON_SECONDS = 45
COPY_TIMEOUT_SECONDS = 120
KAFKA_ONLY = {"martlet.amqp.listeners": "", "martlet.admin.listener": ""}

Results = dict[str, float]


def address(server: Server) -> str:
    return f"127.0.0.1:{server.port}"


@contextlib.contextmanager
def standalone_broker(disk_bytes: int = 0) -> Iterator[Server]:
    server = Server("martlet", size=disk_bytes, settings=[f"{key}={value}" for key, value in KAFKA_ONLY.items()])
    try:
        yield server
    finally:
        server.end()


@contextlib.contextmanager
def mirroring_broker(source: str) -> Iterator[Server]:
    """Yields a broker that has caught up with the topics `busy` and `idle` of `source`."""
    with standalone_broker() as server:
        martlet("mirror", "create", "bench", "--from", source, "--topics", "busy|idle", "-b", address(server))
        martlet("mirror", "status", "bench", "--wait", "2m", "-b", address(server))
        yield server


def produce_and_await_copy(port: int, copy_directory: pathlib.Path) -> int:
    """Fills the empty topic `busy`, and returns its size once the log directory `copy_directory` has all of it.

    Watches the segment files, because polling the receiving broker would add to its CPU time.
    """
    report = run_load("produce", port, "busy", 1, 5, RECORDS, 1000, BATCHES, 0, LOAD_PRODUCER_ID="0")
    assert not report["refused"], report
    deadline = time.monotonic() + COPY_TIMEOUT_SECONDS
    while sum(segment.stat().st_size for segment in copy_directory.glob("busy-0/*.log")) < report["bytes"]:
        if time.monotonic() > deadline:
            sys.exit(f"the records were not copied to {copy_directory} within {COPY_TIMEOUT_SECONDS} seconds")
        time.sleep(0.005)
    return int(report["bytes"])


def copy_cost(is_mirror: bool) -> Results:
    """Measures the broker that copies from node 1 of a cluster: a mirroring broker, or node 2 as a follower."""
    with contextlib.ExitStack() as stack:
        cluster = BenchCluster("martlet", DISK_BYTES, KAFKA_ONLY.copy)
        stack.callback(cluster.end)
        leader, follower, _ = cluster.nodes
        martlet("topic", "create", "busy", "--replica-assignment", "1" if is_mirror else "1:2", "-b", cluster.address)
        martlet("cluster", "health", "--wait", "1m", "-b", cluster.address)
        if is_mirror:
            server = stack.enter_context(mirroring_broker(cluster.address))
            process, directory = server.process.pid, server.directory / "data"
        else:
            process, directory = follower.process.pid, pathlib.Path(follower.settings["log.dirs"])
        before = used(process)
        size = produce_and_await_copy(int(leader.address.split(":")[1]), directory)
        return {"CPU s/GB of the copying broker": (used(process) - before) / size * 1e9}


def busy_partition(has_idle_partitions: bool) -> Results:
    """Measures the throughput and latency from a producer at the source to the mirror."""
    with standalone_broker(DISK_BYTES) as source:
        martlet("topic", "create", "busy", "--partitions", "1", "-b", address(source))
        if has_idle_partitions:
            martlet("topic", "create", "idle", "--partitions", str(IDLE_PARTITIONS), "-b", address(source))
        with mirroring_broker(address(source)) as server:
            os.sync()
            started = time.monotonic()
            size = produce_and_await_copy(source.port, server.directory / "data")
            seconds = time.monotonic() - started
            os.sync()
            report = run_load("e2e", source.port, "busy", LATENCY_SAMPLES, RATE, BATCHES * RECORDS, "idle", 0,
                              LOAD_FETCH_PORT=str(server.port))
    return {"64 KiB batches, produced and copied: MB/s": size / seconds / 1e6} | {
        f"single records at {RATE:,}/s, to a consumer of the mirror: {key} ms": report[key] / 1000 for key in ("p50", "p99")}


def compare(measure: Callable[[bool], Results], control: str, subject: str) -> None:
    """Alternates between `measure(False)` and `measure(True)`, and prints a table with these two column headings."""
    control_runs: list[Results] = []
    subject_runs: list[Results] = []
    started = time.monotonic()
    for count in itertools.count(1):
        control_runs.append(measure(False))
        subject_runs.append(measure(True))
        if count >= ROUNDS or (time.monotonic() - started) / count * (count + 1) > COMPARISON_SECONDS:
            break
    print(f"\n| rounds: {len(control_runs)} | {control} | {subject} | ratio |\n| --- | ---: | ---: | ---: |")
    for name in control_runs[0]:
        left, right = ([run[name] for run in runs] for runs in (control_runs, subject_runs))
        ratio = f"{statistics.median(right) / statistics.median(left):.2f}" if statistics.median(left) else ""
        print(f"| {name} | {cell(left)} | {cell(right)} | {ratio} |", flush=True)


def compare_mirrors() -> None:
    compare(copy_cost, "follower", "mirror")
    compare(busy_partition, "no idle partitions", f"{IDLE_PARTITIONS:,} idle partitions")


PARTS = {"mirror": compare_mirrors}
