"""Planned and forced promotion, interrupted promotion, failback, and chains of mirrors."""
import concurrent.futures
import itertools
import json
import subprocess
import threading

import pytest
from harness import BINARY, until
from kafka_helpers import (
    batches, create_topic, offset_range, produce, producer, run, send, topic_settings, values, write_transaction)
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, promotion_step, proxied, source, target  # noqa: F401

CLUSTER_ID = "cluster.id=5L6g3nShT-eMCtK--X86sw"


def in_parallel(function, items):
    """A planned promotion waits five seconds, so tests run several at once."""
    with concurrent.futures.ThreadPoolExecutor(len(items)) as pool:
        return list(pool.map(function, items))


def test_a_planned_promotion_is_refused_while_it_could_lose_records(source, target):
    topics = ["busy", "open", "delayed", "behind"]
    for topic in topics:
        produce(source, create_topic(source, topic), ["first"])
    pending = write_transaction(source, "open", ["pending"], "open")
    run(source, "produce", "delayed", "--delay", "30d", input="later\n")
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up(*topics)
    mirror.run("pause", "behind")
    produce(source, "behind", ["second"])
    is_done = threading.Event()

    def write():
        client = producer(source)
        while not is_done.wait(0.2):
            send(client, "busy", ["more"])

    writer = threading.Thread(target=write)
    writer.start()
    try:
        refusals = in_parallel(lambda topic: mirror.run("promote", topic, "--execute", code=1), topics)
    finally:
        is_done.set()
        writer.join()
    for refusal, cause in zip(refusals, ["producers", "transaction is open", "1 delayed record", "1 offset behind"]):
        assert cause in refusal
    assert [mirror.partitions(topic)[0]["state"] for topic in topics] == ["copying", "copying", "copying", "paused"]

    pending.commit_transaction(60)
    run(source, "scheduled", "cancel", "delayed", "--all", "-y")
    mirror.run("resume")
    mirror.wait_until_caught_up()
    mirror.run("promote", "--execute")
    assert sorted(mirror.status()["promoted"]) == sorted(topics)
    for topic in topics:
        assert_same_records(source, target, topic)


def test_producers_made_before_and_after_a_promotion_lose_nothing(source, target):
    # Both clusters assign the same producer IDs, so unmasked IDs would make the new records look like duplicates.
    create_topic(source, "t")
    for number in range(3):
        produce(source, "t", [f"source {number}"])
    early = producer(target)
    send(early, create_topic(target, "local"), ["x"])
    assert batches(target, "local")[0].producer in {batch.producer for batch in batches(source, "t")}
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    mirror.run("promote", "t")
    assert mirror.status()["promoted"] == []
    mirror.run("promote", "t", "--execute")

    assert send(early, "t", ["early"]) == [3]
    assert produce(target, "t", ["late"]) == [4]
    assert values(target, "t") == ["source 0", "source 1", "source 2", "early", "late"]

    # The mirror does not copy the promoted topic again, and the status warns that the source is still being written to.
    produce(source, "t", ["forgotten"])
    mirror.wait_for(lambda status: "never copied" in str(status["problems"]), "a warning")
    mirror.run("delete", "-y")
    assert offset_range(target, "t") == (0, 5)


def test_a_forced_promotion_aborts_open_transactions(source, target):
    create_topic(source, "t")
    write_transaction(source, "t", ["committed"], "commit")
    write_transaction(source, "t", ["undecided"], "open")
    produce(source, "t", ["plain"])
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    source.kill()
    mirror.run("promote", "--force", "--execute")
    write_transaction(target, "t", ["local"], "commit")
    until(lambda: values(target, "t", "read_committed") == ["committed", "plain", "local"], 60)


@pytest.mark.parametrize("options, steps", [
    ([], ["promoting", "finishing", "promoted"]), (["--force"], ["promoting", "finishing", "aborting", "promoted"])])
def test_a_promotion_that_is_killed_at_any_step_can_be_repeated(source, proxied, options, steps):
    target, commands = proxied.broker, {}
    topics = [f"before-{step}" for step in steps]
    for topic in topics:
        produce(source, create_topic(source, topic), ["first"])
        write_transaction(source, topic, ["second"], "open" if options else "abort")
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up(*topics)

    def kill_at_step(request):
        if request.client_id != f"before-{promotion_step(request)}":
            return True
        commands[request.client_id].kill()
        return False

    proxied.proxy.on_request = kill_at_step
    for topic in topics:
        commands[topic] = subprocess.Popen(
            [BINARY, "mirror", "promote", mirror.name, topic, *options, "--execute", "-b", proxied.proxy.address,
             "--client-id", topic], stdin=subprocess.DEVNULL)
    assert [command.wait(120) for command in commands.values()] == [-9] * len(topics)
    assert [mirror.partitions(topic)[0]["state"] for topic in topics] == ["copying", "promoting", *["finishing"] * (len(steps) - 2)]
    for topic in topics:
        assert "promote" in run(target, "produce", topic, input="refused\n", code=1)

    mirror.run("promote", *options, "--execute")
    for topic in topics:
        assert produce(target, topic, ["local"]) == [3]
        assert values(target, topic, "read_committed") == ["first", "local"]


def test_a_record_written_during_a_promotion_returns_the_topic_to_copying(source, proxied):
    produce(source, create_topic(source, "t"), ["first"])
    mirror = Mirror(proxied.proxy).create(source, "t").wait_until_caught_up("t")
    proxied.proxy.on_request = lambda request: promotion_step(request) != "promoting" or produce(source, "t", ["late"])
    assert "still being written to" in mirror.run("promote", "--execute", code=1)
    mirror.wait_until_caught_up()
    assert values(proxied.broker, "t") == ["first", "late"]


