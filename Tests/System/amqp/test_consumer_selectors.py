"""The consumer arguments x-selector, x-browse, x-message-groups and x-exclusive-standby."""
import pytest
from amqp_fixtures import amqp, channel, count, declare, drain, make_amqp, publish, pump  # noqa: F401
from clusters import AmqpCluster
from command_line import martlet
from confluent_kafka import Producer
from pika.exceptions import ChannelClosedByBroker

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

both_stores = pytest.mark.parametrize("temporary", [False, True], ids=["log", "memory"])


class Subscriber:
    """A consumer with manual acks, on its own channel. Keyword arguments become `x-` consumer arguments."""

    def __init__(self, channel, queue, prefetch=0, **arguments):
        self.connection, self.queue = channel.connection, queue
        self.channel = self.connection.channel()
        self.channel.basic_qos(prefetch_count=prefetch)
        self.bodies, self.methods, self.cancels = [], {}, []
        self.channel.add_on_cancel_callback(self.cancels.append)
        arguments = {f"x-{key}".replace("_", "-"): value for key, value in arguments.items()}
        self.tag = self.channel.basic_consume(queue, self.receive, arguments=arguments)

    def receive(self, _channel, method, _properties, body):
        self.bodies.append(body.decode())
        self.methods[body.decode()] = method

    def expect(self, *bodies):
        """Checks that exactly these messages have arrived since the last call."""
        pump(self.connection, lambda: len(self.bodies) >= len(bodies))
        count(self.channel, self.queue)
        self.connection.process_data_events(0)
        assert self.bodies == list(bodies)
        self.bodies = []

    def ack(self, *bodies):
        for body in bodies:
            self.channel.basic_ack(self.methods[body].delivery_tag)

    def requeue(self, body):
        self.channel.basic_reject(self.methods[body].delivery_tag, requeue=True)


def send(channel, queue, *bodies, **properties):
    """Each body is a letter and a number, which become the headers `kind` and `n`."""
    for body in bodies:
        publish(channel, queue, body, headers={"kind": body[0], "n": int(body[1:])}, **properties)
    count(channel, queue)


def send_grouped(channel, queue, *bodies, **headers):
    """Publishes messages whose group is the first letter of their body."""
    for body in bodies:
        publish(channel, queue, body, headers={"JMSXGroupID": body[0]} | headers)
    count(channel, queue)


@both_stores
def test_consumers_get_the_matching_messages_and_others_stay(channel, temporary):
    queue = declare(channel, "jobs", temporary)
    send(channel, queue, "c1", "a1", "b1", "a2", "b2")
    first = Subscriber(channel, queue, prefetch=1, selector="kind = 'a'")
    first.expect("a1")
    second = Subscriber(channel, queue, selector="kind = 'b' OR n > 1")
    second.expect("b1", "a2", "b2")
    # The first consumer's cursor has passed both messages, but only one matches it.
    first.ack("a1")
    second.ack("b2")
    second.channel.close()
    first.expect("a2")
    assert first.methods["a2"].redelivered
    assert drain(channel, queue) == ["c1", "b1"]


@both_stores
def test_selectors_keep_priority_order_and_skip_expired_messages(channel, temporary):
    queue = declare(channel, "jobs", temporary, max_priority=9)
    send(channel, queue, "c1", priority=9)
    send(channel, queue, "a1")
    send(channel, queue, "a2", priority=8, expiration="0")
    send(channel, queue, *[f"b{n}" for n in range(200)])
    send(channel, queue, "a3", priority=5)
    consumer = Subscriber(channel, queue, prefetch=1, selector="kind = 'a'")
    consumer.expect("a3")
    send(channel, queue, "a4", priority=1)
    consumer.ack("a3")
    consumer.expect("a4")
    consumer.ack("a4")
    consumer.expect("a1")
    assert count(channel, queue) == 201


def test_consumers_with_one_selector_take_turns(channel):
    queue = declare(channel, "jobs")
    first, second = (Subscriber(channel, queue, selector="kind = 'a'") for _ in range(2))
    send(channel, queue, "b1", "a1", "a2", "b2", "a3", "a4")
    first.expect("a1", "a3")
    second.expect("a2", "a4")
    Subscriber(channel, queue, selector=" ").expect("b1", "b2")


