"""After a crash, a lost segment of a compacted log is distinguished from the gaps that compaction has left."""
import re

import data_files
import pytest
from command_line import martlet, run_martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, until
from missing_records_fixtures import fill, logs, lose_segment, read
from quorum_fixtures import cluster, live, make_node  # noqa: F401
from replication_fixtures import addresses, in_sync

CONFIG = {"cleanup.policy": "compact", "internal.segment.bytes": "4500", "min.cleanable.dirty.ratio": "0", "durability": "fsync"}
KEPT = [0, 2, 4, 6, 8, 9, 10, 11]


def write_compacted_log(address, brokers, assignment):
    """Writes six segments of two records. Compaction removes the second record of the first four, and cannot merge them."""
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_topics([NewTopic("t", 1, replica_assignment=[assignment], config=CONFIG)])["t"].result(30)
    producer = Producer({"bootstrap.servers": address, "batch.num.messages": 1, "enable.idempotence": True})
    for number in range(12):
        key, size = ("replaced", 500) if number % 2 else (f"kept {number}", 3000)
        producer.produce("t", b"0 %d " % number + b"x" * size, key)
    assert producer.flush(60) == 0
    for broker in brokers:
        until(lambda: "compacted partition=t-0 below=10" in broker.log.read_text())
        until(lambda: (path := broker.directory / "replication-offset-checkpoint").exists() and "t 0 12" in path.read_text())
    assert offsets(address) == KEPT


def offsets(address):
    return [offset for offset, _ in read(address, "t")]


def reported(broker):
    return re.findall(r"records are missing partition=t-0 offsets=(\S+)", broker.log.read_text())


@pytest.fixture
def crashed(make_broker):
    broker = make_broker("log.cleaner.backoff.ms=10")
    write_compacted_log(broker.address, [broker], [1])
    broker.kill()
    return broker


@pytest.mark.parametrize("repairs", [False, True])
@pytest.mark.parametrize("damage", ["removed", "emptied"])
def test_only_the_lost_segment_is_reported(crashed, damage, repairs):
    if damage == "removed":
        lose_segment(crashed.directory / "t-0", 2)
    else:
        logs(crashed.directory / "t-0")[2].write_bytes(b"")
    assert "offsets 4-4 are missing" in run_martlet("log", "verify", crashed.directory, code=1).stdout
    if repairs:
        run_martlet("log", "repair", crashed.directory, "--execute")
    crashed.start()
    assert offsets(crashed.address) == [offset for offset in KEPT if offset != 4]
    assert "4-4" in martlet(crashed, "cluster", "health", check=False).stdout


def test_an_accepted_loss_does_not_hide_that_of_the_next_segment(crashed):
    for lost in (4, 6):
        lose_segment(crashed.directory / "t-0", 2)
        crashed.start()
        assert lost not in offsets(crashed.address)
        health = martlet(crashed, "cluster", "health", check=False).stdout
        crashed.kill()
    assert "4-4, 6-6" in health


@pytest.mark.parametrize("index", [0, 2])
def test_an_interrupted_swap_is_no_loss(crashed, index):
    segment = logs(crashed.directory / "t-0")[index]
    segment.rename(f"{segment}.swap")
    run_martlet("log", "verify", crashed.directory)
    crashed.start()
    assert offsets(crashed.address) == KEPT and reported(crashed) == []


@pytest.mark.parametrize("suffix", [".log", ".index"])
def test_an_interrupted_swap_does_not_hide_a_later_loss(crashed, suffix):
    file = logs(crashed.directory / "t-0")[1].with_suffix(suffix)
    lose_segment(file.parent, 3)
    file.rename(f"{file}.swap")
    assert "offsets 6-6 are missing" in run_martlet("log", "verify", crashed.directory, code=1).stdout


def test_a_truncating_repair_forgets_the_gaps_whose_offsets_are_reused(crashed):
    with logs(crashed.directory / "t-0")[1].open("r+b") as segment:
        segment.seek(500)
        segment.write(b"rot")
    run_martlet("log", "repair", crashed.directory, "--truncate", "--execute")
    crashed.start()
    assert data_files.read_compaction_gaps((crashed.directory / "t-0/compaction-gaps.deleted").read_bytes()) == [(1, 2)]


def test_a_lost_segment_is_reported_if_an_idle_topic_has_become_compacted(make_broker):
    broker = make_broker()
    martlet(broker, "topic", "create", "t", "-p", "1", "-c", "internal.segment.bytes=200000", "-c", "durability=fsync")
    fill(broker.address, "t", count=400)
    martlet(broker, "topic", "set", "t", "cleanup.policy=compact", "min.compaction.lag.ms=3600000")
    until((broker.directory / "t-0/compaction-gaps.deleted").exists)
    broker.kill()
    lost, following = (int(log.stem) for log in logs(broker.directory / "t-0")[1:3])
    lose_segment(broker.directory / "t-0", 1)
    broker.start()
    assert reported(broker) == [f"{lost}-{following - 1}"]


@pytest.mark.parametrize("content", [None, b"", b"0\n1\n5 2\n"])
def test_unrecorded_gaps_are_attributed_to_compaction(crashed, content):
    file = crashed.directory / "t-0/compaction-gaps.deleted"
    file.unlink()
    if content is not None:
        file.write_bytes(content)
    crashed.start()
    assert offsets(crashed.address) == KEPT and reported(crashed) == []
    assert data_files.read_compaction_gaps(file.read_bytes()) == [(1, 2), (3, 4), (5, 6), (7, 8)]


@pytest.mark.parametrize("lose_tails", [False, True])
def test_the_other_replica_restores_a_segment_that_the_last_leader_lost(make_node, lose_tails):  # noqa: F811
    port = free_port()
    settings = {"controller_quorum_voters": f"1@127.0.0.1:{port}", "log_cleaner_backoff_ms": 10}
    leader, follower = nodes = [make_node(port, **settings), make_node(**settings)]
    for node in nodes:
        node.start()
    until(lambda: len(live(leader.address)) == 2)
    write_compacted_log(leader.address, nodes, [1, 2])
    follower.kill()
    in_sync([leader], "t", 1)
    leader.kill()
    lose_segment(leader.directory / "t-0", 2)
    for node in nodes:
        if lose_tails:
            lose_segment(node.directory / "t-0", -1)
        node.start()
    in_sync(nodes, "t", 2)
    assert offsets(addresses(nodes)) == (KEPT[:-2] if lose_tails else KEPT)
    for node in nodes:
        until(lambda: any(b"kept 4" in log.read_bytes() for log in logs(node.directory / "t-0")))
