"""Bindings with `x-selector`, which match a message only if both their key and their selector do."""
import pika
import pytest
from amqp_fixtures import amqp, channel, connect, count, drain, make_amqp, node  # noqa: F401
from command_line import martlet
from harness import until

LARGE = {"x-selector": "amount > 100"}


def declare(channel, *queues):
    channel.confirm_delivery()
    for queue in queues:
        channel.queue_declare(queue, exclusive=True)


def send(channel, exchange, key, *amounts, **headers):
    for amount in amounts:
        channel.basic_publish(exchange, key, str(amount), pika.BasicProperties(headers={"amount": amount, **headers}))


def refusal(broker, exchange, key, selector):
    """Returns the explanation of the PRECONDITION_FAILED error for a binding of the queue `q`."""
    with pytest.raises(pika.exceptions.ChannelClosedByBroker) as error:
        connect(broker).channel().queue_bind("q", exchange, key, {"x-selector": selector})
    assert error.value.reply_code == 406
    return error.value.reply_text


def test_key_and_selector_must_both_match(channel):
    declare(channel, "all", "large")
    for exchange, key, conditions in [
        ("amq.direct", "eu.paid", {}), ("amq.topic", "eu.paid", {}), ("amq.topic", "eu.*", {}), ("amq.fanout", "", {}),
        ("amq.headers", "", {"region": "eu"}), ("amq.headers", "", {"region": "eu", "x-match": "all-with-x"}),
    ]:
        channel.queue_bind("all", exchange, key, conditions)
        channel.queue_bind("large", exchange, key, conditions | LARGE)
        # Consecutive messages have the same key, so a cached route would send them to the same queues.
        send(channel, exchange, "eu.paid", 5, 500, 6, "700", 800, region="eu")
        if exchange != "amq.fanout":
            send(channel, exchange, "us.paid", 900, region="us")
        channel.queue_unbind("large", exchange, key, conditions | LARGE)
        send(channel, exchange, "eu.paid", 1000, region="eu")
        channel.queue_unbind("all", exchange, key, conditions)
        assert drain(channel, "large") == ["500", "800"], (exchange, key, conditions)
        assert drain(channel, "all") == ["5", "500", "6", "700", "800", "1000"]


def test_a_message_that_matches_several_bindings_arrives_once(channel):
    declare(channel, "q")
    channel.queue_bind("q", "amq.direct", "a", LARGE)
    channel.queue_bind("q", "amq.direct", "a", {"x-selector": "amount > 200 OR JMSPriority = 9"})
    channel.queue_bind("q", "amq.direct", "b", LARGE)
    send(channel, "amq.direct", "a", 1, 300, CC=["b"])
    send(channel, "amq.direct", "c", 2, 400, CC=["b"])
    channel.basic_publish("amq.direct", "a", "urgent", pika.BasicProperties(priority=9))
    assert drain(channel, "q") == ["300", "400", "urgent"]


def test_the_work_of_all_selectors_for_one_message_is_limited(channel):
    declare(channel, "q")
    for number in range(40):
        channel.queue_bind("q", "amq.direct", "k", {"x-selector": f"text LIKE '%{'a' * 8}b{number}'"})
    channel.basic_publish("amq.direct", "k", "small", pika.BasicProperties(headers={"text": "a" * 8 + "b7"}))
    assert drain(channel, "q") == ["small"]
    with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="too many steps"):
        channel.basic_publish("amq.direct", "k", "large", pika.BasicProperties(headers={"text": "a" * 100_000}))


def test_a_rejected_message_is_unroutable(channel):
    declare(channel, "large", "rest")
    channel.exchange_declare("orders", "direct", arguments={"alternate-exchange": "amq.fanout"})
    channel.exchange_bind("amq.topic", "orders", "k", LARGE)
    channel.queue_bind("large", "amq.topic", "#")
    channel.queue_bind("rest", "amq.fanout")
    send(channel, "orders", "k", 1, 200, 2, 300)
    assert (drain(channel, "large"), drain(channel, "rest")) == (["200", "300"], ["1", "2"])
    channel.queue_bind("large", "amq.direct", "k", LARGE)
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("amq.direct", "k", "no headers", mandatory=True)


