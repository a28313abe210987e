"""The OpenWire listener's settings, TLS, connection limits and diagnostics. These tests need no JMS client."""
import json
import re
import shutil
import signal
import socket
import ssl

import pytest
from admin_listener import SETTING, admin_port, send_request
from command_line import run_martlet
from harness import free_port, until
from management import Api
from tls_fixtures import certificates  # noqa: F401

KEY = "martlet.openwire.listeners"


@pytest.fixture
def start(make_broker):
    """Starts a broker without AMQP listeners, and with an OpenWire listener on `openwire_port`."""
    def make(*settings, address="tcp://127.0.0.1"):
        port = free_port()
        broker = make_broker("martlet.amqp.listeners=", SETTING, f"{KEY}={address}:{port}", *settings)
        broker.openwire_port = port
        until(lambda: "service=openwire" in broker.log.read_text())
        return broker
    return make


def doctor(broker, *options):
    result = run_martlet("doctor", "-o", "json", "-b", broker.address, *options, check=False, text=False)
    return json.loads(result.stdout)


def openwire_ports(broker):
    return [port for port in doctor(broker, "--ports") if port["service"] == "openwire"]


def failed_start(directory, *settings):
    options = [word for setting in (f"log.dirs={directory}", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}", *settings)
               for word in ("--set", setting)]
    result = run_martlet("broker", *options, check=False, timeout=60)
    assert result.returncode != 0
    return result.stderr


def connection_count(broker, listener):
    metrics = send_request(admin_port(broker), "/metrics")[2].decode()
    found = re.search(rf'^martlet_listener_connections{{.*listener="{listener}".*}} (\d+)', metrics, re.MULTILINE)
    return int(found[1]) if found else 0


def connect(broker):
    return socket.create_connection(("127.0.0.1", broker.openwire_port), timeout=60)


def tls_connect(broker, directory, identity=None):
    context = ssl.create_default_context(cafile=directory / "ca.pem")
    context.verify_flags = ssl.VERIFY_DEFAULT
    # With TLS 1.3, a client learns only after its handshake that the server has rejected its certificate.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    if identity:
        context.load_cert_chain(directory / identity)
    return context.wrap_socket(connect(broker), server_hostname="localhost")


def test_the_listener_is_off_by_default(broker):
    assert doctor(broker, "--ports") and not openwire_ports(broker)


@pytest.mark.parametrize("settings, explanation", [
    ([f"{KEY}=61616"], "such as tcp://127.0.0.1:61616"),
    ([f"{KEY}=tcp://127.0.0.1:70000"], "is not tcp://HOST:PORT or ssl://HOST:PORT"),
    ([f"{KEY}=tcp://127.0.0.1:0,stomp://127.0.0.1:0"], "'stomp://127.0.0.1:0' is not"),
    ([f"{KEY}=tcp://127.0.0.1:0?maximumConnections=1000"], "remove the options and use tcp://127.0.0.1:0"),
    ([f"{KEY}=nio+ssl://127.0.0.1:0"], "use ssl://127.0.0.1:0"),
    ([f'{KEY}="tcp://127.0.0.1:0"'], "quotes are treated as part of the value"),
    ([f"{KEY}=ssl://127.0.0.1:0"], "cannot configure TLS on listener OPENWIRES"),
    ([f"{KEY}=tcp://127.0.0.1:0", "listener.name.openwire.ssl.client.auth=required"],
     "set listener.name.openwires.ssl.client.auth"),
    ([f"{KEY}=tcp://127.0.0.1:0", "listener.name.openwires.ssl.client.auth=required"], "unknown listener OPENWIRES"),
    ([f"{KEY}=tcp://127.0.0.1:0", "listeners=OPENWIRE://127.0.0.1:0", "listener.security.protocol.map=OPENWIRE:PLAINTEXT"],
     "needs the listener name OPENWIRE")])
def test_invalid_settings_are_explained(tmp_path, settings, explanation):
    assert explanation in failed_start(tmp_path / "data", *settings)


