"""Transactions with real clients.

Committed records are visible, aborted records are not, and zombie or timed-out producers are fenced.
"""
import json
import os
import random
import signal
import struct
import subprocess
import sys
import time

import aiokafka
import confluent_kafka
import kafka
import pytest
from command_line import martlet, read_metrics
from harness import BINARY, FULL, SUPPORT, until
from kafka.admin import KafkaAdminClient, NewTopic
from kafka.record.default_records import DefaultRecordBatchBuilder
from raw_client import RawClient
from transactional_clients import CLIENTS

ERRORS = (confluent_kafka.KafkaException, kafka.errors.KafkaError, aiokafka.errors.KafkaError)
COPIER = SUPPORT / "transactional_copier.py"


def create(broker, *topics, partitions=3):
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    admin.create_topics([NewTopic(topic, partitions, 1) for topic in topics])
    admin.close()


def read(broker, topic, isolation="read_committed", count=None):
    """Returns a topic's values up to the last stable offset or the log end, depending on the isolation level."""
    consumer = confluent_kafka.Consumer({
        "bootstrap.servers": broker.address, "group.id": f"reader-{random.random()}", "auto.offset.reset": "earliest",
        "isolation.level": isolation, "enable.partition.eof": True, "enable.auto.commit": False})
    partitions = consumer.list_topics(topic, timeout=60).topics[topic].partitions
    consumer.assign([confluent_kafka.TopicPartition(topic, number, 0) for number in partitions])
    ended, values = set(), []
    deadline = time.monotonic() + 60
    while len(ended) < len(partitions) or count and len(values) < count:
        assert time.monotonic() < deadline, f"{len(values)} records, ends of {ended}"
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
            ended.add(message.partition())
        else:
            values.append(message.value().decode())
    consumer.close()
    return values


def wait_for_markers(broker, name, state="CompleteCommit"):
    """Waits for the transaction markers, which reach the partitions after the producer gets its response."""
    until(lambda: state in martlet(broker, "transaction", "describe", name, timeout=60).stdout,
          description=f"{name} is not in {state}")


def producer(broker, name, **settings):
    created = confluent_kafka.Producer({
        "bootstrap.servers": broker.address, "transactional.id": name, "transaction.timeout.ms": 60000,
        **{key.replace("_", "."): value for key, value in settings.items()}})
    created.init_transactions(30)
    return created


@pytest.fixture(params=CLIENTS, ids=lambda client: client.__name__.lower())
def transactional(request):
    """A factory for transactional producers of one client library. Closes them after the test."""
    created = []

    def make(*arguments, **settings):
        created.append(request.param(*arguments, **settings))
        return created[-1]

    yield make
    for client in created:
        try:
            client.close()
        except Exception:  # noqa: BLE001 a fenced producer may raise again on close
            pass


def test_read_committed_returns_committed_records_and_skips_aborted_records(make_broker, transactional):
    broker = make_broker()
    create(broker, "out")
    client = transactional(broker.address, "c")
    for round_number in range(6):
        client.begin()
        for number in range(5):
            client.send("out", f"{round_number}-{number}", number % 3)
        (client.abort if round_number % 2 else client.commit)()
    wait_for_markers(broker, "c", "CompleteAbort")
    assert sorted(read(broker, "out")) == sorted(f"{r}-{n}" for r in (0, 2, 4) for n in range(5))
    assert len(read(broker, "out", "read_uncommitted")) == 30


def test_same_transactional_id_fences_the_older_producer(make_broker, transactional):
    broker = make_broker()
    create(broker, "out")
    old = transactional(broker.address, "twin")
    old.begin()
    old.send("out", "old")
    new = transactional(broker.address, "twin")
    with pytest.raises(ERRORS):
        old.commit()
    new.begin()
    new.send("out", "new")
    new.commit()
    wait_for_markers(broker, "twin")
    assert read(broker, "out") == ["new"]


