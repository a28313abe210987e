"""Fixtures and helpers that test_certificates.py shares with other tests."""
from tls_fixtures import openssl


def sign(directory, certificates, name, subject, names="DNS:localhost,IP:127.0.0.1", days=30):  # noqa: F811
    """Issues a certificate from the test CA, and returns a PEM file with the certificate and its private key."""
    openssl(directory, "req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-utf8", "-subj", subject,
            "-addext", f"subjectAltName={names}", "-keyout", f"{name}.key", "-out", f"{name}.csr")
    openssl(directory, "x509", "-req", "-in", f"{name}.csr", "-CA", certificates / "ca.pem", "-CAkey", certificates / "ca.key",
            "-copy_extensions", "copy", "-days", days, "-out", f"{name}.crt")
    file = directory / f"{name}.pem"
    file.write_text((directory / f"{name}.crt").read_text() + (directory / f"{name}.key").read_text())
    return file
