"""The output, refusals and exit codes of `martlet mirror`, and what other commands say about mirrored topics."""
import concurrent.futures
import json
import subprocess

import access_fixtures
import pytest
from access_fixtures import auth_broker  # noqa: F401
from confluent_kafka import Consumer
from harness import BINARY, until
from kafka_helpers import begin_transaction, create_topic, produce, run, send, topic_names, topic_settings, values
from mirror_fixtures import SETTINGS, Mirror, shared_source, shared_target  # noqa: F401


@pytest.fixture
def source(shared_source):
    return shared_source


@pytest.fixture
def target(shared_target):
    return shared_target


def mirrored(source, target, topic, *options, partitions=1):
    """Returns a mirror that has copied a new topic with two records."""
    produce(source, create_topic(source, topic, partitions), ["a", "b"])
    return Mirror(target).create(source, topic, *options).wait_until_caught_up()


def document(mirror, verb, *args):
    return json.loads(mirror.run(verb, *args, "--json"))


def rows(text):
    return [line.split() for line in text.splitlines()]


def listed(target):
    return {row["mirror"]: row for row in json.loads(run(target, "mirror", "list", "--json"))}


@pytest.mark.parametrize("line, message", [
    ("create", "NAME is missing"), ("create m --from 127.0.0.1:1", "--topics is missing"),
    ("create ../m --topics t", "1 to 64 letters"), ("create m --topics (", "expected a regular expression"),
    ("create m --topics t --groups [", "--groups ["), ("create m --topics t --from 127.0.0.1:port", "--from"),
    ("create m --topics t --since soon", "expected a time"), ("create m --topics t --throttle 0", "bytes per second"),
    ("create m --topics t --replicas 0", "expected a number"), ("create m --topics t -c retention.ms", "KEY=VALUE"),
    ("status m --wait 5", "expected a duration"), ("reset m", "TOPIC is missing"), ("delete m t", "unexpected argument"),
    ("reset m t --save f --discard", "cannot be combined"), ("promote m -o yaml", "expected table or json"),
])
def test_usage_errors(target, line, message):
    assert message in run(target, "mirror", *line.split(), code=2)


def test_unknown_mirrors_and_topics_exit_with_3(source, target):
    for line in ["status", "status --wait 1s", "pause", "resume", "resume --adopt", "promote -y", "reset t -y", "delete -y"]:
        assert "mirror 'absent' does not exist" in Mirror(target, "absent").run(*line.split(), code=3)
    mirror = mirrored(source, target, "known")
    for line in ["status", "status --wait 1s", "pause", "resume", "promote -y", "reset -y"]:
        assert "has no topic 'other'" in mirror.run(*line.split(), "known", "other", code=3)
    assert mirror.status()["state"] == "copying"


def test_create_prints_the_copied_and_the_skipped_topics(source, target):
    for topic in "new-a", "new-taken":
        create_topic(source, topic, 3)
    create_topic(source, "new-queue", martlet_queue="true")
    create_topic(target, "new-taken")
    mirror = Mirror(target)
    options = ["--from", source.address, "--topics", "new-.*", "-c", "retention.ms=1d", "--throttle", "10M"]
    result = mirror.run("create", *options, code=None)
    assert (result.returncode, rows(result.stdout)) == (0, [["TOPIC", "PARTITIONS", "STATE"], ["new-a", "3", "copying"]])
    assert "new-queue: not copied, because it is a queue" in result.stderr
    assert f"martlet mirror resume {mirror.name} --adopt" in result.stderr
    assert topic_settings(target, "new-a")["retention.ms"] == "86400000"
    repeated = document(mirror, "create", *options)
    assert repeated["topics"] == [{"topic": "new-a", "partitions": 3, "state": "copying"}]
    assert {problem["subject"] for problem in repeated["skipped"]} == {"topic new-queue", "topic new-taken"}
    assert "other options already exists" in mirror.run("create", *options, "--since", "-1d", code=1)
    mirror.wait_until_caught_up()
    row = listed(target)[mirror.name]
    assert (row["state"], row["topic_count"], row["lag_records"], row["definition"]["from"]) == ("copying", 1, 0, source.address)
    completion = [BINARY, "completion", "--words", "--", "-b", target.address, "mirror", "status", "mirror-"]
    assert mirror.name in subprocess.run(completion, capture_output=True, text=True).stdout.split()


