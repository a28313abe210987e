"""Migrates a busy Celery application from RabbitMQ to Martlet, using the commands in Docs/guides/migrate-from-rabbitmq.md.

    RABBITMQ=/path/to/rabbitmq-server python3 Tools/Bench/rabbitmq_migration.py

Both brokers are started here, on loopback. RABBITMQ_PORT names the first of three ports for RabbitMQ; by default it gets free ones.
"""
import collections
import contextlib
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

import celery
import pika
from measuring import BINARY, ROOT, free_port

JOBS, DEAD_LETTERS = int(os.environ.get("JOBS", "10000")), 50
PASSWORD = "open-sesame"
# Every hundredth job fails once and is retried by its worker. The old workers run slowly until the publishers switch
# over, so that RabbitMQ still has a backlog at that point.
APPLICATION = """
import os, time, celery
app = celery.Celery("shop")
app.conf.update(task_acks_late=True, task_default_queue="jobs", broker_transport_options={"confirm_publish": True})

@app.task(bind=True, name="job")
def job(self, number):
    if number % 100 == 0 and not self.request.retries:
        raise self.retry(countdown=1)
    if self.request.hostname.startswith("old") and not os.path.exists("moved"):
        time.sleep(0.2)
    with open("done.txt", "a") as file:
        file.write(f"{number} {self.request.hostname[:3]}\\n")
"""
PREPARATION = f"""
rabbitmqctl await_startup
rabbitmq-plugins enable rabbitmq_shovel
rabbitmqctl add_vhost shop --description 'the shop'
rabbitmqctl add_user shop {PASSWORD}
rabbitmqctl set_user_tags shop monitoring
rabbitmqctl set_permissions -p shop shop '.*' '.*' '.*'
rabbitmqctl set_topic_permissions -p shop shop orders '^eu' '.*'
rabbitmqctl set_policy -p shop dead '^jobs$' '{{"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}}' --apply-to queues
rabbitmqctl set_policy -p shop week '^events$' '{{"max-age": "7D"}}' --apply-to streams
rabbitmqctl set_operator_policy -p shop most '^invoices$' '{{"max-length": 100000}}' --apply-to queues
rabbitmqctl set_vhost_limits -p shop '{{"max-connections": 500}}'
rabbitmqctl set_parameter shovel copy '{{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"}}'
"""


def until(condition: Callable[[], object], description: str, seconds: float = 600) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {seconds} s waiting until: {description}"
        time.sleep(0.2)


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def documented_commands(name: str) -> str:
    page = (ROOT / "Docs/guides/migrate-from-rabbitmq.md").read_text()
    block = re.search(rf"```sh migration-{name}\n(.*?)```", page, re.DOTALL)
    assert block, f"the guide has no block named migration-{name}"
    return block[1]


