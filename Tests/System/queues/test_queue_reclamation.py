"""An unfinished message keeps only its own segment on disk, on one node and on three."""
import contextlib
import subprocess

import kafka
import pytest
from amqp_fixtures import connect, drain, make_amqp  # noqa: F401
from clusters import AmqpCluster
from command_line import martlet
from confluent_kafka import Producer
from harness import BINARY, until
from queues_fixtures import counts, kcat, take
from share_groups import NO_TIMEOUTS, SETTINGS, share_consumer

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

TOPIC = "queue.jobs"
SEGMENT = 100_000
# A message of this size shares its segment with no other.
LARGE = "x" * (SEGMENT - 200)
OLD, MIDDLE, NEW = (name.ljust(300, ".") for name in ("old", "middle", "new"))


def configure(node, *settings):
    martlet(node, "topic", "set", TOPIC, *settings, "-y")


def use_small_segments(node):
    configure(node, f"internal.segment.bytes={SEGMENT}", "martlet.queue.keep.ms=0")


@pytest.fixture
def node(make_amqp):  # noqa: F811
    node = make_amqp(*SETTINGS, *NO_TIMEOUTS)
    martlet(node, "queue", "create", "jobs")
    use_small_segments(node)
    return node


def open_channel(node):
    channel = connect(node, heartbeat=0).channel()
    channel.confirm_delivery()
    return channel


def hold(channel, body):
    """Publishes and receives a message. Returns its delivery tag."""
    channel.basic_publish("", "jobs", body)
    method, _, received = until(lambda: (found := channel.basic_get("jobs"))[0] and found)
    assert received.decode() == body
    return method.delivery_tag


def process(channel, count):
    for _ in range(count):
        channel.basic_ack(hold(channel, LARGE))


def wait_for_size(node, limit=SEGMENT // 2):
    def is_small():
        with contextlib.suppress(FileNotFoundError):
            files = list((node.directory / f"{TOPIC}-0").glob("*.log*"))
            return files and sum(file.stat().st_size for file in files) < limit
    until(is_small, 60, "the finished segments stayed on disk")


def stored(node):
    """Returns the values that a regular read_committed consumer receives."""
    return subprocess.run(["kcat", "-C", "-b", node.address, "-t", TOPIC, "-e", "-q"],
                          capture_output=True, text=True, check=True, timeout=60).stdout.split()


def test_unacked_messages_survive_reclamation_and_restarts(node):
    channel = open_channel(node)
    for body in (OLD, MIDDLE):
        hold(channel, body)
        process(channel, 20)
    wait_for_size(node)
    channel.basic_publish("", "jobs", NEW)
    node.kill()
    node.start()
    assert stored(node) == martlet(node, "consume", TOPIC, "--offset", "start", "-e").stdout.split() == [OLD, MIDDLE, NEW]
    consumer = kafka.KafkaConsumer(TOPIC, bootstrap_servers=node.address, auto_offset_reset="earliest", consumer_timeout_ms=60_000)
    assert [next(consumer).offset for _ in range(3)] == [0, 21, 42]
    consumer.close()
    node.stop()
    subprocess.run([BINARY, "log", "verify", node.directory], check=True, timeout=60)
    node.start()
    assert drain(open_channel(node), "jobs") == [OLD, MIDDLE, NEW]
    assert "missing" not in node.log.read_text()


def test_records_stay_until_every_group_has_finished_them(node):
    configure(node, f"martlet.queue.groups={TOPIC},audit")
    channel = open_channel(node)
    hold(channel, OLD)
    process(channel, 10)
    consumer = share_consumer(node.address, "audit", TOPIC)
    take(consumer, 11)
    consumer.close()
    process(channel, 3)
    wait_for_size(node, 3.5 * SEGMENT)
    assert stored(node) == [OLD] + [LARGE] * 3


@pytest.mark.parametrize("window", ["martlet.queue.keep.ms", "martlet.dedup.window.ms"])
def test_records_stay_during_the_keep_and_deduplication_windows(node, window):
    configure(node, f"{window}=3600000")
    channel = open_channel(node)
    hold(channel, OLD)
    process(channel, 5)
    # The deletion from a second queue shows that the broker has had time to reclaim.
    martlet(node, "queue", "create", "clock")
    martlet(node, "topic", "set", "queue.clock", "martlet.queue.keep.ms=2000", "-y")
    channel.basic_publish("", "clock", "tick")
    until(lambda: drain(channel, "clock"))
    until(lambda: not martlet(node, "consume", "queue.clock", "--offset", "start", "-e", check=False).stdout)
    assert len(stored(node)) == 6
    configure(node, f"{window}=0")
    wait_for_size(node)


@pytest.mark.parametrize("mode", ["plain", "ttl", "ordered"])
def test_share_consumer_skips_reclaimed_records_after_an_offset_reset(node, mode):
    channel = open_channel(node)
    hold(channel, OLD)
    process(channel, 1)
    kcat(node, TOPIC, "n\n" * 100_000, "-X", "batch.num.messages=2000")
    channel.basic_publish("", "jobs", LARGE)
    channel.queue_purge("jobs")
    wait_for_size(node)
    channel.basic_publish("", "jobs", NEW)
    channel.connection.close()
    if mode == "ttl":
        configure(node, "martlet.record.ttl.ms=3600000")
    if mode == "ordered":
        martlet(node, "group", "set", TOPIC, "martlet.share.key.order.enable=true")
    martlet(node, "group", "reset", TOPIC, TOPIC, "--to-earliest", "--execute")
    until(lambda: counts(node)[0] == 2)
    consumer = share_consumer(node.address, TOPIC, TOPIC)
    assert take(consumer, 2) == [OLD, NEW]
    consumer.close()


def test_aborted_record_stays_hidden_when_the_segment_of_its_marker_is_reclaimed(node):
    channel = open_channel(node)
    hold(channel, OLD)
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "t", "log_level": 0})
    producer.init_transactions(60)

    def transact(values, finish):
        producer.begin_transaction()
        for value in values:
            producer.produce(TOPIC, value)
            producer.flush(60)
        finish(60)
    transact(["aborted", LARGE, LARGE], producer.abort_transaction)
    process(channel, 2)
    wait_for_size(node)
    node.kill()
    node.start()
    transact([NEW], producer.commit_transaction)
    until(lambda: stored(node) == [OLD, NEW])


