"""Operating a three-process cluster: node failures under load, restarts and admin commands."""
import json
import shutil
import signal
import subprocess
import sys

import pytest
from admin_listener import admin_port, send_request
from clusters import cluster, is_open, live, make_node, nodes, stop, topics, voter_list  # noqa: F401
from command_line import martlet
from confluent_kafka import Producer
from harness import BINARY, FULL, ROOT, free_port, pause, resume_process, until
from history import Writer
from operations_fixtures import check, healthy, node_of
from replication_fixtures import addresses, consume, described, in_sync, make, produce, three_nodes  # noqa: F401

CHAOS_SECONDS = 600 if FULL else 160


def test_a_leader_killed_under_load_loses_nothing(three_nodes):
    make(three_nodes, "load", 3, min_insync_replicas="2")
    in_sync(three_nodes, "load", 3)
    writers = [Writer(addresses(three_nodes), "load", partition) for partition in range(3)]
    for _ in range(2):
        known = len(writers[0].acknowledged)
        until(lambda: len(writers[0].acknowledged) > known + 300, 60)
        victim = node_of(three_nodes, described(three_nodes, "load")[0].leader)
        victim.kill()
        others = [node for node in three_nodes if node is not victim]
        until(lambda: described(others, "load")[0].leader not in (victim.number, -1))
        victim.start()
        healthy(three_nodes)
    check(writers, three_nodes)


def test_rolling_restart_causes_only_retriable_errors(three_nodes):
    make(three_nodes, "rolling", 3, min_insync_replicas="2")
    in_sync(three_nodes, "rolling", 3)
    writers = [Writer(addresses(three_nodes), "rolling", partition) for partition in range(3)]
    for node in three_nodes:
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(timeout=60) == 0, node.log.read_text()
        node.start()
        healthy(three_nodes)
    check(writers, three_nodes)


@pytest.mark.parametrize("role", ["leader", "controller"])
def test_a_stalled_node_is_replaced_and_comes_back(three_nodes, role):
    make(three_nodes, "stalled", 3, min_insync_replicas="2")
    in_sync(three_nodes, "stalled", 3)
    writers = [Writer(addresses(three_nodes), "stalled", partition) for partition in range(3)]
    if role == "leader":
        victim = node_of(three_nodes, described(three_nodes, "stalled")[0].leader)
    else:
        victim = node_of(three_nodes, json.loads(martlet(three_nodes, "cluster", "quorum", "-o", "json").stdout)["leader"])
    pause(victim.process)
    others = [node for node in three_nodes if node is not victim]
    until(lambda: all(p.leader not in (victim.number, -1) for p in described(others, "stalled").values()), 60)
    resume_process(victim.process)
    healthy(three_nodes)
    check(writers, three_nodes)


def test_two_of_three_down_refuses_writes_and_serves_reads(three_nodes):
    make(three_nodes, "lone", 1, min_insync_replicas="2")
    in_sync(three_nodes, "lone", 3)
    produce(three_nodes, "lone", range(100))
    # The ISR can shrink only while the quorum is available, so stop the brokers one at a time and then read from the
    # survivor.
    number = described(three_nodes, "lone")[0].leader
    leader = node_of(three_nodes, number)
    others = [node for node in three_nodes if node is not leader]
    others[0].kill()
    in_sync([leader, others[1]], "lone", 2)
    pause(others[1].process)
    failed = []
    producer = Producer({"bootstrap.servers": leader.address, "acks": "all", "message.timeout.ms": 8000})
    producer.produce("lone", b"100", partition=0, on_delivery=lambda error, _: failed.append(error))
    producer.flush(20)
    assert failed and failed[0] is not None
    assert consume([leader], "lone", 100) == list(range(100))
    resume_process(others[1].process)
    others[0].start()
    healthy(three_nodes)
    produce(three_nodes, "lone", range(200, 300))


def test_health_exit_code_reflects_the_problem(three_nodes):
    make(three_nodes, "health", 3, min_insync_replicas="2")
    in_sync(three_nodes, "health", 3)
    make(three_nodes, "single", 3, 1)
    assert json.loads(martlet(three_nodes, "cluster", "health", "-o", "json").stdout)["healthy"]
    victim = three_nodes[0]
    victim.kill()
    others = three_nodes[1:]
    until(lambda: all(len(live(node.address)) == 2 for node in others))
    in_sync(others, "health", 2)
    report = json.loads(martlet(others, "cluster", "health", "-o", "json", code=11).stdout)
    assert {problem["kind"] for problem in report["problems"]} >= {"offline-partition", "fenced-broker", "under-replicated"}
    martlet(others, "topic", "delete", "single", "-y")
    until(lambda: all("single" not in topics(node) for node in others))
    martlet(others, "cluster", "health", code=10)
    others[0].kill()
    # If the survivor is the quorum leader, it resigns after not hearing from a majority for a while.
    until(lambda: martlet(
        three_nodes, "cluster", "health", "--timeout", "4s", check=False, text=False, timeout=None).returncode == 12)
    victim.start()
    others[0].start()
    healthy(three_nodes)
    assert json.loads(martlet(three_nodes, "cluster", "status", "-o", "json").stdout)["brokers"] == 3


