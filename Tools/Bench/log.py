"""The log: many partitions, the fsync level, recovery. The slow disk is Tests/System/support/disk_faults.c, preloaded."""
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

import measuring as bench
from measuring import row

sys.path.insert(0, str(bench.ROOT / "Tests/System/support"))
from disk_faults import FaultyDisk  # noqa: E402

PARTITIONS = int(os.environ.get("PARTITIONS", "10000"))
BATCHES = int(os.environ.get("BATCHES", "20000"))
RECORDS = 64
DELAY_US = 5000


class Node:
    """A broker on a folder that stays when the process ends."""

    def __init__(self, environment=None, log_directories=1):
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
        self.log_directories = ",".join(str(self.folder / f"data{number or ''}") for number in range(log_directories))
        self.environment = {**os.environ, **(environment or {})}
        self.port, self.admin = bench.free_port(), bench.free_port()
        self.process = None

    def start(self):
        """Seconds to the first answer, and CPU seconds of the process until then."""
        began = time.monotonic()
        self.process = subprocess.Popen(
            [bench.BINARY, "broker", "--set", f"listeners=PLAINTEXT://127.0.0.1:{self.port}",
             "--set", f"log.dirs={self.log_directories}",
             "--set", f"martlet.admin.listener=http://127.0.0.1:{self.admin}"], stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL, env=self.environment)
        while True:
            try:
                with socket.create_connection(("127.0.0.1", self.port)) as connection:
                    connection.sendall(bench.QUESTION)
                    if connection.recv(4):
                        return time.monotonic() - began, self.cpu()
            except OSError:
                time.sleep(0.001)

    cpu = bench.Server.cpu
    memory = bench.Server.memory

    def command(self, *arguments, **options):
        """Seconds that a command of the program takes."""
        began = time.monotonic()
        subprocess.run([bench.BINARY, *arguments, "-b", f"127.0.0.1:{self.port}"], check=True, stderr=subprocess.DEVNULL, **options)
        return time.monotonic() - began

    def create(self, name, partitions, *configuration):
        extra = [part for pair in configuration for part in ("-c", pair)]
        return self.command("topic", "create", name, "--partitions", str(partitions), "--timeout", "60s", *extra)

    def load(self, *arguments):
        before = self.cpu()
        return {**bench.run_load("produce", self.port, *arguments), "cpu": self.cpu() - before}

    def stop(self):
        began = time.monotonic()
        self.process.terminate()
        self.process.wait()
        return time.monotonic() - began

    def kill(self):
        self.process.kill()
        self.process.wait()

    def remove(self):
        if self.process.poll() is None:
            self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)


def many_partitions():
    """Memory and starts with PARTITIONS partitions, each with a record."""
    node = Node()
    node.start()
    began = time.monotonic()
    node.create("t", PARTITIONS)
    row(f"{PARTITIONS:,} partitions: created, s", time.monotonic() - began)
    node.load("t", 4, 5, 1, 100, PARTITIONS, 0, PARTITIONS)
    row(f"{PARTITIONS:,} partitions, each written to: VmRSS MiB", node.memory()[0])
    row(f"{PARTITIONS:,} partitions: orderly stop, s", node.stop())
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


def life_of_partitions(count, log_directories=1):
    """Seconds to create, stop, start and delete so many partitions, and the longest small produce while they are created."""
    node = Node(log_directories=log_directories)
    node.start()
    node.create("other", 1)
    waits, is_done = [], threading.Event()

    def produce():
        while not is_done.is_set():
            waits.append(node.command("produce", "other", input=b"x\n"))

    producer = threading.Thread(target=produce)
    producer.start()
    created = node.create("t", count)
    is_done.set()
    producer.join()
    times = [created, node.stop(), node.start()[0], node.command("topic", "delete", "t", "--yes")]
    node.remove()
    return times, max(waits)


