"""Background work in a healthy log directory continues while the same kind of work hangs in another."""
import contextlib

import pytest
from amqp_fixtures import connect, make_amqp  # noqa: F401
from bucket_fixtures import create, key, make_tiered, offset, read, send, store, wait_until_offloaded  # noqa: F401
from command_line import martlet
from confluent_kafka.admin import AdminClient, NewTopic
from cost_fixtures import Peer, array, text
from disk_faults import FaultyDisk
from gzip_batches import gzip_request
from harness import until
from kafka.admin import KafkaAdminClient
from kafka.errors import KafkaStorageError, NoError

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

COPYING = f"-future/{0:020}.log"


@pytest.fixture
def disk(tmp_path):
    return FaultyDisk(tmp_path, tmp_path)


def settings(root, *directories):
    return [f"log.dirs={','.join(str(root / name) for name in directories)}", f"metadata.log.dir={root / 'metadata'}",
            "martlet.disk.stall.timeout.ms=2000"]


def hang(disk, broker, part, action):
    """Runs `action`, waits until it hangs in a sync of a path with `part`, and lets the whole directory `hung` stall."""
    disk.only(part)
    disk.syncs_hang = 1
    before = disk.syncs
    action()
    until(lambda: disk.syncs > before)
    stall(disk, broker)


def stall(disk, broker):
    disk.only("/hung")
    disk.syncs_hang = 1
    until(lambda: "log directory is stalled" in broker.log.read_text())


# Moves and new replicas

@pytest.fixture
def broker(make_broker, disk, tmp_path):
    broker = make_broker(*settings(tmp_path, "first", "second", "hung"), "num.replica.alter.log.dirs.threads=1",
                         "martlet.pool.threads=1", "log.retention.check.interval.ms=50", "martlet.memory.budget.bytes=16000000",
                         environment=disk.environment)
    for topic in "stuck", "t":
        martlet(broker, "produce", topic, input="value\n")
    assert (tmp_path / "first/stuck-0").is_dir() and (tmp_path / "second/t-0").is_dir()
    return broker


def move(broker, topic, directory):
    with contextlib.closing(KafkaAdminClient(bootstrap_servers=broker.address)) as admin:
        (result,) = admin.alter_replica_log_dirs({(topic, 0, 1): str(directory)}).values()
    return result


def expire(broker, topic):
    martlet(broker, "topic", "set", topic, "retention.ms=1", "-y")


@pytest.mark.parametrize("part", [COPYING, "-future/copy-complete"], ids=["while-copying", "while-swapping"])
def test_replica_moves(broker, disk, tmp_path, part):
    hang(disk, broker, part, lambda: move(broker, "stuck", tmp_path / "hung"))
    assert move(broker, "t", tmp_path / "hung") is KafkaStorageError
    assert move(broker, "t", tmp_path / "first") is NoError
    until((tmp_path / "first/t-0").is_dir, 60)
    disk.syncs_hang = 0
    until((tmp_path / "hung/stuck-0").is_dir, 60)


def test_move_requests_beside_one_that_hangs(broker, disk, tmp_path):
    request = array(text(str(tmp_path / "hung")) + array(text("stuck") + array(bytes(4))))
    peer = Peer(broker.port)
    hang(disk, broker, "-future", lambda: peer.send(34, 1, request))
    for target in "hung", "first", "second":
        assert move(broker, "stuck", tmp_path / target) is KafkaStorageError
    assert move(broker, "t", tmp_path / "first") is NoError
    until((tmp_path / "first/t-0").is_dir, 60)
    disk.syncs_hang = 0
    assert peer.read_response()[-2:] == bytes(2)
    until((tmp_path / "hung/stuck-0").is_dir, 60)


def test_rewrites_beside_those_for_a_hung_swap(broker, disk, tmp_path):
    def write(topic):
        peer = Peer(broker.port)
        peer.send(0, 3, gzip_request(topic, [bytes(3_000_000)]))
        return peer

    for topic in "stuck", "t":
        martlet(broker, "topic", "set", topic, "compression.type=uncompressed", "max.message.bytes=4000000", "-y")
    disk.only("-future/copy-complete")
    disk.syncs_hang = 1
    before = disk.syncs
    move(broker, "stuck", tmp_path / "hung")
    until(lambda: disk.syncs > before)
    waiting = [write("stuck") for _ in range(30)]
    stall(disk, broker)
    assert write("t").read_response()[-22:-20] == bytes(2)
    assert broker.resident_kib("RssAnon") < 60_000
    disk.syncs_hang = 0
    assert {peer.read_response()[-22:-20] for peer in waiting} == {bytes(2)}


