"""Checks that no request can block an event loop for long, by counting the loop's instructions for the worst case of each kind.

For scale, a core executes about 3 billion instructions per second.
"""
import contextlib
import gzip
import random
import socket
import struct
import subprocess
import time

import pytest
from command_line import martlet
from cost_fixtures import Peer, array, data, text
from callgrind_broker import TIMEOUT, PerThreadCallgrindBroker
from crc32c import crc32c
from harness import Broker, until
from share_groups import share_consumer
from wide_requests import WideRequest, schemas, uvarint

# Array lengths for the small and large variant of each request.
FEW, MANY = 500, 2000
# Instruction limit for the largest accepted request.
REQUEST_BOUND = 8_000_000_000
# Instruction limit for matching a regex against 100 long topic names, spread over many event-loop iterations.
EXPRESSION_BOUND = 1_500_000_000
# Instruction limit for a highly compressed batch, most of which is decompressed on the thread pool.
BATCH_BOUND = 100_000_000
# Instruction limit for delivering the first record to a share group with 1000 partitions.
SHARE_BOUND = 1_000_000_000
# These requests list partitions and may be up to LONG_MAX bytes. Other requests are limited to OTHER_MAX.
LONG = {
    "Fetch", "Metadata", "ListOffsets", "OffsetFetch", "OffsetCommit", "TxnOffsetCommit", "OffsetForLeaderEpoch", "DeleteRecords",
    "DescribeConfigs", "DescribeLogDirs", "WriteTxnMarkers", "ShareFetch", "ShareAcknowledge", "InitializeShareGroupState",
    "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState", "ReadShareGroupStateSummary",
}
LONG_MAX, OTHER_MAX = 8 << 20, 1 << 20
# These requests carry records or group member data, so neither size limit applies.
UNLIMITED = {"Produce", "JoinGroup", "SyncGroup"}
ELEMENTS_MAX = 400_000


@contextlib.contextmanager
def callgrind_broker(directory, *commands, settings=()):
    """Yields a broker under Valgrind. The setup commands first run against a normal broker, because Valgrind is slow."""
    quick = Broker(directory).start()
    for command in commands:
        martlet(quick, *command, input=b"1\n", text=False, timeout=None)
    quick.stop()
    quick.log.unlink()
    broker = PerThreadCallgrindBroker(directory, "auto.create.topics.enable=false", *settings)
    try:
        broker.launch()
        peer = Peer(broker.port)
        broker.loop_cost(lambda: [peer.send_request(18, 0, b"") for _ in range(500)])
        yield broker
    finally:
        broker.kill()


@pytest.fixture(scope="module")
def counted(tmp_path_factory):
    names = ["small", *(f"t{number:04}-{'a' * 150}" for number in range(100))]
    commands = [["topic", "create", *names, "-p", "1"], ["topic", "create", "n0", "-p", "100"]]
    # Under Valgrind on a busy machine, compiling the largest regex can take longer than these timeouts' defaults.
    settings = [f"{name}.timeout.ms=3600000" for name in (
        "offsets.commit", "broker.session", "group.consumer.session", "group.consumer.max.session")]
    with callgrind_broker(tmp_path_factory.mktemp("worst") / "data", *commands, settings=settings) as broker:
        yield broker


def compact(value):
    return uvarint(len(value.encode()) + 1) + value.encode()


def max_api_versions(broker):
    response = Peer(broker.port).send_request(18, 0, b"")
    count, = struct.unpack_from(">i", response, 2)
    return {key: last for key, _, last in struct.iter_unpack(">hhh", response[6:6 + 6 * count])}


def wide_requests(broker):
    """Yields a small and a large request for each array of each API that the broker supports."""
    known = schemas()
    for key, version in max_api_versions(broker).items():
        for path in WideRequest(known[key], version).arrays():
            yield [WideRequest(known[key], version, path, count) for count in (FEW, MANY)]


