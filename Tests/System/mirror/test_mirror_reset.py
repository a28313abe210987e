"""`mirror reset` copies a topic again, deletes no record that only the copy has, and leaves the other topics alone."""
import threading

from harness import until
from kafka_helpers import (
    QUICK_CLEANER, create_compacted_topic, create_topic, day_ago, delete_records, produce, run, texts, values, wait_for_offsets,
    write_keys)
from mirror_fixtures import SETTINGS, Mirror, proxied, source, target  # noqa: F401
from proxies import FETCH


def test_a_topic_that_is_reset_during_a_fetch_is_copied_again(proxied, make_broker):
    source, target = proxied.broker, make_broker(*SETTINGS, "martlet.threads=1")
    for topic in "reset", "other":
        create_topic(source, topic)
    mirror = Mirror(target).create(proxied.proxy, ".*").wait_until_caught_up("reset", "other")
    is_held, is_released = threading.Event(), threading.Event()

    def hold(request, frame):
        if request.key == FETCH:
            is_held.set()
            is_released.wait()
        return frame

    proxied.proxy.on_response = hold
    assert is_held.wait(60)
    mirror.run("reset", "reset", "--discard", "--execute")
    until(lambda: any(row["source_end_offset"] is not None for row in mirror.partitions("reset")))
    is_released.set()
    for count in range(1, 3):
        produce(source, "reset", ["record"])
        until(lambda: values(target, "reset") == ["record"] * count, 60)


def test_records_that_the_source_has_deleted_need_save_or_discard(source, target):
    produce(source, create_topic(source, "t"), range(10))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    delete_records(source, "t", 8)
    assert "the source has deleted its oldest records" in mirror.run("reset", "t", "--execute", code=1)
    assert values(target, "t") == texts(range(10))
    mirror.run("reset", "t", "--discard", "--execute")
    mirror.wait_until_caught_up("t").run("reset", "t", "--execute")
    mirror.wait_until_caught_up("t")
    assert values(target, "t") == ["8", "9"]


def test_a_stopped_copy_needs_save_or_discard_because_the_source_may_have_lost_its_records(make_broker, target):
    source = make_broker(*SETTINGS, QUICK_CLEANER)
    write_keys(source, create_compacted_topic(source, "t", delete_retention_ms=1), ("a", 0))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("pause")
    write_keys(source, "t", ("b", 1), ("b", 2), ("last", 3))
    wait_for_offsets(source, "t", [0, 2, 3])
    mirror.run("resume")
    stopped = mirror.wait_for_state("t", "stale")
    assert "not compared with the source" in mirror.run("reset", "t", "--execute", code=1)
    assert "--save" in stopped["remedy"]
    assert values(target, "t") == ["0"]


def test_records_that_the_source_may_have_compacted_by_mistake_need_save_or_discard(source, target):
    produce(source, create_topic(source, "t"), range(10))
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    run(source, "topic", "set", "t", "cleanup.policy=compact")
    assert "compaction settings" in mirror.run("reset", "t", "--execute", code=1)
    mirror.wait_for(lambda status: "cleanup.policy" in str(status))
    run(source, "topic", "set", "t", "cleanup.policy=delete")
    mirror.wait_for(lambda status: "cleanup.policy" not in str(status))
    assert "compaction settings" in mirror.run("reset", "t", "--execute", code=1)


def test_a_copy_that_keeps_the_history_of_a_compacted_topic_needs_save_or_discard(source, target):
    produce(source, create_topic(source, "t", cleanup_policy="compact"), range(10))
    mirror = Mirror(target).create(source, "t", "-c", "cleanup.policy=delete").wait_until_caught_up("t")
    assert "compaction settings" in mirror.run("reset", "t", "--execute", code=1)


def test_a_promotion_names_the_topics_that_a_start_time_has_shortened(source, target):
    produce(source, create_topic(source, "logs"), ["old"], timestamp=day_ago())
    produce(source, create_topic(source, "orders"), ["new"])
    mirror = Mirror(target).create(source, ".*", "--since", "-1h").wait_until_caught_up("logs", "orders")
    assert "left out the older records of logs\"" in mirror.run("promote", "-o", "json")


def test_the_time_of_a_reset_applies_only_to_that_reset(source, target):
    for topic in "logs", "orders":
        produce(source, create_topic(source, topic), ["old"], timestamp=day_ago())
        produce(source, topic, ["new"])
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up("logs", "orders")

    def copy_again(topic, *options):
        mirror.run("reset", topic, *options, "--execute")
        mirror.wait_until_caught_up(topic)
        return values(target, topic)

    assert copy_again("logs", "--since", "-1h") == ["new"]
    assert copy_again("orders") == ["old", "new"]
    assert copy_again("logs") == ["old", "new"]


def test_the_time_of_a_mirror_does_not_apply_to_compacted_topics(source, target):
    produce(source, create_topic(source, "state", cleanup_policy="compact"), ["current"], timestamp=day_ago())
    Mirror(target).create(source, "state", "--since", "-1h").wait_until_caught_up("state")
    assert values(target, "state") == ["current"]
