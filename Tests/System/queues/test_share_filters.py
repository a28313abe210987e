"""Share groups with `martlet.share.filter`, read with confluent-kafka's ShareConsumer."""
import json
import time

import pytest
from clusters import LoopbackCluster
from command_line import martlet, read_metrics
from confluent_kafka import AcknowledgeType, Producer
from harness import until
from share_groups import NO_TIMEOUTS, SETTINGS, share_consumer


@pytest.fixture
def broker(make_broker):
    """A broker with the single-partition topic `jobs` and the group `workers`, which starts at the earliest offset."""
    created = make_broker(*SETTINGS, *NO_TIMEOUTS)
    martlet(created, "topic", "create", "jobs", "--partitions", "1")
    martlet(created, "group", "set", "workers", "share.auto.offset.reset=earliest")
    return created


def set_filter(broker, selector, *settings, group="workers", **options):
    return martlet(broker, "group", "set", group, f"martlet.share.filter={selector}", *settings, **options)


def produce(address, numbers, **headers):
    """Produces numbers, with their remainders by 100 and by 2 in the headers `percent` and `odd`."""
    errors = []
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "batch.num.messages": 500,
                         "queue.buffering.max.messages": 0, "delivery.report.only.error": True, "log_level": 0,
                         "on_delivery": lambda error, _: errors.append(error)})
    for number in numbers:
        producer.produce("jobs", str(number), key=str(number % 7), headers={"percent": str(number % 100), "odd": str(number % 2),
                                                                            **headers})
    assert producer.flush(300) == 0 and not errors, errors[:3]


def receive(consumer, count, verdict=lambda message: AcknowledgeType.ACCEPT):
    """Returns the values of at least `count` deliveries."""
    received = []

    def poll():
        for message in consumer.poll(0.2):
            assert message.error() is None, message.error()
            received.append(int(message.value()))
            consumer.acknowledge(message, verdict(message))
        consumer.commit_sync(10)
        return len(received) >= count
    until(poll, 300)
    return received


def lag(broker):
    found = martlet(broker, "group", "describe", "workers", "--sample", "0", "--no-headers", check=False).stdout.split()
    return int(found[5]) if len(found) > 5 and found[5].isdigit() else None


@pytest.mark.parametrize("settings", [[], ["martlet.share.key.order.enable=true"]])
def test_only_matching_records_are_delivered(broker, settings):
    set_filter(broker, "percent = 7", *settings)
    produce(broker.address, range(10_000))
    consumer = share_consumer(broker.address, "workers", "jobs")
    assert sorted(receive(consumer, 100)) == list(range(7, 10_000, 100))
    until(lambda: not consumer.poll(0.1) and lag(broker) == 0)
    metrics = read_metrics(broker)
    assert (metrics["martlet_share_filtered_total"], metrics["martlet_share_deliveries_total"]) == (9900, 100)
    assert "skips records (9900 recently) that do not match the filter percent = 7" in martlet(
        broker, "group", "explain", "workers").stderr
    described, = json.loads(martlet(broker, "group", "describe", "workers", "--sample", "0", "-o", "json").stdout)
    assert described["filter"] == "percent = 7"
    consumer.close()


@pytest.mark.parametrize("count", [30_000, pytest.param(1_000_000, marks=pytest.mark.long)])
def test_a_parked_fetch_reads_past_records_that_do_not_match_and_the_progress_is_stored(broker, count):
    set_filter(broker, "kind = 'wanted'")
    produce(broker.address, range(count))
    produce(broker.address, [count], kind="wanted")
    # The one fetch would otherwise time out only after the test has.
    consumer = share_consumer(broker.address, "workers", "jobs", fetch_wait_max_ms=300_000, socket_timeout_ms=300_000)
    assert receive(consumer, 1) == [count]
    broker.kill()
    broker.start()
    until(lambda: lag(broker) == 0)


