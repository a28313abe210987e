"""Delayed delivery and deduplication with kcat, confluent-kafka, pika and the CLI, on one node and on three."""
import collections
import datetime
import json
import os
import re
import subprocess
import time

import pika
import pytest
from admin_listener import SETTING, admin_port, send_request
from amqp_fixtures import amqp, channel, connect, declare, drain, make_amqp  # noqa: F401
from clusters import AmqpCluster
from command_line import martlet
from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from console_fixtures import post
from console_pages_fixtures import page
from harness import until
from kafka_helpers import offset_range
from pika.exceptions import ChannelClosedByBroker
from queues_fixtures import counts, kcat, lines, take, waiting
from share_groups import SETTINGS, share_consumer

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

DELAYED = {"exchange_type": "x-delayed-message", "durable": True}


def now():
    return time.time_ns() // 1_000_000


def create(node, topic, *options):
    """Creates a topic with LogAppendTime, so that timestamps show when records became visible."""
    martlet(node, "topic", "create", topic, "-c", "message.timestamp.type=LogAppendTime", *options)


def read(node, topic):
    args = ["kcat", "-C", "-b", node.address, "-t", topic, "-e", "-q", "-J"]
    text = subprocess.run(args, capture_output=True, timeout=60).stdout.decode(errors="replace")
    found = [json.loads(line) for line in text.split("\n") if line]
    for record in found:
        pairs = record.get("headers", [])
        record["headers"] = dict(zip(pairs[::2], pairs[1::2], strict=True))
    return found


def values(node, topic):
    return [record["payload"] for record in read(node, topic)]


def read_all(node, topic, count):
    return until(lambda: len(found := read(node, topic)) >= count and found)


def send(node, topic, records, producer=None, **settings):
    """Sends values with their headers in one batch, and returns the offset or the error of each."""
    producer = producer or Producer({"bootstrap.servers": node.address, "linger.ms": 200, "log_level": 0, **settings})
    producer.list_topics(topic, timeout=60)
    results = []
    for value, headers in records:
        producer.produce(topic, value, key=value, partition=0, headers=headers,
                         on_delivery=lambda error, message: results.append(error or message.offset()))
    assert producer.flush(120) == 0
    return results


def test_delayed_records_are_split_from_their_batch_and_delivered_in_due_order(broker):
    for codec in ["none", "zstd"]:
        create(broker, codec)
        due = now() + 3000
        text = datetime.datetime.fromtimestamp((due + 500) / 1000, datetime.UTC).isoformat(timespec="milliseconds")
        records = [("last", {"martlet-deliver-at": text, "own": "x"}), ("plain", {}), ("long ago", {"martlet-deliver-at": "1000"})]
        records += [(f"same{number}", {"martlet-deliver-at": str(due)}) for number in range(20)]
        offsets = send(broker, codec, records, **{"compression.type": codec, "enable.idempotence": True})
        found = read_all(broker, codec, 23)
        assert [(record["offset"], record["payload"]) for record in found if record["offset"] in offsets] == [
            (offsets[1], "plain"), (offsets[2], "long ago")]
        found = [record for record in found if record["offset"] not in offsets]
        assert [record["payload"] for record in found] == [value for value, _ in records[3:]] + ["last"]
        assert all(record["ts"] >= due and record["key"] == record["payload"] for record in found)
        assert found[-1]["ts"] >= max(due + 500, int(found[-1]["headers"].pop("martlet-sent-at")))
        assert found[-1]["headers"] == {"martlet-delayed": text, "own": "x"}


