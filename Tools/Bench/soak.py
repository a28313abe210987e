"""One broker for MINUTES: does it get slower? 50 producers write records with keys to 16 partitions, of which retention keeps
64 MiB each. In each minute they send at a fixed rate for 45 s, while a reader drains a backlog of 2 GB from the disk, and then a
fixed number of batches as fast as they can.
"""
import concurrent.futures
import os
import subprocess
import sys
import time

from broker import forget
from measuring import BINARY, Server, row, run_load

MINUTES = int(os.environ.get("MINUTES", "20"))
PRODUCERS, PARTITIONS, RATE, PACED_SECONDS, BURST = 50, 16, 4000, 45, 200_000
BACKLOG = 2_000_000_000


def produce(server, count, rate):
    """Batches of ten records of 100 bytes."""
    done = run_load("produce", server.port, "live", PRODUCERS, 5, 10, 100, count, rate, PARTITIONS, LOAD_KEYS="1")
    assert done["refused"] == 0
    return done


def minute(server):
    forget(server.folder / "data/bench-0")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        drained = pool.submit(server.load, "fetch", 1 << 20, BACKLOG, BACKLOG / PACED_SECONDS)
        paced = produce(server, RATE * PACED_SECONDS, RATE)
        assert drained.result()["bytes"] >= BACKLOG
    burst = produce(server, BURST, 0)
    kept = sum(path.stat().st_size for path in list(server.folder.glob("data/live-*/*.log")) if path.exists())
    return {f"p99 at {RATE:,} batches/s: us": paced["p99"], "at full speed: batches/s": burst["requests"] / burst["seconds"],
            "memory without files: MiB": server.memory()[1], "records on the disk: MiB": kept / (1 << 20)}


def soak():
    server = Server("martlet", settings=["log.retention.check.interval.ms=10000", "log.initial.task.delay.ms=10000"])
    try:
        limits = [f"segment.bytes={16 << 20}", f"retention.bytes={64 << 20}", "file.delete.delay.ms=5000"]
        subprocess.run([BINARY, "topic", "create", "live", "--partitions", str(PARTITIONS), "-b", f"127.0.0.1:{server.port}",
                        *(word for limit in limits for word in ("-c", limit))], check=True, capture_output=True)
        server.load("produce", 4, 5, 65, 1000, BACKLOG // 64_000, 0)
        # So that retention has work from the first minute on.
        produce(server, 5 * BURST, 0)
        minutes, began = [], time.monotonic()
        for number in range(1, MINUTES + 1):
            minutes.append(minute(server))
            print(f"minute {number}:", *(round(value) for value in minutes[-1].values()), file=sys.stderr, flush=True)
            time.sleep(max(0, began + 60 * number - time.monotonic()))
    finally:
        server.end()
    for name in minutes[0]:
        row(f"first minute, {name}", minutes[0][name])
        row(f"last minute, {name}", minutes[-1][name])
        row(f"all minutes, {name}", [each[name] for each in minutes])


PARTS = {"soak": soak}
