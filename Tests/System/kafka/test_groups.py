"""Consumer groups with real clients: static members, protocol migration, admin tools, commits and broker crashes.

Members that join, leave and crash are covered in test_group_clients.py.
"""
import errno
import os
import struct
import subprocess
import threading

import confluent_kafka
import confluent_kafka.admin
import pytest
from command_line import martlet
from disk_faults import FaultyDisk
from groups_fixtures import NEW_PROTOCOL, PARTITIONS, TIMEOUT_SECONDS, SETTINGS, Member, GroupState, produce
from harness import until
from raw_client import RawClient

HEARTBEAT, SYNC_GROUP = 12, 14
REBALANCE_IN_PROGRESS = 27


@pytest.fixture
def groups_broker(make_broker):
    broker = make_broker(*SETTINGS)
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([confluent_kafka.admin.NewTopic("t", PARTITIONS)])["t"].result(10)
    return broker


def committed(broker, group):
    """Returns the group's committed offsets by partition."""
    reader = confluent_kafka.Consumer({"bootstrap.servers": broker.address, "group.id": group})
    wanted = [confluent_kafka.TopicPartition("t", p) for p in range(PARTITIONS)]
    found = {entry.partition: entry.offset for entry in reader.committed(wanted, timeout=20)}
    reader.close()
    return found


def string(value):
    return struct.pack(">h", len(value)) + value


def join_static_member(client, rebalance_ms=300_000):
    """Joins as a new instance of a static classic member. Returns the generation and the body of its heartbeat."""
    subscription = struct.pack(">hi", 0, 1) + string(b"t") + struct.pack(">i", -1)
    client.request(11, 5, string(b"g") + struct.pack(">ii", 300_000, rebalance_ms) + string(b"") + string(b"one")
                   + string(b"consumer") + struct.pack(">i", 1) + string(b"range")
                   + struct.pack(">i", len(subscription)) + subscription)
    response = client.response()
    code, generation = struct.unpack_from(">hi", response, 4)
    assert code == 0
    rest = response[10:]
    for _ in ("protocol", "leader", "member"):
        size, = struct.unpack_from(">h", rest)
        member, rest = rest[2:2 + size], rest[2 + size:]
    return generation, string(b"g") + struct.pack(">i", generation) + string(member) + string(b"one")


def error_code(client, key, body):
    client.request(key, 3, body)
    return struct.unpack_from(">h", client.response(), 4)[0]


def test_group_migrates_to_the_consumer_protocol_and_back(groups_broker):
    shared = GroupState()
    produce(groups_broker, 0, 120)
    old = Member(groups_broker, shared, "cooperative-sticky")
    old.start()
    shared.wait_for_records(120)
    new = Member(groups_broker, shared, NEW_PROTOCOL)
    new.start()
    shared.wait_for_owners(old, new)
    produce(groups_broker, 120, 120)
    shared.wait_for_records(240)
    new.end()
    shared.wait_for_owners(old)
    produce(groups_broker, 240, 120)
    shared.wait_for_records(360)
    old.end()
    assert shared.conflicts == []
    assert sum(committed(groups_broker, "g").values()) == 360


def test_static_member_rejoins_without_a_rebalance(groups_broker):
    shared = GroupState()
    produce(groups_broker, 0, 60)
    staying = Member(groups_broker, shared, instance="one", session_ms=30000)
    leaving = Member(groups_broker, shared, instance="two", session_ms=30000)
    staying.start()
    leaving.start()
    shared.wait_for_owners(staying, leaving)
    shared.wait_for_records(60)
    before = set(leaving.owned)
    kept = set(staying.owned)
    # A static member that closes does not leave the group.
    leaving.end()
    with shared.lock:
        for partition in before:
            shared.owners.pop(partition, None)
    back = Member(groups_broker, shared, instance="two", session_ms=30000)
    back.start()
    shared.wait_for_owners(staying, back)
    assert back.owned == before and staying.owned == kept
    produce(groups_broker, 60, 60)
    shared.wait_for_records(120)
    back.end()
    staying.end()


def test_duplicate_instance_id_fences_the_older_member(groups_broker):
    shared = GroupState()
    first = Member(groups_broker, shared, instance="same", session_ms=30000)
    first.start()
    shared.wait_for_owners(first)
    with shared.lock:
        shared.owners.clear()
    second = Member(groups_broker, shared, instance="same", session_ms=30000)
    second.start()
    shared.wait_for_owners(second)
    first.join(TIMEOUT_SECONDS)
    assert not first.is_alive() and first.failure is not None
    assert "FENCED" in str(first.failure).upper()
    second.end()