def test_delayed_records_are_produced_listed_and_canceled_across_a_crash(make_broker):
    node = make_broker(SETTING)
    create(node, "orders", "--partitions", "3")
    kcat(node, "orders", "a:1\nb:2\nb:3\nc:<4>\n", "-K:", "-H", "martlet-delay=level18")
    martlet(node, "produce", "orders", "--delay", "30d", "-k", "far", input="5\n")
    assert waiting(node) == [{"topic": "orders", "waiting": 5}] and values(node, "orders") == []
    assert "canceled 2 records" in martlet(node, "scheduled", "cancel", "orders", "--key", "b").stderr
    assert martlet(node, "scheduled", "cancel", "orders", "--key", "b", check=False).returncode != 0
    started = now()
    martlet(node, "produce", "orders", "--delay", "2s", input="soon\n")
    node.kill()
    node.log.unlink()
    node.start()
    [soon] = read_all(node, "orders", 1)
    assert soon["payload"] == "soon" and soon["ts"] >= started + 2000
    rows = {row["key"]: row for row in until(lambda: waiting(node, "orders"))}
    assert sorted(rows) == ["a", "c", "far"] and waiting(node, "orders", "-k", "far") == [rows["far"]]
    assert "&lt;4&gt;" in page(node, "topic-delayed?name=orders")
    assert "It will never be delivered." in post(node, "topic-delayed?name=orders", id=rows["c"]["id"])[2]
    assert post(node, "topic-delayed?name=orders", id=rows["c"]["id"], confirmed=1)[0] == 303
    martlet(node, "scheduled", "cancel", "orders", rows["a"]["id"])
    assert waiting(node, "orders") == [rows["far"]]
    martlet(node, "scheduled", "cancel", "orders", "--all", "-y")
    assert waiting(node) == [] and values(node, "orders") == ["soon"]
    assert "__delayed" not in martlet(node, "topic", "list").stdout


def test_invalid_delay_is_rejected_with_a_reason(broker):
    create(broker, "plain")
    create(broker, "compacted", "-c", "cleanup.policy=compact")
    for topic, options, reason in [
        ("plain", ["-H", "martlet-delay=soon"], "'soon'; expected a duration such as 30s"),
        ("plain", ["-H", f"martlet-deliver-at={now() // 1000 + 60}"], "expected milliseconds since 1970"),
        ("plain", ["--delay", "400d"], "martlet.delay.max.ms"),
        ("plain", ["--delay", "30"], "expected a duration with a unit"),
        ("plain", ["--delay", "1s", "--transactional-id", "one"], "Transactional records cannot be delayed"),
        ("compacted", ["--delay", "1s", "-k", "k"], "Compacted topics do not accept delayed records"),
    ]:
        result = martlet(broker, "produce", topic, *options, input="x\n", check=False)
        assert result.returncode != 0 and reason in result.stderr, result.stderr
    assert "topic 'none' does not exist" in martlet(broker, "scheduled", "list", "none", check=False).stderr
    [error] = send(broker, "plain", [("x", {"martlet-delay": "-5"})])
    assert error.code() == KafkaError.INVALID_RECORD and waiting(broker) == []


def test_share_and_amqp_consumers_skip_offset_gaps_left_by_delayed_records(make_amqp):
    node = make_amqp(*SETTINGS)
    channel = connect(node).channel()
    channel.queue_declare("amqp", durable=True)
    martlet(node, "queue", "create", "jobs")
    martlet(node, "queue", "publish", "jobs", "--delay", "1h", input=lines(range(7)))
    until(lambda: counts(node)[0] == 0)
    for name in ["jobs", "amqp"]:
        martlet(node, "queue", "publish", name, "--delay", "1s", input=lines(range(3)))
        send(node, f"queue.{name}", [("3", {"martlet-delay": "1s"}), ("now", {}), ("4", {"martlet-delay": "1s"})])
    consumer, got = share_consumer(node.address, "queue.jobs", "queue.jobs"), []
    assert sorted(take(consumer, 6)) == [*"01234", "now"]
    consumer.close()
    until(lambda: got.extend(drain(channel, "amqp")) or len(got) >= 6)
    assert sorted(got) == [*"01234", "now"]


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_gaps_in_a_batch_do_not_count_against_a_prefetch_limit(make_broker, codec):
    node = make_broker(*SETTINGS, SETTING)
    martlet(node, "queue", "create", "jobs", "--prefetch", "1")
    gap = [("later", {"martlet-delay": "2h"})] * 30
    for first, second in ("ab", "cd"):
        send(node, "queue.jobs", [*gap, (first, {}), *gap, (second, {}), *gap], **{"compression.type": codec})
    assert martlet(node, "work", "queue.jobs", "-g", "queue.jobs", "-n", "4").stdout.split() == [*"abcd"]
    # The metric counts acquired offsets, so it would include the gaps.
    assert re.search(rb"^martlet_share_deliveries_total 4$", send_request(admin_port(node), "/metrics")[2], re.M)


