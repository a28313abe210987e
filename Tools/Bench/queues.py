"""Many queues on one node: QUEUES are declared one by one, the node starts with them, and half of them get a million messages of
1 KB in all, which workers do. The disk is measured when it has stopped shrinking: done messages stay for two minutes.
"""
import os
import statistics
import subprocess
import tempfile
import time

from confluent_kafka import Producer, ShareConsumer

from measuring import BINARY, free_port

QUEUES = int(os.environ.get("QUEUES", "10000"))
MESSAGES = int(os.environ.get("MESSAGES", "1000000"))
NAMES = [f"queue.q{number}" for number in range(QUEUES)]


class Node:
    def __init__(self, folder, *settings):
        self.folder, self.address = folder, f"127.0.0.1:{free_port()}"
        self.flags = [word for setting in settings for word in ("--set", setting)]

    def start(self, queue=None):
        """Returns the seconds until it has started, and `queue` responds."""
        began = time.monotonic()
        words = [BINARY, "broker", "--set", f"listeners=PLAINTEXT://{self.address}", "--set", f"log.dirs={self.folder}"]
        self.process = subprocess.Popen(words + self.flags, stderr=subprocess.PIPE, text=True)
        while "started" not in (line := self.process.stderr.readline()):
            assert line, "the broker has ended"
        subprocess.Popen(["cat"], stdin=self.process.stderr, stdout=subprocess.DEVNULL)
        if queue:
            self.command("queue", "describe", queue)
        return time.monotonic() - began

    def stop(self):
        self.process.terminate()
        self.process.wait()

    def command(self, *words):
        return subprocess.run([BINARY, *words, "-q", "-b", self.address], check=True, stdout=subprocess.PIPE, text=True).stdout

    def memory(self, field="VmRSS"):
        with open(f"/proc/{self.process.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith(field)) / 1024

    def disk(self):
        return int(subprocess.run(["du", "-sm", self.folder], capture_output=True, text=True).stdout.split()[0])


def work(node, names):
    """One group does all of these queues, so that one process is enough."""
    producer = Producer({"bootstrap.servers": node.address, "linger.ms": 100, "log_level": 0})
    for part in range(0, len(names), 100):
        for name in names[part:part + 100]:
            for _ in range(MESSAGES // len(names)):
                producer.produce(name, bytes(1000))
        assert producer.flush(120) == 0
    full = node.disk()
    consumer = ShareConsumer({"bootstrap.servers": node.address, "group.id": "all", "max.poll.records": 20_000, "log_level": 0})
    consumer.subscribe(names)
    done = 0
    while done < MESSAGES // len(names) * len(names):
        done += sum(message.error() is None for message in consumer.poll(1))
    consumer.commit_sync(60)
    consumer.close()
    return full


def measure():
    def row(text, value):
        print(f"| {text} | {value:,.1f} |", flush=True)

    with tempfile.TemporaryDirectory() as folder:
        node = Node(folder)
        node.start()
        try:
            began = time.monotonic()
            node.command("queue", "create", *NAMES[:QUEUES // 2], "-c", "martlet.queue.groups=all")
            node.command("queue", "create", *NAMES[QUEUES // 2:])
            row(f"seconds to declare {QUEUES:,} queues", time.monotonic() - began)
            row("MiB of memory after that", node.memory())
            starts = [node.stop() or node.start(NAMES[-1]) for _ in range(3)]
            row("seconds to start with them, median of three", statistics.median(starts))
            time.sleep(5)
            row("MiB of memory, all idle", node.memory())
            row(f"MiB of disk with {MESSAGES:,} messages", work(node, NAMES[:QUEUES // 2]))
            time.sleep(130 + QUEUES // 200)
            row("MiB of disk when they are done", node.disk())
        finally:
            node.stop()


PARTS = {"queues": measure}
