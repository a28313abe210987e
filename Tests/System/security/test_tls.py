"""TLS listeners: client connections, common keystore formats, and connections between the nodes of a cluster."""
import json
import os
import pathlib
import signal
import socket
import ssl
import struct
import subprocess
import time

import cost_fixtures as wire
import pytest
from command_line import random_uuid, run_martlet
from confluent_kafka import Producer
from harness import BINARY, SUPPORT, free_port, until
from tls_fixtures import PASSWORD, certificates, make_tls_broker, openssl, starts  # noqa: F401
from tour_fixtures import run


def test_large_records_round_trip_unchanged(make_tls_broker):
    broker = make_tls_broker()
    text = b"\n".join(os.urandom(50_000).hex().encode() for _ in range(300)) + b"\n"
    assert broker.martlet("produce", "large", input=text).returncode == 0
    result = broker.martlet("consume", "large", "--offset", "start", "-e", "-f", "%s\\n")
    assert result.stdout == text


def test_client_without_a_required_certificate_is_rejected(make_tls_broker, certificates):
    broker = make_tls_broker("ssl.client.auth=required", f"listener.name.ssl.ssl.truststore.location={certificates}/ca.pem")
    refused = broker.martlet("topic", "list", "--timeout", "3s")
    assert refused.returncode == 5 and b"TLS failed" in refused.stderr, refused
    for properties in (
            [f"ssl.keystore.location={certificates}/client.pem"],
            [f"ssl.keystore.location={certificates}/client.p12", f"ssl.keystore.password={PASSWORD}"],
            [f"ssl.certificate.location={certificates}/client.crt", f"ssl.key.location={certificates}/client.key"]):
        result = broker.martlet("topic", "list", properties=properties)
        assert result.returncode == 0, result
    assert "TLS handshake with a client failed" in broker.log.read_text()


def test_client_rejects_an_untrusted_server(make_tls_broker):
    broker = make_tls_broker()
    unknown = run_martlet("topic", "list", "-b", broker.secure, "-X", "security.protocol=SSL", "--timeout", "3s", check=False,
                          text=False, timeout=None)
    assert unknown.returncode == 5 and b"the peer certificate was rejected" in unknown.stderr, unknown
    # Use another address of this machine, which the certificate does not list.
    broker.secure = broker.secure.replace("localhost", "127.0.0.2")
    broker.settings[0] = broker.settings[0].replace("SSL://127.0.0.1", "SSL://0.0.0.0")
    broker.settings.append(f"advertised.listeners=PLAINTEXT://{broker.address},SSL://{broker.secure}")
    broker.stop()
    broker.start()
    wrong = broker.martlet("topic", "list", "--timeout", "3s")
    assert wrong.returncode == 5 and b"IP address mismatch; the certificate is for 127.0.0.1, localhost" in wrong.stderr, wrong
    assert broker.martlet("topic", "list", properties=["ssl.endpoint.identification.algorithm="]).returncode == 0


def test_client_properties_file_is_read(make_tls_broker, tmp_path):
    broker = make_tls_broker()
    file = tmp_path / "client.properties"
    file.write_bytes(f"""\
# made on another system\r
security.protocol=SSL\r
ssl.truststore.type=PEM\r
ssl.truststore.location={broker.trust}\r
key.deserializer=org.apache.kafka.common.serialization.StringDeserializer\r
""".encode("utf-16"))
    for args in (["--command-config", str(file)], []):
        run_martlet("topic", "list", "-b", broker.secure, *args, env=os.environ | {"MARTLET_CONFIG": "" if args else str(file)},
                    text=False, timeout=None)