def test_create_removes_a_mirror_that_cannot_work(source, target):
    create_topic(target, "own")
    port = target.address.split(":")[1]
    for options, message in [
        (["--topics", "t"], "set martlet.mirror.dir"),
        (["--topics", "none", "--from", target.address], "the source is this cluster"),
        (["--topics", "own", "--from", f"localhost:{port}", "--adopt"], "the source is this cluster"),
    ]:
        output = Mirror(target, "broken").run("create", *options, code=1)
        assert "was not created" in output and message in output
        assert "broken" not in listed(target)
    result = Mirror(target).run("create", "--from", source.address, "--topics", "typo", code=None)
    assert result.returncode == 0 and "matches 'typo' yet" in result.stderr


def test_adoption_refuses_open_transactions_and_delayed_records(source, target):
    for topic in "adopt-clean", "adopt-delayed", "adopt-open", "adopt-wide":
        create_topic(source, topic)
        create_topic(target, topic, 2 if topic == "adopt-wide" else 1)
    run(target, "produce", "adopt-delayed", "--delay", "1h", input="later\n")
    transaction = begin_transaction(target)
    send(transaction, "adopt-open", ["pending"])
    mirror = Mirror(target)
    output = mirror.run("create", "--from", source.address, "--topics", "adopt-.*", "--adopt", code=1)
    assert ["adopt-clean", "1", "adopted"] in rows(output)
    for cause in "1 pending delayed record", "a transaction is open", "more partitions here":
        assert cause in output
    assert {row["topic"] for row in mirror.status()["partitions"]} == {"adopt-clean"}
    run(target, "scheduled", "cancel", "adopt-delayed", "--all", "-y")
    mirror.run("resume", "adopt-delayed", "--adopt")
    assert "a transaction is open" in mirror.run("resume", "--adopt", code=1)
    assert {row["topic"] for row in mirror.status()["partitions"]} == {"adopt-clean", "adopt-delayed"}


def test_status_has_a_row_per_topic_and_lists_partitions_on_request(source, target):
    mirror = mirrored(source, target, "wide", partitions=20)
    text = mirror.run("status")
    assert text.startswith(f"mirror {mirror.name}  state copying  lag 0 records") and len(text.splitlines()) == 5
    assert [row[:4] for row in rows(mirror.run("status", "--no-headers"))] == [["wide", "20", "copying", "0"]]
    assert len(rows(mirror.run("status", "wide", "--no-headers"))) == 20
    status = mirror.status()
    assert status.keys() >= {"mirror", "state", "lag_records", "lag_seconds", "partitions", "groups", "promoted", "problems"}
    first = status["partitions"][0]
    assert first.pop("lag_seconds") >= 0
    assert first == {"topic": "wide", "partition": 0, "state": "copying", "leader": 1, "end_offset": 2, "source_end_offset": 2,
                     "lag_records": 0, "cause": None, "remedy": None}


def test_pause_resume_and_waiting_for_a_paused_topic(source, target):
    create_topic(source, "pause-b")
    produce(source, create_topic(source, "pause-a"), ["a"])
    mirror = Mirror(target).create(source, "pause-.*", "--throttle", "1M").wait_until_caught_up()

    def states():
        status = mirror.status()
        return [row["state"] for row in status["partitions"]], status["definition"]["paused"]
    mirror.run("pause", "pause-a")
    assert states() == (["paused", "copying"], False)
    produce(source, "pause-a", ["b"])
    assert f"martlet mirror resume {mirror.name} pause-a" in mirror.run("status", "--wait", "0", code=1)
    mirror.run("status", "pause-b", "--wait", "60s")
    mirror.run("pause")
    assert states() == (["paused", "paused"], True) and listed(target)[mirror.name]["state"] == "paused"
    mirror.run("resume", "pause-a", "--throttle", "none")
    assert states() == (["copying", "paused"], True) and mirror.status()["definition"].get("throttle") is None
    mirror.run("resume")
    assert states() == (["copying", "copying"], False)
    mirror.wait_until_caught_up()
    assert values(target, "pause-a") == ["a", "b"]


