"""A mirror copies records, topics and settings from Martlet, from librdkafka's mock cluster and from Kafka's recorded logs."""
import json
import types

import pytest
import recorded
from clients import CODECS
from confluent_kafka import Producer
from harness import until
from kafka_helpers import (
    QUICK_CLEANER, batches, create_compacted_topic, create_topic, day_ago, delete_records, offset_range, produce, producer, records,
    run, send, texts, topic_names, topic_settings, values, wait_for_offsets, write_keys, write_transaction)
from kafka_log_dirs_fixtures import SETTINGS as RECORDED_SETTINGS
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, proxied, source, target  # noqa: F401
from proxies import FETCH


def problem_of(status, subject):
    return next((problem for problem in status["problems"] if subject in problem["subject"]), None)


def test_records_keep_their_offsets_timestamps_headers_and_compression(source, target):
    for codec in CODECS:
        create_topic(source, codec, partitions=2)
        send(producer(source, compression_type=codec, linger_ms=100), codec, [f"{number} " * 50 for number in range(100)])
    create_topic(source, "append-time", message_timestamp_type="LogAppendTime")
    produce(source, "append-time", range(3))
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up(*CODECS, "append-time")
    for codec in CODECS:
        send(producer(source, compression_type=codec), codec, [None, "", "x" * 500], partition=1, timestamp=day_ago())
    mirror.wait_until_caught_up()
    for codec in CODECS:
        assert assert_same_records(source, target, codec) == 103
        copies = batches(target, codec)
        assert codec in {batch.codec for batch in copies}
        assert [batch.packed for batch in copies] == [batch.packed for batch in batches(source, codec)]
    assert assert_same_records(source, target, "append-time") == 3
    status = mirror.status()
    assert (status["lag_records"], status["problems"]) == (0, [])


def test_transactions_keep_their_outcomes_and_an_open_one_blocks_readers(source, target):
    create_topic(source, "t")
    write_transaction(source, "t", ["committed"], "commit")
    write_transaction(source, "t", ["aborted"], "abort")
    pending = write_transaction(source, "t", ["pending"], "open")
    produce(source, "t", ["plain"])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    assert assert_same_records(source, target, "t") == 4
    assert values(target, "t", "read_committed") == ["committed"]

    # Only the source decides the outcome.
    [start] = [record[1] for record in records(target, "t") if record[-1] == "pending"]
    assert run(target, "transaction", "abort", "--partition", "t:0", "--start", start, code=None).returncode != 0
    target.kill()
    target.start()
    pending.commit_transaction(60)
    until(lambda: values(target, "t", "read_committed") == ["committed", "pending", "plain"], 60)
    mirror.wait_until_caught_up()
    assert_same_records(source, target, "t")


def test_trimmed_emptied_and_compacted_logs_keep_their_offsets_across_restarts(make_broker, target):
    source = make_broker(*SETTINGS, QUICK_CLEANER)
    for topic, start in ("trimmed", 15), ("emptied", "end"):
        create_topic(source, topic)
        for first in 0, 10, 20:
            send(producer(source, linger_ms=1000), topic, range(first, first + 10))
        delete_records(source, topic, start)
    create_compacted_topic(source, "compacted")
    write_keys(source, "compacted", ("a", 0), ("b", 1), ("a", 2), ("c", 3), ("c", 4), ("a", 5), ("last", 6))
    wait_for_offsets(source, "compacted", [1, 4, 5, 6])
    ranges = {"trimmed": (15, 30), "emptied": (30, 30), "compacted": (0, 7)}
    mirror = Mirror(target).create(source, ".*", "-c", "internal.segment.bytes=1000").wait_until_caught_up(*ranges)
    until(lambda: {topic: offset_range(target, topic) for topic in ranges} == ranges, 60)
    for stop in target.stop, target.kill:
        stop()
        target.start()
        for topic in ranges:
            assert_same_records(source, target, topic)
    for topic, (_, end) in ranges.items():
        assert produce(source, topic, ["new"]) == [end]
    mirror.wait_until_caught_up()
    for topic, (_, end) in ranges.items():
        assert records(target, topic)[-1][1] == end
    run(target, "cluster", "health")
    assert "ERROR" not in target.log.read_text()


