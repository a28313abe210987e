"""The kafka-*.sh scripts in the drop-in replacement for the apache/kafka image.

The tests use options found in Compose files, health checks and tutorials.
"""
import os
import shlex
import subprocess
import time

import pytest
from access_fixtures import AuthBroker
from clusters import cluster, live, make_node  # noqa: F401
from harness import BINARY, ROOT, free_port, until


class Scripts:
    """Runs command lines such as `topics --list` through symlinks to the wrapper script, with `martlet` on PATH."""

    def __init__(self, directory, address, options=""):
        self.directory, self.address, self.options = directory / "bin", address, options
        self.directory.mkdir()
        (self.directory / "martlet").symlink_to(BINARY.resolve())

    def __call__(self, line, input="", fails=False):
        """Returns the script's stdout, or its stderr if it is expected to fail."""
        name, *args = shlex.split(f"{line} {self.options}")
        link = self.directory / f"kafka-{name}.sh"
        if not link.exists():
            link.symlink_to(ROOT / "Tools/Package/image/kafka-command")
        if not any(word.startswith(("--bootstrap-server", "--broker-list")) for word in args):
            args = ["--bootstrap-server", self.address, *args]
        result = subprocess.run(
            [link, *args], input=input, capture_output=True, text=True, timeout=120,
            env={"PATH": f"{self.directory}:{os.environ['PATH']}", "HOME": str(self.directory)})
        assert (result.returncode != 0) == fails, result
        return result.stderr if fails else result.stdout


@pytest.fixture
def kafka(make_broker, tmp_path):
    return Scripts(tmp_path, make_broker("group.initial.rebalance.delay.ms=0").address)


@pytest.fixture
def orders(kafka):
    """Creates a two-partition topic with three records in partition 0."""
    kafka("topics --create --topic orders --partitions 2")
    kafka("console-producer --topic orders --partition 0 --property parse.key=true --property key.separator=:",
          "ann:apple\nbob:pear\nann:plum\n")


def test_topics_are_created_listed_altered_and_deleted(kafka):
    assert kafka("topics --list") == ""
    for _ in range(2):
        kafka("topics --create --if-not-exists --topic a.1 --partitions 2 --replication-factor 1 "
              "--config cleanup.policy=compact,delete --config retention.ms=-1")
    assert "exists" in kafka("topics --create --topic a.1", fails=True)
    kafka(f"topics --create --topic=a.2 --config=segment.ms=600000 --bootstrap-server=PLAINTEXT://{kafka.address}")
    kafka("topics --create --topic b")
    assert kafka("topics --list") == kafka("topics --list --exclude-internal") == "a.1\na.2\nb\n"
    assert kafka("topics --list --topic b") == "b\n" and kafka("topics --list --topic a") == ""
    kafka("topics --alter --topic a.1 --partitions 3")
    output = kafka("topics --describe --topic a.1")
    assert "partitions 3" in output and "cleanup.policy=compact,delete" in output and "topic b" not in output
    output = kafka("topics --describe --exclude-internal")
    assert "topic b" in output and "segment.ms=600000" in output
    for action in ("--describe", "--delete", "--alter --partitions 3"):
        assert "missing" in kafka(f"topics {action} --topic missing", fails=True)
        assert kafka(f"topics {action} --topic missing --if-exists") == ""
    assert "no topic matches" in kafka("topics --delete --topic 'c.*'", fails=True)
    assert "--topic is missing" in kafka("topics --delete", fails=True)
    kafka("topics --delete --topic 'a.*'")
    assert kafka("topics --list") == "b\n"
    kafka("topics --delete --topic b --if-exists")
    assert kafka("topics --list") == ""


