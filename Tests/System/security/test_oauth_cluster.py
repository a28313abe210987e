"""Three nodes that authenticate and repeatedly reauthenticate to each other with OAuth tokens, while serving every client."""
import json
import subprocess
import threading

import pytest
from clusters import Cluster, FileNode
from command_line import random_uuid, run_martlet
from confluent_kafka import Producer
from harness import BINARY, free_port, until
from issuer import Issuer
from sasl_clients import Login, aiokafka, confluent, flags, kafka_python, martlet, round_trips
from tls_fixtures import certificates  # noqa: F401

PASSWORD = "first-secret"


class OAuthCluster(Cluster):
    def __init__(self, directory, certificates, issuer, controllers):  # noqa: F811
        self.controllers = controllers
        self.directory, self.issuer, self.trust = directory, issuer, str(certificates / "ca.pem")
        self.ports = {node: free_port() for node in (1, 2, 3)}
        super().__init__([FileNode(number, directory, port) for number, port in self.ports.items()])
        self.admin = Login("SCRAM-SHA-512", "admin", PASSWORD, trust=self.trust)
        cluster = random_uuid(check=False)
        for node in self.nodes:
            node.file.write_text(self.settings(node.number, certificates))
            run_martlet("storage", "format", "-t", cluster, "-c", node.file, "--feature", "kraft.version=0",
                        "--add-scram", f"SCRAM-SHA-512=[name=admin,password={PASSWORD}]", text=False, timeout=None)
            node.start()

    def settings(self, node, certificates):  # noqa: F811
        voters = ",".join(f"{voter}@127.0.0.1:{port + 1}" for voter, port in self.ports.items())
        nodes = free_port()
        return f"""\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listeners=CLIENTS://127.0.0.1:{self.ports[node]},CONTROLLER://127.0.0.1:{self.ports[node] + 1},NODES://127.0.0.1:{nodes}
listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:{self.controllers},NODES:SASL_SSL
inter.broker.listener.name=NODES
sasl.mechanism.inter.broker.protocol=OAUTHBEARER
sasl.mechanism.controller.protocol=OAUTHBEARER
sasl.enabled.mechanisms=OAUTHBEARER
listener.name.clients.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
listener.name.clients.plain.sasl.jaas.config=PlainLoginModule required user_alice="a";
sasl.oauthbearer.jwks.endpoint.url={self.issuer.keys_address}
sasl.oauthbearer.expected.audience=martlet
sasl.oauthbearer.expected.issuer={self.issuer.address}
sasl.oauthbearer.token.endpoint.url={self.issuer.token_address}
sasl.oauthbearer.client.credentials.client.id=robot
sasl.oauthbearer.client.credentials.client.secret=robot-secret
connections.max.reauth.ms=4000
delegation.token.secret.key=one-for-all-nodes
ssl.keystore.location={certificates}/broker.pem
ssl.truststore.location={certificates}/ca.pem
log.dirs={self.directory}/data{node}
default.replication.factor=3
offsets.topic.replication.factor=3
min.insync.replicas=2
martlet.admin.listener=
"""

    def run(self, *args, **options):
        result = run_martlet(*args, "-b", self.address, *flags(self.admin.properties()), check=False, **options)
        assert result.returncode == 0, (result, self.logs()[-3000:])
        return result.stdout

    def wait_for_brokers(self):
        # The health check covers only the brokers that have registered.
        until(lambda: self.logs().count("RECOVERY to RUNNING") >= len(self.ports), 60)
        self.run("cluster", "health", "--wait", "1m")

    def logs(self):
        return "".join(node.log.read_text() for node in self.nodes)

    def metric(self, name, *labels):
        lines = [line for line in self.run("cluster", "metrics").splitlines() if f" {name}" in line]
        return sum(float(line.split()[-1]) for line in lines if all(label in line for label in labels))


@pytest.fixture
def cluster(request, tmp_path, certificates):  # noqa: F811
    issuer = Issuer(tmp_path)
    issuer.lifetime = 20
    cluster = OAuthCluster(tmp_path, certificates, issuer, getattr(request, "param", "SASL_SSL"))
    yield cluster
    cluster.end()
    issuer.close()


