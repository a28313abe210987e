"""A log that is corrupt below its recovery point is quarantined, reported everywhere, and restored by `log repair`."""
import json
import struct

import pytest
from command_line import martlet, run_martlet
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import until
from missing_records_fixtures import logs, lose_segment

TOPICS = 15


def fill(address, topic, count):
    producer = Producer({"bootstrap.servers": address, "linger.ms": 0})
    for number in range(count):
        producer.produce(topic, str(number).encode() * 50, partition=0)
        producer.flush(30)


def values(address, topic):
    consumer = Consumer({"bootstrap.servers": address, "group.id": "none", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, 0)])
    found = []
    while (message := consumer.poll(30)).error() is None:
        found.append(message.value())
    assert message.error().code() == KafkaError._PARTITION_EOF
    consumer.close()
    return found


def leader(address, topic):
    description = json.loads(martlet(address, "topic", "describe", topic, "-o", "json", check=False, timeout=60).stdout)
    return description[0]["partitions"][0]["leader"]


def recovery_points(broker):
    path = broker.directory / "recovery-point-offset-checkpoint"
    return path.read_text().splitlines() if path.exists() else []


def flip_bit(path, position):
    with open(path, "r+b") as file:
        file.seek(position)
        byte = file.read(1)
        file.seek(position)
        file.write(bytes([byte[0] ^ 1]))


def test_verify_reports_a_partition_that_lost_all_segments_after_a_crash(make_broker):
    broker = make_broker("log.durability=fsync", "log.flush.offset.checkpoint.interval.ms=50")
    fill(broker.address, "t", 3)
    until(lambda: "t 0 3" in recovery_points(broker))
    broker.kill()
    for path in broker.directory.glob("t-0/0*"):
        path.unlink()
    verified = run_martlet("log", "verify", str(broker.directory), check=False)
    assert verified.returncode != 0 and "missing" in verified.stdout and "0-2" in verified.stdout, verified.stdout


def repair_flipped_bit(directory):
    flip_bit(logs(directory)[0], 100)
    run_martlet("log", "repair", directory.parent, "--drop-damaged", "--execute")


OTHER_DAMAGES = {
    "none": lambda directory: None,
    "a lost segment": lambda directory: lose_segment(directory, 1),
    "a flipped bit": lambda directory: flip_bit(logs(directory)[0], 100),
    "a damaged end": lambda directory: flip_bit(logs(directory)[-2], logs(directory)[-2].stat().st_size - 5),
    "an earlier repair": repair_flipped_bit,
    "unreadable recovery points": lambda directory: (directory.parent / "recovery-point-offset-checkpoint").write_text("?"),
}


@pytest.mark.parametrize("other_damage", OTHER_DAMAGES)
def test_repair_after_a_crash_keeps_the_offsets_of_a_lost_last_segment(make_broker, other_damage):
    broker = make_broker("log.durability=fsync", "log.flush.offset.checkpoint.interval.ms=50")
    martlet(broker, "topic", "create", "t", "--partitions", "1", "-c", "internal.segment.bytes=1024")
    fill(broker.address, "t", 40)
    until(lambda: "t 0 40" in recovery_points(broker))
    until(lambda: "t 0 40" in (broker.directory / "replication-offset-checkpoint").read_text())
    broker.kill()
    OTHER_DAMAGES[other_damage](broker.directory / "t-0")
    lose_segment(broker.directory / "t-0", -1)
    run_martlet("log", "repair", broker.directory, "--drop-damaged", "--execute")
    broker.start()
    fill(broker.address, "t", 1)
    assert "-39" in martlet(broker, "cluster", "health", check=False).stdout
    assert martlet(broker, "consume", "t", "--offset", "40", "-e").stdout.split() == ["0" * 50]


