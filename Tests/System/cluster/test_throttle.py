"""Replication throttling (KIP-73), and DeleteRecords waiting for all replicas (KIP-107), on three nodes."""
import json
import subprocess
import time

import pytest
from clusters import cluster, live, make_node, nodes  # noqa: F401
from command_line import martlet
from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from harness import BINARY, pause, resume_process, until
from replication_fixtures import addresses, described, in_sync, make, produce, three_nodes  # noqa: F401

RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
LISTS = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


def fill(nodes, topic, count, size):
    producer = Producer({"bootstrap.servers": addresses(nodes), "acks": "all", "linger.ms": 5})
    for _ in range(count):
        producer.produce(topic, bytes(size), partition=0)
        producer.poll(0)
    assert producer.flush(60) == 0


def settings(nodes, kind, name):
    resource = ConfigResource(kind, name)
    admin = AdminClient({"bootstrap.servers": addresses(nodes)})
    found = admin.describe_configs([resource])[resource].result(timeout=20)
    return {key: entry.value for key, entry in found.items()}


def alter(nodes, kind, name, values):
    operation = AlterConfigOpType.SET
    resource = ConfigResource(kind, name, incremental_configs=[
        ConfigEntry(key, value, incremental_operation=operation) for key, value in values.items()])
    admin = AdminClient({"bootstrap.servers": addresses(nodes)})
    admin.incremental_alter_configs([resource])[resource].result(timeout=20)


@pytest.mark.parametrize("side", ["leader", "follower"])
def test_leader_and_follower_throttles_slow_down_replication(three_nodes, side):
    make(three_nodes, "slow", 1, 1)
    fill(three_nodes, "slow", 6000, 1000)
    number = described(three_nodes, "slow")[0].leader
    other = next(node.number for node in three_nodes if node.number != number)
    throttled = number if side == "leader" else other
    alter(three_nodes, ResourceType.TOPIC, "slow", {f"{side}.replication.throttled.replicas": f"0:{throttled}"})
    alter(three_nodes, ResourceType.BROKER, str(throttled), {f"{side}.replication.throttled.rate": "1000000"})
    started = time.monotonic()
    martlet(three_nodes, "cluster", "reassign", "--assign", f"slow:0={number},{other}", "--execute", "--wait", "60s")
    # 6 MB at 1 MB/s. At most one 1 MB response per sample is sent before the rate is first checked.
    assert time.monotonic() - started > 2
    until(lambda: len(described(three_nodes, "slow")[0].isrs) == 2)


def test_reassign_sets_and_clears_the_throttle(three_nodes):
    make(three_nodes, "held", 1, 1)
    fill(three_nodes, "held", 6000, 1000)
    number = described(three_nodes, "held")[0].leader
    other = next(node.number for node in three_nodes if node.number != number)
    assign = ("cluster", "reassign", "--assign", f"held:0={other}", "--throttle", "512K", "--execute")
    martlet(three_nodes, *assign, "--wait", "0")
    until(lambda: [settings(three_nodes, ResourceType.TOPIC, "held")[key] for key in LISTS] == [f"0:{number}", f"0:{other}"])
    for broker in (number, other):
        until(lambda: all(settings(three_nodes, ResourceType.BROKER, str(broker))[rate] == "524288" for rate in RATES))
    assert json.loads(martlet(three_nodes, "cluster", "reassign", "-o", "json").stdout)
    started = time.monotonic()
    until(lambda: not json.loads(martlet(three_nodes, "cluster", "reassign", "-o", "json").stdout), 60)
    assert time.monotonic() - started > 1
    # A broker's rate limit is kept while it still throttles another topic.
    make(three_nodes, "other", 1, 1)
    alter(three_nodes, ResourceType.TOPIC, "other", {LISTS[0]: f"0:{number}"})
    martlet(three_nodes, "cluster", "reassign", "--clear-throttle", "held")
    until(lambda: not any(settings(three_nodes, ResourceType.TOPIC, "held")[key] for key in LISTS))
    until(lambda: settings(three_nodes, ResourceType.BROKER, str(other))[RATES[0]] == str(2**63 - 1))
    assert settings(three_nodes, ResourceType.BROKER, str(number))[RATES[0]] == "524288"
    martlet(three_nodes, "cluster", "reassign", "--clear-throttle")
    for broker in (number, other):
        until(lambda: all(settings(three_nodes, ResourceType.BROKER, str(broker))[rate] == str(2**63 - 1) for rate in RATES))
    martlet(three_nodes, "cluster", "reassign", "--assign", f"held:0={number}", "--throttle", "100M", "--execute")
    until(lambda: not any(settings(three_nodes, ResourceType.TOPIC, "held")[key] for key in LISTS))


