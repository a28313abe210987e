"""A queue withholds only the messages of open transactions. The simulation `queue-model` covers overlapping operations."""
import json

import pytest
from amqp_fixtures import amqp, connect, consume, count, declare, drain, make_amqp, publish, pump  # noqa: F401
from command_line import martlet, read_metrics
from harness import until
from jms_fixtures import jms, make_jms  # noqa: F401
from kafka_helpers import begin_transaction, send, values
from openwire_client import logged_in
from pika.exceptions import ChannelClosedByBroker

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


def open_queue(broker, **arguments):
    channel = connect(broker).channel()
    channel.confirm_delivery()
    declare(channel, "jobs", **arguments)
    return channel


def withhold(broker, *bodies, **fields):
    transaction = begin_transaction(broker)
    send(transaction, "queue.jobs", bodies, **fields)
    return transaction


def restart(broker):
    broker.kill()
    broker.log.unlink()
    broker.start()
    until(broker.has_all_listeners)


@pytest.mark.parametrize("is_committed", [True, False], ids=["commit", "abort"])
def test_later_messages_are_consumed_and_stay_acknowledged_across_a_restart(amqp, is_committed):
    channel = open_queue(amqp)
    transaction = withhold(amqp, "open")
    publish(channel, "jobs", "first", "second")
    channel = connect(amqp).channel()
    channel.tx_select()
    channel.basic_ack(channel.basic_get("jobs")[0].delivery_tag)
    channel.tx_commit()
    restart(amqp)
    channel = open_queue(amqp)
    assert count(channel, "jobs") == 1
    (transaction.commit_transaction if is_committed else transaction.abort_transaction)(60)
    expected = ["open"] * is_committed + ["second"]
    until(lambda: values(amqp, "queue.jobs", isolation="read_committed")[-1:] == ["second"])
    assert drain(channel, "jobs") == expected


def test_receive_no_wait_finds_a_message_behind_a_long_transaction_after_a_restart(jms):
    channel = open_queue(jms)
    # The new leader needs many reads to pass these records.
    transaction = begin_transaction(jms)
    for _ in range(10):
        for _ in range(20_000):
            transaction.produce("queue.jobs", "x" * 200)
        assert transaction.flush(90) == 0
    publish(channel, "jobs", "confirmed")
    restart(jms)
    client = logged_in(jms.jms_port)
    client.post_subscription("jobs", prefetch=0)
    delivery = client.pull(timeout=-1).receive()
    assert delivery is not None and delivery.content == b"confirmed"


def test_a_purge_and_a_conditional_deletion_see_later_messages(amqp):
    channel = open_queue(amqp)
    transaction = withhold(amqp, "open")
    publish(channel, "jobs", "confirmed")
    with pytest.raises(ChannelClosedByBroker, match="not empty"):
        connect(amqp).channel().queue_delete("jobs", if_empty=True)
    assert channel.queue_purge("jobs").method.message_count == 1
    transaction.commit_transaction(60)
    until(lambda: count(channel, "jobs") == 1)
    assert drain(channel, "jobs") == ["open"]


@pytest.mark.parametrize("limit", [{"max_length": 2}, {"max_length_bytes": 2500}], ids=["count", "bytes"])
def test_drop_head_counts_withheld_messages_only_after_their_commit(amqp, limit):
    channel = open_queue(amqp, **limit)
    transaction = withhold(amqp, *["t" * 1000] * 3)
    publish(channel, "jobs", *(letter * 1000 for letter in "abc"))
    assert count(channel, "jobs") == 2
    assert channel.basic_get("jobs", auto_ack=True)[2] == b"b" * 1000
    transaction.commit_transaction(60)
    until(lambda: count(channel, "jobs") == 2)
    assert [body[0] for body in drain(channel, "jobs")] == ["t", "c"]


@pytest.mark.parametrize("arguments", [{}, {"x-selector": "origin IS NOT NULL OR origin IS NULL"}], ids=["plain", "selector"])
def test_a_waiting_consumer_gets_a_commit_after_later_messages(amqp, arguments):
    channel = open_queue(amqp, message_ttl=0)
    got = consume(channel, "jobs", auto_ack=True, arguments=arguments)
    transaction = withhold(amqp, "open")
    publish(channel, "jobs", "confirmed")
    pump(channel.connection, lambda: got)
    transaction.commit_transaction(60)
    pump(channel.connection, lambda: len(got) == 2)
    assert [body for _, body in got] == ["confirmed", "open"]


