"""Nodes pick up changed key, certificate and trust files without a command, and reject unusable ones."""
import json
import re
import signal
import socket
import ssl
import subprocess

import pytest
from admin_listener import SETTING, admin_port, send_request
from clusters import cluster, make_node  # noqa: F401
from command_line import martlet, run_martlet
from confluent_kafka import Producer
from console_fixtures import port as console_port, post
from harness import BINARY, free_port, until
from tls_fixtures import PASSWORD, certificates, make_tls_broker, openssl, sign  # noqa: F401

OFTEN = "martlet.ssl.reload.interval.ms=50"
KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]


class Authority:
    """A root CA, or an intermediate CA if it has a parent."""

    def __init__(self, directory, parent=None):
        directory.mkdir()
        self.directory = directory
        signer = ["-CA", parent.directory / "ca.pem", "-CAkey", parent.directory / "ca.key"] if parent else []
        openssl(directory, "req", "-x509", *KEY, "-days", 400, "-subj", f"/CN={directory.name}", *signer,
                "-keyout", "ca.key", "-out", "ca.pem")
        self.pem = (directory / "ca.pem").read_text()

    def issue(self, name, days=90):
        """Returns a certificate and its key as PEM text."""
        sign(self.directory, self.directory, name, f"/CN={name}", days=days)
        return (self.directory / f"{name}.crt").read_text(), (self.directory / f"{name}.key").read_text()


class Secret:
    """A directory that is updated as the kubelet updates a Secret volume: by swapping the `..data` symlink."""

    def __init__(self, directory, **files):
        self.directory = directory
        self.files = {}
        self.generation = 0
        self.update(**files)
        for name in files:
            (directory / name).symlink_to(f"..data/{name}")

    def update(self, **files):
        self.files |= files
        self.generation += 1
        (self.directory / f"..{self.generation}").mkdir(parents=True)
        for name, text in self.files.items():
            (self.directory / f"..{self.generation}" / name).write_text(text)
        (self.directory / "..data_tmp").symlink_to(f"..{self.generation}")
        (self.directory / "..data_tmp").rename(self.directory / "..data")