def test_timed_out_transaction_is_aborted(make_broker, transactional):
    """Consumers make progress after a producer abandons an open transaction."""
    broker = make_broker()
    create(broker, "out", partitions=1)
    late = transactional(broker.address, "late", timeout_ms=2000)
    late.begin()
    late.send("out", "late")
    plain = confluent_kafka.Producer({"bootstrap.servers": broker.address})
    plain.produce("out", "behind", partition=0)
    plain.flush(60)
    assert read(broker, "out", count=1) == ["behind"]
    with pytest.raises(ERRORS):
        late.commit()


def test_offsets_are_committed_with_the_transaction(make_broker, transactional):
    broker = make_broker()
    create(broker, "in", "out", partitions=1)
    consumer = confluent_kafka.Consumer({"bootstrap.servers": broker.address, "group.id": "copy", "enable.auto.commit": False})
    client = transactional(broker.address, "offsets")

    def committed():
        return consumer.committed([confluent_kafka.TopicPartition("in", 0)], timeout=60)[0].offset

    for offset, commits in ((3, False), (5, True), (7, False)):
        client.begin()
        client.send("out", str(offset))
        client.add_offset("copy", "in", offset)
        (client.commit if commits else client.abort)()
        assert committed() == (5 if offset > 3 else confluent_kafka.OFFSET_INVALID)
    consumer.close()
    assert read(broker, "out") == ["5"]


def test_open_transaction_survives_a_broker_crash(make_broker_on, tmp_path):
    broker = make_broker_on(tmp_path / "data")
    create(broker, "out")
    client = producer(broker, "kept")
    client.begin_transaction()
    client.produce("out", "before", partition=0)
    client.flush(60)
    broker.kill()
    broker.start()
    client.produce("out", "after", partition=1)
    client.commit_transaction(60)
    wait_for_markers(broker, "kept")
    assert sorted(read(broker, "out")) == ["after", "before"]


def transaction_log_sizes(broker):
    return {path: path.stat().st_size for path in broker.directory.glob("__transaction_state-*/*.log")}


def lose_end_of_transaction_log(broker, sizes):
    """Simulates a power loss that removes the end of the transaction log, but not of other topics."""
    broker.lose_power()
    for path, size in sizes.items():
        os.truncate(path, size)
    broker.start()


def test_transactional_id_is_usable_after_its_coordinator_has_lost_later_epochs(make_broker):
    broker = make_broker()
    create(broker, "out")

    def begin(value):
        client = producer(broker, "lost")
        client.begin_transaction()
        client.produce("out", value, partition=0)
        client.flush(60)
        return client

    first = begin("0")
    sizes = transaction_log_sizes(broker)
    first.commit_transaction(60)
    for value in "1234":
        begin(value).commit_transaction(60)
    wait_for_markers(broker, "lost")
    lose_end_of_transaction_log(broker, sizes)
    begin("5").commit_transaction(60)
    assert read(broker, "out", count=6) == list("012345")


def test_kip_890_producer_recovers_from_epochs_that_were_lost_between_transactions(make_broker, tmp_path):
    broker = make_broker()
    create(broker, "out", partitions=1)
    lines = tmp_path / "lines"

    def produce(values, check=True):
        lines.write_text("".join(f"{value}\n" for value in values))
        martlet(broker, "produce", "out", "--lines", lines, "--transactional-id", "lost", "--commit-every", "1",
                check=check, timeout=60)

    produce("0")
    wait_for_markers(broker, "lost")
    sizes = transaction_log_sizes(broker)
    produce("12345678")
    wait_for_markers(broker, "lost")
    lose_end_of_transaction_log(broker, sizes)
    produce("x", check=False)
    produce("9")
    assert read(broker, "out", count=10) == list("0123456789")


def test_batch_in_a_reissued_epoch_is_not_acknowledged_as_a_duplicate(make_broker):
    broker = make_broker()
    create(broker, "out", partitions=1)

    def commit(value):
        client = producer(broker, "lost")
        client.begin_transaction()
        client.produce("out", value, partition=0)
        client.commit_transaction(60)
        wait_for_markers(broker, "lost")

    commit("0")
    sizes = transaction_log_sizes(broker)
    commit("1")
    lose_end_of_transaction_log(broker, sizes)
    with pytest.raises(confluent_kafka.KafkaException):
        commit("2")
    commit("2")
    assert read(broker, "out", count=3) == list("012")


