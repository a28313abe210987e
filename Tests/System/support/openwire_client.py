"""A minimal OpenWire client, which can also send input that ActiveMQ's own client never would.

It speaks version 12 in the loose encoding, without the cache. An optional value starts with a byte that says whether it is present.
"""
import dataclasses
import enum
import itertools
import socket
import struct
import uuid

NULL = b"\0"
TRUE, FALSE = b"\1", b"\0"


class Type(enum.IntEnum):
    WIRE_FORMAT_INFO = 1
    BROKER_INFO = 2
    CONNECTION_INFO = 3
    SESSION_INFO = 4
    CONSUMER_INFO = 5
    PRODUCER_INFO = 6
    TRANSACTION_INFO = 7
    KEEP_ALIVE_INFO = 10
    REMOVE_INFO = 12
    CONNECTION_ERROR = 16
    PRODUCER_ACK = 19
    MESSAGE_PULL = 20
    MESSAGE_DISPATCH = 21
    MESSAGE_ACK = 22
    BYTES_MESSAGE = 24
    TEXT_MESSAGE = 28
    RESPONSE = 30
    EXCEPTION_RESPONSE = 31
    QUEUE = 100
    TOPIC = 101
    MESSAGE_ID = 110
    LOCAL_TRANSACTION_ID = 111
    CONNECTION_ID = 120
    SESSION_ID = 121
    CONSUMER_ID = 122
    PRODUCER_ID = 123


class Ack(enum.IntEnum):
    DELIVERED = 0
    POISON = 1
    STANDARD = 2


class Closed(Exception):
    """The broker closed the connection."""


class Refused(Exception):
    """The broker sent an exception. The arguments are its class name and message."""


# Encoding


def int32(number):
    return struct.pack(">i", number)


def int64(number):
    return struct.pack(">q", number)


def utf(text):
    """Encodes text without NUL or emoji, for which Java's modified UTF-8 is the same as UTF-8."""
    return struct.pack(">H", len(text.encode())) + text.encode()


def string(text):
    return NULL if text is None else TRUE + utf(text)


def blob(data):
    return NULL if data is None else TRUE + int32(len(data)) + data


def nested(kind, *fields):
    return TRUE + bytes([kind]) + b"".join(fields)


def throwable(class_name, message):
    return TRUE + string(class_name) + string(message)


def queue(name):
    return nested(Type.QUEUE, string(name))


def topic(name):
    return nested(Type.TOPIC, string(name))


def destination(name):
    """Text names a queue. Anything else is encoded already."""
    return queue(name) if isinstance(name, str) else name


def primitive_map(values):
    """Encodes booleans, longs, strings and maps. A value of type `bytes` is already encoded, with its type code."""
    def encode(value):
        match value:
            case bool():
                return bytes([1, value])
            case int():
                return b"\x06" + int64(value)
            case str():
                return b"\x09" + utf(value)
            case dict():
                return b"\x0b" + primitive_map(value)
        return value
    return int32(len(values)) + b"".join(utf(name) + encode(value) for name, value in values.items())


def frame(kind, *fields):
    body = bytes([kind]) + b"".join(fields)
    return int32(len(body)) + body


def wire_format_info(version=12, **options):
    defaults = {"TightEncodingEnabled": False, "CacheEnabled": False, "MaxInactivityDuration": 0}
    return frame(Type.WIRE_FORMAT_INFO, b"ActiveMQ", int32(version), blob(primitive_map(defaults | options)))


# Decoding


class Cursor:
    def __init__(self, data):
        self.data, self.position = data, 0

    def take(self, count):
        self.position += count
        assert self.position <= len(self.data), "the broker sent a truncated frame"
        return self.data[self.position - count:self.position]

    def integer(self, size):
        return int.from_bytes(self.take(size), "big", signed=size > 2)

    def utf(self):
        return self.take(self.integer(2)).decode()

    def string(self):
        return self.utf() if self.integer(1) else None

    def blob(self):
        return self.take(self.integer(4)) if self.integer(1) else None

    def throwable(self):
        return (self.string(), self.string()) if self.integer(1) else ()

    def identifier(self):
        """Returns an ID or a destination undecoded, so that it can be compared or sent back."""
        start = self.position
        if self.integer(1):
            kind = self.integer(1)
            assert kind >= Type.QUEUE, f"the broker sent an object of type {kind} in place of an ID or a destination"
            if kind == Type.LOCAL_TRANSACTION_ID:
                self.take(8)
            else:
                self.string()
            if kind in (Type.MESSAGE_ID, Type.LOCAL_TRANSACTION_ID):
                self.identifier()
            self.take(16 if kind in (Type.MESSAGE_ID, Type.CONSUMER_ID, Type.PRODUCER_ID) else 0)
        return self.data[start:self.position]

    def primitive_map(self):
        readers = {0: lambda: None, 1: lambda: bool(self.integer(1)), 5: lambda: self.integer(4), 6: lambda: self.integer(8),
                   9: self.utf, 10: lambda: self.take(self.integer(4)), 11: self.primitive_map,
                   13: lambda: self.take(self.integer(4)).decode()}
        return {self.utf(): readers[self.integer(1)]() for _ in range(self.integer(4))}


