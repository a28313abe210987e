"""The web console: user workflows in a browser, and access control."""
import json
import os
import re
import socket
import struct
import threading
import time
import urllib.parse

import pytest
from admin_listener import SETTING, admin_port, send_request
from browser import Browser
from command_line import martlet
from confluent_kafka import AcknowledgeType, Consumer, Producer, TopicPartition
from console_fixtures import MARKUP, browser, auth_broker, log_in, port, post, record, run, shop  # noqa: F401
from harness import FULL, until
from share_groups import SETTINGS as SHARE_SETTINGS
from share_groups import produce, share_consumer
from tls_fixtures import certificates, make_tls_broker  # noqa: F401

# Keyboard-only workflows

def test_every_page_opens_without_browser_errors(shop, browser):
    screens = {
        "": "Cluster healthy", "topics": "orders.dlq", "new-topic": "Replication factor", "topic?name=orders": "order 999",
        "topic-partitions?name=orders": "in sync", "topic-groups?name=orders": "billing",
        "topic-settings?name=orders&all=1": "retention.ms", "topic-delayed?name=orders": "No delayed records are pending",
        "topic-produce?name=orders": "Produce record", "topic-delete?name=orders": "1,000 records",
        "record?name=orders&partition=0&offset=0": "trace", "groups": "billing", "group?name=billing": "No active consumers",
        "group-offsets?name=billing": "Reset to", "brokers": "Broker 1", "balance": "The balancer is off",
        "broker?id=1": "Log directories",
        "transactions": "No transactional producers found", "access": "All users have full access", "users": "Add a user",
        "quotas": "New quota", "clients": "martlet-console", "client-metrics": "Add a subscription to collect client metrics",
        "events": "orders.dlq", "mirrors": "This cluster has no mirrors",
    }
    screenshot_dir = os.environ.get("CONSOLE_PICTURES")
    for number, (screen, expected_text) in enumerate(screens.items()):
        for kind, width, is_dark in [("wide", 1280, False), ("wide-dark", 1280, True), ("narrow", 360, False)]:
            browser.set_viewport(width, is_dark)
            browser.open(shop.console + screen)
            assert expected_text in browser.text(), f"{screen}: {browser.text()}"
            assert browser.run("document.documentElement.scrollWidth <= innerWidth"), f"{screen} is wider than the window: {kind}"
            if screenshot_dir:
                browser.screenshot(f"{screenshot_dir}/{number:02}-{screen.split('?')[0] or 'overview'}-{kind}.png")
        unnamed = browser.run("[...document.querySelectorAll('input:not([type=hidden]), select, textarea, button, a')].filter("
                              "e => !(e.ariaLabel || e.labels?.length || e.innerText.trim())).map(e => e.outerHTML)")
        assert unnamed == [], f"{screen} has fields without a name"
    browser.set_viewport(1920)
    edges = browser.run("['header .brand', 'main h1'].map(name => document.querySelector(name).getBoundingClientRect().left)")
    assert edges[0] == edges[1] > 300, "on a wide screen the top bar begins where the content does"
    assert browser.console_errors() == []


def test_diagnose_group_lag_and_reset_offsets_by_keyboard(shop, browser):
    browser.open(shop.console)
    assert "billing" in browser.text()
    browser.tab_to("billing")
    browser.press_and_wait()
    assert "No active consumers." in browser.text() and "900 records are pending" in browser.text()
    browser.tab_to("Reset offsets")
    browser.press_and_wait()
    browser.tab_to("Preview changes")
    browser.press_and_wait()
    assert "Select a position to reset to." in browser.text()
    browser.tab_to("Earliest")
    browser.press(" ")
    browser.tab_to("Preview changes")
    browser.press_and_wait()
    assert "Nothing has been changed yet." in browser.text() and "will be replayed" in browser.text()
    browser.tab_to("Reset 1 offset")
    browser.press_and_wait()
    assert "1 offset reset." in browser.text() and "1,000 records are pending" in browser.text()
    assert [line.split()[3] for line in run(shop, "offsets", "-g", "billing", "--no-headers").splitlines()] == ["0", "0", "0"]


def test_record_navigation_skips_transaction_markers(shop):
    run(shop, "topic", "create", "ledger", "--partitions", "1")
    run(shop, "produce", "ledger", "--transactional-id", "books", "--commit-every", "1", input="first\nsecond\n")

    def linked_offset(offset, title):
        page = send_request(port(shop), f"/console/record?name=ledger&partition=0&offset={offset}")[2].decode()
        link = re.search(rf'href="[^"]+offset=(\d+)">{title}</a>', page)
        return link and int(link[1])

    # The page's search for the previous record has a short time limit, so retry.
    wanted = {(0, "Older"): None, (0, "Newer"): 2, (2, "Older"): 0, (2, "Newer"): None}
    until(lambda: {link: linked_offset(*link) for link in wanted} == wanted, 60, "each record leads to its neighbour")
    until(lambda: re.search(r">books</a>.*?>committed<", send_request(port(shop), "/console/transactions")[2].decode()), 60,
          "the end of the transaction is called committed")


