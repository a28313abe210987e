"""Schedules and queue wildcards with restarts, permissions and bad input. The Java jobs cover their ordinary use."""
import resource
import time

import pika
import pytest
from amqp_fixtures import connect, count, make_amqp  # noqa: F401
from command_line import martlet
from crc32c import crc32c
from harness import free_port, preload_library, until
from jms_fixtures import jms, make_jms, manage_scheduler, scheduled, take_all  # noqa: F401
from management import Api
from openwire_client import Client, Refused, Type, logged_in, negotiated, topic

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

HOUR = 3600
DAY = 24 * HOUR
LATER = {"AMQ_SCHEDULED_DELAY": HOUR * 1000}
ENDLESS = {"AMQ_SCHEDULED_PERIOD": 100, "AMQ_SCHEDULED_REPEAT": -1}


@pytest.fixture
def clock_at():
    """Returns a function that makes the environment for a broker whose clock starts at a Unix time."""
    library = preload_library("shifted_clock")
    return lambda seconds: {"LD_PRELOAD": library, "CLOCK_SHIFT": str(int(seconds - time.time()))}


def test_cron_jobs_catch_up_once_after_downtime_and_continue(make_jms, clock_at):
    # In the past, because the broker distrusts a clock that is far ahead of its files' modification times.
    midnight = (int(time.time()) // (24 * HOUR) - 1) * 24 * HOUR

    def clock(hours):
        return clock_at(midnight + hours * HOUR)

    def restart(hours, expected):
        broker.kill()
        broker.environment |= clock(hours)
        broker.start()
        channel = connect(broker).channel()
        until(lambda: count(channel, "jobs") >= expected)
        return logged_in(broker.jms_port)

    def due_at(hours):
        start = (midnight + hours * HOUR) * 1000
        return scheduled(client, ACTION_START_TIME=start, ACTION_END_TIME=start + 1000)

    broker = make_jms(environment=clock(-1.5))
    client = logged_in(broker.jms_port)
    weekday = time.strftime("%w", time.gmtime(midnight - 1))
    client.send("jobs", "hourly", properties={"AMQ_SCHEDULED_CRON": "0 * * * *"})
    client.send("jobs", "weekly", properties={"AMQ_SCHEDULED_CRON": f"0,30 23 * * {weekday}"})
    client.send("jobs", "series", properties={
        "AMQ_SCHEDULED_CRON": "0 6 * * *", "AMQ_SCHEDULED_PERIOD": 10, "AMQ_SCHEDULED_REPEAT": 2})
    # The first day's delay log has closed by then. The second kill usually precedes the record that the release is complete.
    restart(5.5, expected=2)
    client = restart(5.9997, expected=6)
    assert scheduled(client) == ["hourly", "series", "weekly"]
    assert [due_at(7), due_at(30), due_at(7 * 24 - 1)] == [["hourly"], ["series"], ["weekly"]]
    assert sorted(delivery.text for delivery in take_all(client, "jobs")) == ["hourly"] * 2 + ["series"] * 3 + ["weekly"]


def test_a_damaged_job_is_reported_and_continues_after_a_repair(make_jms, clock_at):
    broker = make_jms(environment=clock_at(time.time() - HOUR))
    logged_in(broker.jms_port).send("jobs", "tick", properties={
        "AMQ_SCHEDULED_DELAY": HOUR * 500, "AMQ_SCHEDULED_PERIOD": 1, "AMQ_SCHEDULED_REPEAT": 2})
    broker.stop()
    broker.environment |= clock_at(time.time())
    [file] = [file for file in broker.directory.glob("__delayed-*/*.log") if b"amqp-wait" in file.read_bytes()]

    def rename_header(old, new):
        """Keeps the first batch's checksum valid, because the broker verifies it before the job is due."""
        data = bytearray(file.read_bytes().replace(old, new))
        data[17:21] = crc32c(data[21:12 + int.from_bytes(data[8:12], "big")]).to_bytes(4, "big")
        file.write_bytes(data)

    rename_header(b"amqp-wait", b"amqp-lost")
    broker.start()
    until(lambda: "delayed messages are damaged" in broker.log.read_text())
    broker.stop()
    rename_header(b"amqp-lost", b"amqp-wait")
    client = logged_in(broker.start().jms_port).subscribe("jobs")
    assert [client.receive().text for _ in range(3)] == ["tick"] * 3


def test_a_job_whose_next_delay_log_is_refused_delays_no_others_and_stays_on_time(make_jms, clock_at):
    start = (int(time.time()) // DAY - 60) * DAY + 12 * HOUR
    broker = make_jms(environment=clock_at(start))
    client = logged_in(broker.jms_port)
    client.send("jobs", "first", properties={"AMQ_SCHEDULED_DELAY": 1})
    # Creates the queue for browsing while there are partitions left.
    scheduled(client)
    resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (128, 128))
    # The controller learns of the new limit with the next heartbeat.
    until(lambda: martlet(broker, "topic", "create", "many", "--partitions", "100", "--dry-run", check=False).returncode)
    with pytest.raises(Refused, match="not stored"):
        for days in range(100, 200):
            client.send(topic("filler"), properties={"AMQ_SCHEDULED_DELAY": days * DAY * 1000})
    manage_scheduler(client, "REMOVEALL", ACTION_START_TIME=(start + 90 * DAY) * 1000)

    def due_on(day):
        return scheduled(client, ACTION_START_TIME=(start + day * DAY) * 1000,
                         ACTION_END_TIME=(start + day * DAY + 23 * HOUR) * 1000)

    client.send("jobs", "job", properties={
        "AMQ_SCHEDULED_DELAY": 1, "AMQ_SCHEDULED_PERIOD": 5 * DAY * 1000, "AMQ_SCHEDULED_REPEAT": 1})
    channel = connect(broker).channel()
    until(lambda: count(channel, "jobs") == 2)
    client.send("jobs", "other", properties={"AMQ_SCHEDULED_DELAY": 1})
    until(lambda: count(channel, "jobs") == 3)
    assert [due_on(0), due_on(5)] == [[], ["job"]]
    broker.kill()
    broker.environment |= clock_at(start + 5 * DAY + HOUR)
    channel = connect(broker.start()).channel()
    until(lambda: count(channel, "jobs") >= 4)
    client = logged_in(broker.jms_port)
    assert scheduled(client) == []
    assert [delivery.text for delivery in take_all(client, "jobs")] == ["first", "job", "other", "job"]


def test_a_job_moves_to_the_next_days_delay_log_although_topics_have_filled_the_broker(make_jms, clock_at):
    start = (int(time.time()) // DAY - 60) * DAY + 12 * HOUR
    broker = make_jms(environment=clock_at(start))
    launch = broker.launch
    broker.launch = lambda: (launch(), resource.prlimit(broker.process.pid, resource.RLIMIT_NOFILE, (512, 512)))
    broker.stop()
    client = logged_in(broker.start().jms_port)
    client.send("jobs", "first", properties={"AMQ_SCHEDULED_DELAY": 1})
    scheduled(client)
    until(lambda: martlet(broker, "topic", "create", "many", "--partitions", 500, "--dry-run", check=False).returncode)
    for power in range(8, -1, -1):
        martlet(broker, "topic", "create", f"filler{power}", "--partitions", 2**power, check=False)
    client.send("jobs", "job", properties={
        "AMQ_SCHEDULED_DELAY": 1, "AMQ_SCHEDULED_PERIOD": 5 * DAY * 1000, "AMQ_SCHEDULED_REPEAT": 1})
    channel = connect(broker).channel()
    until(lambda: count(channel, "jobs") == 2)
    broker.stop()
    broker.environment |= clock_at(start + DAY)
    client = logged_in(broker.start().jms_port)
    until(lambda: martlet(broker, "topic", "create", "many", "--dry-run", check=False).returncode)
    client.send("jobs", "other", properties=LATER)
    assert sorted(scheduled(client)) == ["job", "other"]


def test_running_jobs_can_be_removed(jms):
    client = logged_in(jms.jms_port)
    client.send("jobs", "rapid", properties={"AMQ_SCHEDULED_PERIOD": 1, "AMQ_SCHEDULED_REPEAT": 1000})
    job_id = logged_in(jms.jms_port).subscribe("jobs").receive().properties["scheduledJobId"]
    manage_scheduler(client, "REMOVE", scheduledJobId=job_id)
    assert scheduled(client) == []
    client.send("jobs", "hourly", properties=ENDLESS | {"AMQ_SCHEDULED_DELAY": 1, "AMQ_SCHEDULED_PERIOD": HOUR * 1000})
    until(lambda: scheduled(client, ACTION_START_TIME=int(time.time() + HOUR / 2) * 1000) == ["hourly"])
    manage_scheduler(client, "REMOVEALL")
    assert scheduled(client) == []


def test_a_browse_of_several_pages_follows_asynchronous_sends(jms):
    client = logged_in(jms.jms_port)
    texts = [letter * 600_000 for letter in "abc"] + [str(number) for number in range(1010)]
    for text in texts:
        client.post_message("jobs", text, properties=LATER, is_persistent=False, needs_response=False)
    assert scheduled(client) == sorted(texts)


def test_a_recurring_job_that_failover_sends_again_is_stored_once(jms):
    first = logged_in(jms.jms_port)
    first.send("jobs", "only once", properties=ENDLESS | LATER, sequence=1)
    second = Client(jms.jms_port, first.name)
    second.negotiate()
    second.log_in(is_reconnect=True).send("jobs", "only once", properties=ENDLESS | LATER, sequence=1)
    assert sum(file.read_bytes().count(b"only once") for file in jms.directory.glob("__delayed-*/*.log")) == 1


def test_invalid_schedules_and_requests_are_refused(jms):
    client = logged_in(jms.jms_port)
    for fields in [{"CRON": "0 0 31 2 *"}, {"CRON": 5}, {"DELAY": 2**63 - 1}, {"PERIOD": -1}, {"PERIOD": 1, "REPEAT": -1}]:
        with pytest.raises(Refused, match="MessageFormatException"):
            client.send("jobs", properties={f"AMQ_SCHEDULED_{name}": value for name, value in fields.items()})
    client.send("jobs", "kept", properties=LATER)
    for action, properties in [("PURGE", {}), ("REMOVE", {}), ("BROWSE", {}), ("REMOVEALL", {"ACTION_END_TIME": "noon"})]:
        with pytest.raises(Refused):
            manage_scheduler(client, action, **properties)
    assert scheduled(client, ACTION_START_TIME=2**63 - 1) == []
    assert scheduled(client) == ["kept"]


def test_a_dead_letter_cannot_start_a_schedule_unless_a_jms_client_sends_it(jms):
    client = logged_in(jms.jms_port).subscribe("jobs")
    client.send("dead", "later", properties=LATER)
    channel = connect(jms).channel()
    channel.queue_declare("expiring", durable=True, arguments={
        "x-message-ttl": 1, "x-dead-letter-exchange": "jms.delayed.queues", "x-dead-letter-routing-key": "dead"})
    channel.basic_publish("", "expiring", b"", pika.BasicProperties(headers={
        "x-delay": 1, "x-jms": {"schedule": ENDLESS | {"due": 2**48 - 1, "number": 0}}}))
    until(lambda: count(channel, "dead") == 1)
    resent = {"x-death": "copied", "AMQ_SCHEDULED_PERIOD": 1, "AMQ_SCHEDULED_REPEAT": 2}
    client.send("jobs", "resent", properties=resent)
    client.begin().send("jobs", "resent", properties=resent)
    client.commit()
    assert [client.receive().text for _ in range(6)] == ["resent"] * 6


def test_the_lifetime_of_a_late_message_begins_at_its_delivery(jms):
    logged_in(jms.jms_port).send("jobs", properties={"AMQ_SCHEDULED_DELAY": 1000}, expiration=int(time.time() + HOUR) * 1000)
    jms.kill()
    time.sleep(1.2)
    restarted_at = time.time() * 1000
    channel = connect(jms.start()).channel()
    until(lambda: count(channel, "jobs") == 1)
    _, properties, _ = channel.basic_get("jobs")
    channel.close()
    delivery = logged_in(jms.jms_port).subscribe("jobs").receive()
    assert delivery.expiration >= restarted_at + int(properties.expiration)


def test_deliveries_get_a_new_timestamp_only_with_a_time_to_live(jms):
    client = logged_in(jms.jms_port).subscribe("jobs")
    twice = {"AMQ_SCHEDULED_PERIOD": 10, "AMQ_SCHEDULED_REPEAT": 1}
    client.send("jobs", properties=twice, timestamp=5000)
    assert [client.receive().timestamp for _ in range(2)] == [5000, 5000]
    client.send("jobs", properties=twice, timestamp=5000, expiration=int(time.time() + HOUR) * 1000)
    first, second = client.receive(), client.receive()
    assert 5000 < first.timestamp < second.timestamp
    assert first.expiration - first.timestamp == second.expiration - second.timestamp


def test_a_full_queue_does_not_reject_a_job(jms):
    channel = connect(jms).channel()
    channel.queue_declare("jobs", durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    logged_in(jms.jms_port).send("jobs", properties={"AMQ_SCHEDULED_PERIOD": 10, "AMQ_SCHEDULED_REPEAT": 2})
    until(lambda: count(channel, "jobs") == 3)


def test_a_job_continues_in_a_queue_that_is_created_again(jms):
    client = logged_in(jms.jms_port)
    client.send("jobs", "tick", properties=ENDLESS)
    channel = connect(jms).channel()
    channel.queue_delete("jobs")
    channel.queue_declare("jobs", durable=True)
    assert client.subscribe("jobs").receive().text == "tick"
    channel.queue_delete("jobs")
    until(lambda: "dropped a scheduled message" in jms.log.read_text())


def test_a_scheduled_message_names_its_virtual_topic(jms):
    client = logged_in(jms.jms_port).subscribe("Consumer.A.VirtualTopic.>")
    client.send(topic("VirtualTopic.orders"), properties={"AMQ_SCHEDULED_DELAY": 1})
    assert client.receive().original_destination == topic("VirtualTopic.orders")


def test_users_see_only_what_they_may_read(make_jms):
    api = Api(free_port())
    broker = make_jms(f"martlet.management.listener=http://127.0.0.1:{api.port}")
    api("PUT", "users/carol", {"password": "carol", "tags": ""})
    api("PUT", "permissions/%2f/carol", {"configure": "^j", "write": ".*", "read": "^j"})
    api("PUT", "vhosts/other", {})
    api("PUT", "queues/other/jobs.elsewhere", {"durable": True})
    guest, carol = logged_in(broker.jms_port), negotiated(broker.jms_port).log_in("carol", "carol")
    for name in ("payroll.eu", "jobs.eu"):
        guest.send(name, name)
        guest.send(name, name, properties=LATER)
    guest.send(topic("news"), "news", properties=LATER)

    assert scheduled(carol) == ["jobs.eu"]
    manage_scheduler(carol, "REMOVEALL")
    assert scheduled(guest) == ["news", "payroll.eu"]

    lister = negotiated(broker.jms_port).log_in("carol", "carol")
    lister.post_subscription(topic("ActiveMQ.Advisory.Queue"))
    while lister.read_frame()[0] != Type.RESPONSE:
        pass
    assert [name in lister.received for name in (b"jobs.eu", b"payroll", b"elsewhere")] == [True, False, False]

    assert carol.subscribe("*.*").receive().text == "jobs.eu"
    assert count(connect(broker).channel(), "payroll.eu") == 1
    api("PUT", "permissions/%2f/carol", {"configure": "^j", "write": ".*", "read": ".*"})
    assert carol.receive().text == "payroll.eu"


def test_a_wildcard_consumer_outlives_queues_that_refuse_it_or_are_deleted(jms):
    channel = connect(jms).channel()
    channel.queue_declare("jobs.taken", durable=True)
    channel.basic_consume("jobs.taken", print, exclusive=True)
    client = logged_in(jms.jms_port).subscribe("jobs.>")
    for text in "ab":
        client.send("jobs.eu", text)
        delivery = client.receive()
        assert delivery.text == text
        channel.queue_delete("jobs.eu")
        client.begin().acknowledge(delivery)
        client.commit()


@pytest.mark.release
def test_a_wildcard_consumer_adds_the_queues_beyond_its_limit_when_others_are_deleted(jms):
    channel = connect(jms).channel()
    client = logged_in(jms.jms_port).subscribe("jobs.*")
    for number in range(1001):
        channel.queue_declare(f"jobs.{number}", auto_delete=True)
    with pytest.raises(Refused, match="1000 queues"):
        client.receive()
    channel.queue_delete("jobs.0")
    client.send("jobs.1000", "found")
    assert client.receive().text == "found"
