"""The AMQP handshake and framing: deviations of real clients that RabbitMQ tolerates, and the limits of a connection."""
import functools
import socket
import struct

import pika
import pytest
from amqp_fixtures import HEADER, connect, consume, count, declare, make_amqp, method, publish, pump  # noqa: F401
from confluent_kafka import Producer
from harness import free_port, until
from management import Api
from pika import spec
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

FRAME_MAX = 131072


@pytest.fixture
def amqp(make_amqp):
    api = Api(free_port())
    broker = make_amqp(f"martlet.management.listener=http://127.0.0.1:{api.port}")
    broker.api = api
    return broker


@pytest.fixture
def channel(amqp):
    channel = connect(amqp).channel()
    channel.confirm_delivery()
    declare(channel, "q")
    return channel


class RawClient:
    """A connection with channel 1 open that sends frames exactly as given, and counts its bytes."""

    def __init__(self, broker, header=HEADER, channel_max=10, frame_max=FRAME_MAX):
        self.link = socket.create_connection(("127.0.0.1", broker.amqp_port), timeout=60)
        self.input, self.sent, self.received, self.longest_frame = self.link.makefile("rb"), 0, 0, 0
        self.send(header)
        self.start = self.read().method
        self.tune = self.call(0, spec.Connection.StartOk({}, "PLAIN", "\0guest\0guest"))
        self.send(method(0, 10, 31, struct.pack(">HIH", channel_max, frame_max, 0)))
        self.call(0, spec.Connection.Open())
        self.call(1, spec.Channel.Open())

    def send(self, data):
        self.link.sendall(data)
        self.sent += len(data)

    def read(self):
        if not (data := self.input.read(7)):
            raise ConnectionError("the broker closed the socket")
        data += self.input.read(int.from_bytes(data[3:], "big") + 1)
        self.received, self.longest_frame = self.received + len(data), max(self.longest_frame, len(data))
        return pika.frame.decode_frame(data)[1]

    def call(self, number, request):
        self.send(pika.frame.Method(number, request).marshal())
        return self.read().method

    def publish(self, body, part):
        frames = [pika.frame.Method(1, spec.Basic.Publish(routing_key="q")),
                  pika.frame.Header(1, len(body), spec.BasicProperties())]
        frames += [pika.frame.Body(1, body[start:start + part]) for start in range(0, len(body), part)]
        self.send(b"".join(frame.marshal() for frame in frames))

    def get(self):
        assert self.call(1, spec.Basic.Get(queue="q", no_ack=True)).NAME == "Basic.GetOk"
        size, body = self.read().body_size, b""
        while len(body) < size:
            body += self.read().fragment
        return body


@pytest.mark.parametrize("frame_max", [4096, FRAME_MAX])
def test_client_may_leave_the_frame_overhead_out_of_frame_max(amqp, channel, frame_max):
    client, body = RawClient(amqp, frame_max=frame_max), bytes(range(256)) * 1000
    client.publish(body, part=frame_max)
    assert client.get() == body and client.longest_frame == frame_max
    client.publish(body, part=frame_max + 1)
    assert client.read().method.reply_code == 501


def test_frames_behind_connection_close_are_discarded(amqp, channel):
    client = RawClient(amqp)
    client.publish(b"before", part=100)
    client.send(method(0, 10, 50, bytes(7)) + pika.frame.Body(1, b"without a publish").marshal())
    assert client.read().method.NAME == "Connection.CloseOk"
    # This exceeds the socket buffers, so it completes only if the broker keeps reading.
    client.publish(bytes(15 << 20), part=100_000)
    assert count(channel, "q") == 1
    amqp.stop()


def test_older_clients_are_served(amqp):
    client = RawClient(amqp, header=b"AMQP\1\1\0\x09")
    assert client.call(1, spec.Access.Request()).ticket == 1
    for _ in range(2):
        assert client.call(1, spec.Channel.Close(200, "", 0, 0)).NAME == "Channel.CloseOk"
    assert client.call(1, spec.Channel.Open()).NAME == "Channel.OpenOk"


