"""Records that disappear between a graceful shutdown and the next startup.

The loss is reported, and the records are recovered from other replicas.
"""
import contextlib
import itertools
import json
import shutil
import time

import pytest
from command_line import martlet, run_martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, until
from missing_records_fixtures import COUNT, fill, logs, lose_segment, read, stop
from quorum_fixtures import cluster, live, make_node, nodes, topics  # noqa: F401
from replication_fixtures import addresses, in_sync, make

DAMAGES = {
    "the last segment": lambda data: lose_segment(data / "t-0", -1),
    "a segment in the middle": lambda data: lose_segment(data / "t-0", 1),
    "all segments": lambda data: [path.unlink() for path in data.glob("t-0/0*")],
    "the whole folder": lambda data: shutil.rmtree(data / "t-0"),
}


@pytest.mark.parametrize("repairs", [False, True])
@pytest.mark.parametrize("damage", DAMAGES)
def test_single_node_reports_missing_records_and_serves_the_rest(make_broker, damage, repairs):
    broker = make_broker("log.segment.bytes=1048576")
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(30)
    fill(broker.address, "t")
    broker.stop()
    DAMAGES[damage](broker.directory)
    verified = run_martlet("log", "verify", str(broker.directory), check=False, timeout=60)
    assert verified.returncode != 0 and "t-0" in verified.stdout and "missing" in verified.stdout, verified.stdout
    if repairs:
        (broker.directory / "recovery-point-offset-checkpoint").write_text("unreadable")
        run_martlet("log", "repair", broker.directory, "--execute")
    broker.start()
    found = read(broker.address, "t")
    assert len(found) < COUNT and all(offset == number for offset, number in found)
    missing = sorted(set(range(COUNT)) - {offset for offset, _ in found})
    missing_range = f"{missing[0]}-{missing[-1]}"
    assert any("ERROR" in line and "missing" in line and missing_range in line for line in broker.log.read_text().splitlines())
    assert missing_range in verified.stdout
    for command in (["cluster", "health"], ["topic", "describe", "t"]):
        assert missing_range in martlet(broker, *command, check=False, timeout=60).stdout
    # Lost offsets are never reused, and the missing range is still reported after another restart.
    fill(broker.address, "t", count=1)
    assert read(broker.address, "t") == found + [(COUNT, 0)]
    broker.stop()
    broker.start()
    assert read(broker.address, "t") == found + [(COUNT, 0)]
    assert missing_range in martlet(broker, "cluster", "health", check=False, timeout=60).stdout


@pytest.mark.parametrize("repairs", [False, True])
@pytest.mark.parametrize("crashes", [False, True])
@pytest.mark.parametrize("index", [0, 1])
def test_lost_last_segment_does_not_hide_an_earlier_one_of_a_compacted_log(make_broker, index, crashes, repairs):
    broker = make_broker()
    martlet(broker, "topic", "create", "t", "--partitions", "1", "-c", "internal.segment.bytes=200000")
    fill(broker.address, "t")
    martlet(broker, "topic", "set", "t", "cleanup.policy=compact", "min.compaction.lag.ms=3600000")
    broker.stop()
    if crashes:
        broker.start()
        broker.kill()
    # The log tools recognize a compacted log by its entry in this file.
    (broker.directory / "cleaner-offset-checkpoint").write_text("0\n1\nt 0 0\n")
    lost, following, *_ = logs(broker.directory / "t-0")[index:]
    lose_segment(lost.parent, index)
    lose_segment(lost.parent, -1)
    if repairs:
        run_martlet("log", "repair", broker.directory, "--execute")
    broker.start()
    assert f'"{int(lost.stem)}-{int(following.stem) - 1}, ' in broker.log.read_text()


