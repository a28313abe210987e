"""One queue has one policy: a limit applies to AMQP and Kafka clients alike, whichever side has set it."""
import json
import random
import shutil

import pytest
from amqp_fixtures import connect, consume, count, declare, drain, make_amqp, publish, pump  # noqa: F401
from command_line import martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from harness import until
from pika.exceptions import ChannelClosedByBroker
from queue_clients import AmqpClient, KafkaClient, receive_until
from queues_fixtures import counts, dead_letters, kcat
from share_groups import SETTINGS, share_consumer

SOURCES = ["argument", "policy", "setting"]
FLAGS = {
    "delivery-limit": lambda limit: ["--max-attempts", str(limit + 1)],
    "message-ttl": lambda ttl: ["--ttl", f"{ttl}ms"],
    "max-length": lambda length: ["--max-records", str(length)],
    "overflow": lambda _: ["--overflow", "reject"],
}


@pytest.fixture
def node(make_amqp):  # noqa: F811
    return make_amqp(*SETTINGS)


@pytest.fixture(params=[AmqpClient, KafkaClient])
def client(request, node):
    created = request.param(node)
    yield created
    created.close()


def create(node, source, rules):
    """Creates the queue `jobs` with a dead-letter target. Returns a function that lists the dead letters so far."""
    if source == "setting":
        martlet(node, "queue", "create", "jobs", "--dead-letters", *(flag for name in rules for flag in FLAGS[name](rules[name])))
        return lambda: [body for body, _ in dead_letters(node, "dlq.queue.jobs")]
    channel, dead = connect(node).channel(), []
    channel.queue_bind(declare(channel, "dead"), "amq.fanout")
    rules = rules | {"dead-letter-exchange": "amq.fanout"}
    arguments = {f"x-{name}": value for name, value in rules.items() if source == "argument"}
    channel.queue_declare("jobs", durable=True, arguments=arguments | {"x-queue-type": "quorum"})
    if source == "policy":
        martlet(node, "amqp", "policy", "set", "rules", "^jobs$", json.dumps(rules))
    return lambda: dead.extend(drain(channel, "dead")) or dead


@pytest.mark.parametrize("source", SOURCES)
def test_delivery_limit_and_reject_lead_to_the_dead_letter_target(node, client, source):
    dead = create(node, source, {"delivery-limit": 2})
    assert client.send("poison")
    assert receive_until(client, "RELEASE", lambda _: dead()) == ["poison"] * 3
    assert client.send("invalid")
    assert receive_until(client, "REJECT", lambda _: len(dead()) > 1) == ["invalid"]
    assert dead() == ["poison", "invalid"]


@pytest.mark.parametrize("source", SOURCES)
def test_expired_messages_are_dead_lettered(node, client, source):
    dead = create(node, source, {"message-ttl": 1})
    assert client.send("old")
    assert until(dead) == ["old"]


@pytest.mark.parametrize("source", SOURCES)
def test_full_queue_drops_its_head(node, client, source):
    dead = create(node, source, {"max-length": 2})
    assert all(map(client.send, "abc"))
    assert until(dead) == ["a"]
    assert receive_until(client, "ACCEPT", lambda received: len(received) >= 2) == ["b", "c"]


@pytest.mark.parametrize("source", SOURCES)
def test_full_queue_rejects_publishes(node, client, source):
    create(node, source, {"max-length": 2, "overflow": "reject-publish"})
    assert list(map(client.send, "abc")) == [True, True, False]
    assert receive_until(client, "ACCEPT", lambda received: len(received) >= 2) == ["a", "b"]
    until(lambda: client.send("d"))


@pytest.mark.parametrize("source", ["argument", "setting"])
@pytest.mark.parametrize("make_client", [AmqpClient, KafkaClient])
def test_dead_letters_are_stored_on_a_disk_that_refuses_producers(node, make_client, source):
    """Otherwise the pending dead letters would keep the segments whose deletion frees the disk."""
    create(node, source, {})
    assert AmqpClient(node).send("first") and AmqpClient(node).send("second")
    receive_until(AmqpClient(node), "REJECT", bool)
    node.stop()
    node.settings += [f"martlet.disk.reserve.bytes={shutil.disk_usage(node.directory).free * 5 // 4}"]
    channel = connect(node.start()).channel()
    assert not KafkaClient(node).send("refused")
    client = make_client(node)
    receive_until(client, "REJECT", bool)
    client.close()
    until(lambda: (count(channel, "dead") if source == "argument" else len(dead_letters(node, "dlq.queue.jobs"))) >= 2)


