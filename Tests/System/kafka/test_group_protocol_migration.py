"""Rolling migration of a group from the classic protocol to the consumer protocol and back, under load.

Every record is delivered, no partition has two owners, and the group type follows its members' protocols.
"""
import json
import threading

import confluent_kafka
import confluent_kafka.admin
import pytest
from command_line import martlet
from groups_fixtures import NEW_PROTOCOL, PARTITIONS, TIMEOUT_SECONDS, SETTINGS, Member, GroupState, produce

FAST = ["group.consumer.assignment.interval.ms=0"]


@pytest.fixture
def mixed_broker(make_broker):
    broker = make_broker(*SETTINGS, *FAST)
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    admin.create_topics([confluent_kafka.admin.NewTopic("t", PARTITIONS)])["t"].result(10)
    return broker


def group_type(broker):
    """Returns the group type reported by ListGroups."""
    result = martlet(broker, "group", "list", "-o", "json", text=False, timeout=30)
    return {row["group"]: row["type"] for row in json.loads(result.stdout)}.get("g")


class KafkaPythonMember(threading.Thread):
    """A kafka-python consumer (classic protocol only) with the same bookkeeping as `Member`."""

    def __init__(self, broker, shared):
        super().__init__(daemon=True)
        self.broker, self.shared = broker, shared
        self.stopping = threading.Event()
        self.failure = None

    def run(self):
        from kafka import ConsumerRebalanceListener, KafkaConsumer

        class Listener(ConsumerRebalanceListener):
            def on_partitions_assigned(listener, assigned):
                self.shared.take(self, {p.partition for p in assigned})

            def on_partitions_revoked(listener, revoked):
                self.shared.assign(self, {p.partition for p in revoked})

        try:
            consumer = KafkaConsumer(
                bootstrap_servers=self.broker.address, group_id="g", auto_offset_reset="earliest",
                session_timeout_ms=6000, heartbeat_interval_ms=200, enable_auto_commit=True, auto_commit_interval_ms=200)
            # Load metadata first. The client assigns only partitions it knows, and may miss an update that arrives
            # during assignment.
            assert consumer.partitions_for_topic("t")
            consumer.subscribe(["t"], listener=Listener())
            while not self.stopping.is_set():
                # If a poll times out as the SyncGroup response arrives, this client never gets an assignment.
                for records in consumer.poll(3000).values():
                    for record in records:
                        self.shared.deliver(record.value)
            consumer.close()
        except BaseException as failure:
            self.failure = failure

    def end(self):
        self.stopping.set()
        self.join(TIMEOUT_SECONDS)
        assert not self.is_alive()
        assert self.failure is None, self.failure


class Migration:
    """A group with members of both protocols, with records produced at every step."""

    def __init__(self, broker):
        self.broker, self.shared = broker, GroupState()
        self.members, self.produced = [], 0

    def write(self):
        produce(self.broker, self.produced, 60)
        self.produced += 60

    def settled(self):
        """Whether every partition is owned by a current member and every member owns at least one."""
        owners = self.shared.owners
        return len(owners) == PARTITIONS and set(owners.values()) == set(self.members)

    def until_settled(self):
        self.write()
        with self.shared.lock:
            done = self.shared.lock.wait_for(
                lambda: self.settled() and len(self.shared.values) == self.produced, TIMEOUT_SECONDS)
        assert not self.shared.conflicts, self.shared.conflicts
        failures = [member.failure for member in self.members if member.failure]
        assert done and not failures, (failures, len(self.shared.values), self.produced, len(self.shared.owners))

    def add_member(self, member):
        member.start()
        self.members.append(member)
        self.until_settled()

    def remove_member(self, member):
        self.members.remove(member)
        member.end()
        if self.members:
            self.until_settled()


@pytest.mark.parametrize("strategy", ["range", "roundrobin"])
def test_rolling_migration_to_the_consumer_protocol_and_back(mixed_broker, strategy):
    broker = mixed_broker
    group = Migration(broker)
    old = [Member(broker, group.shared, strategy), Member(broker, group.shared, strategy)]
    for member in old:
        group.add_member(member)
    assert group_type(broker) == "classic"
    new = []
    for member in old:
        new.append(Member(broker, group.shared, NEW_PROTOCOL))
        group.add_member(new[-1])
        assert group_type(broker) == "consumer"
        group.remove_member(member)
        assert group_type(broker) == "consumer"
    last = [Member(broker, group.shared, strategy), Member(broker, group.shared, strategy)]
    for member, previous in zip(last, new):
        group.add_member(member)
        assert group_type(broker) == "consumer"
        group.remove_member(previous)
    assert group_type(broker) == "classic"
    for member in last:
        group.remove_member(member)
    events = json.loads(martlet(broker, "group", "explain", "g", "-o", "json", text=False, timeout=None).stdout)
    assert [event["reason"] for event in events["events"] if event["event"] == "migrated"] == [
        "from the classic protocol to the consumer protocol", "from the consumer protocol to the classic protocol"]


def test_kafka_python_member_stays_while_other_members_migrate(mixed_broker):
    broker = mixed_broker
    group = Migration(broker)
    stays = KafkaPythonMember(broker, group.shared)
    group.add_member(stays)
    old = Member(broker, group.shared, "range")
    group.add_member(old)
    assert group_type(broker) == "classic"
    new = Member(broker, group.shared, NEW_PROTOCOL)
    group.add_member(new)
    assert group_type(broker) == "consumer"
    group.remove_member(old)
    assert group_type(broker) == "consumer"
    group.remove_member(new)
    assert group_type(broker) == "classic"
    group.remove_member(stays)


def test_assignor_with_user_data_blocks_the_protocol_upgrade(mixed_broker):
    """librdkafka's cooperative-sticky assignor puts user data in assignments.

    Kafka also refuses to upgrade such groups.
    """
    broker = mixed_broker
    group = Migration(broker)
    # Use two members, because a lone member's first assignment has no user data yet.
    old = [Member(broker, group.shared, "cooperative-sticky"), Member(broker, group.shared, "cooperative-sticky")]
    for member in old:
        group.add_member(member)
    refused = Member(broker, group.shared, NEW_PROTOCOL)
    refused.start()
    refused.join(TIMEOUT_SECONDS)
    assert not refused.is_alive() and "group id does not exist" in str(refused.failure)
    assert group_type(broker) == "classic"
    for member in old:
        group.remove_member(member)