def test_a_message_returns_to_its_selector_after_a_retry_delay(amqp, channel):
    channel.queue_declare("jobs", durable=True)
    martlet(amqp, "group", "set", "queue.jobs", "martlet.share.retry.delays=200ms")
    send(channel, "jobs", "b1", "a1")
    consumer = Subscriber(channel, "jobs", selector="kind = 'a'")
    consumer.expect("a1")
    consumer.requeue("a1")
    consumer.expect("a1")


def test_kafka_headers_are_untyped_and_amqp_headers_are_typed(amqp, channel):
    channel.queue_declare("jobs", durable=True)
    publish(channel, "jobs", "text", headers={"n": "7"})
    count(channel, "jobs")
    producer = Producer({"bootstrap.servers": amqp.address})
    for number in ("3", "7"):
        producer.produce("queue.jobs", f"kafka{number}", headers={"n": number})
    assert producer.flush(60) == 0
    Subscriber(channel, "jobs", selector="n > 5").expect("kafka7")


def test_transaction_markers_behind_unwanted_messages_are_not_counted(amqp, channel):
    channel.queue_declare("jobs", durable=True)
    send(channel, "jobs", *["b1"] * 100)
    producer = Producer({"bootstrap.servers": amqp.address, "transactional.id": "jobs"})
    producer.init_transactions(60)
    bodies = [f"a{number}" for number in range(5)]
    for body in ["b2", "b3", *bodies]:
        producer.begin_transaction()
        producer.produce("queue.jobs", body, headers={"kind": body[0]})
        producer.commit_transaction(60)
    Subscriber(channel, "jobs", selector="kind = 'a'").expect(*bodies)
    assert count(channel, "jobs") == 102


def test_a_scan_of_compressed_batches_shares_the_reads_with_other_consumers(amqp, channel):
    channel.queue_declare("jobs", durable=True)
    producer = Producer({"bootstrap.servers": amqp.address, "compression.type": "gzip"})
    for number in range(40):
        producer.produce("queue.jobs", f"{number:04}" * 50_000, headers={"n": str(number)})
        assert producer.flush(60) == 0
    deliveries = []

    def subscribe(selector, priority):
        arguments = {"x-selector": selector, "x-priority": priority}
        channel.basic_consume("jobs", lambda _, method, __, body: deliveries.append((int(body[:4]), method)), arguments=arguments)

    subscribe("n = 30 OR n = 39", priority=0)
    pump(channel.connection, lambda: len(deliveries) == 2)
    # The standby holds both consumers back, so that the scan starts just when the other consumer needs a read.
    standby = Subscriber(channel, "jobs", prefetch=1, exclusive_standby=True)
    pump(channel.connection, lambda: standby.bodies)
    channel.basic_reject(deliveries[0][1].delivery_tag, requeue=True)
    subscribe("n = 25", priority=1)
    standby.channel.close()
    pump(channel.connection, lambda: len(deliveries) == 4)
    assert [number for number, _ in deliveries] == [30, 39, 30, 25]


def test_a_selector_filters_a_stream(channel):
    channel.queue_declare("events", durable=True, arguments={"x-queue-type": "stream"})
    send(channel, "events", "a1", "b1", "b2", "a2")
    Subscriber(channel, "events", prefetch=2, selector="kind = 'a'", stream_offset="first").expect("a1", "a2")
    with pytest.raises(ChannelClosedByBroker, match="406.*x-browse"):
        Subscriber(channel, "events", prefetch=2, browse=True)


def test_invalid_arguments_and_too_many_selectors_are_refused(channel):
    queue = declare(channel, "jobs")
    for arguments, reason in [({"selector": "n != 1"}, "x-selector.*column 3"), ({"selector": 1}, "expected a string"),
                              ({"selector": "n = 1 OR " * 1000}, "x-selector"), ({"browse": "yes"}, "true or false")]:
        with pytest.raises(ChannelClosedByBroker, match=f"406.*{reason}"):
            Subscriber(channel, queue, **arguments)
    tags = [channel.basic_consume(queue, print, arguments={"x-selector": f"n = {n}"}) for n in range(1000)]
    Subscriber(channel, queue, selector="n = 5")
    with pytest.raises(ChannelClosedByBroker, match="406.*1000 distinct selectors"):
        Subscriber(channel, queue, selector="n = 1000")
    channel.basic_cancel(tags[0])
    Subscriber(channel, queue, selector="n = 1000")


