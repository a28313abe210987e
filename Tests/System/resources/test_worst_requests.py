"""No client keeps an event loop for long, whatever it sends: the worst of each kind, with the instructions of the loop. A core does
some 3 billion a second."""
import contextlib
import gzip
import random
import socket
import struct
import subprocess
import time

import pytest
from cost_fixtures import Peer, array, data, text
from counted_broker import CountedThreads
from crc32c import crc32c
from harness import BINARY, Broker, until
from share_groups import share_consumer
from wide_requests import WideRequest, schemas, variable

# Elements of the short and the long form of each request.
FEW, MANY = 500, 2000
# For the longest request that is taken.
REQUEST_BOUND = 8_000_000_000
# For an expression and 100 topics with long names, in many turns of the loop.
EXPRESSION_BOUND = 1_500_000_000
# For a small batch of much content, most of which the pool reads.
BATCH_BOUND = 100_000_000
# For the first record of a share group with 1000 partitions.
SHARE_BOUND = 1_000_000_000
# The longest requests that are taken: of these, which name partitions, and of all others.
LONG = {
    "Fetch", "Metadata", "ListOffsets", "OffsetFetch", "OffsetCommit", "TxnOffsetCommit", "OffsetForLeaderEpoch", "DeleteRecords",
    "DescribeConfigs", "DescribeLogDirs", "WriteTxnMarkers", "ShareFetch", "ShareAcknowledge", "InitializeShareGroupState",
    "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState", "ReadShareGroupStateSummary",
}
LONG_MAX, OTHER_MAX = 8 << 20, 1 << 20
# They carry records or what members write, and have any length.
UNLIMITED = {"Produce", "JoinGroup", "SyncGroup"}
PARTS_MAX = 400_000


@contextlib.contextmanager
def counted_broker(folder, *commands, settings=()):
    """With what the commands make: valgrind is slow."""
    quick = Broker(folder).start()
    for command in commands:
        subprocess.run([BINARY, *command, "-b", quick.address], check=True, capture_output=True, input=b"1\n")
    quick.stop()
    quick.log.unlink()
    broker = CountedThreads(folder, "auto.create.topics.enable=false", *settings)
    try:
        broker.launch()
        peer = Peer(broker.port)
        broker.of_loop(lambda: [peer.ask(18, 0, b"") for _ in range(500)])
        yield broker
    finally:
        broker.kill()


@pytest.fixture(scope="module")
def counted(tmp_path_factory):
    names = ["small", *(f"t{number:04}-{'a' * 150}" for number in range(100))]
    commands = [["topic", "create", *names, "-p", "1"], ["topic", "create", "n0", "-p", "100"]]
    with counted_broker(tmp_path_factory.mktemp("worst") / "data", *commands) as broker:
        yield broker


def compact(value):
    return variable(len(value.encode()) + 1) + value.encode()


def versions_of(broker):
    answer = Peer(broker.port).ask(18, 0, b"")
    count, = struct.unpack_from(">i", answer, 2)
    return {key: last for key, _, last in struct.iter_unpack(">hhh", answer[6:6 + 6 * count])}


def wide_requests(broker):
    """Each array of each request that the broker serves, with few elements and with many."""
    known = schemas()
    for key, version in versions_of(broker).items():
        for path in WideRequest(known[key], version).arrays():
            yield [WideRequest(known[key], version, path, count) for count in (FEW, MANY)]


def send_alone(broker, message):
    """Over a connection of its own: a malformed request ends it."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
        connection.sendall(data(message))
        connection.recv(1 << 20)


@pytest.mark.production_build
def test_the_longest_request_of_each_kind_is_handled_soon(counted):
    """Measured on shorter ones, whose costs must grow no faster than their lengths."""
    def cost(request):
        message = request.encode()
        longest = LONG_MAX if request.name in LONG else float("inf") if request.name in UNLIMITED else OTHER_MAX
        return counted.of_loop(lambda: send_alone(counted, message)), min(longest / len(message), PARTS_MAX / request.parts)

    dear, steep = {}, {}
    for short, long in wide_requests(counted):
        many, factor = cost(long)
        if many * factor > REQUEST_BOUND:
            dear[long.name + long.path] = f"{many * factor / 1e9:.1f} billion"
        # Where so many parts cost little, no square of their number is in it.
        if many > MANY * MANY and many > 2 * MANY / FEW * (few := cost(short)[0]):
            steep[long.name + long.path] = (few, many)
    assert not dear and not steep
    assert "malformed" not in counted.log.read_text()


def test_a_request_with_too_many_parts_ends_its_connection_and_says_so(broker):
    # Metadata and DescribeGroups.
    for key, longest in [(3, LONG_MAX), (15, OTHER_MAX)]:
        with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
            connection.sendall(data(struct.pack(">hhih", key, 1, 7, -1) + bytes(longest + 1)))
            assert connection.recv(1) == b""
    # A produce has any length.
    with socket.create_connection(("127.0.0.1", broker.port), timeout=120) as connection:
        connection.sendall(data(WideRequest(schemas()[0], 9, ".TopicData.PartitionData", PARTS_MAX).encode()))
        assert connection.recv(1) == b""
    until(lambda: broker.log.read_text().count("name fewer topics, partitions or other things at once") == 3)


class Subscriber(Peer):
    """The only member of a consumer group."""

    def __init__(self, port, group):
        super().__init__(port)
        self.group = group
        until(lambda: self.ask(10, 1, text(group) + b"\0")[4:6] == bytes(2) or None, 60)

    def heartbeat(self, epoch, subscription=bytes(5)):
        head = compact(self.group) + compact("member") + struct.pack(">i", epoch) + b"\0\0"
        self.send_flexible(68, 1, head + struct.pack(">i", -1 if epoch else 60_000) + subscription)
        return self.answer()

    def subscribe(self, expression):
        """The code of the coordinator's response, when that has read its log."""
        def code():
            found, = struct.unpack_from(">h", self.heartbeat(0, b"\1" + compact(expression) + b"\0\1\0"), 5)
            return None if found in (14, 15, 16) else [found]
        return until(code, 60)[0]


