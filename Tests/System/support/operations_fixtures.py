"""Fixtures and helpers that test_operations.py shares with other tests."""
from command_line import martlet
from history import faults, read
from replication_fixtures import addresses


def healthy(nodes):
    """Waits until every node reports a healthy cluster, since one node's view can lag behind another's."""
    for node in nodes:
        martlet([node], "cluster", "health", "-q", "--wait", "60s")


def check(writers, nodes):
    for writer in writers:
        writer.stop()
    assert sum(len(writer.acknowledged) for writer in writers) > 0
    for writer in writers:
        assert faults(writer, read(addresses(nodes), writer.topic, writer.partition)) == []


def node_of(nodes, number):
    return next(node for node in nodes if node.number == number)
