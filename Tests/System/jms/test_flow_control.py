"""A slow JMS subscriber holds back the sends to its topic, but not the publisher's connection."""
import shutil
import socket

import pytest
from amqp_fixtures import connect, declare, drain, make_amqp  # noqa: F401
from command_line import martlet
from harness import until
from jms_fixtures import jms, make_jms  # noqa: F401
from openwire_client import Client, Refused, logged_in, topic

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

NEWS = topic("news")
PADDING = " " * 100_000


@pytest.fixture
def limited(make_jms):
    return make_jms("martlet.amqp.queues.max.bytes=1000000")


def read_news(subscriber, count):
    texts = []
    for _ in range(count):
        delivery = subscriber.receive()
        subscriber.acknowledge(delivery)
        texts.append(int(delivery.text))
    return texts


def send_until_held(broker, publisher, destination=NEWS):
    """Returns the command numbers of the sends, of which the last one is held."""
    def is_held():
        return "blocked" in martlet(broker, "amqp", "connections").stdout

    numbers = []
    while not numbers or numbers[-1] in publisher.answered:
        assert len(numbers) < 200, "flow control never began"
        numbers.append(publisher.post_message(destination, f"{len(numbers)}{PADDING}"))
        until(lambda: publisher.sync() or numbers[-1] in publisher.answered or is_held())
    return numbers


def test_other_work_on_the_connection_continues(limited):
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    publisher = logged_in(limited.jms_port).subscribe("jobs", prefetch=1)
    numbers = send_until_held(limited, publisher)
    for text in "abc":
        publisher.send("jobs", text)
        delivery = publisher.receive()
        assert delivery.text == text
        publisher.acknowledge(delivery)
    assert read_news(subscriber, len(numbers)) == list(range(len(numbers)))
    publisher.await_response(numbers[-1])


def test_acknowledgements_can_be_committed_while_other_transactions_have_all_the_memory(limited):
    consumer = logged_in(limited.jms_port).subscribe("jobs", prefetch=1)
    consumer.send("jobs", "a")
    hoarder = logged_in(limited.jms_port)
    hoarder.begin()
    for size in (100_000, 1000, 1):
        # A refused send discards the transaction's messages, but it keeps their memory until it ends.
        with pytest.raises(Refused, match="not enough queue memory"):
            for _ in range(200):
                hoarder.send("results", " " * size)
    consumer.begin()
    consumer.acknowledge(consumer.receive())
    consumer.commit()
    assert drain(connect(limited).channel(), "jobs") == []


def test_a_connection_can_consume_the_messages_that_hold_back_its_own_sends(limited):
    client = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    numbers = [client.post_message(NEWS, f"{number}{PADDING}") for number in range(60)]
    assert read_news(client, 60) == list(range(60))
    client.await_response(numbers[-1])


def test_a_producer_with_a_window_gets_its_acks_later(limited):
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    filler = logged_in(limited.jms_port)
    held_count = len(send_until_held(limited, filler))
    publisher = logged_in(limited.jms_port, window=1 << 20)
    publisher.post_message(NEWS, "1000", is_persistent=False, needs_response=False)
    publisher.send("probe")
    assert publisher.producer_ack_count == 0
    assert 1000 in read_news(subscriber, held_count + 1)
    while publisher.producer_ack_count == 0:
        publisher.process_frame()


def test_asynchronous_sends_are_buffered_up_to_a_limit_and_then_refused(limited):
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    filler = logged_in(limited.jms_port)
    held_count = len(send_until_held(limited, filler))
    publisher = logged_in(limited.jms_port)
    sent_count = 0
    with pytest.raises(Refused, match="ResourceAllocationException.*producerWindowSize"):
        while sent_count < 200:
            publisher.post_message(NEWS, f"{1000 + sent_count}{PADDING}", is_persistent=False, needs_response=False)
            publisher.sync()
            sent_count += 1
    assert sent_count > 1
    buffered = [number for number in read_news(subscriber, held_count + sent_count) if number >= 1000]
    assert buffered == list(range(1000, 1000 + sent_count))


