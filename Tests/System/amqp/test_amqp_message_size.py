"""martlet.amqp.message.max.bytes on every path that a message takes."""
import os
import socket
import struct
import zlib

import pika
import pytest
from amqp_fixtures import connect, declare, make_amqp, publish  # noqa: F401
from clusters import AmqpCluster, stop
from command_line import martlet
from confluent_kafka import Consumer, TopicPartition
from harness import FULL, until
from memory_cgroup import LimitedBroker, memory_cgroup
from pika.exceptions import ChannelClosedByBroker, NackError

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

SETTING = "martlet.amqp.message.max.bytes"
# Both sizes exceed a queue's segment.bytes.
SIZE = (128 if FULL else 34) << 20


@pytest.fixture(autouse=True)
def raise_client_limit(monkeypatch):
    monkeypatch.setattr(pika.connection.Parameters, "DEFAULT_MAX_INBOUND_MESSAGE_BODY_SIZE", SIZE, raising=False)


@pytest.fixture(scope="module")
def body():
    return os.urandom(1 << 20) * (SIZE >> 20)


def receive(channel, queue, body):
    """Waits for a message, checks that it has `body`, and returns its delivery tag."""
    method, _, got = until(lambda: (found := channel.basic_get(queue))[0] and found, 120)
    assert zlib.crc32(got) == zlib.crc32(body)
    return method.delivery_tag


def confirming(broker):
    channel = connect(broker).channel()
    channel.confirm_delivery()
    return channel


def test_lower_limit_is_enforced(make_amqp):
    channel = confirming(make_amqp(f"{SETTING}=100"))
    publish(channel, declare(channel, "q"), bytes(100), headers={"not counted": "x" * 1000})
    with pytest.raises(ChannelClosedByBroker, match="message size 101 is larger than configured max size 100"):
        publish(channel, "q", bytes(101))


def test_claiming_to_be_a_broker_does_not_lift_the_request_limit_unless_the_message_size_was_raised(make_amqp):
    broker = make_amqp("socket.request.max.bytes=1000000")
    host, port = broker.address.split(":")
    with socket.create_connection((host, int(port)), timeout=60) as link:
        link.sendall(struct.pack(">IHHIH", 25 << 20, 18, 0, 1, 8) + b"broker-2")
        assert link.recv(1) == b""
    until(lambda: "invalid request size" in broker.log.read_text())


def test_limit_that_memory_cannot_serve_is_refused_at_startup(tmp_path):
    with memory_cgroup(256 << 20) as group:
        broker = LimitedBroker(tmp_path / "data", group, [f"{SETTING}={128 << 20}"])
        broker.launch()
        try:
            assert broker.process.wait(timeout=60) != 0
        finally:
            broker.kill()
    assert f"lower the setting to {32 << 20}" in broker.log.read_text()


def test_raised_limit_covers_temporary_queues_and_dead_letter_topics_but_not_explicit_topic_limits(make_amqp, body):
    amqp = make_amqp(f"{SETTING}={SIZE}")
    channel = confirming(amqp)
    publish(channel, declare(channel, "temporary", temporary=True), body)
    channel.basic_ack(receive(channel, "temporary", body))

    martlet(amqp, "queue", "create", "jobs", "--dead-letters")
    publish(channel, "jobs", body)
    channel.basic_reject(receive(channel, "jobs", body), requeue=False)
    consumer = Consumer({"bootstrap.servers": amqp.address, "group.id": "reader", "receive.message.max.bytes": 2 * SIZE})
    consumer.assign([TopicPartition("dlq.queue.jobs", 0, 0)])
    assert len(consumer.poll(120)) == SIZE
    consumer.close()

    martlet(amqp, "topic", "set", "queue.jobs", "max.message.bytes=1000")
    with pytest.raises(NackError):
        until(lambda: publish(channel, "jobs", bytes(1000)))


def test_raised_limit_applies_to_existing_queues_once_every_broker_has_it(tmp_path, request, body):
    cluster = AmqpCluster(tmp_path, has_links=False)
    request.addfinalizer(cluster.end)
    first, second, third = cluster.nodes
    for node in cluster.nodes:
        node.settings["socket.request.max.bytes"] = 20 << 20
    first.settings[SETTING] = second.settings[SETTING] = SIZE
    cluster.start()
    cluster.declare("dead")
    cluster.declare("work", dead_letter_exchange="", dead_letter_routing_key="dead")
    with pytest.raises(ChannelClosedByBroker, match="configured max size 16777216"):
        publish(cluster.channel(first), "work", body)
    until(lambda: "brokers=3" in first.log.read_text())

    stop(third)
    third.settings[SETTING] = SIZE
    cluster.restart_stopped_nodes()
    _, publisher, consumer = map(cluster.channel, cluster.declare("work", dead_letter_exchange="", dead_letter_routing_key="dead"))
    publish(publisher, "work", body)
    consumer.basic_ack(receive(consumer, "work", body))
    publisher.exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    publisher.queue_bind("work", "later")
    publisher.basic_publish("later", "", body, pika.BasicProperties(headers={"x-delay": 1}))
    consumer.basic_reject(receive(consumer, "work", body), requeue=False)
    receive(consumer, "dead", body)

    # The stored message survives a crash, and is still delivered through another broker after the limit is lowered.
    for node in cluster.nodes:
        node.kill()
        del node.settings[SETTING]
    cluster.start()
    receive(cluster.channel(cluster.declare("dead")[1]), "dead", body)
