"""Admin, produce and consume requests over TLS from every client library, with and without a client certificate. Runs against a
single node, and against three nodes that use mutual TLS with each other.
"""
import asyncio
import ssl
import subprocess

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic as AioTopic
from clusters import Cluster, FileNode
from command_line import random_uuid, run_martlet
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, until
from kafka import KafkaConsumer, KafkaProducer
from kafka.admin import KafkaAdminClient, NewTopic as KafkaTopic
from tls_fixtures import certificates  # noqa: F401

VALUES = [b"%d" % number for number in range(300)]


class TlsCluster(Cluster):
    """Nodes with one-way and mutual TLS listeners for clients, and separate inter-broker and controller listeners."""

    def __init__(self, directory, certificates, count):  # noqa: F811
        ports = {name: [free_port() for _ in range(count)] for name in ("OPEN", "MUTUAL", "NODES", "CONTROLLER")}
        self.addresses = {name: ",".join(f"localhost:{port}" for port in found) for name, found in ports.items()}
        cluster = random_uuid(check=False)
        self.count = count
        super().__init__([FileNode(number, directory, port) for number, port in enumerate(ports["OPEN"], 1)])
        for node in self.nodes:
            node.file.write_text(f"""\
process.roles=broker,controller
node.id={node.number}
cluster.id={cluster}
controller.quorum.voters={",".join(f"{voter}@localhost:{port}" for voter, port in enumerate(ports["CONTROLLER"], 1))}
controller.listener.names=CONTROLLER
inter.broker.listener.name=NODES
listeners={",".join(f"{name}://localhost:{found[node.number - 1]}" for name, found in ports.items())}
listener.security.protocol.map={",".join(f"{name}:SSL" for name in ports)}
ssl.keystore.location={certificates}/broker.pem
ssl.truststore.location={certificates}/ca.pem
ssl.client.auth=required
listener.name.open.ssl.client.auth=none
log.dirs={node.directory}
default.replication.factor={count}
min.insync.replicas={min(count, 2)}
offsets.topic.replication.factor={count}
martlet.admin.listener=
""")
            node.start()


@pytest.fixture(scope="module", params=[1, 3], ids=["lone", "three"])
def secured_nodes(request, tmp_path_factory, certificates):  # noqa: F811
    with TlsCluster(tmp_path_factory.mktemp("nodes"), certificates, request.param) as created:
        run_martlet("cluster", "health", "--wait", "1m", "-b", created.addresses["OPEN"], "-X", "security.protocol=SSL",
                    "-X", f"ssl.ca.location={certificates}/ca.pem", text=False)
        yield created


@pytest.fixture(params=["OPEN", "MUTUAL"])
def librdkafka(request, secured_nodes, certificates):  # noqa: F811
    """Client settings for librdkafka."""
    client_cert = {"ssl.certificate.location": f"{certificates}/client.crt", "ssl.key.location": f"{certificates}/client.key"}
    return {"bootstrap.servers": secured_nodes.addresses[request.param], "security.protocol": "SSL",
            "ssl.ca.location": f"{certificates}/ca.pem"} | (client_cert if request.param == "MUTUAL" else {})


@pytest.fixture(params=["OPEN", "MUTUAL"])
def python(request, secured_nodes, certificates):  # noqa: F811
    """A pair of client settings: one for kafka-python and one for aiokafka."""
    common = {"bootstrap_servers": secured_nodes.addresses[request.param], "security_protocol": "SSL"}
    client_cert = {"ssl_certfile": f"{certificates}/client.crt", "ssl_keyfile": f"{certificates}/client.key"}
    context = ssl.create_default_context(cafile=certificates / "ca.pem")
    if request.param == "MUTUAL":
        context.load_cert_chain(certificates / "client.pem")
    files = {"ssl_cafile": f"{certificates}/ca.pem"} | (client_cert if request.param == "MUTUAL" else {})
    return common | files, common | {"ssl_context": context}


def test_confluent_kafka(librdkafka, secured_nodes):
    admin = AdminClient(librdkafka)
    admin.create_topics([NewTopic("confluent", 3, secured_nodes.count)])["confluent"].result(timeout=60)
    producer = Producer(librdkafka | {"enable.idempotence": True})
    until(lambda: "confluent" in admin.list_topics(timeout=30).topics)
    for value in VALUES:
        producer.produce("confluent", value)
    assert producer.flush(60) == 0
    consumer = Consumer(librdkafka | {"group.id": "confluent", "auto.offset.reset": "earliest"})
    consumer.subscribe(["confluent"])
    found = []
    until(lambda: found.extend(consumer.consume(1000, timeout=0.2)) or len(found) >= len(VALUES))
    consumer.close()
    assert sorted(message.value() for message in found) == sorted(VALUES)
    assert len(admin.describe_cluster().result(timeout=30).nodes) == secured_nodes.count
    admin.delete_topics(["confluent"])["confluent"].result(timeout=60)
    until(lambda: "confluent" not in admin.list_topics(timeout=30).topics)


def test_kcat(librdkafka):
    kcat = ["kcat", "-t", "kcat", *[flag for key, value in librdkafka.items() for flag in ("-X", f"{key}={value}")]]
    before = subprocess.run([*kcat, "-C", "-e", "-q"], capture_output=True, timeout=60).stdout.splitlines()
    subprocess.run([*kcat, "-P"], input=b"\n".join(VALUES), check=True, capture_output=True, timeout=60)
    result = subprocess.run([*kcat, "-C", "-e", "-q"], check=True, capture_output=True, timeout=60)
    assert sorted(result.stdout.splitlines()) == sorted(before + VALUES)
    assert b'topic "kcat"' in subprocess.run([*kcat, "-L"], check=True, capture_output=True, timeout=60).stdout


def test_kafka_python(python, secured_nodes):
    settings, _ = python
    admin = KafkaAdminClient(**settings)
    admin.create_topics([KafkaTopic("python", 3, secured_nodes.count)])
    admin.wait_for_topics(["python"])
    producer = KafkaProducer(**settings)
    for future in [producer.send("python", value) for value in VALUES]:
        future.get(timeout=60)
    producer.close()
    consumer = KafkaConsumer("python", group_id="python", auto_offset_reset="earliest", consumer_timeout_ms=60_000, **settings)
    assert sorted(next(consumer).value for _ in VALUES) == sorted(VALUES)
    consumer.close()
    assert len(admin.describe_cluster()["brokers"]) == secured_nodes.count
    admin.delete_topics(["python"])
    until(lambda: "python" not in admin.list_topics())
    admin.close()


def test_aiokafka(python, secured_nodes):
    async def run():
        _, settings = python
        admin = AIOKafkaAdminClient(**settings)
        await admin.start()
        await admin.create_topics([AioTopic("aio", 3, secured_nodes.count)])
        producer = AIOKafkaProducer(**settings)
        await producer.start()
        await asyncio.gather(*[await producer.send("aio", value) for value in VALUES])
        await producer.stop()
        consumer = AIOKafkaConsumer("aio", group_id="aio", auto_offset_reset="earliest", **settings)
        await consumer.start()
        assert sorted([(await consumer.getone()).value for _ in VALUES]) == sorted(VALUES)
        await consumer.stop()
        assert len((await admin.describe_cluster())["brokers"]) == secured_nodes.count
        await admin.delete_topics(["aio"])
        while "aio" in await admin.list_topics():
            await asyncio.sleep(0.02)
        await admin.close()

    asyncio.run(asyncio.wait_for(run(), 180))
