"""Moving replicas between a broker's log directories (KIP-113) while records are produced and deleted."""
import contextlib
import errno
import json
import shutil
import signal
import threading

import pytest
from clusters import cluster, live, make_node, voter_list  # noqa: F401
from command_line import run_martlet
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from disk_faults import FaultyDisk
from harness import free_port, until
from kafka import errors
from kafka.admin import KafkaAdminClient
from replication_fixtures import addresses, described, in_sync, make

TOPIC = "moved"


class BackgroundProducer:
    """Produces sequential numbers until stopped. Every record must be acknowledged, in order."""

    def __init__(self, address):
        self.acknowledged, self.failed = [], []
        self.producer = Producer({
            "bootstrap.servers": address, "acks": "all", "enable.idempotence": True, "linger.ms": 2,
            "message.timeout.ms": 60000})
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        number = 0
        while not self.ended.is_set():
            self.producer.produce(TOPIC, str(number).encode() + b" " + bytes(300), partition=0, on_delivery=self.delivered)
            number += 1
            self.producer.poll(0.001)
        self.producer.flush(60)

    def delivered(self, error, message):
        if error:
            self.failed.append(error)
        else:
            self.acknowledged.append((message.offset(), int(message.value().split()[0])))

    def end(self):
        self.ended.set()
        self.thread.join(90)
        assert not self.failed, self.failed[:3]
        return self.acknowledged


def fill(address, count, size=1000):
    producer = Producer({"bootstrap.servers": address, "linger.ms": 5, "queue.buffering.max.messages": 1000000})
    for number in range(count):
        producer.produce(TOPIC, str(number).encode() + b" " + bytes(size), partition=0)
        producer.poll(0)
    assert producer.flush(60) == 0


def records(address):
    """(offset, number) of all records."""
    consumer = Consumer({"bootstrap.servers": address, "group.id": "none", "enable.partition.eof": True,
        "auto.offset.reset": "earliest"})
    consumer.assign([TopicPartition(TOPIC, 0, 0)])
    found = []
    while True:
        message = consumer.poll(20)
        assert message is not None
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF
            break
        found.append((message.offset(), int(message.value().split()[0])))
    consumer.close()
    return found


class JbodBroker:
    """A broker with two log directories, and admin helpers for it."""

    def __init__(self, make, root, *settings, environment=None):
        self.paths = [root / "first", root / "second"]
        self.broker = make(
            self.paths[0], f"log.dirs={self.paths[0]},{self.paths[1]}", *settings, environment=environment)
        self.address = self.broker.address

    def create(self, **config):
        admin = AdminClient({"bootstrap.servers": self.address})
        admin.create_topics([NewTopic(TOPIC, 1, 1, config=config)])[TOPIC].result(timeout=30)

    def move(self, topic, path):
        admin = KafkaAdminClient(bootstrap_servers=self.address)
        (code,) = admin.alter_replica_log_dirs({(topic, 0, 1): str(path)}).values()
        admin.close()
        return code

    def logs(self):
        """Returns (log directory, is future replica, offset lag) for each log of the partition."""
        admin = KafkaAdminClient(bootstrap_servers=self.address)
        (dir_info,) = admin.describe_log_dirs()
        admin.close()
        return sorted(
            (directory["log_dir"], log["is_future_key"], log["offset_lag"])
            for directory in dir_info["log_dirs"] for topic in directory["topics"] if topic["name"] == TOPIC
            for log in topic["partitions"])

    def current_dir(self):
        """Returns the log directory that currently serves the partition."""
        (path,) = (path for path, is_future, _ in self.logs() if not is_future)
        return next(directory for directory in self.paths if str(directory) == path)

    def other_dir(self):
        return next(directory for directory in self.paths if directory != self.current_dir())

    def is_only_in(self, directory):
        return self.logs() == [(str(directory), False, 0)]

    def place(self, topic, directory):
        until(lambda: self.move(topic, directory) is errors.NoError)
        until(lambda: (directory / f"{topic}-0").is_dir())


@pytest.fixture
def make_jbod(make_broker_on, tmp_path):
    return lambda *settings, environment=None: JbodBroker(make_broker_on, tmp_path, *settings, environment=environment)


def move_throttle(rate):
    return f"replica.alter.log.dirs.io.max.bytes.per.second={rate}"