def test_common_keystore_formats_are_accepted(starts, certificates, tmp_path):
    # Java's keytool writes PKCS#12 regardless of the file name.
    misnamed = tmp_path / "keystore.jks"
    misnamed.write_bytes((certificates / "broker.p12").read_bytes())
    assert starts(f"ssl.keystore.location={misnamed}", f"ssl.keystore.password={PASSWORD}", "ssl.keystore.type=JKS") == "started"
    assert starts(f"ssl.keystore.location={certificates}/broker.pem", "ssl.keystore.type=PEM") == "started"
    # PEM on a single line, as in a properties file.
    chain, key = ((certificates / f"broker.{kind}").read_text().replace("\n", " ") for kind in ("crt", "key"))
    assert starts(f"ssl.keystore.certificate.chain={chain}", f"ssl.keystore.key={key}", "ssl.keystore.type=PEM") == "started"
    openssl(tmp_path, "pkcs8", "-topk8", "-v2", "aes-256-cbc", "-in", certificates / "broker.key", "-passout", "pass:other",
            "-out", "locked.key")
    locked = tmp_path / "locked.pem"
    locked.write_text((certificates / "broker.crt").read_text() + (tmp_path / "locked.key").read_text())
    assert starts(f"ssl.keystore.location={locked}", "ssl.key.password=other") == "started"
    assert "check the password" in starts(f"ssl.keystore.location={locked}", "ssl.key.password=wrong")


def test_unusable_keystore_gives_a_helpful_error(starts, certificates, tmp_path):
    assert "set ssl.keystore.location" in starts()
    assert "no such file or directory" in starts("ssl.keystore.location=/nowhere")
    assert "the password is wrong" in starts(f"ssl.keystore.location={certificates}/broker.p12", "ssl.keystore.password=wrong")
    assert "has no private key" in starts(f"ssl.keystore.location={certificates}/broker.crt")
    (tmp_path / "old.jks").write_bytes(bytes.fromhex("feedfeed00000002"))
    assert "keytool -importkeystore" in starts(f"ssl.keystore.location={tmp_path}/old.jks")
    (tmp_path / "text").write_text("a note")
    assert "neither PEM nor PKCS#12" in starts(f"ssl.keystore.location={tmp_path}/text")
    assert "refers to unknown listener OTHER" in starts("listener.name.other.ssl.client.auth=required")


def test_cluster_nodes_communicate_over_tls(tmp_path, certificates):
    ports = {node: free_port() for node in (1, 2, 3)}
    voters = ",".join(f"{node}@127.0.0.1:{port + 1}" for node, port in ports.items())
    cluster = random_uuid(check=False)
    nodes = {}
    client = tmp_path / "client.properties"
    client.write_text(
        f"security.protocol=SSL\nssl.truststore.location={certificates}/ca.pem\nssl.keystore.location={certificates}/client.pem\n")

    def martlet(*args, **options):
        addresses = ",".join(f"127.0.0.1:{port}" for port in ports.values())
        return run_martlet(*args, "-b", addresses, "--command-config", client, text=False, **options).stdout

    try:
        for node, port in ports.items():
            file = tmp_path / f"{node}.properties"
            file.write_text(f"""\
process.roles=broker,controller
node.id={node}
cluster.id={cluster}
controller.quorum.voters={voters}
controller.listener.names=CONTROLLER
listeners=CLIENTS://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}
listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:SSL
inter.broker.listener.name=CLIENTS
ssl.keystore.location={certificates}/broker.pem
ssl.truststore.location={certificates}/ca.pem
ssl.client.auth=required
log.dirs={tmp_path}/data{node}
default.replication.factor=3
min.insync.replicas=2
""")
            nodes[node] = subprocess.Popen([str(BINARY), "broker", str(file)], stderr=open(tmp_path / f"{node}.log", "wb"))
        martlet("cluster", "health", "--wait", "1m")
        martlet("topic", "create", "t", "--partitions", "3")
        martlet("produce", "t", input=b"".join(b"%d\n" % number for number in range(1000)))
        topic, = json.loads(martlet("topic", "describe", "t", "-o", "json"))
        leader = topic["partitions"][0]["leader"]
        nodes[leader].kill()
        martlet("produce", "t", input=b"".join(b"%d\n" % number for number in range(1000, 2000)))
        found = martlet("consume", "t", "--offset", "start", "-e", "-f", "%s\\n").split()
        assert sorted(map(int, found)) == list(range(2000))
    finally:
        for process in nodes.values():
            process.kill()
            process.wait()


