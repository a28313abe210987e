"""Compares Martlet with another Kafka-compatible broker on this machine, in alternating runs with librdkafka and acks=all.

    PEER=127.0.0.1:9092 PEER_PID=1234 make bench PART=peer

Creates single-replica topics named martlet-bench-* on the other broker and deletes them afterward. The first round is
discarded as JIT warm-up for a JVM broker.
"""
import os
import random
import statistics
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from measuring import PEER, Metrics, Server, resident, rounds, settle, used

MEGABYTES = int(os.environ.get("MEGABYTES", "1000"))
KEYED, SINGLES_RATE, SINGLES_SECONDS = 2000 * MEGABYTES, 2000, 10


class RunningBroker:
    """Clients for a broker that is already running."""

    def __init__(self, address: str, process: int) -> None:
        self.settings: dict[str, Any] = {"bootstrap.servers": address, "log_level": 3}
        self.process = process
        self.admin = AdminClient(self.settings | {"log_level": 0})
        self.topics: list[str] = []

    def create(self, partitions: int) -> str:
        name = f"martlet-bench-{uuid.uuid4().hex[:12]}"
        self.admin.create_topics([NewTopic(name, partitions, 1)], request_timeout=30)[name].result()
        self.topics.append(name)
        return name

    def delete(self) -> None:
        for future in self.admin.delete_topics(self.topics).values() if self.topics else []:
            future.result()
        self.topics = []

    def consumer(self, topic: str) -> Consumer:
        consumer = Consumer(self.settings | {"group.id": topic, "enable.auto.commit": False, "fetch.queue.backoff.ms": 1})
        consumer.assign([TopicPartition(topic, 0, 0)])
        return consumer

    def produce(self, topic: str, records: Iterable[tuple[bytes | None, bytes]], **settings: object) -> None:
        failures: list[object] = []
        producer = Producer(self.settings | {"acks": "all", "delivery.report.only.error": True,
                                             "queue.buffering.max.messages": 200_000,
                                             "on_delivery": lambda error, _: failures.append(error)}
                            | {name.replace("_", "."): value for name, value in settings.items()})
        producer.list_topics(topic, timeout=30)
        for key, value in records:
            while len(producer) > 150_000:
                producer.poll(0.005)
            producer.produce(topic, value, key)
        assert producer.flush(300) == 0 and not failures, failures[:1]

    def measure(self, work: Callable[[], object]) -> tuple[float, float]:
        """Runs `work` and returns the broker's CPU seconds and the elapsed seconds."""
        cpu, started = used(self.process), time.monotonic()
        work()
        return used(self.process) - cpu, time.monotonic() - started


def read(consumer: Consumer, count: int, on_message: Callable[[Message], None] | None = None) -> None:
    while count > 0:
        messages = consumer.consume(1 if on_message else 10_000, 30 if on_message else 0.1)
        assert messages or not on_message, "no record for 30 s"
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
            if on_message:
                on_message(message)
        count -= len(messages)
    consumer.close()


def batches(broker: RunningBroker) -> Metrics:
    topic, value, count = broker.create(1), os.urandom(1000), MEGABYTES * 1000
    cpu, seconds = broker.measure(
        lambda: broker.produce(topic, ((None, value) for _ in range(count)), batch_size=65536, linger_ms=5))
    os.sync()
    reading, _ = broker.measure(lambda: read(broker.consumer(topic), count))
    return {"batches of 64 KiB: CPU s/GB": cpu / MEGABYTES * 1000, "batches of 64 KiB: MB/s": MEGABYTES / seconds,
            "reading them: CPU s/GB": reading / MEGABYTES * 1000}


def keyed(broker: RunningBroker) -> Metrics:
    topic, values = broker.create(100), [random.randbytes(100).hex().encode() for _ in range(1000)]
    records = ((b"%d" % number, values[number % 1000]) for number in range(KEYED))
    cpu, seconds = broker.measure(lambda: broker.produce(topic, records, compression_type="lz4", linger_ms=5))
    name = f"{KEYED:,} records of 200 bytes with keys, 100 partitions, lz4"
    return {f"{name}: CPU s": cpu, f"{name}: MB/s": KEYED * 200 / seconds / 1e6}


def single_records(broker: RunningBroker) -> Metrics:
    topic, count = broker.create(1), SINGLES_RATE * SINGLES_SECONDS
    latencies: list[float] = []

    def paced() -> Iterator[tuple[None, bytes]]:
        started = time.monotonic()
        for number in range(count):
            time.sleep(max(0, started + number / SINGLES_RATE - time.monotonic()))
            yield None, b"%-100r" % time.monotonic()

    def record_latency(message: Message) -> None:
        sent = message.value()
        assert sent is not None
        latencies.append((time.monotonic() - float(sent)) * 1000)

    def work() -> None:
        reader = threading.Thread(target=read, args=(broker.consumer(topic), count, record_latency))
        reader.start()
        broker.produce(topic, paced(), linger_ms=0, socket_nagle_disable=True)
        reader.join()

    cpu, _ = broker.measure(work)
    assert len(latencies) == count
    # Skip the first second, which includes connection setup.
    percentiles = statistics.quantiles(latencies[SINGLES_RATE:], n=100)
    return {f"{SINGLES_RATE:,} single records a second for {SINGLES_SECONDS} s, written and read: CPU s": cpu,
            "end-to-end latency: p50 ms": percentiles[49], "end-to-end latency: p99 ms": percentiles[98]}


def run_once(broker: RunningBroker) -> Metrics:
    settle(MEGABYTES * 1_500_000)
    try:
        return batches(broker) | keyed(broker) | single_records(broker) | {"final memory: MiB": resident(broker.process)[0]}
    finally:
        broker.delete()


def compare() -> None:
    process = os.environ.get("PEER_PID", "")
    if not PEER or not process.isdigit() or not os.path.exists(f"/proc/{process}"):
        sys.exit("the peer benchmark needs a running local broker: set PEER to its address and PEER_PID to its process ID")
    server = Server("martlet")
    try:
        brokers = {"other": RunningBroker(PEER, int(process)),
                   "martlet": RunningBroker(f"127.0.0.1:{server.port}", server.process.pid)}
        for broker in brokers.values():
            run_once(broker)
        rounds(lambda kind: run_once(brokers[kind]), list(brokers))
    finally:
        server.end()


PARTS = {"peer": compare}
