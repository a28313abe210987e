"""Replication: three nodes with acks=all beside one broker alone, and a follower that catches up.

Three combined nodes on loopback with the default timeouts; the load goes straight to the leader of the one partition, which has
three replicas and needs two in sync. CPU is that of all three processes.
"""
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

import measuring
from measuring import Server, free_port, rounds, sides, used

sys.path.insert(0, str(measuring.ROOT / "Tests/System/support"))
from quorum_fixtures import Node  # noqa: E402

RECORDS = 64
BATCHES = int(os.environ.get("BATCHES", "16000"))
CATCH_UP_BATCHES = int(os.environ.get("CATCH_UP_BATCHES", "12000"))
RATE = 5000


class Member(Node):
    """A node of the program that is measured."""

    def start(self):
        self.process = subprocess.Popen([self.program, "broker", *self.flags], stderr=subprocess.DEVNULL, stdin=subprocess.DEVNULL)


def martlet(*words):
    done = subprocess.run([str(measuring.BINARY), *words], capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"martlet {' '.join(words)}: {done.stdout}{done.stderr}")
    return done.stdout


class Cluster:
    """Three nodes; a `bench.Server` as far as the load is concerned."""

    def __init__(self, kind, size):
        measuring.settle(size)
        self.place = tempfile.TemporaryDirectory(prefix="martlet-bench-")
        folder = pathlib.Path(self.place.name)
        cluster = martlet("storage", "random-uuid").strip()
        ports = [(free_port(), free_port()) for _ in range(3)]
        voters = ",".join(f"{number}@127.0.0.1:{port}" for number, (_, port) in enumerate(ports, 1))
        self.nodes = [
            Member(number, folder, cluster, *pair, controller_quorum_voters=voters) for number, pair in enumerate(ports, 1)]
        keep = {"process.roles", "node.id", "cluster.id", "listeners", "controller.listener.names",
                "listener.security.protocol.map", "log.dirs", "controller.quorum.voters"}
        for node in self.nodes:
            node.settings = {key: value for key, value in node.settings.items() if key in keep}
            node.program = measuring.OTHER if kind == "other" else measuring.BINARY
            node.start()
        self.address = ",".join(node.address for node in self.nodes)
        martlet("cluster", "health", "--wait", "60s", "-b", self.address)

    def make(self, topic, replicas):
        settings = ["-c", "min.insync.replicas=2"] if replicas > 1 else []
        martlet("topic", "create", topic, "--partitions", "1", "--replication-factor", str(replicas), *settings,
                "-b", self.address)

    def replicas(self, topic):
        """The brokers that have the partition, its leader first."""
        partition = json.loads(martlet("topic", "describe", topic, "-o", "json", "-b", self.address))[0]["partitions"][0]
        return [partition["leader"]] + [broker for broker in partition["replicas"] if broker != partition["leader"]]

    def cpu(self):
        return sum(used(node.process.pid) for node in self.nodes)

    @staticmethod
    def disk_bytes():
        """What the machine has read from its disks and written to them."""
        counts = dict(line.split() for line in pathlib.Path("/proc/vmstat").read_text().splitlines())
        return (int(counts["pgpgin"]) + int(counts["pgpgout"])) * 1024

    def load(self, topic, *arguments):
        before = self.cpu()
        leader = self.nodes[self.replicas(topic)[0] - 1]
        result = measuring.run_load("produce", leader.address.split(":")[1], topic, *arguments)
        # What the followers have not written yet costs, too.
        martlet("cluster", "health", "--wait", "60s", "-b", self.address)
        result["cpu"] = self.cpu() - before
        return result

    def end(self):
        for node in self.nodes:
            node.kill()
        self.place.cleanup()


def alone(kind):
    """The same load for one broker."""
    server = Server(kind, RECORDS, BATCHES * RECORDS * 1100)
    server.load("produce", 1, 1, RECORDS, 1000, max(1, BATCHES // 20), 0)
    found = server.load("produce", 4, 5, RECORDS, 1000, BATCHES, 0)
    server.end()
    return found


def replicated(kind):
    cluster = Cluster(kind, 3 * BATCHES * RECORDS * 1100)
    cluster.make("t", 3)
    cluster.load("t", 1, 1, RECORDS, 1000, max(1, BATCHES // 20), 0)
    found = cluster.load("t", 4, 5, RECORDS, 1000, BATCHES, 0)
    cluster.end()
    return found


def cost(kind):
    """CPU of three brokers per GB that is acknowledged by all in sync, beside that of one alone."""
    single, found = alone(kind), replicated(kind)
    one, three = (result["cpu"] / result["bytes"] * 1e9 for result in (single, found))
    return {"64 KiB batches, one broker: CPU s/GB": one, "64 KiB batches, three brokers: CPU s/GB of all": three,
            "three brokers to one": three / one, "64 KiB batches, three brokers: MB/s": found["bytes"] / found["seconds"] / 1e6}


def latency(kind):
    """Single records of 100 bytes at a fixed rate."""
    cluster = Cluster(kind, 1 << 28)
    cluster.make("t", 3)
    cluster.load("t", 10, 5, 1, 100, 20000, RATE)
    found = cluster.load("t", 10, 5, 1, 100, 10 * RATE, RATE)
    cluster.end()
    return {f"single records at {RATE:,}/s, three replicas: {name} ms": found[key] / 1000
            for key, name in (("p50", "p50"), ("p99", "p99"), ("p999", "p99.9"))}


def catch_up(kind):
    """A broker becomes a replica of a partition that another has alone."""
    cluster = Cluster(kind, 2 * CATCH_UP_BATCHES * RECORDS * 1100)
    cluster.make("t", 1)
    size = cluster.load("t", 4, 5, RECORDS, 1000, CATCH_UP_BATCHES, 0)["bytes"]
    leader = cluster.replicas("t")[0]
    to = f"{leader},{leader % 3 + 1}"
    before, disk, began = cluster.cpu(), cluster.disk_bytes(), time.monotonic()
    martlet("cluster", "reassign", "--assign", f"t:0={to}", "--execute", "-b", cluster.address)
    seconds = time.monotonic() - began
    cost, disk = cluster.cpu() - before, cluster.disk_bytes() - disk
    assert len(cluster.replicas("t")) == 2
    cluster.end()
    return {f"a fresh follower of {size / 1e9:.1f} GB catches up, until it is in sync: MB/s": size / seconds / 1e6,
            "the same: CPU s/GB of all brokers": cost / size * 1e9,
            "the same: MB/s that the disk reads and writes": disk / seconds / 1e6}


PARTS = {
    "replication": lambda: rounds(cost, sides()[1:]),
    "replicated-records": lambda: rounds(latency, sides()[1:]),
    "catch-up": lambda: rounds(catch_up, sides()[1:]),
}
