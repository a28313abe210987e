"""Queues under maintenance and overload: stopped nodes, stalls, offset resets and refused batches."""
import collections
import json

import pytest
from amqp_fixtures import amqp, channel, consume, drain, make_amqp, publish, pump  # noqa: F401
from clusters import AmqpCluster, stop
from command_line import martlet
from confluent_kafka import Producer
from harness import until
from queues_fixtures import waiting

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


@pytest.fixture
def cluster(tmp_path):
    created = AmqpCluster(tmp_path, has_links=False)
    created.start()
    yield created
    created.close_connections()
    created.end()


def test_queues_get_full_replication_while_a_node_is_stopped(cluster):
    node = cluster.nodes[0]
    stop(cluster.nodes[2])
    martlet(node, "queue", "create", "created", "--dead-letters")
    cluster.channel(node).queue_declare("declared", durable=True)
    client = Producer({"bootstrap.servers": node.address, "log_level": 0})
    for topic in ["queue.created", "dlq.queue.created", "queue.declared"]:
        assert len(client.list_topics(timeout=60).topics[topic].partitions[0].replicas) == 3, topic
    cluster.restart_stopped_nodes()
    assert "few-queue-replicas" not in martlet(node, "doctor", "-o", "json", check=False).stdout
    martlet(node, "queue", "create", "short", "-r", "2")
    until(lambda: "few-queue-replicas" in martlet(node, "doctor", "-o", "json", check=False).stdout)


def test_health_reports_a_queue_that_cannot_store_messages(cluster):
    leader, publisher, other = cluster.declare("jobs")
    martlet(leader, "topic", "set", "queue.jobs", "min.insync.replicas=3")
    stop(other)
    unconfirmed = cluster.channel(publisher).connection.channel()

    def stalls():
        report = martlet(leader, "cluster", "health", "-o", "json", check=False).stdout
        return [problem for problem in json.loads(report)["problems"] if problem["kind"] == "stalled-queue"]

    assert "queue.jobs" in str(until(lambda: publish(unconfirmed, "jobs", "job") or stalls()))
    cluster.restart_stopped_nodes()
    until(lambda: not stalls())


def test_a_reset_reaches_amqp_consumers_that_stay_subscribed(cluster):
    for queue in ["first", "second", "third"]:
        leader, other, _ = cluster.declare(queue)
        martlet(leader, "topic", "set", f"queue.{queue}", "martlet.queue.keep.ms=3600000")
        reader, subscriber = cluster.channel(other), cluster.channel(other)
        publish(reader, queue, "a", "b")
        assert drain(reader, queue) == ["a", "b"]
        reader.close()
        got = consume(subscriber, queue, auto_ack=True)
        martlet(leader, "group", "reset", f"queue.{queue}", "--to-earliest", "--execute")
        pump(subscriber.connection, lambda got=got: len(got) >= 2)
        assert [(body, method.redelivered) for method, body in got] == [("a", True), ("b", True)]


def test_batch_rejected_by_a_full_queue_leaves_no_delayed_records(amqp, channel):
    martlet(amqp, "queue", "create", "jobs", "--max-records", "5", "--overflow", "reject")
    settings = {"bootstrap.servers": amqp.address, "enable.idempotence": True, "batch.num.messages": 2,
                "retry.backoff.max.ms": 100, "log_level": 0}
    producers = [Producer(settings) for _ in range(4)]
    for number in range(60):
        producers[number % 4].produce("queue.jobs", f"plain {number}")
        producers[number % 4].produce("queue.jobs", f"delayed {number}", headers={"martlet-delay": "200ms"})
    counts = collections.Counter()
    until(lambda: counts.update(drain(channel, "jobs")) or len(counts) == 120 and waiting(amqp) == [])
    counts.update(drain(channel, "jobs"))
    assert [body for body, count in counts.items() if count > 1] == []
