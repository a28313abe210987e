"""Limits of connections."""
import contextlib
import pathlib
import resource
import socket
import subprocess
import time
import types

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, Broker, free_port, until
from kafka.admin import ConfigResource, ConfigResourceType, KafkaAdminClient
from quorum_fixtures import cluster, live, make_node, nodes  # noqa: F401

QUESTION = bytes.fromhex("0000000e00120000000000010004") + b"test"


def is_served(broker, host):
    """Whether a connection to `host`, which comes from the same address, gets an answer; it is kept open."""
    connection = socket.create_connection((host, broker.port), timeout=60)
    try:
        connection.sendall(QUESTION)
        return connection, bool(connection.recv(10))
    except ConnectionResetError:
        return connection, False


def served(broker, host, count):
    with contextlib.ExitStack() as stack:
        found = [is_served(broker, host) for _ in range(count)]
        for connection, _ in found:
            stack.enter_context(connection)
        return sum(yes for _, yes in found)


def expect_served(broker, host, count, limit):
    """Of `count` connections `limit` are served, as soon as those that ended before are counted no more."""
    def is_reached():
        found = served(broker, host, count)
        assert found <= limit
        return found == limit
    until(is_reached)


def test_an_address_has_no_more_connections_than_its_limit(make_broker):
    broker = make_broker("max.connections.per.ip=3")
    expect_served(broker, "127.0.0.1", 5, 3)
    # Those that ended count no more.
    expect_served(broker, "127.0.0.1", 2, 2)


def test_an_address_may_have_a_limit_of_its_own_and_another_while_the_broker_runs(make_broker):
    broker = make_broker("max.connections.per.ip=2", "max.connections.per.ip.overrides=127.0.0.1:6,10.0.0.1:1")
    expect_served(broker, "127.0.0.1", 8, 6)
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    settings = {"max.connections.per.ip.overrides": "127.0.0.1:9"}
    admin.alter_configs([ConfigResource(ConfigResourceType.BROKER, "1", configs=settings)])
    admin.close()
    expect_served(broker, "127.0.0.1", 12, 9)


def test_a_host_name_may_have_a_limit_and_the_others_are_told_of(make_broker):
    broker = make_broker("max.connections.per.ip=2", "max.connections.per.ip.overrides=localhost:6")
    expect_served(broker, "127.0.0.1", 8, 6)
    lines = [line for line in broker.log.read_text().splitlines() if "closed a new connection" in line]
    assert len(lines) == 1 and "beyond max.connections.per.ip address=127.0.0.1 listener=PLAINTEXT" in lines[0], lines
    done = subprocess.run(
        [str(BINARY), "cluster", "metrics", "-b", broker.address], capture_output=True, text=True, check=True, timeout=60)
    found = [line for line in done.stdout.splitlines() if "martlet_connections_refused_total" in line and "per.ip" in line]
    assert len(found) == 1 and float(found[0].split()[-1]) >= 2, done.stdout


def test_a_listener_may_have_limits_of_its_own(tmp_path):
    broker = Broker(tmp_path / "data")
    clients = types.SimpleNamespace(port=free_port())
    broker.settings = [
        f"listeners=PLAINTEXT://{broker.address},CLIENTS://127.0.0.1:{clients.port}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT", "inter.broker.listener.name=PLAINTEXT",
        "listener.name.clients.max.connections=4", "listener.name.clients.max.connection.creation.rate=1", "quota.window.num=3"]
    broker.start()
    try:
        began = time.monotonic()
        expect_served(clients, "127.0.0.1", 6, 4)
        # Three come at once, and the next one has to wait.
        assert time.monotonic() - began > 0.9
        expect_served(broker, "127.0.0.1", 20, 20)
    finally:
        broker.kill()


def test_a_broker_may_open_as_many_files_as_the_system_lets_it(make_broker):
    usual = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, usual[1]))
    try:
        broker = make_broker()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, usual)
    limits = pathlib.Path(f"/proc/{broker.process.pid}/limits").read_text().splitlines()
    soft, hard = next(line.split()[3:5] for line in limits if line.startswith("Max open files"))
    assert soft == hard != "256"


def run(broker, *words, lines=""):
    return subprocess.run([BINARY, *words, "-b", broker.address], input=lines, capture_output=True, text=True, timeout=60)


def test_partitions_that_there_are_no_files_for_are_refused_and_others_are_served(make_broker):
    broker = make_broker("martlet.open.segments.max=32")
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (256, 256))
    assert run(broker, "topic", "create", "small", "-p", "2").returncode == 0
    assert run(broker, "produce", "small", lines="before\n").returncode == 0
    refused = run(broker, "topic", "create", "many", "-p", "300")
    assert refused.returncode != 0 and "open files" in refused.stderr
    assert "many" not in run(broker, "topic", "list").stdout
    # Until the files for clients are used up, they are served; then the node does its own work yet.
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


def test_a_topic_is_refused_if_any_of_its_brokers_lacks_files(nodes):  # noqa: F811
    until(lambda: all(len(live(node.address)) == 3 for node in nodes))
    leader = until(lambda: next((node for node in nodes if node.leads()), None))
    small = next(node for node in nodes if node is not leader)
    admin = AdminClient({"bootstrap.servers": leader.address})

    def create(name, partitions, factor, **options):
        """Why the cluster takes no such topic; nothing if it does."""
        try:
            admin.create_topics([NewTopic(name, partitions, factor)], **options)[name].result(timeout=30)
        except KafkaException as error:
            return error.args[0].str()

    usual = resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE, (256, usual[1]))
    # The next heartbeat tells the controller.
    refusal = until(lambda: create("many", 300, 3, validate_only=True))
    assert f"Broker {small.number} would get 300 more partitions" in refusal and "ulimit -n" in refusal
    assert create("many", 300, 3) == refusal
    # Others have room.
    assert create("spread", 300, 2) is None
    found = until(lambda: admin.list_topics(timeout=60).topics.get("spread"))
    assert 0 < sum(small.number in partition.replicas for partition in found.partitions.values()) <= 160
    resource.prlimit(small.process.pid, resource.RLIMIT_NOFILE, usual)
    until(lambda: create("many", 300, 3) is None)


def test_a_start_with_fewer_files_serves_what_it_can_and_the_rest_can_be_deleted(make_broker, monkeypatch, tmp_path):
    broker = make_broker()
    # Five threads open the logs in the order of their names, and one that stalls may find no files left. So one of six is open.
    for name in "abcdef":
        assert run(broker, "topic", "create", name).returncode == 0
        assert run(broker, "produce", name, lines="before\n").returncode == 0
    assert run(broker, "topic", "create", "many", "-p", "300").returncode == 0
    broker.stop()
    limited = tmp_path / "limited"
    limited.write_text(f'#!/bin/sh\nulimit -n 200\nexec {BINARY} "$@"\n')
    limited.chmod(0o755)
    monkeypatch.setattr("harness.BINARY", limited)
    broker.start()
    assert any(run(broker, "consume", name, "-e").stdout == "before\n" for name in "abcdef")
    assert run(broker, "topic", "delete", "many", "-y").returncode == 0
    assert run(broker, "produce", "a", lines="after\n").returncode == 0
    broker.stop()
