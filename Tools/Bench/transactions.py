"""Benchmarks transactions of one record in one partition, and of 1,000 records in 10 partitions.

One producer commits the transactions sequentially, using transaction protocol version 2.
"""
import json
import subprocess
import time

from measuring import BINARY, Metrics, Server, rounds


PARTITIONS = 10


def records(count: int, partitions: int) -> bytes:
    """Returns 100-byte records assigned round-robin to the partitions."""
    return "".join(json.dumps({"partition": n % partitions, "value": f"{n:0100}"}) + "\n" for n in range(count)).encode()


def produce(server: Server, data: bytes, count: int, *options: str) -> tuple[float, float]:
    """Produces `data`. Returns the wall-clock and broker CPU milliseconds, each divided by `count`."""
    (cpu, start) = (server.cpu(), time.monotonic())
    subprocess.run([BINARY, "produce", "wide", "--input", "json", "-b", f"127.0.0.1:{server.port}", *options],
                   input=data, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return (time.monotonic() - start) / count * 1000, (server.cpu() - cpu) / count * 1000


def run_once(kind: str) -> Metrics:
    server = Server(kind)
    try:
        subprocess.run([BINARY, "topic", "create", "wide", "--partitions", str(PARTITIONS), "--replication-factor", "1",
                        "-b", f"127.0.0.1:{server.port}"], check=True, capture_output=True)
        produce(server, records(10, 1), 10, "--transactional-id", "warm", "--commit-every", "1")
        results = {}
        cases = (("one record in one partition", 2000, 1, 1), ("1,000 records in 10 partitions", 200, 1000, PARTITIONS))
        for name, count, size, partitions in cases:
            data = records(count * size, partitions)
            results[f"a transaction of {name}"] = produce(
                server, data, count, "--transactional-id", "bench", "--commit-every", str(size))
        results["the same 1,000 records without a transaction"] = produce(server, data, count)
        return {f"{name}: {unit}": value for name, pair in results.items() for unit, value in zip(("ms", "CPU ms"), pair)}
    finally:
        server.end()


PARTS = {"transactions": lambda: rounds(run_once)}