def test_markers_of_commits_are_reclaimed_behind_an_unacked_message(node):
    channel, worker = open_channel(node), connect(node).channel()
    hold(channel, OLD)
    worker.queue_declare("other", durable=True)
    worker.tx_select()
    for _ in range(300):
        worker.basic_publish("", "jobs", LARGE[:1000])
        worker.basic_publish("", "other", "x")
        worker.tx_commit()
    channel.basic_publish("", "jobs", LARGE)
    channel.queue_purge("jobs")
    # The first segment stays. The other 200 markers would take 15 KB.
    wait_for_size(node, SEGMENT + 8000)
    node.kill()
    subprocess.run([BINARY, "log", "verify", node.directory], check=True, timeout=60)
    node.start()
    assert drain(open_channel(node), "jobs") == [OLD]


def test_aborted_records_are_reclaimed_behind_a_waiting_message(node):
    configure(node, f"martlet.queue.max.bytes={3 * SEGMENT + 1000}", "martlet.queue.overflow=reject")
    channel = open_channel(node)
    channel.basic_publish("", "jobs", OLD)
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "t", "log_level": 0})
    producer.init_transactions(60)
    for _ in range(4):
        producer.begin_transaction()
        producer.produce(TOPIC, LARGE)
        producer.flush(60)
        producer.abort_transaction(60)
    wait_for_size(node)
    # The reclaimed bytes must not be deducted from the backlog.
    for _ in range(3):
        channel.basic_publish("", "jobs", LARGE)
    assert martlet(node, "produce", TOPIC, "--timeout", "1s", input=LARGE, check=False).returncode != 0
    node.kill()
    node.start()
    assert stored(node) == drain(open_channel(node), "jobs") == [OLD] + [LARGE] * 3


def test_byte_limit_applies_after_reclamation(node):
    configure(node, f"martlet.queue.max.bytes={3 * SEGMENT}", "martlet.queue.overflow=reject")
    channel = open_channel(node)
    hold(channel, OLD)
    process(channel, 10)
    wait_for_size(node)
    for _ in range(3):
        channel.basic_publish("", "jobs", LARGE)
    result = martlet(node, "produce", TOPIC, "--timeout", "2s", input=LARGE, check=False)
    assert result.returncode != 0 and stored(node) == [OLD] + [LARGE] * 3


def test_followers_reclaim_catch_up_and_take_over(tmp_path):
    cluster = AmqpCluster(tmp_path, has_links=False)
    try:
        cluster.restart_stopped_nodes()
        leader, follower, lagging = cluster.declare("jobs")
        use_small_segments(leader)
        channel = cluster.channel(leader)
        hold(channel, OLD)
        process(channel, 5)
        lagging.kill()
        process(channel, 10)
        hold(channel, MIDDLE)
        process(channel, 10)
        wait_for_size(leader)
        wait_for_size(follower)
        cluster.restart_stopped_nodes()
        wait_for_size(lagging)
        # The next leader has to derive these ranges from the stored share state.
        configure(leader, "martlet.queue.keep.ms=3600000")
        process(channel, 5)
        channel.basic_publish("", "jobs", NEW)
        channel.connection.close()
        for node in cluster.nodes:
            node.kill()
            cluster.restart_stopped_nodes()
        use_small_segments(leader)
        for node in cluster.nodes:
            wait_for_size(node)
            assert "records are missing" not in node.log.read_text()
        assert stored(lagging) == drain(cluster.channel(lagging), "jobs") == [OLD, MIDDLE, NEW]
    finally:
        cluster.end()
