"""Copies the topic `in` to `out` until killed. Each batch of records and its consumer offsets are committed in one transaction.

    transactional_copier.py ADDRESS TRANSACTIONAL-ID
"""
import sys

import confluent_kafka


def main(address, name):
    consumer = confluent_kafka.Consumer({
        "bootstrap.servers": address, "group.id": "copiers", "auto.offset.reset": "earliest", "enable.auto.commit": False,
        "session.timeout.ms": 6000, "isolation.level": "read_committed"})
    consumer.subscribe(["in"])
    producer = confluent_kafka.Producer({
        "bootstrap.servers": address, "transactional.id": name, "transaction.timeout.ms": 10000})
    producer.init_transactions()
    while True:
        messages = [message for message in consumer.consume(50, 0.5) if not message.error()]
        if not messages:
            continue
        producer.begin_transaction()
        try:
            for message in messages:
                producer.produce("out", message.value(), partition=message.partition())
            producer.send_offsets_to_transaction(
                consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            producer.commit_transaction()
        except confluent_kafka.KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            producer.abort_transaction()
            # Rewind to the committed offsets.
            for partition in consumer.committed(consumer.assignment()):
                consumer.seek(confluent_kafka.TopicPartition(
                    partition.topic, partition.partition, partition.offset if partition.offset >= 0 else 0))


main(*sys.argv[1:])
