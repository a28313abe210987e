"""Connection limits and open file limits."""
import contextlib
import pathlib
import resource
import socket
import time
import types

from clusters import cluster, live, make_node, nodes  # noqa: F401
from command_line import martlet
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, Broker, free_port, until
from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient

API_VERSIONS = bytes.fromhex("0000000e00120000000000010004") + b"test"


def is_served(broker, host):
    """Connects to `host` from the same address. Returns the open connection and whether it received a response."""
    connection = socket.create_connection((host, broker.port), timeout=60)
    try:
        connection.sendall(API_VERSIONS)
        return connection, bool(connection.recv(10))
    except ConnectionResetError:
        return connection, False


def count_served(broker, host, count):
    with contextlib.ExitStack() as stack:
        found = [is_served(broker, host) for _ in range(count)]
        for connection, _ in found:
            stack.enter_context(connection)
        return sum(yes for _, yes in found)


def expect_served(broker, host, count, limit):
    """Waits until exactly `limit` of `count` connections are served. Recently closed connections may still count at first."""
    def is_reached():
        found = count_served(broker, host, count)
        assert found <= limit
        return found == limit
    until(is_reached)


def test_per_ip_connection_limit_is_enforced(make_broker):
    broker = make_broker("max.connections.per.ip=3")
    expect_served(broker, "127.0.0.1", 5, 3)
    # Closed connections no longer count toward the limit.
    expect_served(broker, "127.0.0.1", 2, 2)


def test_per_ip_override_applies_and_can_be_changed_dynamically(make_broker):
    broker = make_broker("max.connections.per.ip=2", "max.connections.per.ip.overrides=127.0.0.1:6,10.0.0.1:1")
    expect_served(broker, "127.0.0.1", 8, 6)
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    settings = {"max.connections.per.ip.overrides": "127.0.0.1:9"}
    admin.alter_configs([ConfigResource(ConfigResourceType.BROKER, "1", configs=settings)])
    admin.close()
    expect_served(broker, "127.0.0.1", 12, 9)


def test_host_name_override_applies_and_rejections_are_reported(make_broker):
    broker = make_broker("max.connections.per.ip=2", "max.connections.per.ip.overrides=localhost:6")
    expect_served(broker, "127.0.0.1", 8, 6)
    lines = [line for line in broker.log.read_text().splitlines() if "closed a new connection" in line]
    assert len(lines) == 1 and "that exceeded max.connections.per.ip address=127.0.0.1 listener=PLAINTEXT" in lines[0], lines
    result = martlet(broker, "cluster", "metrics", timeout=60)
    found = [line for line in result.stdout.splitlines() if "martlet_connections_refused_total" in line and "per.ip" in line]
    assert len(found) == 1 and float(found[0].split()[-1]) >= 2, result.stdout


def test_per_listener_connection_limits_are_enforced(tmp_path):
    broker = Broker(tmp_path / "data")
    clients = types.SimpleNamespace(port=free_port())
    broker.settings = [
        f"listeners=PLAINTEXT://{broker.address},CLIENTS://127.0.0.1:{clients.port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
        "listener.name.clients.max.connections=4", "listener.name.clients.max.connection.creation.rate=1", "quota.window.num=3"]
    broker.start()
    try:
        started = time.monotonic()
        expect_served(clients, "127.0.0.1", 6, 4)
        # Three connections are accepted immediately, and the fourth is throttled.
        assert time.monotonic() - started > 0.9
        expect_served(broker, "127.0.0.1", 20, 20)
    finally:
        broker.kill()


def test_broker_raises_its_open_file_limit_to_the_hard_limit(make_broker):
    original = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, original[1]))
    try:
        broker = make_broker()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, original)
    limits = pathlib.Path(f"/proc/{broker.process.pid}/limits").read_text().splitlines()
    soft, hard = next(line.split()[3:5] for line in limits if line.startswith("Max open files"))
    assert soft == hard != "256"


def run(broker, *args, lines=""):
    return martlet(broker, *args, check=False, input=lines, timeout=60)


def test_partitions_beyond_the_open_file_limit_are_rejected_and_others_are_served(make_broker):
    broker = make_broker("martlet.open.segments.max=32")
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (256, 256))
    assert run(broker, "topic", "create", "small", "-p", "2").returncode == 0
    assert run(broker, "produce", "small", lines="before\n").returncode == 0
    refused = run(broker, "topic", "create", "many", "-p", "300")
    assert refused.returncode != 0 and "open file limit" in refused.stderr
    assert "many" not in run(broker, "topic", "list").stdout
    # Clients are served until their share of file descriptors runs out. The node keeps enough for its own work.
    with contextlib.ExitStack() as stack:
        found = [is_served(broker, "127.0.0.1") for _ in range(300)]
        for connection, _ in found:
            stack.enter_context(connection)
        assert 100 < sum(yes for _, yes in found) < 240
    until(lambda: run(broker, "consume", "small", "-e").stdout == "before\n")
    assert broker.log.read_text().count("refused a connection") == 1
    assert run(broker, "topic", "delete", "small", "-y").returncode == 0
    broker.stop()
    assert "ERROR" not in broker.log.read_text()


def test_topic_is_rejected_if_any_of_its_brokers_lacks_file_descriptors(nodes):  # noqa: F811
    until(lambda: all(len(live(node.address)) == 3 for node in nodes))
    leader = until(lambda: next((node for node in nodes if node.is_quorum_leader()), None))
    small = next(node for node in nodes if node is not leader)
    admin = AdminClient({"bootstrap.servers": leader.address})

    def create(name, partitions, factor, **options):
        """Tries to create a topic. Returns the error message, or None on success."""
        try:
            admin.create_topics([NewTopic(name, partitions, factor)], **options)[name].result(timeout=30)
        except KafkaException as error:
            return error.args[0].str()

    original = resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE, (256, original[1]))
    # The broker's next heartbeat reports the new limit to the controller.
    refusal = until(lambda: create("many", 300, 3, validate_only=True))
    assert f"Broker {small.number} would get 300 more partitions" in refusal and "ulimit -n" in refusal
    assert create("many", 300, 3) == refusal
    # The other brokers have spare capacity.
    assert create("spread", 300, 2) is None
    found = until(lambda: admin.list_topics(timeout=60).topics.get("spread"))
    assert 0 < sum(small.number in partition.replicas for partition in found.partitions.values()) <= 160
    resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE, original)
    until(lambda: create("many", 300, 3) is None)


def test_restart_with_a_lower_file_limit_serves_some_logs_and_allows_deletion(make_broker, monkeypatch, tmp_path):
    broker = make_broker()
    # Five threads open the logs in name order, and a stalled thread may find no file descriptors left. With six topics, at least
    # one is opened.
    for name in "abcdef":
        assert run(broker, "topic", "create", name).returncode == 0
        assert run(broker, "produce", name, lines="before\n").returncode == 0
    assert run(broker, "topic", "create", "many", "-p", "300").returncode == 0
    broker.stop()
    limited = tmp_path / "limited"
    limited.write_text(f'#!/bin/sh\nulimit -n 200\nexec {BINARY} "$@"\n')
    limited.chmod(0o755)
    monkeypatch.setattr(broker, "program", limited)
    broker.start()
    assert any(run(broker, "consume", name, "-e").stdout == "before\n" for name in "abcdef")
    assert run(broker, "topic", "delete", "many", "-y").returncode == 0
    assert run(broker, "produce", "a", lines="after\n").returncode == 0
    broker.stop()
