"""Growth cases for producer state, compaction, groups and transactions."""
import struct
import time
from collections.abc import Callable

from growth_case import PRODUCE, Case, Client, SingleLoopBroker, record_batch

# growth_case adds the directory of these modules to the search path.
from cost_fixtures import array, data, text  # isort: skip
from crc32c import crc32c  # isort: skip

FETCH, OFFSET_COMMIT, FIND_COORDINATOR, API_VERSIONS, DELETE_TOPICS, INIT_PRODUCER_ID = 1, 8, 10, 18, 20, 22
WRITE_TXN_MARKERS, INCREMENTAL_ALTER_CONFIGS, SHARE_GROUP_HEARTBEAT = 27, 44, 76
ONE_COORDINATOR = ("offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
                   "share.coordinator.state.topic.num.partitions=1")
VALUE = [(None, b"x" * 100)]


def until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError("the broker did not finish within two minutes")
        time.sleep(0.05)


def pipeline(client: Client, key: int, version: int, bodies: list[bytes]) -> None:
    for start in range(0, len(bodies), 100):
        chunk = bodies[start:start + 100]
        for body in chunk:
            client.send(key, version, body)
        for _ in chunk:
            client.read_response()


def microseconds(broker: SingleLoopBroker, count: int, action: Callable[[], object]) -> float:
    """The broker's CPU time for one call of `action`."""
    before = broker.cpu_seconds()
    for _ in range(count):
        action()
    return (broker.cpu_seconds() - before) / count * 1e6


def longest_wait(broker: SingleLoopBroker, seconds: float) -> float:
    """The slowest of many trivial requests, in milliseconds. Time in which the broker did not run is left out."""
    client, longest, deadline = broker.client(), 0.0, time.monotonic() + seconds
    while (start := time.monotonic()) < deadline:
        before = broker.cpu_seconds()
        client.send_request(API_VERSIONS, 0, b"")
        longest = max(longest, min(time.monotonic() - start, broker.cpu_seconds() - before))
        time.sleep(0.001)
    return longest * 1e3


def short_lived_producers(program: str, count: int) -> dict[str, float]:
    with SingleLoopBroker(program, f"martlet.memory.budget.bytes={32 << 20}",
                          "producer.id.expiration.check.interval.ms=500") as broker:
        broker.create_topics("t", partitions=50)
        client, before = broker.client(), broker.anonymous_mib()
        for producer in range(count):
            client.produce("t", dict.fromkeys(range(50), record_batch([(None, b"x")], producer)))
        costs = {"MiB with a 4 MiB share": broker.anonymous_mib() - before,
                 "longest wait during expiry, ms": longest_wait(broker, 1.2)}
        broker.kill()
        broker.start()
        return costs | {"MiB after a crash": broker.anonymous_mib() - before}


def compact(broker: SingleLoopBroker, partitions: int, batches: Callable[[int], list[bytes]]) -> tuple[float, int]:
    """Returns the CPU seconds and written bytes for compacting the batches, which `batches` makes for a timestamp."""
    broker.create_topics("c", partitions=partitions, settings=["segment.ms=1000"])
    client, now = broker.client(), int(time.time() * 1000)
    for batch in [*batches(now - 20_000), record_batch([(b"last", b"x")], timestamp=now)]:
        client.produce("c", dict.fromkeys(range(partitions), batch))
    recovery_points = broker.directory / "recovery-point-offset-checkpoint"
    cleaned = broker.directory / "cleaner-offset-checkpoint"

    def count(content: str) -> int:
        return sum(line.startswith("c ") and not line.endswith(" 0") for line in content.splitlines())

    until(lambda: count(recovery_points.read_text()) == partitions)
    cpu, written = broker.cpu_seconds(), broker.io_bytes("wchar")
    policy = text("cleanup.policy") + b"\0" + text("compact")
    client.send_request(INCREMENTAL_ALTER_CONFIGS, 0, array(b"\2" + text("c") + array(policy)) + b"\0")
    until(lambda: cleaned.exists() and count(cleaned.read_text()) == partitions)
    return broker.cpu_seconds() - cpu, broker.io_bytes("wchar") - written


def compaction_beside_partitions(program: str, count: int) -> dict[str, float]:
    with SingleLoopBroker(program, "log.cleaner.backoff.ms=500") as broker:
        broker.create_topics("other", partitions=count)
        records = [(b"key%d" % (number % 10), b"x" * 100) for number in range(500)]
        cpu, written = compact(broker, 40, lambda timestamp: [record_batch(records, timestamp=timestamp)])
        return {"CPU ms per log": cpu / 40 * 1e3, "KB written per log": written / 40 / 1e3}


def compaction_of_keys(program: str, count: int) -> dict[str, float]:
    def batches(timestamp: int) -> list[bytes]:
        return 2 * [record_batch([(b"%d" % key, b"x") for key in range(start, start + 5000)], timestamp=timestamp)
                    for start in range(0, count, 5000)]

    with SingleLoopBroker(program, "log.cleaner.backoff.ms=100") as broker:
        return {"CPU µs per key": compact(broker, 1, batches)[0] / count * 1e6}


def transactional_batch(producer: int) -> bytes:
    batch = bytearray(record_batch([(None, b"x")], producer))
    batch[22] |= 0x10
    batch[17:21] = struct.pack(">I", crc32c(bytes(batch[21:])))
    return bytes(batch)


def open_transactions(client: Client, count: int) -> None:
    """Begins a transaction in partition 0 of topic "t" for each producer ID below `count`."""
    header = text("id") + struct.pack(">hi", -1, 60_000)
    batches = [transactional_batch(producer) for producer in range(count)]
    pipeline(client, PRODUCE, 3, [header + array(text("t") + array(struct.pack(">i", 0) + data(batch))) for batch in batches])


