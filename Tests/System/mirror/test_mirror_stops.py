"""A partition stops, with a cause and a remedy, when its copy cannot continue. It never loses the records that it has."""
import errno
import itertools
import shutil
import struct

import pytest
from disk_faults import FaultyDisk
from harness import until
from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka_helpers import (
    QUICK_CLEANER, batches, create_compacted_topic, create_topic, day_ago, delete_records, offset_range, produce, producer, records,
    run, send, texts, values, wait_for_offsets, write_keys, write_transaction)
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, proxied, source, target  # noqa: F401
from proxies import FETCH
from raw_client import RawClient

DESCRIBE_CONFIGS = 32
MAGIC_POSITION = 16


def test_a_source_that_lost_records_diverges_and_the_stop_survives_a_restart(source, target, tmp_path):
    topics = ["shorter", "rewritten", "intact"]
    for topic in topics:
        produce(source, create_topic(source, topic), range(5))
    source.stop()
    shutil.copytree(source.directory, tmp_path / "backup")
    source.start()
    for topic in "shorter", "rewritten":
        produce(source, topic, ["lost"])
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up(*topics)
    target.stop()
    source.stop()
    shutil.rmtree(source.directory)
    shutil.move(tmp_path / "backup", source.directory)
    source.start()
    for topic in "rewritten", "intact":
        produce(source, topic, ["other"])
        produce(source, topic, ["later"])
    target.start()

    assert "differs" in mirror.wait_for_state("rewritten", "diverged")["cause"]
    stopped = mirror.wait_for_state("shorter", "diverged")
    assert "ends at offset 5" in stopped["cause"] and "martlet mirror reset" in stopped["remedy"]
    mirror.wait_until_caught_up("intact")
    assert "diverged" in mirror.run("promote", "--execute", code=1)

    # The source deletes the records that show the divergence.
    delete_records(source, "rewritten", 6)
    target.kill()
    target.start()
    produce(source, "intact", ["after the restart"])
    mirror.wait_until_caught_up("intact")
    for topic in "shorter", "rewritten":
        assert mirror.partitions(topic)[0]["state"] == "diverged"
        assert values(target, topic) == texts(range(5), ["lost"])


def test_a_recreated_topic_or_another_cluster_is_a_changed_source(source, make_broker, target):
    replaced = make_broker(*SETTINGS)
    produce(source, create_topic(source, "recreated"), range(3))
    produce(replaced, create_topic(replaced, "moved"), range(3))
    first = Mirror(target).create(source, "recreated").wait_until_caught_up("recreated")
    second = Mirror(target).create(replaced, "moved").wait_until_caught_up("moved")
    first.run("pause")
    run(source, "topic", "delete", "recreated", "-y")
    produce(source, create_topic(source, "recreated"), range(10, 20))
    first.run("resume")
    replaced.kill()
    shutil.rmtree(replaced.directory)
    replaced.start()
    produce(replaced, create_topic(replaced, "moved"), range(10, 20))

    assert "created the topic again" in first.wait_for_state("recreated", "source-changed")["cause"]
    assert "cluster ID" in second.wait_for_state("moved", "source-changed")["cause"]
    assert values(target, "recreated") == values(target, "moved") == texts(range(3))
    first.run("reset", "recreated", "--discard", "--execute")
    first.wait_until_caught_up("recreated")
    assert assert_same_records(source, target, "recreated") == 10


def test_skipping_deleted_records_keeps_the_older_ones_and_aborts_open_transactions(source, target):
    produce(source, create_topic(source, "t"), ["old"])
    pending = write_transaction(source, "t", ["undecided"], "open")
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    pending.commit_transaction(60)
    until(lambda: offset_range(source, "t") == (0, 3), 60)
    produce(source, "t", range(3, 10))
    produce(source, "t", ["new"])
    delete_records(source, "t", 10)
    mirror.run("resume")
    stopped = mirror.wait_for_state("t", "overtaken")
    assert "2 to 9" in stopped["cause"] and "--skip" in stopped["remedy"]

    mirror.run("resume", "t", "--skip")
    mirror.wait_until_caught_up()
    target.stop()
    target.start()
    assert [(record[1], record[-1]) for record in records(target, "t", "read_committed")] == [(0, "old"), (10, "new")]
    assert values(target, "t") == ["old", "undecided", "new"]
    assert "missing" not in target.log.read_text()

    # Accepting one gap does not accept the next.
    mirror.run("pause")
    produce(source, "t", ["deleted"])
    delete_records(source, "t", "end")
    mirror.run("resume")
    mirror.wait_for_state("t", "overtaken")