@dataclasses.dataclass
class Delivery:
    kind: int
    consumer: bytes
    destination: bytes
    message_id: bytes
    correlation_id: str | None
    content: bytes | None
    properties: dict
    redeliveries: int
    user: str | None
    producer_transaction: bytes
    broker_times: tuple[int, int]
    is_first_of_group: bool
    expiration: int
    original_destination: bytes
    timestamp: int

    @property
    def text(self):
        assert self.kind == Type.TEXT_MESSAGE
        return self.content[4:].decode()


def read_delivery(cursor):
    """Reads the fields of a MessageDispatch, and checks that the message carries no object that a client would instantiate."""
    consumer, destination = cursor.identifier(), cursor.identifier()
    if not cursor.integer(1):
        return None  # A pull has timed out.
    kind = cursor.integer(1)
    cursor.take(5)  # The command header.
    _producer, _destination, _transaction, original_destination, message_id, producer_transaction = (
        cursor.identifier() for _ in range(6))
    _group, _group_sequence, correlation_id = cursor.string(), cursor.integer(4), cursor.string()
    _is_persistent, expiration, _priority = cursor.integer(1), cursor.integer(8), cursor.integer(1)
    _reply_to, timestamp, _type = cursor.identifier(), cursor.integer(8), cursor.string()
    content, properties = cursor.blob(), cursor.blob()
    assert cursor.take(1) == NULL, "the message has a `data` field"
    _target_consumer, _is_compressed, redeliveries = cursor.identifier(), cursor.integer(1), cursor.integer(4)
    assert cursor.take(1) == NULL, "the message has a broker path"
    _arrival, user = cursor.integer(8), cursor.string()
    cursor.take(3)  # Two flags and the cluster.
    broker_times, is_first_of_group = (cursor.integer(8), cursor.integer(8)), bool(cursor.integer(1))
    properties = Cursor(properties).primitive_map() if properties else {}
    return Delivery(kind, consumer, destination, message_id, correlation_id, content, properties, redeliveries, user,
                    producer_transaction, broker_times, is_first_of_group, expiration, original_destination, timestamp)


