"""A JMS or AMQP commit is stored whole when its connection ends, when the broker stops, and not at all when a queue is full."""
import os
import resource
import shutil
import socket

import pytest
from amqp_fixtures import connect, count, declare, drain, make_amqp, method, publish  # noqa: F401
from command_line import martlet
from disk_faults import FaultyDisk
from full_disk_fixtures import small_disk  # noqa: F401
from harness import until
from jms_fixtures import jms, make_jms  # noqa: F401
from openwire_client import NULL, Closed, Refused, Type, int64, logged_in, nested
from pika.exceptions import ChannelClosedByBroker

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


class JmsWorker:
    """Consumes one message from `input` in a transaction."""

    def __init__(self, broker):
        self.client = logged_in(broker.jms_port).subscribe("input", prefetch=1).begin()
        self.client.acknowledge(self.client.receive())
        self.socket = self.client.socket

    def send(self, queue, text):
        self.client.post_message(queue, text, needs_response=False)

    def post_commit(self):
        self.commit_number = self.client.post_commit()

    def post_second_commit(self):
        self.client.post(Type.TRANSACTION_INFO, NULL, nested(Type.LOCAL_TRANSACTION_ID, int64(1 << 40), NULL), b"\2")

    def await_commit(self):
        self.client.await_response(self.commit_number)

    def commit_and_expect_refusal(self):
        with pytest.raises(Refused, match="TransactionRolledBackException.* is full"):
            self.client.commit()
        self.client.unsubscribe()

    def disconnect(self):
        self.socket.shutdown(socket.SHUT_WR)


class AmqpWorker:
    def __init__(self, broker):
        connection = connect(broker)
        self.channel, self.second = connection.channel(), connection.channel()
        for channel in (self.channel, self.second):
            channel.tx_select()
        self.channel.basic_ack(self.channel.basic_get("input")[0].delivery_tag)
        self.socket = self.channel.connection._impl._transport._sock

    def send(self, queue, text):
        publish(self.channel, queue, text)

    def post_commit(self):
        self.socket.sendall(method(self.channel.channel_number, 90, 20))

    def post_second_commit(self):
        self.socket.sendall(method(self.second.channel_number, 90, 20))

    def await_commit(self):
        self.socket.settimeout(60)
        commit_ok = method(self.channel.channel_number, 90, 21)
        assert self.socket.recv(len(commit_ok)) == commit_ok

    def commit_and_expect_refusal(self):
        with pytest.raises(ChannelClosedByBroker, match="nothing was stored: .* is full"):
            self.channel.tx_commit()

    def disconnect(self):
        self.socket.shutdown(socket.SHUT_WR)


@pytest.fixture(params=[JmsWorker, AmqpWorker])
def make_worker(request):
    return request.param


def prepare(broker):
    channel = connect(broker).channel()
    channel.confirm_delivery()
    for name in ("input", "output"):
        channel.queue_declare(name, durable=True)
    publish(channel, "input", "order")
    return channel


def assert_input_is_finished(channel):
    """An input that returned to the queue would be delivered before a later one."""
    until(lambda: channel.queue_declare("input", passive=True).method.consumer_count == 0)
    publish(channel, "input", "later")
    assert drain(channel, "input") == ["later"]


@pytest.mark.parametrize("output_count", [1, 3000])
def test_a_commit_outlives_its_connection(jms, make_worker, output_count):
    channel = prepare(jms)
    worker = make_worker(jms)
    for number in range(output_count):
        worker.send("output", str(number))
    worker.post_commit()
    worker.disconnect()
    until(lambda: count(channel, "output") == output_count)
    assert_input_is_finished(channel)


def refuses_logins(broker):
    try:
        logged_in(broker.jms_port).close()
    except (Closed, Refused, ConnectionError):
        return True
    return False


