"""The last leader of a partition returns with an empty or damaged log, while the only complete replica is away.

Broker 4 is out of sync. Brokers 2 and 3 have all records and crash; the controller then elects broker 2.
"""
import json
import shutil
import struct

import pytest
from command_line import martlet, run_martlet
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, until
from missing_records_fixtures import fill, logs, lose_segment, read, stop
from quorum_fixtures import cluster, live, make_node  # noqa: F401
from raw_client import RawClient
from replication_fixtures import addresses, described, in_sync

EARLY, LATE = 600, 1400


@pytest.fixture
def brokers(make_node):  # noqa: F811
    """The leader, the complete replica and the stale replica of topic t, under a dedicated controller."""
    port = free_port()
    voters = f"1@127.0.0.1:{port}"
    controller = make_node(port, controller_quorum_voters=voters, process_roles="controller")
    controller.settings["listeners"] = f"CONTROLLER://127.0.0.1:{port}"
    created = [make_node(controller_quorum_voters=voters) for _ in range(3)]
    for node in [controller, *created]:
        node.start()
    until(lambda: all(len(live(node.address)) == 3 for node in created))
    admin = AdminClient({"bootstrap.servers": addresses(created)})
    config = {"min.insync.replicas": "2", "segment.bytes": "1048576"}
    topics = [NewTopic(name, 1, replica_assignment=[[2, 3, 4]], config=config) for name in ("t", "unused")]
    for future in admin.create_topics(topics).values():
        future.result(30)
    until(lambda: all((node.directory / "unused-0").exists() for node in created))
    return created


def crash_with_a_stale_replica(brokers, last_leader_stops=False):
    leader, complete, stale = brokers
    fill(addresses(brokers), "t", count=EARLY)
    in_sync(brokers, "t", 3)
    stop(stale)
    fill(addresses(brokers[:2]), "t", count=LATE)
    until(lambda: "t 0 0" in (leader.directory / "log-start-offset-checkpoint").read_text().splitlines())
    complete.kill()
    in_sync([leader], "t", 1)
    stop(leader) if last_leader_stops else leader.kill()
    # An unclean restart takes the complete replica out of the eligible leader replicas.
    complete.start()
    stale.start()
    until(lambda: set(live(stale.address)) == {3, 4})
    stop(complete)


def awaited(brokers):
    """Returns each problem of a leader that waits only for broker 3. Broker 4 is awaited too until it has the new epoch."""
    health = martlet(brokers, "cluster", "health", check=False, timeout=60)
    found = [line for line in health.stdout.splitlines() if "waits for the replica on broker 3" in line]
    assert not found or health.returncode == 11
    return found


def empty_disk(node):
    shutil.rmtree(node.directory)


def reboot(node):
    """Simulates a power failure that loses the unsynced end of the log."""
    (node.directory / ".lock").write_text("00000000-0000-0000-0000-000000000000")
    (node.directory / "replication-offset-checkpoint").unlink()
    with logs(node.directory / "t-0")[-1].open("r+b") as file:
        file.truncate(12 + struct.unpack(">i", file.read(12)[8:])[0])


def repair(node):
    with logs(node.directory / "t-0")[-2].open("r+b") as file:
        file.seek(50_000)
        file.write(b"damage")
    run_martlet("log", "repair", str(node.directory), "--drop-damaged", "--execute", timeout=60)


LOSSES = {
    "empty disk": empty_disk,
    "partition directory": lambda node: shutil.rmtree(node.directory / "t-0"),
    "middle segment": lambda node: lose_segment(node.directory / "t-0", -2),
    "first segment": lambda node: lose_segment(node.directory / "t-0", 0),
    "power failure": reboot,
    "repair": repair,
}


@pytest.mark.parametrize("loss", LOSSES)
def test_leader_waits_for_the_complete_replica_across_restarts(brokers, loss):
    leader, complete, stale = brokers
    crash_with_a_stale_replica(brokers)
    LOSSES[loss](leader)
    for end in (leader.kill, lambda: stop(leader), lambda: None):
        leader.start()
        problem = until(lambda: [line for line in awaited([stale]) if "t-0" in line])[0]
        assert "martlet cluster elect unclean t:0" in problem
        end()
    until(lambda: "martlet cluster elect unclean t:0" in leader.log.read_text())
    complete.start()
    in_sync(brokers, "t", 3)
    assert len(read(addresses(brokers), "t")) == EARLY + LATE
    assert len({sum(log.stat().st_size for log in logs(node.directory / "t-0")) for node in brokers}) == 1
    until(lambda: json.loads(martlet(brokers, "cluster", "health", "-o", "json", check=False, timeout=60).stdout)["healthy"])
    until(lambda: not (leader.directory / "unverified-logs").exists())


