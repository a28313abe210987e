"""Growth cases for fetches, Metadata, queue consumers, ACLs, quotas and other frequent requests."""
import struct
import types
from collections.abc import Callable, Iterable

import measuring
from growth_case import Case, Client, SingleLoopBroker, record_batch

# isort: split
from bulk_amqp import BulkClient, message
from cost_fixtures import array, text

FETCH, LIST_OFFSETS, METADATA, INIT_PRODUCER_ID = 1, 2, 3, 22
DESCRIBE_ACLS, CREATE_ACLS, DELETE_ACLS, DESCRIBE_QUOTAS, ALTER_QUOTAS = 29, 30, 31, 48, 49
NO_SESSION, NEW_SESSION = (0, -1), (0, 0)
BATCH = record_batch([(None, b"x" * 100)])
TOPIC, CLUSTER, LITERAL, PREFIXED, WRITE, ALTER, CREATE, ALLOW = 2, 4, 3, 4, 4, 7, 5, 3


def microseconds(broker: SingleLoopBroker, count: int, action: Callable[[int], object]) -> float:
    """The broker's CPU time for each of `count` calls."""
    before = broker.cpu_seconds()
    for number in range(count):
        action(number)
    return (broker.cpu_seconds() - before) / count * 1e6


def fetch(offsets: Iterable[tuple[int, int]], wait_ms: int, min_bytes: int = 1, session: tuple[int, int] = NO_SESSION) -> bytes:
    partitions = [struct.pack(">iqqi", index, offset, -1, 1 << 20) for index, offset in offsets]
    head = struct.pack(">iiiibii", -1, wait_ms, min_bytes, 50 << 20, 0, *session)
    return bytes(head + array(*([text("t") + array(*partitions)] if partitions else [])) + array())


def open_session(client: Client, partitions: int) -> int:
    response = client.send_request(FETCH, 7, fetch(((index, 0) for index in range(partitions)), 0, session=NEW_SESSION))
    return int(struct.unpack_from(">i", response, 6)[0])


def waiting_fetch(program: str, size: int) -> dict[str, float]:
    count = 1000
    with SingleLoopBroker(program) as broker:
        broker.create_topics("t", partitions=size)
        reader, writer = broker.client(), broker.client()
        # The first write to a partition costs more.
        writer.produce("t", dict.fromkeys(range(size), BATCH))
        reader.send(FETCH, 7, fetch(((index, 1) for index in range(size)), 600_000, count * len(BATCH), NEW_SESSION))
        cost = microseconds(broker, count, lambda number: writer.produce("t", {number % size: BATCH}))
        reader.read_response()
        return {"CPU µs per record": cost}


