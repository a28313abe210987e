"""Fixtures and helpers that test_amqp.py shares with other tests."""
import itertools
import socket
import struct

import pika
import pytest
from harness import free_port, until
from management import Api, request

HEADER = b"AMQP\0\0\x09\x01"
_host_numbers = itertools.count()


@pytest.fixture
def make_amqp(make_broker):
    def make(*settings, **options):
        port = free_port()
        # Several event loops on any machine, so that channels and their queues are often on different ones.
        broker = make_broker(f"martlet.amqp.listeners=AMQP://127.0.0.1:{port}", "martlet.threads=3", *settings, **options)
        until(lambda: f"amqp://127.0.0.1:{port}" in broker.log.read_text(), 30)
        broker.amqp_port, broker.url = port, f"amqp://guest:guest@127.0.0.1:{port}//"
        return broker
    return make


@pytest.fixture
def amqp(make_amqp):
    return make_amqp()


@pytest.fixture
def node(make_amqp):
    """A broker with an AMQP listener and the management API, whose client is `api`."""
    port = free_port()
    broker = make_amqp(f"martlet.management.listener=http://127.0.0.1:{port}")
    until(lambda: request(port, "GET", "whoami")[0] == 200)
    broker.api = Api(port)
    return broker


def connect(broker, **parameters):
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", broker.amqp_port, **parameters))


@pytest.fixture
def channel(request):
    """A channel to the test's `amqp` broker or, if it has none, to a new virtual host on the shared broker."""
    if "amqp" in request.fixturenames:
        yield connect(request.getfixturevalue("amqp")).channel()
        return
    broker = request.getfixturevalue("shared_broker")
    host = f"host-{next(_host_numbers)}"
    broker.api("PUT", f"vhosts/{host}")
    yield connect(broker, virtual_host=host).channel()
    broker.api("DELETE", f"vhosts/{host}")


def declare(channel, name="", temporary=False, **arguments):
    """Declares a queue and returns its name. A temporary queue is kept in memory; any other queue is backed by a log."""
    arguments = {f"x-{key}".replace("_", "-"): value for key, value in arguments.items()}
    return channel.queue_declare(name, auto_delete=temporary, arguments=arguments).method.queue


def count(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def drain(channel, queue):
    return [body.decode() for _, _, body in iter(lambda: channel.basic_get(queue, auto_ack=True), (None, None, None))]


def publish(channel, queue, *bodies, **properties):
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(**properties))


def pump(connection, condition):
    """Processes frames from the broker until `condition` is true."""
    return until(lambda: connection.process_data_events(0.01) or condition(), 60)


def consume(channel, queue, **options):
    got = []
    channel.basic_consume(queue, lambda _, method, __, body: got.append((method, body.decode())), **options)
    return got


def method(channel, class_id, method_id, fields=b""):
    payload = struct.pack(">HH", class_id, method_id) + fields
    return struct.pack(">BHI", 1, channel, len(payload)) + payload + b"\xce"


def opened(broker, heartbeat=0):
    """Returns a raw socket on which an AMQP connection and channel 1 have been opened."""
    link = socket.create_connection(("127.0.0.1", broker.amqp_port), timeout=60)
    link.sendall(HEADER + method(0, 10, 11, b"\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\0")
                 + method(0, 10, 31, struct.pack(">HIH", 10, 131072, heartbeat))
                 + method(0, 10, 40, b"\x01/\0\0") + method(1, 20, 10, b"\0"))
    return link
