"""One member of a group as a process, by the library that its first argument names:

    group_member.py LIBRARY STRATEGY HOST:PORT GROUP TOPIC NAME [INSTANCE]

It writes a line for all that happens to it, each by one call, so that the lines of several members on one pipe are whole and in
the order in which things happened: `NAME assigned 0,1`, `NAME revoked 0,1`, `NAME read PARTITION VALUE`. What it has written of
a record comes before the commit of it. SIGTERM lets it leave in order.
"""
import asyncio
import os
import signal
import sys

SESSION_MS, HEARTBEAT_MS, COMMIT_MS = 6000, 200, 100
LIBRARY, STRATEGY, ADDRESS, GROUP, TOPIC, NAME = sys.argv[1:7]
INSTANCE = sys.argv[7] if len(sys.argv) > 7 else None

ending = False


def end(*_):
    global ending
    ending = True


def tell(*words):
    os.write(1, (" ".join([NAME, *map(str, words)]) + "\n").encode())


def tell_partitions(word, partitions):
    tell(word, ",".join(str(p.partition) for p in partitions) or "-")


def confluent():
    import confluent_kafka
    settings = {"bootstrap.servers": ADDRESS, "group.id": GROUP, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100,
                "enable.auto.offset.store": False, "auto.commit.interval.ms": COMMIT_MS, "log_level": 0}
    if STRATEGY == "consumer":
        settings["group.protocol"] = "consumer"
    else:
        settings |= {"partition.assignment.strategy": STRATEGY, "session.timeout.ms": SESSION_MS,
                     "heartbeat.interval.ms": HEARTBEAT_MS}
    if INSTANCE:
        settings["group.instance.id"] = INSTANCE
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe([TOPIC], on_assign=lambda _, p: tell_partitions("assigned", p),
                       on_revoke=lambda _, p: tell_partitions("revoked", p), on_lost=lambda _, p: tell_partitions("revoked", p))
    while not ending:
        message = consumer.poll(0.1)
        if message is None or message.error():
            continue
        tell("read", message.partition(), message.value().decode())
        try:
            consumer.store_offsets(message)
        except confluent_kafka.KafkaException:
            pass  # given up meanwhile: others read it again
    consumer.close()


def kafka_python():
    from kafka import ConsumerRebalanceListener, KafkaConsumer
    from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
    from kafka.coordinator.assignors.range import RangePartitionAssignor
    from kafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
    from kafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor
    from kafka.errors import KafkaConnectionError
    assignors = {"range": RangePartitionAssignor, "roundrobin": RoundRobinPartitionAssignor,
                 "sticky": StickyPartitionAssignor, "cooperative-sticky": CooperativeStickyAssignor}

    class Listener(ConsumerRebalanceListener):
        def on_partitions_assigned(self, assigned):
            tell_partitions("assigned", assigned)

        def on_partitions_revoked(self, revoked):
            tell_partitions("revoked", revoked)

    consumer = KafkaConsumer(
        bootstrap_servers=ADDRESS, group_id=GROUP, auto_offset_reset="earliest", group_instance_id=INSTANCE,
        partition_assignment_strategy=[assignors[STRATEGY]], session_timeout_ms=SESSION_MS, fetch_max_wait_ms=100,
        heartbeat_interval_ms=HEARTBEAT_MS, auto_commit_interval_ms=COMMIT_MS)
    consumer.subscribe([TOPIC], listener=Listener())
    while not ending:
        try:
            # Shorter, it may end in the middle of a join, whose answer this client then loses.
            polled = consumer.poll(timeout_ms=3000)
        except KafkaConnectionError:
            continue  # no broker is there now
        for records in polled.values():
            for record in records:
                tell("read", record.partition, record.value.decode())
    consumer.close()


async def aiokafka():
    from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener
    from aiokafka.coordinator.assignors.range import RangePartitionAssignor
    from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor
    from aiokafka.coordinator.assignors.sticky.sticky_assignor import StickyPartitionAssignor
    assignors = {"range": RangePartitionAssignor, "roundrobin": RoundRobinPartitionAssignor,
                 "sticky": StickyPartitionAssignor}

    class Listener(ConsumerRebalanceListener):
        async def on_partitions_assigned(self, assigned):
            tell_partitions("assigned", assigned)

        async def on_partitions_revoked(self, revoked):
            tell_partitions("revoked", revoked)

    consumer = AIOKafkaConsumer(
        bootstrap_servers=ADDRESS, group_id=GROUP, auto_offset_reset="earliest", group_instance_id=INSTANCE,
        partition_assignment_strategy=[assignors[STRATEGY]], session_timeout_ms=SESSION_MS, fetch_max_wait_ms=100,
        heartbeat_interval_ms=HEARTBEAT_MS, auto_commit_interval_ms=COMMIT_MS)
    consumer.subscribe([TOPIC], listener=Listener())
    await consumer.start()
    while not ending:
        for records in (await consumer.getmany(timeout_ms=100)).values():
            for record in records:
                tell("read", record.partition, record.value.decode())
    # This client does not say so when it ends.
    tell_partitions("revoked", consumer.assignment())
    await consumer.stop()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, end)
    if LIBRARY == "aiokafka":
        asyncio.run(aiokafka())
    else:
        {"confluent": confluent, "kafka-python": kafka_python}[LIBRARY]()
    tell("over")