def idle_partitions(program: str, size: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        broker.create_topics("t", partitions=size)
        reader, writer = broker.client(), broker.client()
        session_id = open_session(reader, size)
        reader.send_request(FETCH, 7, fetch([], 0, session=(session_id, 1)))

        def deliver(request: bytes) -> None:
            reader.send(FETCH, 7, request)
            writer.produce("t", {0: BATCH})
            reader.read_response()

        count, idle = 100, [(index, 0) for index in range(1, size)]
        latest = struct.pack(">i", -1) + array(text("t") + array(*(struct.pack(">iq", index, -1) for index in range(size))))
        return {
            "CPU µs per record with a session":
                microseconds(broker, count, lambda n: deliver(fetch([(0, n)], 60_000, session=(session_id, n + 2)))),
            "CPU µs per record and partition without a session":
                microseconds(broker, count, lambda n: deliver(fetch([(0, count + n), *idle], 60_000))) / size,
            "CPU µs per partition of ListOffsets":
                microseconds(broker, 20, lambda _: reader.send_request(LIST_OFFSETS, 1, latest)) / size,
            "CPU µs per partition of Produce":
                microseconds(broker, 20, lambda _: writer.produce("t", dict.fromkeys(range(size), BATCH))) / size,
        }


def full_session_cache(program: str, size: int) -> dict[str, float]:
    with SingleLoopBroker(program, f"max.incremental.fetch.session.cache.slots={size}") as broker:
        broker.create_topics("t")
        client = broker.client()
        for _ in range(size):
            open_session(client, 1)
        return {"CPU µs per fetch that gets no session": microseconds(broker, 300, lambda _: open_session(client, 1))}


def metadata(partitions_per_topic: int) -> Callable[[str, int], dict[str, float]]:
    def measure(program: str, size: int) -> dict[str, float]:
        with SingleLoopBroker(program) as broker:
            names = [f"orders.region.service-{number:05}" for number in range(size // partitions_per_topic)]
            for start in range(0, len(names), 500):
                broker.create_topics(*names[start:start + 500], partitions=partitions_per_topic)
            client = broker.client()

            def describe(_: int) -> None:
                client.send_request(METADATA, 4, struct.pack(">ib", -1, 0))

            costs = {"CPU ms of the first request": microseconds(broker, 1, describe) / 1000,
                     "CPU ms of a later request": microseconds(broker, 20, describe) / 1000}
            broker.create_topics("new")
            return costs | {"CPU ms after a new topic": microseconds(broker, 1, describe) / 1000}
    return measure


def busy_workers(program: str, size: int) -> dict[str, float]:
    count, port = 1000, measuring.free_port()
    with SingleLoopBroker(program, f"martlet.amqp.listeners=AMQP://127.0.0.1:{port}") as broker:
        broker.create_topics("t")
        with BulkClient(types.SimpleNamespace(amqp_port=port)) as client:
            client.declare("jobs")
            for _ in range(size):
                client.consume("jobs", 1)
            # Waiting for confirms would discard the deliveries on the same connection.
            with BulkClient(types.SimpleNamespace(amqp_port=port)) as publisher:
                publisher.publish({number: message("", "jobs", number) for number in range(size + count)}, set())
            for _ in range(size):
                client.receive()

            def finish_job(number: int) -> None:
                client.ack(number + 1)
                client.receive()

            return {"CPU µs per message": microseconds(broker, count, finish_job)}


def acl(name: str, user: str = "ANONYMOUS", pattern: int = LITERAL, kind: int = TOPIC, operation: int = WRITE) -> bytes:
    return bytes(bytes([kind]) + text(name) + bytes([pattern]) + text(f"User:{user}") + text("*") + bytes([operation, ALLOW]))


def many_acls(program: str, size: int) -> dict[str, float]:
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    with SingleLoopBroker(program, authorizer, "allow.everyone.if.no.acl.found=true") as broker:
        broker.create_topics("t")
        client = broker.client()
        # Half belong to the client, and half to as many other principals.
        rules = [acl(f"team-{n}.", f"u{n}", PREFIXED) if n % 2 else acl(f"topic-{n}") for n in range(size)]
        # Without these, the default policy would allow InitProducerId before any ACL is consulted.
        rules += [acl("*", "other"), acl("t"), *(acl("kafka-cluster", kind=CLUSTER, operation=each) for each in (ALTER, CREATE))]
        for start in range(0, len(rules), 1000):
            client.send_request(CREATE_ACLS, 1, array(*rules[start:start + 1000]))

        def change(number: int) -> None:
            client.send_request(CREATE_ACLS, 1, array(acl(f"new-{number}")))
            client.send_request(DELETE_ACLS, 1, array(acl(f"new-{number}")))

        return {
            "CPU µs to create and delete one": microseconds(broker, 20, change),
            "CPU µs to describe one": microseconds(broker, 20, lambda _: client.send_request(DESCRIBE_ACLS, 1, acl("t"))),
            "CPU µs of InitProducerId":
                microseconds(broker, 20, lambda _: client.send_request(INIT_PRODUCER_ID, 0, struct.pack(">hi", -1, 0))),
            "CPU µs of a new client's Produce": microseconds(broker, 50, lambda _: broker.client().produce("t", {0: BATCH})),
        }


def many_quotas(program: str, size: int) -> dict[str, float]:
    def set_quotas(numbers: Iterable[int], rate: float) -> None:
        change = array(text("producer_byte_rate") + struct.pack(">d?", rate, False))
        entries = [array(text("client-id") + text(f"c{number}")) + change for number in numbers]
        client.send_request(ALTER_QUOTAS, 0, array(*entries) + b"\0")

    def produce_as(number: int) -> None:
        topics = array(text("t") + array(struct.pack(">ii", 0, len(BATCH)) + BATCH))
        frame = struct.pack(">hhi", 0, 3, 7) + text(f"c{number % size}") + struct.pack(">hhi", -1, 1, 60_000) + topics
        client.socket.sendall(struct.pack(">i", len(frame)) + frame)
        client.read_response()

    with SingleLoopBroker(program) as broker:
        broker.create_topics("t")
        client = broker.client()
        for start in range(0, size, 1000):
            set_quotas(range(start, min(size, start + 1000)), 1e9)
        one = array(text("client-id") + b"\0" + text("c1")) + b"\0"
        return {
            "CPU µs to change one": microseconds(broker, 20, lambda number: set_quotas([number], 2e9)),
            "CPU µs to describe one": microseconds(broker, 5, lambda _: client.send_request(DESCRIBE_QUOTAS, 0, one)),
            "CPU µs of a Produce, with client IDs in turn": microseconds(broker, 2 * size, produce_as),
        }


CASES = [
    Case("fetch that waits for fetch.min.bytes", "partitions", 20, waiting_fetch),
    Case("requests with many partitions", "partitions", 100, idle_partitions),
    Case("full fetch session cache", "sessions", 1000, full_session_cache),
    Case("Metadata of topics with ten partitions", "partitions", 1000, metadata(10)),
    Case("Metadata of topics with one partition", "partitions", 1000, metadata(1)),
    Case("queue with busy workers", "workers", 500, busy_workers),
    Case("ACLs", "ACLs", 5000, many_acls),
    Case("client quotas", "client IDs", 2000, many_quotas),
]
