"""Replication across three broker processes (replication factor 3): acknowledged records survive leader failures."""
import logging
import time

import kafka
import pytest
from clusters import cluster, live, make_node, nodes, topics, voter_list  # noqa: F401
from confluent_kafka import Consumer, ElectionType, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, pause, resume_process, until
from kafka import TopicPartition as KafkaPartition
from kafka.admin import KafkaAdminClient
from replication_fixtures import addresses, consume, described, in_sync, is_transient, make, produce, three_nodes  # noqa: F401


class CapturingLogger(logging.Logger):
    """Captures a client's log messages."""

    def __init__(self, lines):
        super().__init__("collected")
        self.lines = lines

    def handle(self, record):
        self.lines.append(record.getMessage())


def end_offset(nodes, topic, partition=0):
    """Returns the end offset of a partition."""
    consumer = Consumer({"bootstrap.servers": addresses(nodes), "group.id": "none"})
    found = consumer.get_watermark_offsets(TopicPartition(topic, partition), timeout=20)[1]
    consumer.close()
    return found


def test_followers_replicate_and_take_over_leadership(three_nodes):
    make(three_nodes, "copied", 3, min_insync_replicas="2")
    in_sync(three_nodes, "copied", 3)
    acknowledged = produce(three_nodes, "copied", range(3000))
    until(lambda: len({p.leader for p in described(three_nodes, "copied").values()}) == 3)
    for round_number, victim in enumerate(three_nodes):
        victim.kill()
        others = [node for node in three_nodes if node is not victim]
        start = 3000 * (round_number + 1)
        acknowledged += produce(others, "copied", range(start, start + 3000))
        # The responding broker may have stale metadata, and the records may not have gone to the killed broker's
        # partitions.
        until(lambda: victim.number not in {p.leader for p in described(others, "copied").values()}, 60)
        victim.start()
        until(lambda: len(live(victim.address)) == 3)
        in_sync(three_nodes, "copied", 3)
    values = consume(three_nodes, "copied", len(acknowledged), 3)
    assert sorted(values) == sorted(acknowledged) == list(range(12000))


def test_produce_fails_below_min_insync_replicas(three_nodes):
    make(three_nodes, "strict", 1, min_insync_replicas="3")
    in_sync(three_nodes, "strict", 3)
    produce(three_nodes, "strict", range(10))
    leader = described(three_nodes, "strict")[0].leader
    victim = next(node for node in three_nodes if node.number != leader)
    victim.kill()
    others = [node for node in three_nodes if node is not victim]
    in_sync(others, "strict", 2)
    producer = Producer({
        "bootstrap.servers": addresses(others), "acks": "all", "retries": 0, "message.timeout.ms": 8000})
    errors = []
    producer.produce("strict", value="11", on_delivery=lambda error, message: errors.append(error))
    producer.flush(20)
    assert errors and errors[0] is not None
    victim.start()
    until(lambda: len(live(victim.address)) == 3)
    in_sync(three_nodes, "strict", 3)
    produce(three_nodes, "strict", range(10, 20))
    assert consume(three_nodes, "strict", 20)[:10] == list(range(10))


def test_former_leader_truncates_unreplicated_records(three_nodes):
    make(three_nodes, "cut", 1, min_insync_replicas="2")
    in_sync(three_nodes, "cut", 3)
    produce(three_nodes, "cut", range(100))
    number = described(three_nodes, "cut")[0].leader
    leader = next(node for node in three_nodes if node.number == number)
    others = [node for node in three_nodes if node is not leader]
    for node in others:
        pause(node.process)
    # Records written only to the leader have no durability guarantee.
    producer = Producer({"bootstrap.servers": leader.address, "acks": 1, "message.timeout.ms": 2500})
    for value in range(1000, 1050):
        producer.produce("cut", value=str(value), partition=0)
        producer.flush(5)
    leader.kill()
    for node in others:
        resume_process(node.process)
    until(lambda: described(others, "cut")[0].leader in {node.number for node in others}, 60)
    produce(others, "cut", range(100, 200))
    leader.start()
    until(lambda: len(live(leader.address)) == 3)
    in_sync(three_nodes, "cut", 3)
    # A fetch that was pending when the followers were paused returned the first of those records, and the followers
    # read that response when they resumed.
    copied = end_offset(three_nodes, "cut") - 200
    assert copied < 50
    due = [*range(100), *range(1000, 1000 + copied), *range(100, 200)]
    for node in others:
        assert consume([node], "cut", len(due)) == due
    for node in others:
        node.kill()
        until(lambda: described([leader], "cut")[0].leader != node.number, 60)
        node.start()
        until(lambda: len(live(node.address)) == 3)
        in_sync(three_nodes, "cut", 3)
    assert consume(three_nodes, "cut", len(due)) == due