def test_delayed_messages_and_dead_letters_are_selected(channel):
    declare(channel, "large")
    channel.exchange_declare("later", "x-delayed-message", arguments={"x-delayed-type": "direct"})
    channel.queue_bind("large", "later", "k", LARGE)
    send(channel, "later", "k", 1, 200, 2, 300, **{"x-delay": 1})
    until(lambda: count(channel, "large") >= 2)
    assert drain(channel, "large") == ["200", "300"]
    channel.queue_declare("expiring", exclusive=True, arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "amq.fanout"})
    channel.queue_bind("large", "amq.fanout", "", LARGE)
    send(channel, "", "expiring", 3, 400)
    until(lambda: count(channel, "large"))
    assert drain(channel, "large") == ["400"]


def test_invalid_selectors_are_refused(amqp, channel):
    channel.queue_declare("q", durable=True)
    channel.exchange_declare("shards", "x-consistent-hash")
    assert "invalid arg 'x-selector': column 3" in refusal(amqp, "amq.topic", "#", "a != 1")
    assert "expected a string" in refusal(amqp, "amq.direct", "k", 7)
    assert "invalid arg 'x-selector'" in refusal(amqp, "amq.direct", "k", f"a = '{'x' * 5000}'")
    assert "not x-consistent-hash" in refusal(amqp, "shards", "1", "a = 1")


def bindings(keys, selector):
    return [{"source": "amq.topic", "destination": "q", "routing_key": key, "arguments": {"x-selector": selector.format(number)}}
            for number, key in enumerate(keys)]


def test_the_comparison_limit_applies_to_each_routing_key(node):
    # 255 nodes, of which 196 fit into the limit of 50,000.
    selector = "amount = {}" + " OR a" * 126
    keys = ["busy"] * 196 + ["other", "other.#"]
    node.api("POST", "definitions", {"queues": [{"name": "q"}], "bindings": bindings(keys, selector)})
    assert "must not exceed a total of 50000" in refusal(node, "amq.topic", "busy", selector.format(1000))
    channel = connect(node).channel()
    channel.confirm_delivery()
    channel.queue_unbind("q", "amq.topic", "busy", {"x-selector": selector.format(0)})
    channel.queue_bind("q", "amq.topic", "busy", {"x-selector": selector.format(1000)})
    send(channel, "amq.topic", "busy", 0, 195, 196, 1000)
    assert drain(channel, "q") == ["195", "1000"]


@pytest.mark.release
def test_ten_thousand_topics_have_selectors(node):
    keys = [f"prices.{number}{'.#' * (number % 2)}" for number in range(10_000)]
    selector = "amount = {} AND region IN ('eu', 'us') AND JMSPriority >= 0"
    node.api("POST", "definitions", {"queues": [{"name": "q"}], "bindings": bindings(keys, selector)})
    channel = connect(node).channel()
    channel.confirm_delivery()
    for number in 9998, 9999:
        send(channel, "amq.topic", f"prices.{number}", number, 1, region="eu", JMSPriority=4)
    assert drain(channel, "q") == ["9998", "9999"]


def test_commands_export_and_restart_keep_the_selector(node):
    martlet(node, "queue", "declare", "q")
    martlet(node, "queue", "bind", "q", "amq.topic", "#", "--arg", "x-selector=amount >= 100")
    martlet(node, "queue", "bind", "q", "amq.topic", "#", "--arg", "x-selector=false")
    assert "column 3" in martlet(node, "queue", "bind", "q", "amq.topic", "--arg", "x-selector=a != 1", check=False).stderr
    martlet(node, "queue", "unbind", "q", "amq.topic", "#", "--arg", "x-selector=false")
    assert [binding["arguments"] for binding in node.api("GET", "definitions")["bindings"]] == [{"x-selector": "amount >= 100"}]
    assert "column 3" in node.api("POST", "definitions", {"bindings": bindings(["k"], "a != 1")}, expect=400)["reason"]
    node.kill()
    node.log.write_text("")
    node.start()
    until(lambda: f"amqp://127.0.0.1:{node.amqp_port}" in node.log.read_text(), 30)
    channel = connect(node).channel()
    channel.confirm_delivery()
    send(channel, "amq.topic", "k", 99, 100)
    assert drain(channel, "q") == ["100"]