def test_a_gap_that_cannot_hold_the_abort_markers_is_not_skipped(source, target):
    create_topic(source, "t")
    pending = [write_transaction(source, "t", [number], "open") for number in range(2)]
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    pending[0].commit_transaction(60)
    until(lambda: offset_range(source, "t") == (0, 3), 60)
    delete_records(source, "t", 3)
    mirror.run("resume")
    mirror.wait_for_state("t", "overtaken")
    mirror.run("resume", "--skip")
    assert "2 markers" in mirror.wait_for_state("t", "diverged")["cause"]
    assert offset_range(target, "t") == (0, 2)


def test_a_first_copy_skips_what_the_source_deletes_and_reports_the_gap(source, target):
    create_topic(source, "t")
    for number in range(20):
        produce(source, "t", [f"{number:<900000}"])
    mirror = Mirror(target).create(source, "t", "--throttle", "100K")
    until(lambda: batches(target, "t"), 60)
    mirror.run("pause")
    copied = values(target, "t")
    delete_records(source, "t", 19)
    mirror.run("resume", "--throttle", "100M")
    mirror.wait_until_caught_up()
    assert values(target, "t") == copied + values(source, "t")
    gap = f"{len(copied)} to 18 of partition 0"
    assert gap in mirror.run("status")
    promotion = mirror.run("promote", "--execute", code=None)
    assert promotion.returncode == 0 and gap in promotion.stdout + promotion.stderr


def test_a_compacted_partition_without_its_last_batch_catches_up(proxied, target):
    """The proxy imitates KAFKA-17076 by reporting an end offset that no batch reaches."""
    count = 0x1234
    real_end, reported_end = (struct.pack(">q", offset) for offset in (count, count + 1))

    def lower_fetch_offset(request):
        request.frame = request.frame.replace(reported_end, real_end)
        return True

    create_topic(proxied.broker, "t", cleanup_policy="compact")
    # In two parts, so that no batch header contains the count.
    for part in (range(1), range(1, count)):
        produce(proxied.broker, "t", part)
    proxied.proxy.on_request = lower_fetch_offset
    proxied.proxy.on_response = lambda _, frame: frame.replace(real_end, reported_end)
    Mirror(target).create(proxied.proxy, "t").wait_until_caught_up("t")
    assert offset_range(target, "t") == (0, count + 1) and len(values(target, "t")) == count


def test_a_copy_that_began_empty_can_be_overtaken(source, target):
    create_topic(source, "t")
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    produce(source, "t", range(3))
    delete_records(source, "t", "end")
    mirror.run("resume")
    assert "0 to 2" in mirror.wait_for_state("t", "overtaken")["cause"]


def test_a_last_batch_that_the_source_has_compacted_is_compared_by_its_records(make_broker, target):
    source = make_broker(*SETTINGS, QUICK_CLEANER)
    client = producer(source, linger_ms=1000)
    send(client, create_compacted_topic(source, "t"), ["replaced", "kept"])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    assert [batch.count for batch in batches(target, "t")] == [2]
    mirror.run("pause")
    write_keys(source, "t", ("key-replaced", "new"), ("last", "last"))
    wait_for_offsets(source, "t", [1, 2, 3])
    mirror.run("resume")
    mirror.wait_until_caught_up()
    assert values(target, "t") == ["replaced", "kept", "new", "last"]
    assert "without a comparison" not in target.log.read_text()


def test_copying_continues_if_the_source_deleted_only_copied_records(source, target):
    produce(source, create_topic(source, "t"), range(5))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    delete_records(source, "t", "end")
    produce(source, "t", range(5, 10))
    mirror.run("resume")
    mirror.wait_until_caught_up()
    assert values(target, "t") == texts(range(10))
    assert "continuing without a comparison" in target.log.read_text()