def elect(node, *partitions):
    result = martlet(node, "cluster", "elect", "unclean", *partitions, "-y", "-o", "json", check=False, timeout=60)
    assert result.returncode == 0 and '"t"' in result.stdout, result


def unregister(node):
    """Sends the UnregisterBroker request with which a decommission ends."""
    client = RawClient(node.address)
    client.request(64, 0, struct.pack(">bib", 0, 3, 0))
    assert client.response()[5:7] == b"\0\0"


@pytest.mark.parametrize("action", [lambda node: elect(node, "t:0"), elect, unregister], ids=["one", "all", "unregister"])
def test_operator_ends_the_wait_and_the_most_complete_live_replica_leads(brokers, action):
    leader, _, stale = brokers
    crash_with_a_stale_replica(brokers)
    empty_disk(leader)
    leader.start()
    until(lambda: awaited([stale]))
    action(stale)
    in_sync([leader, stale], "t", 2)
    assert len(read(addresses([leader, stale]), "t")) == EARLY


def test_commands_treat_a_waiting_partition_as_offline(brokers, make_node):  # noqa: F811
    leader, _, stale = brokers
    crash_with_a_stale_replica(brokers)
    empty_disk(leader)
    leader.start()
    make_node(controller_quorum_voters=leader.settings["controller.quorum.voters"]).start()
    until(lambda: len(awaited([stale])) == 2 and 5 in live(stale.address))
    assert json.loads(martlet(stale, "cluster", "status", "-o", "json", check=False, timeout=60).stdout)["offline"] == 2
    assert "waits for the replica on broker 3" in martlet(stale, "topic", "describe", "t", check=False, timeout=60).stdout
    refused = martlet(stale, "cluster", "decommission", "3", "--execute", check=False, timeout=60)
    assert refused.returncode == 11 and "martlet cluster elect unclean" in refused.stderr


def test_reassignment_to_the_empty_leader_does_not_delete_the_complete_replica(brokers):
    leader, complete, stale = brokers
    crash_with_a_stale_replica(brokers)
    empty_disk(leader)
    leader.start()
    until(lambda: awaited([stale]))
    martlet(stale, "cluster", "reassign", "--assign", "t:0=2", "--execute", "--wait", "0", check=False, timeout=60)
    complete.start()
    until(lambda: described([leader], "t")[0].replicas == [2])
    assert len(read(leader.address, "t")) == EARLY + LATE


def test_repaired_leader_does_not_yield_to_replicas_that_a_reassignment_is_adding(brokers):
    leader = brokers[0]
    admin = AdminClient({"bootstrap.servers": leader.address})
    config = {"min.insync.replicas": "2", "segment.bytes": "1048576"}
    admin.create_topics([NewTopic("single", 1, replica_assignment=[[2]], config=config)])["single"].result(30)
    fill(leader.address, "single", count=LATE)
    with logs(leader.directory / "single-0")[0].open("r+b") as file:
        file.seek(50_000)
        file.write(b"damage")
    # The new replicas cannot get past the damaged batch.
    martlet(leader, "cluster", "reassign", "--assign", "single:0=2,3,4", "--execute", "--wait", "0", check=False, timeout=60)
    until(lambda: "damaged" in martlet(leader, "cluster", "health", check=False, timeout=60).stdout)
    stop(leader)
    run_martlet("log", "repair", str(leader.directory), "--drop-damaged", "--execute", timeout=60)
    (leader.directory / "replication-offset-checkpoint").unlink()
    leader.start()
    in_sync(brokers, "single", 3)
    assert len(read(leader.address, "single")) > LATE - 10


def test_one_unclean_election_suffices_while_an_eligible_replica_is_down(brokers):
    leader, complete, stale = brokers
    fill(addresses(brokers), "t", count=EARLY)
    in_sync(brokers, "t", 3)
    for node in (stale, complete, leader):
        stop(node)
    empty_disk(leader)
    leader.start()
    stale.start()
    until(lambda: set(live(stale.address)) == {2, 4} and described([stale], "t")[0].leader == -1)
    elect(stale, "t:0")
    in_sync([leader, stale], "t", 2)
    assert len(read(addresses([leader, stale]), "t")) == EARLY


