"""Compares Martlet with the Apache Kafka distribution in the directory KAFKA, using its Java client. Needs a JDK.

The brokers stay up, and take turns in each round. Every run is also printed to standard error, which shows the spread and
whether the JVMs have warmed up. SCALE=0.1 shrinks the loads for a smoke test.
"""
import contextlib
import itertools
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

from growth_case import Client, record_batch
from java_program import JavaProgram
from kafka_clusters import KAFKA, Cluster, running
from measuring import ROOT, ROUNDS, number, settle

KINDS = ("Martlet", "Kafka")
SCALE = float(os.environ.get("SCALE", "1"))
# Record sizes and partition counts.
SHAPES = list(itertools.product((100, 1024), (1, 16, 100)))
# The records of a run at full speed, by node count and record size.
RECORD_COUNTS = {(1, 100): 4_000_000, (1, 1024): 1_000_000, (3, 100): 2_000_000, (3, 1024): 400_000}
FIXED_RATE = 10_000
FIXED_RATE_SECONDS = 4
# Kafka is warm once a pass over all shapes spends less of its CPU time than this on JIT compilation.
WARM_COMPILER_PERCENT = 10
MAX_WARM_UP_PASSES = 8
RESTART_PARTITIONS = 100
RESTART_TIMEOUT_SECONDS = 180


@contextlib.contextmanager
def running_all(node_count: int) -> Iterator[tuple[JavaProgram, dict[str, Cluster]]]:
    if not (KAFKA / "bin/kafka-server-start.sh").exists():
        sys.exit("this benchmark needs Apache Kafka: set KAFKA to the directory of an unpacked distribution")
    with contextlib.ExitStack() as stack:
        generator = stack.enter_context(contextlib.closing(JavaProgram(
            f"{KAFKA}/libs/*", "-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-XX:+AlwaysPreTouch",
            ROOT / "Tools/Bench/Kafka/KafkaLoad.java")))
        yield generator, {kind: stack.enter_context(running(kind, node_count)) for kind in KINDS}


def run_shape(generator: JavaProgram, cluster: Cluster, size: int, partitions: int) -> list[float]:
    count = int(RECORD_COUNTS[len(cluster.nodes), size] * SCALE)
    with cluster.topic(partitions) as topic:
        generator.request("open", cluster.address, topic)
        settle(count * (size + 20) * len(cluster.nodes))
        before = cluster.cpu_with_flushers()
        seconds = generator.request("run", size, count, 0)["seconds"]
        cpu_seconds = cluster.cpu_with_flushers() - before
        paced = generator.request("run", size, int(FIXED_RATE * FIXED_RATE_SECONDS * SCALE), FIXED_RATE)
        generator.request("close")
    return [count * size / seconds / 1e6, cpu_seconds / (count * size / 1e9), paced["p50_ms"], paced["p99_ms"]]


def run_restart(generator: JavaProgram, cluster: Cluster) -> list[float]:
    """Returns the seconds from the start after `kill -9` until every partition acknowledges a record."""
    node = cluster.nodes[0]
    batches = dict.fromkeys(range(RESTART_PARTITIONS), record_batch([(None, b"probe")]))
    with cluster.topic(RESTART_PARTITIONS) as topic:
        generator.request("open", cluster.address, topic)
        generator.request("run", 1024, int(RECORD_COUNTS[1, 1024] * SCALE), 0)
        generator.request("close")
        node.kill()
        started = time.monotonic()
        node.launch()
        while time.monotonic() - started < RESTART_TIMEOUT_SECONDS:
            try:
                Client(node.port).produce(topic, batches)
                return [time.monotonic() - started]
            except (OSError, RuntimeError):
                time.sleep(0.02)
        sys.exit("the broker did not recover from kill -9")


def logged(label: str, figures: list[float]) -> list[float]:
    print(f"{label}:", *map(number, figures), file=sys.stderr, flush=True)
    return figures


def print_header(*columns: str) -> None:
    print(f"\n| {' | '.join(columns)} |\n| --- |{' ---: |' * (len(columns) - 1)}")


def print_row(name: str, figures: Sequence[Sequence[float]]) -> None:
    """`figures` has one list for each of KINDS."""
    print(f"| {name} | {' | '.join(' / '.join(map(number, pair)) for pair in zip(*figures))} |", flush=True)


def alternate(name: str, clusters: Mapping[str, Cluster], run: Callable[[Cluster], list[float]]) -> None:
    rounds = [[logged(f"{kind}, {name}", run(clusters[kind])) for kind in KINDS] for _ in range(ROUNDS)]
    print_row(name, [[statistics.median(values) for values in zip(*runs)] for runs in zip(*rounds)])


def compiler_meter(cluster: Cluster) -> Callable[[], float]:
    """The returned function gives JIT compilation's percentage of the cluster's CPU time since this call."""
    compiler, total = cluster.compiler_cpu(), cluster.cpu_with_flushers()
    return lambda: 100 * (cluster.compiler_cpu() - compiler) / (cluster.cpu_with_flushers() - total)


def warm_up(generator: JavaProgram, cluster: Cluster) -> None:
    for _ in range(MAX_WARM_UP_PASSES):
        compiler_percent = compiler_meter(cluster)
        for shape in SHAPES:
            logged(f"warm-up {shape}", run_shape(generator, cluster, *shape))
        [percent] = logged("warm-up, JIT compilation, % of CPU", [compiler_percent()])
        if percent < WARM_COMPILER_PERCENT:
            return


def compare_loads(title: str, node_count: int) -> None:
    with running_all(node_count) as (generator, clusters):
        warm_up(generator, clusters["Kafka"])
        meters = [compiler_meter(clusters[kind]) for kind in KINDS]
        print_header(f"{title}: Martlet / Kafka", "Throughput, MB/s", "CPU, s/GB", "Latency p50, ms", "Latency p99, ms")
        for size, partitions in SHAPES:
            name = f"{size:,} bytes, {partitions} partition{'s' * (partitions > 1)}"
            alternate(name, clusters, lambda cluster: run_shape(generator, cluster, size, partitions))
        print_header("Measurement", "Martlet / Kafka")
        print_row(f"{title}: largest RSS after the runs, MiB", [[clusters[kind].resident_mib()] for kind in KINDS])
        print_row(f"{title}: JIT compilation during the runs, % of CPU", [[meter()] for meter in meters])


def compare_restarts() -> None:
    with running_all(1) as (generator, clusters):
        print_header("Measurement", "Martlet / Kafka")
        alternate("One node: restart after `kill -9`, s", clusters, lambda cluster: run_restart(generator, cluster))


PARTS = {"kafka": lambda: compare_loads("One node", 1), "kafka-cluster": lambda: compare_loads("Three nodes", 3),
         "kafka-restart": compare_restarts}
