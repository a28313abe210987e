"""Settings from files, the command line and dynamic updates, and failed startups that must not create any state."""
import json
import os
import signal
import socket
import subprocess

import pytest
from command_line import martlet, run_martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness import BINARY, free_port, until


def changed(result):
    assert result.returncode == 0, result.stderr
    return {entry["name"]: entry["value"] for entry in json.loads(result.stdout)["values"]}


SAVED = "# Größe\r\nnum.partitions=3\r\nbroker.rack=ä\r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_config_file_may_use_crlf_a_bom_or_utf16(tmp_path, encoding):
    file = tmp_path / "server.properties"
    file.write_bytes(SAVED.encode(encoding))
    values = changed(run_martlet("config", "check", file, "--changed", "-o", "json", check=False, timeout=60))
    assert values["num.partitions"] == "3" and values["broker.rack"] == "ä"


def test_unsupported_encoding_is_reported_with_the_line_number(tmp_path):
    file = tmp_path / "server.properties"
    file.write_bytes(SAVED.encode("latin-1"))
    result = run_martlet("config", "check", file, check=False, timeout=60)
    assert result.returncode == 1 and f"{file}: line 3 is not UTF-8" in result.stderr


def test_a_pipe_is_read_like_a_file(tmp_path):
    done = run_martlet("config", "check", "/dev/stdin", "--changed", "-o", "json", check=False, input="num.partitions=7\n",
                       timeout=60)
    assert changed(done)["num.partitions"] == "7"


