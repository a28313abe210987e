"""Mirrors between three-node clusters, through reassignments, the balancer and the loss of leaders on both sides."""
import contextlib
import itertools
import threading

import pytest
from clusters import ProxiedCluster, start_all
from disk_faults import FaultyDisk
from harness import pause, resume_process, until
from kafka_helpers import create_topic, produce, producer, run, send, texts, values, write_transaction
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, promotion_step, source  # noqa: F401
from replication_fixtures import described, in_sync, make


@pytest.fixture
def three_sources(tmp_path):
    with ProxiedCluster(tmp_path / "source", "5L6g3nShT-eMCtK--X86sw", SETTINGS) as cluster:
        start_all(cluster.nodes)
        yield cluster


@pytest.fixture
def three_targets(tmp_path):
    with ProxiedCluster(tmp_path / "target", "q1Sh-9_ISia_zwGINzRvyQ", SETTINGS) as cluster:
        start_all(cluster.nodes)
        yield cluster


def crash_leader(cluster, topic):
    """Kills the leader of partition 0 once all replicas are in sync, and restarts it after another has taken over."""
    in_sync(cluster.nodes, topic, 3)
    leader = cluster.node(described(cluster.nodes, topic)[0].leader)
    leader.kill()
    others = cluster.others(leader)
    until(lambda: described(others, topic)[0].leader in [node.number for node in others])
    leader.start()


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
    target, disks = ProxiedCluster(tmp_path / "target", "q1Sh-9_ISia_zwGINzRvyQ", SETTINGS), []
    for node in target.nodes:
        node.directory.mkdir(parents=True, exist_ok=True)
        (library := tmp_path / f"faults-{node.number}").mkdir()
        disks.append(disk := FaultyDisk(library, node.directory))
        disk.only("/t-0/00000000000000000000.log")
        node.environment = disk.environment
    with target:
        start_all(target.nodes)
        produce(source, create_topic(source, "t"), ["first"])
        mirror = Mirror(target).create(source, "t", "--replicas", 3).wait_until_caught_up("t")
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
            crash_leader(cluster, "t")
    write_transaction(source, "t", ["not committed"], "open" if options else "abort")
    mirror.wait_until_caught_up()
    assert assert_same_records(source, target, "t") == len(acknowledged) + 1

    steps = []

    def crash_leaders(request):
        if (step := promotion_step(request)) and step not in steps:
            steps.append(step)
            crash_leader(source, "t")
            crash_leader(target, "t")
        return True

    for proxy in target.proxies:
        proxy.on_request = crash_leaders
    # A crash may make the command fail. Each attempt gets at least one step further.
    results = (Mirror(target.proxies[0], mirror.name).run("promote", *options, "--execute", "--timeout", "60s", code=None)
               for _ in range(6))
    assert any(result.returncode == 0 for result in results), mirror.status()
    assert steps == ["promoting", "finishing", *(["aborting"] if options else []), "promoted"]
    produce(target, "t", ["local"])
    crash_leader(target, "t")
    until(lambda: values(target, "t", "read_committed") == texts(acknowledged, ["local"]), 60)
