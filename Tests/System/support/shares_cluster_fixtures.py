"""Fixtures and helpers that test_share_groups_cluster.py shares with other tests."""
from confluent_kafka.admin import AdminClient
from harness import until


def leader(cluster, topic):
    """Returns the leader of a single-partition topic."""
    admin = AdminClient({"bootstrap.servers": cluster.servers, "log_level": 0})
    return cluster.nodes[until(lambda: admin.list_topics(topic, timeout=60).topics[topic].partitions.get(0)).leader - 1]