@pytest.mark.production_build
def test_an_expression_for_topics_is_matched_in_small_steps(counted):
    member = Subscriber(counted.port, "patterns")

    def subscribe():
        assert member.subscribe(".?" * 1300) == 0
        # The partitions come when all names are matched.
        until(lambda: len(member.heartbeat(1)) > 500 or None, 60)

    assert counted.of_loop(subscribe) < EXPRESSION_BOUND


@pytest.mark.production_build
def test_no_expression_takes_long_to_compile(counted):
    """Of each part the most that are taken, and the most that a request can have."""
    member = Subscriber(counted.port, "compiled")
    assert member.subscribe("first") == 0
    for part, most in [("\\PL", 40), ("a?", 2000), ("x{0,900}", 2), ("(|a){100}", 18), ("[B-\U0001e900]", 4000)]:
        for count in (most, 32_000 // len(part.encode())):
            assert counted.of_loop(lambda: member.subscribe("(?i)" + part * count)) < EXPRESSION_BOUND, (part, count)  # noqa: B023


def compressed_batch(size, codec=1, compress=gzip.compress):
    """A batch with one record of `size` zeros, as a codec makes it small."""
    record = b"\0\0\0\1" + variable(size << 1) + bytes(size) + b"\0"
    now = int(time.time() * 1000)
    tail = struct.pack(">hiqqqhii", codec, 0, now, now, -1, -1, -1, 1) + compress(variable(len(record) << 1) + record)
    return struct.pack(">qiib", 0, len(tail) + 9, -1, 2) + struct.pack(">I", crc32c(tail)) + tail


def produce(peer, topic, batch, count=1):
    """Sends a batch to each of the first partitions, and expects that all take it."""
    partitions = [struct.pack(">i", index) + data(batch) for index in range(count)]
    answer = peer.ask(0, 7, struct.pack(">hhi", -1, -1, 120_000) + array(text(topic) + array(*partitions)))
    assert [code for _, code, *_ in struct.iter_unpack(">ihqqq", answer[10 + len(topic):-4])] == [0] * count


@pytest.mark.production_build
def test_a_small_batch_with_much_content_is_read_beside_the_loop(counted):
    batch = compressed_batch(120 << 20)
    assert len(batch) < 128 << 10
    peer = Peer(counted.port)
    assert counted.of_loop(lambda: produce(peer, "small", batch)) < BATCH_BOUND

    def search():
        answer = peer.ask(2, 1, struct.pack(">i", -1) + array(text("small") + array(struct.pack(">iq", 0, 1))))
        assert answer[-18:-16] == bytes(2) and answer[-8:] == bytes(8)

    assert counted.of_loop(search) < BATCH_BOUND


@pytest.mark.production_build
def test_many_batches_in_one_request_are_read_beside_the_loop(counted):
    """Each is too small for the pool."""
    noise = random.Random(1).randbytes(15_000)
    batch = compressed_batch(900_000, compress=lambda content: gzip.compress(content[:100] + noise + content[100 + len(noise):]))
    peer = Peer(counted.port)
    one = counted.of_loop(lambda: produce(peer, "n0", batch))
    assert counted.of_loop(lambda: produce(peer, "n0", batch, 100)) < 30 * one


def test_no_context_of_a_codec_keeps_a_large_window(broker):
    def compress(content):
        return subprocess.run(["zstd", "--long=27"], input=content, capture_output=True, check=True).stdout

    subprocess.run([BINARY, "topic", "create", "zeros", "-p", "1", "-b", broker.address], check=True, capture_output=True)
    produce(Peer(broker.port), "zeros", compressed_batch(100 << 20, 4, compress))
    assert broker.resident_kib("VmHWM") > 100 << 10, "the window was not used"
    until(lambda: broker.resident_kib() < 60 << 10, 60, "the memory is not given back")


@pytest.mark.production_build
def test_a_new_rule_and_a_producer_id_cost_no_more_with_many_rules(tmp_path):
    settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]

    def rules(peer, *names, user="other"):
        each = [b"\2" + text(name) + b"\4" + text(f"User:{user}") + text("*") + b"\4\3" for name in names]
        assert peer.ask(30, 1, array(*each))[8:10] == bytes(2)

    def producer_id(peer):
        return peer.ask(22, 1, struct.pack(">hi", -1, 1000))[4:6] == bytes(2)

    def costs(round_):
        return [
            min(broker.of_loop(lambda: rules(peer, f"new{round_}.{number}")) for number in range(3)),  # noqa: B023
            min(broker.of_loop(lambda: producer_id(peer)) for _ in range(3))]

    with counted_broker(tmp_path / "data", settings=settings) as broker:
        peer = Peer(broker.port)
        rules(peer, "shop.", user="ANONYMOUS")
        until(lambda: producer_id(peer))
        few = costs(1)
        for start in range(0, 10_000, 1000):
            rules(peer, *(f"team{number}." for number in range(start, start + 1000)))
        # A look at each rule would take a hundred instructions at least.
        assert all(many < before + 1_000_000 for before, many in zip(few, costs(2))), few


