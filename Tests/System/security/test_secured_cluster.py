"""Follows Docs/operations/security.md to add TLS, and then authentication and ACLs, to a plaintext cluster under client load."""
import os
import re
import subprocess
import threading

import pytest
from clusters import Cluster, FileNode, stop
from command_line import random_uuid
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, ROOT, free_port, until
from tls_fixtures import certificates, sign  # noqa: F401

NODES = (1, 2, 3)


def steps():
    """Returns each documented step's settings and the commands that follow them."""
    found = []
    page = (ROOT / "Docs/operations/security.md").read_text()
    for kind, block in re.findall(r"^ *```(properties|sh) cluster\n(.*?)```", page, re.S | re.M):
        if kind == "sh":
            found[-1][1] = block
        else:
            found.append([dict(line.strip().split("=", 1) for line in block.strip().splitlines()), ""])
    assert [bool(commands) for _, commands in found] == [False, False, True, True, True, False]
    return found


class DocumentedCluster(Cluster):
    """Three nodes with separate loopback addresses, which replace the documented host names."""

    def __init__(self, directory, certificates):  # noqa: F811
        self.directory, self.certificates = directory, certificates
        self.ports = {f"909{last}": str(free_port()) for last in range(2, 7)}
        super().__init__([FileNode(number, directory, self.ports["9092"]) for number in NODES])
        for node in NODES:
            sign(directory, certificates, f"node{node}", f"/CN=kafka-{node}", names=f"IP:127.0.0.{node}")
        self.id = random_uuid(check=False)

    def substitute(self, text):
        """Substitutes this cluster's addresses and file paths into text from the docs."""
        text = re.sub(r"kafka-(\d):(909\d)", lambda found: f"127.0.0.{found[1]}:{self.ports[found[2]]}", text)
        return text.replace("/etc/martlet/ca.pem", str(self.certificates / "ca.pem"))

    def start_with(self, node, step):
        """Starts a node with the settings of a step, in addition to those of the earlier steps."""
        for key, value in step.items():
            if "kafka-2" not in value:
                value = value.replace("kafka-1", f"kafka-{node.number}")
            value = value.replace("/etc/martlet/node.pem", str(self.directory / f"node{node.number}.pem"))
            node.settings[key] = self.substitute(value)
        base = {
            "process.roles": "broker,controller", "node.id": node.number, "cluster.id": self.id, "log.dirs": node.directory,
            "default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.replication.factor": 3,
            "martlet.admin.listener": ""}
        node.file.write_text("".join(f"{key}={value}\n" for key, value in (base | node.settings).items()))
        node.start()

    def addresses(self, port):
        return ",".join(f"127.0.0.{node}:{self.ports[port]}" for node in NODES)

    def run(self, commands):
        """Runs documented commands as a user with saved CLI profiles."""
        kept = {key: value for key, value in os.environ.items() if not key.startswith(("MARTLET_", "XDG_"))}
        result = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", f"martlet() {{ {BINARY} \"$@\"; }}\n{self.substitute(commands)}"],
            capture_output=True, text=True, timeout=180, cwd=self.directory, env=kept | {"HOME": str(self.directory)})
        assert result.returncode == 0, result
        return result.stdout

    def apply_step(self, step):
        """Applies a step with a rolling restart, waiting for a healthy cluster after each node."""
        settings, commands = step
        for node in self.nodes:
            stop(node)
            self.start_with(node, settings)
            self.run("martlet cluster health --wait 2m")
        self.run(commands)


class ClientThread(threading.Thread):
    """Runs `work(stopped)` until `stop` sets that event, and appends an exception to `problems`."""

    def __init__(self, work, problems):
        super().__init__()
        self.work, self.problems = work, problems
        self.stopped = threading.Event()
        self.start()

    def run(self):
        try:
            self.work(self.stopped)
        except Exception as problem:  # noqa: BLE001
            self.problems.append(problem)

    def stop(self):
        self.stopped.set()
        self.join(90)
        assert not self.is_alive()


