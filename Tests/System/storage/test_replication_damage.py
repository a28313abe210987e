"""A leader reports a batch that its followers cannot replicate, until the batch is repaired, replaced or deleted."""
import errno
import json
import shlex
import struct
import subprocess

import pytest
from command_line import martlet
from confluent_kafka import Producer
from disk_faults import FaultyDisk
from harness import BINARY, free_port, until
from operations_fixtures import healthy
from quorum_fixtures import cluster, live, make_node  # noqa: F401
from replication_fixtures import consume, in_sync

# ruff: noqa: F811

COUNT = 20
DAMAGED = 7
# Positions within a batch.
BASE_OFFSET_LOW_BYTE, LENGTH, PAYLOAD = 7, 8, 68


def stop(node):
    node.process.terminate()
    assert node.process.wait(timeout=60) == 0


@pytest.fixture
def start_cluster(make_node):
    """Returns a factory for a leader with one batch per record, a stopped follower that has none, and `spares` in sync."""
    def start(spares=0):
        port = free_port()
        settings = {"controller_quorum_voters": f"1@127.0.0.1:{port}", "replica_fetch_backoff_ms": 100}
        controller = make_node(port, process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{port}", **settings)
        leader, follower, *_ = brokers = [make_node(**settings) for _ in range(2 + spares)]
        for node in (controller, *brokers):
            node.start()
        until(lambda: len(live(leader.address)) == len(brokers))
        martlet([leader], "topic", "create", "t", "--replica-assignment", ":".join(str(node.number) for node in brokers),
                # Startup verifies only the batches after the last index entry.
                "-c", "min.insync.replicas=1", "-c", "index.interval.bytes=1")
        in_sync([leader], "t", len(brokers))
        stop(follower)
        producer = Producer({"bootstrap.servers": leader.address, "batch.num.messages": 1, "log_level": 0})
        for number in range(COUNT):
            producer.produce("t", str(number))
        assert producer.flush(120) == 0
        return brokers
    return start


def segment(node):
    return node.directory / "t-0/00000000000000000000.log"


def damage(node, field, mask=0x40):
    content, position = segment(node).read_bytes(), 0
    for _ in range(DAMAGED):
        position += 12 + struct.unpack_from(">i", content, position + LENGTH)[0]
    with segment(node).open("r+b") as file:
        file.seek(position + field)
        file.write(bytes([content[position + field] ^ mask]))


def reports(node, kind):
    result = martlet(node, "cluster", "health", "-o", "json", check=False, timeout=None)
    return [problem["text"] for problem in json.loads(result.stdout)["problems"] if problem["kind"] == kind]


def wait_for_report(leader, kind, offset):
    [text] = until(lambda: reports(leader, kind))
    assert f"broker {leader.number} " in text and f"t-0 at offset {offset}:" in text
    assert any("followers cannot replicate" in line and f"partition=t-0 offset={offset} " in line
               for line in leader.log.read_text().splitlines())
    return text


@pytest.mark.parametrize("field", [LENGTH, PAYLOAD])
def test_damage_after_startup_is_reported_until_the_records_are_deleted(start_cluster, field):
    leader, follower = start_cluster()
    damage(leader, field)
    follower.start()
    wait_for_report(leader, "damaged-batch", DAMAGED)
    martlet([leader], "topic", "delete-records", "t", "--before", str(COUNT), "-y")
    healthy([leader, follower])


def test_lowered_base_offset_is_reported(start_cluster):
    leader, follower = start_cluster()
    damage(leader, BASE_OFFSET_LOW_BYTE, mask=DAMAGED & 0xFF)
    follower.start()
    wait_for_report(leader, "damaged-batch", DAMAGED)


def test_damage_found_by_verification_is_repaired_by_the_suggested_command(start_cluster):
    leader, follower = start_cluster()
    stop(leader)
    damage(leader, PAYLOAD)
    leader.start()
    follower.start()
    until(lambda: len(live(leader.address)) == 2)
    _, *command = shlex.split(wait_for_report(leader, "damaged-batch", DAMAGED).split("`")[1])
    stop(leader)
    subprocess.run([BINARY, *command], check=True)
    leader.start()
    healthy([leader, follower])
    assert consume([leader], "t", COUNT - 1) == [number for number in range(COUNT) if number != DAMAGED]


def test_damaged_replica_is_replaced_from_another_in_sync_replica(start_cluster, tmp_path):
    leader, follower, spare = start_cluster(spares=1)
    damage(leader, PAYLOAD)
    follower.start()
    assert f"move t-0 out of {leader.directory}," in wait_for_report(leader, "damaged-batch", DAMAGED)
    stop(leader)
    (leader.directory / "t-0").rename(tmp_path / "damaged")
    leader.start()
    healthy([leader, follower, spare])
    assert segment(leader).read_bytes() == segment(follower).read_bytes() == segment(spare).read_bytes()
    assert consume([leader], "t", COUNT) == list(range(COUNT))


@pytest.mark.parametrize("call", ["pread", "sendfile"])
def test_read_error_is_reported_until_the_disk_works_again(start_cluster, tmp_path, monkeypatch, call):
    disk = FaultyDisk(tmp_path, tmp_path)
    disk.only("/data-2/t-0/")
    for name, value in disk.environment.items():
        monkeypatch.setenv(name, value)
    leader, follower = start_cluster()
    if call == "pread":
        # After a restart, the leader reads the batches to verify them.
        stop(leader)
        leader.start()
        until(lambda: live(leader.address))
    disk.read_error = disk.sendfile_error = errno.EIO
    follower.start()
    wait_for_report(leader, "unreadable-batch", 0)
    disk.read_error = disk.sendfile_error = 0
    healthy([leader, follower])