def test_swapped_partition_directories_are_not_served_and_lose_nothing(make_broker):
    broker = make_broker()
    admin = AdminClient({"bootstrap.servers": broker.address})
    for created in admin.create_topics([NewTopic("t", 2, 1), NewTopic("u", 1, 1)]).values():
        created.result(30)
    for topic, partition in (("t", 0), ("t", 1), ("u", 0)):
        fill(broker.address, topic, partition, 100)
    for one, other in (("t-0", "t-1"), ("t-0", "u-0")):
        broker.stop()
        swap(broker.directory, one, other)
        if other == "t-1":
            assert "contains the log of t-1" in run_martlet("log", "repair", broker.directory, "--execute", code=1).stderr
        broker.start()
        missing_range = broker.log.read_text()
        assert f"contains the log of {other}" in missing_range or f"contains a log of topic {other[0]}" in missing_range
        broker.stop()
        swap(broker.directory, one, other)
        broker.start()
    for topic, partition in (("t", 0), ("t", 1), ("u", 0)):
        assert len(read(broker.address, topic, partition)) == 100


def swap(directory, one, other):
    (directory / one).rename(directory / "aside")
    (directory / other).rename(directory / one)
    (directory / "aside").rename(directory / other)


@pytest.mark.parametrize("damage, minimum", [*((damage, 1) for damage in DAMAGES), ("a segment in the middle", 2)])
def test_last_node_to_stop_recovers_lost_records_from_other_replicas(nodes, damage, minimum):  # noqa: F811
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    make(nodes, "t", min_insync_replicas=str(minimum), segment_bytes="1048576")
    in_sync(nodes, "t", 3)
    fill(addresses(nodes), "t")
    for node in nodes:
        stop(node)
    victim = nodes[-1]
    DAMAGES[damage](victim.directory)
    for node in reversed(nodes):
        node.start()
    in_sync(nodes, "t", 3)
    assert read(addresses(nodes), "t") == [(number, number) for number in range(COUNT)]
    until(lambda: json.loads(martlet(nodes, "cluster", "health", "-o", "json", check=False, timeout=60).stdout)["healthy"])
    sizes = {node.number: sum(log.stat().st_size for log in logs(node.directory / "t-0")) for node in nodes}
    assert len(set(sizes.values())) == 1, sizes


@pytest.mark.parametrize("has_backup", [True, False])
def test_broker_with_a_replaced_disk_does_not_truncate_other_replicas(nodes, make_node, has_backup):  # noqa: F811
    servers = ",".join(server.split("@")[1] for server in nodes[0].settings["controller.quorum.voters"].split(","))
    # The victim is not a controller, because metadata that a voter loses may have been committed with its vote.
    victim = make_node(controller_quorum_bootstrap_servers=servers)
    victim.start()
    all_nodes = [*nodes, victim]
    for node in all_nodes:
        until(lambda: len(live(node.address)) == 4)
    make(all_nodes, "t", factor=4, min_insync_replicas="1")
    in_sync(all_nodes, "t", 4)
    fill(addresses(all_nodes), "t", count=100)
    stop(victim)
    yesterday = victim.directory.with_name("yesterday")
    shutil.copytree(victim.directory, yesterday)
    victim.start()
    in_sync(all_nodes, "t", 4)
    fill(addresses(all_nodes), "t", count=100)
    for node in [*nodes, victim]:
        stop(node)
    shutil.rmtree(victim.directory)
    if has_backup:
        yesterday.rename(victim.directory)
    for node in reversed(all_nodes):
        node.start()
    in_sync(all_nodes, "t", 4)
    assert len(read(addresses(all_nodes), "t")) == 200


def test_log_that_lost_its_only_segment_is_not_treated_as_empty(make_broker):
    broker = make_broker()
    admin = AdminClient({"bootstrap.servers": broker.address})
    for created in admin.create_topics([NewTopic("t", 1, 1), NewTopic("empty", 1, 1)]).values():
        created.result(30)
    fill(broker.address, "t", count=10)
    broker.stop()
    lose_segment(broker.directory / "t-0", 0)
    broker.start()
    fill(broker.address, "t", count=1)
    assert read(broker.address, "t") == [(10, 0)]
    assert "0-9" in martlet(broker, "cluster", "health", check=False, timeout=60).stdout