def served(port, identity=None):
    """Returns the certificate that a new connection gets, as PEM text."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if identity:
        context.load_cert_chain(identity)
    with socket.create_connection(("127.0.0.1", port), timeout=60) as plain, context.wrap_socket(plain) as secure:
        return ssl.DER_cert_to_PEM_cert(secure.getpeercert(binary_form=True))


def rejections(node):
    return re.findall(r'the previous ones remain in use listener=(\w+) reason="(.*)"', node.log.read_text())


@pytest.fixture
def root(tmp_path):
    return Authority(tmp_path / "root")


@pytest.fixture
def start(make_tls_broker):  # noqa: F811
    """Returns a function that starts a broker with a plaintext listener, and a TLS listener on `tls_port`."""
    def start_broker(keystore, *settings):
        broker = make_tls_broker(f"ssl.keystore.location={keystore}", OFTEN, SETTING, *settings)
        broker.tls_port = int(broker.secure.split(":")[1])
        until(lambda: "to RUNNING" in broker.log.read_text())
        return broker
    return start_broker


def warnings(broker):
    health = run_martlet("cluster", "health", "-b", broker.address, "-o", "json")
    return [each["kind"] for each in json.loads(health.stdout)["warnings"]]


def test_every_listener_follows_a_symlink_swap(start, root, tmp_path):
    secret = Secret(tmp_path / "secret", keystore="".join(root.issue("first", days=8)))
    amqp, openwire, admin, management = (free_port() for _ in range(4))
    broker = start(
        secret.directory / "keystore", f"martlet.amqp.listeners=AMQPS://127.0.0.1:{amqp}",
        f"martlet.openwire.listeners=ssl://127.0.0.1:{openwire}", f"martlet.admin.listener=https://127.0.0.1:{admin}",
        f"martlet.management.listener=https://127.0.0.1:{management}")
    assert set(warnings(broker)) == {"old-certificate"}
    certificate, key = root.issue("second")
    secret.update(keystore=certificate + key)
    until(lambda: {served(port) for port in (broker.tls_port, amqp, openwire, admin, management)} == {certificate}, 60)
    assert warnings(broker) == [] and rejections(broker) == []
    secret.update(keystore="".join(root.issue("third", days=4)))
    until(lambda: "listener SSL expires in 3 days" in broker.log.read_text(), 60)


def test_unusable_files_are_reported_and_the_previous_ones_stay_in_use(start, root, tmp_path):
    middle = Authority(tmp_path / "middle", parent=root)
    first, first_key = middle.issue("first")
    second, key = middle.issue("second")
    expired, expired_key = middle.issue("expired", days=0)
    third, third_key = Authority(tmp_path / "other", parent=root).issue("third")
    (tmp_path / "rekeyed").mkdir()
    rekeyed, rekeyed_key = Authority(tmp_path / "rekeyed" / "middle", parent=root).issue("rekeyed")
    elsewhere = sign(middle.directory, middle.directory, "elsewhere", "/CN=elsewhere", names="DNS:mq.example.com").read_text()
    whole = key + second + middle.pem
    trusted = root.pem + middle.pem
    secret = Secret(tmp_path / "secret", keystore=first_key + first + middle.pem, truststore=root.pem)
    broker = start(secret.directory / "keystore", f"ssl.truststore.location={secret.directory}/truststore")
    admin = admin_port(broker)
    cases = [
        (first_key + second + middle.pem, trusted, "key values mismatch"),
        (whole[:-200], trusted, "keystore is incomplete: a PEM block is truncated or damaged"),
        (key + second, trusted, "it lacks the intermediate CA certificate CN=middle"),
        (key + second + "-----BE", trusted, "keystore is incomplete: a PEM block is truncated or damaged"),
        (whole, trusted[:-200], "truststore is incomplete: a PEM block is truncated or damaged"),
        ("", trusted, "is neither PEM nor PKCS#12"),
        (whole, root.pem + middle.pem[:100] + middle.pem[-100:], "truststore is incomplete: a PEM block is truncated or damaged"),
        (expired_key + expired + middle.pem, trusted, "the certificate has expired"),
        (third_key + third, trusted, "it lacks the CA certificate that signed its certificate"),
        (rekeyed_key + rekeyed + middle.pem, trusted, "its certificates do not form a valid chain"),
        (third_key + third + middle.pem, trusted, "it lacks the CA certificate that signed its certificate"),
        (elsewhere + middle.pem, trusted, "is not valid for 127.0.0.1, which this node advertises"),
    ]
    for count, (keystore, truststore, reason) in enumerate(cases, 1):
        secret.update(keystore=keystore, truststore=truststore)
        until(lambda: len(rejections(broker)) >= count, 60)  # noqa: B023
        assert rejections(broker)[-1][1].endswith(reason) and served(broker.tls_port) == first
    assert warnings(broker) == ["rejected-certificate"]
    assert b'martlet_certificate_reload_failed{listener="SSL"} 1\n' in send_request(admin, "/metrics")[2]
    status, _, text = send_request(admin, "/healthz/ready")
    assert status == 200 and b"the changed TLS files of listener SSL are unusable" in text
    # Each problem is logged once, although the node keeps checking.
    assert len(rejections(broker)) == len(cases)

    secret.update(keystore=whole, truststore=f"# Each begins with -----BEGIN CERTIFICATE-----\n{trusted}-----\n")
    until(lambda: served(broker.tls_port) == second, 60)
    assert warnings(broker) == []
    assert b'martlet_certificate_reload_failed{listener="SSL"} 0\n' in send_request(admin, "/metrics")[2]


def test_a_pkcs12_keystore_named_by_a_dynamic_setting_is_watched(start, root, tmp_path):
    def export(password=PASSWORD):
        certificate, _ = root.issue("broker")
        openssl(root.directory, "pkcs12", "-export", "-in", "broker.pem", "-passout", f"pass:{password}", "-out", "next.p12")
        (root.directory / "next.p12").rename(tmp_path / "dynamic.p12")
        return certificate

    (tmp_path / "static.pem").write_text("".join(root.issue("broker")))
    broker = start(tmp_path / "static.pem")
    first = export()
    martlet(broker, "cluster", "set", "--node", 1, f"listener.name.ssl.ssl.keystore.location={tmp_path}/dynamic.p12")
    until(lambda: served(broker.tls_port) == first, 60)
    second = export()
    until(lambda: served(broker.tls_port) == second, 60)
    export("another")
    until(lambda: rejections(broker), 60)
    assert rejections(broker)[0][1].endswith("the password is wrong") and served(broker.tls_port) == second


def test_sighup_accepts_a_deliberately_shortened_chain(start, root, tmp_path):
    middle = Authority(tmp_path / "middle", parent=root)
    secret = Secret(tmp_path / "secret", keystore="".join(middle.issue("first")) + middle.pem)
    broker = start(secret.directory / "keystore")
    certificate, key = middle.issue("second")
    secret.update(keystore=certificate + key)
    until(lambda: rejections(broker), 60)
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: served(broker.tls_port) == certificate, 60)
    assert warnings(broker) == []


def test_the_console_connects_with_the_renewed_certificate(start, root, tmp_path):
    """Without a truststore, the console trusts only the certificate that the listener currently uses."""
    secret = Secret(tmp_path / "secret", keystore="".join(root.issue("first")))
    broker = start(secret.directory / "keystore", "martlet.console.listener=SSL")
    port = console_port(broker)
    assert b"Broker 1" in send_request(port, "/console/brokers")[2]
    certificate, key = root.issue("second")
    secret.update(keystore=certificate + key)
    until(lambda: served(broker.tls_port) == certificate, 60)

    def connections():
        page = send_request(port, "/console/clients?q=martlet-console")[2].decode()
        return set(re.findall(r'name="number" value="(\d+)"', page))

    old = connections()
    assert old
    for number in old:
        post(broker, "clients", action="close", confirmed=1, broker=1, number=number)
    until(lambda: connections() - old, 60)


def test_three_nodes_change_their_ca_under_load_without_a_failed_write(make_node, root, tmp_path):  # noqa: F811
    """Three brokers and a dedicated controller use mutual TLS. Their certificates arrive before the CA that signed them."""
    successor = Authority(tmp_path / "successor")
    controller_port = free_port()
    controller = make_node(process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{controller_port}")
    brokers = [make_node(inter_broker_listener_name="SSL") for _ in range(3)]
    nodes = [controller, *brokers]
    for node in brokers:
        node.settings |= {"listeners": f"SSL://{node.address}", "martlet.amqp.listeners": ""}
    for node in nodes:
        node.port = controller_port if node is controller else int(node.address.split(":")[1])
        node.secret = Secret(tmp_path / f"secret{node.number}", keystore="".join(root.issue("node")), truststore=root.pem)
        node.settings |= dict([OFTEN.split("=")]) | {
            "controller.quorum.voters": f"1@127.0.0.1:{controller_port}", "martlet.admin.listener": "",
            "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL", "ssl.client.auth": "required",
            "ssl.keystore.location": node.secret.directory / "keystore",
            "ssl.truststore.location": node.secret.directory / "truststore"}
        node.start()
    (tmp_path / "both.pem").write_text(root.pem + successor.pem)

    def client(authority):
        authority.issue("client")
        return {"bootstrap.servers": ",".join(node.address for node in brokers), "security.protocol": "SSL",
                "ssl.ca.location": str(tmp_path / "both.pem"), "ssl.certificate.location": str(authority.directory / "client.crt"),
                "ssl.key.location": str(authority.directory / "client.key")}

    def run(properties, *args):
        return run_martlet(*args, *(flag for name, value in properties.items() for flag in ("-X", f"{name}={value}"))).stdout

    before = client(root)
    run(before, "cluster", "health", "--wait", "1m", "--brokers", 3)
    run(before, "topic", "create", "t", "--partitions", 3, "--replication-factor", 3, "-c", "min.insync.replicas=2")
    producer = Producer(before | {"acks": "all", "enable.idempotence": True})
    sent, outcomes = [], []

    def write_until(condition):
        def step():
            for _ in range(30):
                producer.produce("t", str(len(sent)), partition=len(sent) % 3, on_delivery=lambda error, _: outcomes.append(error))
                sent.append(len(sent))
            assert producer.flush(60) == 0
            return condition()
        until(step, 60)

    write_until(lambda: True)
    renewed = {node: successor.issue("node") for node in nodes}
    for node in nodes:
        node.secret.update(keystore="".join(renewed[node]))
    write_until(lambda: all(len(rejections(node)) == (1 if node is controller else 2) for node in nodes))
    assert all("nodes could not connect to each other" in reason for node in nodes for _, reason in rejections(node))
    for node in nodes:
        node.secret.update(truststore=root.pem + successor.pem)
    write_until(lambda: all(served(node.port, root.directory / "client.pem") == renewed[node][0] for node in nodes))

    def reloads(node):
        return node.log.read_text().count("reloaded the certificates")

    write_until(lambda: [reloads(node) for node in nodes] == [1, 2, 2, 2])
    for node in nodes:
        node.secret.update(truststore=successor.pem)
    write_until(lambda: [reloads(node) for node in nodes] == [2, 4, 4, 4])
    assert outcomes == [None] * len(sent)

    # The nodes now trust only the new CA, so these new connections between them need the new files on both sides.
    after = client(successor)
    run(after, "topic", "create", "u", "--partitions", 3, "--replication-factor", 3)
    listed = json.loads(run(after, "cluster", "nodes", "--all", "-o", "json"))
    assert [row["software"] for row in listed] == ["martlet"] * 4
    assert sorted(map(int, run(after, "consume", "t", "--offset", "start", "-e", "-f", "%s\\n").split())) == sent
    with pytest.raises(AssertionError):
        run(before, "topic", "list", "--timeout", "1s")


@pytest.mark.parametrize("settings, problem", [
    (["ssl.cipher.suites=TLS_AES_256_GCM_SHA385"], "'TLS_AES_256_GCM_SHA385' is unknown"),
    (["ssl.principal.mapping.rules=RULE:^CN=(.*$/$1/"], "ssl.principal.mapping.rules"),
    (["ssl.keystore.location="], "a TLS listener needs a certificate"),
    (["martlet.admin.listener=http://0.0.0.0:9093"], "martlet.admin.listener: port 9093 is also in listeners")])
def test_config_check_finds_listener_problems_without_the_files(settings, problem):
    command = [BINARY, "config", "check", "--set=listeners=SSL://127.0.0.1:9093", "--set=inter.broker.listener.name=SSL",
               "--set=ssl.keystore.location=/absent.pem"]
    assert subprocess.run(command, capture_output=True).returncode == 0
    result = subprocess.run(command + [f"--set={setting}" for setting in settings], capture_output=True, text=True)
    assert result.returncode == 1 and problem in result.stderr


def test_a_node_keeps_the_certificate_that_makes_it_a_super_user(make_node, root, tmp_path):  # noqa: F811
    secret = Secret(tmp_path / "secret", keystore="".join(root.issue("node")), truststore=root.pem)
    # The files are checked although the controller never starts.
    node = make_node(controller_quorum_voters=f"2@127.0.0.1:{free_port()}")
    node.settings |= dict([OFTEN.split("=")]) | {
        "listener.security.protocol.map": "PLAINTEXT:SSL,CONTROLLER:SSL", "inter.broker.listener.name": "PLAINTEXT",
        "ssl.keystore.location": secret.directory / "keystore", "ssl.truststore.location": secret.directory / "truststore",
        "ssl.client.auth": "required", "super.users": "User:CN=node",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    node.start()
    until(lambda: "waiting for an active controller" in node.log.read_text(), 60)
    secret.update(keystore="".join(root.issue("renamed")))
    until(lambda: any("CN=renamed is not in super.users" in reason for _, reason in rejections(node)), 60)