def send_isolated(broker, message):
    """Sends a request on a new connection, because the broker closes the connection if the request is malformed."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
        connection.sendall(data(message))
        connection.recv(1 << 20)


@pytest.mark.long
def test_largest_request_of_each_api_has_bounded_cost(counted):
    """Extrapolates from smaller requests, whose cost must grow at most linearly with their size."""
    def cost(request):
        message = request.encode()
        longest = LONG_MAX if request.name in LONG else float("inf") if request.name in UNLIMITED else OTHER_MAX
        return counted.loop_cost(lambda: send_isolated(counted, message)), min(longest / len(message), ELEMENTS_MAX / request.parts)

    too_expensive, superlinear = {}, {}
    for short, long in wide_requests(counted):
        many, factor = cost(long)
        if many * factor > REQUEST_BOUND:
            too_expensive[long.name + long.path] = f"{many * factor / 1e9:.1f} billion"
        # A cost below MANY squared cannot include a quadratic term.
        if many > MANY * MANY and many > 2 * MANY / FEW * (few := cost(short)[0]):
            superlinear[long.name + long.path] = (few, many)
    assert not too_expensive and not superlinear
    assert "malformed" not in counted.log.read_text()


def test_oversized_request_closes_the_connection_and_is_logged(broker):
    # Metadata and DescribeGroups.
    for key, longest in [(3, LONG_MAX), (15, OTHER_MAX)]:
        with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
            connection.sendall(data(struct.pack(">hhih", key, 1, 7, -1) + bytes(longest + 1)))
            assert connection.recv(1) == b""
    # Produce requests have no such size limit, so exceed the element limit instead.
    with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
        connection.sendall(data(WideRequest(schemas()[0], 9, ".TopicData.PartitionData", ELEMENTS_MAX).encode()))
        assert connection.recv(1) == b""
    until(lambda: broker.log.read_text().count("include fewer topics, partitions or other items per request") == 3)


class Subscriber(Peer):
    """The only member of a consumer group."""

    def __init__(self, port, group):
        super().__init__(port)
        self.group = group
        until(lambda: self.send_request(10, 1, text(group) + b"\0")[4:6] == bytes(2) or None, TIMEOUT)

    def heartbeat(self, epoch, subscription=bytes(5)):
        head = compact(self.group) + compact("member") + struct.pack(">i", epoch) + b"\0\0"
        self.send_flexible(68, 1, head + struct.pack(">i", -1 if epoch else 60_000) + subscription)
        return self.read_response()

    def subscribe(self, expression):
        """Subscribes with a regex, and returns the error code once the coordinator has loaded its log."""
        def code():
            found, = struct.unpack_from(">h", self.heartbeat(0, b"\1" + compact(expression) + b"\0\1\0"), 5)
            return None if found in (14, 15, 16) else [found]
        return until(code, TIMEOUT)[0]


@pytest.mark.production_build
def test_topic_regex_is_matched_incrementally(counted):
    member = Subscriber(counted.port, "patterns")

    def is_assigned():
        response = member.heartbeat(1)
        assert response[5:7] == bytes(2), response
        return len(response) > 500

    def subscribe():
        assert member.subscribe(".?" * 1300) == 0
        # The assignment arrives after all topic names have been matched.
        until(is_assigned, TIMEOUT)

    assert counted.loop_cost(subscribe) < EXPRESSION_BOUND


@pytest.mark.production_build
def test_regex_compilation_has_bounded_cost(counted):
    """Repeats each fragment as often as the broker accepts, and then as often as fits in a request."""
    member = Subscriber(counted.port, "compiled")
    assert member.subscribe("first") == 0
    for part, most in [("\\PL", 40), ("a?", 2000), ("x{0,900}", 2), ("(|a){100}", 18), ("[B-\U0001e900]", 4000)]:
        for count in (most, 32_000 // len(part.encode())):
            assert counted.loop_cost(lambda: member.subscribe("(?i)" + part * count)) < EXPRESSION_BOUND, (part, count)  # noqa: B023


def compressed_batch(size, codec=1, compress=gzip.compress):
    """Returns a compressed batch with one record of `size` zero bytes."""
    record = b"\0\0\0\1" + uvarint(size << 1) + bytes(size) + b"\0"
    now = int(time.time() * 1000)
    tail = struct.pack(">hiqqqhii", codec, 0, now, now, -1, -1, -1, 1) + compress(uvarint(len(record) << 1) + record)
    return struct.pack(">qiib", 0, len(tail) + 9, -1, 2) + struct.pack(">I", crc32c(tail)) + tail


def produce(peer, topic, batch, count=1):
    """Produces a batch to each of the first `count` partitions, and asserts that all accept it."""
    partitions = [struct.pack(">i", index) + data(batch) for index in range(count)]
    response = peer.send_request(0, 7, struct.pack(">hhi", -1, -1, 120_000) + array(text(topic) + array(*partitions)))
    assert [code for _, code, *_ in struct.iter_unpack(">ihqqq", response[10 + len(topic):-4])] == [0] * count


@pytest.mark.production_build
def test_highly_compressed_batch_is_decompressed_off_the_event_loop(counted):
    batch = compressed_batch(120 << 20)
    assert len(batch) < 128 << 10
    peer = Peer(counted.port)
    assert counted.loop_cost(lambda: produce(peer, "small", batch)) < BATCH_BOUND

    def search():
        response = peer.send_request(2, 1, struct.pack(">i", -1) + array(text("small") + array(struct.pack(">iq", 0, 1))))
        assert response[-18:-16] == bytes(2) and response[-8:] == bytes(8)

    assert counted.loop_cost(search) < BATCH_BOUND


@pytest.mark.production_build
def test_many_batches_in_one_request_are_decompressed_off_the_event_loop(counted):
    """Each batch alone is too small to be offloaded to the thread pool."""
    noise = random.Random(1).randbytes(15_000)
    batch = compressed_batch(900_000, compress=lambda content: gzip.compress(content[:100] + noise + content[100 + len(noise):]))
    peer = Peer(counted.port)
    one = counted.loop_cost(lambda: produce(peer, "n0", batch))
    assert counted.loop_cost(lambda: produce(peer, "n0", batch, 100)) < 30 * one


def test_codec_contexts_do_not_retain_large_windows(broker):
    def compress(content):
        return subprocess.run(["zstd", "--long=27"], input=content, capture_output=True, check=True).stdout

    martlet(broker, "topic", "create", "zeros", "-p", "1", text=False, timeout=None)
    produce(Peer(broker.port), "zeros", compressed_batch(100 << 20, 4, compress))
    assert broker.resident_kib("VmHWM") > 100 << 10, "the window was not used"
    until(lambda: broker.resident_kib() < 60 << 10, 60, "the memory is not given back")


@pytest.mark.long
def test_create_acls_and_init_producer_id_costs_do_not_grow_with_acl_count(tmp_path):
    settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]

    def create_acls(peer, *names, user="other"):
        each = [b"\2" + text(name) + b"\4" + text(f"User:{user}") + text("*") + b"\4\3" for name in names]
        assert peer.send_request(30, 1, array(*each))[8:10] == bytes(2)

    def producer_id(peer):
        return peer.send_request(22, 1, struct.pack(">hi", -1, 1000))[4:6] == bytes(2)

    def costs(round_):
        return [
            min(broker.loop_cost(lambda: create_acls(peer, f"new{round_}.{number}")) for number in range(3)),  # noqa: B023
            min(broker.loop_cost(lambda: producer_id(peer)) for _ in range(3))]

    with callgrind_broker(tmp_path / "data", settings=settings) as broker:
        peer = Peer(broker.port)
        create_acls(peer, "shop.", user="ANONYMOUS")
        until(lambda: producer_id(peer))
        few = costs(1)
        for start in range(0, 10_000, 1000):
            create_acls(peer, *(f"team{number}." for number in range(start, start + 1000)))
        # A linear scan would take at least 100 instructions per ACL.
        assert all(many < before + 1_000_000 for before, many in zip(few, costs(2))), few


@pytest.mark.long
def test_share_group_visits_each_partition_once(tmp_path):
    """Loading one share partition's state must not trigger a rescan of all the others."""
    commands = [["topic", "create", "wide", "-p", "1000"], ["group", "set", "workers", "share.auto.offset.reset=earliest"],
                ["produce", "wide", "-p", "999"]]
    # Under Valgrind, an event-loop iteration can exceed the default timeouts, and the resulting retries would inflate the count.
    settings = ["broker.session.timeout.ms=600000", "share.coordinator.write.timeout.ms=600000"]
    with callgrind_broker(tmp_path / "data", *commands, settings=settings) as broker:
        consumer = share_consumer(broker.address, "workers", "wide")
        cost = broker.loop_cost(lambda: until(lambda: consumer.poll(1), 300))
        consumer.close()
        assert cost < SHARE_BOUND, cost