@pytest.mark.parametrize("repairs", [False, True])
def test_unsynced_segment_that_vanishes_without_a_reboot_is_reported(make_broker, repairs):
    broker = make_broker("replica.high.watermark.checkpoint.interval.ms=100")
    martlet(broker, "topic", "create", "t", "--partitions", "1", "-c", "internal.segment.bytes=1024")
    fill(broker.address, "t", 40)
    until(lambda: "t 0 40" in (broker.directory / "replication-offset-checkpoint").read_text())
    broker.kill()
    lose_segment(broker.directory / "t-0", -1)
    if repairs:
        repair_flipped_bit(broker.directory / "t-0")
    broker.start()
    fill(broker.address, "t", 1)
    assert "-39" in martlet(broker, "cluster", "health", check=False).stdout
    assert martlet(broker, "consume", "t", "--offset", "40", "-e").stdout.split() == ["0" * 50]


def test_repair_does_not_hide_a_lost_segment_between_damaged_batches(make_broker):
    broker = make_broker()
    martlet(broker, "topic", "create", "t", "--partitions", "1", "-c", "internal.segment.bytes=1024")
    fill(broker.address, "t", 40)
    broker.stop()
    _, lost, later, *_ = logs(broker.directory / "t-0")
    lose_segment(lost.parent, 1)
    flip_bit(later, later.stat().st_size // 2)
    repair_flipped_bit(lost.parent)
    broker.start()
    assert f"{int(lost.stem)}-{int(later.stem) - 1}" in martlet(broker, "cluster", "health", check=False).stdout


def test_offset_of_a_dropped_last_record_is_not_reused(make_broker):
    broker = make_broker()
    fill(broker.address, "t", 3)
    broker.stop()
    [log] = logs(broker.directory / "t-0")
    flip_bit(log, log.stat().st_size - 5)
    run_martlet("log", "repair", broker.directory, "--drop-damaged", "--execute")
    broker.start()
    fill(broker.address, "t", 1)
    assert martlet(broker, "consume", "t", "--offset", "3", "-e").stdout.split() == ["0" * 50]


def test_corrupt_log_is_reported_and_repaired(make_broker):
    # Every record is fsynced before it is acknowledged, and the recovery point is checkpointed right after.
    broker = make_broker("log.durability=fsync", "log.flush.offset.checkpoint.interval.ms=50")
    names = [f"t{number:02}" for number in range(TOPICS)]
    admin = AdminClient({"bootstrap.servers": broker.address})
    for created in admin.create_topics([NewTopic(name, 1, 1) for name in names]).values():
        created.result(timeout=30)
    for name in names:
        fill(broker.address, name, 3)
    until(lambda: all(f"{name} 0 3" in recovery_points(broker) for name in names))
    broker.kill()
    for name in names[1:]:
        flip_bit(broker.directory / f"{name}-0" / f"{0:020}.log", 100)
    broker.start()
    until(lambda: leader(broker.address, names[-1]) == -1)
    martlet(broker, "cluster", "health", code=11, timeout=60)
    assert leader(broker.address, names[0]) == 1 and len(values(broker.address, names[0])) == 3
    description = broker.log.read_text()
    for name in names[1:]:
        (line,) = [line for line in description.splitlines() if "quarantined" in line and f"{name}-0" in line]
        assert "offset 0" in line and f"martlet log repair {broker.directory}" in line
    broker.stop()
    plan = run_martlet("log", "repair", str(broker.directory), "--drop-damaged", "-y", "--dry-run", "--json", check=False,
                       timeout=60).stdout
    kinds = {json.loads(line)["kind"] for line in plan.splitlines()}
    assert "option" in kinds and "repaired" not in kinds
    run_martlet("log", "repair", str(broker.directory), "--drop-damaged", "--execute", timeout=60)
    broker.start()
    until(lambda: all(leader(broker.address, name) == 1 for name in names))
    for name in names[1:]:
        assert [value[:1] for value in values(broker.address, name)] == [b"1", b"2"]
        fill(broker.address, name, 1)
    martlet(broker, "cluster", "health", timeout=60)


def test_quarantined_log_is_deleted_with_its_topic(make_broker):
    broker = make_broker("log.durability=fsync", "log.flush.offset.checkpoint.interval.ms=50")
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(timeout=30)
    fill(broker.address, "t", 3)
    until(lambda: "t 0 3" in recovery_points(broker))
    broker.kill()
    flip_bit(broker.directory / "t-0" / f"{0:020}.log", 100)
    broker.start()
    until(lambda: leader(broker.address, "t") == -1)
    admin.delete_topics(["t"])["t"].result(timeout=30)
    until(lambda: not (broker.directory / "t-0").exists())
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(timeout=30)
    fill(broker.address, "t", 1)
    for end in broker.stop, broker.kill:
        end()
        broker.start()
        assert len(values(broker.address, "t")) == 1
    assert "missing" not in broker.log.read_text()


def test_corrupt_sealed_segment_is_not_truncated_after_a_crash(make_broker):
    broker = make_broker()
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic("t", 1, 1, config={"internal.segment.bytes": "2000"})])["t"].result(timeout=30)
    fill(broker.address, "t", 100)
    directory = broker.directory / "t-0"
    segments = sorted(directory.glob("*.log"))
    assert len(segments) > 3
    # Rolled segments are soon fsynced and covered by the recovery point checkpoint.
    until(lambda: f"t 0 {int(segments[-1].stem)}" in recovery_points(broker))
    broker.kill()
    flip_bit(segments[-2], 100)
    broker.start()
    until(lambda: leader(broker.address, "t") == -1)
    assert sorted(directory.glob("*.log")) == segments
    assert "offset" in next(line for line in broker.log.read_text().splitlines() if "quarantined" in line)


