"""Benchmarks replication: three nodes with acks=all compared with a single broker, and follower catch-up.

Runs three combined broker/controller nodes on loopback with default timeouts. The load goes directly to the leader of one
partition with three replicas and min.insync.replicas=2. CPU time is the sum of all three processes and the kernel's
flusher threads.

The C baseline does not replicate. Three of its servers each receive the whole load, which shows what the machine charges
for three times as much page cache.
"""
import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import confluent_kafka
import measuring
from measuring import Metrics, Server, free_port, rounds, server_kinds, used

sys.path.insert(0, str(measuring.ROOT / "Tests/System/support"))
from clusters import Node  # noqa: E402

RECORDS = 64
BATCHES = int(os.environ.get("BATCHES", "16000"))
CATCH_UP_BATCHES = int(os.environ.get("CATCH_UP_BATCHES", "12000"))
LIBRDKAFKA_RECORDS = 500_000
RATE = 5000


class BenchNode(Node):  # type: ignore[misc]
    """A cluster node that runs the binary under test."""

    program: measuring.StrPath

    def start(self) -> None:
        self.process = subprocess.Popen([self.program, "broker", *self.flags], stderr=subprocess.DEVNULL, stdin=subprocess.DEVNULL)


def martlet(*args: str) -> str:
    result = subprocess.run([str(measuring.BINARY), *args], capture_output=True, text=True)
    if result.returncode:
        sys.exit(f"martlet {' '.join(args)}: {result.stdout}{result.stderr}")
    return result.stdout


class BenchCluster:
    """A three-node cluster that takes the place of `measuring.Server` as the load target."""

    def __init__(self, kind: str, size: int, node_settings: Callable[[], dict[str, str]] = dict) -> None:
        """`node_settings` returns additional settings. It is called once for each node."""
        measuring.settle(size)
        self.temp_directory = tempfile.TemporaryDirectory(prefix="martlet-bench-")
        directory = pathlib.Path(self.temp_directory.name)
        cluster = martlet("storage", "random-uuid").strip()
        ports = [(free_port(), free_port()) for _ in range(3)]
        voters = ",".join(f"{number}@127.0.0.1:{port}" for number, (_, port) in enumerate(ports, 1))
        self.nodes = [
            BenchNode(number, directory, cluster, *pair, controller_quorum_voters=voters) for number, pair in enumerate(ports, 1)]
        keep = {"process.roles", "node.id", "cluster.id", "listeners", "controller.listener.names",
                "listener.security.protocol.map", "log.dirs", "controller.quorum.voters"}
        for node in self.nodes:
            node.settings = {key: value for key, value in node.settings.items() if key in keep} | node_settings()
            node.program = measuring.program_for(kind)
            node.start()
        self.address = ",".join(node.address for node in self.nodes)
        martlet("cluster", "health", "--wait", "60s", "--brokers", str(len(self.nodes)), "-b", self.address)

    def create_topic(self, topic: str, replicas: int) -> None:
        settings = ["-c", "min.insync.replicas=2"] if replicas > 1 else []
        martlet("topic", "create", topic, "--partitions", "1", "--replication-factor", str(replicas), *settings,
                "-b", self.address)

    def replicas(self, topic: str) -> list[int]:
        """Returns the partition's replicas, leader first."""
        partition = json.loads(martlet("topic", "describe", topic, "-o", "json", "-b", self.address))[0]["partitions"][0]
        return [partition["leader"]] + [broker for broker in partition["replicas"] if broker != partition["leader"]]

    def cpu(self) -> float:
        return sum(used(node.process.pid) for node in self.nodes)

    @staticmethod
    def disk_bytes() -> int:
        """Returns the total bytes that this machine has read from and written to disk."""
        counts = dict(line.split() for line in pathlib.Path("/proc/vmstat").read_text().splitlines())
        return (int(counts["pgpgin"]) + int(counts["pgpgout"])) * 1024

    def load(self, topic: str, *arguments: object) -> Metrics:
        before = measuring.flush() + self.cpu()
        leader = self.nodes[self.replicas(topic)[0] - 1]
        result = measuring.run_load("produce", int(leader.address.split(":")[1]), topic, *arguments, LOAD_ACKS="-1")
        # Wait for the followers to catch up, so that their remaining work is included.
        martlet("cluster", "health", "--wait", "60s", "-b", self.address)
        result["cpu"] = measuring.flush() + self.cpu() - before
        return result

    def end(self) -> None:
        for node in self.nodes:
            node.kill()
        self.temp_directory.cleanup()