def test_produce_form_keeps_its_input_after_an_error(shop):
    status, _, text = post(shop, "topic-produce?name=orders", value="typed at length", partition=9)
    assert status == 200 and "typed at length" in text and "no partition 9" in text


def test_redrive_a_dead_letter_by_keyboard(shop, browser):
    browser.open(shop.console + "topics")
    browser.press("/")
    browser.write("dlq")
    browser.press_and_wait()
    browser.tab_to("orders.dlq")
    browser.press_and_wait()
    browser.run("document.querySelector('td a').focus()")
    browser.press_and_wait()
    assert "This is a dead letter." in browser.text() and "no price" in browser.text()
    browser.tab_to("Redrive to orders")
    browser.press_and_wait()
    assert "The record was appended to orders" in browser.text()
    found = [json.loads(line) for line in run(shop, "consume", "orders", "--offset", "start", "-e", "-o", "json").splitlines()]
    copies = [line for line in found if line["value"] == "order 7"]
    assert len(copies) == 2 and [copy["headers"] for copy in copies] == [[{"key": "trace", "value": "00007"}]] * 2
    # No later action redrives the record a second time.
    browser.tab_to("Back to dead letters")
    browser.press_and_wait()
    assert "No pending dead letters." in browser.text()
    post(shop, "dead-letters?name=orders.dlq")
    post(shop, "record?name=orders.dlq&partition=0&offset=0", action="back")
    run(shop, "dlq", "redrive", "orders.dlq", "--execute")
    browser.open(shop.console + "record?name=orders.dlq&partition=0&offset=0")
    assert "This dead letter has been redriven." in browser.text()
    assert run(shop, "consume", "orders", "--offset", "start", "-e", "-f", "%s\n").splitlines().count("order 7") == 2


def test_redrive_limit_excludes_individually_redriven_records(shop):
    lines = [record(f"late {number}", **{"__dlq.errors.topic": "orders"}) for number in range(1, 4)]
    run(shop, "produce", "orders.dlq", "--input", "json", input="\n".join(lines))
    assert post(shop, "record?name=orders.dlq&partition=0&offset=1", action="back")[0] == 200

    def redrive_counts():
        values = run(shop, "consume", "orders", "--offset", "start", "-e", "-f", "%s\n").splitlines()
        return [values.count("order 7") - 1] + [values.count(f"late {number}") for number in range(1, 4)]

    assert redrive_counts() == [0, 1, 0, 0]
    # The internal group that tracks redriven records consumes nothing, so it is not shown as lagging.
    assert "orders.dlq.redrive" in run(shop, "group", "list", "--internal")
    assert b"billing" in send_request(port(shop), "/console/groups")[2]
    for screen in ["", "groups", "topic-groups?name=orders.dlq"]:
        status, _, page = send_request(port(shop), f"/console/{screen}")
        assert status == 200 and b"group?name=orders.dlq.redrive" not in page, screen
    run(shop, "dlq", "redrive", "orders.dlq", "-n", "2", "--execute")
    assert redrive_counts() == [1, 1, 1, 0]
    run(shop, "dlq", "redrive", "orders.dlq", "-n", "1", "--execute")
    assert redrive_counts() == [1, 1, 1, 1]


def test_share_group_pages_show_record_states_and_redrive_dead_letters(make_broker, browser):
    broker = make_broker(SETTING, *SHARE_SETTINGS)
    console = f"http://127.0.0.1:{admin_port(broker)}/console/"
    run(broker, "topic", "create", "jobs", "--partitions", "1")
    run(broker, "topic", "create", "dlq.jobs", "--partitions", "1", "-c", "errors.deadletterqueue.group.enable=true")
    run(broker, "group", "set", "workers", "share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.jobs",
        "martlet.share.retry.delays=1h",
        "share.record.lock.duration.ms=60000")
    produce(broker.address, "jobs", 5, per_batch=1)
    consumer = share_consumer(broker.address, "workers", "jobs")
    taken = []
    until(lambda: taken.extend(message for message in consumer.poll(1) if message.error() is None) or len(taken) >= 3, 60)
    consumer.acknowledge(taken[0], AcknowledgeType.REJECT)
    consumer.acknowledge(taken[1], AcknowledgeType.RELEASE)
    consumer.commit_sync(10)

    def is_shown():
        browser.open(console + "share-group?name=workers")
        return "next retry in 59m" in browser.text() or "next retry in 1h" in browser.text()

    until(is_shown, 60, "the page names the delayed record")
    details = browser.run("Object.fromEntries([...document.querySelectorAll('dl div')].map(d => "
                        "[d.querySelector('dt').innerText, d.querySelector('dd').innerText]))")
    assert details["Delayed"] == "1" and details["Members"] == "1" and int(details["Unacked"]) == len(taken) - 2, details
    assert int(details["Ready"]) == 5 - len(taken), details
    until(lambda: browser.open(console + "dead-letters?name=dlq.jobs") or "Redrive all 1" in browser.text(), 60)
    assert "a member of workers rejected it" in browser.text() and "jobs-0 offset 0" in browser.text()
    browser.open(console + "record?name=dlq.jobs&partition=0&offset=0")
    assert browser.run("document.querySelectorAll('pre')[0].innerText") == "0", "the original value"
    browser.open(console)
    assert "1 dead letter in dlq.jobs" in browser.text() and "Cluster healthy" not in browser.text()
    browser.open(console + "groups")
    assert re.search(r"workers\s+stable\s+share group\s+4\s+[\d.ms]+\s+1\b", browser.text()), browser.text()
    browser.open(console + "topic-groups?name=jobs")
    assert "workers" in browser.text()
    browser.open(console + "dead-letters?name=dlq.jobs")
    browser.tab_to("Redrive all 1")
    browser.press_and_wait()
    assert "1 record has been redriven." in browser.text()
    assert "No pending dead letters." in browser.text()
    found = run(broker, "consume", "jobs", "--offset", "start", "-e", "-f", "%s\n").split()
    assert found == ["0", "1", "2", "3", "4", "0"]
    consumer.close()
    until(lambda: browser.open(console + "share-group?name=workers") or "No active consumers." in browser.text(), 60)