def test_open_transaction_is_described_and_aborted_manually(broker):
    create(broker, "out", partitions=1)
    late = producer(broker, "gone")
    late.begin_transaction()
    late.produce("out", "x", partition=0)
    late.flush(60)
    described = martlet(broker, "transaction", "describe", "gone", timeout=60).stdout
    assert "Ongoing" in described and "out-0" in described
    assert "gone" in martlet(broker, "transaction", "list", "--state", "ongoing", timeout=60).stdout
    hanging = martlet(broker, "transaction", "find-hanging", "--older-than", "0s", timeout=60).stdout
    assert "out-0" not in hanging, "its coordinator knows of it"
    martlet(broker, "transaction", "abort", "gone", timeout=60)
    wait_for_markers(broker, "gone", "CompleteAbort")
    with pytest.raises(confluent_kafka.KafkaException):
        late.commit_transaction(10)


def produce_without_a_coordinator(broker, topic):
    """Opens a transaction in partition 0 that no coordinator knows about, with a record timestamped an hour ago."""
    batch = DefaultRecordBatchBuilder(2, 0, True, 4711, 0, 0, 1 << 16)
    batch.append(0, int(time.time() - 3600) * 1000, None, b"hangs", [])
    records = bytes(batch.build())
    body = struct.pack(">h5s", 5, b"ghost") + struct.pack(">hi", -1, 10000) + struct.pack(">i", 1)
    body += struct.pack(">h", len(topic)) + topic.encode() + struct.pack(">iii", 1, 0, len(records)) + records
    client = RawClient(broker.address)
    client.request(0, 7, body)
    response = client.response()
    assert struct.unpack_from(">h", response, 4 + 2 + len(topic) + 4 + 4)[0] == 0, response


def test_hanging_transaction_is_reported_found_and_aborted(make_broker):
    broker = make_broker("transaction.partition.verification.enable=false")
    create(broker, "out", partitions=1)
    produce_without_a_coordinator(broker, "out")
    plain = confluent_kafka.Producer({"bootstrap.servers": broker.address})
    plain.produce("out", "behind", partition=0)
    plain.flush(60)
    assert read(broker, "out") == []
    assert read_metrics(broker)["martlet_late_transactions"] == 1
    health = martlet(broker, "cluster", "health", check=False, timeout=None)
    assert "1 partition with a hanging transaction" in health.stdout + health.stderr
    found = json.loads(martlet(broker, "transaction", "find-hanging", "-o", "json", timeout=60).stdout)
    assert [(entry["partition"], entry["producerId"], entry["startOffset"]) for entry in found] == [("out-0", 4711, 0)]
    martlet(broker, "transaction", "abort", "--partition", "out:0", "--start", "0", timeout=60)
    assert read(broker, "out") == ["behind"]


def test_transactional_produce_writes_a_file_atomically(broker, tmp_path):
    create(broker, "out", partitions=1)
    lines = tmp_path / "lines"
    lines.write_text("0:a\n0:b\n7:c\n")
    # The third record is for a partition that does not exist.
    lines.write_text('{"value":"a"}\n{"value":"b"}\n{"value":"c","partition":7}\n')
    result = martlet(broker, "produce", "out", "--lines", lines, "--input", "json", "--transactional-id", "i", check=False,
                     timeout=None)
    assert result.returncode == 1 and "no partition 7" in result.stderr and "0 records stored" in result.stderr
    assert read(broker, "out") == []
    lines.write_text('{"value":"a"}\n{"value":"b"}\n')
    subprocess.run(
        [BINARY, "produce", "out", "--lines", lines, "--input", "json", "--transactional-id", "i", "-b", broker.address,
         "-X", "transaction.timeout.ms=120000"], check=True)
    wait_for_markers(broker, "i")
    assert read(broker, "out") == ["a", "b"]
    assert json.loads(martlet(broker, "transaction", "describe", "i", "-o", "json", timeout=60).stdout)[0]["timeoutMs"] == 120_000


