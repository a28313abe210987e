"""Mirrors between three-node clusters, through reassignments, the balancer and the loss of leaders on both sides."""
import contextlib
import itertools
import threading

import pytest
from disk_faults import FaultyDisk
from harness import free_port, pause, resume_process, until
from mirror_fixtures import (  # noqa: F401
    SETTINGS,
    Mirror,
    assert_same_records,
    create_topic,
    produce,
    producer,
    run,
    send,
    source,
    values,
)
from mirror_scenarios import promotion_step, proxied_listener, texts, write_transaction
from quorum_fixtures import Node, live
from replication_fixtures import addresses, described, in_sync, make


class ProxiedCluster:
    """Three nodes, each with a second listener behind a proxy."""

    def __init__(self, directory, cluster_id):
        directory.mkdir()
        controllers = {number: free_port() for number in (1, 2, 3)}
        voters = ",".join(f"{number}@127.0.0.1:{port}" for number, port in controllers.items())
        self.nodes, self.proxies = [], []
        for number, controller in controllers.items():
            port = free_port()
            proxy, settings = proxied_listener(port)
            settings["listeners"] += f",CONTROLLER://127.0.0.1:{controller}"
            settings |= dict(setting.split("=") for setting in SETTINGS)
            self.nodes.append(Node(number, directory, cluster_id, port, controller, controller_quorum_voters=voters, **settings))
            self.proxies.append(proxy)
        self.address = addresses(self.nodes)

    def __enter__(self):
        for node in self.nodes:
            node.start()
        return self

    def __exit__(self, *_):
        for node, proxy in zip(self.nodes, self.proxies):
            node.kill()
            proxy.close()

    def wait_until_live(self):
        until(lambda: all(len(live(node.address)) == 3 for node in self.nodes))
        return self

    def crash_leader(self, topic):
        """Kills the leader of partition 0 once all replicas are in sync, and restarts it after another has taken over."""
        in_sync(self.nodes, topic, 3)
        leader = self.nodes[described(self.nodes, topic)[0].leader - 1]
        leader.kill()
        others = [node for node in self.nodes if node is not leader]
        until(lambda: described(others, topic)[0].leader in [node.number for node in others])
        leader.start()


@pytest.fixture
def three_sources(tmp_path):
    with ProxiedCluster(tmp_path / "source", "5L6g3nShT-eMCtK--X86sw") as cluster:
        yield cluster.wait_until_live()


@pytest.fixture
def three_targets(tmp_path):
    with ProxiedCluster(tmp_path / "target", "q1Sh-9_ISia_zwGINzRvyQ") as cluster:
        yield cluster.wait_until_live()


@contextlib.contextmanager
def writing(cluster, topic):
    """Produces consecutive numbers to partition 0 in the background, and yields the list of acknowledged ones."""
    acknowledged, is_done = [], threading.Event()

    def write():
        client = producer(cluster)
        for number in itertools.takewhile(lambda _: not is_done.wait(0.02), itertools.count()):
            send(client, topic, [number])
            acknowledged.append(number)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        is_done.set()
        thread.join()


def test_copying_continues_through_reassignments(source, three_targets):
    create_topic(source, "t")
    mirror = Mirror(three_targets).create(source, "t", "--replicas", 1).wait_until_caught_up("t")
    with writing(source, "t") as acknowledged:
        for replicas in "1,2", "3", "2,1":
            count = len(acknowledged)
            until(lambda: len(acknowledged) > count + 5)
            run(three_targets, "cluster", "reassign", "--assign", f"t:0={replicas}", "--execute")
    mirror.wait_until_caught_up()
    assert mirror.partitions("t")[0]["leader"] in (1, 2)
    assert assert_same_records(source, three_targets, "t") == len(acknowledged)


def test_the_balancer_moves_mirrored_partitions_while_they_are_copied(source, three_targets):
    target = three_targets
    create_topic(source, "t", partitions=6)
    for partition in range(1, 6):
        produce(source, "t", ["x" * 1000] * 50, partition)
    mirror = Mirror(target).create(source, "t", "--replicas", 2).wait_until_caught_up("t")
    run(target, "cluster", "set", "martlet.balance=on", "martlet.balance.interval.ms=200", "martlet.balance.stay.ms=0")

    def has_replicas(number):
        return any(number in partition.replicas for partition in described(target.nodes, "t").values())

    with writing(source, "t") as acknowledged:
        # Drain the broker that copies the busy partition.
        drained = described(target.nodes, "t")[0].leader
        run(target, "cluster", "set", "--node", drained, "martlet.balance.drain=replicas")
        until(lambda: not has_replicas(drained))
        count = len(acknowledged)
        until(lambda: len(acknowledged) > count + 5)
        run(target, "cluster", "drain", drained, "--cancel")
        until(lambda: has_replicas(drained))
    mirror.wait_until_caught_up()
    assert assert_same_records(source, target, "t") == 250 + len(acknowledged)
    mirror.run("promote", "--execute")
    assert produce(target, "t", ["local"]) == [len(acknowledged)]