def growth():
    """What ten times as many partitions cost, and a second log directory."""
    (few, _), (many, wait), (parted, _) = (
        life_of_partitions(*arguments) for arguments in [(PARTITIONS // 10,), (PARTITIONS,), (PARTITIONS, 2)])
    for what, one, ten in zip(["created", "stopped in order", "started", "deleted"], few, many):
        row(f"{PARTITIONS // 10:,} partitions: {what}, s", one)
        row(f"{PARTITIONS:,} partitions: {what}, s", ten)
        row(f"{PARTITIONS:,} partitions: {what}, times what a tenth takes", ten / one)
    row(f"{PARTITIONS:,} partitions in two log directories: created, s", parted[0])
    row("the longest command that produced a record elsewhere meanwhile, ms", wait * 1000)


def scrapes():
    """How long the pages of metrics take with PARTITIONS partitions, and what they do to small produces at 1,000/s."""
    node = Node()
    node.start()
    for name, partitions in (("t", PARTITIONS), ("own", 1)):
        node.create(name, partitions)
    pages = {path: [] for path in ("/metrics", "/metrics/kafka")}
    is_done = threading.Event()

    def scrape():
        while not is_done.wait(1):
            for path, times in pages.items():
                began = time.monotonic()
                urllib.request.urlopen(f"http://127.0.0.1:{node.admin}{path}").read()
                times.append((time.monotonic() - began) * 1000)

    def produce():
        return bench.run_load("produce", node.port, "own", 1, 1, 1, 100, 10000, 1000)["p99"] / 1000

    alone = [produce()]
    scraper = threading.Thread(target=scrape)
    scraper.start()
    beside = [produce()]
    is_done.set()
    scraper.join()
    alone.append(produce())
    for path, times in pages.items():
        row(f"{PARTITIONS:,} partitions: GET {path}, ms", times)
    row("small produces at 1,000/s: p99 ms", alone)
    row("the same beside a scrape of both pages every second: p99 ms", beside)
    node.remove()


def large_records(kind):
    """CPU for the same bytes in records of 1 MB and of 10 MB."""
    costs = {}
    for size in (1, 10):
        server = bench.Server(kind, 1, 700 << 20, settings=["message.max.bytes=20000000"])
        server.load("produce", 1, 1, 1, size * 1_000_000, 20 // size, 0)
        done = server.load("produce", 1, 1, 1, size * 1_000_000, 600 // size, 0)
        server.end()
        assert done["refused"] == 0
        costs[f"records of {size} MB: CPU s/GB"] = done["cpu"] / done["bytes"] * 1e9
    return costs


def spread(partitions):
    """CPU seconds per GB of 64 KiB batches over so many partitions: of the floor, of the broker."""
    folder = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
    port = bench.free_port()
    floor = subprocess.Popen([bench.TOOLS / "floor", str(port), folder / "log", str(RECORDS), str(partitions)])
    node = Node()
    node.start()
    node.create("bench", partitions)
    costs = []
    for side, target in [("floor", port), ("broker", node.port)]:
        server = bench.Server.__new__(bench.Server)
        server.process, server.port = (floor if side == "floor" else node.process), target
        while True:
            try:
                socket.create_connection(("127.0.0.1", target)).close()
                break
            except OSError:
                time.sleep(0.001)
        server.load("produce", 1, 1, RECORDS, 1000, partitions, 0, partitions)
        bench.settle(BATCHES * RECORDS * 1000 * 11 // 10)
        done = server.load("produce", 4, 5, RECORDS, 1000, BATCHES, 0, partitions)
        costs.append(done["cpu"] / done["bytes"] * 1e9)
    floor.kill()
    floor.wait()
    node.remove()
    shutil.rmtree(folder, ignore_errors=True)
    return costs


def round_robin():
    """What 64 KiB batches cost spread over many partitions, beside a floor that writes to as many files."""
    one, many = [], []
    for _ in range(bench.ROUNDS):
        one.append(spread(1))
        many.append(spread(PARTITIONS))
    floor_one, broker_one = (statistics.median(costs) for costs in zip(*one))
    floor_many, broker_many = (statistics.median(costs) for costs in zip(*many))
    row("64 KiB batches to 1 partition: CPU s/GB", broker_one, floor_one)
    row(f"64 KiB batches to {PARTITIONS:,} partitions: CPU s/GB", broker_many, floor_many)


def group_commit():
    """Throughput at the fsync level with slow syncs: one producer, and 64."""
    scratch = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
    node = Node()
    disk = FaultyDisk(scratch, node.folder)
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
    row("fsync level, syncs of 5 ms: requests/s of 1 producer (one sync each)", single)
    row("fsync level, syncs of 5 ms: requests/s of 64 producers", shared)
    row("fsync level: acknowledgements for a sync with 64 producers", together["requests"] / syncs)
    node.remove()
    shutil.rmtree(scratch, ignore_errors=True)


def recovery():
    """How fast a killed broker checks the segment that was not synced, with the file in the page cache."""
    node = Node()
    node.start()
    node.create("t", 1)
    written = node.load("t", 4, 4, RECORDS, 1000, 16000, 0)["bytes"]
    node.kill()
    empty = Node()
    costs = []
    for _ in range(3):
        idle = empty.start()[1]
        empty.kill()
        costs.append(node.start()[1] - idle)
        node.kill()
    row("recovery of an unsynced segment: GB per CPU second", written / 1e9 / max(statistics.median(costs), 0.01))
    node.remove()
    empty.remove()


PARTS = {"partitions": many_partitions, "growth": growth, "scrapes": scrapes, "round-robin": round_robin, "fsync": group_commit,
         "large-records": lambda: bench.rounds(large_records, bench.sides()), "recovery": recovery}