def test_intact_and_never_written_logs_lead_without_a_wait(brokers):
    leader, _, stale = brokers
    crash_with_a_stale_replica(brokers)
    leader.start()
    for topic in ("t", "unused"):
        in_sync([leader, stale], topic, 2)
    assert len(read(addresses([leader, stale]), "t")) == EARLY + LATE


def test_never_written_log_leads_without_a_wait_after_a_power_failure(brokers):
    leader, _, stale = brokers
    crash_with_a_stale_replica(brokers)
    reboot(leader)
    leader.start()
    in_sync([leader, stale], "unused", 2)


def test_provably_complete_replica_takes_over_while_another_is_down(brokers):
    leader, complete, stale = brokers
    crash_with_a_stale_replica(brokers, last_leader_stops=True)
    stop(stale)
    lose_segment(leader.directory / "t-0", -1)
    complete.start()
    leader.start()
    in_sync([leader, complete], "t", 2)
    assert len(read(addresses([leader, complete]), "t")) == EARLY + LATE


def test_reassignment_is_not_canceled_while_only_a_new_replica_has_the_records(brokers, make_node):  # noqa: F811
    leader, complete, stale = brokers
    absent = make_node(controller_quorum_voters=leader.settings["controller.quorum.voters"])
    absent.start()
    until(lambda: len(live(leader.address)) == 4)
    stop(absent)
    martlet(leader, "cluster", "reassign", "--assign", "t:0=2,4", "--execute")
    in_sync(brokers, "t", 2)
    # The reassignment stays in progress, because broker 5 is down.
    martlet(leader, "cluster", "reassign", "--assign", "t:0=2,3,4,5", "--execute", "--wait", "0")
    crash_with_a_stale_replica(brokers)
    empty_disk(leader)
    leader.start()
    until(lambda: awaited([stale]))
    assert "offline" in martlet(stale, "cluster", "reassign", "--cancel", code=1).stderr
    complete.start()
    absent.start()
    in_sync(brokers, "t", 4)
    assert len(read(addresses(brokers), "t")) == EARLY + LATE


def disable_eligible_leader_replicas(node):
    """Sends an UpdateFeatures request with a safe downgrade to level 0."""
    name, client = b"eligible.leader.replicas.version", RawClient(node.address)
    client.request(57, 1, struct.pack(">bibb", 0, 15000, 2, len(name) + 1) + name + struct.pack(">hb", 0, 2) + bytes(3))
    assert client.response()[5:7] == b"\0\0"


def test_leader_restored_from_an_older_copy_is_checked_without_eligible_leader_replicas(brokers, tmp_path):
    leader, complete, stale = brokers
    disable_eligible_leader_replicas(leader)
    fill(addresses(brokers), "t", count=EARLY)
    stop(leader)
    copy = shutil.copytree(leader.directory, tmp_path / "copy")
    leader.start()
    until(lambda: martlet(stale, "cluster", "elect", "preferred", check=False, timeout=60)
          and described([stale], "t")[0].leader == 2)
    fill(addresses(brokers), "t", count=LATE)
    in_sync(brokers, "t", 3)
    for node in (stale, complete, leader):
        stop(node)
    empty_disk(leader)
    copy.rename(leader.directory)
    complete.start()
    stale.start()
    until(lambda: set(live(stale.address)) == {3, 4})
    leader.start()
    in_sync(brokers, "t", 3)
    assert len(read(addresses(brokers), "t")) == EARLY + LATE


def test_log_that_opens_late_is_checked_for_missing_records(brokers):
    _, follower, _ = brokers
    fill(addresses(brokers), "t")
    in_sync(brokers, "t", 3)
    stop(follower)
    lose_segment(follower.directory / "t-0", 1)
    # A symbolic link to itself cannot be opened, even by root.
    last = logs(follower.directory / "t-0")[-1]
    aside = last.rename(last.with_name("aside"))
    last.symlink_to(last.name)
    follower.start()
    until(lambda: "quarantined" in follower.log.read_text())
    aside.rename(last)
    in_sync(brokers, "t", 3)
    assert len({sum(log.stat().st_size for log in logs(node.directory / "t-0")) for node in brokers}) == 1
