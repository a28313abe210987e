"""Fixtures and helpers that test_queues.py shares with other tests."""
import json
import subprocess
import threading

from command_line import martlet
from confluent_kafka import AcknowledgeType
from harness import BINARY, until


def lines(numbers):
    return "".join(f"{number}\n" for number in numbers)


def counts(node, name="jobs"):
    found = json.loads(martlet(node, "queue", "describe", name, "-o", "json").stdout)
    return found["ready"], found["unacked"], found["delayed"], found["dead"]


def dead_letters(node, topic):
    """Returns the value and reason of each dead letter. Unlike `counts`, this does not wake up the queue."""
    found = martlet(node, "consume", topic, "--offset", "start", "-e", "-f", "%s\\t%h\\n", check=False).stdout.splitlines()
    return [(line.split("\t")[0], line.rsplit("message=", 1)[1]) for line in found]


def kcat(node, topic, text, *options):
    subprocess.run(["kcat", "-P", "-b", node.address, "-t", topic, *options], input=text, text=True, check=True, timeout=60)


def take(consumer, count, kind=AcknowledgeType.ACCEPT):
    values = []

    def poll():
        for message in consumer.poll(0.2):
            values.append(message.value().decode())
            consumer.acknowledge(message, kind)
        consumer.commit_sync(10)
        return len(values) >= count
    until(poll)
    return values


class WorkerProcess:
    """Runs `martlet work` on the `jobs` queue and collects its output lines."""

    def __init__(self, address, *args):
        self.process = subprocess.Popen([BINARY, "work", "queue.jobs", "-b", address, *args], stdout=subprocess.PIPE, text=True)
        self.lines = []
        threading.Thread(target=lambda: self.lines.extend(line.strip() for line in self.process.stdout), daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def waiting(node, *args):
    result = martlet(node, "scheduled", "list", *args, "-o", "json", check=False)
    return json.loads(result.stdout) if result.returncode == 0 else None
