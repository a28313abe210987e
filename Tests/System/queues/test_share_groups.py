"""Work queues with confluent-kafka's ShareConsumer.

Each record goes to one worker, is redelivered if processing fails, and is dead-lettered if it keeps failing.
"""
import subprocess
import sys
import threading
import time

import pytest
from command_line import martlet
from confluent_kafka import AcknowledgeType
from harness import SUPPORT, until
from share_groups import NO_TIMEOUTS, SETTINGS, produce, share_consumer


@pytest.fixture
def queue(make_broker, request):
    """A broker with the single-partition topic `jobs` and the group `workers`, which starts at the earliest offset."""
    broker = make_broker(*SETTINGS, *getattr(request, "param", ()))
    martlet(broker, "topic", "create", "jobs", "--partitions", "1")
    martlet(broker, "group", "set", "workers", "share.auto.offset.reset=earliest")
    return broker


class Worker(threading.Thread):
    """Accepts every record it receives until it is stopped."""

    def __init__(self, address, done, pause=0.0):
        super().__init__()
        self.address = address
        self.done = done
        self.pause = pause
        self.is_over = threading.Event()
        self.count = 0

    def run(self):
        consumer = share_consumer(self.address, "workers", "jobs")
        while not self.is_over.is_set():
            for message in consumer.poll(0.2):
                assert message.error() is None, message.error()
                time.sleep(self.pause)
                self.done.append((int(message.value()), message.delivery_count()))
                self.count += 1
                consumer.acknowledge(message)
            consumer.commit_sync(10)
        consumer.close()


def test_twenty_workers_share_one_partition(queue):
    done = []
    workers = [Worker(queue.address, done, pause=0.002) for _ in range(20)]
    for worker in workers:
        worker.start()
    until(lambda: len(martlet(queue, "group", "members", "workers", "--no-headers", check=False).stdout.splitlines()) == 20)
    # Wait for all share sessions: a member starts fetching some time after it joins, and the others could finish all
    # jobs in half a second.
    until(lambda: martlet(queue, "cluster", "metrics", "share_sessions", "--no-headers").stdout.split()[-1] == "20")
    produce(queue.address, "jobs", 5000)
    until(lambda: len(done) >= 5000)
    for worker in workers:
        worker.is_over.set()
    for worker in workers:
        worker.join(60)
    assert sorted(done) == [(number, 1) for number in range(5000)]
    assert all(worker.count > 0 for worker in workers), [worker.count for worker in workers]