def test_lost_segment_before_an_empty_one_is_reported_after_a_crash(make_broker):
    broker = make_broker()
    fill(broker.address, "t", count=10)
    broker.stop()
    broker.start()
    broker.kill()
    lose_segment(broker.directory / "t-0", 0)
    (broker.directory / f"t-0/{10:020}.log").touch()
    assert "offsets 0-9 are missing" in run_martlet("log", "verify", broker.directory, code=1).stdout
    broker.start()
    assert "records are missing partition=t-0 offsets=0-9" in broker.log.read_text()


def test_missing_partition_metadata_file_is_recreated(make_broker):
    broker = make_broker()
    fill(broker.address, "t", count=10)
    broker.stop()
    file = broker.directory / "t-0/partition.metadata"
    content = file.read_text()
    file.unlink()
    broker.start()
    assert len(read(broker.address, "t")) == 10 and file.read_text() == content


def test_directory_with_a_malformed_topic_id_is_neither_adopted_nor_deleted(make_broker):
    broker = make_broker()
    fill(broker.address, "t", count=10)
    broker.stop()
    file = broker.directory / "t-0/partition.metadata"
    content = file.read_text()[:-3]
    file.write_text(content)
    future = shutil.copytree(file.parent, broker.directory / f"t-0.{'0' * 32}-future")
    assert "not a valid topic ID" in run_martlet("log", "verify", str(broker.directory), check=False, timeout=60).stdout
    broker.start()
    broker.stop()
    assert "not a valid topic ID" in broker.log.read_text()
    assert file.read_text() == content and future.exists()
    file.unlink()
    broker.start()
    assert len(read(broker.address, "t")) == 10


def test_corrupt_replica_is_rebuilt_from_its_leader(nodes):  # noqa: F811
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    make(nodes, "t", min_insync_replicas="2")
    in_sync(nodes, "t", 3)
    fill(addresses(nodes), "t", count=100)
    victim = nodes[-1]
    stop(victim)
    (log,) = logs(victim.directory / "t-0")
    with log.open("r+b") as file:
        file.truncate(log.stat().st_size - 100)
    victim.start()
    in_sync(nodes, "t", 3)
    assert log.stat().st_size == logs(nodes[0].directory / "t-0")[0].stat().st_size
    kept = [directory.name for directory in victim.directory.glob("t-0.*-stray")]
    assert len(kept) == 1
    assert any(kept[0] in line for line in victim.log.read_text().splitlines() if "replacing a damaged log" in line)


@pytest.mark.parametrize("lost", ["directory", "files"])
def test_a_refilled_replica_compacts_its_log_from_the_start(make_node, lost):  # noqa: F811
    port = free_port()
    leader = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}", log_cleaner_enable="false")
    follower = make_node(controller_quorum_voters=f"1@127.0.0.1:{port}", log_cleaner_backoff_ms=10)
    for node in (leader, follower):
        node.start()
    until(lambda: len(live(leader.address)) == 2)
    config = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    admin = AdminClient({"bootstrap.servers": leader.address})
    admin.create_topics([NewTopic("t", 1, replica_assignment=[[1, 2]], config=config)])["t"].result(30)
    producer = Producer({"bootstrap.servers": leader.address, "batch.num.messages": 1})
    start = int(time.time() * 1000) - 60_000
    for number, value in enumerate(["old value", None, None]):
        producer.produce("t", value, "key", timestamp=start + 2 * number)
    assert producer.flush(60) == 0
    directory = follower.directory / "t-0"

    def start_follower(is_cleaner_enabled):
        follower.settings["log.cleaner.enable"] = is_cleaner_enabled
        follower.start()

    def stop_follower():
        follower.process.terminate()
        follower.process.wait(60)

    def has_old_value():
        with contextlib.suppress(FileNotFoundError):
            return any(b"old value" in path.read_bytes() for path in directory.glob("*.log"))

    until(lambda: "compacted partition=t-0 below=2" in follower.log.read_text())
    stop_follower()
    if lost == "directory":
        shutil.rmtree(directory)
    else:
        for path in directory.glob("0*"):
            path.unlink()
    start_follower("false")
    until(lambda: has_old_value() and len(list(directory.glob("*.log"))) == 3)
    stop_follower()
    start_follower("true")
    until(lambda: has_old_value() is False, 30)


