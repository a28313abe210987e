"""Replication, failover and validation do not wait for unrelated syncs and reads. The slow operations hang until released."""
import glob
import os
import select
import shutil
import struct

import pytest
from confluent_kafka import Producer
from cost_fixtures import Peer, array, batch, data, text
from disk_faults import FaultyDisk
from harness import free_port, until
from kafka import TopicPartition
from kafka.admin import KafkaAdminClient
from quorum_fixtures import cluster, live, make_node  # noqa: F401

NOT_LEADER = 6
HOUR_MS = 3_600_000


class Client(Peer):
    def __init__(self, node):
        super().__init__(int(node.address.rpartition(":")[2]))

    def create(self, *topics, on, **settings):
        """Creates single-partition topics in one request. `on` lists the brokers, with the leader first."""
        layout = struct.pack(">ih", -1, -1) + array(struct.pack(">i", 0) + array(*(struct.pack(">i", node) for node in on)))
        layout += array(*(text(key.replace("_", ".")) + text(value) for key, value in settings.items()))
        response = self.send_request(19, 2, array(*(text(topic) + layout for topic in topics)) + struct.pack(">ib", 60_000, 0))
        assert all(text(topic) + b"\0\0" in response for topic in topics), response

    def delete(self, *topics):
        response = self.send_request(20, 1, array(*map(text, topics)) + struct.pack(">i", 60_000))
        assert all(text(topic) + b"\0\0" in response for topic in topics), response

    def set(self, topic, key, value):
        resource = b"\2" + text(topic) + array(text(key) + b"\0" + text(value))
        assert self.send_request(44, 0, array(resource) + b"\0")[8:10] == b"\0\0"

    def start_write(self, topic):
        self.send(0, 3, struct.pack(">hhi", -1, -1, 20_000) + array(text(topic) + array(struct.pack(">i", 0) + data(batch()))))

    def write_error(self):
        return struct.unpack(">h", self.read_response()[-22:-20])[0]

    def write(self, topic):
        """Writes with acks=all, and returns the error code."""
        self.start_write(topic)
        return self.write_error()

    def has_response(self):
        return bool(select.select([self.socket], [], [], 0)[0])


@pytest.fixture
def disk(tmp_path):
    return FaultyDisk(tmp_path, tmp_path)


@pytest.fixture
def start_nodes(make_node, disk):  # noqa: F811
    """Node 1 is the only controller. The last node has the faulty disk, and takes `settings`."""
    def start(count, **settings):
        port = free_port()
        common = {"controller_quorum_voters": f"1@127.0.0.1:{port}", "replica_lag_time_max_ms": HOUR_MS,
                  "broker_session_timeout_ms": HOUR_MS, "replica_high_watermark_checkpoint_interval_ms": HOUR_MS}
        nodes = [make_node(port if number == 1 else None, **common, **(settings if number == count else {}))
                 for number in range(1, count + 1)]
        nodes[-1].environment = disk.environment
        for node in nodes:
            node.start()
        until(lambda: all(len(live(node.address)) == count for node in nodes))
        return nodes

    return start


def hang_syncs(disk, part, action):
    """Runs `action`, and returns once a sync of a path with `part` hangs."""
    disk.only(part)
    disk.syncs_hang = 1
    before = disk.syncs
    action()
    until(lambda: disk.syncs > before)


def test_replication_does_not_wait_for_the_syncs_of_another_topic(start_nodes, disk):
    leader, _ = start_nodes(2)
    client, slow = Client(leader), Client(leader)
    client.create("plain", "empty", "to-fsync", on=[1, 2])
    client.create("fsync", "to-plain", on=[1, 2], durability="fsync")
    client.create("by-count", on=[1, 2], flush_messages="2")
    client.create("by-age", on=[1, 2], flush_ms="1")
    for topic in ("plain", "to-fsync", "fsync", "to-plain", "by-count", "by-count", "by-age"):
        assert client.write(topic) == 0
    client.set("to-fsync", "durability", "fsync")
    client.set("to-plain", "durability", "page-cache")
    # The follower has applied both changes once it replicates a later topic.
    client.create("later", on=[1, 2])
    assert client.write("later") == 0
    # The first records of a replicated log are synced whatever its settings are.
    for topic in ("fsync", "to-fsync", "by-count", "empty", "by-age"):
        hang_syncs(disk, f"/{topic}-0/", lambda: slow.start_write(topic))  # noqa: B023
        assert [client.write(other) for other in ("plain", "to-plain") * 2] == [0] * 4, topic
        assert topic == "by-age" or not slow.has_response(), f"{topic} was acknowledged before its sync"
        disk.syncs_hang = 0
        assert slow.write_error() == 0