@pytest.mark.release
def test_a_replica_moves_there_and_back_under_load(make_jbod, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    # Slow down fsync so that more records arrive while the future replica is being flushed.
    disk.sync_delay_us = 20_000
    jbod = make_jbod("log.segment.bytes=1048576", environment=disk.environment)
    jbod.create()
    fill(jbod.address, 20000)
    stream = BackgroundProducer(jbod.address)
    home = jbod.current_dir()
    for target in (jbod.other_dir(), home):
        before = len(stream.acknowledged)
        assert jbod.move(TOPIC, target) is errors.NoError
        until(lambda: jbod.current_dir() == target, 60)
        until(lambda: len(stream.acknowledged) > before + 100)
    acknowledged = stream.end()
    until(lambda: jbod.is_only_in(home))
    found = records(jbod.address)
    assert [offset for offset, _ in found] == list(range(len(found)))
    assert found[20000:] == acknowledged
    jbod.broker.stop()
    jbod.broker.start()
    assert records(jbod.address) == found and jbod.is_only_in(home)


def test_cordoned_log_directory_gets_no_new_replicas(make_jbod, tmp_path):
    jbod = make_jbod(f"cordoned.log.dirs={tmp_path / 'first'}")
    admin = AdminClient({"bootstrap.servers": jbod.address})
    for _ in range(3):
        jbod.create()
        until(jbod.logs)
        assert jbod.current_dir() == jbod.paths[1]
        assert jbod.move(TOPIC, jbod.paths[0]) is not errors.NoError and jbod.is_only_in(jbod.paths[1])
        admin.delete_topics([TOPIC])[TOPIC].result(timeout=30)
        until(lambda: not jbod.logs())


def test_future_replica_is_described_and_moving_back_cancels_the_move(make_jbod):
    jbod = make_jbod(move_throttle(100_000))
    jbod.create()
    fill(jbod.address, 5000)
    home, target = jbod.current_dir(), jbod.other_dir()
    assert jbod.move(TOPIC, target) is errors.NoError
    copy = until(lambda: next((log for log in jbod.logs() if log[1]), None))
    assert copy[0] == str(target) and 0 < copy[2] <= 5000
    assert jbod.move(TOPIC, target) is errors.NoError
    assert len(list(target.glob(f"{TOPIC}-0.*-future"))) == 1
    assert jbod.move(TOPIC, home) is errors.NoError
    assert jbod.is_only_in(home)
    until(lambda: not list(target.glob(f"{TOPIC}-0*")))
    assert len(records(jbod.address)) == 5000


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_move_resumes_after_a_restart(make_jbod, end):
    jbod = make_jbod(move_throttle(300_000))
    jbod.create()
    fill(jbod.address, 5000)
    found = records(jbod.address)
    target = jbod.other_dir()
    jbod.move(TOPIC, target)
    until(lambda: any(is_future and lag < 5000 for _, is_future, lag in jbod.logs()))
    getattr(jbod.broker, end)()
    jbod.broker.settings[-1] = move_throttle(1_000_000_000)
    jbod.broker.start()
    until(lambda: jbod.is_only_in(target), 60)
    assert records(jbod.address) == found
    fill(jbod.address, 100)
    jbod.broker.stop()
    jbod.broker.start()
    assert len(records(jbod.address)) == 5100 and jbod.is_only_in(target)


def test_directory_assignment_in_metadata_decides_between_duplicate_logs(make_jbod):
    jbod = make_jbod()
    jbod.create()
    fill(jbod.address, 1000)
    home, target = jbod.current_dir(), jbod.other_dir()
    jbod.broker.stop()
    # Save a stale copy to simulate a directory that comes back online after its replica has moved to the other one.
    older = shutil.copytree(home / f"{TOPIC}-0", jbod.paths[0].parent / "older")
    jbod.broker.start()
    fill(jbod.address, 500)
    jbod.move(TOPIC, target)
    until(lambda: jbod.is_only_in(target))
    found = records(jbod.address)
    jbod.broker.stop()
    older.rename(home / f"{TOPIC}-0")
    jbod.broker.start()
    until(lambda: jbod.is_only_in(target))
    assert records(jbod.address) == found and len(found) == 1500
    assert (home / f"{TOPIC}-0").exists()


def test_swap_interrupted_between_renames_is_completed_on_startup(make_jbod):
    jbod = make_jbod(move_throttle(1_000_000_000))
    jbod.create()
    fill(jbod.address, 1000)
    found = records(jbod.address)
    target = jbod.other_dir()
    jbod.move(TOPIC, target)
    until(lambda: jbod.is_only_in(target))
    jbod.broker.kill()
    # Simulate a crash after the old log was renamed but before the future log took its name.
    copy = (target / f"{TOPIC}-0").rename(target / f"{TOPIC}-0.{'0' * 32}-future")
    (copy / "copy-complete").touch()
    jbod.broker.start()
    until(lambda: jbod.is_only_in(target))
    assert records(jbod.address) == found
    assert "records are missing" not in jbod.broker.log.read_text()


# After the first chunk, a move makes no progress for an hour.
STALLED_MOVES = ("alter.log.dirs.replication.quota.window.num=3600", move_throttle(1))


def move_until_the_swap(jbod, target):
    """Starts a move, which the quota holds up after the controller has recorded its target."""
    assert jbod.move(TOPIC, target) is errors.NoError
    until(lambda: assigned_directory_id(jbod, 1) == directory_ids(jbod)[jbod.paths.index(target)])
    assert jbod.current_dir() != target


@contextlib.contextmanager
def running_without(jbod, directory):
    """Restarts the broker with `directory` offline, and afterward with that directory back and no move quota."""
    jbod.broker.stop()
    saved = directory.rename(directory.with_name("saved"))
    directory.touch()
    jbod.broker.start()
    yield
    jbod.broker.stop()
    directory.unlink()
    saved.rename(directory)
    jbod.broker.settings[-1] = move_throttle(1_000_000_000)
    jbod.broker.start()


def test_replica_stays_offline_while_the_source_of_its_move_is_offline(make_jbod):
    jbod = make_jbod(*STALLED_MOVES)
    target, source = jbod.paths
    jbod.create()
    jbod.place(TOPIC, source)
    fill(jbod.address, 100)
    found = records(jbod.address)
    move_until_the_swap(jbod, target)
    with running_without(jbod, source):
        until(lambda: described([jbod], TOPIC)[0].leader == -1 or (target / f"{TOPIC}-0").exists())
        assert not (target / f"{TOPIC}-0").exists()
    until(lambda: jbod.is_only_in(target))
    assert records(jbod.address) == found


def test_stale_complete_copy_does_not_replace_an_offline_source(make_jbod):
    jbod = make_jbod(*STALLED_MOVES)
    target, source = jbod.paths
    jbod.create()
    jbod.place(TOPIC, source)
    fill(jbod.address, 100)
    move_until_the_swap(jbod, target)
    # Simulate a target that fails during the swap, and comes back after the source has grown.
    (copy,) = target.glob("*-future")
    (copy / "copy-complete").touch()
    fill(jbod.address, 100)
    found = records(jbod.address)
    with running_without(jbod, source):
        until(lambda: described([jbod], TOPIC)[0].leader == -1 or (target / f"{TOPIC}-0").exists())
    until(lambda: jbod.is_only_in(target))
    assert records(jbod.address) == found


def test_failed_source_of_a_throttled_move_gives_up_its_leadership(make_jbod, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path / "second")
    jbod = make_jbod(*STALLED_MOVES, environment=disk.environment)
    target, source = jbod.paths
    jbod.create()
    jbod.place(TOPIC, source)
    fill(jbod.address, 100)
    move_until_the_swap(jbod, target)
    disk.sync_error = errno.EIO
    until(lambda: assigned_directory_id(jbod, 1) not in directory_ids(jbod), 30)


def test_key_deleted_while_the_target_of_a_move_is_offline_stays_deleted(make_jbod):
    jbod = make_jbod("log.cleaner.backoff.ms=10", *STALLED_MOVES)
    source, target = jbod.paths
    jbod.create(**{
        "cleanup.policy": "compact", "segment.ms": "1", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0"})
    jbod.place(TOPIC, source)

    def write(key, value):
        producer = Producer({"bootstrap.servers": jbod.address})
        producer.produce(TOPIC, value, key)
        assert producer.flush(60) == 0

    def keys():
        return set(run_martlet("consume", TOPIC, "-b", jbod.address, "-e", "-f", "%k ", timeout=60).stdout.split())

    def is_tombstone_removed():
        write("kept", "value")
        return keys() == {"kept"}

    write("deleted", bytes(10_000))
    move_until_the_swap(jbod, target)
    with running_without(jbod, target):
        write("deleted", None)
        until(is_tombstone_removed)
    until(lambda: jbod.is_only_in(target))
    assert keys() == {"kept"}


def test_records_deleted_during_a_move_stay_deleted(make_jbod):
    jbod = make_jbod(move_throttle(300_000))
    jbod.create()
    fill(jbod.address, 5000)
    target = jbod.other_dir()
    jbod.move(TOPIC, target)
    until(lambda: any(is_future and lag < 5000 for _, is_future, lag in jbod.logs()))
    admin = AdminClient({"bootstrap.servers": jbod.address})
    position = TopicPartition(TOPIC, 0, 4321)
    assert next(iter(admin.delete_records([position]).values())).result(timeout=20).low_watermark == 4321
    until(lambda: jbod.is_only_in(target), 60)
    assert records(jbod.address)[0][0] == 4321
    jbod.broker.process.send_signal(signal.SIGKILL)
    jbod.broker.process.wait()
    jbod.broker.start()
    assert records(jbod.address)[0][0] == 4321


def test_deleting_a_topic_deletes_its_future_replica(make_jbod):
    jbod = make_jbod(move_throttle(100_000))
    jbod.create()
    fill(jbod.address, 3000)
    target = jbod.other_dir()
    jbod.move(TOPIC, target)
    until(lambda: len(jbod.logs()) == 2)
    admin = AdminClient({"bootstrap.servers": jbod.address})
    admin.delete_topics([TOPIC])[TOPIC].result(timeout=20)
    until(lambda: jbod.logs() == [] and not list(target.glob(f"{TOPIC}-0*")))
    jbod.create()
    fill(jbod.address, 10)
    assert len(records(jbod.address)) == 10


def test_invalid_moves_return_the_same_errors_as_kafka(make_jbod, tmp_path):
    jbod = make_jbod()
    jbod.create()
    assert jbod.move(TOPIC, tmp_path / "third") is errors.LogDirNotFoundError
    assert jbod.move("unknown", jbod.paths[0]) is errors.UnknownTopicOrPartitionError
    assert jbod.move(TOPIC, jbod.current_dir()) is errors.NoError
    assert len(jbod.logs()) == 1


@pytest.fixture
def jbod_cluster(make_node, tmp_path):
    """Three nodes with two log directories each. The metadata log is in the first directory."""
    controllers = [free_port() for _ in range(3)]
    voters = voter_list(controllers)
    created = []
    for number, port in enumerate(controllers, 1):
        paths = [tmp_path / f"{number}-{name}" for name in ("a", "b")]
        created.append(make_node(
            port, controller_quorum_voters=voters, log_dirs=",".join(map(str, paths)), log_segment_bytes=1048576,
            replica_alter_log_dirs_io_max_bytes_per_second=3_000_000))
        created[-1].paths = paths
        created[-1].start()
    until(lambda: all(len(live(node.address)) == 3 for node in created))
    return created


def directory_ids(node):
    """Returns the IDs of a node's log directories."""
    return [
        next(line.split("=")[1] for line in (path / "meta.properties").read_text().splitlines() if line.startswith("directory.id"))
        for path in node.paths]


def assigned_directory_id(node, number):
    """Returns the directory ID of the replica on broker `number`, according to the metadata on `node`."""
    found = run_martlet("cluster", "image", node.paths[0], "-o", "json", check=False, timeout=None)
    (partition,) = next(topic for topic in json.loads(found.stdout)["topics"] if topic["name"] == TOPIC)["partitions"]
    return partition["directories"][partition["replicas"].index(number)]


def test_leader_and_follower_move_under_load_and_lose_nothing(jbod_cluster):
    nodes = jbod_cluster
    make(nodes, TOPIC, 1, 3, min_insync_replicas="2")
    fill(addresses(nodes), 8000)
    stream = BackgroundProducer(addresses(nodes))
    locations = {}
    for node in nodes:
        (home,) = (path for path in node.paths if (path / f"{TOPIC}-0").is_dir())
        locations[node.number] = next(path for path in node.paths if path != home)
    admin = KafkaAdminClient(bootstrap_servers=[node.address for node in nodes])
    responses = admin.alter_replica_log_dirs({(TOPIC, 0, number): str(path) for number, path in locations.items()})
    admin.close()
    assert set(responses.values()) == {errors.NoError}
    for node in nodes:
        target = locations[node.number]
        until(lambda: (target / f"{TOPIC}-0").is_dir(), 90)
        until(lambda: assigned_directory_id(node, node.number) == directory_ids(node)[node.paths.index(target)])
    known = len(stream.acknowledged)
    until(lambda: len(stream.acknowledged) > known + 200)
    in_sync(nodes, TOPIC, 3)
    leader = next(node for node in nodes if node.number == described(nodes, TOPIC)[0].leader)
    leader.kill()
    rest = [node for node in nodes if node is not leader]
    until(lambda: described(rest, TOPIC)[0].leader not in (-1, leader.number), 60)
    acknowledged = stream.end()
    found = records(addresses(rest))
    assert [offset for offset, _ in found] == list(range(len(found)))
    assert found[8000:] == acknowledged
