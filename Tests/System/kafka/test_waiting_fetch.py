"""A waiting fetch checks only the partition that woke it, and its response is still current for all the others."""
import struct

import pytest
from command_line import martlet, read_metrics
from confluent_kafka import Producer
from cost_fixtures import Peer, array, batch, data, text
from harness import until

PARTITIONS = 20
PRODUCE, FETCH, DELETE_RECORDS = 0, 1, 21
OFFSET_OUT_OF_RANGE = 1
BATCH_BYTES = len(batch())
NO_SESSION = (0, -1)


class Fetcher:
    """A consumer of the topic `t`, and a second connection that changes the topic."""

    def __init__(self, broker):
        self.broker, self.reader, self.writer = broker, Peer(broker.port), Peer(broker.port)
        self.command("topic", "create", "t", "--partitions", str(PARTITIONS))

    def command(self, *arguments):
        martlet(self.broker, *arguments, text=False, timeout=None)

    def checks(self):
        return read_metrics(self.broker)["martlet_fetch_partition_checks_total"]

    def produce(self, partition):
        partitions = array(struct.pack(">i", partition) + data(batch()))
        response = self.writer.send_request(PRODUCE, 3, struct.pack(">hhi", -1, -1, 60_000) + array(text("t") + partitions))
        assert struct.unpack_from(">h", response, 15) == (0,)

    def delete_records(self, partition, offset):
        partitions = array(struct.pack(">iq", partition, offset))
        response = self.writer.send_request(DELETE_RECORDS, 0, array(text("t") + partitions) + struct.pack(">i", 60_000))
        assert struct.unpack(">qh", response[-10:]) == (offset, 0)

    def send(self, offsets, min_bytes, wait_ms=3_600_000, session=NO_SESSION, read_committed=False):
        partitions = array(*(struct.pack(">iqqi", index, offset, -1, 1 << 20) for index, offset in offsets.items()))
        head = struct.pack(">iiiibii", -1, wait_ms, min_bytes, 1 << 20, read_committed, *session)
        self.reader.send(FETCH, 7, head + (array(text("t") + partitions) if offsets else array()) + array())

    def park(self, min_bytes, offsets=None, **options):
        """Fetches all partitions, by default from offset 0. Returns the number of checks once it waits."""
        expected = self.checks() + PARTITIONS
        self.send(dict.fromkeys(range(PARTITIONS), 0) | (offsets or {}), min_bytes, **options)
        until(lambda: self.checks() == expected, description="the fetch has not started")
        return expected

    def receive(self):
        """Returns (error, high watermark, last stable offset, log start offset, record bytes) by partition."""
        response = self.reader.read_response()
        _, _, self.session_id, topic_count = struct.unpack_from(">ihii", response)
        results, position = {}, 21
        while topic_count and position < len(response):
            index, *fields, aborted_count = struct.unpack_from(">ihqqqi", response, position)
            position += 34 + 16 * max(0, aborted_count)
            size, = struct.unpack_from(">i", response, position)
            position += 4 + size
            results[index] = (*fields, size)
        return results


@pytest.fixture
def fetcher(make_broker):
    # With one event loop, a wakeup is handled before any later request.
    return Fetcher(make_broker("martlet.threads=1", "transaction.state.log.num.partitions=1"))


def test_an_append_checks_one_partition(fetcher):
    before = fetcher.park(min_bytes=6 * BATCH_BYTES)
    for partition in [3, 7, 3, 19, 0]:
        fetcher.produce(partition)
    assert fetcher.checks() - before == 5
    fetcher.produce(7)
    counts = dict.fromkeys(range(PARTITIONS), 0) | {0: 1, 3: 2, 7: 2, 19: 1}
    assert fetcher.receive() == {index: (0, count, count, 0, count * BATCH_BYTES) for index, count in counts.items()}
    # The response reads only the four partitions that have records.
    assert fetcher.checks() - before == 6 + 4


def test_a_session_checks_only_the_partition_that_stops_being_idle(fetcher):
    fetcher.send(dict.fromkeys(range(PARTITIONS), 0), 1, wait_ms=0, session=(0, 0))
    fetcher.receive()
    fetcher.send({}, 1, wait_ms=0, session=(fetcher.session_id, 1))
    assert fetcher.receive() == {}
    fetcher.send({}, 10 * BATCH_BYTES, session=(fetcher.session_id, 2))
    fetcher.produce(19)
    fetcher.produce(18)
    before = fetcher.checks()
    for partition in range(17, 10, -1):
        fetcher.produce(partition)
    assert fetcher.checks() - before == 7
    fetcher.produce(10)
    # The partitions are in the session's order, not in the order of the appends.
    assert list(fetcher.receive().items()) == [(index, (0, 1, 1, 0, BATCH_BYTES)) for index in range(10, 20)]


def test_records_deleted_during_the_wait_are_not_sent(fetcher):
    fetcher.produce(1)
    fetcher.produce(2)
    fetcher.park(min_bytes=2 * BATCH_BYTES, offsets={2: 1})
    fetcher.delete_records(1, 1)
    fetcher.delete_records(2, 1)
    fetcher.produce(3)
    results = fetcher.receive()
    assert results[1] == (OFFSET_OUT_OF_RANGE, -1, -1, -1, 0)
    assert results[2] == (0, 1, 1, 1, 0)
    assert results[3] == (0, 1, 1, 0, BATCH_BYTES)


def test_deleting_the_topic_ends_the_wait(fetcher):
    fetcher.park(min_bytes=2 * BATCH_BYTES)
    fetcher.produce(1)
    fetcher.command("topic", "delete", "t", "--yes")
    assert any(error for error, *_ in fetcher.receive().values())


def test_an_open_transaction_does_not_complete_a_read_committed_fetch(fetcher):
    producer = Producer({"bootstrap.servers": fetcher.broker.address, "transactional.id": "x", "linger.ms": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("t", b"first", partition=4)
    assert producer.flush(60) == 0
    before = fetcher.park(min_bytes=1, read_committed=True)
    producer.produce("t", b"second", partition=4)
    assert producer.flush(60) == 0
    assert fetcher.checks() - before == 1
    producer.commit_transaction(60)
    results = fetcher.receive()
    error, high_watermark, last_stable, _, size = results.pop(4)
    assert (error, high_watermark, last_stable) == (0, 3, 3) and size > 0
    assert set(results.values()) == {(0, 0, 0, 0, 0)}