def test_a_copy_that_may_have_missed_a_tombstone_is_stale(make_broker, target):
    source = make_broker(*SETTINGS, QUICK_CLEANER)
    create_compacted_topic(source, "stale", delete_retention_ms=500)
    create_compacted_topic(source, "recent")
    for topic in "stale", "recent":
        write_keys(source, topic, ("a", 0), ("b", 1))
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up("stale", "recent")
    mirror.run("pause")
    for topic in "stale", "recent":
        write_keys(source, topic, ("a", None), ("b", 3), ("b", 4), ("last", 5))
    wait_for_offsets(source, "stale", [4, 5])
    wait_for_offsets(source, "recent", [2, 4, 5])
    mirror.run("resume")
    assert "delete.retention.ms" in mirror.wait_for_state("stale", "stale")["cause"]
    mirror.wait_until_caught_up("recent")
    assert values(target, "recent") == ["0", "1", "NULL", "4", "5"]
    mirror.run("resume", "stale", "--skip")
    mirror.wait_until_caught_up()
    assert values(target, "stale") == ["0", "1", "4", "5"]


def test_an_accepted_stale_copy_runs_until_it_has_caught_up(make_broker, target):
    source = make_broker(*SETTINGS, QUICK_CLEANER)
    create_compacted_topic(source, "t", delete_retention_ms=1)
    write_keys(source, "t", ("a", 0))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    write_keys(source, "t", ("b", 1), ("b", 2), ("last", 3))
    wait_for_offsets(source, "t", [0, 2, 3])
    mirror.run("resume")
    mirror.wait_for_state("t", "stale")
    mirror.run("resume", "t", "--skip")
    mirror.wait_until_caught_up()
    assert values(target, "t") == ["0", "2", "3"]
    mirror.run("pause")
    write_keys(source, "t", ("c", 4), ("c", 5), ("end", 6))
    wait_for_offsets(source, "t", [0, 2, 3, 5, 6])
    mirror.run("resume")
    mirror.wait_for_state("t", "stale")


