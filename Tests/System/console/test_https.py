"""HTTPS on the admin and management listeners, and their use behind a proxy that terminates TLS."""
import base64
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl
import subprocess

import pytest
from command_line import martlet, run_martlet
from harness import BINARY, free_port, until
from tls_fixtures import certificates, sign  # noqa: F401

GUEST = {"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}


def send(port, path, headers=None, body=None, method=None, tls=None):
    """Returns the response's status, headers and body."""
    connection = (http.client.HTTPSConnection("localhost", port, timeout=60, context=tls) if tls
                  else http.client.HTTPConnection("127.0.0.1", port, timeout=60))
    try:
        connection.request(method or ("GET" if body is None else "POST"), path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.headers, response.read().decode()
    finally:
        connection.close()


@pytest.fixture
def make_node(make_broker):
    def make(scheme, *settings):
        admin, management = free_port(), free_port()
        broker = make_broker(
            f"martlet.admin.listener={scheme}://127.0.0.1:{admin}", f"martlet.management.listener={scheme}://127.0.0.1:{management}",
            f"martlet.amqp.listeners=AMQP://127.0.0.1:{free_port()}", *settings)
        broker.admin, broker.management = admin, management
        until(lambda: "to RUNNING" in broker.log.read_text(), 60)
        return broker
    return make


@pytest.fixture
def node(make_node, certificates, tmp_path):  # noqa: F811
    shutil.copy(certificates / "broker.pem", tmp_path / "keystore.pem")
    broker = make_node("https", f"ssl.keystore.location={tmp_path}/keystore.pem")
    broker.tls = ssl.create_default_context(cafile=certificates / "ca.pem")
    broker.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return broker


def open_tls(node, port):
    return node.tls.wrap_socket(
        socket.create_connection(("127.0.0.1", port), timeout=60), server_hostname="localhost", suppress_ragged_eofs=False)


def log_in(port, headers, user="guest", tls=None):
    return send(port, "/console/login", headers, f"user={user}&password={user}", tls=tls)


def test_metrics_console_and_management_api(node):
    assert 'martlet_certificate_remaining_days{listener="HTTPS"}' in send(node.admin, "/metrics", tls=node.tls)[2]
    assert send(node.admin, "/console/", tls=node.tls)[0] == 200
    overview = json.loads(send(node.management, "/api/overview", GUEST, tls=node.tls)[2])
    assert {each["protocol"] for each in overview["listeners"]} == {"amqp", "https"}
    status, headers, _ = log_in(node.management, {"Sec-Fetch-Site": "same-origin"}, tls=node.tls)
    assert status == 303 and "; Secure" in headers["Set-Cookie"]
    assert f"console=https://127.0.0.1:{node.admin}/console/" in node.log.read_text()
    # The response ends with close_notify; without it, this read would raise an error.
    with open_tls(node, node.admin) as connection:
        connection.sendall(b"GET /healthz/live HTTP/1.0\r\n\r\n")
        assert connection.makefile("rb").read().endswith(b"live\n")
    node.stop()


def test_large_bodies_and_the_size_limit(node):
    def api(path, body, method=None):
        return send(node.management, f"/api/{path}", GUEST, json.dumps(body), method, node.tls)

    payload = os.urandom(1_500_000).hex()
    assert api("queues/%2f/big", {"durable": True}, "PUT")[0] == 201
    message = {"routing_key": "big", "payload": payload, "payload_encoding": "string", "properties": {}}
    assert api("exchanges/%2f/amq.default/publish", message)[0] == 200
    found = until(lambda: json.loads(api("queues/%2f/big/get", {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"})[2]))
    assert found[0]["payload"] == payload
    assert api("exchanges/%2f/amq.default/publish", message | {"payload": payload * 2})[0] == 413


def test_failed_and_abandoned_connections_are_released(node):
    def sockets():
        return len(os.listdir(f"/proc/{node.process.pid}/fd"))

    before = sockets()
    socket.create_connection(("127.0.0.1", node.admin)).close()
    with pytest.raises((OSError, http.client.HTTPException)):
        send(node.admin, "/metrics")
    for request in b"", b"GET /metr", b"GET /metrics HTTP/1.0\r\n\r\n", b"POST / HTTP/1.1\r\nContent-Length: 9999999\r\n\r\nx":
        with open_tls(node, node.admin) as connection:
            connection.sendall(request)
    until(lambda: 'handshake with a client failed listener=HTTPS reason="http request"' in node.log.read_text(), 60)
    # Clients that never start a handshake cannot keep probes out.
    silent = [socket.create_connection(("127.0.0.1", node.admin)) for _ in range(70)]
    assert 'martlet_failed_handshakes_total{listener="HTTPS"} 1\n' in send(node.admin, "/metrics", tls=node.tls)[2]
    for connection in silent:
        connection.close()
    until(lambda: sockets() <= before, 60, "the listener has leaked sockets")


def test_certificates_are_reloaded(node, certificates, tmp_path):  # noqa: F811
    def served(port):
        with open_tls(node, port) as connection:
            return connection.getpeercert(binary_form=True)

    def issue(name):
        keystore = sign(tmp_path, certificates, name, "/CN=broker/OU=ops")
        return keystore, ssl.PEM_cert_to_DER_cert((tmp_path / f"{name}.crt").read_text())

    keystore, certificate = issue("second")
    shutil.copy(keystore, tmp_path / "keystore.pem")
    node.process.send_signal(signal.SIGHUP)
    until(lambda: served(node.admin) == served(node.management) == certificate, 60)
    keystore, certificate = issue("third")
    martlet(node, "cluster", "set", "--node", 1, f"listener.name.https.ssl.keystore.location={keystore}")
    until(lambda: served(node.admin) == certificate, 60)


def test_health_commands_and_doctor(make_node, certificates, tmp_path):  # noqa: F811
    node = make_node("https", f"ssl.keystore.location={certificates}/broker.pem", "ssl.client.auth=required")
    url = f"https://127.0.0.1:{node.admin}"
    assert run_martlet("cluster", "health", "--node", "--admin", url, check=False).stdout == "ready\n"
    wrong = run_martlet("cluster", "health", "--node", "--admin", f"https://127.0.0.1:{free_port()}", check=False)
    assert wrong.returncode == 1 and "no response from https://" in wrong.stdout
    (tmp_path / "rabbitmq-diagnostics").symlink_to(BINARY)
    result = subprocess.run([tmp_path / "rabbitmq-diagnostics", "check_protocol_listener", "https"],
                            env={"MARTLET_ADMIN_LISTENER": url}, capture_output=True, text=True, timeout=120)
    assert result.returncode == 0, result
    ports = json.loads(martlet(node, "doctor", "--ports", "-o", "json", check=False).stdout)
    assert {port["service"] for port in ports if port["tls"]} == {"admin", "management"}


@pytest.mark.parametrize("setting, error", [
    ("ssl.keystore.location=", "cannot configure TLS on listener HTTPS: a TLS listener needs a certificate"),
    ("listener.name.https.ssl.client.auth=required", "HTTPS listeners do not check client certificates"),
    ("martlet.http.allowed.hosts=https://example.com", "without a scheme, port or path"),
    ("martlet.http.allowed.hosts=*", "without a scheme, port or path")])
def test_invalid_settings_prevent_startup(tmp_path, setting, error):
    result = run_martlet("broker", "--set", f"log.dirs={tmp_path}/data", "--set", "martlet.admin.listener=https://127.0.0.1:0",
                         "--set", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}", "--set", setting, check=False)
    assert result.returncode == 1 and error in result.stderr, result.stderr


def test_behind_a_proxy(make_node):
    node = make_node("http", "martlet.http.allowed.hosts=Martlet.example.com, *.svc.example")
    for port, path in (node.admin, "/metrics"), (node.management, "/console/login"):
        for host in "martlet.example.com", "MARTLET.example.com.:8443", "a.b.svc.example":
            assert send(port, path, {"Host": host})[0] == 200
        for host in "example.com", "martlet.example.com.other", "svc.example", "asvc.example":
            status, _, text = send(port, path, {"Host": host})
            assert status == 403 and "martlet.http.allowed.hosts" in text

    assert send(node.management, "/api/users/ann", GUEST, '{"password": "ann", "tags": "administrator"}', "PUT")[0] == 201
    browser = {"Origin": "https://martlet.example.com"}
    for proxy in {"Host": "martlet.example.com"}, {"Host": "martlet.example.com:443"}, {"X-Forwarded-Host": "martlet.example.com"}:
        status, headers, _ = log_in(node.management, browser | proxy, "ann")
        assert status == 303 and "; Secure" in headers["Set-Cookie"]
        for origin in "https://other.svc.example", "https://martlet.example.com:8443", "null":
            assert log_in(node.management, {"Origin": origin} | proxy, "ann")[0] == 403
            assert send(node.management, "/api/vhosts/v", GUEST | {"Origin": origin} | proxy, "", "PUT")[0] == 401
    assert "Secure" not in log_in(node.management, {"Origin": f"http://127.0.0.1:{node.management}"})[1]["Set-Cookie"]

    # A proxy on this machine must not make its clients local.
    public = {"Host": "martlet.example.com"}
    assert "Set-Cookie" not in log_in(node.management, browser | public)[1]
    assert send(node.management, "/api/overview", GUEST | public)[0] == 401


def test_a_plain_broker_does_not_load_openssl(make_node):
    node = make_node("http")
    assert send(node.admin, "/healthz/ready")[0] == 200
    maps = pathlib.Path(f"/proc/{node.process.pid}/maps").read_text()
    assert "libssl" not in maps and "libcrypto" not in maps
