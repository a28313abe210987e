"""Fixtures and helpers that test_groups.py shares with other tests."""
import collections
import threading

import confluent_kafka
import confluent_kafka.admin

PARTITIONS = 6
SETTINGS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=5", "group.min.session.timeout.ms=1000",
            "group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=200"]
# Pass this instead of an assignment strategy to use broker-side assignment (KIP-848).
NEW_PROTOCOL = "new protocol"
TIMEOUT_SECONDS = 45


def produce(broker, start, count):
    errors = []
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address})
    for index in range(start, start + count):
        producer.produce("t", str(index).encode(), partition=index % PARTITIONS,
                         on_delivery=lambda e, m: errors.append(e) if e else None)
    assert producer.flush(30) == 0 and not errors, errors[:3]


class Member(threading.Thread):
    """A librdkafka consumer on its own thread, which reports its records and assignments to `shared`."""

    def __init__(self, broker, shared, strategy="range", instance=None, session_ms=6000):
        super().__init__(daemon=True)
        self.shared = shared
        self.stopping = threading.Event()
        self.owned = set()
        self.failure = None
        settings = {
            "bootstrap.servers": broker.address, "group.id": "g", "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "fetch.wait.max.ms": 50}
        if strategy == NEW_PROTOCOL:
            settings["group.protocol"] = "consumer"
        else:
            settings |= {"partition.assignment.strategy": strategy, "session.timeout.ms": session_ms,
                         "heartbeat.interval.ms": 200}
        if instance:
            settings["group.instance.id"] = instance
        self.cooperative = strategy in ("cooperative-sticky", NEW_PROTOCOL)
        self.consumer = confluent_kafka.Consumer(settings)

    def run(self):
        try:
            self.consumer.subscribe(["t"], on_assign=self.assigned, on_revoke=self.revoked, on_lost=self.revoked)
            while not self.stopping.is_set():
                message = self.consumer.poll(0.05)
                if message is None:
                    continue
                if message.error():
                    raise AssertionError(message.error())
                self.shared.deliver(message.value())
                self.consumer.commit(message=message, asynchronous=True)
            self.consumer.close()
        except BaseException as failure:
            self.failure = failure

    def assigned(self, consumer, partitions):
        new = {p.partition for p in partitions}
        self.owned = self.owned | new if self.cooperative else new
        self.shared.take(self, new)

    def revoked(self, consumer, partitions):
        gone = {p.partition for p in partitions}
        self.shared.assign(self, gone)
        self.owned -= gone

    def end(self):
        self.stopping.set()
        self.join(TIMEOUT_SECONDS)
        assert not self.is_alive()
        assert self.failure is None, self.failure


class GroupState:
    """The records and partition ownership of all members. Ownership is checked for conflicts on every assignment."""

    def __init__(self):
        self.lock = threading.Condition()
        self.values = collections.Counter()
        self.owners = {}
        self.conflicts = []

    def deliver(self, value):
        with self.lock:
            self.values[value] += 1
            self.lock.notify_all()

    def take(self, member, partitions):
        with self.lock:
            for partition in partitions:
                other = self.owners.get(partition)
                if other not in (None, member) and not other.failure:
                    self.conflicts.append((partition, other.name, member.name))
                self.owners[partition] = member
            self.lock.notify_all()

    def assign(self, member, partitions):
        with self.lock:
            for partition in partitions:
                if self.owners.get(partition) is member:
                    del self.owners[partition]

    def wait(self, condition, description):
        with self.lock:
            assert self.lock.wait_for(condition, TIMEOUT_SECONDS), description

    def wait_for_records(self, count):
        self.wait(lambda: len(self.values) >= count, f"{count} records")

    def wait_for_owners(self, *members):
        def shared():
            return len(self.owners) == PARTITIONS and set(self.owners.values()) == set(members)
        self.wait(shared, f"the partitions are to be shared by {len(members)}")