def test_committed_messages_keep_their_priority(amqp):
    channel = open_queue(amqp, max_priority=5)
    publish(channel, "jobs", "low", priority=1)
    transaction = withhold(amqp, "high", headers=[("priority", b"5")])
    publish(channel, "jobs", "middle", "middle", priority=3)
    assert channel.basic_get("jobs", auto_ack=True)[2] == b"middle"
    transaction.commit_transaction(60)
    until(lambda: count(channel, "jobs") == 3)
    assert drain(channel, "jobs") == ["high", "middle", "low"]


def test_share_consumers_pass_the_transaction_but_ordinary_consumers_wait(amqp):
    channel = open_queue(amqp)
    transaction = withhold(amqp, "open")
    publish(channel, "jobs", "confirmed")
    assert martlet(amqp, "work", "jobs", "-n", "1").stdout.split() == ["confirmed"]
    assert values(amqp, "queue.jobs", isolation="read_committed") == []
    until(lambda: any(name.startswith('martlet_queue_open_transaction_seconds{topic="queue.jobs"') for name in read_metrics(amqp)))
    transaction.commit_transaction(60)
    assert martlet(amqp, "work", "jobs", "-n", "1").stdout.split() == ["open"]


@pytest.mark.parametrize("arguments", [{"message_ttl": 0}, {"max_length": 20}, {"max_length_bytes": 50_000},
                                       {"max_length": 20, "overflow": "reject-publish"}], ids=str)
@pytest.mark.parametrize("temporary", [False, True], ids=["durable", "temporary"])
def test_a_burst_beyond_a_connections_credit_reaches_a_waiting_consumer(amqp, arguments, temporary):
    channel = connect(amqp).channel()
    declare(channel, "jobs", temporary, **arguments)
    got = consume(channel, "jobs", auto_ack=True)
    publisher = connect(amqp).channel()
    publisher.tx_select()
    bodies = [f"{number:10000}" for number in range(150)]
    publish(publisher, "jobs", *bodies)
    publisher.tx_commit()
    pump(channel.connection, lambda: len(got) == len(bodies))
    assert [body for _, body in got] == bodies


def test_a_burst_reaches_a_waiting_consumer_under_the_topics_own_limit(amqp):
    martlet(amqp, "queue", "create", "jobs", "--max-records", "20")
    channel = connect(amqp).channel()
    got = consume(channel, "jobs", auto_ack=True)
    publisher = connect(amqp).channel()
    publisher.tx_select()
    publish(publisher, "jobs", *map(str, range(100)))
    publisher.tx_commit()
    pump(channel.connection, lambda: len(got) == 100)
    channel.close()
    publish(publisher, "jobs", *map(str, range(100)))
    publisher.tx_commit()
    until(lambda: count(publisher, "jobs") == 20)


def test_the_purge_command_keeps_an_open_transaction_whole(amqp):
    martlet(amqp, "queue", "create", "jobs")
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    publish(channel, "jobs", "before")
    transaction = withhold(amqp, "first")
    publish(channel, "jobs", "behind")
    martlet(amqp, "queue", "purge", "jobs", "-y")
    send(transaction, "queue.jobs", ["second"])
    transaction.commit_transaction(60)
    until(lambda: count(channel, "jobs") == 2)
    assert drain(channel, "jobs") == ["first", "second"]


@pytest.mark.release
def test_health_names_a_transaction_that_withholds_messages_for_a_minute(amqp):
    open_queue(amqp)
    transaction = withhold(amqp, "open")

    def warnings():
        report = json.loads(martlet(amqp, "cluster", "health", "-o", "json", check=False).stdout)
        return [str(warning) for warning in report["warnings"] if warning["kind"] == "open-transaction"]

    assert warnings() == []
    (warning,) = until(warnings, 180)
    assert "queue.jobs" in warning and "transaction of producer" in warning
    transaction.abort_transaction(60)
    until(lambda: not warnings())


def test_a_deletion_with_if_empty_spares_a_stream_message_behind_an_open_transaction(amqp):
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    channel.queue_declare("jobs", durable=True, arguments={"x-queue-type": "stream"})
    transaction = withhold(amqp, "open")
    publish(channel, "jobs", "behind")
    with pytest.raises(ChannelClosedByBroker, match="not empty"):
        connect(amqp).channel().queue_delete("jobs", if_empty=True)
    transaction.abort_transaction(60)
    until(lambda: count(channel, "jobs") == 1)