def test_logs_written_by_apache_kafka_are_copied(make_broker_on, target, tmp_path):
    (tmp_path / "kafka").mkdir()
    source = make_broker_on(recorded.unpack("data-clean", tmp_path / "kafka"), *RECORDED_SETTINGS)
    partitions = json.loads((recorded.DIRECTORY / "expected-offsets.json").read_text())["partitions"].values()
    topics = {entry["topic"] for entry in partitions if not entry["topic"].startswith("__")}
    # The coordinator aborts the recorded open transaction, which has timed out.
    until(lambda: offset_range(source, "txn")[1] > 40 and offset_range(source, "txn", 1)[1] > 40, 60)
    mirror = Mirror(target).create(source, ".*", "-c", "retention.ms=-1", "-c", "min.compaction.lag.ms=9000000000000",
                                   "-c", "max.compaction.lag.ms=9223372036854775807")
    mirror.wait_until_caught_up(*topics)
    assert {row["topic"] for row in mirror.status()["partitions"]} == topics
    until(lambda: [offset_range(target, "delrec", index) for index in (0, 1)] == [(37, 60), (60, 60)], 60)
    target.stop()
    target.start()
    assert sum(assert_same_records(source, target, topic) for topic in sorted(topics)) > 1500
    mirror.wait_until_caught_up()
    assert "missing" not in target.log.read_text()


def test_librdkafkas_mock_cluster_is_copied_although_its_settings_are_unreadable(target):
    client = Producer({"test.mock.num.brokers": 3, "enable.idempotence": True, "compression.type": "lz4", "log_level": 0})
    metadata = client.list_topics("t", timeout=60)
    mock = types.SimpleNamespace(address=",".join(f"{broker.host}:{broker.port}" for broker in metadata.brokers.values()))
    partitions = metadata.topics["t"].partitions
    for partition in partitions:
        send(client, "t", range(50), partition)
    mirror = Mirror(target).create(mock, "t").wait_until_caught_up("t")
    for partition in partitions:
        send(client, "t", range(50, 60), partition)
    mirror.wait_until_caught_up()
    assert assert_same_records(mock, target, "t") == 60 * len(partitions)
    keep_everything = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
    assert keep_everything.items() <= topic_settings(target, "t").items()
    mirror.wait_for(lambda status: any("settings" in problem["cause"] for problem in status["problems"]), "a warning")


def test_new_topics_partitions_and_settings_follow(make_broker, target):
    source = make_broker(*SETTINGS, "log.retention.ms=-1")
    create_topic(source, "pay-1", max_message_bytes=2_000_000, min_compaction_lag_ms=1000)
    mirror = Mirror(target).create(source, "pay.*|_schemas|__.*", "-c", "min.compaction.lag.ms=5000").wait_until_caught_up("pay-1")
    expected = {"retention.ms": "-1", "max.message.bytes": "2000000", "min.compaction.lag.ms": "5000"}
    assert expected.items() <= topic_settings(target, "pay-1").items()

    for topic in "repay", "__private", "_schemas", "pay-2":
        create_topic(source, topic)
    run(source, "topic", "add-partitions", "pay-1", "--partitions", 3)
    run(source, "topic", "set", "pay-1", "max.message.bytes=3000000", "min.compaction.lag.ms=9000")
    produce(source, "pay-1", range(5), partition=2)
    mirror.wait_for_state("pay-1", "copying", partition=2)
    mirror.wait_until_caught_up("pay-1", "pay-2", "_schemas")
    assert assert_same_records(source, target, "pay-1") == 5
    until(lambda: (expected | {"max.message.bytes": "3000000"}).items() <= topic_settings(target, "pay-1").items(), 60)
    assert not {"repay", "__private"} & topic_names(target)


def test_settings_that_could_delete_records_are_held_until_accepted(source, target):
    create_topic(source, "t", retention_ms=-1)
    produce(source, "t", range(10))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    delete_records(source, "t", "end")
    run(source, "topic", "set", "t", "retention.ms=3600000", "cleanup.policy=compact")
    mirror.wait_for(lambda status: "retention.ms" in str(status["problems"]) and "--accept-settings" in str(status["problems"]))
    assert {"retention.ms": "-1", "cleanup.policy": "delete"}.items() <= topic_settings(target, "t").items()
    mirror.run("resume", "--accept-settings")
    assert {"retention.ms": "3600000", "cleanup.policy": "compact"}.items() <= topic_settings(target, "t").items()
    assert values(target, "t") == texts(range(10))
    assert mirror.status()["problems"] == []