class Client:
    """One connection with one session and one producer. `received` holds every byte that the broker has sent."""

    def __init__(self, port, name=None):
        """A `failover:` client reconnects with its earlier `name`."""
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.input = self.socket.makefile("rb")
        self.received = bytearray()
        self.deliveries = []
        self.numbers = itertools.count(1)
        self.answered = set()
        self.producer_ack_count = 0
        self.transaction = NULL
        self.name = name or string(f"ID:{uuid.uuid4()}")
        self.producer = nested(Type.PRODUCER_ID, self.name, int64(1), int64(1))

    def write(self, data):
        self.socket.sendall(data)

    def read_frame(self):
        """Returns the type of the next frame, and a cursor at its first field."""
        try:
            size = self.input.read(4)
            body = self.input.read(int.from_bytes(size, "big"))
        except ConnectionResetError:
            raise Closed() from None
        if not body:
            raise Closed()
        self.received += body
        return body[0], Cursor(body[1:])

    def read_until_closed(self):
        """Returns the types of the frames that the broker sends before it closes the connection."""
        kinds = []
        try:
            while True:
                kinds.append(self.read_frame()[0])
        except Closed:
            return kinds

    def process_frame(self):
        kind, cursor = self.read_frame()
        cursor.take(5)  # The command header.
        if kind in (Type.RESPONSE, Type.EXCEPTION_RESPONSE):
            self.answered.add(cursor.integer(4))
        if kind in (Type.EXCEPTION_RESPONSE, Type.CONNECTION_ERROR):
            raise Refused(*cursor.throwable())
        if kind == Type.MESSAGE_DISPATCH:
            self.deliveries.append(read_delivery(cursor))
        self.producer_ack_count += kind == Type.PRODUCER_ACK

    def post(self, kind, *fields, needs_response=True):
        """Sends a command without waiting for its response, and returns its number."""
        number = next(self.numbers)
        self.write(frame(kind, int32(number), bytes([needs_response]), *fields))
        return number

    def await_response(self, number):
        while number not in self.answered:
            self.process_frame()

    def request(self, kind, *fields):
        self.await_response(self.post(kind, *fields))

    def negotiate(self, version=12, **options):
        """Exchanges WireFormatInfo, and returns the broker's version and options."""
        self.write(wire_format_info(version, **options))
        kind, cursor = self.read_frame()
        assert (kind, cursor.take(8)) == (Type.WIRE_FORMAT_INFO, b"ActiveMQ")
        return cursor.integer(4), Cursor(cursor.blob()).primitive_map()

    def log_in(self, user=None, password=None, *, client_id=None, is_reconnect=False, window=0):
        self.request(Type.CONNECTION_INFO, nested(Type.CONNECTION_ID, self.name), string(client_id) if client_id else self.name,
                     string(password), string(user), NULL, FALSE * 3, bytes([is_reconnect]) * 2, NULL)
        self.request(Type.SESSION_INFO, nested(Type.SESSION_ID, self.name, int64(1)))
        self.request(Type.PRODUCER_INFO, self.producer, NULL, NULL, FALSE, int32(window))
        return self

    def send(self, name, text="", **fields):
        self.await_response(self.post_message(name, text, **fields))

    def post_message(self, name, text="", *, kind=Type.TEXT_MESSAGE, content=None, properties=None, data=NULL, reply_to=NULL,
                     is_compressed=False, user=None, sequence=None, group=None, is_persistent=True, expiration=0, priority=4,
                     timestamp=0, needs_response=True):
        """Sends a message in the current transaction, if any. `content` replaces the encoded `text`."""
        message_id = nested(Type.MESSAGE_ID, NULL, self.producer, int64(sequence or next(self.numbers)), int64(0))
        content = int32(len(text.encode())) + text.encode() if content is None else content
        return self.post(
            kind, self.producer, destination(name), self.transaction, NULL, message_id, NULL,
            string(group), int32(0), NULL, bytes([is_persistent]), int64(expiration), bytes([priority]),
            reply_to, int64(timestamp), NULL, blob(content), blob(properties and primitive_map(properties)), data,
            NULL, bytes([is_compressed]), int32(0), NULL, int64(0), string(user),
            FALSE, FALSE, NULL, int64(0), int64(0), FALSE, needs_response=needs_response)  # Fields that only brokers set.

    def subscribe(self, name, selector=None, prefetch=100):
        self.await_response(self.post_subscription(name, selector, prefetch))
        return self

    def post_subscription(self, name, selector=None, prefetch=100):
        self.consumer = nested(Type.CONSUMER_ID, self.name, int64(1), int64(next(self.numbers)))
        return self.post(
            Type.CONSUMER_INFO, self.consumer, FALSE, destination(name), int32(prefetch), int32(0), TRUE, string(selector),
            NULL, NULL, FALSE * 3, b"\0", NULL, NULL, FALSE * 3, NULL)  # No subscription name, and default options.

    def unsubscribe(self, last_delivered=-2):
        """Closes the newest consumer."""
        self.request(Type.REMOVE_INFO, self.consumer, int64(last_delivered))

    def pull(self, timeout=0):
        """Asks for one message for the newest consumer, whose prefetch must be 0."""
        self.request(Type.MESSAGE_PULL, self.consumer, NULL, int64(timeout), NULL, NULL)
        return self

    def begin(self):
        self.transaction = nested(Type.LOCAL_TRANSACTION_ID, int64(next(self.numbers)), nested(Type.CONNECTION_ID, self.name))
        self.request(Type.TRANSACTION_INFO, NULL, self.transaction, b"\0")
        return self

    def post_commit(self):
        transaction, self.transaction = self.transaction, NULL
        return self.post(Type.TRANSACTION_INFO, NULL, transaction, b"\2")

    def commit(self):
        self.await_response(self.post_commit())

    def sync(self):
        """Reads everything that the broker has sent in reply to earlier commands, unless it holds them back."""
        self.request(Type.SESSION_INFO, nested(Type.SESSION_ID, self.name, int64(1)))

    def receive(self):
        while not self.deliveries:
            self.process_frame()
        return self.deliveries.pop(0)

    def acknowledge(self, delivery, kind=Ack.STANDARD, cause=NULL):
        self.request(Type.MESSAGE_ACK, delivery.destination, self.transaction, delivery.consumer, bytes([kind]),
                     delivery.message_id, delivery.message_id, int32(1), cause)

    def close(self):
        self.input.close()
        self.socket.close()


def negotiated(port, version=12, **options):
    client = Client(port)
    client.negotiate(version, **options)
    return client


def logged_in(port, version=12, window=0, **options):
    return negotiated(port, version, **options).log_in(window=window)
