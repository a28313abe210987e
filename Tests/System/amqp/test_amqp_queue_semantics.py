"""AMQP queue edge cases that match RabbitMQ 4.2: policy TTLs, dead-lettering, limits, consumers and arguments."""
import re
import struct

import pika
import pytest
from amqp_fixtures import amqp, channel, consume, count, declare, drain, make_amqp, method, opened, publish, pump  # noqa: F401
from command_line import martlet
from harness import until
from pika.exceptions import ChannelClosedByBroker

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


def declare_quorum(channel, name, **arguments):
    arguments = {f"x-{key}".replace("_", "-"): value for key, value in arguments.items()}
    return channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"} | arguments).method.queue


def reject(channel, queue):
    channel.basic_reject(until(lambda: channel.basic_get(queue)[0]).delivery_tag, requeue=False)


def test_policy_ttl_does_not_apply_to_existing_messages(amqp, channel):
    publish(channel, declare(channel, "q"), "old", "older")
    count(channel, "q")
    martlet(amqp, "amqp", "policy", "set", "p", "^q$", '{"message-ttl": 0, "max-length": 1}')
    until(lambda: count(channel, "q") < 2)
    assert drain(channel, "q") == ["older"]
    publish(channel, "q", "new")
    assert drain(channel, "q") == []


def test_policy_skips_queue_types_that_do_not_support_one_of_its_keys(amqp, channel):
    for queue in [declare(channel, "classic"), declare_quorum(channel, "quorum")]:
        publish(channel, queue, *"ab")
    martlet(amqp, "amqp", "policy", "set", "p", "", '{"delivery-limit": 3, "max-length": 1}')
    until(lambda: count(channel, "quorum") == 1)
    assert count(channel, "classic") == 2


def test_client_supplied_x_death_headers_are_ignored(channel):
    declare(channel, "q", dead_letter_exchange="", dead_letter_routing_key=declare(channel, "dead"))
    headers = {"CC": ["other"], "x-first-death-queue": "other", "x-death": [{"queue": "q", "reason": "rejected", "count": 7}]}
    publish(channel, "q", "a", headers=headers)
    reject(channel, "q")
    got = until(lambda: channel.basic_get("dead")[1]).headers
    assert (got["x-death"][0]["count"], got["x-first-death-queue"], got["CC"]) == (1, "q", ["other"])


def test_at_least_once_dead_lettering_waits_for_capacity_and_delivers_once_per_queue(amqp, channel):
    declare_quorum(channel, "q", dead_letter_exchange="amq.fanout", dead_letter_strategy="at-least-once", overflow="reject-publish")
    publish(channel, declare(channel, "full", max_length=1, overflow="reject-publish"), "first")
    publish(channel, "q", "letter")
    reject(channel, "q")
    until(lambda: "at-least-once dead-lettering is blocked" in amqp.log.read_text())
    for queue in ["full", declare(channel, "free")]:
        channel.queue_bind(queue, "amq.fanout")
    until(lambda: count(channel, "free") == 1)
    assert channel.basic_get("full", auto_ack=True)[2] == b"first"
    assert until(lambda: drain(channel, "full")) == ["letter"] == drain(channel, "free")


@pytest.mark.parametrize("temporary", [False, True], ids=["log", "memory"])
def test_overflow_drops_the_head_of_a_priority_queue(channel, temporary):
    channel.confirm_delivery()
    declare(channel, "q", temporary, max_priority=5, max_length=2)
    for priority in [1, 5, 3]:
        publish(channel, "q", str(priority), priority=priority)
    assert drain(channel, "q") == ["3", "1"]


def test_burst_within_consumer_capacity_is_not_rejected(amqp, channel):
    got = consume(channel, declare(channel, "q", max_length=1, overflow="reject-publish"))
    empty = method(1, 60, 40, b"\0\0\0\x01q\0") + struct.pack(">BHIHHQH", 2, 1, 14, 60, 0, 0, 0) + b"\xce"
    with opened(amqp) as link:
        link.sendall(empty * 50)
        assert pump(channel.connection, lambda: len(got) == 50)


def test_higher_priority_consumer_waits_until_the_active_consumer_has_acked_everything(amqp, channel):
    first = consume(channel, declare_quorum(channel, "q", single_active_consumer=True))
    publish(channel, "q", "a")
    pump(channel.connection, lambda: first)
    second = consume(channel.connection.channel(), "q", arguments={"x-priority": 5})
    publish(channel, "q", "b")
    assert count(channel, "q") == 1
    channel.basic_ack(1)
    assert pump(channel.connection, lambda: second)[0][1] == "b"


def test_consumer_timeout_can_be_set_per_queue(channel):
    for queue in [declare(channel, "usual"), declare(channel, "hasty", consumer_timeout=200)]:
        publish(channel, queue, "job")
        assert channel.basic_get(queue)[2] == b"job"
    with pytest.raises(ChannelClosedByBroker, match="Timeout value used: 200 ms"):
        until(lambda: channel.basic_qos())


@pytest.mark.parametrize("kind", ["x-random", "x-local-random", "x-modulus-hash"])
def test_random_and_modulus_hash_exchanges_route_each_message_to_one_queue(channel, kind):
    channel.exchange_declare("x", kind)
    for queue in "ab":
        channel.queue_bind(declare(channel, queue, temporary=True), "x", "")
    for number in range(100):
        channel.basic_publish("x", str(number), "")
    assert count(channel, "a") + count(channel, "b") == 100 and 20 < count(channel, "a") < 80


def test_invalid_queue_and_consumer_arguments_are_rejected(channel):
    declare(channel, "one", single_active_consumer=True)
    for act, text in [
        (lambda c: declare(c, "q", single_active_consumer="true"), "{unacceptable_type,longstr}; expected true or false"),
        (lambda c: declare(c, "q", max_length=-1), "{value_negative,-1}; expected at least 0"),
        (lambda c: declare_quorum(c, "q", dead_letter_strategy="twice"), "invalid_dlx_strategy"),
        (lambda c: declare_quorum(c, "q", queue_mode="lazy"), "of queue type rabbit_quorum_queue"),
        (lambda c: consume(c, "one", arguments={"x-priority": "1"}), "expected integer, got longstr"),
        (lambda c: consume(c, "one", arguments={"x-stream-offset": "first"}), "of queue type rabbit_classic_queue"),
        (lambda c: consume(c, "one", exclusive=True), "in exclusive use"),
    ]:
        with pytest.raises(ChannelClosedByBroker, match=re.escape(text)):
            act(channel.connection.channel())


def test_consistent_hash_exchange_distinguishes_binary_headers(channel):
    channel.exchange_declare("x", "x-consistent-hash", arguments={"hash-header": "h"})
    for queue in "ab":
        channel.queue_bind(declare(channel, queue, temporary=True), "x", "1")
    for number in range(100):
        channel.basic_publish("x", "", "", pika.BasicProperties(headers={"h": bytes([255, number])}))
    assert 20 < count(channel, "a") < 80


def test_direct_reply_to_address_exists_until_its_channel_closes(channel):
    requester = channel.connection.channel()
    consume(requester, "amq.rabbitmq.reply-to", auto_ack=True)
    publish(requester, declare(channel, "calls"), "question", reply_to="amq.rabbitmq.reply-to")
    address = until(lambda: channel.basic_get("calls", auto_ack=True)[1]).reply_to
    assert channel.queue_declare(address, passive=True).method.consumer_count == 1
    requester.close()
    with pytest.raises(ChannelClosedByBroker, match="NOT_FOUND"):
        count(channel, address)