def test_handshake_and_management_api_report_the_same_versions(amqp):
    server, overview = RawClient(amqp).start.server_properties, amqp.api("GET", "overview")
    assert (server["version"], server["product_version"]) == (overview["rabbitmq_version"], overview["product_version"])


def test_channel_limit_is_a_setting(make_amqp):
    limited = make_amqp("martlet.amqp.channel.max=2")
    client = RawClient(limited, channel_max=2)
    assert client.tune.channel_max == 2 and client.call(2, spec.Channel.Open()).NAME == "Channel.OpenOk"
    assert client.call(3, spec.Channel.Open()).reply_code == 530
    for channel_max in [0, 3]:
        with pytest.raises(ConnectionError):
            RawClient(limited, channel_max=channel_max)
    client = RawClient(make_amqp("martlet.amqp.channel.max=0"), channel_max=0)
    client.send(b"".join(method(65535 - index, 20, 10, b"\0") for index in range(3000)))
    assert {client.read().method.NAME for _ in range(3000)} == {"Channel.OpenOk"}


def test_connection_reports_its_bytes(amqp):
    client = RawClient(amqp)
    client.call(1, spec.Queue.Declare(queue="q"))
    client.publish(bytes(300_000), part=1000)
    client.get()
    [found] = amqp.api("GET", "connections")
    assert (found["recv_oct"], found["send_oct"]) == (client.sent, client.received)
    assert "rate" in found["recv_oct_details"] and "rate" in found["send_oct_details"]


def test_auto_ack_consumer_waits_for_the_global_prefetch_but_does_not_use_it_up(channel):
    channel.basic_qos(prefetch_count=1, global_qos=True)
    manual, automatic = consume(channel, "q"), consume(channel, declare(channel, "auto"), auto_ack=True)
    publish(channel, "q", "unacked")
    pump(channel.connection, lambda: manual)
    publish(channel, "auto", *"abc")
    assert count(channel, "auto") >= 2
    channel.connection.process_data_events(0)
    assert not automatic
    channel.basic_ack(manual[0][0].delivery_tag)
    pump(channel.connection, lambda: [body for _, body in automatic] == list("abc"))


@pytest.mark.parametrize("kind", ["queue", "exchange"])
def test_nested_arguments_are_stored_or_refused_without_a_trace(amqp, kind):
    def declare_nested(name, depth, **options):
        arguments = functools.reduce(lambda inner, _: {"a": inner}, range(depth), 1)
        getattr(connect(amqp).channel(), f"{kind}_declare")(name, arguments=arguments, **options)
        return arguments

    assert declare_nested("deepest", 31) == amqp.api("GET", f"{kind}s/%2f/deepest")["arguments"]
    with pytest.raises(ConnectionClosedByBroker, match="more than 31 levels"):
        declare_nested("refused", 32)
    with pytest.raises(ChannelClosedByBroker, match="NOT_FOUND"):
        declare_nested("refused", 1, passive=True)


def test_other_protocols_cannot_cause_an_oversized_content_header(amqp, channel):
    headers = {"a": "x" * 200_000}
    body = {"routing_key": "q", "payload": "http", "payload_encoding": "string", "properties": {"headers": headers}}
    assert "headers" in amqp.api("POST", "exchanges/%2f/amq.default/publish", body, expect=400)["reason"]
    producer = Producer({"bootstrap.servers": amqp.address})
    producer.produce("queue.q", b"kafka", headers=[("amqp", b"\0\1\1q" + b"".join(spec.BasicProperties(headers=headers).encode()))])
    assert producer.flush(60) == 0
    until(lambda: count(channel, "q") == 1)
    client = RawClient(amqp)
    assert client.get() == b"kafka" and client.longest_frame <= FRAME_MAX


def test_dead_lettering_keeps_headers_that_fill_a_frame(channel):
    value = "x" * (FRAME_MAX - 40)
    publish(channel, declare(channel, "work", dead_letter_exchange="", dead_letter_routing_key="q"), "job", headers={"a": value})
    channel.basic_reject(channel.basic_get("work")[0].delivery_tag, requeue=False)
    headers = until(lambda: channel.basic_get("q")[1]).headers
    assert headers["a"] == value and headers["x-death"][0]["queue"] == "work"
