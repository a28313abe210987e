"""Replaces every node of a running cluster under load, using the commands in Docs/guides/migrate-from-kafka.md."""
import subprocess

from command_line import random_uuid, run_martlet
from harness import BINARY, free_port
from tour_fixtures import run

SETTINGS = """\
process.roles=broker,controller
node.id={node}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers={controllers}
log.dirs={folder}/data
default.replication.factor=3
min.insync.replicas=2
offsets.topic.replication.factor=3
"""

BEFORE = """
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT
export OLD_CONTROLLERS={controllers}
stop_old_node() {{ kill $(cat old$1/pid); }}
martlet cluster health --wait 1m
martlet topic create orders --partitions 6
seq 1 1000 | martlet produce orders
martlet consume orders -g readers --from-beginning -q -e > /dev/null
for number in $(seq 1001 3000); do echo $number; sleep 0.005; done | martlet produce orders & load=$!
"""

AFTER = """
wait $load
martlet consume orders --offset start -e -f '%s\\n' | sort -n | cmp - <(seq 1 3000)
martlet offsets -g readers
"""


def test_new_nodes_take_over_a_running_cluster(tmp_path):
    ports = {node: free_port() for node in (1, 2, 3)}
    brokers = ",".join(f"127.0.0.1:{port}" for port in ports.values())
    controllers = ",".join(f"127.0.0.1:{port + 1}" for port in ports.values())
    # The voters are stored in the metadata log, as in a Kafka 4 cluster.
    voters = ",".join(f"{node}@127.0.0.1:{port + 1}:{random_uuid()}" for node, port in ports.items())
    cluster = random_uuid()
    processes = []
    try:
        for node, port in ports.items():
            directory = tmp_path / f"old{node}"
            directory.mkdir()
            file = directory / "server.properties"
            file.write_text(SETTINGS.format(node=node, port=port, controller=port + 1, controllers=controllers, folder=directory))
            run_martlet("storage", "format", "-t", cluster, "-c", file, "--initial-controllers", voters, timeout=None)
            process = subprocess.Popen([str(BINARY), "broker", str(file)], stderr=open(directory / "log", "wb"))
            (directory / "pid").write_text(f"{process.pid}\n")
            processes.append(process)
        result = run("migrate", tmp_path, brokers, tmp_path, page="Docs/guides/migrate-from-kafka.md",
                     before=BEFORE.format(controllers=controllers),
                   after=AFTER)
        assert "readers" in result.stdout
        assert [process.wait(timeout=60) for process in processes] == [0, 0, 0]
    finally:
        for process in processes:
            process.kill()
            process.wait()
