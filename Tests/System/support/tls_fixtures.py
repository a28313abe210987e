"""Fixtures and helpers that test_tls.py shares with other tests."""
import functools
import subprocess

import pytest
from command_line import run_martlet
from harness import BINARY, Broker, free_port

PASSWORD = "secret"


def openssl(directory, *args):
    subprocess.run(["openssl", *map(str, args)], cwd=directory, check=True, capture_output=True)


@functools.cache
def rsa_key(owner):
    """Generating a key is slow, and pytest runs a fixture again for each module that imports it."""
    return subprocess.run(["openssl", "genrsa", "2048"], check=True, capture_output=True).stdout


@pytest.fixture(scope="session")
def certificates(tmp_path_factory):
    """A directory with a test CA, and with broker and client certificates in both PEM and PKCS#12 format."""
    directory = tmp_path_factory.mktemp("certificates")
    for name in ("ca", "broker", "client"):
        (directory / f"{name}.key").write_bytes(rsa_key(name))
    openssl(directory, "req", "-x509", "-key", "ca.key", "-days", 90, "-subj", "/CN=test-ca", "-out", "ca.pem")
    for name in ("broker", "client"):
        openssl(directory, "req", "-new", "-key", f"{name}.key", "-subj", f"/CN={name}/OU=ops", "-addext",
                "subjectAltName=DNS:localhost,IP:127.0.0.1", "-out", f"{name}.csr")
        openssl(directory, "x509", "-req", "-in", f"{name}.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial",
                "-copy_extensions", "copy", "-days", 90, "-out", f"{name}.crt")
        (directory / f"{name}.pem").write_text((directory / f"{name}.crt").read_text() + (directory / f"{name}.key").read_text())
        openssl(directory, "pkcs12", "-export", "-in", f"{name}.crt", "-inkey", f"{name}.key", "-passout", f"pass:{PASSWORD}",
                "-out", f"{name}.p12")
    return directory


class TlsBroker(Broker):
    """A broker whose second listener, at the address `secure`, uses TLS."""

    def __init__(self, directory, certificates, *settings):
        super().__init__(directory)
        port = free_port()
        self.secure = f"localhost:{port}"
        self.trust = str(certificates / "ca.pem")
        self.settings = [
            f"listeners=PLAINTEXT://{self.address},SSL://127.0.0.1:{port}",
            f"ssl.keystore.location={certificates}/broker.p12", f"ssl.keystore.password={PASSWORD}", *settings]

    def martlet(self, *args, properties=(), **options):
        given = ["security.protocol=SSL", f"ssl.ca.location={self.trust}", *properties]
        flags = [flag for each in given for flag in ("-X", each)]
        return run_martlet(*args, "-b", self.secure, *flags, check=False, text=False, **options)


@pytest.fixture
def make_tls_broker(tmp_path, certificates):
    created = []

    def make(*settings):
        created.append(TlsBroker(tmp_path / f"data{len(created)}", certificates, *settings))
        return created[-1].start()

    yield make
    for broker in created:
        if broker.is_running():
            broker.kill()


@pytest.fixture
def starts(tmp_path, certificates):
    """A function that starts a broker with a TLS listener and the given settings. It returns "started", or stderr on failure."""
    def start(*settings):
        args = [flag for setting in settings for flag in ("--set", setting)]
        process = subprocess.Popen(
            [str(BINARY), "broker", "--set", f"log.dirs={tmp_path}/data", "--set",
             f"listeners=SSL://127.0.0.1:{free_port()}", *args],
            stderr=subprocess.PIPE, text=True)
        lines = []
        for line in process.stderr:
            lines.append(line)
            if "broker started" in line:
                process.terminate()
        assert process.wait(timeout=60) in (0, 1)
        return "started" if process.returncode == 0 else "".join(lines)

    return start


def sign(directory, certificates, name, subject, names="DNS:localhost,IP:127.0.0.1", days=30):
    """Issues a certificate from the test CA, and returns a PEM file with the certificate and its private key."""
    openssl(directory, "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-utf8", "-subj", subject,
            "-addext", f"subjectAltName={names}", "-keyout", f"{name}.key", "-out", f"{name}.csr")
    openssl(directory, "x509", "-req", "-in", f"{name}.csr", "-CA", certificates / "ca.pem", "-CAkey", certificates / "ca.key",
            "-copy_extensions", "copy", "-days", days, "-out", f"{name}.crt")
    file = directory / f"{name}.pem"
    file.write_text((directory / f"{name}.crt").read_text() + (directory / f"{name}.key").read_text())
    return file