def test_failback_after_a_planned_promotion_copies_only_new_records(source, target):
    original = producer(source)
    send(original, create_topic(source, "t"), ["a1"])
    write_transaction(source, "t", ["aborted"], "abort")
    Mirror(target).create(source, "t").wait_until_caught_up("t").run("promote", "--execute")
    produce(target, "t", ["b1"])
    write_transaction(target, "t", ["b2"], "commit")
    before = batches(source, "t")

    back = Mirror(source).create(target, "t", "--adopt").wait_until_caught_up("t")
    assert batches(source, "t")[:len(before)] == before
    assert assert_same_records(target, source, "t") == 4
    back.run("promote", "--execute")
    produce(source, "t", ["a2"])
    send(original, "t", ["a3"])
    assert values(source, "t", "read_committed") == ["a1", "b1", "b2", "a2", "a3"]


def test_an_adopted_topic_gets_the_settings_that_override_the_sources(source, target):
    create_topic(source, "t", retention_ms=7_200_000, max_message_bytes=5000)
    create_topic(target, "t", retention_ms=3_600_000)
    mirror = Mirror(target).create(source, "t", "--adopt", "-c", "retention.ms=-1", "-c", "retention.bytes=1000")
    until(lambda: topic_settings(target, "t")["max.message.bytes"] == "5000")
    assert topic_settings(target, "t")["retention.ms"] == "-1"
    # An override that could delete records is held like the source's settings.
    assert topic_settings(target, "t")["retention.bytes"] == "-1"
    mirror.wait_for(lambda status: "retention.bytes=1000" in str(status["problems"]))


def test_failback_after_a_forced_promotion_saves_the_uncopied_tail(source, target, tmp_path):
    for topic in "split", "whole":
        produce(source, create_topic(source, topic), ["shared"])
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up("split", "whole")
    mirror.run("pause")
    produce(source, "split", ["tail 1", "tail 2"])
    mirror.run("promote", "--force", "--execute")
    for topic, number in itertools.product(["split", "whole"], range(3)):
        produce(target, topic, [number])

    back = Mirror(source).create(target, ".*", "--adopt")
    back.wait_for_state("split", "diverged")
    back.wait_until_caught_up("whole")
    assert values(source, "split") == ["shared", "tail 1", "tail 2"]
    saved = tmp_path / "tail.jsonl"
    back.run("reset", "split", "--save", saved, "--execute")
    lines = [json.loads(line) for line in saved.read_text().splitlines()]
    assert [line["value"] for line in lines if "value" in line] == ["shared", "tail 1", "tail 2"]
    back.wait_until_caught_up("split")
    for topic in "split", "whole":
        assert assert_same_records(target, source, topic) == 4


def test_a_chain_of_mirrors_keeps_records_and_tells_all_producers_apart(source, target, make_broker):
    last = make_broker(*SETTINGS)
    produce(source, create_topic(source, "t"), ["a"])
    pending = write_transaction(source, "t", ["aborted"], "open")
    first = Mirror(target).create(source, "t").wait_until_caught_up("t")
    second = Mirror(last).create(target, "t").wait_until_caught_up("t")
    pending.abort_transaction(60)
    until(lambda: offset_range(last, "t") == (0, 3), 60)
    assert assert_same_records(source, last, "t") == 2

    first.run("promote", "--force", "--execute")
    produce(target, "t", ["b"])
    second.wait_until_caught_up().run("promote", "--force", "--execute")
    produce(last, "t", ["c"])
    assert values(last, "t", "read_committed") == ["a", "b", "c"]
    assert len({batch.producer for batch in batches(last, "t")}) == 4


def test_failback_to_an_empty_cluster_with_the_former_cluster_id_loses_no_new_writes(make_broker, target):
    original = make_broker(*SETTINGS, CLUSTER_ID)
    produce(original, create_topic(original, "t"), ["a"])
    Mirror(target).create(original, "t").wait_until_caught_up("t").run("promote", "--force", "--execute")
    original.kill()
    produce(target, "t", ["b"])

    rebuilt = make_broker(*SETTINGS, CLUSTER_ID)
    Mirror(rebuilt).create(target, "t").wait_until_caught_up("t").run("promote", "--force", "--execute")
    assert produce(rebuilt, "t", ["new"]) == [2]
    assert batches(rebuilt, "t")[-1].producer == batches(original, "t")[0].producer
    assert values(rebuilt, "t") == ["a", "b", "new"]


def test_a_group_pattern_that_finds_no_group_is_a_warning(source, target):
    produce(source, create_topic(source, "t"), ["record"])
    mirror = Mirror(target).create(source, "t", "--groups", ".*").wait_until_caught_up("t")
    mirror.wait_for(lambda status: "lists no group" in str(status["problems"]))
    assert "warning: the source lists no group" in mirror.run("promote", "--execute")


def test_a_planned_promotion_copies_settings_that_have_just_changed(source, make_broker):
    target = make_broker(*SETTINGS, "martlet.mirror.topics.interval.ms=600000")
    create_topic(source, "longer", retention_ms=3_600_000)
    create_topic(source, "uncompacted", cleanup_policy="compact")
    mirror = Mirror(target).create(source, ".*").wait_until_caught_up("longer", "uncompacted")
    run(source, "topic", "set", "longer", "retention.ms=-1")
    run(source, "topic", "set", "uncompacted", "cleanup.policy=delete", "retention.ms=-1")

    _, refused = in_parallel(lambda topic: mirror.run("promote", topic, "--execute", code=None), ["longer", "uncompacted"])
    assert topic_settings(target, "longer")["retention.ms"] == "-1"
    assert mirror.status()["promoted"] == ["longer"] and "--accept-settings" in refused.stderr
    assert "cleanup.policy is not applied" in mirror.run("promote", "--force", "--execute")
