"""Delayed delivery, deduplication and dead-lettering within the node's memory and file limits; counts of delayed messages."""
import json
import resource

import pika
import pytest
from admin_listener import SETTING, admin_port, send_request
from amqp_fixtures import connect, count, declare, drain, make_amqp  # noqa: F401
from command_line import martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness import until
from queues_fixtures import counts, waiting
from share_groups import SETTINGS

# ruff: noqa: F811

LATER = ("later", {"martlet-delay": "2h"})


def budget(size):
    return f"martlet.memory.budget.bytes={size}"


def send(node, topics, records, **settings):
    """Sends values with their headers to each topic, in as few batches as possible."""
    producer = Producer({"bootstrap.servers": node.address, "linger.ms": 200, "log_level": 0, **settings})
    errors = []
    for topic in topics:
        producer.list_topics(topic, timeout=60)
        for value, headers in records:
            producer.produce(topic, value, partition=0, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(120) == 0 and not any(errors), set(map(str, errors))


def values(node, topic):
    return martlet(node, "consume", topic, "--offset", "start", "-e").stdout.split()


def delayed_exchange(channel, name, kind="fanout"):
    channel.exchange_declare(name, "x-delayed-message", durable=True, arguments={"x-delayed-type": kind})


def publish_delayed(channel, exchange, body, key=""):
    channel.basic_publish(exchange, key, body, pika.BasicProperties(headers={"x-delay": 300}))


def test_busy_partitions_forget_their_oldest_ids_and_health_reports_it(make_broker):
    # Enough for 8,192 IDs.
    node = make_broker(SETTING, budget(1 << 20))
    sizes = {"early": 300, "busy1": 10_000, "busy2": 10_000, "busy3": 10_000, "late": 300}
    for topic, size in sizes.items():
        martlet(node, "topic", "create", topic, "--partitions", "1", "-c", "martlet.dedup.window.ms=86400000")
        send(node, [topic], [("", {"martlet-id": str(number)}) for number in range(size)])
    for attempt in range(2):
        for topic, size in sizes.items():
            send(node, [topic], [("old", {"martlet-id": str(attempt)}), ("recent", {"martlet-id": str(size - 200)})])
            assert values(node, topic) == (["old"] * (attempt + 1) if "busy" in topic else [])
        health = martlet(node, "cluster", "health", check=False).stdout
        assert [topic for topic in sizes if f"IDs of topic {topic} " in health] == ["busy1", "busy2", "busy3"]
        assert b'martlet_dedup_forgotten_total{topic="busy1"}' in send_request(admin_port(node), "/metrics")[2]
        assert "forgetting deduplication IDs" in node.log.read_text()
        node.kill()
        node.log.unlink()
        node.start()


def test_large_delayed_messages_reach_a_wide_fanout_in_bounded_memory(make_amqp):
    node = make_amqp(budget(16 << 20))
    channel = connect(node).channel()
    channel.confirm_delivery()
    queues = [declare(channel, f"q{number}") for number in range(16)]
    for exchange in "abc":
        delayed_exchange(channel, exchange)
        for queue in queues:
            channel.queue_bind(queue, exchange)
    before = node.resident_kib("VmHWM")
    for exchange in "abc":
        publish_delayed(channel, exchange, bytes(4 << 20))
    until(lambda: waiting(node) == [], 120)
    assert node.resident_kib("VmHWM") - before < 64 << 10
    assert [count(channel, queue) for queue in queues] == [3] * 16


def test_the_largest_delayed_message_is_in_memory_at_most_three_times(make_amqp):
    """The release, the batch for one queue and one queue's read of its head each need a copy."""
    size = 16_000_000
    node = make_amqp(budget(16 << 20), "martlet.threads=4")
    channel = connect(node).channel()
    channel.confirm_delivery()
    delayed_exchange(channel, "later")
    queues = [declare(channel, f"q{number}") for number in range(8)]
    for queue in queues:
        channel.queue_bind(queue, "later")
    before = node.resident_kib("RssAnon")
    publish_delayed(channel, "later", bytes(size))
    until(lambda: waiting(node) == [], 120)
    assert (node.resident_kib("VmHWM") - node.resident_kib("RssFile") - before) * 1024 / size < 3.6
    assert [count(channel, queue) for queue in queues] == [1] * 8


def test_delayed_messages_are_routed_once_and_in_order_with_a_tiny_budget(make_amqp):
    channel = connect(make_amqp(budget(1 << 20))).channel()
    delayed_exchange(channel, "later", "direct")
    queues = [declare(channel, f"q{number}", temporary=number % 10 == 0) for number in range(20)]
    for queue in queues:
        channel.queue_bind(queue, "later", queue)
    for number in range(600):
        publish_delayed(channel, "later", str(number), key=queues[number % 20])
    for index, queue in enumerate(queues):
        until(lambda queue=queue: count(channel, queue) >= 30)
        assert drain(channel, queue) == [str(number) for number in range(index, 600, 20)]


def test_delayed_messages_wait_for_temporary_queues_that_are_out_of_memory(make_amqp):
    node = make_amqp("martlet.amqp.queues.max.bytes=1048576")
    channel = connect(node).channel()
    delayed_exchange(channel, "later")
    queues = [declare(channel, temporary=True) for _ in range(12)]
    for queue in queues:
        channel.queue_bind(queue, "later")
    publish_delayed(channel, "later", bytes(2 << 20))
    until(lambda: "cannot deliver delayed records" in node.log.read_text())
    got = []
    until(lambda: got.extend(queue for queue in queues for _ in drain(channel, queue)) or len(got) >= 12)
    until(lambda: waiting(node) == [])
    assert sorted(got) == sorted(queues) and not any(count(channel, queue) for queue in queues)


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_delayed_messages_count_as_delayed_and_are_purged(make_amqp, codec):
    node = make_amqp(*SETTINGS)
    declare(connect(node).channel(), "amqp")
    martlet(node, "queue", "create", "jobs")
    for records in ([("a", {})], [LATER] * 3, [LATER, ("b", {}), LATER, ("c", {}), LATER]):
        send(node, ["queue.jobs", "queue.amqp"], records, **{"compression.type": codec})
    until(lambda: counts(node)[:3] == (3, 0, 6))
    node.kill()
    node.start()
    until(lambda: [(row["ready"], row["delayed"]) for row in json.loads(martlet(node, "queue", "list", "-o", "json").stdout)]
          == [(3, 6)] * 2)
    channel = connect(node).channel()
    assert count(channel, "amqp") == 3
    assert [channel.basic_get("amqp", auto_ack=True)[0].message_count for _ in range(2)] == [2, 1]
    assert martlet(node, "queue", "get", "jobs", "-n", "2").stdout.split() == ["a", "b"]
    for name in ["jobs", "amqp"]:
        until(lambda name=name: counts(node, name)[:3] == (1, 0, 6))
        assert "canceled 6 delayed messages" in martlet(node, "queue", "purge", name, "-y").stderr
        until(lambda name=name: counts(node, name)[:3] == (0, 0, 0))


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_delayed_messages_do_not_count_toward_length_limits(make_amqp, codec):
    node = make_amqp(*SETTINGS)
    channel = connect(node).channel()
    martlet(node, "queue", "create", "drop", "--max-records", "4")
    martlet(node, "queue", "create", "reject", "--max-records", "4", "--overflow", "reject")
    names = ["drop", declare(channel, "head", max_length=4), "reject",
             declare(channel, "refuse", max_length=4, overflow="reject-publish")]
    topics = [f"queue.{name}" for name in names]
    for records in ([("a", {})], [LATER] * 9, [LATER, ("b", {}), *[LATER] * 9, ("c", {}), LATER], [("d", {})]):
        send(node, topics, records, **{"compression.type": codec})
    send(node, topics[:2], [LATER, ("e", {})])
    for name, expected in zip(names, ["bcde", "bcde", "abcd", "abcd"], strict=True):
        until(lambda name=name: count(channel, name) == 4)
        assert drain(channel, name) == [*expected]


def test_long_delays_leave_partitions_for_topics_and_short_delays(broker):
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (128, 128))
    martlet(broker, "topic", "create", "orders", "--partitions", "1")
    # The controller learns of the new limit with the next heartbeat.
    until(lambda: martlet(broker, "topic", "create", "many", "--partitions", "100", "--dry-run", check=False).returncode)
    for days in range(3, 80):
        result = martlet(broker, "produce", "orders", "--delay", f"{days}d", input="x\n", check=False)
        if result.returncode:
            break
    assert days > 20 and "open file limit" in result.stderr and "shorter delays" in result.stderr
    assert waiting(broker) == [{"topic": "orders", "waiting": days - 3}]
    martlet(broker, "topic", "create", "other", "--partitions", "10")
    martlet(broker, "produce", "orders", "--delay", "100ms", input="soon\n")
    until(lambda: values(broker, "orders") == ["soon"])