def test_queues_and_existing_topics_are_skipped_and_reported(source, target):
    run(source, "queue", "create", "jobs")
    for cluster, value in (source, "theirs"), (target, "ours"):
        produce(cluster, create_topic(cluster, "existing"), [value])
    create_topic(source, "t")
    mirror = Mirror(target).create(source, ".*")
    mirror.wait_for_state("t", "copying")
    assert "queue" in mirror.wait_for(lambda status: problem_of(status, "queue.jobs"))["cause"]
    assert "--adopt" in mirror.wait_for(lambda status: problem_of(status, "existing"))["remedy"]
    assert "queue.jobs" not in topic_names(target)
    produce(target, "existing", ["still ours"])
    assert values(target, "existing") == ["ours", "still ours"]


def test_a_deleted_copy_is_copied_again(source, target):
    produce(source, create_topic(source, "t"), range(3))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    run(target, "topic", "delete", "t", "-y")
    produce(source, "t", ["more"])
    mirror.wait_until_caught_up("t")
    assert assert_same_records(source, target, "t") == 4


def test_since_begins_at_the_first_record_that_is_recent_enough(source, target):
    for topic in "mixed", "old":
        produce(source, create_topic(source, topic), range(10), timestamp=day_ago())
    produce(source, "mixed", range(10, 15))
    Mirror(target).create(source, ".*", "--since", "-1h").wait_until_caught_up("mixed", "old")
    until(lambda: [offset_range(target, topic) for topic in ("mixed", "old")] == [(10, 15), (10, 10)], 60)
    assert records(target, "mixed") == records(source, "mixed")[10:]


def test_a_throttle_holds_the_copy_back_until_it_is_raised(source, target):
    create_topic(source, "t")
    send(producer(source, batch_num_messages=1), "t", ["x" * 10_000] * 200)
    # At this rate, the copy would take over half an hour.
    mirror = Mirror(target).create(source, "t", "--throttle", "1K")
    [partition] = mirror.wait_for(lambda status: [row for row in status["partitions"] if row["end_offset"]])
    assert partition["end_offset"] + partition["lag_records"] == partition["source_end_offset"] == 200
    mirror.run("status", "--wait", "1s", code=1)
    mirror.run("resume", "--throttle", "100M")
    mirror.wait_until_caught_up()
    assert assert_same_records(source, target, "t") == 200


def test_the_source_is_only_read(proxied, target):
    source, keys = proxied.broker, set()
    proxied.proxy.on_request = lambda request: keys.add(request.key) or True
    for topic in "kept", "deleted":
        produce(source, create_topic(source, topic), range(3))
    mirror = Mirror(target).create(proxied.proxy, "kept|deleted|absent").wait_until_caught_up("kept", "deleted")
    run(source, "topic", "delete", "deleted", "-y")
    assert "deleted" in mirror.wait_for_state("deleted", "source-changed")["cause"]
    mirror.run("promote", "--force", "--execute")
    assert {topic for topic in topic_names(source) if not topic.startswith("__")} == {"kept"}
    # Fetch, ListOffsets, Metadata, ApiVersions, DescribeConfigs and DescribeCluster.
    assert FETCH in keys and keys <= {FETCH, 2, 3, 18, 32, 60}
    assert values(target, "deleted") == texts(range(3))


@pytest.mark.parametrize("old, new", [("compact", "delete"), ("delete", "compact")])
def test_a_copy_keeps_the_records_that_a_held_policy_keeps_at_the_source(source, make_broker, old, new):
    target = make_broker(*SETTINGS, QUICK_CLEANER, "log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0")
    for topic in "held", "unchanged":
        create_topic(source, topic, cleanup_policy=old, retention_ms=3_600_000)
    mirror = Mirror(target).create(source, ".*", "-c", "segment.ms=1", "-c", "min.cleanable.dirty.ratio=0")
    mirror.wait_until_caught_up("held", "unchanged")
    run(source, "topic", "set", "held", f"cleanup.policy={new}", *(["retention.ms=-1"] if new == "delete" else []))
    mirror.wait_for(lambda status: "--accept-settings" in str(status["problems"]))
    for topic in "held", "unchanged":
        for value in range(3):
            produce(source, topic, [value], key="same", timestamp=day_ago() + value * 1000)
            mirror.wait_until_caught_up(topic)
    until(lambda: "0" not in values(target, "unchanged"))
    assert values(target, "held") == texts(range(3))