def test_reset_offsets_of_a_group_with_active_members(shop):
    consumer = Consumer({"bootstrap.servers": shop.address, "group.id": "busy", "auto.offset.reset": "earliest",
                         "session.timeout.ms": 6000, "heartbeat.interval.ms": 300, "auto.commit.interval.ms": 200})
    consumer.subscribe(["orders"])
    until(lambda: consumer.poll(0.1), 60)
    page = send_request(port(shop), "/console/group-offsets?name=busy&topic=orders&to=end")[2].decode()
    moves = re.search(r'name="moves" value="([^"]*)"', page)[1]
    result = []

    def move():
        result.append(post(shop, "group-offsets?name=busy", moves=moves)[0])

    thread = threading.Thread(target=move)
    thread.start()
    while thread.is_alive():
        consumer.poll(0.05)
    assert result == [303]
    until(lambda: consumer.poll(0.2) is None and consumer.position(consumer.assignment()) and sum(
        location.offset for location in consumer.committed(consumer.assignment(), 10)) == 1000, 60, "it reads on behind the end")
    consumer.close()


def test_redrive_a_single_dead_letter_from_the_list(shop, browser):
    browser.open(shop.console + "dead-letters?name=orders.dlq")
    assert browser.text().index("Redrive all 1") < browser.text().index("no price"), "the button for all stands above the rows"
    browser.tab_to("Redrive offset 0")
    browser.press_and_wait()
    assert "The record was appended to orders" in browser.text()
    browser.open(shop.console + "dead-letters?name=orders.dlq")
    assert "No pending dead letters." in browser.text()


def committed(broker, group, partition):
    rows = [line.split() for line in run(broker, "offsets", "-g", group, "--no-headers").splitlines()]
    return next(int(row[3]) for row in rows if int(row[2]) == partition)


def test_stale_reset_preview_does_not_rewind_the_group(shop):
    """Since the preview, the group has consumed past the record that the operator wanted to skip."""
    run(shop, "group", "reset", "billing", "orders:1", "--to-offset", "7", "--execute")
    page = send_request(port(shop), "/console/group-offsets?name=billing&topic=orders&partition=1&to=shift&shift=1")[2].decode()
    form = dict(re.findall(r'name="(moves|seen)" value="([^"]*)"', page))
    assert form == {"moves": "1 8 orders", "seen": "1 7 orders"}
    run(shop, "group", "reset", "billing", "orders:1", "--to-offset", "50", "--execute")
    assert post(shop, "group-offsets?name=billing", **form)[1]["Location"] == "group?name=billing&moved=0&passed=1"
    assert committed(shop, "billing", 1) == 50
    assert (
        "the group had already reached the target"
        in send_request(port(shop), "/console/group?name=billing&moved=0&passed=1")[2].decode()
    )


def test_group_page_does_not_count_a_transaction_marker_as_lag(shop):
    run(shop, "topic", "create", "paid")
    run(shop, "produce", "paid", "--transactional-id", "shop", input="1\n2\n")
    run(shop, "group", "reset", "auditors", "paid", "--to-offset", "2", "--execute")
    # The marker is written after the producer receives its response.
    row = until(lambda: (found := run(shop, "offsets", "-g", "auditors", "--no-headers").split())[4] == "3" and found, 60)
    assert row[3:6] == ["2", "3", "0"]
    assert "Up to date." in send_request(port(shop), "/console/group?name=auditors")[2].decode()