def test_rebalance_waits_for_a_static_member_without_a_rebalance_timeout(groups_broker):
    committed(groups_broker, "g")  # Waits for the coordinator.
    client = RawClient(groups_broker.address)
    _, identity = join_static_member(client)
    assert error_code(client, SYNC_GROUP, identity + struct.pack(">i", 0)) == 0
    _, identity = join_static_member(client, rebalance_ms=0)
    # The pause starts a rebalance, whose join phase times out at once.
    martlet(groups_broker, "group", "set", "g", "martlet.paused.until.ms=-1")
    until(lambda: error_code(client, HEARTBEAT, identity) == REBALANCE_IN_PROGRESS)
    assert join_static_member(client)[0] == 2


def test_rebalance_after_a_downgrade_survives_a_broker_crash(groups_broker):
    martlet(groups_broker, "group", "set", "g", "consumer.assignment.interval.ms=0")
    settings = {"bootstrap.servers": groups_broker.address, "group.id": "g", "group.protocol": "consumer"}
    with confluent_kafka.Consumer(settings) as leaving:
        leaving.subscribe(["t"])
        until(lambda: leaving.poll(0) is None and leaving.assignment(), TIMEOUT_SECONDS)
        client = RawClient(groups_broker.address)

        def join_with_partitions():
            assert leaving.poll(0) is None
            _, identity = join_static_member(client)
            client.request(SYNC_GROUP, 3, identity + struct.pack(">i", 0))
            return string(b"t") in client.response() and identity

        identity = until(join_with_partitions, TIMEOUT_SECONDS)
    until(lambda: "classic" in martlet(groups_broker, "group", "list").stdout.lower(), TIMEOUT_SECONDS)
    groups_broker.kill()
    groups_broker.start()
    committed(groups_broker, "g")  # Waits for the coordinator.
    # Half of the partitions have no owner until the remaining member rejoins.
    assert error_code(RawClient(groups_broker.address), HEARTBEAT, identity) == REBALANCE_IN_PROGRESS