def test_a_non_persistent_send_to_a_full_queue_is_reported(jms):
    declare(connect(jms).channel(), "jobs", max_length=1, overflow="reject-publish")
    client = logged_in(jms.jms_port)
    client.send("jobs", "fits")
    client.post_message("jobs", "excess", is_persistent=False, needs_response=False)
    with pytest.raises(Refused, match="not stored"):
        client.process_frame()


@pytest.mark.parametrize("ending", ["disconnect", "reconnect", "stop"])
def test_held_asynchronous_sends_outlive_their_connection(limited, ending):
    channel = connect(limited).channel()
    channel.queue_bind(declare(channel, "archive"), "amq.topic", "news")
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    filler = logged_in(limited.jms_port)
    held_count = len(send_until_held(limited, filler))
    publisher = logged_in(limited.jms_port, window=1 << 20)
    publisher.post_message(NEWS, "1000", needs_response=False)
    publisher.sync()
    if ending == "stop":
        limited.stop()
        channel = connect(limited.start()).channel()
    else:
        if ending == "reconnect":
            successor = Client(limited.jms_port, publisher.name)
            successor.negotiate()
            successor.log_in(is_reconnect=True)
        else:
            publisher.socket.shutdown(socket.SHUT_WR)
        publisher.read_until_closed()
        assert "1000" not in drain(channel, "archive")
        assert 1000 in read_news(subscriber, held_count + 1)
    until(lambda: "1000" in drain(channel, "archive"))


def test_a_relay_cannot_fill_a_stuck_subscription_without_limit(limited):
    """A commit that frees the memory of its input may pass flow control, but only by a margin."""
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    relay = logged_in(limited.jms_port).subscribe(topic("raw"), prefetch=1)
    send_until_held(limited, logged_in(limited.jms_port), topic("raw"))
    commits = []
    while not commits or commits[-1] in relay.answered:
        assert len(commits) < 8, "flow control never began"
        relay.begin().acknowledge(relay.receive())
        for _ in range(3):
            relay.send(NEWS, f"{len(commits)}{PADDING}")
        commits.append(relay.post_commit())
        # The commit only writes to memory, so it is answered before a later one unless it waits.
        for _ in range(3):
            other = logged_in(limited.jms_port).begin()
            other.send("jobs")
            other.commit()
            relay.sync()
    assert read_news(subscriber, 3 * len(commits)) == sorted([*range(len(commits))] * 3)
    relay.await_response(commits[-1])


def test_sends_after_a_reconnect_wait_for_the_held_ones(limited):
    channel = connect(limited).channel()
    channel.queue_bind(declare(channel, "archive"), "amq.topic", "news")
    subscriber = logged_in(limited.jms_port).subscribe(NEWS, prefetch=1)
    send_until_held(limited, logged_in(limited.jms_port))
    first = logged_in(limited.jms_port, window=1 << 30)
    for number in range(1000, 1030):
        first.post_message(NEWS, f"{number}{PADDING}", needs_response=False)
    first.sync()
    second = Client(limited.jms_port, first.name)
    second.negotiate()
    second.log_in(is_reconnect=True, window=1 << 30)
    first.read_until_closed()
    second.post_message(NEWS, "1030", needs_response=False)
    second.sync()
    subscriber.close()
    archived = []
    until(lambda: archived.extend(int(text) for text in drain(channel, "archive") if int(text) >= 1000) or len(archived) == 31)
    assert archived == list(range(1000, 1031))


def test_a_graceful_stop_reports_the_held_sends_that_a_full_disk_refuses(jms):
    logged_in(jms.jms_port).send("jobs")
    jms.stop()
    jms.settings += [f"martlet.disk.reserve.bytes={shutil.disk_usage(jms.directory).free * 5 // 4}"]
    client = logged_in(jms.start().jms_port, window=1 << 20)
    while "blocked" not in martlet(jms, "amqp", "connections").stdout:
        client.post_message("jobs", needs_response=False)
    jms.process.terminate()
    with pytest.raises(Refused, match="asynchronous sends were not stored"):
        while True:
            client.process_frame()
    assert jms.process.wait(60) == 0 and "cannot store asynchronous JMS sends" in jms.log.read_text()