def test_lagging_follower_restarts_from_the_leader_log_start_offset(three_nodes):
    make(three_nodes, "anew", 1, min_insync_replicas="2")
    in_sync(three_nodes, "anew", 3)
    number = described(three_nodes, "anew")[0].leader
    victim = next(node for node in three_nodes if node.number != number)
    victim.kill()
    others = [node for node in three_nodes if node is not victim]
    in_sync(others, "anew", 2)
    produce(others, "anew", range(300))
    admin = AdminClient({"bootstrap.servers": addresses(others)})
    for result in admin.delete_records([TopicPartition("anew", 0, 250)]).values():
        assert result.result(timeout=20).low_watermark == 250
    victim.start()
    until(lambda: len(live(victim.address)) == 3)
    in_sync(three_nodes, "anew", 3)
    # Kill the other nodes one at a time, so that the follower whose log was reset becomes leader at some point.
    for node in others:
        node.kill()
        until(lambda: described([victim], "anew")[0].leader not in (node.number, -1), 60)
        assert consume([victim], "anew", 50) == list(range(250, 300))
        node.start()
        until(lambda: len(live(victim.address)) == 3)
        in_sync(three_nodes, "anew", 3)
    assert consume(three_nodes, "anew", 50) == list(range(250, 300))


def test_controlled_shutdown_transfers_leadership(three_nodes):
    make(three_nodes, "handed", 3, min_insync_replicas="2")
    in_sync(three_nodes, "handed", 3)
    produce(three_nodes, "handed", range(300))
    victim = three_nodes[0]
    victim.process.terminate()
    victim.process.wait(timeout=30)
    others = three_nodes[1:]
    partitions = described(others, "handed").values()
    assert victim.number not in {p.leader for p in partitions} and all(p.leader > 0 for p in partitions)
    produce(others, "handed", range(300, 600))
    victim.start()
    until(lambda: len(live(victim.address)) == 3)
    in_sync(three_nodes, "handed", 3)
    admin = AdminClient({"bootstrap.servers": addresses(three_nodes)})
    admin.elect_leaders(ElectionType.PREFERRED, None).result(timeout=20)
    # The responding broker may have slightly stale metadata.
    until(lambda: {p.leader for p in described(three_nodes, "handed").values()} == {1, 2, 3})
    assert sorted(consume(three_nodes, "handed", 600, 3)) == list(range(600))


def test_reassignment_moves_a_partition_and_deletes_the_old_replica(three_nodes):
    make(three_nodes, "moved", 1, 1)
    produce(three_nodes, "moved", range(500))
    previous = described(three_nodes, "moved")[0].leader
    others = [node.number for node in three_nodes if node.number != previous]
    admin = KafkaAdminClient(bootstrap_servers=[node.address for node in three_nodes])
    admin.alter_partition_reassignments({KafkaPartition("moved", 0): others})
    until(lambda: sorted(described(three_nodes, "moved")[0].replicas) == sorted(others), 60)
    in_sync(three_nodes, "moved", 2)
    until(lambda: all(described([node], "moved")[0].leader in others for node in three_nodes))
    until(lambda: not admin.list_partition_reassignments())
    admin.close()
    produce(three_nodes, "moved", range(500, 600))
    assert consume(three_nodes, "moved", 600) == list(range(600))
    directory = next(node.directory for node in three_nodes if node.number == previous)
    until(lambda: not (directory / "moved-0").exists())


