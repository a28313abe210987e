"""A log directory belongs to one node of one cluster, and only one process can use it at a time."""
import subprocess

from command_line import random_uuid, run_martlet
from harness import BINARY, free_port, until


def startup_error(broker, *settings):
    """Starts a broker on the given broker's log directory, expects it to fail, and returns its stderr."""
    args = [str(BINARY), "broker", "--set", f"listeners=PLAINTEXT://{broker.address}", "--set", f"log.dirs={broker.directory}"]
    result = subprocess.run(args + [f"--set={setting}" for setting in settings], capture_output=True, text=True, timeout=30)
    assert result.returncode == 1, result.stderr
    return result.stderr


def test_log_directory_of_another_node_or_cluster_is_rejected(make_broker):
    broker = make_broker()
    assert "another process is using the log directory" in startup_error(broker)
    broker.stop()
    remedy = ". If the data is from a standalone node and you do not need its topics, stop that node and empty the directory"
    assert f"{broker.directory} belongs to node 1, but node.id is 7{remedy}" in startup_error(broker, "node.id=7")
    output = startup_error(broker, "cluster.id=AAAAAAAAAAAAAAAAAAAAAQ")
    assert f"{broker.directory} belongs to cluster " in output and f"but cluster.id is AAAAAAAAAAAAAAAAAAAAAQ{remedy}" in output
    broker.start()
    broker.stop()


def test_standalone_node_warns_that_configured_voters_are_ignored(make_broker):
    warning = "controller.quorum.voters has no effect: the metadata log contains a different voter set"
    broker = make_broker()
    broker.stop()
    assert warning not in broker.log.read_text()
    voters = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    broker.settings = [
        "process.roles=broker,controller", "node.id=1", "controller.listener.names=CONTROLLER",
        f"listeners=PLAINTEXT://{broker.address},CONTROLLER://{voters[0]}",
        "controller.quorum.voters=" + ",".join(f"{number}@{address}" for number, address in enumerate(voters, 1))]
    broker.start()
    line = until(lambda: [line for line in broker.log.read_text().splitlines() if warning in line], 30)[0]
    assert line.endswith("configured=1,2,3 voters=1"), line
    broker.stop()


def test_metadata_log_in_an_unexpected_directory_is_reported(make_broker_on, tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    broker = make_broker_on(first, f"log.dirs={first},{second}")
    broker.stop()
    for settings in ([f"log.dirs={second},{first}"], [f"log.dirs={first},{second}", f"metadata.log.dir={second}"]):
        assert f"the metadata log is in {first}, but the configuration expects it in {second}" in startup_error(broker, *settings)
    broker.start()
    broker.stop()


# The settings in the server.properties that Apache Kafka ships for a single combined node.
KAFKA_DEFAULT_CONFIG = """\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:{controller}
listeners=PLAINTEXT://:{port},CONTROLLER://:{controller}
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs={folder}
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
"""


def test_default_kafka_server_properties_are_accepted(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text(KAFKA_DEFAULT_CONFIG.format(port=free_port(), controller=free_port(), folder=tmp_path / "data"))
    run_martlet("config", "check", file, timeout=30)
    cluster = random_uuid()
    run_martlet("storage", "format", "--standalone", "--cluster-id", cluster, "--config", file, timeout=30)