def test_group_page_identifies_the_record_that_blocks_a_consumer(shop):
    """One member has nothing to consume, and the other repeatedly fails on the same record."""
    run(shop, "topic", "create", "bills", "--partitions", "2")
    run(shop, "produce", "bills", "-p", "1", input="".join(f"{number}\n" for number in range(20)))
    consumers = [Consumer({"bootstrap.servers": shop.address, "group.id": "printers", "auto.offset.reset": "earliest",
                           "enable.auto.commit": False}) for _ in range(2)]
    for consumer in consumers:
        consumer.subscribe(["bills"])

    def page_shows_blocking_record():
        for consumer in consumers:
            message = consumer.poll(0.1)
            if message and message.offset() == 7:
                consumer.seek(TopicPartition("bills", 1, 7))
            elif message:
                consumer.commit(message, asynchronous=False)
        page = send_request(port(shop), "/console/group?name=printers")[2].decode()
        return "is stalled" in page and "bills-1 offset 7</a>, or one shortly after it" in page

    until(page_shows_blocking_record, 120, "the page names the record")
    for consumer in consumers:
        consumer.close()


def test_hung_member_is_identified_and_does_not_block_an_offset_reset(shop):
    """The member commits every record and then hangs on one. Only the member knows which record that is."""
    run(shop, "topic", "create", "bills", "--partitions", "4")
    for partition in range(4):
        run(shop, "produce", "bills", "-p", str(partition), input="".join(f"{number}\n" for number in range(20)))
    settings = {"bootstrap.servers": shop.address, "group.id": "printers", "auto.offset.reset": "earliest",
                "enable.auto.commit": False, "heartbeat.interval.ms": 300}
    hung, healthy = (Consumer({**settings, "client.id": name}) for name in ("hung-printer", "healthy-printer"))
    for consumer in (hung, healthy):
        consumer.subscribe(["bills"])

    def read(consumer):
        message = consumer.poll(0.05)
        if message and not message.error():
            consumer.commit(message, asynchronous=False)
        return message

    seen = set()

    def both_are_consuming():
        for consumer in (hung, healthy):
            message = read(consumer)
            seen.update([message.partition()] if message else [])
        return len(hung.assignment()) == len(healthy.assignment()) == 2 and seen == set(range(4))

    until(both_are_consuming, 60, "both members read")
    partitions = {location.partition for location in hung.assignment()}
    for partition in range(4):
        run(shop, "produce", "bills", "-p", str(partition), input="".join(f"{number}\n" for number in range(5)))

    def page_with_hung_member():
        read(healthy)
        page = send_request(port(shop), "/console/group?name=printers")[2].decode()
        named = {int(number) for number in re.findall(r">bills-(\d) offset \d+</a>", page)}
        return "hung-printer is stalled" in page and named == partitions and page

    found = until(page_with_hung_member, 60, "the page names the member with its partitions")
    assert "one of these records" in found and re.search(r"since\s<time.*? \(\d\d(\.\d)?s ago\)", found)
    explained = martlet(shop, "group", "explain", "printers", check=False, timeout=None)
    assert "hung-printer at 127.0.0.1 has committed nothing" in explained.stderr
    result = []
    moves = "\n".join(f"{partition} 24 bills" for partition in range(4))
    thread = threading.Thread(target=lambda: result.append(post(shop, "group-offsets?name=printers", moves=moves)))
    thread.start()
    last = []
    until(lambda: last.append(read(healthy)) or not thread.is_alive(), 60)
    assert result[0][0] == 303 and result[0][1]["Location"] == "group?name=printers&moved=4&removed=1"
    page = send_request(port(shop), "/console/group?name=printers&moved=4&removed=1")[2].decode()
    assert "4 offsets reset." in page and "hung-printer" in page.split("and was removed")[0]

    def has_read_all_partitions():
        last.append(read(healthy))
        return {(m.partition(), m.offset()) for m in last if m and not m.error()} >= {(number, 24) for number in range(4)}

    until(has_read_all_partitions, 60, "the healthy member reads all partitions")
    healthy.close()


def test_group_with_crash_looping_members_is_not_shown_as_idle(shop):
    run(shop, "topic", "create", "bills", "--partitions", "2")
    run(shop, "produce", "bills", "-p", "1", input="".join(f"{number}\n" for number in range(20)))
    for _ in range(3):
        consumer = Consumer({"bootstrap.servers": shop.address, "group.id": "printers", "auto.offset.reset": "earliest",
                             "enable.auto.commit": False})
        consumer.subscribe(["bills"])
        while (message := until(lambda: consumer.poll(0.5), 60)).offset() != 7:
            consumer.commit(message, asynchronous=False)
        consumer.close()
    page = send_request(port(shop), "/console/group?name=printers")[2].decode()
    assert "Members are failing repeatedly." in page and "bills-1 offset 7</a>, or one shortly after it" in page


def test_preview_a_reset_to_a_specific_offset(shop):
    page = send_request(port(shop), "/console/group-offsets?name=billing&topic=orders&partition=1&offset=7&preview=1")[2].decode()
    assert re.search(r'name="moves" value="([^"]*)"', page)[1] == "1 7 orders"