def test_console_producer_options(kafka):
    text = "org.apache.kafka.common.serialization.StringSerializer"
    lines = [
        f"--broker-list {kafka.address}", "--producer-property acks=all --producer-property linger.ms=1", "--sync --timeout 100",
        "--request-required-acks -1 --message-send-max-retries 3 --request-timeout-ms 30000 --batch-size 16384",
        "--compression-codec", "--compression-codec lz4", f"--property key.serializer={text} --property value.serializer={text}"]
    for options in lines:
        kafka(f"console-producer --topic new {options}", options + "\n")
    assert kafka(f"console-consumer --topic new --from-beginning --max-messages {len(lines)}").splitlines() == lines


def test_console_consumer_options(kafka, orders):
    def read(options):
        return kafka(f"console-consumer {options}")

    first = "--topic orders --from-beginning --max-messages 1"
    assert read(f"{first} --property print.key=true") == "ann\tapple\n"
    assert read(f"{first} --property print.key=true --property 'key.separator= - '") == "ann - apple\n"
    assert read(f"{first} --property print.partition=true --property print.offset=true") == "Partition:0\tOffset:0\tapple\n"
    text = "org.apache.kafka.common.serialization.StringDeserializer"
    assert read(f"{first} --formatter kafka.tools.DefaultMessageFormatter --property key.deserializer={text} "
                f"--value-deserializer {text} --skip-message-on-error --isolation-level read_committed") == "apple\n"
    assert "no Java" in kafka(f"console-consumer {first} --value-deserializer org.example.LongDeserializer", fails=True)
    assert read("--topic orders --partition 0 --offset 1 --max-messages 1") == "pear\n"
    assert read("--topic orders --partition 0 --offset earliest --max-messages 1") == "apple\n"
    assert read("--include 'ord.*' --from-beginning --max-messages 3") == "apple\npear\nplum\n"
    assert read("--topic orders --timeout-ms 200 --max-messages -1") == ""
    # A consumer that starts before the producer waits for it.
    assert read("--topic later --from-beginning --timeout-ms 200") == "" and "later" in kafka("topics --list")


def test_groups_are_listed_described_reset_and_deleted(kafka, orders, tmp_path):
    (tmp_path / "client.properties").write_text("group.id = filed\r\nauto.offset.reset=earliest\r\n")
    for options in ("--group named --from-beginning", "--consumer-property group.id=given --from-beginning",
                    f"--consumer.config {tmp_path}/client.properties"):
        assert kafka(f"console-consumer --topic orders --max-messages 1 {options}") == "apple\n"
    assert kafka("consumer-groups --list") == kafka("consumer-groups --list --state empty") == "filed\ngiven\nnamed\n"
    assert "Empty" in kafka("consumer-groups --list --state")

    def lags(options):
        rows = [line.split() for line in kafka(f"consumer-groups --describe {options}").splitlines()]
        return {row[0]: int(row[5]) for row in rows if row[1:3] == ["orders", "0"]}

    assert lags("--group named --offsets --verbose --timeout 30000") == {"named": 2}
    output = kafka("consumer-groups --describe --group named --state")
    assert "Empty" in output and "named" in output and "given" not in output
    assert "given" in kafka("consumer-groups --describe --all-groups --state")
    kafka("consumer-groups --describe --group named --members --verbose")
    kafka("consumer-groups --reset-offsets --group named --topic orders --to-earliest --execute")
    kafka("consumer-groups --reset-offsets --group given --all-topics --shift-by 1 --execute")
    kafka("consumer-groups --reset-offsets --all-groups --all-topics --to-latest --dry-run")
    assert lags("--all-groups") == {"filed": 2, "given": 1, "named": 3}
    kafka("consumer-groups --delete-offsets --group filed --topic orders")
    kafka("consumer-groups --delete --group given")
    assert "given" not in kafka("consumer-groups --list")
    rows = [line.split()[:4] for line in kafka("consumer-groups --describe --all-groups").splitlines()]
    assert [row[0] for row in rows if row[1:3] == ["orders", "0"] and row[3] != "-"] == ["named"], "it alone has an offset"


