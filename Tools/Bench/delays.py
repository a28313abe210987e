"""Benchmarks delayed delivery of 100-byte records on one node.

Measures how late records are delivered: individually, with a million due within one second, and with ten million pending.
The topics use LogAppendTime, so the results include only the broker's lateness.
"""
import os
import random
import subprocess
import tempfile
import time
from collections.abc import Iterable

from confluent_kafka import Producer

from measuring import BINARY, StrPath
from queues import QueueBroker

BURST = int(os.environ.get("BURST", "1000000"))
PENDING = int(os.environ.get("PENDING", "10000000"))


def now() -> int:
    return time.time_ns() // 1_000_000


def row(text: str, value: object) -> None:
    print(f"| {text} | {value} |", flush=True)


def send(node: QueueBroker, topic: str, due_times: Iterable[int]) -> float:
    """Produces one delayed record per due time. Returns the rate in records per second."""
    node.command("topic", "create", topic, "-c", "message.timestamp.type=LogAppendTime")
    producer = Producer({"bootstrap.servers": node.address, "enable.idempotence": True, "linger.ms": 20, "log_level": 0,
                         "queue.buffering.max.messages": 1_000_000})
    started, count = time.monotonic(), 0
    for count, due in enumerate(due_times, 1):
        text = b"%d" % due
        producer.produce(topic, text.ljust(100), headers=[("martlet-deliver-at", text)])
        if count % 500_000 == 0:
            assert producer.flush(120) == 0
    assert producer.flush(120) == 0
    return count / (time.monotonic() - started)


def lateness(node: QueueBroker, topic: str, count: int) -> str:
    """Returns the median, p99, and maximum delivery lateness in milliseconds, formatted as a table cell."""
    args: list[StrPath] = [BINARY, "consume", topic, "--offset", "start", "-n", str(count), "-f", "%T %s\\n", "-b", node.address]
    lines = subprocess.run(args, check=True, stdout=subprocess.PIPE).stdout.splitlines()
    late = sorted(int(appended) - int(due) for appended, due in map(bytes.split, lines))
    assert len(late) == count and late[0] >= 0
    return f"{late[count // 2]:,} / {late[count * 99 // 100]:,} / {late[-1]:,}"


def single_records(node: QueueBroker, topic: str) -> str:
    first = now() + 2000
    send(node, topic, range(first, first + 200 * 37, 37))
    return lateness(node, topic, 200)


def measure() -> None:
    with tempfile.TemporaryDirectory() as directory:
        node = QueueBroker(directory)
        node.start()
        try:
            # Flush other processes' dirty pages, which would slow the broker's fsyncs.
            os.sync()
            row("200 single records: ms late, median / p99 / max", single_records(node, "single"))
            first = now() + 5000 + BURST // 100
            send(node, "burst", (first + number * 1000 // BURST for number in range(BURST)))
            time.sleep(max(0, first + 5000 - now()) / 1000)
            row(f"{BURST:,} due within one second: ms late", lateness(node, "burst", BURST))
            row("MiB of memory after that", round(node.memory("RssAnon")))
            first = now() + 60_000 + PENDING // 100
            rate = send(node, "pending", (first + random.randrange(3_600_000) for _ in range(PENDING)))
            row(f"{PENDING:,} due at random within an hour: records/s from a Python producer", f"{rate:,.0f}")
            row("MiB of memory while they are pending", round(node.memory("RssAnon")))
            node.stop()
            node.start()
            started = time.monotonic()
            node.command("scheduled", "list")
            row("seconds until they are counted after a restart", f"{time.monotonic() - started:.1f}")
            time.sleep(max(0, first - now()) / 1000)
            row("the first 150,000 of them: ms late", lateness(node, "pending", min(150_000, PENDING // 60)))
            row("MiB of memory meanwhile", round(node.memory("RssAnon")))
        finally:
            node.stop()


PARTS = {"delays": measure}