def test_delayed_exchange_routes_with_the_bindings_at_delivery_time(channel):
    with pytest.raises(ChannelClosedByBroker, match="'x-delayed-type' must be an existing exchange type"):
        channel.connection.channel().exchange_declare("none", **DELAYED)
    channel.exchange_declare("later", arguments={"x-delayed-type": "topic"}, **DELAYED)
    channel.exchange_bind("later", "amq.fanout")
    queues = [declare(channel, "log"), declare(channel, "memory", temporary=True)]
    for queue in queues:
        channel.queue_bind(queue, "later", "a.*")
    channel.confirm_delivery()
    started = now()
    for exchange, key, delay in [("later", "a.far", 3_600_000), ("amq.fanout", "a.late", "900"), ("later", "b", 50),
                                 ("later", "a.now", 0)]:
        channel.basic_publish(exchange, key, key, pika.BasicProperties(headers={"x-delay": delay}), mandatory=True)
    for queue in queues:
        got = [until(lambda queue=queue: (one := channel.basic_get(queue, auto_ack=True))[0] and one) for _ in range(2)]
        assert now() >= started + 900 and drain(channel, queue) == []
        assert sorted((method.exchange, body, properties.headers["x-delay"]) for method, properties, body in got) == [
            ("amq.fanout", b"a.late", -900), ("later", b"a.now", 0)]


def test_deduplication_works_across_producers_and_after_a_crash(broker):
    martlet(broker, "topic", "create", "payments", "-c", "martlet.dedup.window.ms=3600000")
    ids = [(f"{name}{copy}", {"martlet-id": name}) for name, copy in ["a1", "b1", "a2"]]
    assert send(broker, "payments", [*ids, ("no id", {}), ("no id", {})], **{"compression.type": "lz4"}) == list(range(5))
    kcat(broker, "payments", "b2\n", "-H", "martlet-id=b")
    # This record's timestamp does not reflect its arrival time.
    martlet(broker, "produce", "payments", "-H", "martlet-id=old", "--timestamp=-2d", input="old1\n")
    broker.kill()
    broker.start()
    for name in ["a", "old", "c", "c"]:
        martlet(broker, "produce", "payments", "-H", f"martlet-id={name}", input=f"{name}3\n")
    assert values(broker, "payments") == ["a1", "b1", "no id", "no id", "old1", "c3"]
    send(broker, "payments", [("c4", {"martlet-id": "c"})])
    newest = AdminClient({"bootstrap.servers": broker.address})
    [found] = newest.list_offsets({TopicPartition("payments", 0): OffsetSpec.max_timestamp()}).values()
    assert found.result(60).offset == read(broker, "payments")[-1]["offset"]
    assert 'martlet_dedup_dropped_total{topic="payments"}' in martlet(broker, "cluster", "metrics").stdout
    martlet(broker, "topic", "set", "payments", "martlet.dedup.window.ms=200")
    until(lambda: kcat(broker, "payments", "a4\n", "-H", "martlet-id=a") or "a4" in values(broker, "payments"))


def test_deduplication_id_in_a_transaction_takes_effect_on_commit(broker):
    martlet(broker, "topic", "create", "payments", "-c", "martlet.dedup.window.ms=3600000")
    first = Producer({"bootstrap.servers": broker.address, "transactional.id": "first"})
    first.init_transactions(60)
    for name, end in [("aborted", first.abort_transaction), ("committed", first.commit_transaction)]:
        first.begin_transaction()
        send(broker, "payments", [(f"{name}1", {"martlet-id": name})], first)
        [error] = send(broker, "payments", [(f"{name}2", {"martlet-id": name})], retries=0)
        assert error.code() == KafkaError.NOT_ENOUGH_REPLICAS
        end(60)
        assert not isinstance(send(broker, "payments", [(f"{name}3", {"martlet-id": name})])[0], KafkaError)
    assert values(broker, "payments") == ["aborted3", "committed1"]


