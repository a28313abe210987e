"""A three-process quorum of combined nodes.

Covers killing or pausing the active controller, and a broker that joins late.
"""
import json
import signal
import subprocess

from clusters import cluster, create, is_open, live, make_node, nodes, topics, voter_list  # noqa: F401
from command_line import martlet, random_uuid, run_martlet
from harness import BINARY, free_port, has_signal_handlers, pause, resume_process, until


def test_three_nodes_elect_another_controller(nodes):
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    for node in nodes:
        create(node, f"made-by-{node.number}")
    leader = until(lambda: next((node for node in nodes if node.is_quorum_leader()), None))
    leader.kill()
    others = [node for node in nodes if node is not leader]
    until(lambda: any(node.is_quorum_leader() for node in others))
    for node in others:
        until(lambda: {f"made-by-{n}" for n in (1, 2, 3)} <= topics(node))
        create(node, f"after-{node.number}")
    # The killed broker is fenced when its session expires, and rejoins after a restart.
    for node in others:
        until(lambda: len(live(node.address)) == 2)
    leader.start()
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    until(lambda: {f"after-{node.number}" for node in others} <= topics(leader))


def test_command_sent_to_a_controller_port_explains_the_mistake(make_node):
    port = free_port()
    node = make_node(port, controller_quorum_voters=f"1@127.0.0.1:{port}")
    node.start()
    until(lambda: live(node.address))

    def run_on_controller(*args):
        return martlet(f"127.0.0.1:{port}", *args, check=False, timeout=30)

    for args in (["cluster", "health"], ["topic", "list"], ["consume", "t", "-e"], ["consume", "t", "-g", "g"]):
        result = run_on_controller(*args)
        assert result.returncode == 2, result
        assert "this is a controller port" in result.stderr and "martlet cluster quorum" in result.stderr, (
            result
        )
    assert "leader" in run_on_controller("cluster", "quorum").stdout


def test_node_waiting_for_quorum_shuts_down_gracefully(make_node):
    ports = [free_port() for _ in range(3)]
    voters = voter_list(ports)
    node = make_node(ports[0], controller_quorum_voters=voters)
    # Send SIGTERM first as soon as the node handles signals, then once its port is open and it is waiting for the
    # quorum.
    for is_waiting in [lambda: True, lambda: is_open(ports[0])]:
        node.start()
        until(lambda: has_signal_handlers(node.process) and is_waiting())
        node.process.terminate()
        assert node.process.wait(timeout=30) == 0
        assert (node.directory / ".kafka_cleanshutdown").exists()


def test_paused_controller_is_replaced_and_resumes_as_a_follower(nodes):
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    leader = until(lambda: next((node for node in nodes if node.is_quorum_leader()), None))
    pause(leader.process)
    others = [node for node in nodes if node is not leader]
    until(lambda: any(node.is_quorum_leader() for node in others))
    create(others[0], "made-meanwhile")
    resume_process(leader.process)
    until(lambda: not leader.is_quorum_leader())
    until(lambda: "made-meanwhile" in topics(leader))
    for node in nodes:
        until(lambda: len(live(node.address)) == 3)
    create(leader, "made-afterwards")
    # All nodes shut down gracefully, one at a time.
    for node in nodes:
        node.process.send_signal(signal.SIGTERM)
        assert node.process.wait(timeout=60) == 0, node.log.read_text()


def test_late_broker_catches_up_from_a_snapshot(nodes, make_node):
    until(lambda: len(live(nodes[0].address)) == 3)
    for number in range(40):
        create(nodes[number % 3], f"topic-{number}")
    # Create topics until the first metadata segment has been deleted.
    first = "__cluster_metadata-0/00000000000000000000.log"
    until(lambda: not any((node.directory / first).exists() for node in nodes) or create_more(nodes))
    servers = nodes[0].settings["controller.quorum.voters"].split(",")
    late = make_node(controller_quorum_bootstrap_servers=",".join(server.split("@")[1] for server in servers))
    late.start()
    until(lambda: len(live(late.address)) == 4)
    assert {f"topic-{number}" for number in range(40)} <= topics(late)
    assert "installing a snapshot" in late.log.read_text()
    create(late, "made-by-the-late-one")


created_more = [0]


def create_more(nodes):
    """Creates another topic to grow the metadata log."""
    created_more[0] += 1
    create(nodes[0], f"more-{created_more[0]}")


def start_dynamic_quorum(make_node, cluster, count=3, **settings):
    """Returns the running nodes and their directory IDs."""
    ports = [free_port() for _ in range(count)]
    directories = [random_uuid() for _ in ports]
    servers = ",".join(f"127.0.0.1:{port}" for port in ports)
    initial = ",".join(f"{n}@127.0.0.1:{port}:{directory}" for n, (port, directory) in enumerate(zip(ports, directories), 1))
    nodes = [make_node(port, controller_quorum_bootstrap_servers=servers, **settings) for port in ports]
    for node in nodes:
        start_formatted(node, cluster, "--initial-controllers", initial)
    for node in nodes:
        until(lambda: len(live(node.address)) == count)
    return nodes, directories


