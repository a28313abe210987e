"""Selectors in `martlet consume`, `martlet topic grep` and the console's search."""
import html
import json
import re
import subprocess
import urllib.parse

import pytest
from admin_listener import SETTING, admin_port, send_request
from amqp_fixtures import connect, make_amqp, publish  # noqa: F401
from confluent_kafka import Producer
from console_fixtures import MARKUP, record, run
from console_pages_fixtures import cells, page, search
from harness import BINARY
from proxies import KafkaProxy

LARGE_EU = "region = 'eu' AND amount > 100"


def fill_orders(broker):
    """Writes 20 records to partition 1. Those with the values 12, 14, 16 and 18 satisfy LARGE_EU."""
    run(broker, "topic", "create", "orders", "--partitions", "2")
    lines = [record(str(number), f"k{number}", region=["eu", "us"][number % 2], amount=str(number * 10)) for number in range(20)]
    run(broker, "produce", "orders", "-p", "1", "--input", "json", input="\n".join(lines))


@pytest.fixture
def orders(make_broker):
    broker = make_broker(SETTING, "group.initial.rebalance.delay.ms=0")
    fill_orders(broker)
    return broker


def grep(broker, topic, selector, *args):
    return run(broker, "topic", "grep", topic, "--where", selector, "-f", "%s ", *args, check=False).split()


def consume(broker, topic, selector, *args):
    return run(broker, "consume", topic, "-e", "--where", selector, *args).split()


def console(broker, topic, selector, **query):
    return [row["Value"] for row in cells(search(broker, name=topic, where=selector, **query))]


def metric(broker, name):
    found = re.search(rf"^{name}\S* (\d+)", send_request(admin_port(broker), "/metrics")[2].decode(), re.M)
    return int(found[1]) if found else 0


def test_all_entry_points_find_the_same_records(orders):
    for selector, expected in [
        (LARGE_EU, ["12", "14", "16", "18"]),
        (""""record.partition" = 1 AND "record.offset" < 3 AND "record.key" NOT LIKE '%1'""", ["0", "2"]),
        ("missing <> 1", []),
        (" ", [str(number) for number in range(20)]),
    ]:
        assert consume(orders, "orders", selector) == expected
        assert grep(orders, "orders", selector) == console(orders, "orders", selector) == expected[::-1]


def test_selector_combines_with_other_options(orders):
    assert grep(orders, "orders", LARGE_EU, "4") == console(orders, "orders", LARGE_EU, text="4") == ["14"]
    assert consume(orders, "orders", LARGE_EU, "-n", "2") == ["12", "14"]
    exported = page(orders, "topic?" + urllib.parse.urlencode({"name": "orders", "where": LARGE_EU, "file": 1}))
    assert [json.loads(line)["value"] for line in exported.splitlines()] == ["18", "16", "14", "12"]


def test_group_commits_the_records_that_it_skips(orders):
    assert consume(orders, "orders", LARGE_EU, "-g", "billing", "-n", "3") == ["12", "14", "16"]
    assert consume(orders, "orders", "region = 'us'", "-g", "billing", "-n", "1") == ["17"]
    assert consume(orders, "orders", "FALSE", "-g", "billing") == []
    assert consume(orders, "orders", "TRUE", "-g", "billing") == []


def test_invalid_selector_is_explained(orders):
    explanation = "column 8: expected an operator or the end of the selector, found !=; use <> instead"
    for command in (["consume"], ["consume", "-g", "billing"], ["topic", "grep"]):
        arguments = [BINARY, *command, "orders", "--where", "region != 'eu'", "-b", orders.address]
        result = subprocess.run(arguments, capture_output=True, text=True, timeout=60)
        assert result.returncode == 2 and explanation in result.stderr, result
    text = search(orders, name="orders", where="region != 'eu'")
    assert explanation in html.unescape(text) and not cells(text)
    assert "<img" not in search(orders, name="orders", where="a '" + MARKUP)


def test_queue_messages_keep_their_header_types(make_amqp):  # noqa: F811
    broker = make_amqp(SETTING)
    channel = connect(broker).channel()
    channel.confirm_delivery()
    channel.queue_declare("jobs", durable=True)
    publish(channel, "jobs", "number", headers={"size": 7}, priority=9, timestamp=1_700_000_000)
    publish(channel, "jobs", "text", headers={"size": "7"}, type="resize", delivery_mode=2)
    for selector, expected in [
        ("size = 7", ["number"]),
        ("size = '7'", ["text"]),
        ("JMSPriority > 4 AND JMSTimestamp = 1700000000000", ["number"]),
        ("JMSPriority = 4 AND JMSType = 'resize' AND JMSDeliveryMode = 'PERSISTENT'", ["text"]),
    ]:
        assert [find(broker, "queue.jobs", selector) for find in (consume, grep, console)] == [expected] * 3, selector


def test_broker_sends_only_matching_batches(make_broker):
    broker = make_broker(SETTING)
    run(broker, "topic", "create", "logs", "--partitions", "1")
    producer = Producer({"bootstrap.servers": broker.address, "batch.num.messages": 10})
    for number in range(500):
        producer.produce("logs", f"{number} {'x' * 1000}", headers={"n": str(number)})
    assert producer.flush(60) == 0
    assert grep(broker, "logs", "n = 250")[0] == "250"
    assert 0 < metric(broker, "martlet_topic_sent_bytes_total") < 50_000


def test_result_is_the_same_if_the_broker_ignores_the_selector(make_broker):
    proxy = KafkaProxy()
    renamed = []

    def rename_term(request):
        renamed.append(b"where=" in request.frame)
        request.frame = request.frame.replace(b"where=", b"later=")
        return True

    proxy.on_request = rename_term
    try:
        broker = make_broker(f"advertised.listeners=PLAINTEXT://{proxy.address}")
        proxy.target = broker.port
        fill_orders(broker)
        assert grep(broker, "orders", LARGE_EU) == ["18", "16", "14", "12"] and any(renamed)
    finally:
        proxy.close()


def test_too_expensive_selector_selects_nothing_and_is_counted(orders):
    run(orders, "produce", "orders", "--input", "json", input=record("long", note="a" * 5000))
    assert grep(orders, "orders", f"note NOT LIKE '%{'a' * 1000}b'") == []
    assert metric(orders, "martlet_selector_too_expensive_total") > 0