def test_a_consumer_reads_from_the_replica_in_its_rack(three_nodes):
    for node in three_nodes:
        node.kill()
        node.settings["broker.rack"] = f"rack-{node.number}"
        node.settings["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    for node in three_nodes:
        node.start()
    for node in three_nodes:
        until(lambda: len(live(node.address)) == 3, 60)
    make(three_nodes, "near", 1, min_insync_replicas="2")
    in_sync(three_nodes, "near", 3)
    produce(three_nodes, "near", range(500))
    leader = described(three_nodes, "near")[0].leader
    near = next(node.number for node in three_nodes if node.number != leader)
    log = []
    consumer = Consumer({
        "bootstrap.servers": addresses(three_nodes), "group.id": "none", "auto.offset.reset": "error",
        "enable.auto.commit": False, "client.rack": f"rack-{near}", "debug": "fetch",
        "logger": CapturingLogger(log)})
    consumer.assign([TopicPartition("near", 0, 0)])
    values, deadline = [], time.monotonic() + 40
    while len(values) < 700 and time.monotonic() < deadline:
        message = consumer.poll(0.5)
        if message is None:
            continue
        assert not message.error(), message.error()
        values.append(int(message.value()))
        if len(values) == 500:
            produce(three_nodes, "near", range(500, 700))
    consumer.close()
    assert values == list(range(700))
    assert any("preferred" in line.lower() and f"to {near}" in line for line in log), [
        line for line in log if "preferred" in line.lower()][:5]


def test_not_enough_replicas_is_reported_before_and_after_append(make_node):
    port = free_port()
    voters = f"1@127.0.0.1:{port}"
    nodes = [make_node(port, controller_quorum_voters=voters)] + [make_node(controller_quorum_voters=voters) for _ in range(2)]
    for node in nodes:
        node.start()
    until(lambda: len(live(nodes[0].address)) == 3)
    admin = AdminClient({"bootstrap.servers": nodes[0].address})
    admin.create_topics([NewTopic(
        "few", 1, replica_assignment=[[1, 2, 3]], config={"min.insync.replicas": "2"})])["few"].result(timeout=30)
    in_sync(nodes, "few", 3)
    produce(nodes, "few", range(100))
    producer = kafka.KafkaProducer(
        bootstrap_servers=nodes[0].address, acks="all", retries=0, enable_idempotence=False, request_timeout_ms=60_000,
        delivery_timeout_ms=70_000)
    # Make sure the producer has found and connected to the leader before the followers are paused.
    producer.send("few", b"100", partition=0).get(timeout=70)
    for node in nodes[1:]:
        pause(node.process)
    # The record is appended while the ISR is full, and then the ISR shrinks.
    with pytest.raises(kafka.errors.NotEnoughReplicasAfterAppendError):
        producer.send("few", b"101", partition=0).get(timeout=70)
    in_sync(nodes[:1], "few", 1)
    with pytest.raises(kafka.errors.NotEnoughReplicasError):
        producer.send("few", b"102", partition=0).get(timeout=70)
    assert consume(nodes[:1], "few", 101) == list(range(101))
    for node in nodes[1:]:
        resume_process(node.process)
    # Query only the leader: the nodes that were paused may report stale metadata.
    in_sync(nodes[:1], "few", 3)
    producer.send("few", b"103", partition=0).get(timeout=70)
    producer.close()


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_group_continues_after_its_coordinator_is_killed(three_nodes, protocol):
    make(three_nodes, "shared", 1, min_insync_replicas="2")
    in_sync(three_nodes, "shared", 3)
    produce(three_nodes, "shared", range(100))
    settings = {
        "bootstrap.servers": addresses(three_nodes), "group.id": "g", "group.protocol": protocol, "auto.offset.reset": "earliest",
        "enable.auto.commit": False}
    consumer = Consumer(settings)
    consumer.subscribe(["shared"])

    def read(upto):
        last = None
        while last is None or last.offset() < upto - 1:
            last = consumer.poll(60)
            assert last is not None and (last.error() is None or is_transient(last.error()))
            last = None if last.error() else last
        until(lambda: try_commit(last), 60)

    def try_commit(message):
        try:
            return consumer.commit(message=message, asynchronous=False)
        except KafkaException as failure:
            assert is_transient(failure.args[0]), failure
            return None

    read(50)
    # Wait until all replicas of the offsets topic have the commit.
    until(lambda: all(len(p.isrs) == 3 for p in described(three_nodes, "__consumer_offsets").values()), 60)
    admin = AdminClient({"bootstrap.servers": addresses(three_nodes)})
    number = admin.describe_consumer_groups(["g"])["g"].result(timeout=30).coordinator.id
    victim = next(node for node in three_nodes if node.number == number)
    victim.kill()
    read(100)
    consumer.close()
    others = [node for node in three_nodes if node is not victim]
    again = Consumer(settings | {"bootstrap.servers": addresses(others)})
    (position,) = again.committed([TopicPartition("shared", 0)], timeout=60)
    assert position.offset == 100
    again.close()


def test_a_consumer_finds_its_offsets_when_the_coordinator_has_moved(three_nodes):
    make(three_nodes, "kept", 1)
    produce(three_nodes, "kept", range(10))
    consumer = Consumer({"bootstrap.servers": addresses(three_nodes), "group.id": "g", "enable.auto.commit": False})

    def try_commit():
        try:
            return consumer.commit(offsets=[TopicPartition("kept", 0, 5)], asynchronous=False)
        except KafkaException as failure:
            assert is_transient(failure.args[0]), failure
            return None

    until(try_commit, 60)
    # The partition of the offsets topic that this group ID hashes to.
    offsets = KafkaPartition("__consumer_offsets", ord("g") % 50)
    previous = described(three_nodes, offsets.topic)[offsets.partition].leader
    admin = KafkaAdminClient(bootstrap_servers=[node.address for node in three_nodes])
    admin.alter_partition_reassignments({offsets: [node.number for node in three_nodes if node.number != previous] + [previous]})
    admin.close()
    mover = AdminClient({"bootstrap.servers": addresses(three_nodes)})
    mover.elect_leaders(ElectionType.PREFERRED, [TopicPartition(*offsets)]).result(timeout=20)
    until(lambda: all(described([node], offsets.topic)[offsets.partition].leader != previous for node in three_nodes))
    # The consumer starts from its committed offset, which it first requests from the old coordinator.
    consumer.assign([TopicPartition("kept", 0)])
    message = consumer.poll(20)
    while message is not None and message.error():
        assert is_transient(message.error()), message.error()
        message = consumer.poll(20)
    assert message is not None and message.offset() == 5
    consumer.close()


def test_offsets_topic_of_a_new_cluster_waits_for_all_brokers(make_node):
    controllers = [free_port() for _ in range(3)]
    voters = voter_list(controllers)
    nodes = [make_node(port, controller_quorum_voters=voters) for port in controllers]
    consumer = Consumer({"bootstrap.servers": addresses(nodes), "group.id": "early", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    for node in nodes[:2]:
        node.start()
    until(lambda: len(live(nodes[0].address)) == 2)
    # Meanwhile, the consumer keeps looking for a coordinator, which does not exist yet.
    for _ in range(10):
        consumer.poll(0.2)
    assert "__consumer_offsets" not in topics(nodes[0])
    nodes[2].start()

    def offsets_topic_exists():
        consumer.poll(0.2)
        return "__consumer_offsets" in topics(nodes[0])

    until(offsets_topic_exists, 60)
    assert all(len(p.replicas) == 3 for p in described(nodes, "__consumer_offsets").values())
    consumer.close()