def join(kind, members):
    """Sends every member's first heartbeat, reads the responses, and retries until all have joined. Each member subscribes to one
    topic and owns no partitions.
    """
    left = list(members)

    def attempt():
        for number, peer in left:
            head, topics = compact(kind) + compact(f"member-{number}") + struct.pack(">i", 0), b"\2" + compact("jobs")
            if kind == "consumer":
                peer.send_flexible(68, 0, head + b"\0\0" + struct.pack(">i", 300_000) + topics + b"\0\1\0")
            else:
                peer.send_flexible(76, 1, head + b"\0" + topics + b"\0")
        left[:] = [member for member in left if member[1].read_response()[5:7] != bytes(2)]
        return not left

    until(lambda: members[0][1].send_request(10, 1, text(kind) + b"\0")[4:6] == bytes(2) or None, TIMEOUT)
    until(attempt, TIMEOUT)


@pytest.mark.parametrize("kind, count", [("consumer", 1500), ("share", 1000)])
@pytest.mark.release
def test_memory_for_concurrent_joins_is_linear_in_member_count(make_broker, kind, count):
    broker = make_broker("group.share.max.size=1000")
    martlet(broker, "topic", "create", "jobs", "-p", "100", text=False, timeout=None)
    members = [(number, Peer(broker.port)) for number in range(count)]
    join(kind, members[:1])
    before = broker.resident_kib("VmHWM")
    join(kind, members[1:])
    assert broker.resident_kib("VmHWM") - before < 60 << 10


@pytest.mark.long
def test_join_cost_grows_little_with_group_size(tmp_path):
    """Excludes the target assignment, which is recomputed only periodically."""
    settings = ["offsets.topic.num.partitions=1", "group.share.max.size=1000"]
    for kind in ("consumer", "share"):
        settings += [f"group.{kind}.{key}=600000" for key in (
            "assignment.interval.ms", "max.assignment.interval.ms", "session.timeout.ms", "max.session.timeout.ms")]
    with callgrind_broker(tmp_path / "data", ["topic", "create", "jobs", "-p", "100"], settings=settings) as broker:
        peers = [Peer(broker.port) for _ in range(50)]

        def growth(kind):
            rounds = [list(enumerate(peers, start)) for start in range(0, 1000, len(peers))]

            def cheapest(some):
                return min(broker.loop_cost(lambda members=members: join(kind, members)) for members in some)

            few = cheapest(rounds[:4])
            for members in rounds[4:-4]:
                join(kind, members)
            return cheapest(rounds[-4:]) / few

        found = {kind: growth(kind) for kind in ("consumer", "share")}
        assert max(found.values()) < 2, found
