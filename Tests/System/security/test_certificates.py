"""Mapping client certificates to principals, and rotating the certificates of a running listener."""
import hashlib
import json
import signal
import socket
import ssl

import pytest
from admin_listener import SETTING, admin_port, send_request
from command_line import martlet, run_martlet
from harness import until
from tls_fixtures import PASSWORD, certificates, make_tls_broker, openssl, sign, starts  # noqa: F401


def served_fingerprint(broker):
    """Returns the fingerprint of the certificate that the broker presents on a new connection."""
    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        with ssl.create_default_context(cafile=broker.trust).wrap_socket(plain, server_hostname="localhost") as secure:
            return hashlib.sha256(secure.getpeercert(binary_form=True)).hexdigest()


def fingerprint(file):
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(file.read_text().split("-----BEGIN PRIVATE")[0])).hexdigest()


def test_mapping_rules_derive_principals_from_certificate_subjects(make_tls_broker, certificates, tmp_path):  # noqa: F811
    broker = make_tls_broker(
        "ssl.client.auth=required", f"ssl.truststore.location={certificates}/ca.pem",
        r"listener.name.ssl.ssl.principal.mapping.rules=RULE:^OU=ops,CN=(\w+)$/$1/U, RULE:^CN=Ann,.*$/ann/")
    assert broker.martlet("topic", "list", properties=[f"ssl.keystore.location={certificates}/client.pem"]).returncode == 0
    odd = sign(tmp_path, certificates, "odd", '/O=Bäcker, "Söhne" & Co/CN=x\\+y/emailAddress=x@example.org')
    refused = broker.martlet("topic", "list", "--timeout", "2s", properties=[f"ssl.keystore.location={odd}"])
    assert refused.returncode == 5, refused
    # The distinguished name is in Java's format, so that it can be copied from the log into a rule. The log replaces " with '.
    name = r"1.2.840.113549.1.9.1=#160d78406578616d706c652e6f7267,CN=x\+y,O=Bäcker\, \'Söhne\' & Co"
    log = until(lambda: (text := broker.log.read_text()) and "no rule in ssl.principal.mapping.rules" in text and text)
    assert name in log, log


@pytest.mark.parametrize("rules, reason", [
    ("default", "is not a valid rule"), ("RULE:^CN=(.*/$1/", "is not a valid regular expression"),
    ("RULE:a/b", "is missing a /"),
    ("", "the rule list is empty"),
])
def test_invalid_mapping_rules_prevent_startup(starts, certificates, rules, reason):  # noqa: F811
    output = starts(f"ssl.keystore.location={certificates}/broker.pem", f"ssl.principal.mapping.rules={rules}")
    assert reason in output and "ssl.principal.mapping.rules" in output, output


def alter_config(broker, *settings, code=0):
    result = martlet(broker, "cluster", "set", "--node", "1", *settings, code=code, timeout=None)
    assert PASSWORD not in result.stderr
    return result.stderr


def test_certificate_dn_and_san_can_change_when_allowed(make_tls_broker, certificates, tmp_path):  # noqa: F811
    broker = make_tls_broker("ssl.allow.dn.changes=true", "ssl.allow.san.changes=true")
    other = sign(tmp_path, certificates, "other", "/CN=other/OU=ops", names="DNS:localhost")
    alter_config(broker, f"listener.name.ssl.ssl.keystore.location={other}")
    until(lambda: served_fingerprint(broker) == fingerprint(other))