def test_partitions_are_reassigned_when_a_members_new_regex_matches_nothing(groups_broker):
    settings = {"bootstrap.servers": groups_broker.address, "group.id": "g", "group.protocol": "consumer"}
    with confluent_kafka.Consumer(settings) as staying, confluent_kafka.Consumer(settings) as changing:
        def partition_counts():
            assert staying.poll(0) is None and changing.poll(0) is None
            return len(staying.assignment()), len(changing.assignment())

        staying.subscribe(["^t"])
        changing.subscribe(["^t"])
        until(lambda: partition_counts() == (PARTITIONS // 2, PARTITIONS // 2), TIMEOUT_SECONDS)
        changing.subscribe(["^future-.*"])
        until(lambda: partition_counts() == (PARTITIONS, 0), TIMEOUT_SECONDS)


def test_committed_offsets_survive_a_broker_crash(groups_broker):
    produce(groups_broker, 0, 300)
    reader = confluent_kafka.Consumer({
        "bootstrap.servers": groups_broker.address, "group.id": "g", "auto.offset.reset": "earliest",
        "enable.auto.commit": False, "session.timeout.ms": 6000})
    reader.subscribe(["t"])
    seen = 0
    while seen < 300:
        message = reader.poll(TIMEOUT_SECONDS)
        assert message is not None and message.error() is None
        seen += 1
    acknowledged = {p.partition: p.offset for p in reader.commit(asynchronous=False)}
    assert sum(acknowledged.values()) == 300
    groups_broker.kill()
    groups_broker.start()
    # The member also keeps consuming, because it is part of the group state loaded from the log.
    produce(groups_broker, 300, 60)
    while seen < 360:
        message = reader.poll(TIMEOUT_SECONDS)
        assert message is not None
        assert message.error() is None or message.error().retriable() or not message.error().fatal()
        seen += message.error() is None
    assert committed(groups_broker, "g") == acknowledged
    reader.close()


def test_new_coordinator_drops_a_recreated_topics_offset_that_has_an_expiry_time(groups_broker):
    committed(groups_broker, "g")  # Waits for the coordinator.
    client = RawClient(groups_broker.address)
    # OffsetCommit version 2 has a retention time. RocketMQ consumers' offsets are stored in the same way.
    client.request(8, 2, string(b"g") + struct.pack(">i", -1) + string(b"") + struct.pack(">qi", 2**63 - 1, 1)
                   + string(b"t") + struct.pack(">iiq", 1, 0, 50) + string(b""))
    client.response()
    assert committed(groups_broker, "g")[0] == 50
    sizes = {path: path.stat().st_size for path in groups_broker.directory.glob("__consumer_offsets-*/*.log")}
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": groups_broker.address, "log_level": 0})
    admin.delete_topics(["t"])["t"].result(10)
    admin.create_topics([confluent_kafka.admin.NewTopic("t", PARTITIONS)])["t"].result(10)
    groups_broker.lose_power()
    # Remove the tombstone, as if the coordinator had failed before the deletion.
    for path, size in sizes.items():
        os.truncate(path, size)
    groups_broker.start()
    assert committed(groups_broker, "g")[0] == confluent_kafka.OFFSET_INVALID


def test_kcat_consumes_as_a_group_member(groups_broker):
    produce(groups_broker, 0, 120)
    common = ["kcat", "-b", groups_broker.address, "-G", "g", "-X", "auto.offset.reset=earliest", "-X",
              "session.timeout.ms=6000", "-X", "heartbeat.interval.ms=200"]
    result = subprocess.run(common + ["-e", "-f", "%s\\n", "t"], capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stderr
    assert sorted(int(line) for line in result.stdout.split()) == list(range(120))
    assert sum(committed(groups_broker, "g").values()) == 120
    produce(groups_broker, 120, 60)
    result = subprocess.run(common + ["-e", "-f", "%s\\n", "t"], capture_output=True, text=True, timeout=60)
    assert sorted(int(line) for line in result.stdout.split()) == list(range(120, 180))


def test_admin_client_describes_groups_and_alters_their_offsets(groups_broker):
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": groups_broker.address})
    produce(groups_broker, 0, 60)
    shared = GroupState()
    member = Member(groups_broker, shared)
    member.start()
    shared.wait_for_records(60)
    listed = admin.list_consumer_groups(request_timeout=20).result(20)
    assert [(g.group_id, g.state.name) for g in listed.valid] == [("g", "STABLE")] and not listed.errors
    described = admin.describe_consumer_groups(["g"], request_timeout=20)["g"].result(20)
    assert len(described.members) == 1 and len(described.members[0].assignment.topic_partitions) == PARTITIONS
    assert described.partition_assignor == "range"
    with pytest.raises(confluent_kafka.KafkaException):
        admin.delete_consumer_groups(["g"], request_timeout=20)["g"].result(20)
    member.end()
    change = confluent_kafka.ConsumerGroupTopicPartitions("g", [confluent_kafka.TopicPartition("t", 0, 3)])
    admin.alter_consumer_group_offsets([change])["g"].result(20)
    assert committed(groups_broker, "g")[0] == 3
    admin.delete_consumer_groups(["g"], request_timeout=20)["g"].result(20)
    assert set(committed(groups_broker, "g").values()) == {confluent_kafka.OFFSET_INVALID}


def test_full_disk_rejects_offset_commits_and_loses_none(make_broker_on, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path / "data")
    disk.only("__consumer_offsets")
    broker = make_broker_on(tmp_path / "data", *SETTINGS, environment=disk.environment)
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([confluent_kafka.admin.NewTopic("t", PARTITIONS)])["t"].result(10)
    client = confluent_kafka.Consumer({
        "bootstrap.servers": broker.address, "group.id": "g", "enable.auto.commit": False, "log_level": 0})

    def commit(offset):
        return client.commit(offsets=[confluent_kafka.TopicPartition("t", 0, offset)], asynchronous=False)

    commit(1)
    disk.write_error = errno.ENOSPC
    # Each attempt fails and makes the coordinator reload its log.
    for _ in range(3):
        with pytest.raises(confluent_kafka.KafkaException):
            commit(2)
    disk.write_error = 0
    shared = threading.Condition()

    def succeeds():
        try:
            return commit(3)[0].error is None
        except confluent_kafka.KafkaException:
            return False

    with shared:
        assert any(succeeds() or shared.wait(0.2) for _ in range(100))
    assert committed(broker, "g")[0] == 3
    client.close()
    broker.kill()
    broker.start()
    assert committed(broker, "g")[0] == 3
