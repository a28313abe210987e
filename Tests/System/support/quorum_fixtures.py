"""Cluster nodes, and the fixtures that start them."""
import os
import socket
import subprocess

import pytest
from command_line import random_uuid, run_martlet
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, free_port, until

# For chaos tests, whose stalls and network partitions must outlast a broker session. They tolerate fencing at any moment.
# Other tests keep the default session, so that a busy machine does not fence their brokers.
SHORT_SESSION = {"broker.session.timeout.ms": 3000}


class Node:
    """A broker in a cluster. If it is given a controller port, it is also a controller."""

    program = BINARY

    def __init__(self, number, directory, cluster, port, controller=None, **settings):
        self.number = number
        self.address = f"127.0.0.1:{port}"
        self.directory = directory / f"data-{number}"
        self.log = directory / f"node-{number}.log"
        self.log_start = 0
        listeners = f"PLAINTEXT://{self.address}"
        if controller:
            listeners += f",CONTROLLER://127.0.0.1:{controller}"
        self.settings = {
            "process.roles": "broker,controller" if controller else "broker", "node.id": number, "cluster.id": cluster,
            "listeners": listeners, "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": self.directory, "broker.heartbeat.interval.ms": 500,
            # Take metadata snapshots often enough for a short test to see some.
            "metadata.log.max.record.bytes.between.snapshots": 4000, "metadata.max.retention.ms": 1000,
            "internal.metadata.log.segment.bytes": 6000,
        } | {key.replace("_", "."): value for key, value in settings.items()}
        self.environment = {}
        self.process = None

    @property
    def flags(self):
        return [part for key, value in self.settings.items() for part in ("--set", f"{key}={value}")]

    def start(self):
        self.log_start = self.log.stat().st_size if self.log.exists() else 0
        self.process = subprocess.Popen([str(self.program), "broker", *self.flags], stderr=open(self.log, "ab"),
                                        stdin=subprocess.DEVNULL, env=os.environ | self.environment)

    def kill(self):
        self.process.kill()
        self.process.wait(timeout=30)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def is_quorum_leader(self):
        """Returns whether the node is the quorum leader, according to what it has logged since its last start."""
        messages = [line for line in self.log.read_bytes()[self.log_start:].decode().splitlines() if "leads the quorum" in line]
        return bool(messages) and "no longer" not in messages[-1]


class Cluster:
    """Nodes that start and stop together. A subclass configures the nodes and the network between them."""

    def __init__(self, nodes):
        self.nodes = nodes
        self.servers = ",".join(node.address for node in nodes)

    def node(self, number):
        return self.nodes[number - 1]

    def start(self):
        for node in self.nodes:
            node.start()
        self.settle()

    def settle(self, seconds=90):
        """Waits until the cluster is healthy."""
        run_martlet("cluster", "health", "-b", self.servers, "--wait", f"{seconds}s", timeout=seconds + 60)

    def make(self, topic, partitions):
        """Creates a topic with three replicas."""
        admin = AdminClient({"bootstrap.servers": self.servers})
        created = admin.create_topics([NewTopic(topic, partitions, 3, config={"min.insync.replicas": "2"})], request_timeout=20)
        created[topic].result(timeout=30)

    def leader(self, topic):
        """Returns the leader of a single-partition topic."""
        admin = AdminClient({"bootstrap.servers": self.servers, "log_level": 0})
        return self.node(until(lambda: admin.list_topics(topic, timeout=60).topics[topic].partitions.get(0)).leader)

    def end(self):
        for node in self.nodes:
            if node.running():
                node.kill()


@pytest.fixture
def cluster():
    return random_uuid()


@pytest.fixture
def make_node(tmp_path, cluster):
    created = []

    def make(*arguments, **settings):
        number = len(created) + 1
        created.append(Node(number, tmp_path, cluster, free_port(), *arguments, **settings))
        return created[-1]

    yield make
    for node in created:
        if node.running():
            node.kill()


@pytest.fixture
def nodes(make_node):
    controllers = [free_port() for _ in range(3)]
    voters = ",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(controllers, 1))
    created = [make_node(port, controller_quorum_voters=voters) for port in controllers]
    for node in created:
        node.start()
    return created


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def live(address):
    """Returns the live brokers, by ID, as reported by the broker at `address`. Empty if that broker does not respond."""
    try:
        return AdminClient({"bootstrap.servers": address}).list_topics(timeout=2).brokers
    except Exception:
        return {}


def topics(node):
    return set(AdminClient({"bootstrap.servers": node.address}).list_topics(timeout=60).topics)


def create(node, topic):
    """Creates a topic with `node` as the only bootstrap server."""
    admin = AdminClient({"bootstrap.servers": node.address})
    admin.create_topics([NewTopic(topic, 1, 1)], request_timeout=60)[topic].result(timeout=90)