def test_retry_delay_applies_and_counts_as_delayed(node, client):
    create(node, "argument", {})
    martlet(node, "group", "set", "queue.jobs", "martlet.share.retry.delays=1s,1h")
    assert client.send("later")
    receive_until(client, "RELEASE", lambda received: len(received) == 2)
    assert client.send("now")
    assert receive_until(client, "ACCEPT", bool) == ["now"]
    until(lambda: counts(node)[:3] == (0, 0, 1))
    assert count(connect(node).channel(), "jobs") == 0


def test_arguments_take_precedence_over_group_settings(node, client):
    dead = create(node, "argument", {"delivery-limit": 11})
    martlet(node, "topic", "create", "dlq.unused", "-c", "errors.deadletterqueue.group.enable=true")
    martlet(node, "group", "set", "queue.jobs", "share.delivery.count.limit=2", "errors.deadletterqueue.topic.name=dlq.unused")
    assert client.send("poison")
    assert len(receive_until(client, "RELEASE", lambda _: dead())) == 12
    assert dead_letters(node, "dlq.unused") == []


def test_expired_message_behind_the_head_is_not_delivered(node, client):
    dead = create(node, "argument", {})
    channel = AmqpClient(node).channel
    publish(channel, "jobs", "a")
    publish(channel, "jobs", "expired", expiration="0")
    publish(channel, "jobs", "b")
    assert receive_until(client, "ACCEPT", lambda received: "b" in received) == ["a", "b"]
    assert until(dead) == ["expired"]


def test_share_group_default_does_not_limit_amqp_consumers(node):
    martlet(node, "queue", "create", "jobs")
    amqp = AmqpClient(node)
    assert amqp.send("poison")
    assert [amqp.receive("RELEASE") for _ in range(30)] == [["poison"]] * 30


def test_byte_limit_excludes_messages_that_kafka_consumers_have_taken(node):
    create(node, "argument", {"max-length-bytes": 3})
    amqp = AmqpClient(node)
    assert all(map(amqp.send, "abc"))
    assert martlet(node, "queue", "get", "jobs", "-n", "2").stdout == "a\nb\n"
    assert all(map(amqp.send, "de"))
    assert drain(amqp.channel, "jobs") == ["c", "d", "e"]


def test_byte_limit_excludes_messages_that_were_consumed_out_of_order(node):
    martlet(node, "queue", "create", "jobs", "--max-bytes", "100000")
    amqp = AmqpClient(node)
    waiting = [str(number) for number in range(50)]
    assert all(map(amqp.send, waiting))
    selective = connect(node).channel()
    taken = consume(selective, "jobs", auto_ack=True, arguments={"x-selector": "JMSPriority = 9"})
    for number in range(50):
        assert amqp.send("x" * 10_000, priority=9)
        pump(selective.connection, lambda number=number: len(taken) > number)
    assert drain(amqp.channel, "jobs") == waiting


def test_byte_limit_excludes_a_consumed_part_of_a_compressed_batch(node):
    martlet(node, "queue", "create", "jobs", "--max-bytes", "100000")
    martlet(node, "topic", "set", "queue.jobs", "compression.type=producer")
    selective = connect(node).channel()
    taken = consume(selective, "jobs", auto_ack=True, arguments={"x-selector": "kind = 'fast'"})
    producer = Producer({"bootstrap.servers": node.address, "compression.type": "zstd", "linger.ms": 10_000})
    waiting = [f"{number:<20000}" for number in range(20)]
    for number, body in enumerate(waiting):
        producer.produce("queue.jobs", body, headers={"kind": "slow"})
        producer.produce("queue.jobs", random.Random(number).randbytes(20_000).hex(), headers={"kind": "fast"})
        assert producer.flush(60) == 0
        pump(selective.connection, lambda number=number: len(taken) > number)
    assert drain(selective, "jobs") == waiting