def test_compaction_applies_a_tombstone_whose_producer_has_aborted_an_earlier_transaction(make_broker):
    broker = make_broker("log.cleaner.backoff.ms=10")
    admin = KafkaAdminClient(bootstrap_servers=broker.address)
    # The first compaction must see the aborted transaction, and only the second one the tombstone.
    admin.create_topics([NewTopic("table", 1, 1, topic_configs={
        "cleanup.policy": "compact", "segment.ms": "60000", "min.cleanable.dirty.ratio": "0"})])
    admin.close()
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "transactional.id": "app"})
    producer.init_transactions(60)
    now = int(time.time() * 1000)

    def write(key, value, minutes, end=producer.commit_transaction):
        producer.begin_transaction()
        producer.produce("table", value, key, timestamp=now + minutes * 60_000)
        assert producer.flush(60) == 0
        end(60)

    write("customer", "old", 0)
    write("other", "aborted", 0, producer.abort_transaction)
    write("customer", None, 10)
    until(lambda: broker.log.read_text().count("compacted partition=table-0") == 1)
    write("other", "kept", 20)
    until(lambda: broker.log.read_text().count("compacted partition=table-0") == 2)
    wait_for_markers(broker, "app")
    assert martlet(broker, "consume", "table", "-e", "-f", "%k=%s,").stdout == "customer=,other=kept,"


def test_consumer_reads_past_a_compacted_marker_that_starts_a_leader_epoch(make_broker):
    broker = make_broker("log.cleaner.backoff.ms=10")
    martlet(broker, "topic", "create", "table", "-p", "1", "-c", "cleanup.policy=compact", "-c", "segment.ms=1",
            "-c", "delete.retention.ms=0", "-c", "min.cleanable.dirty.ratio=0")
    writer = producer(broker, "app")
    writer.begin_transaction()
    writer.produce("table", "first", "key")
    assert writer.flush(60) == 0
    broker.stop()
    broker.start()
    writer.commit_transaction(60)
    wait_for_markers(broker, "app")

    def overwrite():
        writer.begin_transaction()
        writer.produce("table", "later", "key")
        writer.commit_transaction(60)
        # Separate compactions remove the first record, give its marker a delete horizon, and reach that horizon.
        return broker.log.read_text().count("compacted partition=table-0") >= 6

    until(overwrite)
    consumer = kafka.KafkaConsumer(
        "table", bootstrap_servers=broker.address, isolation_level="read_committed", auto_offset_reset="earliest",
        consumer_timeout_ms=60_000)
    assert next(consumer).value == b"later"
    consumer.close()


@pytest.mark.release
def test_consume_transform_produce_is_exactly_once_despite_crashes(make_broker):
    """Several members consume, produce and commit in transactions for LOOP_SECONDS while being killed at random."""
    broker = make_broker()
    create(broker, "in", "out", partitions=4)
    plain = confluent_kafka.Producer({"bootstrap.servers": broker.address, "enable.idempotence": True})
    count = 0

    def start_copier(number):
        return subprocess.Popen([sys.executable, COPIER, broker.address, f"copier-{number}"])

    members = [start_copier(number) for number in range(3)]
    rng = random.Random(24)
    end = time.monotonic() + int(os.environ.get("LOOP_SECONDS", 180 if FULL else 20))
    try:
        while time.monotonic() < end:
            for number in range(count, count := count + 300):
                plain.produce("in", str(number), partition=number % 4)
            plain.flush(30)
            time.sleep(rng.uniform(0.5, 2))
            for victim in rng.sample(range(3), rng.choice((1, 1, 2))):
                members[victim].send_signal(signal.SIGKILL)
                members[victim].wait(10)
                members[victim] = start_copier(victim)
        until(lambda: len(read(broker, "out")) >= count, 180, "the copies are not complete")
        assert sorted(int(value) for value in read(broker, "out")) == list(range(count))
    finally:
        for member in members:
            member.kill()
            member.wait(10)