def single_broker(kind: str) -> Metrics:
    """Runs the same load against a single broker."""
    server = Server(kind, RECORDS, BATCHES * RECORDS * 1100)
    server.load("produce", 1, 1, RECORDS, 1000, max(1, BATCHES // 20), 0)
    stats = server.produce(4, 5, RECORDS, 1000, BATCHES, 0)
    server.end()
    return stats


def three_baselines() -> Metrics:
    servers = [Server("baseline", RECORDS, 3 * BATCHES * RECORDS * 1100 if index == 0 else 0) for index in range(3)]

    def cpu() -> float:
        return measuring.flush() + sum(server.cpu() for server in servers)

    before = cpu()
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        loads = list(pool.map(lambda server: server.load("produce", 4, 5, RECORDS, 1000, BATCHES, 0), servers))
    slowest: Metrics = max(loads, key=lambda load: load["seconds"])
    stats = slowest | {"cpu": cpu() - before}
    for server in servers:
        server.end()
    return stats


def replicated(kind: str) -> Metrics:
    if kind == "baseline":
        return three_baselines()
    cluster = BenchCluster(kind, 0)
    cluster.create_topic("t", 3)
    cluster.load("t", 1, 1, RECORDS, 1000, max(1, BATCHES // 20), 0)
    # The host would take the memory back during the seconds that a cluster needs to start.
    measuring.settle(3 * BATCHES * RECORDS * 1100)
    stats = cluster.load("t", 4, 5, RECORDS, 1000, BATCHES, 0)
    cluster.end()
    return stats


def cost(kind: str) -> Metrics:
    """Compares CPU per GB acknowledged by the full ISR on three brokers with CPU per GB on a single broker."""
    single, stats = single_broker(kind), replicated(kind)
    one, three = (result["cpu"] / result["bytes"] * 1e9 for result in (single, stats))
    return {"64 KiB batches, one broker: CPU s/GB": one, "64 KiB batches, three brokers: total CPU s/GB": three,
            "CPU ratio, three brokers to one": three / one,
            "64 KiB batches, three brokers: MB/s": stats["bytes"] / stats["seconds"] / 1e6}


def librdkafka_cpu(address: str, processes: list[int], replicas: int) -> float:
    """Returns the CPU seconds per GB that librdkafka writes to six partitions."""
    martlet("topic", "create", "six", "--partitions", "6", "--replication-factor", str(replicas),
            "-c", f"min.insync.replicas={min(2, replicas)}", "-b", address)
    producer = confluent_kafka.Producer({"bootstrap.servers": address, "acks": "all", "linger.ms": 5, "batch.size": 65536})
    before, value = measuring.flush() + sum(map(used, processes)), b"x" * 1000
    for _ in range(LIBRDKAFKA_RECORDS // 1000):
        for _ in range(1000):
            producer.produce("six", value)
        while len(producer) > 50_000:
            producer.poll(0.001)
    assert producer.flush(120) == 0
    return (measuring.flush() + sum(map(used, processes)) - before) / LIBRDKAFKA_RECORDS * 1e6


def librdkafka_cost(kind: str) -> Metrics:
    server = Server(kind, size=LIBRDKAFKA_RECORDS * 1100)
    one = librdkafka_cpu(f"127.0.0.1:{server.port}", [server.process.pid], 1)
    server.end()
    cluster = BenchCluster(kind, 3 * LIBRDKAFKA_RECORDS * 1100)
    three = librdkafka_cpu(cluster.address, [node.process.pid for node in cluster.nodes], 3)
    cluster.end()
    return {"librdkafka, six partitions, one broker: CPU s/GB": one, "the same, three brokers: total CPU s/GB": three,
            "the same, CPU ratio": three / one}


def latency(kind: str) -> Metrics:
    """Measures the produce latency of single 100-byte records at a fixed rate."""
    cluster = BenchCluster(kind, 1 << 28)
    cluster.create_topic("t", 3)
    cluster.load("t", 10, 5, 1, 100, 20000, RATE)
    stats = cluster.load("t", 10, 5, 1, 100, 10 * RATE, RATE)
    cluster.end()
    return {f"single records at {RATE:,}/s, three replicas: {name} ms": stats[key] / 1000
            for key, name in (("p50", "p50"), ("p99", "p99"), ("p999", "p99.9"))}


def catch_up(kind: str) -> Metrics:
    """Measures how fast a new follower of a single-replica partition catches up."""
    cluster = BenchCluster(kind, 2 * CATCH_UP_BATCHES * RECORDS * 1100)
    cluster.create_topic("t", 1)
    size = cluster.load("t", 4, 5, RECORDS, 1000, CATCH_UP_BATCHES, 0)["bytes"]
    leader = cluster.replicas("t")[0]
    to = f"{leader},{leader % 3 + 1}"
    before, disk, started = cluster.cpu(), cluster.disk_bytes(), time.monotonic()
    martlet("cluster", "reassign", "--assign", f"t:0={to}", "--execute", "-b", cluster.address)
    seconds = time.monotonic() - started
    cost, disk = cluster.cpu() - before, cluster.disk_bytes() - disk
    assert len(cluster.replicas("t")) == 2
    cluster.end()
    return {f"new follower catching up on {size / 1e9:.1f} GB: MB/s": size / seconds / 1e6,
            "same run: CPU s/GB of all brokers": cost / size * 1e9,
            "same run: disk read and write MB/s": disk / seconds / 1e6}


PARTS = {
    "replication": lambda: rounds(cost, server_kinds()),
    "replicated-librdkafka": lambda: rounds(librdkafka_cost, server_kinds()[1:]),
    "replicated-records": lambda: rounds(latency, server_kinds()[1:]),
    "catch-up": lambda: rounds(catch_up, server_kinds()[1:]),
}