def test_a_slow_log_directory_delays_no_synced_topic_in_another(start_nodes, disk, tmp_path):
    leader, _ = start_nodes(2, log_dirs=f"{tmp_path}/first,{tmp_path}/second")
    client, slow = Client(leader), Client(leader)
    client.create("a", "b", on=[1, 2], durability="fsync")
    assert client.write("a") == client.write("b") == 0
    assert (tmp_path / "first/a-0").exists() != (tmp_path / "first/b-0").exists()
    hang_syncs(disk, "/a-0/", lambda: slow.start_write("a"))
    assert client.write("b") == client.write("b") == 0 and not slow.has_response()
    disk.syncs_hang = 0
    assert slow.write_error() == 0


def test_failover_does_not_wait_for_the_creation_of_topics(start_nodes, disk):
    controller, victim, heir = start_nodes(3)
    admin, client = Client(controller), Client(heir)
    admin.create("live", on=[2, 3])
    admin.create("new-recreated", on=[3])
    until(lambda: Client(victim).write("live") == client.write("new-recreated") == 0)
    hang_syncs(disk, "/new-", lambda: admin.create("new-kept", "new-deleted", "new-replaced", on=[3]))
    admin.delete("new-recreated")
    admin.create("new-later", "new-recreated", on=[3])
    victim.kill()
    until(lambda: client.write("live") == 0, 20, "the failover waits for the new directories")
    assert client.write("new-kept") == client.write("new-later") == NOT_LEADER
    # These changes are applied while the directories of the first topics are still being created.
    admin.delete("new-deleted", "new-replaced")
    admin.create("new-replaced", on=[3])
    until(lambda: client.write("new-deleted") != NOT_LEADER and client.write("new-replaced") == NOT_LEADER)
    disk.syncs_hang = 0
    for topic in ("new-kept", "new-later", "new-replaced", "new-recreated"):
        until(lambda: client.write(topic) == 0)  # noqa: B023
    until(lambda: not (heir.directory / "new-deleted-0").exists())
    assert " ERROR " not in heir.log.read_text().upper()


def test_failover_does_not_wait_for_the_sync_of_a_deleted_topic(start_nodes, disk):
    controller, victim, heir = start_nodes(3)
    admin, client, slow = Client(controller), Client(heir), Client(heir)
    admin.create("live", on=[2, 3])
    admin.create("deleted", on=[3], durability="fsync")
    until(lambda: Client(victim).write("live") == slow.write("deleted") == 0)
    hang_syncs(disk, f"/deleted-0/{0:020}.log", lambda: slow.start_write("deleted"))
    admin.delete("deleted")
    victim.kill()
    until(lambda: client.write("live") == 0, 20, "the failover waits for the sync")


def test_a_shutdown_is_clean_while_deletions_wait_for_the_disk(start_nodes, disk):
    controller, node = start_nodes(2)
    admin, client = Client(controller), Client(node)
    topics = [f"slow{number}" for number in range(24)]
    admin.create(*topics, on=[2])
    until(lambda: all(client.write(topic) == 0 for topic in topics))
    disk.only("/slow")
    disk.rename_delay_us = 100_000
    admin.delete(*topics[:8])
    until(lambda: list(node.directory.glob("*-delete")))
    admin.delete(*topics[8:])
    node.process.terminate()
    assert node.process.wait(timeout=120) == 0, node.log.read_text()
    assert (node.directory / ".kafka_cleanshutdown").exists()
    disk.rename_delay_us = 0
    node.start()
    until(lambda: not list(node.directory.glob("slow*-0")))