def test_wait_includes_the_current_group_offsets_and_escapes_group_names(source, target):
    group = "red\x1b[31m\nmirror"
    mirror = mirrored(source, target, "read", "--groups", "(?s)red.*")
    for offset in 1, 2:
        run(source, "group", "reset", group, "read", "--to-offset", offset, "-y")
        text = mirror.run("status", "--wait", "60s")
        assert json.loads(run(target, "group", "reset", group, "--to-current", "--json"))["partitions"][0]["new"] == offset
    assert "\x1b" not in text and text.splitlines()[-1].startswith("red") and "copied" in text.splitlines()[-1]
    assert [(row["group"], row["state"]) for row in mirror.status()["groups"]] == [(group, "copied")]
    member = Consumer({"bootstrap.servers": target.address, "group.id": group, "enable.auto.commit": False})
    member.subscribe(["read"])
    until(lambda: member.poll(0.1) or member.assignment())
    result = mirror.run("status", "--wait", "60s", code=None)
    member.close()
    assert result.returncode == 0 and "blocked-by-local-members" in result.stderr and "\x1b" not in result.stderr


def test_other_commands_name_the_mirror(source, target):
    mirror = mirrored(source, target, "readonly")
    advice = f"martlet mirror promote {mirror.name} readonly"
    assert advice in run(target, "produce", "readonly", input="x\n", code=1)
    assert advice in run(target, "topic", "delete-records", "readonly", "--before", "end", code=1)
    assert advice in run(target, "topic", "describe", "readonly")
    assert f"mirror '{mirror.name}'" in run(target, "topic", "add-partitions", "readonly", "-p", 2, code=1)
    assert json.loads(run(target, "topic", "describe", "readonly", "--json"))[0]["mirror"] == mirror.name
    assert json.loads(run(source, "topic", "describe", "readonly", "--json"))[0]["mirror"] is None


def test_promote_previews_refuses_and_reports_aborted_transactions_before_delete(source, target):
    mirror = mirrored(source, target, "moving")
    assert "still has 1 topic (moving)" in mirror.run("delete", "-y", code=1)
    for options in [], ["--execute", "--dry-run"]:
        preview = document(mirror, "promote", *options)
        assert (preview["executed"], preview["topics"], preview["problems"]) == (False, ["moving"], [])
    transaction = begin_transaction(source)
    send(transaction, "moving", ["pending"])
    mirror.wait_until_caught_up()
    assert "a transaction is open at the source" in mirror.run("promote")
    refusal = mirror.run("promote", "--execute", "--timeout", "2s", code=1)
    assert "a transaction is open at the source" in refusal and "remedy: wait for it to end" in refusal
    assert mirror.status()["state"] == "copying"
    result = document(mirror, "promote", "--force", "--execute")
    assert result["executed"] and [(row["topic"], row["first_offset"]) for row in result["aborted_transactions"]] == [("moving", 2)]
    assert (mirror.status()["state"], mirror.status()["promoted"]) == ("promoted", ["moving"])
    assert document(mirror, "promote", "moving", "--execute")["topics"] == []
    assert "was promoted" in mirror.run("reset", "moving", "--execute", code=1)
    mirror.run("delete", code=2)
    mirror.run("delete", "-y", "--dry-run")
    assert mirror.name in listed(target)
    mirror.run("delete", "-y")
    assert mirror.name not in listed(target) and "moving" in topic_names(target)


