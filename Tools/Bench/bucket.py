"""Benchmarks tiered storage against SeaweedFS and MinIO running on the same machine.

`bucket` writes GIGABYTES with 256 MiB of local retention and reads them back. `bucket-partitions` reads from remote storage
after PARTITIONS partitions get a new leader at the same time.

The object store and consumers normally run on other machines. While produce latency is measured, they are therefore pinned
to the last core, and the broker and producer use the remaining cores.
"""
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Consumer, Producer, TopicPartition

from broker import forget
from delays import row
from measuring import ROOT, ROUNDS, TOOLS, Metrics, StrPath, cell, run_load
from queues import QueueBroker

sys.path.append(str(ROOT / "Tests/System/support"))
import stores  # noqa: E402

GIGABYTES = float(os.environ.get("GIGABYTES", "5"))
PARTITIONS = int(os.environ.get("PARTITIONS", "10000"))
KINDS = os.environ.get("STORES", " ".join(stores.PROGRAMS)).split()
# Batches have 65 records of 1,000 bytes.
BATCH = 65_000
CORES = sorted(os.sched_getaffinity(0))


class TieredBroker(QueueBroker):
    def __init__(self, store: stores.RealStore, directory: str, *settings: str) -> None:
        super().__init__(directory, *store.settings, *settings)
        self.store = store


@contextlib.contextmanager
def tiered(kind: str, *settings: str) -> Iterator[TieredBroker]:
    with tempfile.TemporaryDirectory() as directory:
        store = stores.RealStore(kind, pathlib.Path(directory) / "store")
        key = [f"rsm.config.storage.aws.{pair}" for pair in (f"access.key.id={stores.KEY}", f"secret.access.key={stores.SECRET}")]
        node = TieredBroker(store, f"{directory}/data", *key, *settings)
        try:
            node.start()
            yield node
        finally:
            node.stop()
            store.close()


def load(node: TieredBroker, kind: str, topic: str, *arguments: object) -> Metrics:
    return run_load(kind, node.port, topic, *arguments)


@contextlib.contextmanager
def pinned(process: int, cores: list[int]) -> Iterator[None]:
    """Pins all current and future threads of a process to `cores`."""
    def pin(allowed: list[int]) -> None:
        subprocess.run(["taskset", "-apc", ",".join(map(str, allowed)), str(process)], check=True, stdout=subprocess.DEVNULL)

    pin(cores)
    try:
        yield
    finally:
        pin(CORES)


def p99_with_consumer(node: TieredBroker, topic: str) -> float:
    """Returns the p99 produce latency in microseconds while 1.2 GB of `topic` are read at 200 MB/s with a cold page cache."""
    node.stop()
    forget(pathlib.Path(node.directory).parent)
    node.start()
    load(node, "produce", "small", 1, 1, 65, 10, 100, 1000)
    args: list[StrPath] = [TOOLS / "load", "fetch", str(node.port), topic, "1048576", "1200000000", "200000000"]
    with pinned(node.store.process.pid, CORES[-1:]), pinned(node.process.pid, CORES[:-1]), pinned(os.getpid(), CORES[:-1]):
        reader = subprocess.Popen(["taskset", "-c", str(CORES[-1]), *args], stdout=subprocess.PIPE)
        paced = load(node, "produce", "small", 1, 1, 65, 10, 5000, 1000)
        assert json.loads(reader.communicate()[0])["bytes"] >= 1.2e9
    return paced["p99"]


def write(node: TieredBroker) -> int:
    """Writes ten chunks, killing the broker after every second one. Returns the peak disk usage after a chunk, in MiB."""
    peak_mib = 0
    for chunk in range(10):
        load(node, "produce", "old", 4, 5, 65, 1000, int(GIGABYTES * 1e8 / BATCH) // 4 * 4 + 4, 0)
        peak_mib = max(peak_mib, node.disk())
        if chunk % 2:
            node.process.kill()
            node.process.wait()
            node.start()
        while node.disk() > 450:
            time.sleep(0.2)
    return peak_mib


def throughput(kind: str) -> None:
    with tiered(kind, "log.retention.check.interval.ms=1000") as node:
        node.command("topic", "create", "old", "-c", "remote.storage.enable=true", "-c", f"local.retention.bytes={256 << 20}")
        started = time.monotonic()
        peak_mib = write(node)
        row(f"{kind}: {GIGABYTES:g} GB written and uploaded, with five kills: MB/s",
            round(GIGABYTES * 1000 / (time.monotonic() - started)))
        row(f"{kind}: MiB on disk, peak / final", f"{peak_mib} / {node.disk()}")
        forget(pathlib.Path(node.directory).parent)
        read = load(node, "fetch", "old", 1 << 20, int(GIGABYTES * 1e9), 0)
        row(f"{kind}: full read from the beginning: MB/s", round(read["bytes"] / read["seconds"] / 1e6))
        row(f"{kind}: MiB of memory after that", round(node.memory("RssAnon")))
        for topic in ("local", "small"):
            node.command("topic", "create", topic)
        load(node, "produce", "local", 4, 5, 65, 1000, 20_000, 0)
        pairs = [[p99_with_consumer(node, topic) for topic in ("local", "old")] for _ in range(ROUNDS)]
        local, old = (cell(side) for side in zip(*pairs, strict=True))
        row(f"{kind}: produce alongside a reader at 200 MB/s from disk / from tiered storage: p99 us", f"{local} / {old}")


def many_partitions(kind: str) -> None:
    with tiered(kind, "martlet.remote.roll.ms=60000") as node:
        settings = ["-c", "remote.storage.enable=true", "-c", "local.retention.ms=1", "--timeout", "300s"]
        node.command("topic", "create", "many", "--partitions", str(PARTITIONS), *settings)
        producer = Producer({"bootstrap.servers": node.address, "log_level": 0})
        for partition in range(PARTITIONS):
            producer.produce("many", bytes(1000), partition=partition)
        assert producer.flush(300) == 0
        del producer
        while len(list(pathlib.Path(node.directory).glob("many-*/local-start-offset"))) < PARTITIONS:
            time.sleep(5)
        node.stop()
        started = time.monotonic()
        node.start()
        consumer = Consumer({"bootstrap.servers": node.address, "group.id": "reader", "enable.auto.commit": False, "log_level": 0})
        consumer.assign([TopicPartition("many", partition, 0) for partition in range(PARTITIONS)])
        read: set[int | None] = set()
        while len(read) < PARTITIONS:
            read |= {message.partition() for message in consumer.consume(1000, 0.2) if message.error() is None}
        row(f"{kind}: start to first record from each of {PARTITIONS:,} tiered partitions: s",
            round(time.monotonic() - started))
        row(f"{kind}: MiB of memory after that", round(node.memory("RssAnon")))
        consumer.close()


def for_each_store(benchmark: Callable[[str], None]) -> None:
    for kind in KINDS:
        benchmark(kind)


PARTS = {"bucket": lambda: for_each_store(throughput), "bucket-partitions": lambda: for_each_store(many_partitions)}
