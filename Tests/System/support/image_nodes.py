"""Starts the drop-in replacement for the apache/kafka image as Kafka's Compose examples do: one host per node, configured only
through environment variables.

    image_nodes.py ROOT COUNT FOLDER

ROOT is the unpacked image, COUNT is the number of nodes, and FOLDER receives their output. Checks that a topic with a replica on
every node can be produced to from one node and consumed from another.
"""
import pathlib
import subprocess
import sys

from harness import until
from network import Network, enter

# The environment variables that every container has.
BASE = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/home/appuser"}


def variables(number, count):
    """Returns the environment used by Kafka's single-node and three-node examples."""
    names = [f"kafka-{each}" for each in range(1, count + 1)]
    return {
        "KAFKA_NODE_ID": f"{number}",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{id}@{name}:9093" for id, name in enumerate(names, 1)),
        "KAFKA_LISTENERS": "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka-{number}:19092,PLAINTEXT_HOST://localhost:{number}9092",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
        "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR": "1",
        "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    }


class Container:
    """A network host that runs in the unpacked image with a private /tmp."""

    def __init__(self, number, count, root, directory):
        self.number, self.root = number, root
        self.temporary = directory / f"tmp-{number}"
        self.temporary.mkdir()
        self.temporary.chmod(0o1777)
        self.variables = BASE | variables(number, count)
        self.output = directory / f"kafka-{number}.log"
        self.process = subprocess.Popen(
            self.command("/etc/kafka/docker/run"), env=self.variables, stdin=subprocess.DEVNULL, stdout=open(self.output, "wb"))

    def command(self, *args):
        script = ('mount --bind "$0" "$1/tmp" && mount -t proc proc "$1/proc" && mount --rbind /dev "$1/dev" &&'
                  ' exec chroot --userspec=1000:1000 "$@"')
        return Network.at(self.number, "unshare", "--mount", "sh", "-c", script, str(self.temporary), str(self.root), *args)

    def run(self, *args, **options):
        result = subprocess.run(self.command(*args), env=self.variables, capture_output=True, text=True, timeout=60, **options)
        assert result.returncode == 0, f"{args}: {result.stderr}"
        return result.stdout

    def is_ready(self):
        assert self.process.poll() is None, self.output.read_text()
        return "Transitioning from RECOVERY to RUNNING" in self.output.read_text()


def main():
    root, count, directory = pathlib.Path(sys.argv[1]), int(sys.argv[2]), pathlib.Path(sys.argv[3])
    network = Network(count)
    hosts = "".join(f"{network.address(number)} kafka-{number}\n" for number in network.hosts[1:])
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n" + hosts)
    nodes = [Container(number, count, root, directory) for number in network.hosts[1:]]
    until(lambda: all(node.is_ready() for node in nodes))
    for node in nodes:
        node.run("martlet", "cluster", "health", "--node")
    first, last = nodes[0], nodes[-1]
    first.run("martlet", "topic", "create", "orders", "-r", f"{count}", "-b", "kafka-1:19092")
    first.run("martlet", "produce", "orders", "-b", "kafka-1:19092", input="apple\npear\n")
    output = last.run("martlet", "consume", "orders", "--offset", "start", "-e", "-f", "%s\\n", "-b", f"kafka-{count}:19092")
    assert sorted(output.split()) == ["apple", "pear"], output
    # Call Kafka's scripts the way health checks and init containers do.
    tools, server = "/opt/kafka/bin/kafka-", ["--bootstrap-server", "kafka-1:19092"]
    first.run(f"{tools}broker-api-versions.sh", *server)
    for _ in range(2):
        first.run(f"{tools}topics.sh", *server, "--create", "--if-not-exists", "--topic", "made", "--partitions", "2")
    assert first.run(f"{tools}topics.sh", *server, "--list", "--exclude-internal").split() == ["made", "orders"]
    first.run(f"{tools}console-producer.sh", *server, "--topic", "made", "--property", "parse.key=true", "--property",
              "key.separator=:", input="a:plum\n")
    output = first.run(f"{tools}console-consumer.sh", *server, "--topic", "made", "--from-beginning", "--max-messages", "1",
                     "--group", "g")
    assert output == "plum\n"
    assert first.run(f"{tools}consumer-groups.sh", *server, "--list").split() == ["g"]
    assert sum(int(line.split(":")[2]) for line in first.run(f"{tools}get-offsets.sh", *server, "--topic", "made").split()) == 1
    first.run(f"{tools}configs.sh", *server, "--alter", "--entity-type", "topics", "--entity-name", "made", "--add-config",
              "retention.ms=3600000,max.message.bytes=2000000")
    assert "3600000" in first.run(f"{tools}configs.sh", *server, "--describe", "--entity-type", "topics", "--entity-name", "made")
    for node in nodes:
        node.process.terminate()
    for node in nodes:
        assert node.process.wait(timeout=60) == 0, node.output.read_text()
    print(f"{count} nodes have served and stopped")


enter()
main()