def test_an_accepted_stale_copy_of_a_live_topic_is_not_stopped_again(proxied, target):
    source = proxied.broker
    run(source, "cluster", "set", "log.cleaner.backoff.ms=50")
    create_compacted_topic(source, "t", delete_retention_ms=1)
    write_keys(source, "t", ("a", 0))
    mirror = Mirror(target).create(proxied.proxy, "t", "--throttle", "2M").wait_until_caught_up("t")
    mirror.run("pause")
    writer, numbers = producer(source, batch_num_messages=1), itertools.count()

    def write():
        """Writes a record that stays, and two of which compaction removes one."""
        send(writer, "t", ["x" * 400_000], key=str(next(numbers)))
        send(writer, "t", [0, 1], key="b")

    for _ in range(10):
        write()
    until(lambda: len(values(source, "t")) < 25)
    mirror.run("resume")
    mirror.wait_for_state("t", "stale")
    remaining_writes = iter(range(20))

    def write_as_much_as_is_copied(request, frame):
        """Lets the copy pass several earlier ends of the source without catching up."""
        for _ in itertools.islice(remaining_writes, len(frame) // 400_000):
            write()
        return frame

    proxied.proxy.on_response = write_as_much_as_is_copied
    mirror.run("resume", "t", "--skip")
    until(lambda: offset_range(target, "t")[1] > 61, 60, "the copy has stopped again")
    mirror.run("resume", "--throttle", "100M")
    mirror.wait_until_caught_up()


def test_a_quota_at_the_source_is_named_in_the_status(source, target):
    create_topic(source, "t")
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    run(source, "quota", "set", "--client-id", f"martlet-mirror-{mirror.name}", "--fetch", "1000")
    produce(source, "t", ["x" * 100_000] * 10)
    mirror.wait_for(lambda status: "a quota at the source" in str(status))


def test_a_source_that_keeps_tombstones_forever_never_makes_a_copy_stale(proxied, target):
    source = proxied.broker
    run(source, "cluster", "set", "log.cleaner.backoff.ms=50")
    create_compacted_topic(source, "t", delete_retention_ms=77)
    # Redpanda reports -1, which Martlet does not accept as a setting.
    proxied.proxy.on_response = lambda request, frame: (
        frame.replace(b"\x0377", b"\x03-1") if request.key == DESCRIBE_CONFIGS else frame)
    write_keys(source, "t", ("a", 0))
    mirror = Mirror(target).create(proxied.proxy, "t").wait_until_caught_up("t")
    mirror.run("pause")
    write_keys(source, "t", ("b", 1), ("b", 2), ("last", 3))
    wait_for_offsets(source, "t", [0, 2, 3])
    mirror.run("resume")
    mirror.wait_until_caught_up()
    assert values(target, "t") == ["0", "2", "3"]


def test_a_full_local_disk_is_reported(source, make_broker, tmp_path, monkeypatch):
    disk = FaultyDisk(tmp_path, tmp_path)
    disk.only("/t-0/")
    with monkeypatch.context() as patch:
        for name, value in disk.environment.items():
            patch.setenv(name, value)
        target = make_broker(*SETTINGS)
    # A fetch that begins with this batch has no room for the next one.
    produce(source, create_topic(source, "t"), ["x" * 200_000])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    disk.write_error = errno.ENOSPC
    produce(source, "t", ["y" * 200_000])
    assert "cannot append" in mirror.wait_for_state("t", "retrying")["cause"]
    disk.write_error = 0
    mirror.wait_for_state("t", "copying")
    assert assert_same_records(source, target, "t") == 2


def produce_as(broker, producer_id):
    """Writes one record to topic `t` with a producer ID that the broker did not assign."""
    builder = DefaultRecordBatchBuilder(2, 0, False, producer_id, 0, 0, 1000)
    builder.append(0, None, None, b"foreign", [])
    batch = bytes(builder.build())
    client = RawClient(broker.address)
    client.request(0, 3, struct.pack(">hhiih1siii", -1, -1, 30_000, 1, 1, b"t", 1, 0, len(batch)) + batch)
    assert struct.unpack_from(">h", client.response(), 15) == (0,)


def test_a_producer_id_that_would_be_masked_to_a_local_one_stops_the_partition(source, target):
    produce(source, create_topic(source, "t"), ["first"])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mask = batches(source, "t")[0].producer ^ batches(target, "t")[0].producer
    produce_as(source, mask ^ 7)
    assert "producer ID 7" in mirror.wait_for_state("t", "producer-id-conflict")["cause"]
    assert values(target, "t") == ["first"]


def replace_in_fetches(proxied, old, new):
    proxied.proxy.on_response = lambda request, frame: frame.replace(old, new) if request.key == FETCH else frame


@pytest.mark.parametrize("state", ["old-format", "too-large"])
def test_a_batch_that_cannot_be_copied_stops_only_its_partition(proxied, target, state):
    source = proxied.broker
    produce(source, create_topic(source, "t"), ["unusable"], timestamp=day_ago())
    produce(source, "t", ["recent"])
    produce(source, create_topic(source, "other"), range(3))
    if state == "old-format":
        header = next((source.directory / "t-0").glob("*.log")).read_bytes()[:21]
        replace_in_fetches(proxied, header, header[:MAGIC_POSITION] + b"\1" + header[MAGIC_POSITION + 1:])
    else:
        proxied.proxy.on_response = lambda _, frame: struct.pack(">i", 200 << 20) + frame[4:] if b"unusable" in frame else frame
    mirror = Mirror(target).create(proxied.proxy, ".*")
    assert "--since" in mirror.wait_for_state("t", state)["remedy"]
    mirror.wait_until_caught_up("other")
    assert values(target, "other") == texts(range(3))

    mirror.run("reset", "t", "--since", "-1h", "--execute")
    mirror.wait_until_caught_up("t")
    assert records(target, "t") == records(source, "t")[1:]


def test_a_corrupt_batch_is_fetched_again_and_never_stored(proxied, target):
    source = proxied.broker
    produce(source, create_topic(source, "t"), ["first"])
    produce(source, "t", ["original"])
    replace_in_fetches(proxied, b"original", b"modified")
    mirror = Mirror(target).create(proxied.proxy, "t")
    assert "corrupt batch at offset 1" in mirror.wait_for_state("t", "retrying")["cause"]
    assert values(target, "t") == ["first"]
    replace_in_fetches(proxied, b"original", b"original")
    mirror.wait_until_caught_up()
    assert assert_same_records(source, target, "t") == 2