@pytest.mark.release
def test_every_client_authenticates_to_a_cluster_with_inter_node_oauth(cluster):
    cluster.wait_for_brokers()
    cluster.run("user", "create", "dora", "--password-file", "-", input="d")
    # librdkafka requests metadata over another user's connection, so each client uses its own topic.
    round_trips(cluster.address, Login("PLAIN", "alice", "a", trust=cluster.trust))
    for bits in (256, 512):
        round_trips(cluster.address, Login(f"SCRAM-SHA-{bits}", "dora", "d", trust=cluster.trust))
    by_token = Login("OAUTHBEARER", token=lambda: cluster.issuer.token("alice"), trust=cluster.trust)
    round_trips(cluster.address, by_token, confluent, kafka_python, aiokafka, martlet)
    token = json.loads(cluster.run("token", "create", "-o", "json"))
    delegated = Login("SCRAM-SHA-512", token["id"], token["secret"], trust=cluster.trust)
    for port in cluster.ports.values():
        args = [BINARY, "topic", "list", "-b", f"127.0.0.1:{port}", *flags(delegated.properties())]
        until(lambda args=args: subprocess.run(args, capture_output=True).returncode == 0, 60, "a node lacks the token")
    martlet(cluster.address, "delegated", delegated)
    confluent(cluster.address, "delegated-2", delegated)

    # The nodes have reauthenticated several times on the same connections, with several different tokens.
    until(lambda: cluster.issuer.requested.count("/token") > 6)
    assert cluster.metric("martlet_logins_total", 'listener="CONTROLLER"', "accepted") > 6
    assert cluster.metric("martlet_login_sessions_ended_total", 'listener="CONTROLLER"') == 0
    assert cluster.metric("martlet_login_sessions_ended_total", 'listener="NODES"') == 0
    cluster.run("cluster", "health")
    assert "robot-secret" not in cluster.logs() and "eyJ" not in cluster.logs()


@pytest.mark.parametrize("cluster", ["PLAINTEXT"], indirect=True)
def test_lag_requests_use_inter_broker_rather_than_controller_credentials(cluster):
    cluster.wait_for_brokers()
    cluster.run("topic", "create", "t", "--partitions", "3", "-r", "1", "-c", "min.insync.replicas=1")
    for partition in range(3):
        cluster.run("produce", "t", "-p", str(partition), input="a\nb\n")
    cluster.run("group", "reset", "g", "t", "--to", "start", "--execute")
    until(lambda: cluster.metric("martlet_group_lag_records", 'group="g"') == 6, 60)


def test_password_rotation_while_a_client_is_producing(cluster):
    """The client is given the new password, and none of its requests fail."""
    cluster.wait_for_brokers()
    cluster.run("topic", "create", "t", "--partitions", "3")
    cluster.run("user", "create", "dora", "--password-file", "-", input="old")
    login = Login("SCRAM-SHA-256", "dora", "old", trust=cluster.trust)
    producer = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "linger.ms": 5} | login.properties())
    sent, delivered, problems = 0, [], []
    stopped = threading.Event()

    def finish(error, message):
        (problems if error else delivered).append(error or message.value())

    def work():
        nonlocal sent
        while not stopped.is_set():
            producer.produce("t", b"%d" % sent, on_delivery=finish)
            sent += 1
            producer.poll(0.002)

    def wait_for_reauthentications(count):
        """Waits until the client has reauthenticated `count` times and more of its records have been delivered."""
        before, accepted = len(delivered), cluster.metric("martlet_logins_total", login.mechanism, "accepted")
        until(lambda: cluster.metric("martlet_logins_total", login.mechanism, "accepted") >= accepted + count)
        until(lambda: len(delivered) > before + 100 or problems)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        wait_for_reauthentications(3)
        cluster.run("user", "create", "dora", "--password-file", "-", input="new")
        producer.set_sasl_credentials("dora", "new")
        wait_for_reauthentications(10)
    finally:
        stopped.set()
        thread.join()
    assert producer.flush(60) == 0 and not problems, problems[:3]
    values = cluster.run("consume", "t", "--offset", "start", "-e", "-f", "%s\\n").split()
    assert sorted(map(int, values)) == list(range(sent))
    result = run_martlet("topic", "list", "-b", cluster.address, "--timeout", "5s", *flags(login.properties()), check=False,
                         text=False, timeout=None)
    assert result.returncode != 0 and b"authentication failed" in result.stderr