class Load:
    """A producer of consecutive numbers and a group consumer, which can be restarted with new connection settings."""

    def __init__(self, properties):
        self.sent = self.acknowledged = 0
        self.read, self.problems = set(), []
        self.start(properties)

    def start(self, properties):
        self.properties = properties
        self.producer = ClientThread(self.produce, self.problems)
        self.consumer = ClientThread(self.consume, self.problems)

    def stop(self):
        self.producer.stop()
        self.consumer.stop()

    def produce(self, stopped):
        producer = Producer(self.properties | {"enable.idempotence": True, "linger.ms": 5, "message.timeout.ms": 60_000})

        def delivered(error, message):
            if error:
                self.problems.append(error)
            else:
                self.acknowledged += 1

        while not stopped.is_set():
            producer.produce("orders", b"%d" % self.sent, on_delivery=delivered)
            self.sent += 1
            producer.poll(0.005)
        assert producer.flush(60) == 0

    def consume(self, stopped):
        consumer = Consumer(self.properties | {
            "group.id": "billing", "auto.offset.reset": "earliest", "session.timeout.ms": 30_000})
        consumer.subscribe(["orders"])
        while not stopped.is_set():
            for message in consumer.consume(1000, timeout=0.2):
                if message.error():
                    self.problems.append(message.error())
                else:
                    self.read.add(int(message.value()))
        consumer.close()

    def wait_until_read(self, numbers):
        until(lambda: self.problems or self.read.issuperset(numbers), description=f"the consumer reads {numbers}")
        assert not self.problems, self.problems[:3]

    def reconfigure(self, properties):
        """Restarts the clients with new settings, and waits until the new consumer has read from the new producer."""
        self.stop()
        first = self.sent
        self.start(properties)
        self.wait_until_read(range(first, first + 10))

    def drain(self):
        """Stops the producer, and waits for every record. Until then, the consumer may be ahead in one partition."""
        self.producer.stop()
        self.wait_until_read(range(self.sent))


@pytest.fixture
def secured(tmp_path, certificates):  # noqa: F811
    cluster = DocumentedCluster(tmp_path, certificates)
    yield cluster
    cluster.end()


def test_plaintext_cluster_migrates_to_tls_sasl_and_acls_under_load(secured):
    first, *others = steps()
    plain = {"bootstrap.servers": secured.addresses("9092")}
    tls = {"bootstrap.servers": secured.addresses("9094"), "security.protocol": "SSL",
           "ssl.ca.location": str(secured.certificates / "ca.pem")}
    for node in secured.nodes:
        secured.start_with(node, first[0])
    secured.run(f"martlet profile add plain -b {secured.addresses('9092')}")
    secured.run("martlet cluster health --wait 1m; martlet topic create orders --partitions 3")
    load = Load(plain)
    try:
        secured.apply_step(others[0])
        secured.apply_step(others[1])
        load.reconfigure(tls)
        secured.apply_step(others[2])
        sasl = tls | {"bootstrap.servers": secured.addresses("9096"), "security.protocol": "SASL_SSL",
                        "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop",
                        "sasl.password": (secured.directory / "shop.password").read_text().strip()}
        load.reconfigure(sasl)
        secured.apply_step(others[3])
        secured.apply_step(others[4])

        # Rotate the certificates and the client credentials.
        for node in NODES:
            new = sign(secured.directory, secured.certificates, f"new{node}", f"/CN=kafka-{node}", names=f"IP:127.0.0.{node}")
            for name in ("clients", "brokers", "controllers"):
                secured.run(f"martlet cluster set --node {node} listener.name.{name}.ssl.keystore.location={new}")
        second = secured.run("""
            martlet acl add --allow shop2 --producer --consumer --topic orders --group billing
            martlet user create shop2""").strip()
        load.reconfigure(sasl | {"sasl.username": "shop2", "sasl.password": second})
        secured.run("martlet user delete shop; martlet cluster health --wait 1m")
        load.drain()
    finally:
        load.stop()
    assert not load.problems, load.problems[:3]
    assert load.acknowledged == load.sent
    assert load.read == set(range(load.sent))
    # Clients without an ACL, SASL credentials or a certificate are rejected.
    shop = AdminClient(load.properties)
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        shop.create_topics([NewTopic("other", 1, 3)])["other"].result(timeout=60)
    for refused in (plain, tls):
        with pytest.raises(KafkaException):
            AdminClient(refused).list_topics(timeout=3)
