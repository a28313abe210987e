"""Fixtures and helpers that test_full_disk.py shares with other tests."""
import subprocess

import confluent_kafka
import confluent_kafka.admin
import pytest
from harness import run_as_root

VALUE = b"x" * 10_000


class Writer:
    """Produces numbered 10 kB records to partition 0, and tracks the offset at which each was acknowledged."""

    def __init__(self, address, topic="t", **settings):
        self.topic = topic
        self.acknowledged = {}
        self.failures = []
        self.sent = 0
        self.producer = confluent_kafka.Producer({
            "bootstrap.servers": address, "acks": "all", "enable.idempotence": True, "linger.ms": 0,
            "message.timeout.ms": 600_000, "retry.backoff.ms": 20, "log_level": 0,
            "queue.buffering.max.messages": 200, **settings})

    def _delivered(self, error, message):
        if error is not None:
            self.failures.append(error)
        else:
            self.acknowledged[int(message.key())] = message.offset()

    def write(self, count):
        for _ in range(count):
            while True:
                try:
                    self.producer.produce(self.topic, VALUE, key=str(self.sent), partition=0, on_delivery=self._delivered)
                    break
                except BufferError:
                    self.producer.poll(0.05)
            self.sent += 1
            self.producer.poll(0)

    def finish(self, timeout=120):
        return self.producer.flush(timeout)


def make_topic(address, name="t", partitions=1, **config):
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": address})
    admin.create_topics([confluent_kafka.admin.NewTopic(name, partitions, 1, config=config)])[name].result(30)
    return admin


def keys(address, topic="t"):
    """Reads all of partition 0 and returns a map from offset to key."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": address, "group.id": "none", "enable.auto.commit": False,
                                         "enable.partition.eof": True, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
    found = {}
    while True:
        message = consumer.poll(30)
        assert message is not None, "no end of the partition"
        if message.error():
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
            break
        found[message.offset()] = int(message.key())
    consumer.close()
    return found


@pytest.fixture
def small_disk(tmp_path):
    """Mounts a 256 MiB file system."""
    directory = tmp_path / "small"
    directory.mkdir()
    run_as_root("mount", "-t", "tmpfs", "-o", "size=256m", "tmpfs", directory)
    yield directory
    subprocess.run(["umount", "-l", directory], check=True)