@pytest.mark.production_build
def test_a_share_group_looks_at_each_of_its_partitions_once(tmp_path):
    """When the state of one has come, it does not look at all others again."""
    commands = [["topic", "create", "wide", "-p", "1000"], ["group", "set", "workers", "share.auto.offset.reset=earliest"],
                ["produce", "wide", "-p", "999"]]
    # Under valgrind a turn of the loop can take longer than these by default, and work that is repeated then would count, too.
    settings = ["broker.session.timeout.ms=600000", "share.coordinator.write.timeout.ms=600000"]
    with counted_broker(tmp_path / "data", *commands, settings=settings) as broker:
        consumer = share_consumer(broker.address, "workers", "wide")
        cost = broker.of_loop(lambda: until(lambda: consumer.poll(1), 300))
        consumer.close()
        assert cost < SHARE_BOUND, cost


def join(kind, members):
    """Sends the first heartbeats of all members, then reads their responses, until all are in the group. Each subscribes to one
    topic, and has no partitions."""
    left = list(members)

    def attempt():
        for number, peer in left:
            head, topics = compact(kind) + compact(f"member-{number}") + struct.pack(">i", 0), b"\2" + compact("jobs")
            if kind == "consumer":
                peer.send_flexible(68, 0, head + b"\0\0" + struct.pack(">i", 300_000) + topics + b"\0\1\0")
            else:
                peer.send_flexible(76, 1, head + b"\0" + topics + b"\0")
        left[:] = [member for member in left if member[1].answer()[5:7] != bytes(2)]
        return not left

    until(lambda: members[0][1].ask(10, 1, text(kind) + b"\0")[4:6] == bytes(2) or None, 60)
    until(attempt, 120)


@pytest.mark.parametrize("kind, count", [("consumer", 1500), ("share", 1000)])
@pytest.mark.release
def test_members_that_join_at_once_take_memory_for_each_and_not_for_each_pair(make_broker, kind, count):
    broker = make_broker("group.share.max.size=1000")
    subprocess.run([BINARY, "topic", "create", "jobs", "-p", "100", "-b", broker.address], check=True, capture_output=True)
    members = [(number, Peer(broker.port)) for number in range(count)]
    join(kind, members[:1])
    before = broker.resident_kib("VmHWM")
    join(kind, members[1:])
    assert broker.resident_kib("VmHWM") - before < 60 << 10


@pytest.mark.production_build
def test_a_member_costs_little_more_in_a_large_group_than_in_a_small_one(tmp_path):
    """Without the new assignment, which comes only now and then."""
    settings = ["offsets.topic.num.partitions=1", "group.share.max.size=1000"]
    for kind in ("consumer", "share"):
        settings += [f"group.{kind}.{key}=600000" for key in (
            "assignment.interval.ms", "max.assignment.interval.ms", "session.timeout.ms", "max.session.timeout.ms")]
    with counted_broker(tmp_path / "data", ["topic", "create", "jobs", "-p", "100"], settings=settings) as broker:
        peers = [Peer(broker.port) for _ in range(50)]

        def growth(kind):
            rounds = [list(enumerate(peers, start)) for start in range(0, 1000, len(peers))]

            def cheapest(some):
                return min(broker.of_loop(lambda members=members: join(kind, members)) for members in some)

            few = cheapest(rounds[:4])
            for members in rounds[4:-4]:
                join(kind, members)
            return cheapest(rounds[-4:]) / few

        found = {kind: growth(kind) for kind in ("consumer", "share")}
        assert max(found.values()) < 2, found