@both_stores
def test_request_and_reply_with_a_new_selector_each_time_behind_a_backlog(channel, temporary):
    queue = declare(channel, "replies", temporary)
    Subscriber(channel, queue, selector="FALSE")
    publish(channel, queue, *["unclaimed"] * 5000)
    for number in range(20):
        consumer = Subscriber(channel, queue, selector=f"JMSCorrelationID = 'request-{number}'")
        publish(channel, queue, f"reply{number}", correlation_id=f"request-{number}")
        consumer.expect(f"reply{number}")
        consumer.ack(f"reply{number}")
        consumer.channel.close()
    assert count(channel, queue) == 5000


@both_stores
def test_a_browser_sees_ready_and_unacked_messages_and_changes_nothing(channel, temporary):
    queue = declare(channel, "jobs", temporary)
    empty = Subscriber(channel, queue, browse=True)
    pump(channel.connection, lambda: empty.cancels)
    send(channel, queue, "a1", "a2", "b1", "a3", "a4")
    channel.basic_get(queue, auto_ack=True)
    channel.basic_get(queue)
    browser = Subscriber(channel, queue, prefetch=2, browse=True, selector="kind = 'a'")
    browser.expect("a2", "a3")
    assert channel.queue_declare(queue, passive=True).method.consumer_count == 0
    send(channel, queue, "a5")
    assert not browser.cancels
    browser.channel.basic_reject(browser.methods["a3"].delivery_tag, requeue=False)
    browser.expect("a4")
    pump(channel.connection, lambda: browser.cancels)
    browser.ack("a2")
    browser.channel.close()
    consumer = Subscriber(channel, queue)
    consumer.expect("b1", "a3", "a4", "a5")
    assert not any(method.redelivered for method in consumer.methods.values())


def test_a_browser_outlasts_its_byte_credit_and_a_global_prefetch(channel):
    queue = declare(channel, "jobs")
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(queue, lambda *_: None, exclusive=True)
    bodies = [f"{number:04}" * 1000 for number in range(300)]
    publish(channel, queue, *bodies)
    count(channel, queue)
    browsing = channel.connection.channel()
    seen = [body.decode() for _, _, body in browsing.consume(queue, auto_ack=True, arguments={"x-browse": True})]
    assert seen == bodies
    browsing, seen = channel.connection.channel(), []
    browsing.basic_qos(prefetch_count=3, global_qos=True)
    for method, _, body in browsing.consume(queue, arguments={"x-browse": True}):
        seen.append(body.decode())
        browsing.basic_ack(method.delivery_tag)
    assert seen == bodies


@both_stores
def test_a_group_stays_with_its_consumer_without_holding_up_others(channel, temporary):
    queue = declare(channel, "jobs", temporary)
    first, second = (Subscriber(channel, queue, prefetch=1, message_groups=True) for _ in range(2))
    send_grouped(channel, queue, "a1", "a2", "a3", "b1", "a4", "b2")
    publish(channel, queue, "plain")
    first.expect("a1")
    for body in ("b1", "b2", "plain"):
        second.expect(body)
        second.ack(body)
    second.expect()
    first.requeue("a1")
    first.expect("a1")
    first.ack("a1")
    first.expect("a2")
    first.channel.close()
    for body in ("a2", "a3", "a4"):
        second.expect(body)
        second.ack(body)


def test_a_negative_sequence_number_ends_a_group(channel):
    queue = declare(channel, "jobs")
    first, second = (Subscriber(channel, queue, prefetch=1, message_groups=True) for _ in range(2))
    send_grouped(channel, queue, "a1")
    send_grouped(channel, queue, "a2", JMSXGroupSeq=-1)
    send_grouped(channel, queue, "a3")
    first.expect("a1")
    second.expect()
    first.ack("a1")
    first.expect("a2")
    second.expect("a3")


