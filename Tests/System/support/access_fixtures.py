"""Fixtures and helpers that test_access.py shares with other tests."""
import subprocess

import pytest
from command_line import run_martlet
from harness import Broker

PASSWORDS = {"admin": "top-secret", "alice": "a-secret", "bob": "b-secret"}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required " + " ".join(
    f'user_{name}="{password}"' for name, password in PASSWORDS.items())
ACCESS = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:ANONYMOUS"]


def confluent_settings(address, user):
    return {"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user,
            "sasl.password": PASSWORDS[user]}


def run(address, user, *args, code=0):
    """Runs a martlet command as `user` and returns its stdout, followed by its stderr if the command is expected to fail."""
    settings = {key: value for key, value in confluent_settings(address, user).items() if key != "bootstrap.servers"}
    flags = [flag for key, value in settings.items() for flag in ("-X", f"{key}={value}")]
    result = run_martlet(*args, "-b", address, *flags, code=code, stdin=subprocess.DEVNULL, timeout=60)
    return result.stdout + result.stderr if code else result.stdout


class AuthBroker(Broker):
    """A broker that requires SASL authentication and enforces ACLs. `admin` is a super user."""

    def __init__(self, directory, *settings):
        super().__init__(directory, [
            "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN", f"listener.name.plaintext.plain.sasl.jaas.config={PLAIN};",
            "group.initial.rebalance.delay.ms=0", *ACCESS, *settings])

    def admin(self, *args, **options):
        return run(self.address, "admin", *args, **options)


@pytest.fixture
def auth_broker(tmp_path):
    broker = AuthBroker(tmp_path / "data", f"martlet.audit.log={tmp_path / 'audit.log'}")
    yield broker.start()
    if broker.is_running():
        broker.kill()
