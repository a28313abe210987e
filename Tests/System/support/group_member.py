"""Runs one consumer group member as a process, using the client library named by the first argument:

    group_member.py LIBRARY STRATEGY HOST:PORT GROUP TOPIC NAME [INSTANCE]

Prints one line per event: `NAME assigned 0,1`, `NAME revoked 0,1` or `NAME read PARTITION VALUE`. Each line is a single write, so
the lines of members that share a pipe stay intact and in chronological order. A record is printed before its offset is committed.
On SIGTERM, the member leaves the group gracefully.
"""
import asyncio
import os
import signal
import sys

SESSION_MS, HEARTBEAT_MS, COMMIT_MS = 6000, 200, 100
LIBRARY, STRATEGY, ADDRESS, GROUP, TOPIC, NAME = sys.argv[1:7]
INSTANCE = sys.argv[7] if len(sys.argv) > 7 else None

stopping = False


def request_stop(*_):
    global stopping
    stopping = True


def report(*args):
    os.write(1, (" ".join([NAME, *map(str, args)]) + "\n").encode())


def report_partitions(word, partitions):
    report(word, ",".join(str(p.partition) for p in partitions) or "-")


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
    consumer.subscribe([TOPIC], on_assign=lambda _, p: report_partitions("assigned", p),
                       on_revoke=lambda _, p: report_partitions("revoked", p), on_lost=lambda _, p: report_partitions("revoked", p))
    while not stopping:
        message = consumer.poll(0.1)
        if message is None or message.error():
            continue
        report("read", message.partition(), message.value().decode())
        try:
            consumer.store_offsets(message)
        except confluent_kafka.KafkaException:
            pass  # The partition was revoked in the meantime, so its next owner reads the record again.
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
            report_partitions("assigned", assigned)

        def on_partitions_revoked(self, revoked):
            report_partitions("revoked", revoked)

    consumer = KafkaConsumer(
        bootstrap_servers=ADDRESS, group_id=GROUP, auto_offset_reset="earliest", group_instance_id=INSTANCE,
        partition_assignment_strategy=[assignors[STRATEGY]], session_timeout_ms=SESSION_MS, fetch_max_wait_ms=100,
        heartbeat_interval_ms=HEARTBEAT_MS, auto_commit_interval_ms=COMMIT_MS)
    consumer.subscribe([TOPIC], listener=Listener())
    while not stopping:
        try:
            # A shorter timeout can expire during a JoinGroup request, and kafka-python then loses the response.
            polled = consumer.poll(timeout_ms=3000)
        except KafkaConnectionError:
            continue  # No broker is reachable at the moment.
        for records in polled.values():
            for record in records:
                report("read", record.partition, record.value.decode())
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
            report_partitions("assigned", assigned)

        async def on_partitions_revoked(self, revoked):
            report_partitions("revoked", revoked)

    consumer = AIOKafkaConsumer(
        bootstrap_servers=ADDRESS, group_id=GROUP, auto_offset_reset="earliest", group_instance_id=INSTANCE,
        partition_assignment_strategy=[assignors[STRATEGY]], session_timeout_ms=SESSION_MS, fetch_max_wait_ms=100,
        heartbeat_interval_ms=HEARTBEAT_MS, auto_commit_interval_ms=COMMIT_MS)
    consumer.subscribe([TOPIC], listener=Listener())
    await consumer.start()
    while not stopping:
        for records in (await consumer.getmany(timeout_ms=100)).values():
            for record in records:
                report("read", record.partition, record.value.decode())
    # aiokafka does not call the rebalance listener when it stops.
    report_partitions("revoked", consumer.assignment())
    await consumer.stop()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, request_stop)
    if LIBRARY == "aiokafka":
        asyncio.run(aiokafka())
    else:
        {"confluent": confluent, "kafka-python": kafka_python}[LIBRARY]()
    report("over")
