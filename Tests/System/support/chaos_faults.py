"""Temporary faults to inject into a cluster, singly or in pairs. A seed determines each fault's type, target and duration."""
import time

ALL = (1, 2, 3)


class Fault:
    """A fault's description for the log, and the callbacks that inject and clear it."""

    def __init__(self, description, begin, end):
        self.description, self.begin, self.end = description, begin, end


def kill(cluster, nodes, rng):
    node = cluster.node(nodes[0])
    return Fault(f"kill -9 of node {nodes[0]}", node.kill, node.start)


def pause(cluster, nodes, rng):
    node = cluster.node(nodes[0])
    return Fault(f"pause of node {nodes[0]}", node.pause, node.resume_process)


def restart(cluster, nodes, rng):
    node = cluster.node(nodes[0])
    return Fault(f"orderly stop of node {nodes[0]}", node.stop, node.start)


def cut_links(cluster, pairs, description):
    """Returns a fault that drops traffic in one direction for each (source, destination) pair."""
    def each(do):
        for one, other in pairs:
            do(one, other)
    return Fault(description, lambda: each(cluster.network.cut), lambda: each(cluster.network.heal))


def cut_one_way(cluster, nodes, rng):
    return cut_links(cluster, [nodes[:2]], f"cut from node {nodes[0]} to node {nodes[1]}")


def cut_both_ways(cluster, nodes, rng):
    # A partial partition: the third node still reaches both nodes, which cannot reach each other.
    one, other, bridge = nodes
    return cut_links(cluster, [(one, other), (other, one)], f"cut between nodes {one} and {other}, node {bridge} is the bridge")


def cut_from_others(cluster, nodes, rng):
    # Clients still reach the node that is partitioned from the majority, so it must not acknowledge writes on its own.
    one, others = nodes[0], nodes[1:]
    ways = [(one, other) for other in others] + [(other, one) for other in others]
    return cut_links(cluster, ways, f"node {one} cut off from the majority, not from clients")


def drop_from_peers(cluster, nodes, rng):
    return cut_links(cluster, [(other, nodes[0]) for other in nodes[1:]], f"node {nodes[0]} hears no other node")


def drop_to_peers(cluster, nodes, rng):
    return cut_links(cluster, [(nodes[0], other) for other in nodes[1:]], f"node {nodes[0]} is heard by no other node")


def drop_to_clients(cluster, nodes, rng):
    return cut_links(cluster, [(nodes[0], 0)], f"cut from node {nodes[0]} to the clients")


def unplug(cluster, nodes, rng):
    network = cluster.network
    return Fault(f"node {nodes[0]} unplugged", lambda: network.unplug(nodes[0]), lambda: network.plug(nodes[0]))


def slow(cluster, nodes, rng):
    rate, network = rng.choice([200, 500, 2000]), cluster.network
    return Fault(f"{rate} kbit/s to and from node {nodes[0]}",
                 lambda: network.slow(nodes[0], rate), lambda: network.unthrottle(nodes[0]))


def fill_disk(cluster, nodes, rng):
    free = rng.choice([0, 64 << 10])
    return Fault(f"{free >> 10} KiB left on the disk of node {cluster.small.number}",
                 lambda: cluster.fill_disk(free), cluster.restore_disk)


SINGLE = [
    kill, pause, restart, cut_one_way, cut_both_ways, cut_from_others, drop_from_peers, drop_to_peers, drop_to_clients, unplug,
    slow, fill_disk]
# The first fault hits the first node of a round. While it is active, the second fault hits the second node.
PAIRS = [(kill, kill), (kill, pause), (pause, kill), (pause, pause), (kill, cut_from_others), (cut_one_way, restart),
         (slow, kill), (fill_disk, kill), (fill_disk, restart)]


def begin(fault, log):
    log(f"begins: {fault.description}")
    fault.begin()


def end(fault, log):
    fault.end()
    log(f"ends:   {fault.description}")


def rolling_restart(cluster, log, nodes):
    """Performs a graceful rolling restart of all nodes."""
    for number in nodes:
        stop = restart(cluster, [number], None)
        begin(stop, log)
        end(stop, log)
        cluster.settle()


class Chaos:
    """Runs every fault and every pair once, in random order, before repeating any."""

    def __init__(self, cluster, rng, log):
        self.cluster, self.rng, self.log = cluster, rng, log
        self.remaining = []

    def run_round(self):
        """Injects one fault or pair of faults, waits, and clears it."""
        if not self.remaining:
            self.remaining = [(fault,) for fault in SINGLE] + PAIRS + [rolling_restart]
            self.rng.shuffle(self.remaining)
        scenario = self.remaining.pop()
        nodes = self.rng.sample(ALL, 3)
        lengths = [self.rng.uniform(0.2, 5.0), self.rng.uniform(0.2, 2.0)]
        if scenario is rolling_restart:
            rolling_restart(self.cluster, self.log, nodes)
            return
        faults = [make(self.cluster, index, self.rng) for make, index in zip(scenario, (nodes, nodes[1:] + nodes[:1]))]
        for fault, length in zip(faults, lengths):
            begin(fault, self.log)
            time.sleep(length)
        # The first fault may be cleared last, so a node can start while another is still down or while its disk is still full.
        if self.rng.random() < 0.5:
            faults.reverse()
        gap = self.rng.uniform(0, 2)
        for index, fault in enumerate(faults):
            time.sleep(gap if index else 0)
            end(fault, self.log)