def test_health_waits_for_the_expected_number_of_brokers(make_node):
    port = free_port()
    first = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}")
    second = make_node(controller_quorum_voters=f"1@127.0.0.1:{port}")
    first.start()
    martlet([first], "cluster", "health", "--wait", "2m", "--brokers", "1")
    assert "only 1 of 2" in martlet([first], "cluster", "health", "--wait", "1s", "--brokers", "2", code=10).stdout
    report = json.loads(martlet([first], "cluster", "health", "--brokers", "2", "-o", "json", code=10).stdout)
    assert not report["healthy"] and [problem["kind"] for problem in report["problems"]] == ["missing-brokers"]
    martlet([first], "cluster", "health", "--brokers", "0", code=2)
    martlet([first], "cluster", "health", "--brokers", "1", "--node", code=2)
    second.start()
    martlet([first], "cluster", "health", "--wait", "2m", "--brokers", "2")
    assert len(json.loads(martlet([first], "cluster", "nodes", "-o", "json").stdout)) == 2
    martlet([first], "cluster", "health", "--wait", "2m", "--brokers", "1")


def test_node_waiting_for_quorum_reports_the_missing_voters(make_node):
    ports = [free_port() for _ in range(3)]
    voters = voter_list(ports)
    node = make_node(ports[0], controller_quorum_voters=voters)
    node.start()
    until(lambda: is_open(ports[0]))
    report = json.loads(martlet([node], "cluster", "health", "--timeout", "1s", "-o", "json", code=12).stdout)
    assert [problem["kind"] for problem in report["problems"]] == ["no-quorum"] and node.address in report["problems"][0]["text"]
    missing = f"unresponsive voters: 2 (127.0.0.1:{ports[1]}), 3 (127.0.0.1:{ports[2]})"
    until(lambda: missing in node.log.read_text(), 30)


def test_health_reports_full_disks_and_offline_log_directories(make_broker_on, tmp_path):
    full = make_broker_on(tmp_path / "full", f"martlet.disk.reserve.bytes={2 ** 60}")
    report = until(lambda: json.loads(martlet(full, "cluster", "health", "-o", "json", check=False, text=False,
                                              timeout=None).stdout)["problems"])
    assert [problem["kind"] for problem in report] == ["full-disk"] and str(tmp_path / "full") in report[0]["text"]
    martlet([full], "cluster", "health", code=11)
    degraded = make_broker_on(tmp_path / "good", f"log.dirs={tmp_path}/good,{tmp_path}/file")
    degraded.stop()
    # Replace the log directory with a regular file.
    shutil.rmtree(tmp_path / "file")
    (tmp_path / "file").write_text("")
    degraded.start()
    report = json.loads(martlet([degraded], "cluster", "health", "-o", "json", code=10).stdout)["problems"]
    assert [problem["kind"] for problem in report] == ["offline-folder"] and str(tmp_path / "file") in report[0]["text"]


def test_drain_moves_leadership_and_decommission_removes_the_broker(three_nodes, make_node):
    servers = three_nodes[0].settings["controller.quorum.voters"].split(",")
    fourth = make_node(controller_quorum_bootstrap_servers=",".join(server.split("@")[1] for server in servers))
    fourth.start()
    until(lambda: len(live(three_nodes[0].address)) == 4)
    make(three_nodes, "work", 8, 3, min_insync_replicas="2")
    produce(three_nodes, "work", range(1000))
    assert json.loads(martlet(three_nodes, "cluster", "drain", "4", "-o", "json").stdout)["executed"] is False
    assert any(p.leader == 4 for p in described(three_nodes, "work").values())
    martlet(three_nodes, "cluster", "drain", "4", "--execute")
    # The broker that responds may lag slightly behind the one that the command checked.
    until(lambda: all(p.leader != 4 and p.replicas[0] != 4 for p in described(three_nodes, "work").values()))
    martlet(three_nodes, "cluster", "decommission", "4", "--check", code=1)
    martlet(three_nodes, "cluster", "decommission", "4", "--check", "--execute", code=2)
    martlet(three_nodes, "cluster", "drain", "4", "--replicas", "--execute")
    until(lambda: all(4 not in p.replicas for p in described(three_nodes, "work").values()))
    removal = subprocess.Popen(
        [str(BINARY), "cluster", "decommission", "4", "--execute", "-b", addresses(three_nodes)], stderr=subprocess.PIPE, text=True)
    for line in removal.stderr:
        if "stop its process now" in line:
            fourth.process.terminate()
    assert removal.wait(timeout=60) == 0
    until(lambda: [row["node"] for row in json.loads(martlet(three_nodes, "cluster", "nodes", "-o", "json").stdout)] == [1, 2, 3])
    martlet(three_nodes, "cluster", "decommission", "4", "--check")
    martlet(three_nodes, "cluster", "reassign", "work", "--to", "1,9", code=3)
    martlet(three_nodes, "cluster", "elect", "preferred", "work:0:1", code=2)
    # An unclean election needs confirmation, and there is no terminal to prompt on.
    martlet(three_nodes, "cluster", "elect", "unclean", "work", code=2)
    martlet(three_nodes, "cluster", "reassign", "work", "--to", "1,2", "-r", "2", "--execute")
    until(lambda: all(sorted(p.replicas) == [1, 2] for p in described(three_nodes, "work").values()))
    assert sorted(consume(three_nodes, "work", 1000, 8)) == list(range(1000))


