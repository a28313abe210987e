"""A source broker that is cut off from its controller still answers a mirror, as the leader of an outdated log."""
import types

import pytest
from clusters import SHORT_SESSION, cluster, live, make_node  # noqa: F401
from confluent_kafka.admin import NewTopic
from harness import free_port, until
from kafka_helpers import admin, produce, texts, values
from mirror_fixtures import Mirror, target  # noqa: F401
from proxies import Proxy
from replication_fixtures import described, in_sync


@pytest.fixture
def source(make_node):
    port = free_port()
    link = Proxy(port)
    successor = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}", **SHORT_SESSION)
    successor.settings["advertised.listeners"] = f"PLAINTEXT://{successor.address},CONTROLLER://127.0.0.1:{link.port}"
    deposed = make_node(controller_quorum_voters=f"1@127.0.0.1:{link.port}", **SHORT_SESSION)
    for node in (successor, deposed):
        node.start()
    until(lambda: len(live(successor.address)) == 2)
    yield types.SimpleNamespace(successor=successor, deposed=deposed, link=link)
    link.close()


def depose_leader(source, target, **settings):
    """Mirrors ten records, and then moves the source's leadership without the mirror's broker noticing."""
    topic = NewTopic("t", 1, replica_assignment=[[2, 1]], config={"min.insync.replicas": "1", **settings})
    admin(source.successor).create_topics([topic])["t"].result(60)
    produce(source.successor, "t", range(10))
    in_sync([source.successor], "t", 2)
    mirror = Mirror(target).create(source.deposed, ".*").wait_until_caught_up("t")
    source.link.cut()
    until(lambda: described([source.successor], "t")[0].leader == 1)
    return mirror


def test_a_planned_promotion_includes_the_records_of_the_new_leader(source, target):
    """The topic is compacted, so the missing offsets must not be taken for a tail that compaction has removed."""
    mirror = depose_leader(source, target, **{"cleanup.policy": "compact"})
    produce(source.successor, "t", range(10, 20))
    until(lambda: mirror.run("promote", "--execute", code=None).returncode == 0)
    assert values(target, "t") == texts(range(20))


def test_a_silent_broker_without_replicas_does_not_prevent_a_reset(source, target):
    admin(source.successor).create_topics([NewTopic("t", 1, replica_assignment=[[2]])])["t"].result(60)
    produce(source.deposed, "t", range(10))
    mirror = Mirror(target).create(source.deposed, "t").wait_until_caught_up("t")
    source.successor.kill()
    mirror.run("reset", "t", "--discard", "--execute")


def test_a_silent_in_sync_replica_puts_the_lag_in_doubt(source, target):
    mirror = depose_leader(source, target)
    produce(source.successor, "t", ["unseen"])
    source.successor.kill()
    assert mirror.run("promote", "--execute", code=None).returncode != 0
    mirror.wait_for(lambda status: "may have newer records" in str(status))
    assert mirror.partitions("t")[0]["lag_seconds"] > 3
