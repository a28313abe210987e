"""`martlet cluster nodes` and the console show the version and commit of each node."""
import json

from clusters import cluster, make_node  # noqa: F401
from command_line import martlet, run_martlet
from console_pages_fixtures import page
from harness import free_port, until


def test_brokers_and_dedicated_controllers_show_their_versions(make_node):  # noqa: F811
    build = json.loads(run_martlet("version", "-o", "json").stdout)
    version, commit = build["version"], build["revision"] or None
    port = free_port()
    common = {"controller_quorum_voters": f"1@127.0.0.1:{port}", "martlet_admin_listener": "http://127.0.0.1:0"}
    controller = make_node(process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{port}", **common)
    first, second = (make_node(martlet_amqp_listeners="", **common) for _ in range(2))
    for node in (controller, first, second):
        node.start()

    def nodes(*flags):
        return run_martlet("cluster", "nodes", "-b", first.address, *flags).stdout

    def summary(*flags):
        return [(row["node"], row["state"], row["version"], row["commit"]) for row in json.loads(nodes("-o", "json", *flags))]

    martlet(first, "cluster", "health", "--wait", "1m", "--brokers", "2")
    assert summary("--all") == [(node, "alive", version, commit) for node in (2, 3, 1)]
    heading, *_, last = (line.split() for line in nodes().splitlines())
    assert heading[-3:] == ["ROLE", "VERSION", "COMMIT"]
    assert last == ["1", f"127.0.0.1:{port}", "-", "alive", "0", "0", "0", "active", "controller", version, commit or "-"]
    # Scripts count the brokers in these formats.
    assert len(summary()) == len(nodes("--no-headers").splitlines()) == 2
    assert page(first, "brokers").count(f'{version} <span class="off">{commit or ""}</span>') == 2

    second.process.terminate()
    assert second.process.wait(timeout=60) == 0
    until(lambda: summary() == [(2, "alive", version, commit), (3, "fenced", None, None)], 60)
