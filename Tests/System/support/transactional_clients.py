"""A common interface to the transactional producers of the three Python clients."""
import asyncio
import threading

import aiokafka
import confluent_kafka
import kafka
from kafka.structs import OffsetAndMetadata, TopicPartition


class Confluent:
    def __init__(self, address, name, timeout_ms=60000):
        self.address = address
        self.producer = confluent_kafka.Producer({
            "bootstrap.servers": address, "transactional.id": name, "transaction.timeout.ms": timeout_ms})
        self.producer.init_transactions(30)

    def begin(self):
        self.producer.begin_transaction()

    def send(self, topic, value, partition=0):
        """Sends a record and waits until the broker has stored it."""
        self.producer.produce(topic, value, partition=partition)
        self.producer.flush(30)

    def add_offset(self, group, topic, offset):
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.address, "group.id": group})
        self.producer.send_offsets_to_transaction(
            [confluent_kafka.TopicPartition(topic, 0, offset)], consumer.consumer_group_metadata(), 30)
        consumer.close()

    def commit(self):
        self.producer.commit_transaction(30)

    def abort(self):
        self.producer.abort_transaction(30)

    def close(self):
        pass


class KafkaPython:
    def __init__(self, address, name, timeout_ms=60000):
        self.producer = kafka.KafkaProducer(
            bootstrap_servers=address, transactional_id=name, transaction_timeout_ms=timeout_ms)
        self.producer.init_transactions()

    def begin(self):
        self.producer.begin_transaction()

    def send(self, topic, value, partition=0):
        self.producer.send(topic, value.encode(), partition=partition).get(30)

    def add_offset(self, group, topic, offset):
        self.producer.send_offsets_to_transaction({TopicPartition(topic, 0): OffsetAndMetadata(offset, "", -1)}, group)

    def commit(self):
        self.producer.commit_transaction()

    def abort(self):
        self.producer.abort_transaction()

    def close(self):
        self.producer.close(timeout=5)


class Aiokafka:
    def __init__(self, address, name, timeout_ms=60000):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

        async def start():
            producer = aiokafka.AIOKafkaProducer(
                bootstrap_servers=address, transactional_id=name, transaction_timeout_ms=timeout_ms)
            await producer.start()
            return producer

        self.producer = self.wait(start())

    def wait(self, work):
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(60)

    def begin(self):
        self.wait(self.producer.begin_transaction())

    def send(self, topic, value, partition=0):
        self.wait(self.producer.send_and_wait(topic, value.encode(), partition=partition))

    def add_offset(self, group, topic, offset):
        self.wait(self.producer.send_offsets_to_transaction({aiokafka.TopicPartition(topic, 0): offset}, group))

    def commit(self):
        self.wait(self.producer.commit_transaction())

    def abort(self):
        self.wait(self.producer.abort_transaction())

    def close(self):
        self.wait(self.producer.stop())
        self.loop.call_soon_threadsafe(self.loop.stop)


CLIENTS = (Confluent, KafkaPython, Aiokafka)
