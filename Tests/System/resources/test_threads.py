"""Runs the broker under ThreadSanitizer with active clients on many connections.

Requires an instrumented binary. `Tools/scripts/thread-sanitizer` builds one and runs this test.
"""
import concurrent.futures
import functools
import os
import signal

import pika
import pytest
from amqp_fixtures import connect, consume, count, declare, make_amqp, pump  # noqa: F401
from clients import ConfluentClient, KcatClient, expect
from command_line import read_metrics
from harness import until
from jms_fixtures import make_jms  # noqa: F401
from mirror_fixtures import SETTINGS as MIRROR_SETTINGS, Mirror, assert_same_records
from openwire_client import logged_in

pytestmark = pytest.mark.skipif("MARTLET_TSAN" not in os.environ, reason="the program is built without ThreadSanitizer")


def admin(broker):
    from confluent_kafka.admin import AdminClient
    return AdminClient({"bootstrap.servers": broker.address})


def create(broker, topics, partitions=1, **config):
    from confluent_kafka.admin import NewTopic
    client = admin(broker)
    settings = {name.replace("_", "."): value for name, value in config.items()}
    for future in client.create_topics([NewTopic(topic, partitions, 1, config=settings) for topic in topics]).values():
        future.result(60)


def consume_in_group(broker, topic, protocol, count):
    """Consumes and commits `count` records with two members, which are often on a different event loop than their coordinator."""
    from confluent_kafka import Consumer
    settings = {"bootstrap.servers": broker.address, "group.id": f"{topic}-{protocol}", "auto.offset.reset": "earliest",
                "group.protocol": protocol}
    members = [Consumer(settings) for _ in range(2)]
    for member in members:
        member.subscribe([topic])
    seen = 0
    while seen < count:
        for member in members:
            messages = [message for message in member.consume(500, 0.2) if not message.error()]
            seen += len(messages)
            if messages:
                member.commit(asynchronous=False)
    for member in members:
        member.close()


def delete(broker, topics):
    client = admin(broker)
    for future in client.delete_topics(topics).values():
        future.result(60)


def exchange_messages(broker, number):
    """Uses each kind of queue from two connections, which are often on other event loops than the queue."""
    publisher, consumer = connect(broker).channel(), connect(broker).channel()
    if number % 2:
        publisher.confirm_delivery()
    consumer.basic_qos(prefetch_count=20)
    delayed = f"delayed{number}"
    publisher.exchange_declare(delayed, "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    rejected = declare(consumer, f"rejected{number}")
    queues = [declare(consumer, f"classic{number}"), declare(consumer, temporary=True),
              consumer.queue_declare(f"quorum{number}", durable=True, arguments={"x-queue-type": "quorum"}).method.queue,
              declare(consumer, f"priority{number}", max_priority=3, dead_letter_exchange="", dead_letter_routing_key=rejected)]
    for queue in queues:
        consumer.queue_bind(queue, delayed)
    deliveries = [consume(consumer, queue) for queue in queues]
    for index in range(200):
        publisher.basic_publish(delayed, "", "x" * index, pika.BasicProperties(headers={"x-delay": index % 2 * 10}))
    for _ in range(200):
        for got in deliveries:
            pump(consumer.connection, lambda: got)  # noqa: B023
            settle = consumer.basic_ack if got is not deliveries[-1] else functools.partial(consumer.basic_reject, requeue=False)
            settle(got.pop(0)[0].delivery_tag)
    until(lambda: count(publisher, rejected) == 200)
    assert "martlet_amqp" in "".join(read_metrics(broker))
    for queue in queues:
        publisher.queue_delete(queue)
    publisher.connection.close()
    consumer.connection.close()


def stop_without_reports(broker):
    broker.process.send_signal(signal.SIGTERM)
    code = broker.process.wait(timeout=120)
    log = broker.log.read_text()
    reports = [part.split("\n\n")[0] for part in log.split("WARNING: ThreadSanitizer")[1:]]
    assert not reports, f"{len(reports)} reports:\n" + "\n".join(reports[:3])
    assert code == 0, log[-3000:]


def test_no_data_races_between_amqp_channels_queues_and_delay_logs(make_amqp):  # noqa: F811
    broker = make_amqp("martlet.threads=4")
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(exchange_messages, [broker] * 6, range(6), timeout=600))
    stop_without_reports(broker)