@pytest.mark.parametrize("page, expected", [
    ("tls", ["hello\nhello\n", "rejected without a certificate"]),
    ("authentication", ["alice"]),
    ("authorization", ["one apple", "denied, as expected"])])
def test_every_command_in_the_security_docs_runs(tmp_path, page, expected):
    result = run("security", tmp_path, "", tmp_path, page=f"Docs/operations/{page}.md",
               before="unset MARTLET_BROKERS; export XDG_CONFIG_HOME=$PWD/config\n"
                      "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT")
    assert all(text in result.stdout for text in expected), result.stdout


def test_every_command_for_a_secured_cluster_runs(tmp_path):
    result = run("nodes", tmp_path, "", tmp_path, page="Docs/operations/security.md",
               before="unset MARTLET_BROKERS MARTLET_CONFIG; export XDG_CONFIG_HOME=$PWD/config\n"
                      "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT")
    assert "two pears" in result.stdout and "not allowed" in result.stdout


def test_certificates_are_reloaded_without_interrupting_clients(make_tls_broker, certificates, tmp_path):
    broker = make_tls_broker()
    own = tmp_path / "own.pem"
    own.write_bytes((certificates / "broker.pem").read_bytes())
    broker.stop()
    broker.settings.append(f"ssl.keystore.location={own}")
    broker.start()

    def served_common_name():
        with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
            context = ssl.create_default_context(cafile=broker.trust)
            with context.wrap_socket(plain, server_hostname="localhost") as secure:
                return dict(part[0] for part in secure.getpeercert()["subject"])["commonName"]

    assert served_common_name() == "broker"
    producer = Producer({"bootstrap.servers": broker.secure, "security.protocol": "SSL", "ssl.ca.location": broker.trust})
    errors = []
    own.write_bytes((certificates / "client.pem").read_bytes())
    broker.process.send_signal(signal.SIGHUP)

    def is_replaced():
        producer.produce("t", b"x", on_delivery=lambda error, _: error and errors.append(error))
        producer.poll(0)
        return served_common_name() == "client"

    until(is_replaced)
    own.write_text("nothing")
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: "the previous ones remain in use" in broker.log.read_text())
    assert served_common_name() == "client"
    assert producer.flush(60) == 0 and not errors


@pytest.mark.parametrize("protocol", ["SSL", "SASL_SSL"])
def test_idle_or_flooding_connections_are_closed_before_authentication(make_tls_broker, protocol):
    broker = make_tls_broker(
        f"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:{protocol}", "sasl.enabled.mechanisms=PLAIN",
        'listener.name.ssl.plain.sasl.jaas.config=PlainLoginModule required user_a="b";')
    context = ssl.create_default_context(cafile=broker.trust)

    def connect():
        return socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1])), timeout=60)

    def is_closed(connection):
        try:
            while connection.recv(10_000):
                pass
        except ConnectionError:
            pass
        return True

    started = time.monotonic()
    silent, half = connect(), connect()
    # Send the first bytes of a handshake, and never finish it.
    half.sendall(bytes.fromhex("160301020001"))
    logged_in = context.wrap_socket(connect(), server_hostname="localhost")
    # Non-TLS data closes the connection immediately.
    with connect() as foreign:
        foreign.settimeout(5)
        try:
            foreign.sendall(b"GET / HTTP/1.1\r\n\r\n" * 50_000)
        except ConnectionError:
            pass
        assert is_closed(foreign)
    if protocol == "SASL_SSL":
        with context.wrap_socket(connect(), server_hostname="localhost") as flood:
            flood.settimeout(5)
            flood.sendall((1 << 20).to_bytes(4, "big"))
            assert is_closed(flood)
    waiting = [silent, half] + ([logged_in] if protocol == "SASL_SSL" else [])
    assert all(is_closed(connection) for connection in waiting) and time.monotonic() - started > 5
    if protocol == "SSL":
        # A connection that needs no SASL authentication may stay idle.
        logged_in.sendall(bytes.fromhex("0000000a" "0012" "0000" "00000007" "0000"))
        assert logged_in.recv(8)[4:] == bytes.fromhex("00000007")
    for connection in (silent, half, logged_in):
        connection.close()


