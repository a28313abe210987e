"""Measures how evenly 64 busy queues, or 64 single-partition topics, are spread over the event loops.

The result is the CPU time of the busiest loop divided by the average, so it does not need a core for each loop.
"""
import concurrent.futures
import pathlib
import statistics
from collections.abc import Callable

import amqp_queues
from amqp_brokers import running
from measuring import ROUNDS, number, run_load
from replication import BenchCluster

TOPICS = [f"topic-{index}" for index in range(64)]
RECORDS_PER_TOPIC = 2000


def loop_seconds(pid: int) -> list[float]:
    """Returns the CPU time of each event-loop thread."""
    threads = {(task / "comm").read_text(): task for task in pathlib.Path(f"/proc/{pid}/task").iterdir()}
    return [int((task / "schedstat").read_text().split()[0]) / 1e9 for name, task in sorted(threads.items()) if "loop" in name]


def imbalance(pid: int, earlier: list[float]) -> float:
    seconds = [now - then for now, then in zip(loop_seconds(pid), earlier, strict=True)]
    return max(seconds) / statistics.mean(seconds)


def queues(loop_count: int) -> list[float]:
    """Keeps 64 queues on one node busy from 16 pairs of connections. Returns the imbalance and the CPU per message."""
    load = amqp_queues.flow("classic", 25_000, 200, window=1000, queues=4)
    with running("Martlet", settings={"martlet.threads": str(loop_count)}) as broker:
        before, loops = broker.cpu(), loop_seconds(broker.pids[0])
        with concurrent.futures.ThreadPoolExecutor(16) as clients:
            reports = list(clients.map(amqp_queues.run_load, [broker.port] * 16, [load] * 16))
        return [imbalance(broker.pids[0], loops), (broker.cpu() - before) * 1e6 / sum(report["count"] for report in reports)]


def topics(loop_count: int) -> list[float]:
    """Writes to 64 replicated topics, one connection each. Returns the worst node's imbalance and the CPU per record."""
    cluster = BenchCluster("martlet", 1 << 26, lambda: {"martlet.threads": str(loop_count)})
    try:
        for topic in TOPICS:
            cluster.create_topic(topic, 3)
        ports = {topic: cluster.nodes[cluster.replicas(topic)[0] - 1].address.split(":")[1] for topic in TOPICS}

        def produce(topic: str) -> None:
            assert not run_load("produce", ports[topic], topic, 1, 5, 1, 200, RECORDS_PER_TOPIC, 0, LOAD_ACKS="-1")["refused"]

        before, loops = cluster.cpu(), {node.process.pid: loop_seconds(node.process.pid) for node in cluster.nodes}
        with concurrent.futures.ThreadPoolExecutor(len(TOPICS)) as clients:
            list(clients.map(produce, TOPICS))
        worst = max(imbalance(pid, earlier) for pid, earlier in loops.items())
        return [worst, (cluster.cpu() - before) * 1e6 / (RECORDS_PER_TOPIC * len(TOPICS))]
    finally:
        cluster.end()


def compare() -> None:
    print("\n| load | event loops | busiest loop / average | CPU µs per message |\n| --- | ---: | ---: | ---: |")
    loads: dict[str, Callable[[int], list[float]]] = {"64 queues, one node": queues, "64 topics, three nodes": topics}
    for name, load in loads.items():
        rounds = [{count: load(count) for count in (1, 8)} for _ in range(ROUNDS)]
        for count in rounds[0]:
            medians = map(statistics.median, zip(*(each[count] for each in rounds), strict=True))
            print(f"| {name} | {count} | {' | '.join(map(number, medians))} |", flush=True)


PARTS = {"spread": compare}
