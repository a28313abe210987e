"""Benchmarks many queues on one node.

Declares QUEUES queues one at a time, restarts the node, and then produces and consumes a total of one million 1 KB messages
across half of them. Acknowledged messages are retained for two minutes, so disk usage is measured after it stops shrinking.
"""
import os
import statistics
import subprocess
import tempfile
import time

from confluent_kafka import Producer, ShareConsumer

from measuring import BINARY, BrokerProcess

QUEUES = int(os.environ.get("QUEUES", "10000"))
MESSAGES = int(os.environ.get("MESSAGES", "1000000"))
NAMES = [f"queue.q{number}" for number in range(QUEUES)]


class QueueBroker(BrokerProcess):
    """A broker that is ready once it logs that it has started."""

    def __init__(self, directory: str, *settings: str) -> None:
        super().__init__(directory, *settings)
        self.directory = directory

    def start(self, queue: str | None = None) -> float:
        """Starts the broker. Returns the seconds until it is ready and `queue`, if given, responds."""
        started = time.monotonic()
        self.launch(stderr=subprocess.PIPE)
        assert self.process.stderr
        while b"started" not in (line := self.process.stderr.readline()):
            assert line, "the broker exited"
        subprocess.Popen(["cat"], stdin=self.process.stderr, stdout=subprocess.DEVNULL)
        if queue:
            self.command("queue", "describe", queue)
        return time.monotonic() - started

    def command(self, *args: str) -> str:
        return subprocess.run([BINARY, *args, "-q", "-b", self.address], check=True, stdout=subprocess.PIPE, text=True).stdout

    def memory(self, field: str = "VmRSS") -> float:
        with open(f"/proc/{self.process.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith(field)) / 1024

    def disk(self) -> int:
        return int(subprocess.run(["du", "-sm", self.directory], capture_output=True, text=True).stdout.split()[0])


def fill_and_drain(node: QueueBroker, names: list[str]) -> int:
    """Fills and drains the queues. One share group consumes all of them, so a single process is enough."""
    producer = Producer({"bootstrap.servers": node.address, "linger.ms": 100, "log_level": 0})
    for part in range(0, len(names), 100):
        for name in names[part:part + 100]:
            for _ in range(MESSAGES // len(names)):
                producer.produce(name, bytes(1000))
        assert producer.flush(120) == 0
    peak_disk = node.disk()
    consumer = ShareConsumer({"bootstrap.servers": node.address, "group.id": "all", "max.poll.records": 20_000, "log_level": 0})
    consumer.subscribe(names)
    consumed = 0
    while consumed < MESSAGES // len(names) * len(names):
        consumed += sum(message.error() is None for message in consumer.poll(1))
    consumer.commit_sync(60)
    consumer.close()
    return peak_disk


def measure() -> None:
    def row(text: str, value: float) -> None:
        print(f"| {text} | {value:,.1f} |", flush=True)

    with tempfile.TemporaryDirectory() as directory:
        node = QueueBroker(directory)
        node.start()
        try:
            started = time.monotonic()
            node.command("queue", "create", *NAMES[:QUEUES // 2], "-c", "martlet.queue.groups=all")
            node.command("queue", "create", *NAMES[QUEUES // 2:])
            row(f"seconds to declare {QUEUES:,} queues", time.monotonic() - started)
            row("MiB of memory after that", node.memory())
            starts = []
            for _ in range(3):
                node.stop()
                starts.append(node.start(NAMES[-1]))
            row("seconds to start with them, median of three", statistics.median(starts))
            time.sleep(5)
            row("MiB of memory, all idle", node.memory())
            row(f"MiB of disk with {MESSAGES:,} messages", fill_and_drain(node, NAMES[:QUEUES // 2]))
            time.sleep(130 + QUEUES // 200)
            row("MiB of disk after they are acknowledged", node.disk())
        finally:
            node.stop()


PARTS = {"queues": measure}
