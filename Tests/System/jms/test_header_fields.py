"""The JMS header fields and properties that the broker sets, and selectors on them."""
import json
import time

import pytest
from amqp_fixtures import connect, declare, drain, make_amqp  # noqa: F401
from command_line import martlet
from harness import until
from jms_fixtures import jms, make_jms  # noqa: F401
from openwire_client import Ack, logged_in, queue, throwable, topic

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

FAILURE = throwable("java.lang.Throwable", "bad order")


def in_an_hour():
    return int(time.time() + 3600) * 1000


@pytest.mark.parametrize("target", [queue("jobs"), topic("news")], ids=["queue", "topic"])
def test_selectors_see_the_header_fields(jms, target):
    url = "queue://jobs" if target == queue("jobs") else "topic://news"
    for selector, fields in [
        ("JMSReplyTo = 'queue://replies'", {"reply_to": queue("replies")}),
        ("JMSExpiration > 0", {"expiration": in_an_hour()}),
        (f"JMSDestination = '{url}' AND NOT JMSRedelivered AND JMSXDeliveryCount = 1 AND JMSPriority = 7", {"priority": 7}),
    ]:
        client = logged_in(jms.jms_port).subscribe(target, selector)
        client.send(target, "other")
        client.send(target, "selected", **fields)
        delivery = client.receive()
        assert delivery.text == "selected", selector
        client.acknowledge(delivery)
        client.unsubscribe()


def test_selectors_see_a_redelivery(jms):
    first = logged_in(jms.jms_port).subscribe("jobs")
    retrier = logged_in(jms.jms_port).subscribe("jobs", "JMSRedelivered AND JMSXDeliveryCount = 2")
    first.send("jobs", "a")
    assert first.receive().redeliveries == 0
    first.close()
    assert retrier.receive().redeliveries == 1


def test_a_message_has_its_broker_times(jms):
    client = logged_in(jms.jms_port).subscribe("jobs")
    before = int(time.time() * 1000)
    client.send("jobs", "a")
    arrival, departure = client.receive().broker_times
    # The broker reads its clock once per event-loop iteration.
    assert before - 1000 <= arrival <= departure <= time.time() * 1000


def test_new_groups_go_to_the_consumer_with_the_fewest(jms):
    busy = logged_in(jms.jms_port).subscribe("jobs")
    for group in "aab":
        busy.send("jobs", group, group=group)
    assert [busy.receive().is_first_of_group for _ in range(3)] == [True, False, True]
    idle = logged_in(jms.jms_port).subscribe("jobs")
    for group in "cd":
        busy.send("jobs", group, group=group)
    assert [idle.receive().text for _ in range(2)] == ["c", "d"]


def test_a_scheduled_message_has_a_job_id(jms):
    client = logged_in(jms.jms_port).subscribe("jobs")
    client.send("jobs", "a", properties={"AMQ_SCHEDULED_DELAY": 1})
    assert client.receive().properties["scheduledJobId"]


def test_a_dead_letter_has_its_original_expiration(jms):
    client = logged_in(jms.jms_port).subscribe("jobs")
    expiration = in_an_hour()
    client.send("jobs", "a", expiration=expiration)
    client.acknowledge(client.receive(), Ack.POISON, FAILURE)
    assert client.subscribe("ActiveMQ.DLQ").receive().properties["originalExpiration"] == expiration


def test_a_poison_message_follows_the_dead_letter_policy(jms):
    channel = connect(jms).channel()
    declare(channel, "DLQ.jobs")
    client = logged_in(jms.jms_port).subscribe("jobs")
    for target, expected in [("DLQ.jobs", "DLQ.jobs"), ("missing", "ActiveMQ.DLQ"), ("jobs", "ActiveMQ.DLQ")]:
        policy = {"dead-letter-exchange": "", "dead-letter-routing-key": target}
        martlet(jms, "amqp", "policy", "set", "dead", "^jobs$", json.dumps(policy))
        client.send("jobs", target)
        client.acknowledge(client.receive(), Ack.POISON, FAILURE)
        assert until(lambda expected=expected: drain(channel, expected)) == [target]


def test_a_declared_virtual_topic_queue_collects_messages_before_its_first_consumer(jms):
    channel = connect(jms).channel()
    channel.queue_declare("Consumer.a.VirtualTopic.orders", durable=True)
    logged_in(jms.jms_port).send(topic("VirtualTopic.orders"), "a")
    assert drain(channel, "Consumer.a.VirtualTopic.orders") == ["a"]