def test_preview_skipping_one_record_of_one_partition(shop):
    page = send_request(port(shop), "/console/group-offsets?name=billing&topic=orders&partition=1&to=shift&shift=1")[2].decode()
    before = {line.split()[2]: int(line.split()[3].replace("-", "0"))
              for line in run(shop, "offsets", "-g", "billing", "--no-headers").splitlines()}
    assert re.search(r'name="moves" value="([^"]*)"', page)[1] == f"1 {before.get('1', 0) + 1} orders"


# Search

def test_search_shows_progress_and_stops_when_its_page_is_left(make_broker, browser):
    count = 1_000_000 if FULL else 100_000
    broker = make_broker(SETTING)
    console = f"http://127.0.0.1:{admin_port(broker)}/console/"
    run(broker, "topic", "create", "logs", "--partitions", "2")
    run(broker, "produce", "logs", "--input", "json", input=record("the needle", "k", trace="a1") + "\n")
    run(broker, "produce", "logs", input="".join(f"line {number}\n" for number in range(count)))
    browser.open(console + "topic?name=logs&text=needle")
    until(lambda: "Searched all" in browser.text(), 300, "the search comes to its end")
    assert "the needle" in browser.text() and f"{count + 1:,} records" in browser.text()
    # Navigate away from a second search before it finishes. The broker must receive no more fetches.
    browser.run("location.href = 'topic?name=logs&text=nothing-like-this'")
    until(lambda: "Searched" in browser.text(), 60)
    browser.open(console + "topics")

    def fetches():
        return re.search(rb'martlet_requests_total{api="Fetch"} (\d+)', send_request(admin_port(broker), "/metrics")[2])[1]

    time.sleep(1)
    before = fetches()
    time.sleep(1)
    assert fetches() == before


def test_search_filters_by_key_header_time_and_partition(shop):
    def found(**query):
        pages = [send_request(port(shop), "/console/topic?" + urllib.parse.urlencode({"name": "orders", **query}))[2].decode()]
        # Each request searches for a limited time, and the browser then requests the continuation.
        while more := re.search(r'data-goes-on data-next="([^"]+)"', pages[-1]):
            pages.append(send_request(port(shop), "/console/topic" + more[1].replace("&amp;", "&"))[2].decode())
        return re.findall(r'<span class="data">(order \d+)</span>', "".join(pages))

    assert found(header="trace=00042") == ["order 42"] and found(text="order 999") == ["order 999"]
    of_customer = found(key="customer-3")
    assert set(of_customer) <= {f"order {number}" for number in range(3, 1000, 7)} and len(of_customer) == 50
    assert found(**{"from": "-1h", "text": "order 5", "header": "trace=00005"}) == ["order 5"] and found(to="-1h") == []
    assert (
        found(header="missing") == []
        and "no partition" in send_request(port(shop), "/console/topic?name=orders&partition=9")[2].decode()
    )


def test_search_fetches_a_batch_once_although_it_spans_several_steps(make_broker):
    broker = make_broker(SETTING)
    run(broker, "topic", "create", "logs", "--partitions", "1")
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 60_000})
    producer.list_topics("logs", timeout=60)
    for number in range(4000):
        producer.produce("logs", "the needle" if number == 2000 else "x" * 100)
    assert producer.flush(60) == 0
    assert run(broker, "topic", "grep", "logs", "the needle", "-f", "%o") == "2000"
    metrics = send_request(admin_port(broker), "/metrics")[2]
    assert int(re.search(rb'martlet_topic_sent_bytes_total\{topic="logs"\} (\d+)', metrics)[1]) < 500_000


def test_search_fetches_only_matching_batches(make_broker):
    """The broker filters out the other batches."""
    broker = make_broker(SETTING)
    run(broker, "topic", "create", "logs", "--partitions", "2")
    lines = [f"line {number} {'x' * 100}" for number in range(50_000)]
    run(broker, "produce", "logs", input="\n".join([*lines[:20_000], "the needle", *lines[20_000:]]))

    def sent():
        found = re.findall(
            rb'martlet_topic_sent_bytes_total\{topic="logs"\} (\d+)', send_request(admin_port(broker), "/metrics")[2]
        )
        return int(found[0]) if found else 0

    assert run(broker, "topic", "grep", "logs", "the needle", "-f", "%s\n") == "the needle\n"
    # A batch is at most 1 MiB, and reaches that size only on a busy machine.
    assert sent() < 1_100_000, "of more than 5 MB"
    assert len(run(broker, "topic", "grep", "logs", "99 x", "-f", "%s\n").splitlines()) == 500
    pages = [send_request(port(broker), "/console/topic?name=logs&text=the+needle")[2]]
    while found := re.search(rb'data-goes-on data-next="([^"]+)"', pages[-1]):
        pages.append(send_request(port(broker), "/console/topic" + found[1].decode().replace("&amp;", "&"))[2])
    assert sum(page.count(b'<span class="data">the needle') for page in pages) == 1


