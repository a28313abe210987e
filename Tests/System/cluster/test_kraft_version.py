"""Static voters (kraft.version 0), and the upgrade to voters stored in the metadata log (KIP-853)."""
import json

from clusters import cluster, create, make_node, nodes  # noqa: F401
from command_line import martlet, run_martlet
from harness import until
from kafka.admin import KafkaAdminClient
from operations_fixtures import healthy
from replication_fixtures import three_nodes  # noqa: F401


def kraft_version(node):
    """Returns the finalized kraft.version that a node reports, or 0 if it reports none."""
    admin = KafkaAdminClient(bootstrap_servers=node.address)
    try:
        return admin.describe_features()["kraft.version"].get("finalized", (0, 0))[1]
    finally:
        admin.close()


def directories(nodes):
    """Returns each voter's directory ID, as known to the quorum leader."""
    replicas = json.loads(martlet(nodes, "cluster", "quorum", "-o", "json").stdout)["replicas"]
    return {entry["node"]: entry["directory"] for entry in replicas if entry["role"] != "observer"}


def test_static_quorum_is_upgraded_to_dynamic_voters(three_nodes):
    assert [kraft_version(node) for node in three_nodes] == [0, 0, 0]
    admin = KafkaAdminClient(bootstrap_servers=three_nodes[0].address)
    assert admin.update_features({"kraft.version": 1}) == {"kraft.version": "OK"}
    until(lambda: [kraft_version(node) for node in three_nodes] == [1, 1, 1])
    assert admin.update_features({"kraft.version": 1}) == {"kraft.version": "OK"}
    admin.close()
    named = directories(three_nodes)
    assert sorted(named) == [1, 2, 3] and len(set(named.values())) == 3
    create(three_nodes[1], "after")
    for node in three_nodes:
        node.kill()
    for node in three_nodes:
        node.start()
    healthy(three_nodes)
    assert [kraft_version(node) for node in three_nodes] == [1, 1, 1] and directories(three_nodes) == named
    for node in three_nodes:
        found = json.loads(run_martlet("cluster", "image", node.directory, "-o", "json", timeout=None).stdout)
        assert found["kraftVersion"] == 1 and {voter["id"]: voter["directoryId"] for voter in found["voters"]} == named


def test_storage_format_validates_and_applies_kraft_version(make_node, cluster):
    node = make_node(20000, controller_quorum_voters="1@127.0.0.1:20000")

    def format(*args):
        return run_martlet("storage", "format", "-t", cluster, "-c", "/dev/null", *node.flags, *args, check=False, timeout=None)

    refused = format("--feature", "kraft.version=0", "--standalone")
    assert refused.returncode != 0 and "--standalone" in refused.stderr
    refused = format("--feature", "kraft.version=1")
    assert refused.returncode != 0 and "--standalone" in refused.stderr
    refused = format("--feature", "kraft.version=2", "--standalone")
    assert refused.returncode != 0 and "must be 0 or 1" in refused.stderr
    result = format("--feature", "kraft.version=0")
    assert result.returncode == 0, result.stderr
    found = json.loads(run_martlet("cluster", "image", node.directory, "-o", "json", timeout=None).stdout)
    assert found["kraftVersion"] == 0 and found["voters"] == []
