"""Measures how long a cluster is unavailable for writes when one of its nodes goes down."""
import json
import threading
import time

from clusters import LoopbackCluster
from command_line import martlet
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import until


def cluster(directory, settings=()):
    """Starts three nodes with the default timeouts, and creates a single-partition topic."""
    created = LoopbackCluster(directory, has_links=False)
    for node in created.nodes:
        del node.settings["broker.heartbeat.interval.ms"]
        node.settings.update(settings)
    created.start()
    created.make("t", 1)
    created.settle()
    return created


class Probe:
    """A producer that measures the longest gap between acknowledgements, after a warm-up."""

    def __init__(self, servers):
        self.longest, self.last, self.count, self.running = 0.0, time.monotonic(), 0, True
        self.producer = Producer({
            "bootstrap.servers": servers, "acks": "all", "enable.idempotence": True, "linger.ms": 0, "log_level": 0,
            "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 50, "retry.backoff.ms": 10, "retry.backoff.max.ms": 50,
            "topic.metadata.refresh.fast.interval.ms": 20, "topic.metadata.refresh.interval.ms": 100})
        self.thread = threading.Thread(target=self._run)
        self.thread.start()
        while self.count < 50:
            time.sleep(0.01)
        self.longest = 0.0

    def _on_delivery(self, error, _):
        now = time.monotonic()
        assert error is None, error
        self.longest, self.last, self.count = max(self.longest, now - self.last), now, self.count + 1

    def _run(self):
        while self.running:
            self.producer.produce("t", b"x", partition=0, on_delivery=self._on_delivery)
            self.producer.poll(0.01)
        self.producer.flush(60)

    def stop(self):
        self.running = False
        self.thread.join()
        return self.longest


def leader(cluster):
    """Returns the partition leader. Retries because the broker that responds may not know the topic yet."""
    admin = AdminClient({"bootstrap.servers": cluster.servers})
    found = until(lambda: admin.list_topics("t", timeout=60).topics["t"].partitions.get(0))
    return cluster.nodes[found.leader - 1]


def coordinator(cluster, group):
    """Returns the node that coordinates the group and stores its offsets."""
    admin = AdminClient({"bootstrap.servers": cluster.servers})
    return cluster.nodes[admin.describe_consumer_groups([group])[group].result(timeout=30).coordinator.id - 1]


def controller(cluster):
    result = martlet(cluster.servers, "cluster", "quorum", "-o", "json", timeout=None)
    return cluster.nodes[json.loads(result.stdout)["leader"] - 1]


def move_leader_off(cluster, other):
    """Moves partition leadership off `other`, so that a node failure affects only one of the two roles."""
    if leader(cluster) is other:
        martlet(cluster.servers, "cluster", "drain", other.number, "--execute", check=False, text=False, timeout=None)


def pause(cluster, node, event):
    probe = Probe(cluster.servers)
    time.sleep(1)
    event(node)
    time.sleep(1)
    try:
        until(lambda: time.monotonic() - probe.last <= 0.5, description="the partition accepts no writes")
    finally:
        longest = probe.stop()
    return longest


def replaced(cluster, node, name):
    others = ",".join(other.address for other in cluster.nodes if other is not node)
    started = time.monotonic()
    node.kill()
    admin = AdminClient({"bootstrap.servers": others, "log_level": 0})
    admin.create_topics([NewTopic(name, 1, 1)], request_timeout=30)[name].result(timeout=60)
    return time.monotonic() - started


def stopped(node):
    node.process.terminate()
    node.process.wait(timeout=60)


def committed(cluster, group, offset):
    """Commits a group offset from a new client, and returns the seconds until the commit succeeds."""
    started = time.monotonic()
    consumer = Consumer({
        "bootstrap.servers": cluster.servers, "group.id": group, "enable.auto.commit": False, "log_level": 0,
        "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 50, "retry.backoff.ms": 10, "retry.backoff.max.ms": 50})

    def try_commit():
        try:
            return consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)
        except Exception:  # noqa: BLE001 the client gives up before a coordinator is available
            return None

    until(try_commit, 60)
    took = time.monotonic() - started
    consumer.close()
    return took