def test_byte_limit_drops_the_oldest_compressed_batches(node):
    martlet(node, "queue", "create", "jobs", "--max-bytes", "100000")
    martlet(node, "topic", "set", "queue.jobs", "compression.type=producer")
    producer = Producer({"bootstrap.servers": node.address, "compression.type": "zstd", "linger.ms": 10_000})
    bodies = [random.Random(number).randbytes(7500).hex() for number in range(40)]
    for start in range(0, 40, 4):
        for body in bodies[start:start + 4]:
            producer.produce("queue.jobs", body)
        assert producer.flush(60) == 0
    # Three batches fit, and the batch that crosses the limit loses its first record.
    channel = connect(node).channel()
    until(lambda: count(channel, "jobs") == 15)
    assert drain(channel, "jobs") == bodies[-15:]


def test_messages_in_retry_backoff_do_not_displace_ready_ones(node):
    create(node, "argument", {"max-length": 2})
    martlet(node, "group", "set", "queue.jobs", "martlet.share.retry.delays=1h")
    amqp = AmqpClient(node)
    for body in "ab":
        assert amqp.send(body) and amqp.receive("RELEASE") == [body]
    assert all(map(amqp.send, "cd"))
    assert drain(amqp.channel, "jobs") == ["c", "d"]


def queue_names(node):
    return AdminClient({"bootstrap.servers": node.address}).list_topics(timeout=60).topics


def test_a_share_consumer_keeps_a_queue_in_use(node):
    channel = connect(node).channel()
    channel.queue_declare("jobs", durable=True, auto_delete=True)
    worker = KafkaClient(node)
    until(lambda: worker.receive("ACCEPT") or channel.queue_declare("jobs", passive=True).method.consumer_count == 1)
    with pytest.raises(ChannelClosedByBroker, match="in use"):
        connect(node).channel().queue_delete("jobs", if_unused=True)
    channel.basic_cancel(channel.basic_consume("jobs", lambda *_: None))

    def set_expiry(name, pattern):
        martlet(node, "amqp", "policy", "set", name, pattern, json.dumps({"expires": 1000}))

    # The other queue shows that more than the expiry period has passed.
    set_expiry("first", "^jobs$")
    declare(channel, "unused")
    set_expiry("second", "^unused$")
    until(lambda: worker.receive("ACCEPT") or "queue.unused" not in queue_names(node))
    assert "queue.jobs" in queue_names(node)
    worker.close()
    until(lambda: "queue.jobs" not in queue_names(node))


def test_a_member_of_any_required_group_keeps_a_queue_in_use(node):
    """The queue's own share partition knows nothing of this worker, like a new leader of a busy one."""
    channel = connect(node).channel()
    channel.queue_declare("jobs", durable=True, auto_delete=True)
    martlet(node, "topic", "set", "queue.jobs", "martlet.queue.groups=queue.jobs,audit")
    martlet(node, "group", "set", "audit", "share.auto.offset.reset=earliest")
    publish(channel, "jobs", "a")
    worker = KafkaClient(node)
    worker.consumer = share_consumer(node.address, "audit", "queue.jobs")
    receive_until(worker, "ACCEPT", bool)
    channel.basic_cancel(channel.basic_consume("jobs", lambda *_: None))
    assert channel.queue_declare("jobs", passive=True)
    with pytest.raises(ChannelClosedByBroker, match="in use"):
        connect(node).channel().queue_delete("jobs", if_unused=True)
    worker.close()
    channel.queue_delete("jobs", if_unused=True)


def test_a_ttl_stamp_that_was_copied_from_another_queue_does_not_apply(node, client):
    dead = create(node, "argument", {})
    kcat(node, "queue.jobs", "forwarded\n", "-H", "amqp-ttl=0")
    assert receive_until(client, "ACCEPT", lambda received: received or dead()) == ["forwarded"]
