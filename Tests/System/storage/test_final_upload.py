"""The upload before a tiered topic's deletion is complete or reported, and only nodes can request one."""
import struct

import pika
import pytest
from access_fixtures import ACCESS, PASSWORDS, PLAIN
from bucket_fixtures import create, key, make_tiered, raw_offset, read, send, store  # noqa: F401
from clusters import cluster, live, make_node  # noqa: F401
from command_line import martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions
from disk_faults import FaultyDisk
from harness import free_port, pause, resume_process, until
from raw_client import RawClient
from replication_fixtures import described

# ruff: noqa: F811

HOURLY = "martlet.remote.roll.ms=3600000"
FLUSH = -102
CLUSTER_AUTHORIZATION_FAILED = 31
BEFORE_DELETION = "deleting a topic before its latest records were uploaded"
AFTER_DELETION = "deleted records that were not uploaded"


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def warnings(node, message):
    return [line for line in node.log.read_text().splitlines() if " WARN " in line and message in line]


def delete(address, topic, timeout_ms=60_000):
    client = RawClient(address)
    client.request(20, 1, struct.pack(">i", 1) + text(topic) + struct.pack(">i", timeout_ms))
    assert client.response()[-2:] == bytes(2)


def assert_restores(node, count):
    martlet(node, "topic", "restore", "t", "-y")
    assert read(node, "t") == list(range(count))
    assert not warnings(node, BEFORE_DELETION) and not warnings(node, AFTER_DELETION)


@pytest.fixture
def make_cluster(make_node, store):
    """Returns a factory for a dedicated controller and two brokers, of which the second has the only replica of `t`."""
    def make():
        port = free_port()
        settings = dict(setting.split("=", 1) for setting in [*store.settings, HOURLY])
        settings["controller.quorum.voters"] = f"1@127.0.0.1:{port}"
        controller = make_node(port, process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{port}", **settings)
        controller.address = f"127.0.0.1:{port}"
        nodes = [controller, make_node(**settings), make_node(**settings)]
        for node in nodes:
            node.start()
        until(lambda: len(live(nodes[1].address)) == 2)
        create(nodes[1], "t", "--replica-assignment", "3")
        send(nodes[1], "t", range(10))
        return nodes
    return make


def test_clients_cannot_send_internal_offset_queries(make_tiered, store):
    users = f"127.0.0.1:{free_port()}"
    node = make_tiered(store, HOURLY)
    node.stop()
    node.settings += [
        *ACCESS, f"listeners=PLAINTEXT://{node.address},USERS://{users}", "sasl.enabled.mechanisms=PLAIN",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT",
        f"listener.name.users.plain.sasl.jaas.config={PLAIN};"]
    node.start()
    create(node, "t")
    martlet(node, "acl", "add", "--allow", "alice", "--operation", "describe", "--topic", "t")
    client = RawClient(users)
    assert client.login("alice", PASSWORDS["alice"])[0] == 0

    def error_code(timestamp):
        # Replica ID -2 is exempt from the check of the request version.
        client.request(2, 1, struct.pack(">ii", -2, 1) + text("t") + struct.pack(">iiq", 1, 0, timestamp))
        return struct.unpack(">hqq", client.response()[-18:])[0]

    until(lambda: error_code(-1) == 0)
    assert [error_code(timestamp) for timestamp in (-100, -101, FLUSH)] == [CLUSTER_AUTHORIZATION_FAILED] * 3


@pytest.mark.parametrize("timeout_ms", [60_000, 0])
def test_deletion_uploads_to_the_current_end_after_an_earlier_upload(make_tiered, store, timeout_ms):
    node = make_tiered(store, HOURLY)
    create(node, "t")
    send(node, "t", range(10))
    until(lambda: raw_offset(node, "t", FLUSH) == (0, 0))
    send(node, "t", range(10, 50))
    delete(node.address, "t", timeout_ms)
    assert_restores(node, 50)


def test_deletion_on_a_controller_listener_uploads(make_node, store):
    port = free_port()
    settings = dict(setting.split("=", 1) for setting in [*store.settings, HOURLY])
    node = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}", **settings)
    node.start()
    until(lambda: live(node.address))
    create(node, "t")
    send(node, "t", range(10))
    delete(f"127.0.0.1:{port}", "t")
    assert_restores(node, 10)