def test_a_queue_that_has_forgotten_its_copy_gets_no_second_one_while_another_is_full(amqp, channel):
    declare(channel, "mail")
    martlet(amqp, "topic", "set", "queue.mail", "martlet.queue.keep.ms=1")
    martlet(amqp, "queue", "create", "audit", "--max-records", "1", "--overflow", "reject")
    channel.confirm_delivery()
    channel.exchange_declare("later", arguments={"x-delayed-type": "fanout"}, **DELAYED)
    for queue in ("mail", "audit"):
        channel.queue_bind(queue, "later")
    channel.basic_publish("", "audit", "filler")
    channel.basic_publish("later", "", "reminder", pika.BasicProperties(headers={"x-delay": 100}))
    assert until(lambda: drain(channel, "mail")) == ["reminder"]
    until(lambda: offset_range(amqp, "queue.mail") == (1, 1))
    amqp.stop()
    # A new replica has no producer state for the batches that were deleted before it began.
    for file in amqp.directory.glob("queue.mail-0/0*"):
        file.unlink()
    (amqp.directory / "queue.mail-0" / f"{1:020}.log").touch()
    channel, audited = connect(amqp.start()).channel(), []
    until(lambda: audited.extend(drain(channel, "audit")) or audited == ["filler", "reminder"])
    until(lambda: waiting(amqp) == [])
    assert drain(channel, "mail") == []


def test_a_delayed_record_elsewhere_does_not_make_a_new_leader_read_its_backlog(amqp, channel):
    declare(channel, "jobs")
    kcat(amqp, "queue.jobs", ("x" * 10_000 + "\n") * 4000, "-X", "batch.size=100000")
    create(amqp, "other")
    kcat(amqp, "other", "later\n", "-H", "martlet-delay=1h")
    amqp.stop()
    for segment in amqp.directory.glob("queue.jobs-0/*.log"):
        with segment.open() as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    assert connect(amqp.start()).channel().basic_get("jobs")[0].message_count == 3999
    for _ in range(3):
        counts(amqp)
    cached = subprocess.check_output(["fincore", "-bno", "RES", *amqp.directory.glob("queue.jobs-0/*.log")])
    assert sum(map(int, cached.split())) < 30_000_000


def test_leader_failures_cause_no_early_duplicate_or_lost_delayed_records(tmp_path):
    cluster = AmqpCluster(tmp_path, has_links=False)
    cluster.start()
    try:
        create(cluster, "timed", "-r", "3", "--partitions", "3")
        create(cluster, "once", "-r", "3", "-c", "martlet.dedup.window.ms=3600000")
        channel = cluster.channel(cluster.nodes[0])
        channel.exchange_declare("later", arguments={"x-delayed-type": "fanout"}, **DELAYED)
        channel.queue_bind(channel.queue_declare("jobs", durable=True).method.queue, "later")
        producer = Producer({"bootstrap.servers": cluster.servers, "enable.idempotence": True, "log_level": 0})
        dues, errors = {}, []
        for victim in cluster.nodes:
            channel = cluster.channel(victim)
            for number in range(len(dues), len(dues) + 100):
                dues[str(number)] = now() + 30 * (number % 100)
                headers = {"martlet-deliver-at": str(dues[str(number)]), "martlet-id": str(number % 120)}
                for topic in ["timed", "once"]:
                    producer.produce(topic, str(number), key=str(number), headers=headers,
                                     on_delivery=lambda error, _: errors.append(error))
                if number % 10 == 0:
                    channel.basic_publish("later", "", str(number), pika.BasicProperties(headers={"x-delay": 1500}))
            kcat(cluster, "once", "kcat\n", "-H", "martlet-id=kcat", "-H", "martlet-delay=500")
            victim.kill()
            assert producer.flush(120) == 0 and not any(errors)
            victim.start()
            cluster.settle()
        until(lambda: waiting(cluster) == [])
        found = read_all(cluster, "timed", len(dues))
        assert sorted(record["payload"] for record in found) == sorted(dues)
        assert all(record["ts"] >= dues[record["payload"]] for record in found)
        ids = collections.Counter(record["headers"]["martlet-id"] for record in read_all(cluster, "once", 121))
        assert len(ids) == 121 and set(ids.values()) == {1}
        assert sorted(int(record["payload"]) for record in read_all(cluster, "queue.jobs", 30)) == list(range(0, 300, 10))
        admin = AdminClient({"bootstrap.servers": cluster.servers})
        topics = admin.list_topics(timeout=60).topics
        days = [topic for name, topic in topics.items() if name.startswith("__delayed-")]
        assert {len(partition.replicas) for day in days for partition in day.partitions.values()} == {3}
    finally:
        cluster.end()