def test_backlogs_that_expire_together_are_dead_lettered_in_bounded_memory(make_broker):
    node = make_broker(*SETTINGS, SETTING, budget(16 << 20))
    topics = [f"queue.q{number}" for number in range(60)]
    martlet(node, "queue", "create", *topics, "--dead-letters")
    # Each batch is tiny on disk, and 1.5 MB when decompressed.
    send(node, topics, [("x" * 100_000, {})] * 15,
         **{"compression.type": "zstd", "batch.size": 4 << 20, "message.max.bytes": 4 << 20})
    before = node.resident_kib("RssAnon")
    admin = AdminClient({"bootstrap.servers": node.address})
    ttl = [ConfigEntry("martlet.record.ttl.ms", "1", incremental_operation=AlterConfigOpType.SET)]
    changes = admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=ttl) for topic in topics])
    for change in changes.values():
        change.result(60)
    mapped = []

    def is_done():
        metrics = send_request(admin_port(node), "/metrics")[2]
        mapped.append(node.resident_kib("RssFile"))
        return b"martlet_share_dead_letters_total 900" in metrics

    until(is_done, 60)
    # The peak includes the mapped segments, which can be unmapped again at any time.
    assert node.resident_kib("VmHWM") - max(mapped) - before < 20 << 10
    assert values(node, "dlq.queue.q0") == ["x" * 100_000] * 15