@pytest.mark.parametrize("later_setting", ["cleanup.policy=compact", "cleanup.policy=delete", "delete.retention.ms=86400000"])
def test_a_refilled_replica_drops_a_value_whose_tombstone_has_expired(make_node, later_setting):  # noqa: F811
    port = free_port()
    leader = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}", log_cleaner_backoff_ms=10)
    follower = make_node(controller_quorum_voters=f"1@127.0.0.1:{port}", log_cleaner_enable="false")
    for node in (leader, follower):
        node.start()
    until(lambda: len(live(leader.address)) == 2)
    config = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}
    admin = AdminClient({"bootstrap.servers": leader.address})
    admin.create_topics([NewTopic("t", 1, replica_assignment=[[1, 2]], config=config)])["t"].result(30)
    producer = Producer({"bootstrap.servers": leader.address})
    timestamps = itertools.count(int(time.time() * 1000) - 60_000, 2)

    def write_segment(key, value):
        producer.produce("t", value, key, timestamp=next(timestamps))
        assert producer.flush(60) == 0

    def has_tombstone_expired():
        write_segment("other", "value")
        return "deleted-key" not in martlet(leader, "consume", "t", "--offset", "start", "-e", "-K", ":").stdout

    write_segment("deleted-key", "value")
    write_segment("deleted-key", None)
    stop(follower)
    lose_segment(follower.directory / "t-0", -1)
    until(has_tombstone_expired)
    martlet(leader, "topic", "set", "t", later_setting, "-y")
    follower.start()
    in_sync([leader, follower], "t", 2)
    assert not any(b"deleted-key" in log.read_bytes() for log in logs(follower.directory / "t-0"))


def replicate_small_segments(make_node):  # noqa: F811
    """Returns the leader and the follower of a filled topic. A third node is the controller."""
    port = free_port()
    started = [make_node(*ports, controller_quorum_voters=f"3@127.0.0.1:{port}") for ports in ([], [], [port])]
    for node in started:
        node.start()
    leader, follower, _ = started
    until(lambda: len(live(leader.address)) == 3)
    martlet(leader, "topic", "create", "t", "--replica-assignment", "1:2", "-c", "internal.segment.bytes=200000",
            "-c", "min.insync.replicas=1")
    fill(leader.address, "t")
    return leader, follower


def test_offsets_that_a_refill_discarded_are_not_reused_if_the_leader_is_lost(make_node):  # noqa: F811
    leader, follower = replicate_small_segments(make_node)
    follower.kill()
    (follower.directory / "replication-offset-checkpoint").write_text("0\n0\n")
    lose_segment(follower.directory / "t-0", 1)
    martlet(leader, "topic", "set", "t", "leader.replication.throttled.replicas=*", "-y")
    martlet(leader, "cluster", "set", "leader.replication.throttled.rate=1000", "--brokers", "1", "-y")
    follower.start()
    until(lambda: "fetching them from the leader" in follower.log.read_text())
    leader.kill()
    shutil.rmtree(leader.directory)
    leader.start()
    until(lambda: "the partition continues without them" in follower.log.read_text())
    fill(follower.address, "t", count=1)
    assert read(follower.address, "t")[-1] == (COUNT, 0)