def test_a_graceful_stop_waits_for_a_commit(make_jms, make_worker, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    broker = make_jms("log.durability=fsync", environment=disk.environment)
    prepare(broker).connection.close()
    worker = make_worker(broker)
    worker.send("output", "payment")
    disk.only("queue.output")
    disk.syncs_hang = 1
    worker.post_commit()
    until(lambda: any(b"payment" in file.read_bytes() for file in broker.directory.glob("queue.output-0/*.log")))
    broker.process.terminate()
    until(lambda: refuses_logins(broker))
    worker.post_second_commit()
    disk.syncs_hang = 0
    worker.await_commit()
    assert broker.process.wait(60) == 0

    channel = connect(broker.start()).channel()
    channel.confirm_delivery()
    assert drain(channel, "output") == ["payment"]
    assert_input_is_finished(channel)


@pytest.mark.parametrize("limit", [{"max_length": 2}, {"max_length_bytes": 8}])
@pytest.mark.parametrize("is_temporary", [False, True])
def test_a_commit_with_a_full_target_stores_nothing(jms, make_worker, limit, is_temporary):
    channel = prepare(jms)
    declare(channel, "limited", is_temporary, overflow="reject-publish", **limit)
    publish(channel, "limited", "past")
    worker = make_worker(jms)
    for queue in ("output", "limited", "limited"):
        worker.send(queue, "next")
    worker.commit_and_expect_refusal()
    assert (drain(channel, "output"), drain(channel, "limited")) == ([], ["past"])
    assert until(lambda: drain(channel, "input")) == ["order"]


@pytest.mark.parametrize("size", [9840, 20_000])
def test_a_commit_with_a_message_that_one_queue_cannot_hold_stores_nothing(jms, size):
    channel = prepare(jms)
    martlet(jms, "topic", "set", "queue.input", "max.message.bytes=10000")
    client = logged_in(jms.jms_port).begin()
    for queue in ("output", "input"):
        client.send(queue, "x" * size)
    with pytest.raises(Refused, match="TransactionRolledBackException.*max.message.bytes"):
        client.commit()
    assert drain(channel, "output") == []


def test_a_commit_is_split_into_batches_that_the_queue_can_hold(jms):
    channel = prepare(jms)
    martlet(jms, "topic", "set", "queue.output", "max.message.bytes=10000")
    client = logged_in(jms.jms_port).begin()
    for _ in range(30):
        client.send("output", "x" * 1000)
    client.commit()
    assert count(channel, "output") == 30


def test_a_commit_waits_for_the_disks_of_all_its_queues(make_jms, make_worker, small_disk, tmp_path):
    broker = make_jms(f"log.dirs={tmp_path / 'large'},{small_disk / 'data'}", "martlet.disk.reserve.bytes=8388608")
    channel = prepare(broker)
    names = [declare(channel, f"target{number}") for number in range(4)]
    on_small_disk = [name for name in names if (small_disk / "data" / f"queue.{name}-0").exists()]
    assert 0 < len(on_small_disk) < len(names)
    worker = make_worker(broker)
    with (small_disk / "filler").open("wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(small_disk).free - (7 << 20))
    until(lambda: "nearly full" in broker.log.read_text())
    for name in names:
        worker.send(name, "payment")
    worker.post_commit()
    assert [count(channel, name) for name in names * 5] == [0] * 20
    broker.stop()
    (small_disk / "filler").unlink()
    channel = connect(broker.start()).channel()
    assert [count(channel, name) for name in names] == [0] * 4


def test_a_commit_that_fits_the_disk_only_in_part_writes_nothing(make_jms, small_disk):
    broker = make_jms(f"log.dirs={small_disk / 'data'}", "martlet.disk.reserve.bytes=8388608",
                      "transaction.state.log.num.partitions=1")
    channel = connect(broker).channel()
    channel.tx_select()
    for number in range(8):
        channel.queue_bind(declare(channel, f"target{number}"), "amq.fanout")
    for _ in range(shutil.disk_usage(small_disk).free // 6 // 100_000):
        channel.basic_publish("amq.fanout", "", bytes(100_000))
    count(channel, "target0")
    channel._impl.tx_commit()
    channel.connection.process_data_events()
    # These commits take longer than an attempt of the large one.
    other = logged_in(broker.jms_port)
    for _ in range(20):
        other.begin().send("target0", "small")
        other.send("target1", "small")
        other.commit()
    assert sum(path.stat().st_size for path in small_disk.glob("data/queue.target7-0/*.log")) == 0


def limit_open_files(jms):
    resource.prlimit(jms.process.pid, resource.RLIMIT_NOFILE, (128, 128))
    # The controller learns of the new limit with the next heartbeat.
    until(lambda: martlet(jms, "topic", "create", "many", "--partitions", "100", "--dry-run", check=False).returncode)


def test_a_commit_says_why_its_transaction_log_cannot_be_created(jms):
    channel = prepare(jms)
    limit_open_files(jms)
    client = logged_in(jms.jms_port)
    client.begin().send("output", "first")
    client.send("input", "second")
    with pytest.raises(Refused, match="TransactionRolledBackException.*__transaction_state.*open file limit"):
        client.commit()
    assert drain(channel, "output") == []


def test_a_commit_whose_scheduled_send_is_refused_stores_nothing(make_jms):
    jms = make_jms("transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
    channel = prepare(jms)
    limit_open_files(jms)
    client = logged_in(jms.jms_port)
    for day in range(3, 200):
        client.begin().send("output", str(day))
        client.send("output", "reminder", properties={"AMQ_SCHEDULED_DELAY": str(day * 86_400_000)})
        try:
            client.commit()
        except Refused as refusal:
            assert refusal.args[0] == "javax.jms.TransactionRolledBackException" and "open file limit" in refusal.args[1]
            break
    assert 3 < day < 199
    client.begin().send("output", "alone", properties={"AMQ_SCHEDULED_DELAY": str(day * 86_400_000)})
    with pytest.raises(Refused, match="TransactionRolledBackException"):
        client.commit()
    assert drain(channel, "output") == [str(committed) for committed in range(3, day)]


def test_a_consumer_sees_the_transaction_of_a_message(jms):
    client = logged_in(jms.jms_port).begin()
    transaction = client.transaction
    client.send("jobs", "committed")
    client.commit()
    client.send("jobs", "plain")
    client.subscribe("jobs")
    assert [client.receive().producer_transaction for _ in range(2)] == [transaction, NULL]