class Migration:
    def __init__(self, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self.directory, self.stack = directory, stack
        first = int(os.environ.get("RABBITMQ_PORT", "0"))
        self.old_port, distribution, self.epmd_port = range(first, first + 3) if first else [free_port() for _ in range(3)]
        self.new_port, kafka = free_port(), free_port()
        self.old, self.new = (f"amqp://shop:{PASSWORD}@127.0.0.1:{port}/shop" for port in (self.old_port, self.new_port))
        (directory / "bin").mkdir()
        (directory / "bin/martlet").symlink_to(BINARY.resolve())
        (directory / "shop.py").write_text(APPLICATION)
        (directory / "done.txt").touch()
        paths = [directory / "bin", os.path.dirname(sys.executable), os.path.dirname(os.environ["RABBITMQ"]), os.environ["PATH"]]
        loopback = "-kernel inet_dist_use_interface {127,0,0,1} +sbwt none +sbwtdcpu none +sbwtdio none"
        self.variables = os.environ | {
            "HOME": str(directory), "PATH": ":".join(map(str, paths)), "OLD": self.old, "NEW": self.new, "LANG": "C.UTF-8",
            "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(self.epmd_port), "RABBITMQ_NODENAME": "evening@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1", "RABBITMQ_NODE_PORT": str(self.old_port),
            "RABBITMQ_DIST_PORT": str(distribution), "RABBITMQ_MNESIA_BASE": str(directory), "RABBITMQ_LOG_BASE": str(directory),
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{directory}/plugins", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": loopback,
            "RABBITMQ_CTL_ERL_ARGS": loopback, "MARTLET_BROKERS": f"127.0.0.1:{kafka}"}
        self.martlet = (f"martlet broker --set listeners=PLAINTEXT://127.0.0.1:{kafka} --set log.dirs=data"
                        f" --set martlet.amqp.listeners=AMQP://127.0.0.1:{self.new_port}"
                        " --set martlet.management.listener= --set martlet.admin.listener=")

    def start(self, name: str, command: str) -> subprocess.Popen[bytes]:
        """Starts a background process. It and its children are killed when the script exits."""
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(["bash", "-c", command], cwd=self.directory, env=self.variables, stdout=log, stderr=log,
                                       stdin=subprocess.DEVNULL, start_new_session=True)

        def end() -> None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        self.stack.callback(end)
        return process

    def run(self, commands: str) -> None:
        subprocess.run(["bash", "-euxo", "pipefail", "-c", commands], cwd=self.directory, env=self.variables, check=True,
                       stdin=subprocess.DEVNULL, timeout=900)

    def queues(self) -> dict[str, Any]:
        text = subprocess.check_output([BINARY, "queue", "list", "-p", "shop", "-o", "json"], env=self.variables)
        return {queue["name"]: queue for queue in json.loads(text)}

    def done(self) -> list[list[str]]:
        return [line.split() for line in (self.directory / "done.txt").read_text().splitlines()]

    def start_rabbitmq(self) -> None:
        # Start epmd explicitly. Erlang would otherwise start it as a daemon that outlives this script.
        self.start("epmd", "epmd")
        until(lambda: is_listening(self.epmd_port), "epmd listens", 30)
        self.start("rabbitmq", '"$RABBITMQ"')
        until(lambda: is_listening(self.old_port), "RabbitMQ listens", 180)
        self.run(PREPARATION)
        with pika.BlockingConnection(pika.URLParameters(self.old)) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.exchange_declare("orders", "topic", durable=True)
            for name, kind in [("invoices", "quorum"), ("failed", "quorum"), ("events", "stream")]:
                channel.queue_declare(name, durable=True, arguments={"x-queue-type": kind})
            channel.queue_bind("invoices", "orders", "*.paid")
            for number in range(DEAD_LETTERS):
                channel.basic_publish("", "failed", str(number), pika.BasicProperties(delivery_mode=2))


def publish(url: str, numbers: Iterable[int], stop: threading.Event | None = None) -> None:
    """Publishes jobs. If `stop` is given, publishes at a steady rate until that event is set."""
    with celery.Celery(broker=url, set_as_current=False) as application:
        application.conf.update(task_default_queue="jobs", broker_transport_options={"confirm_publish": True})
        for number in numbers:
            application.send_task("job", [number])
            if stop and stop.wait(0.05):
                return


def migrate(migration: Migration) -> None:
    migration.start_rabbitmq()
    old_worker = migration.start("old-worker", 'celery -A shop --broker "$OLD" worker --hostname old@%h')
    publish(migration.old, range(JOBS // 2))
    remaining, stop = iter(range(JOBS // 2, JOBS)), threading.Event()
    publisher = threading.Thread(target=publish, args=(migration.old, remaining, stop), daemon=True)
    publisher.start()
    migration.run(documented_commands("survey"))
    migration.start("martlet", migration.martlet)
    until(lambda: is_listening(migration.new_port), "Martlet listens", 60)
    migration.run(documented_commands("copy"))
    migration.start("new-worker", documented_commands("workers"))
    until(lambda: migration.queues()["jobs"]["consumers"], "the new worker consumes", 120)
    migration.run(documented_commands("consumers"))
    stop.set()
    publisher.join()
    done_before = len(migration.done())
    (migration.directory / "moved").touch()
    publisher = threading.Thread(target=publish, args=(migration.new, remaining), daemon=True)
    publisher.start()
    migration.run(documented_commands("drain"))
    old_worker.wait(120)
    migration.run(documented_commands("shovel"))
    publisher.join()
    until(lambda: (jobs := migration.queues()["jobs"])["ready"] == jobs["unacked"] == 0, "the new queue is empty")
    migration.run(documented_commands("check"))
    done, queues = migration.done(), migration.queues()
    lost = set(range(JOBS)) - {int(number) for number, _ in done}
    jobs_by_broker = collections.Counter(side for _, side in done)
    print(f"{JOBS:,} jobs: {jobs_by_broker['old']:,} processed on RabbitMQ"
          f" ({jobs_by_broker['old'] - done_before:,} after the publishers had moved),"
          f" {jobs_by_broker['new']:,} on Martlet, {len(lost)} lost, {len(done) + len(lost) - JOBS} processed twice;"
          f" {queues['failed']['ready']} of {DEAD_LETTERS} dead letters moved")
    assert not lost and jobs_by_broker["new"] and queues["failed"]["ready"] == DEAD_LETTERS
    assert (queues["invoices"]["type"], queues["events"]["type"]) == ("quorum", "stream")


def main() -> None:
    if "RABBITMQ" not in os.environ:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as name, contextlib.ExitStack() as stack:
        try:
            migrate(Migration(pathlib.Path(name), stack))
        except BaseException:
            for log in pathlib.Path(name).glob("*.log"):
                print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
            raise


if __name__ == "__main__":
    main()