def test_deleting_an_amqp_stream_uploads(make_tiered, store):
    port = free_port()
    node = make_tiered(store, HOURLY, f"martlet.amqp.listeners=AMQP://127.0.0.1:{port}")
    until(lambda: f"amqp://127.0.0.1:{port}" in node.log.read_text())
    channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)).channel()
    channel.confirm_delivery()
    channel.queue_declare("events", durable=True, arguments={"x-queue-type": "stream"})
    [topic] = [word for word in martlet(node, "topic", "list").stdout.split() if "events" in word]
    martlet(node, "topic", "set", topic, "remote.storage.enable=true")
    channel.basic_publish("", "events", b"the last message")
    channel.queue_delete("events")
    assert store.contains(".log", "the last message")


def test_records_behind_an_open_transaction_are_reported(make_tiered, store, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    node = make_tiered(store, HOURLY, environment=disk.environment)
    create(node, "t")
    # During this rename, the replica has resigned, but the event loops do not know of the deletion yet.
    disk.only("/t-0")
    disk.rename_delay_us = 400_000
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "open", "log_level": 0})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("t", b"uncommitted")
    assert producer.flush(120) == 0
    send(node, "t", range(10))
    delete(node.address, "t", 3000)
    assert "topic=t " in warnings(node, BEFORE_DELETION)[0]
    assert "records=11" in until(lambda: warnings(node, AFTER_DELETION))[0]


def test_leader_that_does_not_respond_is_reported(make_cluster):
    _, broker, leader = make_cluster()
    pause(leader.process)
    delete(broker.address, "t", 6000)
    resume_process(leader.process)
    assert "partition=t-0" in warnings(broker, BEFORE_DELETION)[0]


def test_partition_without_a_leader_is_reported(make_cluster):
    _, broker, leader = make_cluster()
    leader.kill()
    until(lambda: described([broker], "t")[0].leader == -1)
    delete(broker.address, "t", 6000)
    assert "no leader" in warnings(broker, BEFORE_DELETION)[0]


def test_deletion_on_a_dedicated_controller_is_reported(make_cluster):
    controller, _, leader = make_cluster()
    delete(controller.address, "t")
    assert "topic=t " in warnings(controller, BEFORE_DELETION)[0]
    assert "records=10" in until(lambda: warnings(leader, AFTER_DELETION))[0]


@pytest.mark.parametrize("settings", [[], ["remote.log.copy.disable=true", "local.retention.ms=-2"]], ids=["copying", "paused"])
def test_deleted_records_do_not_return_with_a_restore(make_tiered, store, settings):
    node = make_tiered(store, HOURLY)
    create(node, "t")
    send(node, "t", range(50))
    until(lambda: raw_offset(node, "t", FLUSH) == (0, 0))
    martlet(node, "topic", "set", "t", "retention.ms=-1", *settings, "-y")
    # After the first start offset marker, the next one is not due for a minute.
    martlet(node, "topic", "delete-records", "t", "--offset", "10", "--execute")
    until(lambda: store.names("/start-"))
    martlet(node, "topic", "delete-records", "t", "--offset", "20", "--execute")
    delete(node.address, "t")
    martlet(node, "topic", "restore", "t", "-y")
    assert read(node, "t") == list(range(20, 50)) and not warnings(node, BEFORE_DELETION)


def test_settings_and_partitions_changed_right_before_the_deletion_are_restored(make_tiered, store):
    node = make_tiered(store, HOURLY)
    create(node, "t")
    until(lambda: store.names("/topics/"))
    admin = AdminClient({"bootstrap.servers": node.address})
    admin.create_partitions([NewPartitions("t", 3)])["t"].result(60)
    martlet(node, "topic", "set", "t", "retention.ms=123456789000", "-y")
    delete(node.address, "t")
    assert "t: 3 partitions" in martlet(node, "topic", "restore", "t", "-y").stdout
    assert "123456789000" in martlet(node, "topic", "settings", "t", "-o", "json").stdout
