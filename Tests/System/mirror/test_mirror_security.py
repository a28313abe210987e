"""Mirrors of secured sources, the permissions that mirroring needs on both sides, and the audit log."""
import json

import access_fixtures
import pytest
from access_fixtures import ACCESS, auth_broker  # noqa: F401
from harness import Broker, free_port, until
from kafka_helpers import create_topic, produce, run, topic_settings, write_transaction
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, source  # noqa: F401
from tls_fixtures import PASSWORD as KEYSTORE_PASSWORD, certificates  # noqa: F401

PASSWORDS = ["first-Pa55word", "second-Pa55word"]


class SecuredSource(Broker):
    """A broker with ACLs, whose second listener requires TLS and SCRAM. Clients of the first listener are super users."""

    def __init__(self, directory, certificates):
        super().__init__(directory)
        self.secure = f"127.0.0.1:{free_port()}"
        self.trust = certificates / "ca.pem"
        self.settings = [
            f"listeners=PLAINTEXT://{self.address},SASL_SSL://{self.secure}", "sasl.enabled.mechanisms=SCRAM-SHA-512",
            f"ssl.keystore.location={certificates}/broker.p12", f"ssl.keystore.password={KEYSTORE_PASSWORD}", *ACCESS, *SETTINGS]

    def set_password(self, password):
        run(self, "user", "create", "copier", "--password-file", "-", input=f"{password}\n")

    def allow(self, operations, *resource):
        run(self, "acl", "add", "--allow", "copier", "--operation", operations, *resource)

    def write_properties(self, path, password):
        """Writes the file as a Windows editor would, with a byte order mark and CRLF."""
        lines = [
            f"bootstrap.servers={self.secure}", "security.protocol=SASL_SSL", f"ssl.ca.location={self.trust}",
            "sasl.mechanism=SCRAM-SHA-512",
            'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="copier" \\',
            f'    password="{password}";', ""]
        path.write_bytes("\r\n".join(lines).encode("utf-8-sig"))


@pytest.fixture
def secured(tmp_path, certificates):
    broker = SecuredSource(tmp_path / "secured", certificates).start()
    broker.set_password(PASSWORDS[0])
    broker.write_properties(tmp_path / "old.properties", PASSWORDS[0])
    produce(broker, create_topic(broker, "t", retention_ms=3_600_000), range(3))
    yield broker
    broker.kill()


@pytest.fixture
def target(make_broker, tmp_path):
    return make_broker(
        *SETTINGS, f"martlet.mirror.dir={tmp_path}", f"martlet.audit.log={tmp_path}/audit.log", "martlet.log.level=DEBUG")


def test_a_secured_source_is_copied_and_promoted_with_the_documented_permissions(secured, target, tmp_path):
    secured.allow("read,describe-configs", "--topic", "t")
    secured.allow("describe", "--group", "*")
    create_topic(secured, "hidden")
    mirror = Mirror(target, "old")
    assert "--from" in mirror.run("create", "--from", secured.address, "--topics", ".*", code=1)
    mirror.create(None, ".*", "--groups", ".*").wait_until_caught_up("t")
    assert topic_settings(target, "t")["retention.ms"] == "3600000"

    secured.set_password(PASSWORDS[1])
    secured.stop()
    secured.start()
    produce(secured, "t", ["more"])
    mirror.wait_for(lambda status: "old.properties" in (status["partitions"][0]["remedy"] or ""), "a refused login")
    output = mirror.run("status", code=None).stdout + run(target, "mirror", "list", "-o", "json")
    secured.write_properties(tmp_path / "old.properties", PASSWORDS[1])
    mirror.wait_until_caught_up()
    mirror.run("promote", "--execute")
    assert mirror.status()["promoted"] == ["t"]
    assert assert_same_records(secured, target, "t") == 4

    target.stop()
    files = [target.log, tmp_path / "audit.log", *(path for path in target.directory.rglob("*") if path.is_file())]
    for password in PASSWORDS:
        assert password not in output
        assert [path for path in files if password.encode() in path.read_bytes()] == []


def test_a_corrected_password_applies_to_the_next_command(secured, make_broker, tmp_path):
    """The mirror is paused, so nothing has told the broker that its client for the source is outdated."""
    target = make_broker(f"martlet.mirror.dir={tmp_path}", "martlet.mirror.topics.interval.ms=3600000", "martlet.threads=1")
    secured.allow("read,describe-configs", "--topic", "*")
    mirror = Mirror(target, "old").create(None, "t").wait_until_caught_up("t")
    mirror.run("pause")
    mirror.wait_for_state("t", "paused")
    secured.set_password(PASSWORDS[1])
    secured.stop()
    secured.start()
    secured.write_properties(tmp_path / "old.properties", PASSWORDS[1])
    mirror.run("promote")
    assert secured.log.read_text().count("wrong password: copier") == 1


def test_missing_permissions_at_the_source_are_reported_until_they_are_granted(secured, target):
    secured.allow("describe", "--topic", "t")
    mirror = Mirror(target, "old").create(None, "t")
    assert "READ" in mirror.wait_for_state("t", "retrying")["remedy"]
    assert topic_settings(target, "t")["retention.ms"] == "-1"
    secured.allow("read,describe-configs", "--topic", "t")
    mirror.wait_until_caught_up()
    assert assert_same_records(secured, target, "t") == 3
    mirror.wait_for(lambda status: "--accept-settings" in str(status["problems"]), "the shorter retention is held")


def test_mirror_commands_need_permissions_on_the_cluster_and_are_audited(source, auth_broker, tmp_path):
    def mirror(user, verb, *args, **options):
        return access_fixtures.run(auth_broker.address, user, "mirror", verb, "old", *args, **options)

    def allow(user, operations, *resource):
        auth_broker.admin("acl", "add", "--allow", user, "--operation", operations, *resource)

    write_transaction(source, create_topic(source, "t"), range(3), "open")
    create = ["create", "--from", source.address, "--topics", "t"]
    allow("bob", "all", "--topic", "*")
    mirror("bob", "status", code=4)
    allow("bob", "describe", "--cluster")
    mirror("bob", *create, code=4)
    allow("alice", "alter", "--cluster")
    mirror("alice", *create)
    mirror("bob", "status", "--wait", "60s")
    for command in ["pause"], ["promote", "--force", "--execute"]:
        mirror("bob", *command, code=4)
    assert "promote" in access_fixtures.run(auth_broker.address, "bob", "topic", "add-partitions", "t", "-p", "2", code=1)
    # Promotion lists the open transactions, which needs READ. A refusal must come before the point of no return.
    for operation in "describe", "read":
        assert "--operation read --topic t" in mirror("alice", "promote", "t", "--force", "--execute", code=4)
        assert "read a topic of the mirror" in mirror("alice", "promote", "--force", "--execute", code=4)
        assert json.loads(mirror("bob", "status", "-o", "json"))["partitions"][0]["state"] == "copying"
        allow("alice", operation, "--topic", "t")
    mirror("alice", "promote", "--force", "--execute")
    mirror("alice", "delete", "-y")

    def audited():
        entries = map(json.loads, (tmp_path / "audit.log").read_text().splitlines())
        return {(entry["principal"], entry["operation"].lower(), entry["allowed"])
                for entry in entries if (entry["resource_type"], entry["resource"]) == ("MIRROR", "old")}

    until(lambda: ("User:alice", "delete", True) in audited(), 60)
    assert {("User:bob", "create", False), ("User:alice", "create", True), ("User:alice", "set-promoted", True)} <= audited()
    assert not any(allowed for principal, _, allowed in audited() if principal == "User:bob")
