"""Queues on one node, with kcat, confluent-kafka and the CLI.

Covers expiry, length limits, single active consumer, and deletion of acknowledged records.
"""
import subprocess
import sys

import pytest
from command_line import martlet
from confluent_kafka import Producer
from harness import ROOT, until
from queues_fixtures import WorkerProcess, counts, kcat, dead_letters, lines, take
from share_groups import SETTINGS, produce, share_consumer


@pytest.fixture
def node(make_broker):
    return make_broker(*SETTINGS)


def test_queue_lifecycle_from_creation_to_deletion(node):
    martlet(node, "queue", "create", "jobs", "--tries", "3", "--delays", "1h", "--dead-letters", "--ttl", "1h")
    assert "already exists" in martlet(node, "queue", "create", "jobs", check=False).stderr
    martlet(node, "queue", "publish", "jobs", input=lines(range(6)))
    assert martlet(node, "queue", "get", "jobs", "-n", "2").stdout == "0\n1\n"
    martlet(node, "work", "queue.jobs", "-n", "2", "--exec", "test $(cat) = 2 && exit 65 || exit 1")
    until(lambda: counts(node) == (2, 0, 1, 1))
    assert martlet(node, "queue", "list", "--no-headers").stdout.split() == ["jobs", "2", "0", "1", "1", "0", "classic", "/"]
    martlet(node, "queue", "purge", "jobs", "-y")
    until(lambda: counts(node) == (0, 0, 0, 1))
    assert "no ready messages" in martlet(node, "queue", "get", "jobs").stderr
    martlet(node, "queue", "delete", "jobs", "-y")
    assert "queue.jobs" not in martlet(node, "topic", "list").stdout + martlet(node, "group", "list").stdout
    martlet(node, "queue", "create", "jobs")
    assert counts(node) == (0, 0, 0, None)


def test_invalid_queue_operations_are_rejected_with_a_reason(node):
    martlet(node, "topic", "create", "queue.taken")
    martlet(node, "group", "set", "queue.set", "share.delivery.count.limit=3")
    martlet(node, "queue", "create", "jobs")
    for args, reason in [
        ("queue create taken", "is not a queue"), ("queue create set", "already has settings"),
        ("queue create x --tries 99", "count.limit"),
        ("topic add-partitions queue.jobs -p 2", "one partition"), ("topic set queue.jobs cleanup.policy=compact -y", "compacted"),
        ("topic set queue.taken martlet.queue.max.records=5", "martlet.queue.groups"), ("queue get x", "no queue 'x'"),
    ]:
        result = martlet(node, *args.split(), check=False)
        assert result.returncode != 0 and reason in result.stderr, (args, result.stderr)


def test_expired_record_is_dead_lettered_once_without_consumers(node):
    martlet(node, "queue", "create", "jobs", "--dead-letters")
    kcat(node, "queue.jobs", "short\n", "-H", "martlet-ttl=200", "-z", "zstd")
    kcat(node, "queue.jobs", "long\n", "-H", "martlet-ttl=2h")
    until(lambda: dead_letters(node, "dlq.queue.jobs") == [("short", "Record expired.")])
    node.stop()
    node.start()
    consumer = share_consumer(node.address, "queue.jobs", "queue.jobs")
    assert take(consumer, 1) == ["long"]
    consumer.close()
    kcat(node, "queue.jobs", "late\n")
    martlet(node, "topic", "set", "queue.jobs", "martlet.record.ttl.ms=100")
    until(lambda: [value for value, _ in dead_letters(node, "dlq.queue.jobs")] == ["short", "late"])


def test_share_groups_skip_expired_records_but_regular_consumers_see_them(node):
    martlet(node, "topic", "create", "prices", "--partitions", "1")
    martlet(node, "group", "set", "w", "share.auto.offset.reset=earliest")
    produce(node.address, "prices", 3000, per_batch=100, headers={"martlet-ttl": "5s"}, timestamp=1_700_000_000_000)
    kcat(node, "prices", "fresh\n")
    assert martlet(node, "work", "prices", "-g", "w", "-n", "1").stdout == "fresh\n"
    assert "3000 records were discarded on expiry" in martlet(node, "group", "explain", "w").stderr
    assert len(martlet(node, "consume", "prices", "--offset", "start", "-e").stdout.split()) == 3001


@pytest.mark.parametrize("limit", [("--max-records", "10"), ("--max-bytes", "10500")])
def test_full_queue_drops_its_oldest_records(node, limit):
    martlet(node, "queue", "create", "jobs", "--dead-letters", *limit)
    kcat(node, "queue.jobs", lines(f"{number:01000}" for number in range(25)))
    until(lambda: counts(node)[3] >= 15)
    kept = counts(node)[0]
    assert kept in (9, 10)
    assert [int(value) for value in martlet(node, "queue", "get", "jobs", "-n", "99").stdout.split()] == list(range(25 - kept, 25))
    until(lambda: [int(value) for value, _ in dead_letters(node, "dlq.queue.jobs")] == list(range(25 - kept)))