class KeyUpdateClient:
    """A TLS 1.3 client that can request a key update, as Java does after every 128 GB."""

    def __init__(self, address, trust, cipher):
        self.process = subprocess.Popen(
            ["stdbuf", "-o0", "openssl", "s_client", "-connect", address, "-CAfile", trust, "-tls1_3", "-ciphersuites", cipher],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)
        self.read_until(self.process.stdout, b"read R BLOCK")

    @staticmethod
    def read_until(stream, text):
        shown = b""
        while text not in shown:
            chunk = stream.read(1 << 20)
            assert chunk, shown[-2000:]
            shown += chunk

    def request(self, key, version, body, expected):
        self.process.stdin.write(wire.data(struct.pack(">hhih", key, version, 7, 0) + body))
        self.read_until(self.process.stdout, expected)

    def run_steps(self, steps, value):
        """Runs the space-separated steps. `value` is the last record in the topic "long"."""
        partition = wire.array(wire.text("long") + wire.array(struct.pack(">iqi", 0, 0, 1 << 22)))
        try:
            for step in steps.split():
                if step == "key":
                    self.process.stdin.write(b"K\n")
                    self.read_until(self.process.stderr, b"KEYUPDATE")
                elif step == "versions":
                    self.request(18, 0, b"", bytes.fromhex("000000070000"))
                else:
                    self.request(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 22, 0) + partition, value)
        finally:
            self.process.kill()
            self.process.wait()


def kernel_sessions():
    """Returns the number of kernel TLS (kTLS) transmit sessions so far, or None if the kernel does not support kTLS."""
    counts = pathlib.Path("/proc/net/tls_stat")
    return int(dict(line.split() for line in counts.read_text().splitlines())["TlsTxSw"]) if counts.exists() else None


def test_large_responses_and_key_updates_work_with_or_without_kernel_tls(make_tls_broker):
    broker = make_tls_broker()
    value, before = os.urandom(200_000).hex().encode(), kernel_sessions()
    assert broker.martlet("produce", "long", input=(b"x" * 400_000 + b"\n") * 4 + value + b"\n").returncode == 0
    ciphers = ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"]
    for cipher in ciphers:
        for steps in ["versions fetch versions key versions fetch", "key versions fetch key versions fetch"]:
            KeyUpdateClient(broker.secure, broker.trust, cipher).run_steps(steps, value)
    assert before is None or kernel_sessions() >= before + len(ciphers)


def test_openssl_is_not_cleaned_up_at_exit_while_event_loops_use_it(make_tls_broker, tmp_path):
    shim = tmp_path / "exit_handlers.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", shim, SUPPORT / "exit_handlers.c"], check=True)
    environment = os.environ | {"LD_PRELOAD": str(shim)}
    assert b"libcrypto" in subprocess.run(["openssl", "ciphers"], env=environment, capture_output=True).stderr
    secured = make_tls_broker()
    result = secured.martlet("topic", "list", env=environment)
    assert result.returncode == 0 and b"libcrypto" not in result.stderr
    # libcurl may be the first to load OpenSSL.
    issuer = (f"token.endpoint.url=http://127.0.0.1:{free_port()}", "client.id=a", "client.secret=b")
    login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", *(f"sasl.oauthbearer.{each}" for each in issuer)]
    result = run_martlet("topic", "list", "-b", secured.address, "--timeout", "1s",
                         *(flag for each in login for flag in ("-X", each)), check=False, env=environment, text=False, timeout=60)
    assert b"cannot obtain an OAuth token" in result.stderr and b"libcrypto" not in result.stderr
