"""Compares the broker's TLS cost with the C baseline on the same OpenSSL, by producing and fetching MEGABYTES."""
import os
import pathlib
import subprocess
import tempfile

from measuring import Metrics, Server, rounds, server_kinds

MEGABYTES = int(os.environ.get("MEGABYTES", "400"))
RECORDS = 65


def run_once(kind: str, key: pathlib.Path) -> Metrics:
    server = Server(kind, RECORDS, MEGABYTES * 2_200_000, key=key)
    count = MEGABYTES * 1000 // RECORDS
    server.load("produce", 1, 1, RECORDS, 1000, count // 20, 0, LOAD_TLS="whole")
    loads = {f"produce, {size} TLS records": server.produce(1, 5, RECORDS, 1000, count, 0, LOAD_TLS=size)
             for size in ("small", "whole")}
    loads["consume with TLS"] = server.load("fetch", 1 << 20, MEGABYTES * 2_000_000, 0, LOAD_TLS="whole")
    server.end()
    return {f"{name}: CPU s/GB": result["cpu"] / result["bytes"] * 1e9 for name, result in loads.items()}


def compare_with_baseline() -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = pathlib.Path(name)
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30", "-subj", "/CN=bench", "-addext",
             "subjectAltName=IP:127.0.0.1", "-keyout", "key", "-out", "certificate"], cwd=directory, check=True,
             capture_output=True)
        (directory / "own.pem").write_text("".join((directory / part).read_text() for part in ("certificate", "key")))
        rounds(lambda kind: run_once(kind, directory / "own.pem"), server_kinds())


PARTS = {"tls": compare_with_baseline}
