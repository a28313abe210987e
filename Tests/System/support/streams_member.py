"""A streams group member (KIP-1071) that encodes its own requests, because no Python library supports the protocol."""
import struct
import uuid

from raw_client import RawClient

COORDINATOR_ERRORS = (14, 15, 16)
UNKNOWN_MEMBER, FENCED_EPOCH = 25, 110


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def text(value):
    return b"\0" if value is None else varint(len(value.encode()) + 1) + value.encode()


def array(items, encode=text):
    return b"\0" if items is None else varint(len(items) + 1) + b"".join(encode(item) for item in items)


def subtopology(name, sources=(), sinks=(), repartitions=(), changelogs=(), replicas=-1):
    """Encodes a subtopology whose source topics are all copartitioned."""
    def internal(policy):
        setting = text("cleanup.policy") + text(policy) + b"\0"
        return lambda topic: text(topic) + struct.pack(">ih", 0, replicas) + array([setting], bytes) + b"\0"

    join = array(range(len(sources)), struct.Struct(">h").pack) + array([]) + array([]) + b"\0"
    return (text(name) + array(sources) + array([]) + array(changelogs, internal("compact")) + array(sinks)
            + array(repartitions, internal("delete")) + array([join], bytes) + b"\0")


def word_count(group, replicas=-1):
    """Returns a topology that counts the words in the `words` topic."""
    return [subtopology("0", sources=["words"], sinks=[f"{group}-repartition"]),
            subtopology("1", repartitions=[f"{group}-repartition"], changelogs=[f"{group}-changelog"], replicas=replicas)]


class Reader:
    def __init__(self, content):
        self.content = content

    def take(self, count):
        part, self.content = self.content[:count], self.content[count:]
        return part

    def numbers(self, form):
        return struct.unpack(form, self.take(struct.calcsize(form)))

    def varint(self):
        byte = self.take(1)[0]
        return byte if byte < 128 else byte & 127 | self.varint() << 7

    def text(self):
        size = self.varint()
        return self.take(size - 1).decode() if size else None

    def structs(self, read):
        """Reads an array of structs that have no tagged fields. Returns None for a null array."""
        count = self.varint()
        return [(read(), self.varint())[0] for _ in range(count - 1)] if count else None

    def tasks(self):
        found = self.structs(lambda: (self.text(), self.numbers(f">{self.varint() - 1}i")))
        return found if found is None else {(name, partition) for name, partitions in found for partition in partitions}


class StreamsMember:
    """`active` and `standby` are the most recently assigned tasks, as (subtopology, partition) pairs. The next heartbeat reports
    them as owned, so the application must have closed all other tasks by then.
    """

    def __init__(self, servers, group, topology, login=None):
        self.servers, self.group, self.topology, self.login = servers.split(","), group, topology, login
        self.id = self.process = uuid.uuid4().hex
        self.epoch, self.active, self.standby, self.statuses = 0, set(), set(), {}
        self.coordinator = None

    def connect(self, address):
        client = RawClient(address)
        assert not self.login or client.login(*self.login)[0] == 0
        return client

    def send_request(self, client, key, version, body):
        client.request(key, version, b"\0" + body + b"\0")
        if (response := client.response()) is None:
            raise ConnectionError("the broker has closed the connection")
        return Reader(response[1:])

    def find_coordinator(self):
        self.servers.append(self.servers.pop(0))
        reader = self.send_request(self.connect(self.servers[0]), 10, 3, text(self.group) + b"\0")
        (_, code), _, _, host, (port,) = reader.numbers(">ih"), reader.text(), reader.take(4), reader.text(), reader.numbers(">i")
        if code:
            raise ConnectionError(f"no coordinator: {code}")
        return self.connect(f"{host}:{port}")

    def request(self, epoch):
        def encode_tasks(tasks):
            def part(name):
                return text(name) + array(sorted(p for n, p in tasks if n == name), struct.Struct(">i").pack) + b"\0"
            return array(sorted({name for name, _ in tasks}), part)

        topology = b"\1" + struct.pack(">i", 0) + array(self.topology, bytes) + b"\0" if epoch == 0 else b"\xff"
        return (text(self.group) + text(self.id) + struct.pack(">ii", epoch, 0) + text(None) + text(None)
                + struct.pack(">i", 300_000) + topology + encode_tasks(self.active) + encode_tasks(self.standby) + array([])
                + text(self.process) + b"\xff" + array(None) * 3 + b"\0")

    def send_heartbeat(self, epoch=None):
        """Sends a heartbeat and returns the error code, or None if no coordinator responded."""
        try:
            self.coordinator = self.coordinator or self.find_coordinator()
            reader = self.send_request(self.coordinator, 88, 1, self.request(self.epoch if epoch is None else epoch))
            (_, code), self.message, _ = reader.numbers(">ih"), reader.text(), reader.text()
        except OSError:
            code = COORDINATOR_ERRORS[0]
        if code in COORDINATOR_ERRORS:
            self.coordinator = None
            return None
        if code in (UNKNOWN_MEMBER, FENCED_EPOCH):
            self.epoch, self.active, self.standby = 0, set(), set()
        if code == 0:
            self.epoch = reader.numbers(">iiiq")[0]
            self.statuses = dict(reader.structs(lambda: (reader.take(1)[0], reader.text())))
            if (active := reader.tasks()) is not None:
                self.active, self.standby = active, reader.tasks()
        return code
