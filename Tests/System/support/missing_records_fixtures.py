"""Writes logs, removes their segments, and reads the remaining records."""
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import until

COUNT = 2000
COMPACTED = {"cleanup.policy": "compact", "internal.segment.bytes": "4500", "min.cleanable.dirty.ratio": "0", "durability": "fsync"}
# The offsets that `write_compacted_log` leaves.
KEPT = [0, 2, 4, 6, 8, 9, 10, 11]


def fill(address, topic, partition=0, count=COUNT):
    producer = Producer({"bootstrap.servers": address, "acks": "all", "batch.size": 16000})
    failed = []
    for number in range(count):
        producer.produce(
            topic, b"%d %d " % (partition, number) + b"x" * 2000, partition=partition,
            on_delivery=lambda error, _: failed.append(error) if error else None)
        producer.poll(0)
    assert producer.flush(60) == 0 and not failed


def read(address, topic, partition=0):
    """Returns (offset, number) for every record up to the end of the partition."""
    consumer = Consumer({
        "bootstrap.servers": address, "group.id": "none", "enable.partition.eof": True, "auto.offset.reset": "earliest",
        "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, partition, 0)])
    found = []
    while True:
        message = consumer.poll(30)
        assert message is not None, "no end"
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            consumer.close()
            return found
        assert message.value().startswith(b"%d " % partition)
        found.append((message.offset(), int(message.value().split()[1])))


def logs(directory):
    return sorted(directory.glob("*.log"))


def lose_segment(directory, index):
    """Removes all files of a segment."""
    for file in directory.glob(logs(directory)[index].stem + ".*"):
        file.unlink()


def offsets(address):
    return [offset for offset, _ in read(address, "t")]


def write_compacted_log(address, brokers, assignment):
    """Writes six segments of two records. Compaction removes the second record of the first four, and cannot merge them."""
    admin = AdminClient({"bootstrap.servers": address})
    admin.create_topics([NewTopic("t", 1, replica_assignment=[assignment], config=COMPACTED)])["t"].result(30)
    producer = Producer({"bootstrap.servers": address, "batch.num.messages": 1, "enable.idempotence": True})
    for number in range(12):
        key, size = ("replaced", 500) if number % 2 else (f"kept {number}", 3000)
        producer.produce("t", b"0 %d " % number + b"x" * size, key)
    assert producer.flush(60) == 0
    for broker in brokers:
        until(lambda: "compacted partition=t-0 below=10" in broker.log.read_text())
        until(lambda: (path := broker.directory / "replication-offset-checkpoint").exists() and "t 0 12" in path.read_text())
    assert offsets(address) == KEPT