def test_a_promotion_syncs_the_records_and_the_abort_markers_on_every_replica(source, tmp_path):
    target, disks = ProxiedCluster(tmp_path / "target", "q1Sh-9_ISia_zwGINzRvyQ"), []
    for node in target.nodes:
        node.directory.mkdir(parents=True, exist_ok=True)
        (library := tmp_path / f"faults-{node.number}").mkdir()
        disks.append(disk := FaultyDisk(library, node.directory))
        disk.only("/t-0/00000000000000000000.log")
        node.environment = disk.environment
    with target:
        produce(source, create_topic(source, "t"), ["first"])
        mirror = Mirror(target.wait_until_live()).create(source, "t", "--replicas", 3).wait_until_caught_up("t")
        client = write_transaction(source, "t", ["not committed"], "open")
        mirror.wait_until_caught_up()
        in_sync(target.nodes, "t", 3)
        syncs = {}

        def count_syncs(request):
            syncs.setdefault(promotion_step(request), [disk.syncs for disk in disks])
            return True

        for proxy in target.proxies:
            proxy.on_request = count_syncs
        Mirror(target.proxies[0], mirror.name).run("promote", "--force", "--execute")
        for counts in zip(syncs["promoting"], syncs["finishing"], syncs["promoted"]):
            assert counts[0] < counts[1] < counts[2]
        client.abort_transaction(60)


@pytest.mark.release
def test_a_deposed_source_leader_does_not_stop_the_copy_while_the_other_brokers_are_down(three_sources, make_broker):
    source, target = three_sources, make_broker(*SETTINGS)
    make(source.nodes, "t", partitions=1)
    in_sync(source.nodes, "t", 3)
    mirror = Mirror(target).create(source, "t").wait_until_caught_up("t")
    deposed = source.nodes[described(source.nodes, "t")[0].leader - 1]
    others = [node for node in source.nodes if node is not deposed]
    pause(deposed.process)
    until(lambda: described(others, "t")[0].leader in [node.number for node in others])
    produce(others[0], "t", ["copied"])
    until(lambda: values(target, "t") == ["copied"], 90)
    for node in others:
        node.kill()
    resume_process(deposed.process)
    until(lambda: "do not confirm the leader" in str(mirror.status()), 90)
    for node in others:
        node.start()
    produce(source, "t", ["later"])
    until(lambda: values(target, "t") == ["copied", "later"], 90)


@pytest.mark.release
@pytest.mark.parametrize("options", [[], ["--force"]])
def test_leaders_of_both_sides_crash_while_copying_and_at_every_step_of_a_promotion(three_sources, three_targets, options):
    source, target = three_sources, three_targets
    make(source.nodes, "t", partitions=3, min_insync_replicas="2")
    mirror = Mirror(target).create(source, "t", "--groups", ".*", "--replicas", 3, "-c", "min.insync.replicas=2")
    mirror.wait_until_caught_up("t")
    with writing(source, "t") as acknowledged:
        for cluster in source, target, source, target:
            count = len(acknowledged)
            until(lambda: len(acknowledged) > count + 5)
            cluster.crash_leader("t")
    write_transaction(source, "t", ["not committed"], "open" if options else "abort")
    mirror.wait_until_caught_up()
    assert assert_same_records(source, target, "t") == len(acknowledged) + 1

    steps = []

    def crash_leaders(request):
        if (step := promotion_step(request)) and step not in steps:
            steps.append(step)
            source.crash_leader("t")
            target.crash_leader("t")
        return True

    for proxy in target.proxies:
        proxy.on_request = crash_leaders
    # A crash may make the command fail. Each attempt gets at least one step further.
    results = (Mirror(target.proxies[0], mirror.name).run("promote", *options, "--execute", "--timeout", "60s", code=None)
               for _ in range(6))
    assert any(result.returncode == 0 for result in results), mirror.status()
    assert steps == ["promoting", "finishing", *(["aborting"] if options else []), "promoted"]
    produce(target, "t", ["local"])
    target.crash_leader("t")
    until(lambda: values(target, "t", "read_committed") == texts(acknowledged, ["local"]), 60)
