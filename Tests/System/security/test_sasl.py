"""SASL password authentication, for every client library and between the nodes of a cluster."""
import json
import os
import socket
import subprocess
import time

import pytest
from command_line import random_uuid, run_martlet
from harness import BINARY, free_port, until
from sasl_clients import Login, PasswordBroker, aiokafka, confluent, kafka_python, kcat, martlet, round_trips
from tls_fixtures import certificates  # noqa: F401


@pytest.fixture
def auth_broker(tmp_path):
    broker = PasswordBroker(tmp_path / "data")
    yield broker.start()
    if broker.is_running():
        broker.kill()


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_every_client_authenticates_with_a_password(auth_broker, tmp_path, mechanism):
    user, password = ("alice", "al=ice, secret") if mechanism == "PLAIN" else ("zoë,=", "a paßword")
    if mechanism != "PLAIN":
        file = tmp_path / "password"
        file.write_text(password + "\r\n", encoding="utf-8-sig")
        result = auth_broker.user("create", user, "--password-file", str(file))
        assert result.returncode == 0, result
    login = Login(mechanism, user, password)
    # kafka-python and aiokafka do not escape the SCRAM user name.
    round_trips(auth_broker.sasl_address, login, *([confluent, kcat, martlet] if mechanism != "PLAIN" else []))
    if mechanism != "PLAIN":
        auth_broker.user("create", "plain=name", "--password-file", str(file))
        round_trips(auth_broker.sasl_address, Login(mechanism, "plain=name", password), kafka_python, aiokafka)


def test_invalid_or_missing_credentials_are_rejected(auth_broker):
    auth_broker.user("create", "carol", "--password-file", "-", input="right")
    for user, password, mechanism in [
            ("alice", "al=ice", "PLAIN"), ("alice", "al=ice, secret2", "PLAIN"), ("nobody", "x", "PLAIN"),
            ("carol", "wrong", "SCRAM-SHA-256"), ("nobody", "right", "SCRAM-SHA-512"),
            ("alice", "al=ice, secret", "SCRAM-SHA-512")]:
        result = auth_broker.command("topic", "list", user=user, password=password, mechanism=mechanism)
        assert result.returncode != 0 and b"authentication failed" in result.stderr, (user, result)
    # An authentication failure is not retried, however long --wait is.
    waiting = auth_broker.command("cluster", "health", "--wait", "10m", "--timeout", "1s", user="nobody", password="x")
    assert waiting.returncode == 4 and b"authentication failed" in waiting.stderr, waiting
    log = auth_broker.log.read_text()
    assert "authentication failed" in log and "al=ice" not in log and "right" not in log
    # Try a client that does not authenticate, and one that starts a large request before authenticating.
    result = run_martlet("topic", "list", "-b", auth_broker.sasl_address, "--timeout", "2s", code=5, text=False, timeout=60)
    host, port = auth_broker.sasl_address.split(":")
    with socket.create_connection((host, int(port))) as flood:
        flood.sendall((1 << 20).to_bytes(4, "big"))
        assert flood.recv(1) == b""


def test_create_update_and_delete_scram_users(auth_broker):
    first = auth_broker.user("create", "dora").stdout.strip()
    second = auth_broker.user("create", "dora").stdout.strip()
    assert len(first) == 24 and first != second
    listed = json.loads(auth_broker.user("list", "-o", "json").stdout)
    assert listed == [{"user": "dora", "mechanism": f"SCRAM-SHA-{bits}", "iterations": 8192} for bits in (256, 512)]
    assert auth_broker.command("topic", "list", user="dora", password=first, mechanism="SCRAM-SHA-512").returncode != 0
    assert auth_broker.command("topic", "list", user="dora", password=second, mechanism="SCRAM-SHA-512").returncode == 0
    auth_broker.stop()
    auth_broker.start()
    assert auth_broker.command("topic", "list", user="dora", password=second, mechanism="SCRAM-SHA-256").returncode == 0
    assert auth_broker.user("delete", "dora").returncode == 0
    assert auth_broker.user("delete", "dora").returncode == 3
    assert auth_broker.command("topic", "list", user="dora", password=second, mechanism="SCRAM-SHA-256").returncode != 0


def test_idle_unauthenticated_connection_is_closed(auth_broker):
    host, port = auth_broker.sasl_address.split(":")
    with socket.create_connection((host, int(port))) as silent:
        started = time.monotonic()
        silent.settimeout(60)
        assert silent.recv(1) == b"" and time.monotonic() - started > 5


