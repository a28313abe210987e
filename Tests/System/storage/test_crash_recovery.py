"""A broker that is killed repeatedly under load loses no acknowledged records."""
import random
import socket
import threading
import time

import confluent_kafka
import confluent_kafka.admin
from clients import read_all
from harness import FULL

ROUNDS = 200 if FULL else 8
PRODUCERS = 4


class SteadyProducer:
    """Sends numbered records to one partition as fast as they are accepted, until it is stopped."""

    def __init__(self, address, partition):
        self.partition = partition
        self.acknowledged = {}
        self.sent = 0
        self.failures = []
        self.stopping = threading.Event()
        self.producer = confluent_kafka.Producer({
            "bootstrap.servers": address, "enable.idempotence": True, "acks": "all", "linger.ms": 2,
            "queue.buffering.max.messages": 500, "message.timeout.ms": 300_000,
            "reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 50, "retry.backoff.ms": 10, "log_level": 0})
        self.thread = threading.Thread(target=self._run)
        self.thread.start()

    def _delivered(self, error, message):
        if error is not None:
            self.failures.append(error)
        else:
            self.acknowledged[int(message.value())] = message.offset()

    def _run(self):
        while not self.stopping.is_set():
            try:
                self.producer.produce("t", str(self.sent), partition=self.partition, on_delivery=self._delivered)
                self.sent += 1
            except BufferError:
                self.producer.poll(0.01)
            self.producer.poll(0)
        self.unsent = self.producer.flush(120)

    def stop(self):
        self.stopping.set()
        self.thread.join()
        assert self.unsent == 0 and not self.failures, self.failures[:3]


def wait_until_responsive(broker):
    """Waits for the response to an ApiVersions request."""
    with socket.create_connection(("127.0.0.1", broker.port), timeout=30) as connection:
        connection.sendall(bytes.fromhex("0000000e00120000000000010004") + b"test")
        assert connection.recv(10)


def test_no_acknowledged_record_is_lost_or_duplicated(make_broker):
    # Use small segments so that some kills happen during a segment roll.
    broker = make_broker("log.segment.bytes=1048576")
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([confluent_kafka.admin.NewTopic("t", PRODUCERS, 1)])["t"].result()
    producers = [SteadyProducer(broker.address, p) for p in range(PRODUCERS)]
    rng = random.Random(20261121)
    slowest = 0.0
    for _ in range(ROUNDS):
        time.sleep(rng.uniform(0.05, 0.6))  # randomizes the moment of the kill
        broker.kill()
        started = time.monotonic()
        broker.start()
        wait_until_responsive(broker)
        slowest = max(slowest, time.monotonic() - started)
    for producer in producers:
        producer.stop()
    records = read_all(broker.address, "t", PRODUCERS)
    for producer in producers:
        assert records[producer.partition] == list(range(producer.sent))
        assert len(producer.acknowledged) == producer.sent
        for value, offset in producer.acknowledged.items():
            assert offset in (value, -1)
    # Startup time is checked only in full runs, where the machine is otherwise idle.
    assert not FULL or slowest < 2
    print(f"{ROUNDS} kills, {sum(p.sent for p in producers)} records, slowest start {slowest * 1000:.0f} ms")