def ongoing(nodes):
    return json.loads(martlet(nodes, "cluster", "reassign", "-o", "json").stdout)


def test_drain_fails_if_its_reassignment_is_canceled(three_nodes):
    make(three_nodes, "kept", 1, 1, leader_replication_throttled_replicas="*")
    fill(three_nodes, "kept", 6000, 1000)
    number = described(three_nodes, "kept")[0].leader
    alter(three_nodes, ResourceType.BROKER, str(number), {RATES[0]: "1000"})
    command = ["cluster", "drain", str(number), "--replicas", "--execute", "--timeout", "3s", "-b", addresses(three_nodes)]
    drain = subprocess.Popen([str(BINARY), *command], stderr=subprocess.PIPE, text=True)
    until(lambda: ongoing(three_nodes))
    martlet(three_nodes, "cluster", "reassign", "--cancel")
    report = drain.communicate(timeout=60)[1]
    assert drain.returncode == 1 and "canceled or replaced" in report, report


def test_throttle_stays_while_another_partition_of_the_topic_moves(three_nodes):
    make(three_nodes, "both", 2, 1)
    martlet(three_nodes, "cluster", "reassign", "--assign", "both:0=1", "--assign", "both:1=2", "--execute")
    fill(three_nodes, "both", 6000, 1000)
    martlet(three_nodes, "cluster", "reassign", "--assign", "both:0=3", "--throttle", "1K", "--execute", "--wait", "0")
    martlet(three_nodes, "cluster", "reassign", "--assign", "both:1=2,1", "--throttle", "1K", "--execute")
    assert "0:3" in settings(three_nodes, ResourceType.TOPIC, "both")[LISTS[1]].split(",")


def test_malformed_throttled_replica_list_is_rejected(three_nodes):
    make(three_nodes, "named", 1, 3)
    with pytest.raises(KafkaException, match="list of replicas"):
        alter(three_nodes, ResourceType.TOPIC, "named", {LISTS[0]: "0-1"})
    alter(three_nodes, ResourceType.TOPIC, "named", {LISTS[0]: "*"})


def delete(nodes, topic, offset, timeout):
    """Deletes the records before `offset` and returns the new low watermark."""
    admin = AdminClient({"bootstrap.servers": addresses(nodes)})
    (done,) = admin.delete_records([TopicPartition(topic, 0, offset)], operation_timeout=timeout, request_timeout=30).values()
    return done.result(timeout=40).low_watermark


def test_delete_records_waits_for_all_live_replicas(three_nodes):
    make(three_nodes, "cut", 1, 3)
    in_sync(three_nodes, "cut", 3)
    produce(three_nodes, "cut", range(1000))
    assert delete(three_nodes, "cut", 600, 20) == 600
    # A paused follower is considered live until its session expires, but it cannot delete anything.
    leader = described(three_nodes, "cut")[0].leader
    victim = next(node for node in three_nodes if node.number != leader and not node.is_quorum_leader())
    pause(victim.process)
    try:
        with pytest.raises(KafkaException) as raised:
            delete([node for node in three_nodes if node is not victim], "cut", 700, 0.1)
        assert "TIMED_OUT" in raised.value.args[0].name() or "timed out" in raised.value.args[0].str().lower()
        rest = [node for node in three_nodes if node is not victim]
        until(lambda: victim.number not in live(rest[0].address), 60)
        assert delete(rest, "cut", 800, 20) == 800
    finally:
        resume_process(victim.process)
    in_sync(three_nodes, "cut", 3)
    assert delete(three_nodes, "cut", 900, 20) == 900