def test_a_port_in_use_fails_the_start_before_the_disk_is_changed(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        assert f"tcp://{address} ({KEY})" in failed_start(tmp_path / "data", f"{KEY}=tcp://{address}")
    assert not (tmp_path / "data/meta.properties").exists()


def test_the_port_is_reported_by_the_log_doctor_and_the_health_checks(start):
    api = Api(free_port())
    broker = start(f"martlet.management.listener=http://127.0.0.1:{api.port}")
    address = f"127.0.0.1:{broker.openwire_port}"
    assert f"serving OpenWire listener=tcp://{address}" in broker.log.read_text()
    port, = openwire_ports(broker)
    assert (port["address"], port["local"], port["tls"]) == (address, True, False)
    assert port["access"] == "AMQP users, including guest on this machine; clients without a user are guest"
    assert not {"anonymous-openwire", "plaintext-passwords"} & {finding["kind"] for finding in doctor(broker)}
    status = json.loads(send_request(admin_port(broker), "/healthz/amqp")[2])
    assert {"protocol": "openwire", "port": broker.openwire_port} in status["listeners"]
    assert api("GET", "health/checks/protocol-listener/openwire")["status"] == "ok"


def test_the_port_opens_after_the_startup_definitions(start, tmp_path):
    (tmp_path / "definitions.json").write_text(json.dumps({"users": [{"name": "shop", "password": "secret", "tags": []}]}))
    broker = start(f"martlet.amqp.definitions={tmp_path / 'definitions.json'}")
    log = broker.log.read_text()
    assert log.index("loaded the AMQP definitions") < log.index("serving OpenWire")
    assert openwire_ports(broker)[0]["access"] == "AMQP users"


@pytest.mark.parametrize("password, expected", [
    ("guest", {"anonymous-openwire": True, "plaintext-passwords": False}), ("secret", {"plaintext-passwords": False})])
def test_doctor_reports_remote_access_without_a_password_or_encryption(start, password, expected):
    broker = start("martlet.amqp.guest.remote=true", f"martlet.amqp.default.password={password}", address="tcp://")
    findings = [finding for finding in doctor(broker) if "OpenWire" in finding["text"]]
    assert {finding["kind"]: finding["risk"] for finding in findings} == expected
    assert all(f":{broker.openwire_port} on broker" in finding["text"] for finding in findings)


def test_connections_are_counted_and_limited_per_listener(start):
    broker = start("listener.name.openwire.max.connections=2")
    with connect(broker), connect(broker):
        until(lambda: connection_count(broker, "OPENWIRE") == 2)
        with connect(broker) as excess:
            assert excess.recv(1) == b""
        assert re.search("exceeded max.connections.*listener=OPENWIRE", broker.log.read_text())
        assert openwire_ports(broker), "Kafka clients are not affected"
    until(lambda: connection_count(broker, "OPENWIRE") == 0)


def test_required_client_certificates_are_checked_and_secure_the_node(start, certificates):  # noqa: F811
    broker = start(f"ssl.keystore.location={certificates}/broker.pem", f"ssl.truststore.location={certificates}/ca.pem",
                   "listener.name.openwires.ssl.client.auth=required", address="ssl://127.0.0.1")
    with pytest.raises(OSError):
        tls_connect(broker, certificates)
    with tls_connect(broker, certificates, identity="client.pem"):
        until(lambda: connection_count(broker, "OPENWIRES") == 1)
    port, = openwire_ports(broker)
    assert (port["tls"], port["access"]) == (True, "AMQP users with a client certificate")


def test_a_replaced_certificate_is_served_without_a_restart(start, certificates, tmp_path):  # noqa: F811
    keystore = shutil.copy(certificates / "broker.pem", tmp_path / "keystore.pem")
    broker = start(f"listener.name.openwires.ssl.keystore.location={keystore}", address="ssl://127.0.0.1")

    def served_name():
        with tls_connect(broker, certificates) as link:
            return link.getpeercert()["subject"][0][0][1]
    assert served_name() == "broker"
    shutil.copy(certificates / "client.pem", keystore)
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: served_name() == "client")
