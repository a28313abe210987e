"""Disk failures: one of several log directories, the metadata directory, and read errors.

The broker exits only when it cannot continue.
"""
import errno
import socket
import struct

import confluent_kafka
import confluent_kafka.admin
import pytest
from command_line import martlet
from disk_faults import FaultyDisk
from full_disk_fixtures import Writer, keys, make_topic
from harness import until
from kafka import errors
from kafka.admin import KafkaAdminClient
from share_groups import SETTINGS, produce, share_consumer

EIO = 5


@pytest.fixture
def two_log_dirs(make_broker_on, tmp_path):
    """A broker with two log directories. The metadata log is in the second."""
    disk = FaultyDisk(tmp_path, tmp_path / "disks")
    more, own = tmp_path / "disks/more", tmp_path / "disks/own"
    more.parent.mkdir()
    broker = make_broker_on(more, f"log.dirs={more},{own}", f"metadata.log.dir={own}",
                            environment=disk.environment)
    return broker, disk, more, own


def metadata_of(address, topic):
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": address})
    return admin.list_topics(topic, timeout=30).topics[topic]


def test_remaining_log_directory_keeps_serving_after_one_fails(two_log_dirs, tmp_path):
    broker, disk, more, own = two_log_dirs
    make_topic(broker.address, "lost", durability="fsync")
    make_topic(broker.address, "kept", durability="fsync")
    assert (more / "lost-0").is_dir() and (own / "kept-0").is_dir()
    lost, kept = Writer(broker.address, "lost"), Writer(broker.address, "kept")
    for writer in (lost, kept):
        writer.write(50)
        assert writer.finish() == 0
    disk.only("/more/")
    disk.sync_error = EIO
    lost.write(20)
    until(lambda: metadata_of(broker.address, "lost").partitions[0].leader == -1, 60, "the folder is offline")
    partition = metadata_of(broker.address, "lost").partitions[0]
    assert partition.error.code() == confluent_kafka.KafkaError.LEADER_NOT_AVAILABLE
    assert metadata_of(broker.address, "kept").partitions[0].leader == 1
    kept.write(50)
    assert kept.finish() == 0 and len(kept.acknowledged) == 100
    # fsync succeeds again, but the broker must not trust the directory.
    disk.sync_error = 0
    assert lost.finish(2) > 0
    make_topic(broker.address, "new", partitions=4)
    assert not any(more.glob("new-*")) and len(list(own.glob("new-*"))) == 4
    broker.stop()
    assert not (more / ".kafka_cleanshutdown").exists() and (own / ".kafka_cleanshutdown").exists()
    broker.start()
    assert lost.finish() == 0
    for writer in (lost, kept):
        assert not writer.failures and len(writer.acknowledged) == writer.sent
        found = keys(broker.address, writer.topic)
        for key, offset in writer.acknowledged.items():
            assert found[offset] == key


def test_broker_exits_when_the_metadata_directory_fails(two_log_dirs):
    broker, disk, more, own = two_log_dirs
    make_topic(broker.address, "first")  # shows that the broker is serving requests
    disk.only("/own/")
    disk.sync_error = EIO
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([confluent_kafka.admin.NewTopic("t", 1, 1)])
    assert broker.process.wait(timeout=30) == 1
    assert f"the log directory {own} has failed, and the node cannot run without it" in broker.log.read_text()
    assert not (own / ".kafka_cleanshutdown").exists() and not (more / ".kafka_cleanshutdown").exists()


def raw_response(broker, key, client_and_body):
    """Sends a raw version 0 request and returns the response without its length prefix."""
    frame = struct.pack(">hhi", key, 0, 7) + client_and_body
    with socket.create_connection(("127.0.0.1", broker.port), 10) as link:
        link.sendall(struct.pack(">i", len(frame)) + frame)
        with link.makefile("rb") as stream:
            return stream.read(struct.unpack(">i", stream.read(4))[0])


def offline_partition_errors(broker, topic):
    """Returns the DeleteRecords and DescribeProducers error codes for partition 0.

    Uses raw requests because clients do not send them for a partition without a leader.
    """
    name = topic.encode()
    deletion = struct.pack(">hih", -1, 1, len(name)) + name + struct.pack(">iiqi", 1, 0, 1, 1000)
    deleted = raw_response(broker, 21, deletion)
    # Compact arrays and strings encode their length plus 1. A 0 means no tagged fields.
    description = struct.pack(">hbBB", -1, 0, 2, len(name) + 1) + name + struct.pack(">Bibb", 2, 0, 0, 0)
    described = raw_response(broker, 61, description)
    start = 4 + 1 + 4 + 1 + 1 + len(name) + 1 + 4
    return struct.unpack(">h", deleted[-2:])[0], struct.unpack(">h", described[start:start + 2])[0]