def transactions_in_a_partition(program: str, count: int) -> dict[str, float]:
    with SingleLoopBroker(program, "transaction.partition.verification.enable=false", *ONE_COORDINATOR) as broker:
        broker.create_topics("t")
        client, batch = broker.client(), record_batch(VALUE)
        open_transactions(client, count)
        produce = microseconds(broker, 1000, lambda: client.produce("t", {0: batch}))
        aborts = [flexible_abort(producer) for producer in range(count)]
        abort = microseconds(broker, 1, lambda: pipeline(client, WRITE_TXN_MARKERS, 1, aborts)) / count
        client.produce("t", {0: batch})
        last_record = struct.pack(">iqi", 0, 2 * count + 1000, 1 << 20)
        fetch = struct.pack(">iiiib", -1, 0, 1, 1 << 20, 1) + array(text("t") + array(last_record))
        if batch[21:] not in client.send_request(FETCH, 4, fetch):
            raise RuntimeError("the transactions were not aborted")
        read = microseconds(broker, 1000, lambda: client.send_request(FETCH, 4, fetch))
        return {"CPU µs per produce while all are open": produce, "CPU µs per abort": abort,
                "CPU µs per read_committed fetch after them": read}


def flexible_abort(producer: int) -> bytes:
    """The header's tagged fields and the body of a WriteTxnMarkers request for partition 0 of topic "t"."""
    return b"\0\2" + struct.pack(">qhb", producer, 0, 0) + b"\2\2t\2" + struct.pack(">ibibb", 0, 0, 0, 0, 0)


def find_coordinator(client: Client, kind: int) -> None:
    until(lambda: client.send_request(FIND_COORDINATOR, 1, text("any") + bytes([kind]))[4:6] == b"\0\0")


def groups_with_offsets(program: str, count: int) -> dict[str, float]:
    with SingleLoopBroker(program, "offsets.retention.check.interval.ms=2000", *ONE_COORDINATOR) as broker:
        broker.create_topics("t", partitions=20)
        broker.create_topics("unused")
        client = broker.client()
        offsets = array(text("t") + array(*(struct.pack(">iqh", index, 1, 0) for index in range(20))))
        commits = [text(f"group-{number}") + struct.pack(">ih", -1, 0) + offsets for number in range(count)]
        find_coordinator(client, 0)
        until(lambda: client.send_request(OFFSET_COMMIT, 5, commits[0])[-2:] == b"\0\0")
        commit = microseconds(broker, 1, lambda: pipeline(client, OFFSET_COMMIT, 5, commits)) / count
        expiry = longest_wait(broker, 2.5)
        client.send(DELETE_TOPICS, 1, array(text("unused")) + struct.pack(">i", 60_000))
        return {"CPU µs per commit": commit, "longest wait during expiry, ms": expiry,
                "longest wait during a topic deletion, ms": longest_wait(broker, 0.5)}


def transactional_ids(program: str, count: int) -> dict[str, float]:
    with SingleLoopBroker(program, "transaction.remove.expired.transaction.cleanup.interval.ms=2000", *ONE_COORDINATOR) as broker:
        client = broker.client()
        requests = [text(f"id-{number}") + struct.pack(">i", 60_000) for number in range(count)]
        find_coordinator(client, 1)
        until(lambda: client.send_request(INIT_PRODUCER_ID, 1, requests[0])[4:6] == b"\0\0")
        cost = microseconds(broker, 1, lambda: pipeline(client, INIT_PRODUCER_ID, 1, requests)) / count
        return {"CPU µs per InitProducerId": cost, "longest wait during expiry, ms": longest_wait(broker, 2.5)}


def share_heartbeats(program: str, count: int) -> dict[str, float]:
    def compact_text(value: str) -> bytes:
        return bytes([len(value) + 1]) + value.encode()

    def heartbeat(member: str) -> bool:
        epoch = epochs.get(member, 0)
        topics = b"\0" if epoch else b"\2" + compact_text("t")
        body = compact_text("g") + compact_text(member) + struct.pack(">ib", epoch, 0) + topics + b"\0"
        client.send_flexible(SHARE_GROUP_HEARTBEAT, 1, body)
        response = client.read_response()
        if response[5:7] != b"\0\0":
            return False
        epochs[member], = struct.unpack_from(">i", response, 9 + len(member))
        return True

    with SingleLoopBroker(program, "group.share.max.size=1000", *ONE_COORDINATOR) as broker:
        broker.create_topics("t", partitions=count)
        client, members = broker.client(), [f"member-{number}" for number in range(count)]
        epochs: dict[str, int] = {}
        find_coordinator(client, 0)
        until(lambda: heartbeat(members[0]))
        # The partitions are initialized and assigned meanwhile.
        for _ in range(3):
            if not all(map(heartbeat, members)):
                raise RuntimeError("a share group heartbeat failed")
            time.sleep(0.6)
        return {"CPU µs per heartbeat": microseconds(broker, 1000, lambda: heartbeat(members[0]))}


CASES = [
    Case("short-lived producers on 50 partitions", "producers", 600, short_lived_producers),
    Case("compaction beside partitions", "partitions", 200, compaction_beside_partitions),
    Case("compaction of keys", "keys", 20_000, compaction_of_keys),
    Case("transactions in a partition", "transactions", 2000, transactions_in_a_partition),
    Case("transactional IDs", "IDs", 3000, transactional_ids),
    Case("groups with 20 offsets", "groups", 500, groups_with_offsets),
    Case("share group", "members and partitions", 100, share_heartbeats),
]