def test_aborted_records_and_transaction_markers_do_not_count_toward_the_length_limit(node):
    martlet(node, "queue", "create", "jobs", "--max-records", "3")
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "t", "log_level": 0})
    producer.init_transactions(60)
    for values, is_committed in [("ab", True), ("xxxxxx", False), ("c", True), ("d", True)]:
        producer.begin_transaction()
        for value in values:
            producer.produce("queue.jobs", value)
        producer.flush(60)
        (producer.commit_transaction if is_committed else producer.abort_transaction)(60)
    until(lambda: "because the queue was full" in martlet(node, "queue", "describe", "jobs").stderr)
    assert martlet(node, "queue", "get", "jobs", "-n", "3").stdout == "b\nc\nd\n"


def test_reject_overflow_policy_loses_no_records(node):
    martlet(node, "queue", "create", "jobs", "--max-records", "20", "--overflow", "reject")
    result = martlet(node, "queue", "publish", "jobs", "--timeout", "3s", input=lines(range(30)), check=False)
    assert result.returncode != 0 and "queue is full" in result.stderr and counts(node)[0] == 20
    producer = Producer({"bootstrap.servers": node.address, "enable.idempotence": True, "batch.num.messages": 10, "log_level": 0,
                         "retry.backoff.ms": 10, "retry.backoff.max.ms": 20})
    errors = []
    for number in range(20, 200):
        producer.produce("queue.jobs", str(number), on_delivery=lambda error, _: errors.append(error) if error else None)
    consumer = share_consumer(node.address, "queue.jobs", "queue.jobs")
    assert take(consumer, 200) == [str(number) for number in range(200)]
    consumer.close()
    assert producer.flush(60) == 0 and not errors


def test_records_are_deleted_once_all_groups_have_acknowledged_them(node):
    martlet(node, "queue", "create", "jobs", "--keep", "0", "-c", "martlet.queue.groups=queue.jobs,audit",
            "-c", "segment.bytes=1MiB")
    kcat(node, "queue.jobs", lines(f"{number:01000}" for number in range(5000)), "-X", "batch.num.messages=100")
    martlet(node, "queue", "get", "jobs", "-n", "5000")
    martlet(node, "work", "queue.jobs", "-g", "audit", "-n", "3000")
    until(lambda: not (node.directory / "queue.jobs-0" / f"{0:020}.log").exists())
    until(lambda: len(martlet(node, "consume", "queue.jobs", "--offset", "start", "-e").stdout.split()) == 2000)


def wait_for_sessions(node, count):
    until(lambda: ["martlet_share_sessions", str(count)] in (
        line.split()[-2:] for line in martlet(node, "cluster", "metrics").stdout.splitlines()))


def test_single_active_consumer_fails_over(node):
    martlet(node, "queue", "create", "jobs", "--single-active")
    with WorkerProcess(node.address) as first:
        kcat(node, "queue.jobs", "0\n")
        until(lambda: first.lines)
        with WorkerProcess(node.address) as second:
            wait_for_sessions(node, 2)
            produce(node.address, "queue.jobs", 200, per_batch=1)
            until(lambda: counts(node)[:2] == (0, 0) and len(first.lines) == 201)
            first.process.kill()
            kcat(node, "queue.jobs", "next\n")
            until(lambda: second.lines)
            assert second.lines == ["next"]


def test_failing_worker_does_not_exhaust_delivery_attempts(node):
    martlet(node, "queue", "create", "jobs", "--tries", "2", "--dead-letters")
    with WorkerProcess(node.address, "--exec", "exit 1"), WorkerProcess(node.address, "--exec", "cat; echo; sleep 0.02") as good:
        wait_for_sessions(node, 2)
        kcat(node, "queue.jobs", lines(range(40)))
        until(lambda: counts(node)[:2] == (0, 0) and len(good.lines) + counts(node)[3] == 40)
        assert sorted(map(int, good.lines)) == list(range(40))


def test_skipped_and_discarded_records_are_reported(node):
    martlet(node, "topic", "create", "tele", "--partitions", "1")
    kcat(node, "tele", lines(range(3)))
    assert "skipping 3 existing records in tele" in martlet(node, "work", "tele", "-g", "late", "--idle", "1s").stderr
    result = martlet(node, "work", "tele", "-g", "w", "--from-beginning", "-n", "7", "--exec", "test $(cat) != 1")
    assert "offset 1: discarded after 5 delivery attempts" in result.stderr
    output = martlet(node, "group", "explain", "w").stderr
    assert "discarded after 5 delivery attempts, without being dead-lettered (offset 1)" in output
    assert "no dead-letter queue" in martlet(node, "doctor", check=False).stdout


def test_documented_python_worker_consumes_from_a_queue(node):
    page = (ROOT / "Docs/guides/work-queues.md").read_text()
    program = page.split("```python\n")[1].split("```")[0].replace("localhost:9092", node.address)
    martlet(node, "queue", "create", "jobs")
    martlet(node, "queue", "publish", "jobs", input="first\n")
    with subprocess.Popen([sys.executable, "-u", "-c", program], stdout=subprocess.PIPE, text=True) as worker:
        try:
            assert "first" in worker.stdout.readline()
            until(lambda: counts(node)[:2] == (0, 0))
        finally:
            worker.kill()