def test_offsets_are_printed_as_kafka_prints_them(kafka, orders):
    ends = "orders:0:3\norders:1:0\n"
    for options in ("--topic orders", "--topic orders --time -1", "--topic 'ord.*' --time latest", "--exclude-internal-topics"):
        assert kafka(f"get-offsets {options}") == ends, options
    assert kafka(f"get-offsets --broker-list {kafka.address} --topic orders --time -2") == "orders:0:0\norders:1:0\n"
    assert kafka("get-offsets --topic orders --partitions 1") == "orders:1:0\n"
    assert kafka(f"get-offsets --topic orders --time {int(time.time() - 3600) * 1000}") == "orders:0:0\n"
    assert "missing" in kafka("get-offsets --topic missing", fails=True)


def settings(kafka, options):
    return dict(line.split()[:2] for line in kafka(f"configs --describe {options}").splitlines() if len(line.split()) > 1)


def test_short_retention_is_set_without_a_confirmation_prompt(kafka, orders):
    """Setting a short retention is a common way to empty a topic."""
    for entity, key in [("--entity-type topics --entity-name orders", "retention.ms"),
                        ("--entity-type brokers --entity-name 1", "log.retention.ms"),
                        ("--entity-type brokers --entity-default", "log.retention.ms")]:
        kafka(f"configs --alter {entity} --add-config {key}=1000")
        until(lambda: settings(kafka, entity).get(key) == "1000", 30)
        kafka(f"configs --alter {entity} --delete-config {key}")
        until(lambda: key not in settings(kafka, entity), 30)
    # Reverting to the default also deletes records.
    kafka("configs --alter --topic orders --add-config retention.ms=-1")
    kafka("configs --alter --broker-defaults --add-config log.retention.ms=1000")
    kafka("configs --alter --topic orders --delete-config retention.ms")
    until(lambda: settings(kafka, "--topic orders").get("retention.ms") == "1000", 30)


def test_a_list_in_brackets_is_one_value(kafka, orders, tmp_path):
    kafka("configs --alter --topic orders --add-config 'segment.ms=600000,cleanup.policy=[compact,delete],flush.ms=5000'")
    (tmp_path / "more.properties").write_text("max.message.bytes=2000000\n")
    kafka(f"configs --alter --entity-type=topics --entity-name=orders --add-config-file {tmp_path}/more.properties")
    wanted = {"segment.ms": "600000", "cleanup.policy": "compact,delete", "flush.ms": "5000", "max.message.bytes": "2000000"}
    for entity in ("--topic orders", "--entity-type topics"):
        until(lambda: wanted.items() <= settings(kafka, entity).items(), 30)
    assert "retention.bytes" in settings(kafka, "--topic orders --all").keys() - settings(kafka, "--topic orders").keys()
    assert "bracket" in kafka("configs --alter --topic orders --add-config 'cleanup.policy=[compact,delete'", fails=True)
    assert "--entity-name is missing" in kafka("configs --alter --entity-type brokers --add-config log.retention.ms=1", fails=True)
    assert "--add-config" in kafka("configs --alter --topic orders", fails=True)
    kafka("configs --alter --entity-type groups --entity-name g --add-config share.auto.offset.reset=earliest")
    until(lambda: settings(kafka, "--group g").get("share.auto.offset.reset") == "earliest", 30)


