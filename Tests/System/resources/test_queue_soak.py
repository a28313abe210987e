"""Runs the heaviest queue loads together on a node with 256 MiB, and kills and restarts the node halfway through."""
import contextlib
import http.client
import resource
import shutil
import threading
import time
import traceback

import pytest
import queue_loads
from admin_listener import send_request
from bulk_amqp import BulkClient
from harness import free_port, until
from management import request
from memory_cgroup import LimitedBroker, memory_cgroup

pytestmark = pytest.mark.long

SECONDS = 300
# The time allowed for publishing the backlog that expires while the node is down.
FILL_SECONDS = 5
# The default request.timeout.ms of Kafka clients.
MAX_KAFKA_SECONDS = 30
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


class Monitor(threading.Thread):
    """Keeps the latest memory figures, because a node that was killed for lack of memory cannot report them."""

    def __init__(self, broker):
        super().__init__(daemon=True)
        self.broker = broker
        self.stopped = threading.Event()
        self.sample = "none"
        self.sampled_at = time.monotonic()

    def memory_stat(self):
        return (self.broker.group / "memory.stat").read_text()

    def run(self):
        # The metrics of 5,000 queues are expensive enough to slow down the loads.
        while not self.stopped.wait(3):
            with contextlib.suppress(*CONNECTION_ERRORS):
                lines = send_request(self.broker.admin_port, "/metrics")[2].decode().splitlines()
                self.sample = self.memory_stat() + "\n".join(line for line in lines if line.startswith("martlet_memory_"))
                self.sampled_at = time.monotonic()

    def report(self):
        print(f"memory.stat and metrics {time.monotonic() - self.sampled_at:.1f} s ago:\n{self.sample}\n")
        print(f"memory.stat now:\n{self.memory_stat()}")
        print(f"exit status: {self.broker.process.poll()}; end of the log:\n{self.broker.log.read_text()[-4000:]}")


class Soak:
    """Runs each load on its own thread. Only the deliberate kill excuses a lost connection."""

    def __init__(self, broker):
        self.broker = broker
        self.is_up = threading.Event()
        self.stopped = threading.Event()
        self.kill_count = 0
        self.failures = []
        self.threads = []
        # The durations of the uninterrupted rounds, by load and kill count.
        self.rounds = {}

    def start_node(self):
        def is_serving():
            self.check()
            with contextlib.suppress(*CONNECTION_ERRORS), BulkClient(self.broker):
                return request(self.broker.management_port, "GET", "whoami")[0] == 200

        self.broker.launch()
        until(is_serving, description="the node did not start")
        self.is_up.set()

    def kill_node(self):
        self.check()
        self.is_up.clear()
        self.kill_count += 1
        self.broker.kill()

    def start_load(self, load):
        self.rounds[load] = [[], []]
        self.threads.append(threading.Thread(target=self.repeat, args=[load], daemon=True))
        self.threads[-1].start()

    def repeat(self, load):
        while not self.stopped.is_set():
            kill_count = self.kill_count
            if not self.is_up.wait(0.1):
                continue
            started = time.monotonic()
            try:
                with load.connect() as client:
                    load.run_round(client)
            except Exception as error:
                if kill_count == self.kill_count or not isinstance(error, CONNECTION_ERRORS):
                    self.failures.append(f"{load.name}: {traceback.format_exc()}")
                    return
            if kill_count == self.kill_count:
                self.rounds[load][kill_count].append(time.monotonic() - started)
                self.stopped.wait(load.pause_seconds)

    def check(self):
        assert self.broker.is_running(), f"the node exited after {self.kill_count} restarts"
        assert not self.failures, self.failures[0]

    def run_until(self, condition, description):
        until(lambda: self.check() or condition(), SECONDS + 240, description)

    def run_for(self, seconds):
        end = time.monotonic() + seconds
        self.run_until(lambda: time.monotonic() >= end, "the phase did not end")

    def finish(self):
        self.run_until(lambda: all(after for _, after in self.rounds.values()), "a load finished no round after the restart")
        self.stopped.set()
        self.run_until(lambda: not any(thread.is_alive() for thread in self.threads), "a load did not stop")

    def report(self):
        for load, (before, after) in self.rounds.items():
            print(f"{load.name}: {len(before)} + {len(after)} rounds, longest {max(before + after, default=0):.1f} s")


@contextlib.contextmanager
def running_soak(directory):
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with memory_cgroup(256 << 20) as group:
        broker = LimitedBroker(directory, group)
        broker.amqp_port, broker.management_port, broker.admin_port = free_port(), free_port(), free_port()
        broker.settings = [
            f"martlet.amqp.listeners=AMQP://127.0.0.1:{broker.amqp_port}",
            f"martlet.management.listener=http://127.0.0.1:{broker.management_port}",
            f"martlet.admin.listener=http://127.0.0.1:{broker.admin_port}"]
        soak, monitor = Soak(broker), Monitor(broker)
        monitor.start()
        try:
            soak.start_node()
            yield soak
        except BaseException:
            monitor.report()
            raise
        finally:
            soak.report()
            soak.stopped.set()
            monitor.stopped.set()
            broker.kill()
            # The loads write several gigabytes.
            shutil.rmtree(directory, ignore_errors=True)


def test_a_small_node_survives_all_queue_loads_and_a_kill(tmp_path):
    with running_soak(tmp_path / "data") as soak:
        broker = soak.broker
        kafka, expiring = queue_loads.UnrelatedKafkaClient(broker), queue_loads.ExpiredBacklog(broker)
        loads = [kafka, expiring] + [kind(broker) for kind in (
            queue_loads.DelayedFanout, queue_loads.DeduplicationIds, queue_loads.UnackedMessages, queue_loads.FanoutBurst,
            queue_loads.BusyConsumers, queue_loads.WildcardBindings, queue_loads.PriorityBacklog,
            queue_loads.StuckTemporaryQueue, queue_loads.OldMessage, queue_loads.ManagementRequests)]
        with BulkClient(broker) as client:
            for load in loads:
                load.prepare(client)
            expires_at = time.monotonic() + FILL_SECONDS + SECONDS / 2
            expiring.fill(client, expires_at)

        for load in loads:
            soak.start_load(load)
        soak.run_for(max(SECONDS / 4, expires_at - 3 - time.monotonic()))
        # A Kafka round that hangs must not be hidden by the kill.
        served = len(soak.rounds[kafka][0])
        soak.run_until(lambda: len(soak.rounds[kafka][0]) > served, "the Kafka client is not served")
        soak.kill_node()
        until(lambda: time.monotonic() > expires_at)
        soak.start_node()
        soak.run_for(SECONDS / 2)
        soak.finish()

        for load in loads:
            load.verify()
        soak.check()
        assert max(max(durations) for durations in soak.rounds[kafka]) < MAX_KAFKA_SECONDS
