"""Mirrored topics with tiered storage, local compaction, a small memory budget and a full disk."""
from bucket_fixtures import key, make_tiered, store, wait_until_offloaded  # noqa: F401
from disk_faults import FaultyDisk
from harness import until
from kafka_helpers import (
    QUICK_CLEANER, create_topic, delete_records, offset_range, produce, producer, send, values, wait_for_offsets, write_keys,
    write_transaction)
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, source  # noqa: F401


def test_a_tiered_copy_continues_after_its_local_segments_are_deleted(source, make_tiered, store):
    target = make_tiered(store, *SETTINGS)
    create_topic(source, "t")
    create_topic(source, "compacted", cleanup_policy="compact")
    send(producer(source, batch_num_messages=10), "t", ["x" * 200] * 300)
    write_transaction(source, "t", ["aborted"], "abort")
    delete_records(source, "t", 25)
    mirror = Mirror(target).create(
        source, ".*", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1", "-c", "internal.segment.bytes=30000")
    mirror.wait_until_caught_up("t", "compacted")
    wait_until_offloaded(target, "t")
    target.kill()
    target.start()
    produce(source, "t", ["more"])
    mirror.wait_until_caught_up()
    until(lambda: offset_range(target, "t") == (25, 303), 60)
    assert assert_same_records(source, target, "t") == 277
    mirror.run("promote", "--force", "--execute")
    assert produce(target, "t", ["local"]) == [303]


def test_a_copy_that_is_compacted_locally_still_matches_its_source(source, make_broker):
    target = make_broker(*SETTINGS, QUICK_CLEANER)
    create_topic(source, "t", cleanup_policy="compact")
    mirror = Mirror(target).create(source, "t", "-c", "segment.ms=1", "-c", "min.cleanable.dirty.ratio=0")
    for pair in ("a", 0), ("a", 1), ("a", 2), ("last", 3):
        write_keys(source, "t", pair)
        mirror.wait_until_caught_up("t")
    wait_for_offsets(target, "t", [2, 3])
    target.stop()
    target.start()
    write_keys(source, "t", ("b", 4))
    mirror.wait_until_caught_up()
    assert values(target, "t") == ["2", "3", "4"]


def test_batches_larger_than_the_memory_budget_are_copied(source, make_broker):
    target = make_broker(*SETTINGS, "martlet.memory.budget.bytes=1000000")
    create_topic(source, "t", partitions=4, max_message_bytes=5_000_000)
    client = producer(source, message_max_bytes=5_000_000)
    for partition in range(4):
        send(client, "t", ["x" * 2_000_000, *["y" * 1000] * 100], partition)
    Mirror(target).create(source, "t").wait_until_caught_up("t")
    assert assert_same_records(source, target, "t") == 404


def test_a_full_disk_is_reported_and_copying_resumes_by_itself(source, make_broker_on, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path / "full")
    target = make_broker_on(tmp_path / "full", *SETTINGS, "martlet.disk.reserve.bytes=0", environment=disk.environment)
    produce(source, create_topic(source, "t"), ["first"])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    disk.only("t-0")
    disk.space = 15_000
    send(producer(source, batch_num_messages=1), "t", ["x" * 10_000] * 5)
    assert "the disk is full" in mirror.wait_for_state("t", "retrying")["cause"]
    disk.space = -1
    mirror.wait_until_caught_up()
    target.kill()
    target.start()
    assert assert_same_records(source, target, "t") == 6