def start_formatted(node, cluster, *options):
    properties = node.directory.parent / f"node-{node.number}.properties"
    properties.write_text("".join(f"{key}={value}\n" for key, value in node.settings.items()))
    run_martlet("storage", "format", "-t", cluster, "-c", properties, *options)
    node.start()


def quorum_rows(node):
    return json.loads(martlet(node, "cluster", "quorum", "-o", "json").stdout)["replicas"]


def voter_ids(node):
    return sorted(row["node"] for row in quorum_rows(node) if row["role"] != "observer")


def test_dynamic_voters_are_formatted_described_and_removed(make_node, cluster):
    nodes, directories = start_dynamic_quorum(make_node, cluster)
    create(nodes[2], "made")
    result = run_martlet("cluster", "quorum", "--bootstrap-server", nodes[0].address, timeout=None)
    rows = [line.split() for line in result.stdout.splitlines()[1:]]
    assert sorted(row[1] for row in rows) == ["follower", "follower", "leader"]
    assert {row[5] for row in rows} == set(directories)
    # Decommissioning a node also removes it from the voter set.
    removal = subprocess.Popen(
        [str(BINARY), "cluster", "decommission", "3", "--execute", "-b", nodes[0].address], stderr=subprocess.PIPE, text=True)
    reports = []
    for line in removal.stderr:
        reports.append(line)
        if "stop its process now" in line:
            nodes[2].process.terminate()
    assert removal.wait(timeout=60) == 0 and "node 3 is no longer a voter\n" in reports, reports
    result = run_martlet("cluster", "quorum", "--bootstrap-server", nodes[0].address, timeout=None)
    assert sorted(line.split()[:2] for line in result.stdout.splitlines()[1:] if line.split()[1] != "observer") in (
        [["1", "leader"], ["2", "follower"]], [["1", "follower"], ["2", "leader"]])


def test_voter_is_not_removed_if_the_rest_would_have_no_majority(make_node, cluster):
    nodes, _ = start_dynamic_quorum(make_node, cluster)
    leader = until(lambda: next((node for node in nodes if node.is_quorum_leader()), None))
    dead, leaving = [node for node in nodes if node is not leader]
    dead.kill()
    # An idle leader appends two records a second, so this lag means that the fetch timeout has passed.
    until(lambda: any(row["node"] == dead.number and row["lag"] > 10 for row in quorum_rows(leader)))
    result = martlet(leader, "cluster", "decommission", leaving.number, "--execute", "--timeout", "2s", code=1)
    assert "must keep running" in result.stderr
    assert voter_ids(leader) == [1, 2, 3]
    create(leader, "made-afterward")


def test_removed_voter_auto_joins_only_after_a_restart(make_node, cluster):
    (staying, leaving), _ = start_dynamic_quorum(make_node, cluster, 2, controller_quorum_auto_join_enable="true")
    result = martlet(staying, "cluster", "decommission", "2", "--execute", "--wait", "2s", code=5)
    assert "stop it and run the same command again" in result.stderr
    assert voter_ids(staying) == [1]
    leaving.kill()
    martlet(staying, "cluster", "decommission", "2", "--execute")
    leaving.start()
    until(lambda: voter_ids(staying) == [1, 2])


def test_dedicated_controller_is_decommissioned(make_node, cluster):
    (first,), _ = start_dynamic_quorum(make_node, cluster, 1)
    port = free_port()
    controller = make_node(
        port, process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{port}", controller_quorum_auto_join_enable="true",
        controller_quorum_bootstrap_servers=first.settings["controller.quorum.bootstrap.servers"])
    start_formatted(controller, cluster, "--no-initial-controllers")
    until(lambda: voter_ids(first) == [1, 2])
    assert "--execute removes it" in martlet(first, "cluster", "decommission", "2").stderr
    assert "no longer a voter" in martlet(first, "cluster", "decommission", "2", "--execute").stderr


def test_broker_with_the_wrong_cluster_id_logs_the_cause_and_exits(make_node):
    port = free_port()
    own = make_node(port)
    own.start()
    until(lambda: len(live(own.address)) == 1)
    other = random_uuid()
    foreign = make_node(
        controller_quorum_bootstrap_servers=f"127.0.0.1:{port}", cluster_id=other, initial_broker_registration_timeout_ms=2000)
    foreign.start()
    assert foreign.process.wait(timeout=60) == 1
    assert f"the controller at 127.0.0.1:{port} belongs to another cluster" in foreign.log.read_text()


def test_observer_controller_auto_joins_the_voters(make_node, cluster):
    ports = [free_port() for _ in range(2)]
    servers = ",".join(f"127.0.0.1:{port}" for port in ports)
    nodes = [
        make_node(port, controller_quorum_bootstrap_servers=servers, controller_quorum_auto_join_enable="true") for port in ports]
    for node, choice in zip(nodes, ("--standalone", "--no-initial-controllers")):
        start_formatted(node, cluster, choice)

    def roles():
        result = run_martlet("cluster", "quorum", "--bootstrap-server", nodes[1].address, check=False, timeout=None)
        return sorted(line.split()[1] for line in result.stdout.splitlines()[1:])

    until(lambda: len(live(nodes[1].address)) == 2)
    until(lambda: roles() == ["follower", "leader"])
    create(nodes[1], "made")
