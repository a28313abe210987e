"""The broker's cost per 16-byte AMQP or JMS message, measured as in test_cost.py. Run with `-s` to see the costs."""
import collections
import struct

import pika.spec
import pytest
from amqp_fixtures import method
from bulk_amqp import BulkClient, frame, message, names, table
from callgrind_broker import TIMEOUT, ManualClockBroker, check_bounds
from harness import free_port, until
from openwire_client import logged_in

pytestmark = pytest.mark.production_build

# Per-message limits: (instructions, system calls, bytes copied). About 5% above the costliest sample after warm-up.
BOUNDS = {
    "transient publish": (9_600, 0.2, 480),
    "delivery": (6_200, 0.2, 500),
    "ack": (2_100, 0.2, 80),
    "priority delivery": (6_400, 0.2, 500),
    "priority ack": (2_100, 0.2, 80),
    "individually routed publish": (48_500, 0.2, 3_450),
    "confirmed publish": (123_500, 12.5, 5_800),
    "persistent JMS send": (193_500, 13, 11_800),
    "non-persistent JMS send": (79_800, 0.2, 6_400),
}
SAMPLES = 3
# Messages per sample, when they are pipelined and when each waits for the broker's response.
BURST, ROUNDS = 300, 25
BODY_SIZE = 16
CLASSIC = {"x-queue-type": "classic"}
PRIORITY = {**CLASSIC, "x-max-priority": 5}
# Long enough for the work that the broker defers: syncing transient messages and storing acks.
SETTLE_MS = 50


def transient_message(key, exchange=""):
    properties = b"".join(pika.spec.BasicProperties(delivery_mode=1).encode())
    header = struct.pack(">HHQ", 60, 0, BODY_SIZE) + properties
    return method(1, 60, 40, names(exchange, key) + b"\0") + frame(2, header) + frame(3, bytes(BODY_SIZE))


class Workloads:
    """The clients and their durable classic queues. Each `measure` method takes one sample and returns its costs by name."""

    def __init__(self, broker):
        self.broker = broker
        self.publisher, self.consumer, self.confirming_publisher = (BulkClient(broker, TIMEOUT) for _ in range(3))
        self.jms = logged_in(broker.jms_port)
        for queue in ("transient", "confirmed", "jms", "priority"):
            self.consumer.declare(queue, PRIORITY if queue == "priority" else CLASSIC)
            # Wait for the queue's leader while the clock still runs.
            self.confirming_publisher.publish({0: message("", queue, 0, BODY_SIZE)}, set())
            self.consumer.call(50, 30, names(queue) + b"\0")  # queue.purge
        self.consumer.declare("idle", exclusive=True)
        self.consumer.bind("transient", "amq.headers")
        self.jms.send("jms")
        self.consumer.call(60, 10, struct.pack(">IHB", 0, BURST, 0))  # basic.qos
        # BulkClient enables confirms, so replace the channel.
        self.publisher.call(20, 40, struct.pack(">HBHH", 200, 0, 0, 0))  # channel.close
        self.publisher.call(20, 10, b"\0")  # channel.open

    def measure_burst(self, send):
        def work():
            with self.broker.suspended():
                send()
            self.broker.advance_clock(SETTLE_MS)
        return self.broker.measure(work, BURST)

    def measure_round_trips(self, round_trip):
        def work():
            for _ in range(ROUNDS):
                round_trip()
                self.broker.wait_until_idle()
        return self.broker.measure(work, ROUNDS)

    def measure_queue(self, queue, arguments):
        publish = self.measure_burst(lambda: self.publisher.socket.sendall(transient_message(queue) * BURST))
        assert self.consumer.declare(queue, arguments) == BURST

        consume = method(1, 60, 20, names(queue, "cost") + b"\0" + table({}))
        delivery = self.measure_burst(lambda: self.consumer.socket.sendall(consume))
        tags = [self.consumer.receive()[0] for _ in range(BURST)]

        acks = b"".join(method(1, 60, 80, struct.pack(">QB", tag, 0)) for tag in tags)
        ack = self.measure_burst(lambda: self.consumer.socket.sendall(acks))
        self.consumer.call(60, 30, b"\4cost\0")  # basic.cancel
        return publish, delivery, ack

    def measure_transient_messages(self):
        return dict(zip(("transient publish", "delivery", "ack"), self.measure_queue("transient", CLASSIC)))

    def measure_priority_queue(self):
        """Like every quorum queue, it reads the priority of each message."""
        _, delivery, ack = self.measure_queue("priority", PRIORITY)
        return {"priority delivery": delivery, "priority ack": ack}

    def measure_individually_routed_publishes(self):
        """A headers exchange forms no runs, and a consumer on the event loop limits the publishes per iteration."""
        self.consumer.call(60, 20, names("idle", "idle") + b"\0" + table({}))  # basic.consume
        before = self.consumer.declare("transient", CLASSIC)
        cost = self.measure_burst(lambda: self.publisher.socket.sendall(transient_message("", "amq.headers") * BURST))
        self.consumer.call(60, 30, b"\4idle\0")  # basic.cancel
        assert self.consumer.declare("transient", CLASSIC) == before + BURST
        return {"individually routed publish": cost}

    def measure_confirmed_publishes(self):
        def publish():
            confirmed = set()
            self.confirming_publisher.publish({0: message("", "confirmed", 0, BODY_SIZE)}, confirmed)
            assert confirmed
        return {"confirmed publish": self.measure_round_trips(publish)}

    def measure_jms_sends(self):
        def send_burst():
            for _ in range(BURST):
                self.jms.post_message("jms", "x" * BODY_SIZE, is_persistent=False, needs_response=False)

        before = self.consumer.declare("jms", CLASSIC)
        costs = {
            "persistent JMS send": self.measure_round_trips(lambda: self.jms.send("jms", "x" * BODY_SIZE)),
            "non-persistent JMS send": self.measure_burst(send_burst)}
        assert self.consumer.declare("jms", CLASSIC) == before + ROUNDS + BURST
        return costs


def test_amqp_and_jms_message_costs_do_not_regress(tmp_path):
    amqp_port, jms_port = free_port(), free_port()
    settings = [
        "martlet.threads=1", f"martlet.amqp.listeners=AMQP://127.0.0.1:{amqp_port}",
        f"martlet.openwire.listeners=tcp://127.0.0.1:{jms_port}"]
    samples = collections.defaultdict(list)
    with ManualClockBroker(tmp_path / "data", *settings) as broker:
        broker.amqp_port, broker.jms_port = amqp_port, jms_port
        until(broker.has_all_listeners, TIMEOUT)
        workloads = Workloads(broker)
        broker.start_counting()
        for measure in (workloads.measure_transient_messages, workloads.measure_priority_queue,
                        workloads.measure_individually_routed_publishes, workloads.measure_confirmed_publishes,
                        workloads.measure_jms_sends):
            for _ in range(SAMPLES):
                for name, cost in measure().items():
                    samples[name].append(cost)
    check_bounds(samples, BOUNDS)