@pytest.mark.parametrize("queue", [NO_TIMEOUTS], indirect=True)
def test_the_records_of_a_killed_worker_are_redelivered_without_a_timeout(queue):
    produce(queue.address, "jobs", 10)
    script = SUPPORT / "share_groups.py"
    victim = subprocess.Popen([sys.executable, str(script), queue.address, "workers", "jobs"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    taken = victim.stdout.readline().split()
    assert taken == [str(number) for number in range(10)]
    done = []
    worker = Worker(queue.address, done)
    worker.start()
    # Receiving a record that the victim has not acquired shows that the worker has been assigned the partition.
    produce(queue.address, "jobs", 1)
    until(lambda: len(done) == 1)
    assert done == [(0, 1)]
    victim.kill()
    until(lambda: len(done) == 11)
    victim.wait(30)
    worker.is_over.set()
    worker.join(60)
    assert sorted(done[1:]) == [(number, 2) for number in range(10)]


def test_poison_record_is_dead_lettered_and_can_be_redriven(queue):
    martlet(queue, "topic", "create", "dlq.jobs", "--partitions", "1", "-c", "errors.deadletterqueue.group.enable=true")
    martlet(queue, "group", "set", "workers", "errors.deadletterqueue.topic.name=dlq.jobs",
            "errors.deadletterqueue.copy.record.enable=true", "share.delivery.count.limit=3")
    produce(queue.address, "jobs", 2, key="k", headers=[("trace", b"\x00\x01")])
    consumer = share_consumer(queue.address, "workers", "jobs")
    attempts = {"0": 0, "1": 0}

    def release_record_zero():
        for message in consumer.poll(0.2):
            value = message.value().decode()
            attempts[value] += 1
            assert message.delivery_count() == attempts[value]
            consumer.acknowledge(message, AcknowledgeType.RELEASE if value == "0" else AcknowledgeType.ACCEPT)
        consumer.commit_sync(10)
        return "0" in martlet(queue, "consume", "dlq.jobs", "--offset", "start", "-e").stdout.split()

    until(release_record_zero)
    assert attempts == {"0": 3, "1": 1}
    listed = martlet(queue, "dlq", "list", "--no-headers").stdout.split()
    assert listed[:2] == ["dlq.jobs", "1"]
    peeked = martlet(queue, "dlq", "peek", "dlq.jobs").stdout
    assert "jobs-0" in peeked and "workers" in peeked
    martlet(queue, "dlq", "redrive", "dlq.jobs", "--execute")
    # A second redrive finds nothing left.
    assert "no dead letters" in martlet(queue, "dlq", "redrive", "dlq.jobs", "--execute").stderr
    back = until(lambda: [message for message in consumer.poll(1)])
    assert [(m.value(), m.key(), m.headers(), m.delivery_count()) for m in back] == [(b"0", b"k", [("trace", b"\x00\x01")], 1)]
    consumer.acknowledge(back[0])
    consumer.close()
    # In the log, the record is followed by the commit marker of the redrive transaction.
    until(lambda: martlet(queue, "group", "describe", "workers", "--sample", "0", "--no-headers").stdout.split()[5] == "0")


def test_group_explain_reports_the_record_lock_limit(queue):
    martlet(queue, "group", "set", "workers", "share.partition.max.record.locks=100")
    produce(queue.address, "jobs", 150)
    consumer = share_consumer(queue.address, "workers", "jobs", max_poll_records=500)
    taken = until(lambda: consumer.poll(1))
    assert len(taken) == 100
    assert "limit of 100 in-flight records" in martlet(queue, "group", "explain", "workers").stderr
    for message in taken:
        consumer.acknowledge(message)
    assert len(until(lambda: consumer.poll(1))) == 50
    assert "limit" not in martlet(queue, "group", "explain", "workers").stderr
    consumer.close()


def test_health_reports_failed_dead_letter_writes(queue):
    martlet(queue, "topic", "create", "dlq.jobs", "--partitions", "1")
    martlet(queue, "group", "set", "workers", "errors.deadletterqueue.topic.name=dlq.jobs")
    produce(queue.address, "jobs", 1)
    consumer = share_consumer(queue.address, "workers", "jobs")
    consumer.acknowledge(*until(lambda: consumer.poll(1)), AcknowledgeType.REJECT)
    consumer.commit_sync(10)
    problem = "group workers has 1 record from topic jobs that cannot be written to the dead-letter queue"
    until(lambda: problem in martlet(queue, "cluster", "health", check=False).stdout)
    assert problem in martlet(queue, "doctor", check=False).stdout
    martlet(queue, "topic", "set", "dlq.jobs", "errors.deadletterqueue.group.enable=true")
    until(lambda: problem not in martlet(queue, "cluster", "health", check=False).stdout)
    consumer.close()


def test_health_reports_a_group_stalled_by_retry_delays(queue):
    """Up to 10,000 records may be waiting for a retry, in addition to those that members may acquire."""
    martlet(queue, "group", "set", "workers", "share.partition.max.record.locks=100", "martlet.share.retry.delays=1h")
    produce(queue.address, "jobs", 10_500, per_batch=50)
    assert "share-standstill" not in martlet(queue, "cluster", "health", check=False).stdout
    consumer = share_consumer(queue.address, "workers", "jobs", max_poll_records=500)
    released = 0
    while released < 10_100:
        for message in until(lambda: consumer.poll(1)):
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
            released += 1
    consumer.close()
    output = until(lambda: "share-standstill" in (shown := martlet(queue, "cluster", "health", check=False).stdout) and shown)
    assert "group workers is receiving no records from topic jobs" in output and "martlet group explain workers" in output
    assert "all of them are waiting for a retry" in martlet(queue, "doctor", check=False).stdout
    assert "available for another" in martlet(queue, "group", "explain", "workers").stderr