def test_search_request_rejects_duplicate_partitions(shop):
    """Each partition entry costs the broker a read."""

    def text(value):
        return struct.pack(">h", len(value)) + value

    def error(*blocks):
        keys = [b"text=order", *blocks]
        frame = struct.pack(">hhi", 32, 1, 7) + text(b"grep") + struct.pack(">ib", 1, 127) + text(b"orders")
        frame += struct.pack(">i", len(keys)) + b"".join(map(text, keys)) + b"\0"
        with socket.create_connection(("127.0.0.1", shop.port), 10) as connection:
            connection.sendall(struct.pack(">i", len(frame)) + frame)
            response = connection.makefile("rb").read(18)
        return struct.unpack(">iiiih", response)[4]

    assert error(b"block=0:0:9", b"block=1:0:9") == 0
    assert error(b"block=0:0:9", b"block=0:0:9") == 3, "UNKNOWN_TOPIC_OR_PARTITION"


def test_nested_url_path_redirects_to_a_page(make_broker):
    admin = admin_port(make_broker(SETTING))
    for address, target in (("groups/billing", "../groups"), ("a/b/c", "../../"), ("topics/", "../topics")):
        status, headers, _ = send_request(admin, f"/console/{address}")
        assert status in (302, 303) and {name.lower(): value for name, value in headers.items()}["location"] == target


def test_out_of_range_url_parameters_are_harmless(shop):
    run(shop, "topic", "delete-records", "orders", "--before", "10", "--execute", check=False)
    for query in ["searched=9223372036854775807", "at=0.-1y2p0ij32e8e8", "at=0.1y2p0ij32e8e7,1.zz", "want=-9223372036854775808",
                  "page=9223372036854775807", "from=99999999999999999999", "partition=-1", "partition=2147483648"]:
        assert send_request(port(shop), f"/console/topic?name=orders&text=order&{query}")[0] in (200, 400), query
    for screen in ["record?name=orders&partition=0&offset=9223372036854775807", "record?name=orders&partition=0&offset=-5",
                   "topics?page=9223372036854775807", "groups?page=-9223372036854775808", "clients?page=9223372036854775807",
                   "group-offsets?name=billing&topic=orders&to=shift&shift=-9223372036854775808"]:
        assert send_request(port(shop), f"/console/{screen}")[0] < 500, screen


# Clients

def test_list_clients_and_close_a_connection(shop, browser):
    consumer = Consumer({"bootstrap.servers": shop.address, "group.id": "g", "client.id": "till-7"})
    consumer.subscribe(["orders"])
    # Once it has joined, the consumer has replaced its bootstrap connection with long-lived ones.
    until(lambda: consumer.poll(0.1) or consumer.assignment(), 60, "the consumer is a member")
    browser.open(shop.console + "clients?q=till")
    assert "till-7" in browser.text() and "confluent-kafka" in browser.text()
    page = send_request(port(shop), "/console/clients?q=till")[2].decode()
    fields = dict(re.findall(r'name="(broker|number)" value="(\d+)"', page))
    assert post(shop, "clients", action="close", confirmed=1, **fields)[0] == 303
    assert post(shop, "clients", action="close", confirmed=1, **fields)[0] == 400, "it has ended before"
    assert f'name="number" value="{fields["number"]}"' not in send_request(port(shop), "/console/clients?q=till")[2].decode()
    consumer.close()


def test_client_metrics_page_shows_the_latest_values(shop, browser):
    assert post(shop, "client-metrics", action="set", name="all", interval="1s", match="client_id=(shop|<).*")[0] == 303
    assert post(shop, "client-metrics", action="set", name="wrong", interval="1s", match="colour=red")[0] == 400
    producers = [Producer({"bootstrap.servers": shop.address, "client.id": name}) for name in ("shop-1", "other", MARKUP)]
    for producer in producers:
        producer.produce("orders", b"x")
        producer.flush(30)

    def is_shown():
        browser.open(shop.console + "client-metrics")
        return browser.text().count("UTC") == 2

    until(is_shown, 60, "both clients have sent metrics")
    assert "shop-1" in browser.text() and MARKUP in browser.text() and "other" not in browser.text()
    assert not browser.run("window.isBroken || document.querySelector('img, main script')")
    browser.tab_to("shop-1")
    browser.press_and_wait()
    assert "producer.connection.creation.total" in browser.text() and "Push interval" in browser.text()
    del producer, producers
    assert post(shop, "client-metrics", action="delete", name="all", confirmed=1)[0] == 303
    assert "Add a subscription to collect client metrics" in send_request(port(shop), "/console/client-metrics")[2].decode()


def test_group_pause_event_is_found_by_group_name(shop):
    run(shop, "group", "pause", "billing")
    found = until(lambda: "paused" in (page := send_request(port(shop), "/console/events?q=billing")[2].decode()) and page)
    assert "martlet.paused" not in found