@pytest.mark.parametrize("count", [10_000, pytest.param(1_000_000, marks=pytest.mark.long)])
def test_every_second_record_matches_while_one_is_held(broker, count):
    set_filter(broker, "odd = 1")
    produce(broker.address, [1])
    holder = share_consumer(broker.address, "workers", "jobs")
    assert [message.value() for message in until(lambda: holder.poll(0.2))] == [b"1"]
    produce(broker.address, range(2, count))
    consumer = share_consumer(broker.address, "workers", "jobs", max_poll_records=1000)
    assert sorted(receive(consumer, count // 2 - 1)) == list(range(3, count, 2))
    # The stored state must hold the skipped and acknowledged records behind the held one.
    broker.kill()
    broker.start()
    produce(broker.address, [count, count + 1])
    assert sorted(receive(share_consumer(broker.address, "workers", "jobs"), 2)) == [1, count + 1]


def test_a_batch_has_more_matches_than_the_stored_state_holds(broker):
    set_filter(broker, '"record.offset" % 10 <> 0')
    martlet(broker, "produce", "jobs", "--linger", "1m", input="".join(f"{number}\n" for number in range(20_000)))
    consumer = share_consumer(broker.address, "workers", "jobs", max_poll_records=1000)
    assert receive(consumer, 18_000) == [number for number in range(20_000) if number % 10]
    assert read_metrics(broker)["martlet_share_filtered_total"] == 2000
    consumer.close()


def test_a_new_filter_applies_to_records_that_were_neither_delivered_nor_skipped(broker):
    martlet(broker, "group", "set", "workers", "martlet.share.member.max.records=1")
    produce(broker.address, range(10))

    def work(count, command="cat"):
        return martlet(broker, "work", "jobs", "-g", "workers", "-n", str(count), "--exec", command).stdout
    assert work(1) == "0"
    work(1, "false")
    set_filter(broker, "percent IN ('2', '4', '6')")
    # The record 1 does not match, but keeps its remaining attempts.
    assert work(2) == "12"
    set_filter(broker, "percent >= 5")
    assert work(1) == "6"
    set_filter(broker, "")
    produce(broker.address, [10])
    assert work(1) == "10"


def test_a_filter_changes_while_a_consumer_reads(broker):
    consumer = share_consumer(broker.address, "workers", "jobs")
    for step, (selector, wanted) in enumerate([("", range(100)), ("odd = 0", range(0, 100, 2)), ("percent > 97", [98, 99])] * 2):
        set_filter(broker, selector)
        produce(broker.address, range(step * 100, step * 100 + 100))
        assert receive(consumer, len(wanted)) == [step * 100 + number for number in wanted]
        until(lambda: not consumer.poll(0.1) and lag(broker) == 0)
    consumer.close()


def test_skipped_records_are_not_dead_lettered_even_if_they_have_expired(broker):
    martlet(broker, "topic", "create", "dlq.jobs", "--partitions", "1", "-c", "errors.deadletterqueue.group.enable=true")
    set_filter(broker, "percent = 3", "errors.deadletterqueue.topic.name=dlq.jobs",
               "errors.deadletterqueue.copy.record.enable=true")
    produce(broker.address, range(100), **{"martlet-ttl": "0"})
    produce(broker.address, range(100, 200))
    consumer = share_consumer(broker.address, "workers", "jobs")
    assert receive(consumer, 1) == [103]
    until(lambda: not consumer.poll(0.1) and lag(broker) == 0)
    assert martlet(broker, "consume", "dlq.jobs", "--offset", "start", "-e").stdout.split() == ["3"]
    assert "discarded" not in martlet(broker, "group", "explain", "workers").stderr
    consumer.close()


def test_filters_that_are_invalid_or_would_delete_messages_are_refused(broker):
    def refusal(*arguments):
        result = martlet(broker, *arguments, check=False)
        assert result.returncode != 0
        return result.stderr
    assert "Invalid selector in martlet.share.filter: column 3" in set_filter(broker, "a != 1", check=False).stderr
    martlet(broker, "queue", "declare", "amqp")
    martlet(broker, "topic", "set", "queue.amqp", "martlet.queue.groups=queue.amqp,audit")
    assert "default group of queue queue.amqp" in refusal("group", "set", "queue.amqp", "martlet.share.filter=a = 1")
    set_filter(broker, "a = 1", group="audit")
    assert "only group of queue queue.amqp" in refusal("topic", "set", "queue.amqp", "martlet.queue.groups=audit")
    assert "has a filter" in refusal("topic", "create", "new", "-c", "martlet.queue=true", "-c", "martlet.queue.groups=audit")
    set_filter(broker, "a = 1", group="jobs")
    assert "has a filter" in refusal("topic", "set", "jobs", "martlet.queue=true")
    martlet(broker, "topic", "create", "single", "-c", "martlet.queue=true", "-c", "martlet.queue.groups=workers")
    assert "only group of queue single" in refusal("group", "set", "workers", "martlet.share.filter=a = 1")


@pytest.mark.release
def test_exactly_the_matching_records_of_a_million_arrive_while_leaders_are_killed(tmp_path):
    cluster = LoopbackCluster(tmp_path, has_links=False)
    for node in cluster.nodes:
        node.settings |= dict(setting.split("=") for setting in [*SETTINGS, "share.coordinator.state.topic.num.partitions=1"])
    try:
        cluster.start()
        cluster.make("jobs", 1)
        set_filter(cluster, "percent = 7", "share.auto.offset.reset=earliest")
        produce(cluster.servers, range(1_000_000))
        consumer = share_consumer(cluster.servers, "workers", "jobs", max_poll_records=100, share_acknowledgement_mode="implicit")
        received = set()
        deadline = time.monotonic() + 600
        for wanted, topic in (2000, "jobs"), (4500, "__share_group_state"), (7000, "jobs"), (10_000, None):
            while len(received) < wanted:
                assert time.monotonic() < deadline, f"received {len(received)} records"
                received.update(int(message.value()) for message in consumer.poll(0.2) if message.error() is None)
            if topic:
                cluster.settle()
                victim = cluster.leader(topic)
                victim.kill()
                victim.start()
        assert received == set(range(7, 1_000_000, 100))
    finally:
        cluster.end()