def test_manual_unclean_election_immediately_elects_an_out_of_sync_replica(three_nodes):
    make(three_nodes, "work", factor=2, min_insync_replicas="1")
    in_sync(three_nodes, "work", 2)
    produce(three_nodes, "work", range(100))
    found = described(three_nodes, "work")[0]
    leader = node_of(three_nodes, found.leader)
    follower = node_of(three_nodes, next(number for number in found.replicas if number != found.leader))
    stop(follower)
    in_sync([node for node in three_nodes if node is not follower], "work", 1)
    produce([leader], "work", range(100, 200))
    leader.kill()
    follower.start()
    rest = [node for node in three_nodes if node is not leader]
    until(lambda: described(rest, "work")[0].leader == -1)
    # Only a broker that is no longer fenced can be elected.
    until(lambda: all(follower.number in live(node.address) for node in rest))
    until(lambda: martlet(rest, "cluster", "elect", "unclean", "work:0", "-y").stdout is not None)
    until(lambda: described(rest, "work")[0].leader == follower.number)
    produce(rest, "work", range(200, 300))
    assert sorted(consume(rest, "work", 200, 1)) == [*range(100), *range(200, 300)]


@pytest.mark.release
@pytest.mark.starts_first
def test_node_network_and_disk_faults_lose_no_records():
    result = subprocess.run(
        [sys.executable, str(ROOT / "Tools/scripts/chaos"), str(CHAOS_SECONDS), "20261121"], capture_output=True, text=True,
        timeout=CHAOS_SECONDS + 600)
    if "takes root" in result.stderr:
        pytest.skip(result.stderr.strip())
    assert result.returncode == 0, result.stdout + result.stderr


def console(node):
    return send_request(admin_port(node), "/console/")[2].decode()


def voter_silence(nodes, voter):
    """Returns the seconds since the quorum leader last heard from the voter, or 0 while no node reports the metric."""
    rows = json.loads(martlet(nodes, "cluster", "metrics", "voter_silence", "-o", "json").stdout)
    return max((row["value"] for row in rows if f'voter="{voter}"' in row["name"]), default=0)


def test_lost_voter_is_reported_by_console_health_doctor_and_metrics(make_node):
    """All brokers are healthy, so only the quorum state reveals the lost voter."""
    ports = [free_port() for _ in range(3)]
    settings = {"controller_quorum_voters": voter_list(ports),
                "martlet_admin_listener": "http://127.0.0.1:0"}
    brokers = [make_node(port, **settings) for port in ports[:2]]
    voter = make_node(ports[2], **settings, process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{ports[2]}")
    for node in [*brokers, voter]:
        node.start()
    healthy(brokers)
    until(lambda: "Cluster healthy" in console(brokers[0]), 30)
    voter.kill()
    lost = until(lambda: (page := console(brokers[0])) and "Voter 3 is not fetching" in page and page, 60)
    assert "Cluster healthy" not in lost
    report = json.loads(martlet(brokers, "cluster", "health", "-o", "json", code=10).stdout)
    assert [problem["kind"] for problem in report["problems"]] == ["silent-voter"]
    assert "the cluster currently has 1 problem: voter 3 is not fetching" in martlet(brokers, "doctor", code=1).stdout
    # If the lost voter was the quorum leader, its successor measures the silence from its own election.
    until(lambda: voter_silence(brokers, 3) > 10, 60)


def test_health_summarizes_a_down_broker_in_a_few_lines(three_nodes):
    make(three_nodes, "wide", 40)
    in_sync(three_nodes, "wide", 3)
    three_nodes[2].kill()
    until(lambda: all(len(live(node.address)) == 2 for node in three_nodes[:2]))
    in_sync(three_nodes[:2], "wide", 2)
    kinds = ["fenced-broker", "silent-voter", "under-replicated"]
    output = until(lambda: (lines := martlet(three_nodes[:2], "cluster", "health", "--no-headers", code=10).stdout.splitlines())
                 and [line.split()[0] for line in lines] == kinds and lines, 60)
    assert "40 partitions have an out-of-sync replica on broker 3" in output[2] and "check its log and start it" in output[0]
    every = martlet(three_nodes[:2], "cluster", "health", "--all", "--no-headers", code=10).stdout.splitlines()
    assert len(every) == 42 and "wide-7 has an out-of-sync replica on broker 3" in "\n".join(every)