def test_unreadable_log_directory_is_skipped_on_startup(two_log_dirs):
    broker, disk, more, own = two_log_dirs
    make_topic(broker.address, "lost")
    make_topic(broker.address, "kept")
    for topic in ("lost", "kept"):
        writer = Writer(broker.address, topic)
        writer.write(10)
        assert writer.finish() == 0
    broker.stop()
    disk.only("/more/")
    disk.read_error = EIO
    broker.start()
    assert len(keys(broker.address, "kept")) == 10
    assert metadata_of(broker.address, "lost").partitions[0].leader == -1
    storage_error = errors.KafkaStorageError.errno
    assert offline_partition_errors(broker, "lost") == (storage_error, storage_error)
    broker.stop()
    disk.read_error = 0
    broker.start()
    assert len(keys(broker.address, "lost")) == 10


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EDQUOT, errno.ENOMEM], ids=errno.errorcode.get)
def test_producer_recovers_from_transient_write_errors(two_log_dirs, error):
    broker, disk, more, own = two_log_dirs
    make_topic(broker.address)
    disk.only("t-0")
    writer = Writer(broker.address)
    writer.write(20)
    assert writer.finish() == 0
    disk.write_error = error
    writer.write(20)
    assert writer.finish(1) > 0
    disk.write_error = 0
    assert writer.finish() == 0
    assert keys(broker.address) == {offset: key for key, offset in writer.acknowledged.items()}


@pytest.fixture
def moving(two_log_dirs):
    """Two log directories, and a function that starts a throttled move of topic `t` (400 records) between them."""
    broker, disk, more, own = two_log_dirs
    broker.stop()
    broker.settings.append("replica.alter.log.dirs.io.max.bytes.per.second=300000")
    broker.start()

    def start_move(target):
        home = own if target == more else more
        make_topic(broker.address, "t")
        move_replica(broker, "t", home)
        until(lambda: (home / "t-0").is_dir() and not list(home.glob("t-0.*")), 60, "the topic is at home")
        writer = Writer(broker.address, "t")
        writer.write(400)
        assert writer.finish() == 0
        move_replica(broker, "t", target)
        until(lambda: list(target.glob("t-0.*-future/*.log")), 60, "the copy grows")
        return writer

    return start_move, broker, disk, more, own


def move_replica(broker, topic, path):
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    (code,) = admin.alter_replica_log_dirs({(topic, 0, 1): str(path)}).values()
    admin.close()
    assert code is errors.NoError


def has_all_records(broker, writer):
    return keys(broker.address, writer.topic) == {offset: key for key, offset in writer.acknowledged.items()}


def test_replica_stays_in_place_when_the_destination_directory_fails(moving):
    start_move, broker, disk, more, own = moving
    writer = start_move(more)
    disk.only("/more/")
    disk.sync_error = EIO
    make_topic(broker.address, "more", partitions=4, durability="fsync")  # triggers an fsync in that directory
    until(lambda: "log directory is offline" in broker.log.read_text(), 60, "the folder is offline")
    writer.write(100)
    assert writer.finish() == 0 and (own / "t-0").is_dir() and has_all_records(broker, writer)
    disk.sync_error = 0
    broker.stop()
    broker.start()
    until(lambda: (more / "t-0").is_dir(), 90, "the move is over")
    assert has_all_records(broker, writer)


def test_move_waits_for_a_failed_source_directory(moving):
    start_move, broker, disk, more, own = moving
    writer = start_move(own)
    disk.only("/more/")
    disk.sync_error = EIO
    until(lambda: metadata_of(broker.address, "t").partitions[0].leader == -1, 90, "the folder is offline")
    disk.sync_error = 0
    broker.stop()
    broker.start()
    until(lambda: (own / "t-0").is_dir(), 90, "the move is over")
    until(lambda: metadata_of(broker.address, "t").partitions[0].leader == 1, 60, "it has a leader")
    assert has_all_records(broker, writer)


def test_dead_lettering_waits_until_the_original_record_is_readable(make_broker_on, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path / "disks")
    (tmp_path / "disks").mkdir()
    broker = make_broker_on(tmp_path / "disks/data", *SETTINGS, environment=disk.environment)
    martlet(broker, "topic", "create", "jobs", "--partitions", "1")
    martlet(broker, "topic", "create", "dlq.jobs", "--partitions", "1", "-c", "errors.deadletterqueue.group.enable=true")
    martlet(broker, "group", "set", "workers", "errors.deadletterqueue.topic.name=dlq.jobs",
            "errors.deadletterqueue.copy.record.enable=true", "share.auto.offset.reset=earliest")
    produce(broker.address, "jobs", 1, key="k")
    consumer = share_consumer(broker.address, "workers", "jobs")
    (message,) = until(lambda: consumer.poll(1))
    disk.only("/jobs-0/")
    disk.read_error = EIO
    consumer.acknowledge(message, confluent_kafka.AcknowledgeType.REJECT)
    consumer.commit_sync(10)
    until(lambda: "cannot write dead letters" in broker.log.read_text(), 60, "the record cannot be read")
    disk.read_error = 0
    dead_letters = until(lambda: martlet(broker, "consume", "dlq.jobs", "--offset", "start", "-e", "-f", "%k=%s\\n").stdout)
    assert dead_letters == "k=0\n"
    consumer.close()
