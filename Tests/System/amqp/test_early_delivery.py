"""A classic queue with one replica delivers a message once it is written. Everything else waits for the sync."""
import select
import time
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest
from amqp_fixtures import connect, consume, declare, drain, make_amqp, method, publish, pump  # noqa: F401
from bulk_amqp import BASIC_ACK, BASIC_NACK, BulkClient, message
from clusters import cluster, live, make_node  # noqa: F401
from disk_faults import FaultyDisk
from harness import free_port, until
from kafka import TopicPartition
from kafka.admin import KafkaAdminClient


@pytest.fixture
def node(make_amqp, tmp_path):  # noqa: F811
    disk = FaultyDisk(tmp_path, tmp_path)
    disk.only("queue.jobs")
    broker = make_amqp(environment=disk.environment)
    broker.disk = disk
    yield broker
    disk.syncs_hang = 0


def high_watermark(node):
    consumer = confluent_kafka.Consumer({"bootstrap.servers": node.address, "group.id": "watermarks"})
    try:
        return consumer.get_watermark_offsets(confluent_kafka.TopicPartition("queue.jobs", 0), timeout=60)[1]
    finally:
        consumer.close()


def pass_message_through_other_queue(node):
    """Returns after the broker has committed a later declaration, and handled a later message."""
    channel = connect(node).channel()
    publish(channel, declare(channel, "other", temporary=True), "barrier")
    assert drain(channel, "other") == ["barrier"]
    channel.connection.close()


def has_input(client):
    return bool(select.select([client.socket], [], [], 0)[0])


def publish_during_sync(node, publisher, consumer, arguments):
    """Passes message 0 through the queue, and publishes message 1, whose sync hangs."""
    publisher.declare("jobs", arguments)
    consumer.consume("jobs", 10)
    publisher.publish({0: message("", "jobs", 0)}, set())
    assert consumer.receive() == (1, 0)
    syncs = node.disk.syncs
    node.disk.syncs_hang = 1
    publisher.socket.sendall(message("", "jobs", 1))
    until(lambda: node.disk.syncs > syncs)
    pass_message_through_other_queue(node)
    assert not has_input(publisher) and high_watermark(node) == 1


def test_consumer_gets_a_message_before_its_confirm_and_the_high_watermark(node):
    with BulkClient(node) as publisher, BulkClient(node) as consumer:
        publish_during_sync(node, publisher, consumer, {})
        assert consumer.receive() == (2, 1)
        node.disk.syncs_hang = 0
        publisher.expect(BASIC_ACK)
        assert high_watermark(node) == 2


@pytest.mark.parametrize("arguments", [{"x-queue-type": "quorum"}, {"x-max-length": 100}])
def test_other_queues_deliver_at_the_high_watermark(node, arguments):
    with BulkClient(node) as publisher, BulkClient(node) as consumer:
        publish_during_sync(node, publisher, consumer, arguments)
        assert not has_input(consumer)
        node.disk.syncs_hang = 0
        assert consumer.receive() == (2, 1)


def test_ack_is_stored_only_after_its_message(node):
    with BulkClient(node) as publisher, BulkClient(node) as consumer:
        publish_during_sync(node, publisher, consumer, {})
        consumer.ack(consumer.receive()[0])
        consumer.socket.sendall(method(1, 20, 40, bytes(7)))
        pass_message_through_other_queue(node)
        assert not has_input(consumer), "channel.close-ok must wait until the ack is stored"
        node.kill()
    node.disk.syncs_hang = 0
    node.start()
    with BulkClient(node) as consumer:
        consumer.consume("jobs", 10)
        assert [consumer.receive()[1] for _ in range(2)] == [0, 1]


def stream_transient_messages(node, count):
    """Passes unconfirmed transient messages through the queue one at a time. Returns the syncs per second."""
    channel = connect(node).channel()
    got = consume(channel, declare(channel, "jobs"), auto_ack=True)
    syncs, start = node.disk.syncs, time.monotonic()
    for number in range(count):
        publish(channel, "jobs", str(number))
        while len(got) <= number:
            channel.connection.process_data_events(60)
    assert [body for _, body in got] == list(map(str, range(count)))
    return (node.disk.syncs - syncs) / (time.monotonic() - start)


def test_unconfirmed_transient_messages_share_syncs_and_reach_the_high_watermark(node):
    # One sync per 20 ms for the messages, one for their acks, and a few for delivery reservations.
    assert stream_transient_messages(node, 1000) < 150
    until(lambda: high_watermark(node) == 1000)


def test_transient_message_is_confirmed_only_after_its_sync(node):
    channel = connect(node).channel()
    got = consume(channel, declare(channel, "jobs"))
    publisher = connect(node).channel()
    publisher.confirm_delivery()
    publish(publisher, "jobs", "first")
    pump(channel.connection, lambda: got)
    node.disk.syncs_hang = 1
    with ThreadPoolExecutor() as threads:
        confirmed = threads.submit(publish, publisher, "jobs", "confirmed")
        pump(channel.connection, lambda: len(got) == 2)
        publish(channel, "jobs", "unconfirmed")
        pump(channel.connection, lambda: len(got) == 3)
        pass_message_through_other_queue(node)
        is_confirmed_early = confirmed.done()
        node.disk.syncs_hang = 0
    assert not is_confirmed_early and confirmed.exception() is None


def test_written_messages_hold_no_memory_until_their_sync(node):
    channel = connect(node).channel()
    received = []
    channel.basic_consume(declare(channel, "jobs"), lambda *delivery: received.append(len(delivery[-1])), auto_ack=True)

    def pass_messages(count):
        for total in range(len(received) + 1, len(received) + count + 1):
            channel.basic_publish("", "jobs", bytes(400_000))
            channel.connection.process_data_events(60)
            assert len(received) == total

    pass_messages(10)
    before = node.resident_kib("RssAnon")
    node.disk.syncs_hang = 1
    pass_messages(200)
    assert node.resident_kib("RssAnon") - before < 40 << 10


def test_unsynced_messages_are_confirmed_by_the_next_leader(make_node, tmp_path, monkeypatch):  # noqa: F811
    """The new leader recognizes only the last five of the batches that are resent."""
    disk = FaultyDisk(tmp_path, tmp_path)
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    port = free_port()
    nodes = [make_node(controller, controller_quorum_voters=f"1@127.0.0.1:{port}") for controller in (port, None)]
    first = nodes[0]
    first.amqp_port = free_port()
    first.settings |= {"martlet.amqp.listeners": f"AMQP://127.0.0.1:{first.amqp_port}", "default.replication.factor": 1}
    first.start()
    until(lambda: live(first.address))
    with BulkClient(first) as publisher, BulkClient(first) as consumer:
        publisher.declare("jobs")
        consumer.consume("jobs", 100)
        publisher.publish({0: message("", "jobs", 0)}, set())
        assert consumer.receive()[1] == 0
        nodes[1].start()
        until(lambda: len(live(first.address)) == 2)
        disk.only("data-1/queue.jobs")
        disk.syncs_hang = 1
        for number in range(1, 11):
            publisher.socket.sendall(message("", "jobs", number))
            assert consumer.receive()[1] == number
        KafkaAdminClient(bootstrap_servers=first.address).alter_partition_reassignments({TopicPartition("queue.jobs", 0): [2]})
        last_tag = 0
        while last_tag < 11:
            kind, fields = publisher.expect(BASIC_ACK, BASIC_NACK)
            assert kind == BASIC_ACK
            last_tag = int.from_bytes(fields[:8])
    disk.syncs_hang = 0
