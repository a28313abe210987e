"""Saved broker addresses and credentials: `martlet profile`."""
import json
import os
import pty
import stat
import subprocess

import pytest
from command_line import run_martlet
from harness import BINARY, free_port
from tls_fixtures import PASSWORD, certificates, make_tls_broker  # noqa: F401


@pytest.fixture
def martlet(tmp_path):
    """Runs commands with a private home directory for settings and no MARTLET_ or XDG_ environment variables."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("MARTLET_", "XDG_"))}

    def run(*args, code=0, variables=None, directory=tmp_path):
        result = run_martlet(*args, code=code, cwd=directory, env=kept | {"HOME": str(tmp_path / "home")} | (variables or {}),
                             timeout=60)
        return result.stdout if code == 0 else result.stderr

    return run


def modes(directory):
    return {path.relative_to(directory).as_posix(): stat.S_IMODE(path.stat().st_mode) for path in sorted(directory.rglob("*"))}


def test_profile_saves_credentials_for_later_commands(make_tls_broker, certificates, martlet, tmp_path):  # noqa: F811
    broker = make_tls_broker("ssl.client.auth=required", f"ssl.truststore.location={certificates}/ca.pem")
    (tmp_path / "password").write_text(f"{PASSWORD}\nother lines do not count\n")
    # Relative paths are resolved when the profile is added, so later commands work from any directory.
    relative = os.path.relpath(certificates, tmp_path)
    martlet("profile", "add", "live", "-b", broker.secure, "-X", "security.protocol=SSL",
            "-X", f"ssl.truststore.location={relative}/ca.pem", "-X", f"ssl.keystore.location={relative}/client.p12", "--secret",
            "ssl.keystore.password=password")
    martlet("topic", "create", "orders")
    (tmp_path / "elsewhere").mkdir()
    assert "orders" in martlet("topic", "list", directory=tmp_path / "elsewhere")
    assert modes(tmp_path / "home") == {
        ".config": 0o700, ".config/martlet": 0o700, ".config/martlet/current": 0o600, ".config/martlet/profiles": 0o700,
        ".config/martlet/profiles/live.properties": 0o600}

    # The profile's credentials are not sent to a different cluster.
    martlet("topic", "list", "-b", broker.address)
    martlet("topic", "list", variables={"MARTLET_BROKERS": broker.address})
    martlet("topic", "list", "-X", f"bootstrap.servers={broker.address}")
    # A new profile does not inherit credentials from the config file that commands load automatically.
    martlet("profile", "add", "test", "-b", broker.address,
            variables={"MARTLET_CONFIG": str(tmp_path / "home/.config/martlet/profiles/live.properties")})
    assert "orders" in martlet("topic", "list", "--profile", "test")

    shown = martlet("profile", "list")
    assert [line.split() for line in shown.splitlines()] == [
        ["PROFILE", "USED", "BROKERS", "PROTOCOL", "USER", "REGISTRY"], ["live", "yes", broker.secure, "SSL", "-", "-"],
        ["test", "-", broker.address, "PLAINTEXT", "-", "-"]]
    assert PASSWORD not in martlet("profile", "list", "-o", "json")
    martlet("profile", "use", "test")
    assert [each["name"] for each in json.loads(martlet("profile", "list", "-o", "json")) if each["current"]] == ["test"]
    martlet("profile", "remove", "test")
    assert "yes" not in martlet("profile", "list")
    martlet("profile", "remove", "live")
    assert list((tmp_path / "home/.config/martlet").rglob("*.*")) == []


def test_password_is_prompted_for_on_a_terminal(martlet, tmp_path):
    ours, theirs = pty.openpty()
    process = subprocess.Popen(
        [str(BINARY), "profile", "add", "live", "-b", "localhost:9092", "-X", "security.protocol=SASL_PLAINTEXT", "-X",
         "sasl.mechanism=PLAIN", "-X", "sasl.username=ann"], stdin=theirs, stdout=theirs, stderr=theirs,
        env=os.environ | {"HOME": str(tmp_path / "home"), "XDG_CONFIG_HOME": ""})
    os.close(theirs)
    shown = b""
    while b"Password for ann: " not in shown:
        shown += os.read(ours, 1000)
    os.write(ours, "p\\w= ä\\\u0301\n".encode())
    try:
        while chunk := os.read(ours, 1000):
            shown += chunk
    except OSError:  # EIO: the other end of the pty is closed.
        pass
    os.close(ours)
    assert process.wait(timeout=60) == 0 and b"p\\w" not in shown, shown
    # Kafka's own tools must also be able to read the file.
    saved = (tmp_path / "home/.config/martlet/profiles/live.properties").read_text()
    assert "sasl.password=p\\\\w= ä\\\\\u0301\n" in saved
    assert "ann" in martlet("profile", "list")


@pytest.mark.parametrize("args, reason", [
    (["add", "../x", "-b", "a:1"], "is not a valid profile name"),
    (["add", "x"], "-b is missing"),
    (["add", "x", "-b", "a:1", "-X", "sasl.password=secret"], "--secret sasl.password=FILE"),
    (["add", "x", "-b", "a:1", "-X", "sasl.usernam=a"], "did you mean sasl.username?"),
    (["add", "x", "-b", "a:1", "-X", "sasl.username=a"], "cannot prompt for the password"),
    (["add", "x", "-b", "a:1", "-X", "security.protocol=TLS"], "SASL_SSL"),
    (["add", "x", "-b", "a:1", "--password-file", "nowhere"], "nowhere"),
    (["add", "x", "-b", "a:1", "--password-file", "empty-line"], "has no password on its first line"),
    (["add", "x", "-b", "a:1", "--password-file", "long"], "is larger than 64 KiB"),
    (["add", "x", "-b", "a:1", "-X", "security.protocol=SSL", "-X", "ssl.truststore.location=nowhere"],
     "no such file or directory"),
    (["use", "x"], "profile x does not exist; no profiles are defined"),
    (["remove", "x"], "profile x does not exist"),
])
def test_invalid_profile_command_fails_immediately(martlet, tmp_path, args, reason):
    (tmp_path / "empty-line").write_text("\nsecret\n")
    (tmp_path / "long").write_text("x" * 70_000)
    result = run_martlet("profile", *args, check=False, stdin=subprocess.DEVNULL, cwd=tmp_path,
                         env=os.environ | {"HOME": str(tmp_path), "XDG_CONFIG_HOME": ""}, timeout=60)
    assert result.returncode != 0 and reason in result.stderr, result
    assert not (tmp_path / ".config/martlet/profiles").exists()


def test_profile_can_be_added_while_the_broker_is_unreachable(martlet):
    address = f"localhost:{free_port()}"
    martlet("profile", "add", "later", "-b", address)
    assert address in martlet("topic", "list", "--timeout", "1s", code=5)