def test_retention_in_the_source_directory_of_a_hung_swap(broker, disk, tmp_path):
    move(broker, "t", tmp_path / "first")
    until((tmp_path / "first/t-0").is_dir)
    # The swap reopens the log under its final name.
    disk.only("/hung/stuck-0/")
    disk.reads_hang = 1
    move(broker, "stuck", tmp_path / "hung")
    until((tmp_path / "hung/stuck-0").is_dir)
    for topic in "stuck", "t":
        expire(broker, topic)
    until(lambda: offset(broker, "t", -2) == 1, 60)
    assert "another log directory partition=stuck-0" not in broker.log.read_text()


def test_metadata_changes_after_deleting_a_topic_whose_move_hangs(broker, disk, tmp_path):
    hang(disk, broker, COPYING, lambda: move(broker, "stuck", tmp_path / "hung"))
    martlet(broker, "topic", "delete", "stuck", "-y")
    expire(broker, "t")
    until(lambda: offset(broker, "t", -2) == 1, 60)
    disk.syncs_hang = 0
    until(lambda: not list(tmp_path.glob("hung/stuck-*")))


def test_new_topics(broker, disk):
    admin = AdminClient({"bootstrap.servers": broker.address})
    hang(disk, broker, "/hung/early-0", lambda: admin.create_topics([NewTopic("early", 1)]))
    for topic in "x", "y", "z":
        martlet(broker, "produce", topic, input="value\n", timeout=60)


# Tiered storage

@pytest.fixture
def tiered(make_tiered, store, disk, tmp_path):
    # With a quota, only one upload runs at a time.
    node = make_tiered(store, *settings(tmp_path, "hung", "healthy"), "martlet.pool.threads=1",
                       "remote.log.manager.copy.max.bytes.per.second=10000000", environment=disk.environment)
    for topic in "stuck", "t":
        create(node, topic)
        send(node, topic, range(10))
        wait_until_offloaded(node, topic)
    assert (tmp_path / "hung/stuck-0").is_dir() and (tmp_path / "healthy/t-0").is_dir()
    return node


@pytest.mark.parametrize("part", ["/stuck-0/", "/stuck-0/local-start-offset"], ids=["upload", "local-retention"])
def test_tiered_storage(tiered, disk, part):
    hang(disk, tiered, part, lambda: send(tiered, "stuck", range(10)))
    send(tiered, "t", range(10))
    wait_until_offloaded(tiered, "t")
    disk.syncs_hang = 0
    wait_until_offloaded(tiered, "stuck")


def test_uploads_beside_one_that_hangs_in_a_read(tiered, store, disk):
    def hang_after_metadata(method, name):
        if method == "PUT" and "facts/" in name:
            disk.reads_hang = 1

    disk.only("/hung")
    store.fault = hang_after_metadata
    send(tiered, "stuck", range(10))
    until(lambda: disk.reads_hang, 60)
    stall(disk, tiered)
    send(tiered, "t", range(10))
    wait_until_offloaded(tiered, "t")


def test_remote_reads(tiered, disk):
    stall(disk, tiered)
    disk.writes_hang = 1
    assert read(tiered, "t", "-o", "beginning") == list(range(10))


# Queues

def test_queue_reclamation(make_amqp, disk, tmp_path):
    node = make_amqp(*settings(tmp_path, "healthy", "hung"), "share.coordinator.state.topic.num.partitions=1",
                     "offsets.topic.num.partitions=1", environment=disk.environment)
    channel = connect(node, heartbeat=0).channel()
    channel.confirm_delivery()

    def receive(queue, body):
        channel.basic_publish("", queue, body)
        return until(lambda: channel.basic_get(queue)[0]).delivery_tag

    def finish_segment(queue):
        channel.basic_ack(receive(queue, "x" * 99_800))

    def is_reclaimed(queue):
        return "xxx" not in martlet(node, "consume", f"queue.{queue}", "-e").stdout

    for queue in "stuck", "jobs":
        martlet(node, "queue", "create", queue)
        martlet(node, "topic", "set", f"queue.{queue}", "internal.segment.bytes=100000", "martlet.queue.keep.ms=0", "-y")
        receive(queue, "unacked".ljust(300))
    places = {"queue.stuck": "hung", "queue.jobs": "healthy", "__share_group_state": "healthy"}
    for topic, directory in places.items():
        move(node, topic, tmp_path / directory)
    until(lambda: all((tmp_path / directory / f"{topic}-0").is_dir() for topic, directory in places.items()))
    hang(disk, node, ".cleaned", lambda: finish_segment("stuck"))
    finish_segment("jobs")
    until(lambda: is_reclaimed("jobs"), 60)
    disk.syncs_hang = 0
    until(lambda: is_reclaimed("stuck"), 60)