def exchange_jms_messages(broker, number):
    """Sends to a queue that other threads use too, and receives its own messages through a selector."""
    producer, consumer = logged_in(broker.jms_port), logged_in(broker.jms_port).subscribe(f"jobs{number % 2}", f"owner = {number}")
    for index in range(100):
        producer.send(f"jobs{number % 2}", str(index), properties={"owner": number, "AMQ_SCHEDULED_DELAY": index % 2 * 10})
    for _ in range(100):
        consumer.acknowledge(consumer.receive())
    producer.close()
    consumer.close()


def test_no_data_races_between_jms_connections_and_queues(make_jms):  # noqa: F811
    broker = make_jms("martlet.threads=4")
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(exchange_jms_messages, [broker] * 6, range(6), timeout=600))
    stop_without_reports(broker)


def test_no_data_races_while_a_mirror_copies_and_is_promoted(make_broker):
    source, target = (make_broker("martlet.threads=4", *MIRROR_SETTINGS) for _ in range(2))
    topics = [f"t{number}" for number in range(4)]
    create(source, topics, 4)
    mirror = Mirror(target).create(source, ".*", "--groups", ".*").wait_until_caught_up(*topics)

    def work(topic):
        ConfluentClient(source.address).produce(topic, "lz4", 0, 2000)
        mirror.status()
        read_metrics(target)
        consume_in_group(source, topic, "consumer", 2000)

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(work, topics, timeout=600))
    mirror.run("promote", "--execute")
    assert [assert_same_records(source, target, topic) for topic in topics] == [2000] * 4
    stop_without_reports(target)
    stop_without_reports(source)


def test_no_data_races_under_concurrent_load(make_broker):
    # Use small segments and frequent snapshots, so that files are created and deleted while clients read and write.
    broker = make_broker("log.segment.bytes=1048576", "metadata.log.max.record.bytes.between.snapshots=2000",
                         "internal.metadata.log.segment.bytes=5000", "metadata.max.retention.bytes=20000",
                         "replica.high.watermark.checkpoint.interval.ms=100", "martlet.threads=4",
                         "log.cleaner.backoff.ms=100")
    topics = [f"t{number}" for number in range(6)]
    create(broker, topics)
    create(broker, ["synced"], 4, durability="fsync")
    create(broker, ["cleaned"], 4, cleanup_policy="compact", min_cleanable_dirty_ratio="0.01", segment_ms="1000")

    def work(number):
        client = (KcatClient if number % 3 == 0 else ConfluentClient)(broker.address)
        codec = ["none", "lz4", "zstd", "gzip", "snappy", "none"][number]
        client.produce(topics[number], codec, 0, 3000)
        client.produce(topics[number], codec, 3000, 3000)
        expect(client, topics[number], 6000)
        return number

    def churn_topics(number):
        for iteration in range(5):
            names = [f"short-{number}-{iteration}-{index}" for index in range(3)]
            create(broker, names)
            KcatClient(broker.address).produce(names[0], "none", 0, 50)
            delete(broker, names)
        return number

    def group_round_trip(topic, protocol):
        ConfluentClient(broker.address).produce(topic, "none", 0, 2000)
        consume_in_group(broker, topic, protocol, 2000)

    with concurrent.futures.ThreadPoolExecutor(12) as pool:
        jobs = [pool.submit(work, number) for number in range(6)] + [pool.submit(churn_topics, number) for number in range(2)]
        jobs += [pool.submit(group_round_trip, "synced", "classic"), pool.submit(group_round_trip, "cleaned", "consumer")]
        for job in jobs:
            job.result(600)
    # Concurrent producers and consumers on a single partition.
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        jobs = [pool.submit(ConfluentClient(broker.address).produce, topics[1], "none", 0, 500) for _ in range(4)]
        jobs += [pool.submit(expect, ConfluentClient(broker.address), topics[1], 6000) for _ in range(4)]
        for job in jobs:
            job.result(600)
    stop_without_reports(broker)
