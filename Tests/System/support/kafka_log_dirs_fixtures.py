"""Fixtures and helpers that test_kafka_log_dirs.py shares with other tests."""
import base64

import confluent_kafka
import confluent_kafka.admin

# The settings of the recorded Kafka node, which retain old records and their producer state.
SETTINGS = ["node.id=1", "log.retention.ms=-1", "log.cleaner.enable=false", "offsets.topic.num.partitions=4",
            "producer.id.expiration.ms=2147483647", "metadata.log.max.record.bytes.between.snapshots=6000"]


def plain(text):
    return None if text is None else base64.b64decode(text)


def consumer(broker, isolation):
    return confluent_kafka.Consumer({
        "bootstrap.servers": broker.address, "group.id": "none", "isolation.level": isolation,
        "enable.auto.commit": False, "auto.offset.reset": "error", "enable.partition.eof": True,
        "allow.auto.create.topics": False, "check.crcs": True, "fetch.wait.max.ms": 5})


def read_partition(broker, isolation, topic, partition, begin):
    """Consumes a partition from `begin` to its end, and returns a map from offset to record."""
    reader = consumer(broker, isolation)
    reader.assign([confluent_kafka.TopicPartition(topic, partition, begin)])
    records = {}
    while True:
        message = reader.poll(20)
        assert message is not None, f"{topic}-{partition} gives nothing"
        if message.error():
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
            break
        records[message.offset()] = message
    reader.close()
    return records


def header_pairs(record):
    return [(name, plain(value)) for name, value in record["headers"]]


def open_once(broker):
    """Waits until the broker has opened its logs, and stops it."""
    confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address}).list_topics(timeout=30)
    broker.stop()
