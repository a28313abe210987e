"""Benchmarks the RocketMQ listener, beside RocketMQ itself if ROCKETMQ is set.

ROCKETMQ is a shell command that starts a name server with the file $NAMESRV_CONFIG and a broker with $BROKER_CONFIG:

    ROCKETMQ='mqnamesrv -c $NAMESRV_CONFIG & mqbroker -c $BROKER_CONFIG'

Only RocketMQ's broker process is measured, not its name server. RocketMQ listens on all interfaces.
The brokers stay up, and take turns in each round. SCALE=0.1 shrinks the durations and the fixed rate for a smoke test.
"""
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

from amqp_brokers import Brokers, launch, processes_of, running
from measuring import OTHER, ROUNDS, TOOLS, Metrics, cell, flush, free_port, resident

ROCKETMQ = os.environ.get("ROCKETMQ")
SCALE = float(os.environ.get("SCALE", "1"))
PRODUCERS = 10
MESSAGE_BYTES = 1000
RATE = 1000 * SCALE
WARM_UP_SECONDS = 30 * SCALE
LOAD_SECONDS = 3 * SCALE
START_SECONDS = 120


class Durability(NamedTuple):
    """The same guarantee, as Martlet's `log.durability` and as RocketMQ's `flushDiskType`."""

    martlet: str
    rocketmq: str


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def names_broker_class(pid: int) -> bool:
    """True for RocketMQ's broker, and for the scripts that start it."""
    return b"BrokerStartup" in pathlib.Path(f"/proc/{pid}/cmdline").read_bytes()


def write_properties(path: pathlib.Path, **settings: object) -> str:
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(path)


@contextlib.contextmanager
def running_rocketmq(command: str, flush_type: str) -> Iterator[Brokers]:
    port, name_server_port = free_port(), free_port()
    with tempfile.TemporaryDirectory(prefix="martlet-bench-", ignore_cleanup_errors=True) as directory:
        root = pathlib.Path(directory)
        shell = launch(["sh", "-c", command], {
            "BENCH_DIRECTORY": directory,
            "NAMESRV_CONFIG": write_properties(
                root / "namesrv.properties", listenPort=name_server_port, kvConfigPath=root / "kvConfig.json"),
            "BROKER_CONFIG": write_properties(
                root / "broker.properties", listenPort=port, brokerIP1="127.0.0.1", namesrvAddr=f"127.0.0.1:{name_server_port}",
                storePathRootDir=root / "store", storePathCommitLog=root / "store/commitlog", flushDiskType=flush_type)})
        try:
            deadline = time.monotonic() + START_SECONDS
            while not (is_listening(port) and is_listening(name_server_port)):
                assert time.monotonic() < deadline, "the command in ROCKETMQ did not start a name server and a broker"
                time.sleep(0.1)
            yield Brokers(port, [max(filter(names_broker_class, processes_of(directory)), key=resident)])
        finally:
            for pid in processes_of(directory):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            shell.wait()


@contextlib.contextmanager
def running_broker(kind: str, durability: Durability) -> Iterator[Brokers]:
    """`kind` is RocketMQ, Martlet, or other for the second Martlet binary."""
    if kind == "RocketMQ":
        assert ROCKETMQ
        with running_rocketmq(ROCKETMQ, durability.rocketmq) as broker:
            yield broker
        return
    port = free_port()
    settings = {"martlet.rocketmq.listeners": f"tcp://127.0.0.1:{port}", "log.durability": durability.martlet}
    with running(kind, settings=settings) as node:
        yield Brokers(port, node.pids)


def run_load(broker: Brokers, seconds: float, rate: float = 0) -> Metrics:
    """Adds `cpu`, in µs per message, to the report. It includes the writeback, which Martlet may leave to the kernel."""
    before = flush() + broker.cpu()
    arguments = map(str, [broker.port, PRODUCERS, MESSAGE_BYTES, seconds, rate])
    report: Metrics = json.loads(subprocess.check_output([TOOLS / "rocketmq-load", *arguments], timeout=600))
    return report | {"cpu": (flush() + broker.cpu() - before) * 1e6 / report["count"]}


def measure(broker: Brokers) -> Metrics:
    full = run_load(broker, LOAD_SECONDS)
    paced = run_load(broker, LOAD_SECONDS, RATE)
    rss, anonymous = resident(broker.pids[0])
    return {
        "full speed: messages per second": full["count"] / full["seconds"],
        "full speed: broker CPU µs per message": full["cpu"],
        "fixed rate: messages per second": paced["count"] / paced["seconds"],
        "fixed rate: broker CPU µs per message": paced["cpu"],
        "fixed rate: send p50, ms": paced["send_p50"], "fixed rate: send p99, ms": paced["send_p99"],
        "fixed rate: end-to-end p50, ms": paced["delivery_p50"], "fixed rate: end-to-end p99, ms": paced["delivery_p99"],
        "broker RSS, MiB": rss, "broker anonymous memory, MiB": anonymous}


def compare(durability: Durability) -> None:
    kinds = ["RocketMQ"] * bool(ROCKETMQ) + ["other"] * bool(OTHER) + ["Martlet"]
    with contextlib.ExitStack() as stack:
        brokers = [stack.enter_context(running_broker(kind, durability)) for kind in kinds]
        for broker in brokers:
            run_load(broker, WARM_UP_SECONDS)
        rounds = [[measure(broker) for broker in brokers] for _ in range(ROUNDS)]
    print(f"\n| measurement | {' | '.join(kinds)} |\n| --- |" + " ---: |" * len(kinds))
    for name in rounds[0][0]:
        cells = [cell([figures[name] for figures in results]) for results in zip(*rounds, strict=True)]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)


PARTS = {"rocketmq": lambda: compare(Durability("page-cache", "ASYNC_FLUSH")),
         "rocketmq-fsync": lambda: compare(Durability("fsync", "SYNC_FLUSH"))}
