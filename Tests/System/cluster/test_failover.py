"""A killed node fails over long before its session expires, whatever its role in the cluster."""
import pytest
from failover import move_leader_off, cluster, committed, controller, coordinator, leader, pause, replaced


@pytest.fixture
def nodes(tmp_path):
    # No session expires during the test, so each step completes only if the cluster notices that the process has died.
    created = cluster(tmp_path, {"broker.session.timeout.ms": 3_600_000})
    yield created
    created.end()


def test_killed_leader_coordinator_and_controller_fail_over_before_the_session_timeout(nodes):
    move_leader_off(nodes, controller(nodes))
    killed = leader(nodes)
    pause(nodes, killed, lambda node: node.kill())
    assert leader(nodes) is not killed
    for node in nodes.nodes:
        if not node.running():
            node.start()
    nodes.settle()
    committed(nodes, "g", 1)
    node = coordinator(nodes, "g")
    node.kill()
    committed(nodes, "g", 2)
    node.start()
    nodes.settle()
    killed = controller(nodes)
    replaced(nodes, killed, "made")
    assert controller(nodes) is not killed