def test_commands_explain_an_unreachable_source(make_broker, target):
    source = make_broker(*SETTINGS)
    mirror = mirrored(source, target, "lost")
    mirror.run("pause")
    produce(source, "lost", ["c", "d", "e"])
    mirror.wait_for(lambda status: status["lag_records"] == 3)
    source.kill()
    # Each of these waits for the broker to give up on the source.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        outputs = [
            pool.submit(mirror.run, "promote", "--force"), pool.submit(mirror.run, "status", "--wait", "0", code=1),
            pool.submit(mirror.run, "reset", "lost", "--discard", "--execute", code=1),
            pool.submit(Mirror(target, "late").run, "create", "--from", source.address, "--topics", "t", code=1)]
    for output in outputs:
        assert "cannot read the source" in output.result() and "remedy: check that the source is running" in output.result()
    assert "late" not in listed(target)
    for text in outputs[0].result(), mirror.run("promote", "--force", "--execute"):
        assert ["lost", "0", "2", "5", "3"] in [row[:5] for row in rows(text)]
        assert "may be lost: 3 offsets" in text and "a transaction may be split" in text
    assert values(target, "lost") == ["a", "b"]


def test_reset_deletes_nothing_until_the_records_are_safe(source, target, tmp_path):
    produce(source, create_topic(source, "replaced"), ["kept"])
    transaction = begin_transaction(source)
    send(transaction, "replaced", ["aborted"])
    transaction.abort_transaction(60)
    transaction.begin_transaction()
    send(transaction, "replaced", ["open"])
    produce(source, "replaced", ["behind"])
    mirror = Mirror(target).create(source, "replaced").wait_until_caught_up()
    run(source, "topic", "delete", "replaced", "-y")
    stopped = mirror.wait_for_state("replaced", "source-changed")
    assert stopped["cause"] in mirror.run("status") and stopped["remedy"] in mirror.run("status", "--wait", "1h", code=1)
    assert "may be the only copy" in mirror.run("reset", "replaced", "--discard", "--execute", code=1)
    produce(source, create_topic(source, "replaced"), ["new"])
    assert "add --save FILE" in mirror.run("reset", "replaced", "--execute", code=1)
    saved = tmp_path / "saved.jsonl"
    assert document(mirror, "reset", "replaced", "--save", saved)["executed"] is False and not saved.exists()
    saved.write_text("precious")
    assert "already exists" in mirror.run("reset", "replaced", "--save", saved, "--execute", code=1)
    assert saved.read_text() == "precious"
    saved.unlink()
    assert "absent" in mirror.run("reset", "replaced", "--save", tmp_path / "absent/saved.jsonl", "--execute", code=3)
    assert values(target, "replaced") == ["kept", "aborted", "open", "behind"]

    mirror.run("pause")
    result = mirror.run("reset", "replaced", "--save", saved, "--since", "-1h", "--execute", "--json", code=None)
    assert result.returncode == 0 and json.loads(result.stdout)["saved_records"] == 3, result
    assert "last 2 records may be uncommitted" in result.stderr and "the mirror is paused" in result.stderr
    mirror.run("resume")
    assert mirror.wait_until_caught_up().status()["definition"]["since_by_topic"]["replaced"] > 0
    assert values(target, "replaced") == ["new"]
    run(target, "topic", "import", create_topic(target, "recovered"), saved)
    assert values(target, "recovered") == ["kept", "open", "behind"]
    mirror.run("reset", "replaced", "--execute")
    assert len(mirror.partitions("replaced")) == 1


def test_a_missing_permission_is_named(source, auth_broker, tmp_path):
    def as_alice(*args, code):
        return access_fixtures.run(auth_broker.address, "alice", "mirror", *args, code=code)
    assert "--operation describe --cluster" in as_alice("list", code=4)
    auth_broker.admin("acl", "add", "--allow", "alice", "--operation", "describe", "--cluster")
    assert "--operation alter --cluster" in as_alice("create", "m", "--topics", "t", code=4)
    produce(source, create_topic(source, "guarded"), ["a"])
    auth_broker.admin("mirror", "create", "m", "--from", source.address, "--topics", "guarded")
    auth_broker.admin("mirror", "status", "m", "--wait", "30s")
    auth_broker.admin("acl", "add", "--allow", "alice", "--operation", "describe", "--topic", "guarded")
    saved = tmp_path / "saved.jsonl"
    assert "needs the read permission" in as_alice("reset", "m", "guarded", "--save", str(saved), "-y", code=4)
    assert not saved.exists()
    assert "--operation delete --topic guarded" in as_alice("reset", "m", "guarded", "-y", code=4)
