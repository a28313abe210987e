"""Compares a share group of 20 members on one partition with a consumer group of 20 members on 20 partitions.

Both read the same number of 100-byte records with the same client: `martlet work` and `martlet consume -g`, which print the
offsets. The share group acknowledges every record, so its final lag must be 0. Broker CPU is the process time reported by
the kernel, and all processes share the cores. With PROFILE=FILE, `perf record` profiles the broker during the first share
group run.
"""
import itertools
import json
import os
import selectors
import signal
import subprocess
import tempfile
import time

from measuring import BINARY, BrokerProcess, Metrics, rounds

RECORDS = int(os.environ.get("RECORDS", "2000000"))
WORKERS = int(os.environ.get("WORKERS", "20"))
PROFILE = os.environ.get("PROFILE")
SETTINGS = [
    "group.share.min.heartbeat.interval.ms=100", "group.share.heartbeat.interval.ms=500", "group.share.assignment.interval.ms=0",
    "group.initial.rebalance.delay.ms=3000",
]


class ShareBroker(BrokerProcess):
    def __init__(self, directory: str) -> None:
        super().__init__(f"{directory}/data", *SETTINGS)
        self.launch()
        while self.command("cluster", "health", check=False).returncode != 0:
            assert self.process.poll() is None, "the broker exited"

    def command(self, *args: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return subprocess.run([BINARY, *args, "-b", self.address], check=check, capture_output=True, text=True)


def fill(broker: ShareBroker, topic: str, partitions: int) -> None:
    broker.command("topic", "create", topic, "--partitions", str(partitions))
    source = subprocess.Popen(["seq", "-f", "%0100.0f", str(RECORDS)], stdout=subprocess.PIPE)
    # Use batches of a few hundred records, like a busy producer.
    subprocess.run([BINARY, "produce", topic, "-b", broker.address, "-q", "--batch-size", "32768"], stdin=source.stdout, check=True)
    assert source.wait() == 0


def measure(broker: ShareBroker, args: list[str]) -> tuple[float, float]:
    """Reads all records with WORKERS processes, timing from the first record to the last.

    Returns records per second and broker CPU seconds per million records.
    """
    members = [subprocess.Popen([BINARY, *args, "-b", broker.address, "-q", "-f", "%o\\n"], stdout=subprocess.PIPE)
               for _ in range(WORKERS)]
    selector = selectors.DefaultSelector()
    for member in members:
        assert member.stdout
        selector.register(member.stdout, selectors.EVENT_READ)
    count, start, cpu = 0, None, 0.0
    while count < RECORDS:
        ready = selector.select(60)
        assert ready, f"received {count} of {RECORDS} records"
        for key, _ in ready:
            count += os.read(key.fd, 1 << 20).count(b"\n")
        if start is None:
            start, cpu = time.monotonic(), broker.cpu()
    assert start is not None, "RECORDS must be positive"
    seconds, cpu = time.monotonic() - start, broker.cpu() - cpu
    for member in members:
        member.send_signal(signal.SIGTERM)
    for member in members:
        member.communicate(timeout=60)
    return count / seconds, cpu / count * 1e6


def run_share_group(broker: ShareBroker, number: int) -> tuple[float, float]:
    results = measure(broker, ["work", "shared", "-g", f"workers-{number}", "--from-beginning"])
    report = json.loads(broker.command("group", "describe", f"workers-{number}", "-o", "json", "--sample", "0").stdout)
    assert report[0]["lag"] == 0, report
    return results


def run_consumer_group(broker: ShareBroker, number: int) -> tuple[float, float]:
    return measure(broker, ["consume", "owned", "-g", f"readers-{number}", "--from-beginning"])


def compare() -> None:
    """Each round uses new groups, which read all records again."""
    numbers = itertools.count()
    with tempfile.TemporaryDirectory(prefix="martlet-bench-") as directory:
        broker = ShareBroker(directory)

        def run_once(_: str) -> Metrics:
            number = next(numbers)
            profiler = None
            if PROFILE and number == 0:
                profiler = subprocess.Popen(["perf", "record", "-g", "-q", "-o", PROFILE, "-p", str(broker.process.pid)])
            shared = run_share_group(broker, number)
            if profiler:
                profiler.send_signal(signal.SIGINT)
                profiler.wait()
            results = {f"share group of {WORKERS}, 1 partition, each record acknowledged": shared,
                     f"consumer group of {WORKERS}, {WORKERS} partitions": run_consumer_group(broker, number)}
            return {f"{name}: {unit}": value for name, pair in results.items()
                    for unit, value in zip(("records/s", "CPU s per million"), pair)}

        try:
            fill(broker, "shared", 1)
            fill(broker, "owned", WORKERS)
            rounds(run_once)
        finally:
            broker.stop()


PARTS = {"share-group": compare}