def test_consumer_exits_with_an_error_at_a_corrupt_batch(make_broker):
    broker = make_broker()
    martlet(broker, "topic", "create", "t", "-p", "1", "-c", "segment.bytes=1048576", check=False, timeout=60)
    producer = Producer({"bootstrap.servers": broker.address, "linger.ms": 0})
    for _ in range(4):
        producer.produce("t", b"v" * 400_000)
        producer.flush(30)
    broker.stop()
    # Corrupt the second batch of a sealed segment.
    log = broker.directory / "t-0" / f"{0:020}.log"
    flip_bit(log, log.stat().st_size // 2 + 300)
    broker.start()
    result = martlet(broker, "consume", "t", "-e", check=False, timeout=60)
    assert result.returncode == 1 and len(result.stdout.splitlines()) == 1
    assert "CORRUPT_MESSAGE" in result.stderr and "t-0" in result.stderr


CHECKPOINTS = [
    "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_node_starts_despite_unreadable_checkpoint_files(make_broker, end):
    broker = make_broker("replica.high.watermark.checkpoint.interval.ms=50")
    admin = AdminClient({"bootstrap.servers": broker.address})
    for created in admin.create_topics([NewTopic("t", 1, 1), NewTopic("u", 1, 1)]).values():
        created.result(timeout=30)
    for topic in ("t", "u"):
        fill(broker.address, topic, 5)
    getattr(broker, end)()
    for name in CHECKPOINTS:
        (broker.directory / name).write_text("0\n1\nt 0")
    broker.start()
    assert [len(values(broker.address, topic)) for topic in ("t", "u")] == [5, 5]
    description = broker.log.read_text()
    for name in CHECKPOINTS:
        kept = broker.directory / f"{name}.damaged"
        assert kept.read_text() == "0\n1\nt 0"
        (line,) = [line for line in description.splitlines() if f"file={broker.directory / name} " in line]
        assert " ERROR log " in line and f"kept={kept}" in line
    martlet(broker, "cluster", "health", timeout=60)
    fill(broker.address, "t", 1)
    broker.stop()
    broker.start()
    assert len(values(broker.address, "t")) == 6
    assert broker.log.read_text().count("cannot read a checkpoint file") == len(CHECKPOINTS)


def test_checkpoints_that_kafka_leaves_empty_are_not_damage(broker):
    for topic in ("t", "empty"):
        martlet(broker, "topic", "create", topic, "-p", "1")
    fill(broker.address, "t", 1)
    broker.stop()
    for name in ("cleaner-offset-checkpoint", "empty-0/leader-epoch-checkpoint"):
        (broker.directory / name).write_bytes(b"")
    run_martlet("log", "verify", broker.directory, code=0)
    (broker.directory / "t-0/leader-epoch-checkpoint").write_bytes(b"")
    assert "t-0/leader-epoch-checkpoint" in run_martlet("log", "verify", broker.directory, code=1).stdout
    broker.start()
    assert " ERROR " not in broker.log.read_text() and not list(broker.directory.glob("*.damaged"))


def test_lost_records_are_reported_even_if_recovery_points_are_also_lost(make_broker):
    broker = make_broker("replica.high.watermark.checkpoint.interval.ms=50")
    admin = AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([NewTopic("t", 1, 1)])["t"].result(30)
    fill(broker.address, "t", 5)
    marks = broker.directory / "replication-offset-checkpoint"
    until(lambda: marks.exists() and "t 0 5" in marks.read_text().splitlines())
    broker.kill()
    log = broker.directory / "t-0" / f"{0:020}.log"
    log.write_bytes(log.read_bytes()[:-10])
    (broker.directory / "recovery-point-offset-checkpoint").write_bytes(b"")
    broker.start()
    assert len(values(broker.address, "t")) == 4
    assert "offsets=4-4" in broker.log.read_text()
    assert "4-4" in martlet(broker, "cluster", "health", check=False, timeout=60).stdout
    fill(broker.address, "t", 1)
    assert len(values(broker.address, "t")) == 5


def damage_transactions(broker, damaged_offsets):
    """Writes four transactions of one record each, stops the broker, and damages batches. Returns the transaction index."""
    martlet(broker, "topic", "create", "t", "-p", "1")
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": "app"})
    producer.init_transactions(60)
    for value in "aborted", "committed", "aborted", "last":
        producer.begin_transaction()
        producer.produce("t", value)
        assert producer.flush(60) == 0
        (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(60)
    until(lambda: values(broker.address, "t") == [b"committed", b"last"])
    broker.stop()
    segment = broker.directory / "t-0" / f"{0:020}.log"
    content, position = segment.read_bytes(), 0
    while position < len(content):
        offset, length = struct.unpack_from(">qi", content, position)
        position += 12 + length
        if offset in damaged_offsets:
            flip_bit(segment, position - 1)
    return segment.with_suffix(".txnindex")


def repair_warnings(broker, mode):
    lines = run_martlet("log", "repair", str(broker.directory), mode, "--execute", "-o", "json", timeout=60).stdout.splitlines()
    return [line["meaning"] for line in map(json.loads, lines) if line["kind"] == "warning"]


@pytest.mark.parametrize("damaged_offsets", [[1], [0, 1], [3]], ids=["abort", "whole-transaction", "commit"])
def test_repair_keeps_a_damaged_transaction_apart_from_the_next_one(make_broker, damaged_offsets):
    broker = make_broker()
    damage_transactions(broker, damaged_offsets)
    assert repair_warnings(broker, "--drop-damaged") == []
    # The second startup rebuilds the transaction index from the batches.
    for _ in range(2):
        broker.start()
        assert values(broker.address, "t") == [b"committed", b"last"]
        broker.kill()


def test_repair_keeps_aborted_records_hidden_if_the_transaction_index_is_damaged_too(make_broker):
    broker = make_broker()
    damage_transactions(broker, [2]).write_bytes(b"damaged")
    assert repair_warnings(broker, "--drop-damaged") == []
    broker.start()
    assert values(broker.address, "t") == [b"last"]


@pytest.mark.parametrize("mode", ["--drop-damaged", "--truncate"])
def test_repair_names_the_transaction_whose_marker_it_cannot_restore(make_broker, mode):
    broker = make_broker()
    damage_transactions(broker, [5]).unlink()
    assert "1 transaction may lose" in run_martlet("log", "repair", str(broker.directory), timeout=60).stdout
    (warning,) = repair_warnings(broker, mode)
    assert "starts at offset 4" in warning
