"""Fixtures and helpers that test_idempotence.py shares with other tests."""
import confluent_kafka
import confluent_kafka.admin


def read_all(address, topic, partitions):
    reader = confluent_kafka.Consumer({
        "bootstrap.servers": address, "group.id": "none", "enable.auto.commit": False,
        "auto.offset.reset": "earliest", "enable.partition.eof": True, "fetch.wait.max.ms": 5})
    reader.assign([confluent_kafka.TopicPartition(topic, p, 0) for p in range(partitions)])
    records, ended = {p: [] for p in range(partitions)}, set()
    while len(ended) < partitions:
        message = reader.poll(30)
        assert message is not None
        if message.error():
            assert message.error().code() == confluent_kafka.KafkaError._PARTITION_EOF, message.error()
            ended.add(message.partition())
        else:
            assert message.offset() == len(records[message.partition()])
            records[message.partition()].append(int(message.value()))
    reader.close()
    return records