def test_cli_rotates_the_certificate_of_a_running_listener(make_tls_broker, certificates, tmp_path):  # noqa: F811
    key = "listener.name.ssl.ssl.keystore"
    broker = make_tls_broker()
    first = served_fingerprint(broker)

    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        with ssl.create_default_context(cafile=broker.trust).wrap_socket(plain, server_hostname="localhost") as old:
            # A different DN, fewer SANs and a missing file are all rejected.
            other = sign(tmp_path, certificates, "other", "/CN=other/OU=ops")
            assert "ssl.allow.dn.changes" in alter_config(broker, f"{key}.location={other}", code=1)
            fewer = sign(tmp_path, certificates, "fewer", "/CN=broker/OU=ops", names="DNS:localhost")
            assert "ssl.allow.san.changes" in alter_config(broker, f"{key}.location={fewer}", code=1)
            assert "no such file or directory" in alter_config(broker, f"{key}.location={tmp_path}/nowhere", code=1)
            assert served_fingerprint(broker) == first

            new = sign(tmp_path, certificates, "new", "/CN=broker/OU=ops")
            alter_config(broker, f"{key}.location={new}", f"{key}.password={PASSWORD}")
            until(lambda: served_fingerprint(broker) == fingerprint(new))
            # Setting the same path again reloads the file.
            newer = sign(tmp_path, certificates, "newer", "/CN=broker/OU=ops", names="DNS:localhost,IP:127.0.0.1,DNS:more")
            new.write_bytes(newer.read_bytes())
            alter_config(broker, f"{key}.location={new}")
            until(lambda: served_fingerprint(broker) == fingerprint(newer))
            # The existing connection still works: send ApiVersions v0.
            old.sendall(bytes.fromhex("0000000a" "0012" "0000" "00000007" "0000"))
            assert old.recv(8)[4:] == bytes.fromhex("00000007")

    shown = run_martlet("cluster", "settings", "listener.name", "--node", "1", "-b", broker.address, "-o", "json", check=False,
                        timeout=None).stdout
    assert {entry["name"]: entry["value"] for entry in json.loads(shown) if entry["name"].startswith("listener.name.")} == {
        f"{key}.location": str(new), f"{key}.password": None}
    image = run_martlet("cluster", "image", broker.directory, "-o", "json", check=False, timeout=None).stdout
    assert f'"{key}.password":"[hidden]"' in image and PASSWORD not in image
    # The dynamic setting survives a restart. If its file is missing at startup, the statically configured keystore is used.
    broker.stop()
    broker.start()
    assert served_fingerprint(broker) == fingerprint(newer)
    broker.stop()
    new.unlink()
    broker.start()
    assert served_fingerprint(broker) == first


def test_expiring_certificate_is_reported(make_tls_broker, certificates, tmp_path):  # noqa: F811
    own = sign(tmp_path, certificates, "own", "/CN=broker/OU=ops", days=8)
    broker = make_tls_broker(f"listener.name.ssl.ssl.keystore.location={own}", SETTING)

    def health():
        result = run_martlet("cluster", "health", "-b", broker.address, "-o", "json", timeout=None)
        return json.loads(result.stdout)["warnings"]

    warning, = health()
    assert warning["kind"] == "old-certificate" and "expires in 7 days" in warning["text"]
    port = admin_port(broker)
    _, _, text = until(lambda: (response := send_request(port, "/healthz/ready"))[0] == 200 and response)
    assert text.startswith(b"ready\n") and b"listener SSL expires in 7 days" in text
    assert "expires in 7 days" in broker.log.read_text()
    with socket.create_connection(("127.0.0.1", int(broker.secure.split(":")[1]))) as plain:
        plain.sendall(b"no TLS at all, but something else\r\n")
        while plain.recv(100):
            pass
    page = until(
        lambda: (text := send_request(port, "/metrics")[2].decode()) and 'handshakes_total{listener="SSL"} 1' in text and text
    )
    assert 'martlet_certificate_remaining_days{listener="SSL"} 7' in page

    own.write_bytes(sign(tmp_path, certificates, "own2", "/CN=broker/OU=ops", days=90).read_bytes())
    broker.process.send_signal(signal.SIGHUP)
    until(lambda: health() == [])


def test_legacy_keystores_give_helpful_errors(starts, certificates, tmp_path):  # noqa: F811
    openssl(tmp_path, "pkcs12", "-export", "-legacy", "-in", certificates / "broker.crt", "-inkey", certificates / "broker.key",
            "-passout", f"pass:{PASSWORD}", "-out", "old.p12")
    output = starts(f"ssl.keystore.location={tmp_path}/old.p12", f"ssl.keystore.password={PASSWORD}")
    assert "openssl pkcs12 -legacy" in output, output
    assert "needs a password" in starts(f"ssl.keystore.location={certificates}/broker.p12")
    openssl(tmp_path, "rsa", "-aes256", "-traditional", "-in", certificates / "broker.key", "-passout", "pass:x", "-out",
            "locked.key")
    locked = tmp_path / "locked.pem"
    locked.write_text((certificates / "broker.crt").read_text() + (tmp_path / "locked.key").read_text())
    assert "set ssl.key.password" in starts(f"ssl.keystore.location={locked}")
    assert starts(f"ssl.keystore.location={locked}", "ssl.key.password=x") == "started"
    text = (certificates / "broker.crt").read_text().replace("\n", " ")
    assert "are both set" in starts(f"ssl.keystore.location={certificates}/broker.pem", f"ssl.keystore.certificate.chain={text}")


def test_client_with_a_certificate_resumes_its_tls_session(make_tls_broker, certificates):  # noqa: F811
    broker = make_tls_broker("ssl.client.auth=required", f"ssl.truststore.location={certificates}/ca.pem")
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
