"""Soak test: checks whether one broker slows down over MINUTES minutes.

50 producers write keyed records to 16 partitions that retain 64 MiB each. Every minute, they send at a fixed rate for 45 s
while a consumer reads a 2 GB backlog from disk, and then send a fixed number of batches at full speed.
"""
import concurrent.futures
import os
import subprocess
import sys
import time

from broker import forget
from measuring import BINARY, Metrics, Server, row, run_load

MINUTES = int(os.environ.get("MINUTES", "20"))
PRODUCERS, PARTITIONS, RATE, PACED_SECONDS, BURST = 50, 16, 4000, 45, 200_000
BACKLOG = 2_000_000_000


def produce(server: Server, count: int, rate: int) -> Metrics:
    """Produces `count` batches of ten 100-byte records."""
    result = run_load("produce", server.port, "live", PRODUCERS, 5, 10, 100, count, rate, PARTITIONS, LOAD_KEYS="1")
    assert result["refused"] == 0
    return result


def run_minute(server: Server) -> Metrics:
    forget(server.directory / "data/bench-0")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        drained = pool.submit(server.load, "fetch", 1 << 20, BACKLOG, BACKLOG / PACED_SECONDS)
        paced = produce(server, RATE * PACED_SECONDS, RATE)
        assert drained.result()["bytes"] >= BACKLOG
    burst = produce(server, BURST, 0)
    retained = sum(path.stat().st_size for path in list(server.directory.glob("data/live-*/*.log")) if path.exists())
    return {f"p99 at {RATE:,} batches/s: us": paced["p99"], "at full speed: batches/s": burst["requests"] / burst["seconds"],
            "anonymous memory: MiB": server.memory()[1], "records on the disk: MiB": retained / (1 << 20)}


def soak() -> None:
    server = Server("martlet", settings=["log.retention.check.interval.ms=10000", "log.initial.task.delay.ms=10000"])
    try:
        limits = [f"segment.bytes={16 << 20}", f"retention.bytes={64 << 20}", "file.delete.delay.ms=5000"]
        subprocess.run([BINARY, "topic", "create", "live", "--partitions", str(PARTITIONS), "-b", f"127.0.0.1:{server.port}",
                        *(word for limit in limits for word in ("-c", limit))], check=True, capture_output=True)
        server.load("produce", 4, 5, 65, 1000, BACKLOG // 64_000, 0)
        # Prefill the topic so that retention deletes segments from the first minute.
        produce(server, 5 * BURST, 0)
        minutes, started = [], time.monotonic()
        for number in range(1, MINUTES + 1):
            minutes.append(run_minute(server))
            print(f"minute {number}:", *(round(value) for value in minutes[-1].values()), file=sys.stderr, flush=True)
            time.sleep(max(0, started + 60 * number - time.monotonic()))
    finally:
        server.end()
    for name in minutes[0]:
        row(f"first minute, {name}", minutes[0][name])
        row(f"last minute, {name}", minutes[-1][name])
        row(f"all minutes, {name}", [each[name] for each in minutes])


PARTS = {"soak": soak}