@pytest.mark.parametrize("settings, reason", [
    ([], "GSSAPI, the default, is not supported"),
    (["sasl.enabled.mechanisms=PLAIN"], "no client could authenticate"),
    (["sasl.enabled.mechanisms=PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_a=b"],
     "must end with a semicolon"),
    (["sasl.enabled.mechanisms=PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config="
      "org.apache.kafka.common.security.scram.ScramLoginModule required;"], "PLAIN requires PlainLoginModule"),
])
def test_invalid_sasl_settings_prevent_startup(tmp_path, settings, reason):
    args = [flag for setting in settings for flag in ("--set", setting)]
    result = run_martlet("broker", "--set", f"log.dirs={tmp_path}", "--set", f"listeners=SASL_PLAINTEXT://127.0.0.1:{free_port()}",
                         *args, check=False, timeout=60)
    assert result.returncode == 1 and reason in result.stderr, result.stderr


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_sasl_settings_can_be_added_after_formatting_storage(tmp_path, mechanism):
    """The test suites of client libraries format storage with a configuration that has no SASL mechanisms, and add the mechanisms
    before starting the broker. The passwords are in a JAAS file.
    """
    ports = [free_port(), free_port()]
    address = f"127.0.0.1:{ports[0]}"
    listeners = f"SASL_PLAINTEXT://{address},CONTROLLER://127.0.0.1:{ports[1]}"
    lines = [
        "process.roles=broker,controller", "node.id=0", f"controller.quorum.bootstrap.servers=127.0.0.1:{ports[1]}",
        f"listeners={listeners}", f"advertised.listeners={listeners}", "inter.broker.listener.name=SASL_PLAINTEXT",
        "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
        f"log.dirs={tmp_path}/data", "num.replica.fetchers=1", "offsets.topic.min.isr=1", "log.cleaner.enable=false",
        "offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "group.initial.rebalance.delay.ms=0"]
    file = tmp_path / "kafka.properties"
    file.write_text("\n".join(lines) + "\n")
    first = ["--add-scram", f"{mechanism}=[name=alice,password=alice-secret]"] if mechanism != "PLAIN" else []
    result = run_martlet("storage", "format", "--standalone", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", file, *first, check=False,
                         timeout=60)
    assert result.returncode == 0 and "the node will not start yet: sasl.enabled.mechanisms" in result.stderr, result
    # The broker does not start without the mechanisms.
    run_martlet("broker", file, code=1, text=False, timeout=60)
    file.write_text("\n".join([
        *lines, f"sasl.enabled.mechanisms={mechanism}", f"sasl.mechanism.inter.broker.protocol={mechanism}",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]))
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    users = ' user_alice="alice-secret"' if mechanism == "PLAIN" else ""
    jaas_file = tmp_path / "jaas.conf"
    jaas_file.write_text(
        f'KafkaServer {{\n    org.apache.kafka.common.security.{module} required username="alice" password="alice-secret"{users};'
        "\n\n};\nClient {};\n")
    log = tmp_path / "log"
    with log.open("w") as output:
        process = subprocess.Popen(
            [str(BINARY), "broker", str(file)], stderr=output,
            env={**os.environ, "KAFKA_OPTS": f"-Djava.security.auth.login.config={jaas_file}", "MARTLET_ADMIN_LISTENER": ""})
    try:
        until(lambda: process.poll() is not None or "RECOVERY to RUNNING" in log.read_text())
        assert process.poll() is None, log.read_text()
        assert log.read_text().count("unknown settings: offsets.topic.min.isr;") == 1
        round_trips(address, Login(mechanism, "alice", "alice-secret"))
    finally:
        process.kill()
        process.wait()


def test_cluster_nodes_authenticate_to_each_other(tmp_path, certificates):  # noqa: F811
    ports = {node: free_port() for node in (1, 2, 3)}
    voters = ",".join(f"{node}@127.0.0.1:{port + 1}" for node, port in ports.items())
    cluster = random_uuid(check=False)
    client = tmp_path / "client.properties"
    client.write_text(f"""\
security.protocol=SASL_SSL
ssl.truststore.location={certificates}/ca.pem
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="admin-secret";
""")

    def martlet(*args, **options):
        addresses = ",".join(f"127.0.0.1:{port}" for port in ports.values())
        return run_martlet(*args, "-b", addresses, env=os.environ | {"MARTLET_CONFIG": str(client)}, text=False, **options).stdout

    nodes = []
    try:
        for node, port in ports.items():
            file = tmp_path / f"{node}.properties"
            file.write_text(f"""\
process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listeners=CLIENTS://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}
listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SASL_SSL
inter.broker.listener.name=CLIENTS
sasl.enabled.mechanisms=SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
sasl.mechanism.controller.protocol=PLAIN
listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \\
    username="admin" password="admin-secret";
listener.name.controller.sasl.enabled.mechanisms=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \\
    username="node" password="node-secret" user_node="node-secret";
ssl.keystore.location={certificates}/broker.pem
ssl.truststore.location={certificates}/ca.pem
log.dirs={tmp_path}/data{node}
default.replication.factor=3
min.insync.replicas=2
""")
            run_martlet("storage", "format", "-t", cluster, "-c", file, "--feature", "kraft.version=0",
                        "--add-scram", "SCRAM-SHA-512=[name=admin,password=admin-secret]", text=False, timeout=None)
            nodes.append(subprocess.Popen([str(BINARY), "broker", str(file)], stderr=open(tmp_path / f"{node}.log", "wb")))
        martlet("cluster", "health", "--wait", "1m")
        martlet("topic", "create", "t", "--partitions", "3")
        martlet("produce", "t", input=b"".join(b"%d\n" % number for number in range(1000)))
        found = martlet("consume", "t", "--offset", "start", "-e", "-f", "%s\\n").split()
        assert sorted(map(int, found)) == list(range(1000))
        assert martlet("cluster", "health") == b""
    finally:
        for process in nodes:
            process.kill()
            process.wait()
