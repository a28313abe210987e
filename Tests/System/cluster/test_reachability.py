"""Automatic rebalancing returns leadership to a restarted broker only once its peers reach its inter-broker listener."""
import pytest
from clusters import cluster, live, make_node, stop, voter_list  # noqa: F401
from command_line import martlet
from harness import free_port, until
from proxies import Proxy
from replication_fixtures import described, in_sync, make

BALANCER = {"martlet_balance": "on", "martlet_balance_interval_ms": 200, "auto_leader_rebalance_enable": "false"}
PERIODIC_ELECTION = {"leader_imbalance_check_interval_seconds": 1}


class UnreachablePeerCluster:
    """Three brokers with a partition each. The last one's peers reach it through a proxy, which stands in for DNS."""

    def __init__(self, make_node, proxy, has_dedicated_controller, settings):
        self.proxy = proxy
        ports = [free_port() for _ in range(1 if has_dedicated_controller else 3)]
        settings = settings | {
            "controller_quorum_voters": voter_list(ports),
            "martlet_admin_listener": "", "martlet_amqp_listeners": ""}
        self.controllers = [make_node(port, **settings) for port in ports]
        self.nodes = [make_node(**settings) for _ in range(3)] if has_dedicated_controller else self.controllers
        if has_dedicated_controller:
            self.controllers[0].settings |= {"process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{ports[0]}"}
        *self.peers, self.last = self.nodes
        self.internal = {node: free_port() for node in self.nodes}
        for node, port in self.internal.items():
            node.settings["listeners"] += f",INTERNAL://127.0.0.1:{port}"
            node.settings["listener.security.protocol.map"] += ",INTERNAL:PLAINTEXT"
            node.settings["inter.broker.listener.name"] = "INTERNAL"
            advertised = proxy.port if node is self.last else port
            node.settings["advertised.listeners"] = f"PLAINTEXT://{node.address},INTERNAL://127.0.0.1:{advertised}"
        self.resolve_to(self.last)
        for node in {*self.controllers, *self.nodes}:
            node.start()
        for node in self.nodes:
            until(lambda: len(live(node.address)) == 3)
        make(self.nodes, "orders", 3)

    def resolve_to(self, node):
        self.proxy.target = self.internal[node] if node else free_port()

    def restart(self, node):
        stop(node)
        node.start()
        until(lambda: node.number in live(node.address))
        in_sync([node], "orders", 3)

    def leader_count(self, node):
        return sum(partition.leader == node.number for partition in described(self.peers, "orders").values())


@pytest.fixture
def proxy():
    created = Proxy()
    yield created
    created.close()


def test_balancer_waits_while_the_address_belongs_to_another_broker(make_node, proxy):
    brokers = UnreachablePeerCluster(make_node, proxy, False, BALANCER)
    last, peers = brokers.last, brokers.peers
    cause = f"another node responds at 127.0.0.1:{proxy.port}"

    def health():
        return martlet(peers, "cluster", "health", "--wait", "60s").stdout

    def wait_for_pause():
        reason = f"broker 1 cannot reach broker 3: {cause}"
        until(lambda: brokers.leader_count(last) or reason in martlet(peers, "cluster", "balance").stdout)
        assert brokers.leader_count(last) == 0

    brokers.resolve_to(peers[0])
    brokers.restart(last)
    wait_for_pause()
    # The stopping controller hands its partitions to the other peer. The new controller returns them, but waits too.
    controller = until(lambda: next((node for node in peers if node.is_quorum_leader()), None))
    brokers.restart(controller)
    until(lambda: brokers.leader_count(controller))
    wait_for_pause()
    until(lambda: f"so leadership is not moved there automatically: {cause}" in health())
    martlet(peers, "topic", "create", "new", "--replica-assignment", f"{last.number}:{controller.number}")
    assert until(lambda: described(peers, "new").get(0)).leader == controller.number
    martlet(peers, "topic", "delete", "new", "-y")

    brokers.resolve_to(last)
    until(lambda: brokers.leader_count(last) == 1)
    until(lambda: "has not reached" not in health())


def test_periodic_election_waits_but_failover_and_requested_elections_do_not(make_node, proxy):
    brokers = UnreachablePeerCluster(make_node, proxy, True, PERIODIC_ELECTION)
    last, (controller,) = brokers.last, brokers.controllers
    martlet(brokers.nodes, "topic", "create", "alone", "--replica-assignment", str(last.number))
    brokers.resolve_to(None)
    brokers.restart(last)
    until(lambda: brokers.leader_count(last) or "once its peers reach it" in controller.log.read_text())
    assert brokers.leader_count(last) == 0
    until(lambda: described(brokers.peers, "alone")[0].leader == last.number)
    brokers.resolve_to(last)
    until(lambda: brokers.leader_count(last) == 1)

    brokers.resolve_to(None)
    brokers.restart(last)
    martlet(brokers.peers, "cluster", "elect", "preferred")
    until(lambda: brokers.leader_count(last) == 1)
