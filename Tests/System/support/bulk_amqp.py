"""A raw-socket AMQP client for bursts of numbered messages. Unlike pika, it pipelines confirms and reads only on request."""
import struct

import pika.data
import pika.spec
from amqp_fixtures import method, opened

MAX_BODY_FRAME = 131_064
CONNECTION_CLOSE, CHANNEL_CLOSE = (10, 50), (20, 40)
BASIC_DELIVER, BASIC_ACK, BASIC_NACK = (60, 60), (60, 80), (60, 120)


def frame(kind, payload):
    return struct.pack(">BHI", kind, 1, len(payload)) + payload + b"\xce"


def names(*texts):
    """Encodes the reserved field and the short strings that most methods begin with."""
    return b"\0\0" + b"".join(bytes([len(text)]) + text.encode() for text in texts)


def table(values):
    pieces = []
    pika.data.encode_table(pieces, values)
    return b"".join(pieces)


def message(exchange, key, number, size=10, **properties):
    """Returns the frames of a persistent message whose body starts with `number`."""
    body = struct.pack(">Q", number).ljust(size, b"\x01")
    encoded = b"".join(pika.spec.BasicProperties(delivery_mode=2, **properties).encode())
    return b"".join([
        method(1, 60, 40, names(exchange, key) + b"\0"), frame(2, struct.pack(">HHQ", 60, 0, size) + encoded),
        *(frame(3, body[start:start + MAX_BODY_FRAME]) for start in range(0, size, MAX_BODY_FRAME))])


class BulkClient:
    """A connection with one channel in confirm mode."""

    def __init__(self, broker, timeout=120):
        self.socket = opened(broker)
        self.socket.settimeout(timeout)
        self.reader = self.socket.makefile("rb")
        self.published = 0
        self.call(85, 10, b"\0")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def read(self, count):
        if len(data := self.reader.read(count)) < count:
            raise ConnectionResetError("the broker closed the connection")
        return data

    def read_frame(self):
        return self.read(int.from_bytes(self.read(7)[3:]) + 1)[:-1]

    def expect(self, *wanted):
        """Skips to the next of the `wanted` methods, and returns its ID and fields."""
        while True:
            payload = self.read_frame()
            found = struct.unpack_from(">HH", payload)
            assert found not in (CONNECTION_CLOSE, CHANNEL_CLOSE), payload
            if found in wanted:
                return found, payload[4:]

    def call(self, class_id, method_id, fields):
        self.socket.sendall(method(1, class_id, method_id, fields))
        return self.expect((class_id, method_id + 1))[1]

    def declare(self, queue, arguments=None, exclusive=False):
        """Declares a durable or an exclusive queue, and returns its number of ready messages."""
        return int.from_bytes(self.call(50, 10, names(queue) + (b"\x04" if exclusive else b"\x02") + table(arguments))[-8:-4])

    def bind(self, queue, exchange):
        self.call(50, 20, names(queue, exchange, "") + b"\0" + table({}))

    def publish(self, messages, confirmed):
        """Sends `messages`, a dictionary of frames by number. Adds each number to `confirmed` as its confirm arrives."""
        pending = dict(enumerate(messages, self.published + 1))
        self.published += len(pending)
        self.socket.sendall(b"".join(messages.values()))
        while pending:
            kind, fields = self.expect(BASIC_ACK, BASIC_NACK)
            last, flags = struct.unpack(">QB", fields)
            numbers = [pending.pop(tag) for tag in ([tag for tag in pending if tag <= last] if flags & 1 else [last])]
            if kind == BASIC_ACK:
                confirmed.update(numbers)

    def consume(self, queue, prefetch):
        self.call(60, 10, struct.pack(">IHB", 0, prefetch, 0))
        self.call(60, 20, names(queue, "") + b"\0" + table({}))

    def receive(self):
        """Returns the delivery tag and the number of the next message."""
        _, fields = self.expect(BASIC_DELIVER)
        remaining = int.from_bytes(self.read_frame()[4:12])
        first = self.read_frame()
        remaining -= len(first)
        while remaining:
            remaining -= len(self.read_frame())
        return struct.unpack_from(">Q", fields, 1 + fields[0])[0], int.from_bytes(first[:8])

    def ack(self, tag):
        self.socket.sendall(method(1, 60, 80, struct.pack(">QB", tag, 0)))
