"""What certificates say of clients, and how those of a listener change while it serves."""
import hashlib
import json
import signal
import socket
import ssl
import subprocess

import pytest
from admin_listener import SETTING, admin_port, ask
from certificates_fixtures import sign
from harness import BINARY, until
from tls_fixtures import PASSWORD, certificates, make_secured, openssl, starts  # noqa: F401


def served(broker):
    """The digest of the certificate that a new connection gets."""
    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        with ssl.create_default_context(cafile=broker.trust).wrap_socket(plain, server_hostname="localhost") as secure:
            return hashlib.sha256(secure.getpeercert(binary_form=True)).hexdigest()


def digest(file):
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(file.read_text().split("-----BEGIN PRIVATE")[0])).hexdigest()


def test_rules_make_users_of_the_names_in_certificates(make_secured, certificates, tmp_path):  # noqa: F811
    broker = make_secured(
        "ssl.client.auth=required", f"ssl.truststore.location={certificates}/ca.pem",
        r"listener.name.ssl.ssl.principal.mapping.rules=RULE:^OU=ops,CN=(\w+)$/$1/U, RULE:^CN=Ann,.*$/ann/")
    assert broker.martlet("topic", "list", properties=[f"ssl.keystore.location={certificates}/client.pem"]).returncode == 0
    odd = sign(tmp_path, certificates, "odd", '/O=Bäcker, "Söhne" & Co/CN=x\\+y/emailAddress=x@example.org')
    refused = broker.martlet("topic", "list", "--timeout", "2s", properties=[f"ssl.keystore.location={odd}"])
    assert refused.returncode == 5, refused
    # The name is that of Java, so that a rule can be copied from the log, which has ' for ".
    name = r"1.2.840.113549.1.9.1=#160d78406578616d706c652e6f7267,CN=x\+y,O=Bäcker\, \'Söhne\' & Co"
    log = until(lambda: (text := broker.log.read_text()) and "no rule of ssl.principal.mapping.rules" in text and text)
    assert name in log, log


@pytest.mark.parametrize("rules, reason", [
    ("default", "is no rule"), ("RULE:^CN=(.*/$1/", "is no regular expression"), ("RULE:a/b", "lacks a /"),
    ("", "there is no rule"),
])
def test_rules_that_are_not_understood_stop_the_start(starts, certificates, rules, reason):  # noqa: F811
    said = starts(f"ssl.keystore.location={certificates}/broker.pem", f"ssl.principal.mapping.rules={rules}")
    assert reason in said and "ssl.principal.mapping.rules" in said, said


def change(broker, *settings, code=0):
    done = subprocess.run(
        [str(BINARY), "cluster", "set", "--node", "1", *settings, "-b", broker.address], capture_output=True, text=True)
    assert done.returncode == code, done
    assert PASSWORD not in done.stderr
    return done.stderr


def test_a_certificate_may_change_its_names_where_that_is_allowed(make_secured, certificates, tmp_path):  # noqa: F811
    broker = make_secured("ssl.allow.dn.changes=true", "ssl.allow.san.changes=true")
    other = sign(tmp_path, certificates, "other", "/CN=other/OU=ops", names="DNS:localhost")
    change(broker, f"listener.name.ssl.ssl.keystore.location={other}")
    until(lambda: served(broker) == digest(other))


def test_a_command_changes_the_certificate_of_a_running_listener(make_secured, certificates, tmp_path):  # noqa: F811
    key = "listener.name.ssl.ssl.keystore"
    broker = make_secured()
    first = served(broker)

    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        with ssl.create_default_context(cafile=broker.trust).wrap_socket(plain, server_hostname="localhost") as old:
            # Another name, fewer host names, and no certificate at all.
            other = sign(tmp_path, certificates, "other", "/CN=other/OU=ops")
            assert "ssl.allow.dn.changes" in change(broker, f"{key}.location={other}", code=1)
            fewer = sign(tmp_path, certificates, "fewer", "/CN=broker/OU=ops", names="DNS:localhost")
            assert "ssl.allow.san.changes" in change(broker, f"{key}.location={fewer}", code=1)
            assert "there is no such file" in change(broker, f"{key}.location={tmp_path}/nowhere", code=1)
            assert served(broker) == first

            new = sign(tmp_path, certificates, "new", "/CN=broker/OU=ops")
            change(broker, f"{key}.location={new}", f"{key}.password={PASSWORD}")
            until(lambda: served(broker) == digest(new))
            # The same names again: the file is read anew.
            newer = sign(tmp_path, certificates, "newer", "/CN=broker/OU=ops", names="DNS:localhost,IP:127.0.0.1,DNS:more")
            new.write_bytes(newer.read_bytes())
            change(broker, f"{key}.location={new}")
            until(lambda: served(broker) == digest(newer))
            # The connection from before still works: ApiVersions, version 0.
            old.sendall(bytes.fromhex("0000000a" "0012" "0000" "00000007" "0000"))
            assert old.recv(8)[4:] == bytes.fromhex("00000007")

    shown = subprocess.run(
        [str(BINARY), "cluster", "settings", "listener.name", "--node", "1", "-b", broker.address, "-o", "json"],
        capture_output=True, text=True).stdout
    assert {entry["name"]: entry["value"] for entry in json.loads(shown) if entry["name"].startswith("listener.name.")} == {
        f"{key}.location": str(new), f"{key}.password": None}
    image = subprocess.run(
        [str(BINARY), "cluster", "image", str(broker.folder), "-o", "json"], capture_output=True, text=True).stdout
    assert f'"{key}.password":"[hidden]"' in image and PASSWORD not in image
    # It stays over a restart, and a file that is gone then does not: the configuration has one.
    broker.stop()
    broker.start()
    assert served(broker) == digest(newer)
    broker.stop()
    new.unlink()
    broker.start()
    assert served(broker) == first