def test_a_shutdown_is_not_marked_clean_if_an_append_outlasts_it(make_broker, disk, tmp_path):
    broker = make_broker(f"metadata.log.dir={tmp_path}/metadata", f"replica.high.watermark.checkpoint.interval.ms={HOUR_MS}",
                         "martlet.threads=1", environment=disk.environment)
    client = Client(broker)
    client.create("ids", on=[1], martlet_dedup_window_ms=str(HOUR_MS))
    assert client.write("ids") == 0
    broker.stop()
    broker.start()
    segment = broker.directory / "ids-0" / f"{0:020}.log"
    size = segment.stat().st_size
    # The first append reads the deduplication IDs from the log. It is still doing so when the logs are closed.
    disk.only(f"/{broker.directory.name}/")
    disk.looks_uncached = disk.reads_hang = 1
    client = Client(broker)
    client.start_write("ids")
    Client(broker).send_request(18, 0, b"")
    client.stream.close()
    client.socket.close()
    hang_syncs(disk, f"/{broker.directory.name}/", broker.process.terminate)
    assert segment.stat().st_size == size
    disk.reads_hang = 0
    until(lambda: segment.stat().st_size > size)
    disk.syncs_hang = 0
    assert broker.process.wait(timeout=120) == 0
    # After a clean shutdown, startup trusts the producer snapshot to cover the whole log.
    assert segment.with_name(f"{2:020}.snapshot").exists() or not (broker.directory / ".kafka_cleanshutdown").exists()
    broker.start()
    assert Client(broker).write("ids") == 0 and segment.stat().st_size == 3 * size


def test_the_number_of_syncs_does_not_grow_with_the_number_of_topics(start_nodes, disk, tmp_path):
    controller, node = start_nodes(2, metadata_log_dir=tmp_path / "metadata")
    admin = Client(controller)
    moved, deleted = ([f"{kind}{number}" for number in range(60)] for kind in ("moved", "deleted"))
    disk.only(f"/{node.directory.name}")

    def count_syncs(action, logs):
        """Counts the syncs until the node has opened exactly `logs`."""
        before = disk.syncs
        action()
        until(lambda: {path.split("/")[0] for path in glob.glob("*-0/*.log", root_dir=node.directory)}
              == {f"{name}-0" for name in logs})
        return disk.syncs - before

    assert count_syncs(lambda: admin.create(*moved, *deleted, on=[1, 2]), moved + deleted) == 2
    node.kill()
    until(lambda: len(live(controller.address)) == 1)
    for path in (node.directory, tmp_path / "metadata"):
        shutil.rmtree(path)
    # Each of these steps also writes a few checkpoints.
    assert count_syncs(node.start, moved + deleted) < 60
    until(lambda: len(live(node.address)) == 2)
    assignments = {TopicPartition(topic, 0): [1] for topic in moved}
    reassign = KafkaAdminClient(bootstrap_servers=controller.address).alter_partition_reassignments
    assert count_syncs(lambda: reassign(assignments), deleted) < 60
    assert count_syncs(lambda: admin.delete(*deleted), []) < 60


def test_cold_reads_delay_no_validation_metadata_or_coordinator(make_broker, disk):
    broker = make_broker("martlet.threads=1", "martlet.pool.threads=1", "transaction.state.log.num.partitions=1",
                         environment=disk.environment)
    client, reader = Client(broker), Client(broker)
    client.create("cold", on=[1])
    assert client.write("cold") == 0
    disk.only("/cold-0/")
    disk.looks_uncached = disk.reads_hang = 1
    reader.send(1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + array(text("cold") + array(struct.pack(">iqi", 0, 0, 1 << 20))))
    client.create("live", on=[1])
    producer = Producer({"bootstrap.servers": broker.address, "compression.type": "gzip", "transactional.id": "id"})
    producer.init_transactions(20)
    producer.begin_transaction()
    producer.produce("live", os.urandom(200_000).hex())
    producer.commit_transaction(20)
    assert not reader.has_response()
    disk.reads_hang = 0
    assert b"x" * 100 in reader.read_response()