def test_all_config_errors_are_reported_at_once_and_as_json(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("num.partition=3\nlog.segment.bytes=1GB\nzookeeper.connect=localhost:2181\nlog.dirs=~/data\n")
    result = run_martlet("config", "check", file, "-o", "json", code=1, timeout=60)
    assert "use log.segment.bytes=1073741824" in result.stderr and f"{file}:4: log.dirs" in result.stderr
    errors = json.loads(result.stdout)["errors"]
    assert [error["place"] for error in errors] == [f"{file}:{line}" for line in (1, 2, 3, 4)]
    # Starting a broker with this file creates nothing on disk.
    run_martlet("broker", file, code=1, cwd=tmp_path, timeout=60)
    assert [each.name for each in tmp_path.iterdir()] == ["server.properties"]


def test_unknown_settings_share_one_warning_and_fail_in_strict_mode(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("offsets.topic.min.isr=1\nown.plug.in=secret\n")
    result = run_martlet("config", "check", file, "--changed", "-o", "json", check=False, timeout=60)
    assert result.returncode == 0 and result.stderr.count("unknown") == 1, result
    assert "unknown settings: offsets.topic.min.isr, own.plug.in;" in result.stderr and "secret" not in result.stdout
    values = {value["name"]: value["support"] for value in json.loads(result.stdout)["values"]}
    assert values["own.plug.in"] == "unknown"
    strict = run_martlet("config", "check", file, "--strict", check=False, timeout=60)
    assert strict.returncode == 1 and f"{file}:1: offsets.topic.min.isr: is an unknown setting" in strict.stderr, strict


@pytest.mark.parametrize("flag", ["--allow-unsupported", "--accept-unbuilt"])
def test_unsupported_setting_requires_the_flag_or_its_old_name(tmp_path, flag):
    file = tmp_path / "server.properties"
    file.write_text("create.topic.policy.class.name=org.example.Policy\n")
    refused = run_martlet("config", "check", file, check=False, timeout=60)
    assert refused.returncode == 1 and "use --allow-unsupported" in refused.stderr, refused
    run_martlet("config", "check", file, flag, timeout=60)


def test_kubernetes_and_container_image_environment_variables_are_accepted(tmp_path):
    environment = {
        "KAFKA_PORT": "tcp://10.0.0.1:9092", "KAFKA_SERVICE_HOST": "10.0.0.1", "KAFKA_PORT_9092_TCP_ADDR": "10.0.0.1",
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw", "KAFKA_NODE_ID": "1", "KAFKA_NUM_PARTITIONS": "3"}
    result = run_martlet("config", "check", "--changed", "-o", "json", check=False, env=os.environ | environment, cwd=tmp_path,
                         timeout=60)
    values = changed(result)
    assert values["num.partitions"] == "3" and values["cluster.id"] == "4L6g3nShT-eMCtK--X86sw"
    assert "KAFKA_PORT" not in result.stderr and "KAFKA_SERVICE" not in result.stderr


def test_port_in_use_is_reported_before_storage_is_formatted(tmp_path):
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        port = other.getsockname()[1]
        data = tmp_path / "data"
        result = run_martlet("broker", "--set", f"log.dirs={data}", "--set", f"listeners=PLAINTEXT://127.0.0.1:{port}", check=False,
                             timeout=60)
    assert result.returncode == 1 and f"127.0.0.1:{port}" in result.stderr and "the port is already in use" in result.stderr
    assert not (data / "meta.properties").exists() and not (data / "__cluster_metadata-0").exists()


def test_plugin_settings_are_stored_and_misspelled_settings_are_rejected(make_broker):
    admin = AdminClient({"bootstrap.servers": make_broker().address})

    def alter(name, value):
        entry = ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ConfigResource.Type.BROKER, "1", incremental_configs=[entry])
        for future in admin.incremental_alter_configs([resource]).values():
            future.result(10)

    for name, value in [("sasl.kerberos.min.time.before.relogin", "58000"), ("log.cleaner.threads", "2"), ("my.own.setting", "1")]:
        alter(name, value)
    for name in ["log.cleaner.thread", "listener.name.x.ssl.keystore.location", "node.id"]:
        with pytest.raises(Exception, match=name):
            alter(name, "2")
    described = admin.describe_configs([ConfigResource(ConfigResource.Type.BROKER, "1")])
    entries = next(iter(described.values())).result(10)
    assert entries["sasl.kerberos.min.time.before.relogin"].value == "58000"
    # An unknown setting is treated as sensitive because it could be a password.
    assert entries["my.own.setting"].value is None and entries["my.own.setting"].is_sensitive
    assert "unclean.leader.election.interval.ms" not in entries


def test_coordinators_work_with_a_segment_size_below_the_minimum_of_topics(make_broker):
    broker = make_broker("offsets.topic.segment.bytes=1000", "transaction.state.log.segment.bytes=1000",
                         "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
    Producer({"bootstrap.servers": broker.address, "transactional.id": "p"}).init_transactions(60)
    martlet(broker, "topic", "create", "t")
    martlet(broker, "group", "reset", "g", "t", "--to-earliest", "--execute")


def start_cluster(directory, ports):
    return subprocess.Popen(
        [BINARY, "cluster", "try", "--ports", ",".join(map(str, ports))], cwd=directory, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True)


def test_cluster_try_reports_which_port_is_in_use(tmp_path):
    ports = [free_port() for _ in range(3)]
    with socket.socket() as other:
        other.bind(("127.0.0.1", ports[1]))
        other.listen()
        cluster = start_cluster(tmp_path, ports)
        output, _ = cluster.communicate(timeout=60)
    assert cluster.returncode == 1 and f"port {ports[1]}" in output and "--ports" in output
    assert not list(tmp_path.iterdir())


def test_graceful_cluster_shutdown_logs_no_errors(tmp_path):
    ports = [free_port() for _ in range(3)]
    cluster = start_cluster(tmp_path, ports)
    logs = [tmp_path / "data-cluster" / str(number) / "broker.log" for number in (1, 2, 3)]
    until(lambda: all(log.exists() and " started " in log.read_text() for log in logs))
    cluster.send_signal(signal.SIGINT)
    assert cluster.wait(timeout=90) == 0
    for log in logs:
        assert "ERROR" not in log.read_text() and " stopped " in log.read_text()