def test_scripts_manage_scram_credentials_quotas_and_acls(tmp_path):
    def login(user, password, mechanism, module):
        file = tmp_path / f"{user}.properties"
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.jaas.config="
                        f'org.apache.kafka.common.security.{module} required username="{user}" password="{password}";\n')
        return file

    broker = AuthBroker(tmp_path / "data", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512").start()
    try:
        file = login("admin", "top-secret", "PLAIN", "plain.PlainLoginModule")
        kafka = Scripts(tmp_path, broker.address, f"--command-config {file}")
        carol = "--entity-type users --entity-name carol"
        kafka(f"configs --alter {carol} --add-config "
              "'SCRAM-SHA-256=[iterations=8192,password=other],SCRAM-SHA-512=[password=c=1 x],producer_byte_rate=2000000'")
        kafka("configs --alter --entity-type clients --entity-default --add-config consumer_byte_rate=3000000")
        kafka(f"configs --alter {carol} --delete-config SCRAM-SHA-256")
        until(lambda: "SCRAM-SHA-256" not in kafka(f"configs --describe {carol}"), 30)
        output = kafka(f"configs --describe {carol}")
        assert "SCRAM-SHA-512" in output and "2MB/s" in output and "3MB/s" not in output
        assert "3MB/s" in kafka("configs --describe --entity-type clients")
        kafka(f"configs --alter {carol} --delete-config producer_byte_rate")
        until(lambda: "2MB/s" not in kafka(f"configs --describe {carol}"), 30)

        kafka("topics --create --topic orders")
        kafka("acls --add --allow-principal User:carol --producer --idempotent --topic orders")
        kafka("acls --add --allow-principal User:carol --consumer --topic ord --group bill --resource-pattern-type prefixed")
        kafka("acls --add --allow-principal User:carol --operation DescribeConfigs --operation IdempotentWrite --cluster")
        rule = "--allow-principal User:bob --allow-host 192.0.2.1 --allow-host 192.0.2.2 --operation All --topic '*'"
        kafka(f"acls --add {rule}")
        kafka("acls --add --deny-principal User:bob --deny-host 192.0.2.3 --operation Read --topic orders")
        assert "two commands" in kafka(f"acls --add {rule} --deny-principal User:eve", fails=True)
        until(lambda: all(f"192.0.2.{number}" in kafka("acls --list") for number in (1, 2, 3)), 30)
        assert "carol" in kafka("acls --list --topic orders") and "carol" not in kafka("acls --list --principal User:bob")
        kafka(f"acls --remove --force {rule}")
        until(lambda: kafka("acls --list").count("192.0.2.") == 1, 30)

        kafka.options = ""
        file = login("carol", "c=1 x", "SCRAM-SHA-512", "scram.ScramLoginModule")
        kafka(f"console-producer --topic orders --producer.config {file}", "apple\n")
        message = kafka(
            f"console-consumer --topic orders --group billing --from-beginning --max-messages 1 --consumer.config {file}"
        )
        assert message == "apple\n"
    finally:
        broker.kill()


def test_health_checks_report_brokers_and_under_replicated_or_offline_partitions(make_node, tmp_path):  # noqa: F811
    controller = free_port()
    voters = f"1@127.0.0.1:{controller}"
    first, second = make_node(controller, controller_quorum_voters=voters), make_node(controller_quorum_voters=voters)
    first.start()
    second.start()
    until(lambda: len(live(first.address)) == 2)
    kafka = Scripts(tmp_path, first.address)
    kafka("topics --create --topic both --replica-assignment 1:2")
    kafka("topics --create --topic lone --replica-assignment 2")
    output = kafka("broker-api-versions")
    assert f"{first.address} (id: 1 rack: null" in output and f"{second.address} (id: 2 rack: null" in output
    for options in ("--status", "--replication --human-readable"):
        assert "leader" in kafka(f"metadata-quorum describe {options}").lower()
    assert kafka("topics --describe --under-replicated-partitions") == kafka("topics --describe --unavailable-partitions") == ""
    second.kill()
    until(lambda: kafka("broker-api-versions").count("id:") == 1)
    output = kafka("topics --describe --under-replicated-partitions")
    assert "Topic: both\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1\n" in output
    output = kafka("topics --describe --unavailable-partitions")
    assert "Topic: lone\tPartition: 0\tLeader: none" in output and "both" not in output


@pytest.mark.parametrize("line", ["topics --list", "broker-api-versions", "consumer-groups --list", "get-offsets"])
def test_health_check_fails_without_credentials(line, tmp_path):
    """The exit code of `martlet` must not be lost in a shell pipeline."""
    broker = AuthBroker(tmp_path / "data").start()
    try:
        assert "security.protocol" in Scripts(tmp_path, broker.address)(line, fails=True)
    finally:
        broker.kill()