def test_a_certificate_that_ends_soon_is_reported(make_secured, certificates, tmp_path):  # noqa: F811
    own = sign(tmp_path, certificates, "own", "/CN=broker/OU=ops", days=8)
    broker = make_secured(f"listener.name.ssl.ssl.keystore.location={own}", SETTING)

    def health():
        done = subprocess.run(
            [str(BINARY), "cluster", "health", "-b", broker.address, "-o", "json"], capture_output=True, text=True)
        assert done.returncode == 0, done
        return json.loads(done.stdout)["warnings"]

    warning, = health()
    assert warning["kind"] == "old-certificate" and "expires in 7 days" in warning["text"]
    port = admin_port(broker)
    _, _, text = until(lambda: (response := ask(port, "/healthz/ready"))[0] == 200 and response)
    assert text.startswith(b"ready\n") and b"listener SSL expires in 7 days" in text
    assert "expires in 7 days" in broker.log.read_text()
    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        plain.sendall(b"no TLS at all, but something else\r\n")
        while plain.recv(100):
            pass
    page = until(lambda: (text := ask(port, "/metrics")[2].decode()) and 'handshakes_total{listener="SSL"} 1' in text and text)
    assert 'martlet_certificate_remaining_days{listener="SSL"} 7' in page

    own.write_bytes(sign(tmp_path, certificates, "own2", "/CN=broker/OU=ops", days=90).read_bytes())
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: health() == [])


def test_stores_of_older_programs_are_explained(starts, certificates, tmp_path):  # noqa: F811
    openssl(tmp_path, "pkcs12", "-export", "-legacy", "-in", certificates / "broker.crt", "-inkey", certificates / "broker.key",
            "-passout", f"pass:{PASSWORD}", "-out", "old.p12")
    said = starts(f"ssl.keystore.location={tmp_path}/old.p12", f"ssl.keystore.password={PASSWORD}")
    assert "openssl pkcs12 -legacy" in said, said
    assert "needs a password" in starts(f"ssl.keystore.location={certificates}/broker.p12")
    openssl(tmp_path, "rsa", "-aes256", "-traditional", "-in", certificates / "broker.key", "-passout", "pass:x", "-out",
            "locked.key")
    locked = tmp_path / "locked.pem"
    locked.write_text((certificates / "broker.crt").read_text() + (tmp_path / "locked.key").read_text())
    assert "set ssl.key.password" in starts(f"ssl.keystore.location={locked}")
    assert starts(f"ssl.keystore.location={locked}", "ssl.key.password=x") == "started"
    text = (certificates / "broker.crt").read_text().replace("\n", " ")
    assert "are both set" in starts(f"ssl.keystore.location={certificates}/broker.pem", f"ssl.keystore.certificate.chain={text}")


def test_a_client_with_a_certificate_resumes_its_session(make_secured, certificates):  # noqa: F811
    broker = make_secured("ssl.client.auth=required", f"ssl.truststore.location={certificates}/ca.pem")
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context = ssl.create_default_context(cafile=broker.trust)
        context.load_cert_chain(certificates / "client.pem")
        context.minimum_version = context.maximum_version = version
        session = None
        for reused in (False, True):
            with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
                with context.wrap_socket(plain, server_hostname="localhost", session=session) as secure:
                    secure.sendall(bytes.fromhex("0000000a" "0012" "0000" "00000007" "0000"))
                    assert secure.recv(8)[4:] == bytes.fromhex("00000007")
                    assert secure.session_reused == reused
                    session = secure.session