def test_ending_a_group_does_not_move_another_group_in_its_bucket(channel):
    queue = declare(channel, "jobs")
    first = Subscriber(channel, queue, message_groups=True)
    send_grouped(channel, queue, "a1")
    second = Subscriber(channel, queue, message_groups=True, priority=1)
    publish(channel, queue, "other", headers={"JMSXGroupID": "b58", "JMSXGroupSeq": -1})  # In the bucket of "a".
    send_grouped(channel, queue, "a2")
    send_grouped(channel, queue, "a3", JMSXGroupSeq=-1)
    send_grouped(channel, queue, "a4")
    first.expect("a1", "other", "a2", "a3")
    second.expect("a4")


def test_a_group_is_not_owned_by_a_consumer_whose_selector_excludes_it(channel):
    queue = declare(channel, "jobs")
    europe, asia = (Subscriber(channel, queue, message_groups=True, selector=f"region = '{name}'") for name in ("eu", "asia"))
    everywhere = Subscriber(channel, queue, message_groups=True, priority=-1)
    send_grouped(channel, queue, "a1", "a2", region="eu")
    send_grouped(channel, queue, "a3", region="asia")
    europe.expect("a1", "a2")
    asia.expect("a3")
    everywhere.expect()


@both_stores
def test_only_the_first_exclusive_standby_receives_messages(channel, temporary):
    queue = declare(channel, "jobs", temporary)
    plain = Subscriber(channel, queue)
    first, second = (Subscriber(channel, queue, prefetch=2, exclusive_standby=True) for _ in range(2))
    send(channel, queue, "a1", "a2", "a3")
    first.expect("a1", "a2")
    second.expect()
    first.channel.close()
    second.expect("a1", "a2")
    preferred = Subscriber(channel, queue, exclusive_standby=True, priority=1)
    preferred.expect()
    plain.expect()
    second.channel.close()
    preferred.expect("a1", "a2", "a3")
    preferred.channel.close()
    plain.expect("a1", "a2", "a3")


def test_all_four_survive_a_leader_change(tmp_path):
    cluster = AmqpCluster(tmp_path, has_links=False)
    try:
        cluster.restart_stopped_nodes()
        leader, *others = cluster.declare("jobs")
        one, two = map(cluster.channel, others)
        # The idle consumer comes first in the round-robin order, so only the recovered owner keeps the group from it.
        owner = Subscriber(two, "jobs", prefetch=1, message_groups=True, selector="JMSXGroupID IN ('g', 'h')")
        send_grouped(one, "jobs", "g1", "g2")
        owner.expect("g1")
        idle = Subscriber(one, "jobs", message_groups=True, selector="JMSXGroupID IN ('g', 'h')")
        send(one, "jobs", "b1", "a1", "a2", "b2")
        selective = Subscriber(one, "jobs", prefetch=1, selector="kind = 'a'")
        selective.expect("a1")
        browser = Subscriber(two, "jobs", prefetch=1, browse=True, selector="kind = 'b'")
        browser.expect("b1")
        send(one, "jobs", "b3")
        # Leaders are spread over the nodes, so find another queue that the same node leads.
        single = next(name for name in map("single{}".format, range(30)) if cluster.declare(name)[0] is leader)
        first = Subscriber(two, single, prefetch=1, exclusive_standby=True)
        second = Subscriber(one, single, exclusive_standby=True)
        send(one, single, "a1", "a2")
        first.expect("a1")
        canceled = Subscriber(two, "jobs", prefetch=1, message_groups=True, selector="kind = 'c'")
        for body in ("c1", "c2"):
            publish(one, "jobs", body, headers={"kind": "c", "JMSXGroupID": "c"})
        canceled.expect("c1")
        canceled.channel.basic_cancel(canceled.tag)
        successor = Subscriber(one, "jobs", message_groups=True, selector="kind = 'c'")

        leader.kill()
        selective.ack("a1")
        selective.expect("a2")
        send_grouped(one, "jobs", "h1")
        idle.expect("h1")
        owner.ack("g1")
        owner.expect("g2")
        browser.expect("b2")
        pump(two.connection, lambda: browser.cancels)
        successor.expect()
        canceled.requeue("c1")
        successor.expect("c1", "c2")
        second.expect()
        first.channel.close()
        second.expect("a1", "a2")
    finally:
        cluster.end()