def test_events_page_lists_cluster_changes_with_new_values(shop):
    run(shop, "topic", "delete", "orders.dlq", "--yes")
    run(shop, "topic", "set", "orders", "retention.ms=86400000")
    page = send_request(port(shop), "/console/events")[2].decode()
    assert re.search(r"orders\.dlq.*?deleted.*?orders\.dlq.*?created", page, re.S)
    assert re.search(r"<td[^>]*><div>topic orders</div></td><td[^>]*><div>retention\.ms = 86400000 \(1d\)</div>", page)
    assert "broker 1" in page and "registered" in page


@pytest.mark.long
def test_list_of_ten_thousand_topics_is_paged(make_broker):
    broker = make_broker(SETTING)
    for start in range(0, 10_000, 500):
        run(broker, "topic", "create", *[f"topic-{number:05}" for number in range(start, start + 500)])
    page = send_request(admin_port(broker), "/console/topics")[2]
    assert b"10,000 topics" in page and b"topic-00000" in page and b"topic-09999" not in page


# HTML escaping

def test_markup_in_names_and_records_is_escaped(shop, browser):
    run(shop, "produce", "orders", "--input", "json", input=record(MARKUP, MARKUP, **{MARKUP: MARKUP}))
    consumer = Consumer({"bootstrap.servers": shop.address, "group.id": MARKUP, "client.id": MARKUP,
                         "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    until(lambda: consumer.poll(0.1), 60)
    consumer.commit(asynchronous=False)
    name = urllib.parse.quote(MARKUP)
    location = json.loads(run(shop, "topic", "grep", "orders", "onerror", "-o", "json"))
    for screen in [
        "topic?name=orders",
        f"record?name=orders&partition={location['partition']}&offset={location['offset']}",
        "groups",
        "",
        f"group?name={name}",
        f"group-offsets?name={name}",
        f"topics?q={name}",
        f"topic?name=orders&text={name}",
        f"topic?name={name}",
        f"topic-settings?name=orders&key={name}",
        f"transaction?id={name}",
    ]:
        browser.open(shop.console + screen)
        if screen:
            fields = browser.run("[...document.querySelectorAll('input')].map(field => field.value).join()")
            assert MARKUP in browser.text() + fields, screen
        assert not browser.run("window.isBroken || document.querySelector('img, main script')"), screen
    consumer.close()


# Access control


def test_cross_origin_form_is_rejected(shop):
    for headers in [{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Origin": "http://elsewhere.example"}, {}]:
        assert post(shop, "new-topic", headers, topic="foreign")[0] == 403, headers
    assert post(shop, "new-topic", topic="foreign", token="guessed")[0] == 403
    assert "foreign" not in run(shop, "topic", "list")
    assert post(shop, "new-topic", {"Origin": f"http://127.0.0.1:{port(shop)}"}, topic="own")[0] == 303
    assert "own" in run(shop, "topic", "list")


def test_pages_have_security_headers(shop):
    status, headers, _ = send_request(port(shop), "/console/")
    assert status == 200 and headers["X-Content-Type-Options"] == "nosniff" and headers["Cache-Control"] == "no-store"
    assert "frame-ancestors 'none'" in headers["Content-Security-Policy"] and "unsafe" not in headers["Content-Security-Policy"]
    assert send_request(port(shop), "/console/", {"Host": "rebound.example"})[0] == 403
    assert send_request(port(shop), "/")[1]["Location"] == "console/"


def test_stylesheet_is_cacheable(shop):
    tag = send_request(port(shop), "/console/console.css")[1]["ETag"]
    status, headers, text = send_request(port(shop), "/console/console.css", {"If-None-Match": tag})
    assert status == 304 and text == b"" and headers["Content-Length"] is None


@pytest.mark.release
def test_forms_work_over_plain_http_from_a_remote_host(make_broker):
    """In an insecure context, browsers send only the Origin header and omit Sec-Fetch-Site."""
    broker = make_broker(SETTING, "advertised.listeners=PLAINTEXT://shop.test:9092")
    browser = Browser("--host-resolver-rules=MAP * 127.0.0.1")
    try:
        browser.open(f"http://shop.test:{port(broker)}/console/new-topic")
        assert not browser.run("isSecureContext"), "as on another machine"
        browser.write("typed-elsewhere")
        browser.press_and_wait()
        assert "typed-elsewhere" in browser.text() and "another website" not in browser.text()
    finally:
        browser.close()


def test_logged_in_users_have_only_their_own_permissions(auth_broker):
    assert send_request(port(auth_broker), "/console/topics")[1]["Location"] == "login?next=topics"
    status, _, text, cookie = log_in(auth_broker, "alice", "wrong")
    assert status == 403 and "Invalid username or password" in text and not cookie
    auth_broker.admin("topic", "create", "orders")
    auth_broker.admin("topic", "create", "salaries")
    auth_broker.admin("acl", "add", "--allow", "alice", "--operation", "describe,read", "--topic", "orders")
    status, headers, _, cookie = log_in(auth_broker, "alice", "a-secret")
    assert status == 303 and headers["Location"] == "topics"
    assert "HttpOnly" in headers["Set-Cookie"] and "SameSite=Strict" in headers["Set-Cookie"]
    page = send_request(port(auth_broker), "/console/topics", {"Cookie": cookie})[2].decode()
    assert "orders" in page and "salaries" not in page and "alice" in page
    for screen in ["", "groups", "brokers", "transactions"]:
        assert send_request(port(auth_broker), f"/console/{screen}", {"Cookie": cookie})[0] == 200, screen
    assert send_request(port(auth_broker), "/console/topic?name=salaries", {"Cookie": cookie})[0] in (403, 404)
    status, _, text = post(auth_broker, "topic-delete?name=orders", cookie=cookie, topic="orders")
    assert status == 403 and "You do not have permission" in text and "orders" in auth_broker.admin("topic", "list")
    assert post(auth_broker, "clients", cookie=cookie, action="close", broker=1, number=1, confirmed=1)[0] == 403
    assert post(auth_broker, "logout", cookie=cookie)[0] == 303
    assert send_request(port(auth_broker), "/console/topics", {"Cookie": cookie})[0] == 303
    # An ACL administrator can see which requests were denied, and why.
    cookie = log_in(auth_broker, "admin", "top-secret")[3]
    page = send_request(port(auth_broker), "/console/access", {"Cookie": cookie})[2].decode()
    link = re.search(r'User:alice.*?delete topic orders.*?href="([^"]+)">Why\?', page, re.S)[1].replace("&amp;", "&")
    response = send_request(port(auth_broker), f"/console/{link}", {"Cookie": cookie})[2].decode()
    assert "<strong>Denied:</strong> User:alice, delete topic orders" in response


def test_login_has_no_open_redirect(auth_broker):
    for location in ["//elsewhere.example", "https://elsewhere.example/x", "/metrics", "topics\r\nX: y", "javascript:alert(1)"]:
        status, headers, _ = post(auth_broker, "login", user="alice", password="a-secret", next=location)
        assert status == 303 and headers["Location"] == "./", location


def test_failed_logins_are_increasingly_delayed(auth_broker):
    def seconds():
        begin = time.monotonic()
        assert log_in(auth_broker, "alice", "wrong")[0] == 403
        return time.monotonic() - begin

    times = [seconds() for _ in range(5)]
    assert times[4] > 3.5 and times[0] < 3


def test_console_connects_to_a_tls_listener(make_tls_broker, certificates):  # noqa: F811
    """Without a truststore, the console trusts only the broker's own certificate."""
    for settings in [(), (f"ssl.truststore.location={certificates}/ca.pem",)]:
        broker = make_tls_broker(SETTING, "martlet.console.listener=SSL", *settings)
        assert b"New topic" in send_request(port(broker), "/console/topics")[2]


def test_console_without_a_login_does_not_use_the_node_certificate(make_tls_broker, certificates):  # noqa: F811
    broker = make_tls_broker(
        SETTING, "martlet.console.listener=SSL", f"ssl.truststore.location={certificates}/ca.pem", "ssl.client.auth=requested",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:OU=ops,CN=broker")
    as_node = [f"ssl.keystore.location={certificates}/broker.pem"]
    for words in ["topic create public", "topic create salaries", "acl add --allow ANONYMOUS --operation read --topic public"]:
        assert broker.martlet(*words.split(), properties=as_node).returncode == 0
    until(lambda: b"name=public" in send_request(port(broker), "/console/topics")[2], 30)
    assert b"salaries" not in send_request(port(broker), "/console/topics")[2]


def test_console_on_a_wildcard_address_requires_opt_in(make_broker):
    closed = make_broker("martlet.admin.listener=http://0.0.0.0:0")
    number = int(until(lambda: re.search(r"address=http://0\.0\.0\.0:(\d+)", closed.log.read_text()), 30)[1])
    status, _, text = send_request(number, "/console/")
    assert status == 503 and b"martlet.console=all" in text and send_request(number, "/metrics")[0] == 200


def test_console_can_be_disabled(make_broker):
    assert send_request(admin_port(make_broker(SETTING, "martlet.console=off")), "/console/")[0] == 404


def test_searches_do_not_block_producers(shop):
    """While searches run back to back, produce latency stays close to that of an idle broker."""
    stopped = threading.Event()

    def search():
        while not stopped.is_set():
            send_request(port(shop), "/console/topic?name=orders&text=nothing-like-this")

    producer = Producer({"bootstrap.servers": shop.address, "linger.ms": 0})

    def median():
        times = []
        for _ in range(200):
            begin = time.monotonic()
            producer.produce("payments", b"x")
            producer.flush(30)
            times.append(time.monotonic() - begin)
        return sorted(times)[100]

    run(shop, "topic", "create", "payments")
    alone = median()
    thread = threading.Thread(target=search)
    thread.start()
    busy = median()
    stopped.set()
    thread.join()
    assert busy < alone * 5 + 0.005, (alone, busy)
