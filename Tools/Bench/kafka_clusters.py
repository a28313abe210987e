"""Starts Martlet or Apache Kafka from the same configuration files, as combined broker and controller nodes on loopback."""
import contextlib
import os
import pathlib
import subprocess
import tempfile
import uuid
from collections.abc import Iterator

from measuring import BINARY, StrPath, flush, free_port, resident, used
from replication import martlet

# The directory of an Apache Kafka distribution.
KAFKA = pathlib.Path(os.environ.get("KAFKA", "")).absolute()


class Node:
    def __init__(self, kind: str, directory: pathlib.Path) -> None:
        self.is_kafka = kind == "Kafka"
        self.port, self.controller_port = free_port(), free_port()
        self.directory = directory
        self.configuration = directory / "server.properties"
        # Without KAFKA_JMX_OPTS, the start script opens a JMX port on all addresses.
        self.environment = os.environ | {"LOG_DIR": str(directory / "logs"), "KAFKA_JMX_OPTS": "-Dno.jmx=true"}

    def format(self, number: int, cluster_id: str, voters: str) -> None:
        settings = {
            "process.roles": "broker,controller", "node.id": number, "log.dirs": self.directory / "data",
            "listeners": f"PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.controller_port}",
            "controller.listener.names": "CONTROLLER", "controller.quorum.voters": voters,
            # By default, a deleted topic's files would be removed a minute later, during another run.
            "log.segment.delete.delay.ms": 200}
        self.directory.mkdir()
        self.configuration.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        tool: list[StrPath] = [KAFKA / "bin/kafka-storage.sh"] if self.is_kafka else [BINARY, "storage"]
        subprocess.run([*tool, "format", "--cluster-id", cluster_id, "--config", self.configuration],
                       env=self.environment, check=True, stdout=subprocess.DEVNULL)

    def launch(self) -> None:
        program: list[StrPath] = [KAFKA / "bin/kafka-server-start.sh"] if self.is_kafka else [BINARY, "broker"]
        self.process = subprocess.Popen(
            [*program, self.configuration], env=self.environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Cluster:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.address = ",".join(f"127.0.0.1:{node.port}" for node in nodes)

    def cpu_with_flushers(self) -> float:
        return flush() + sum(used(node.process.pid) for node in self.nodes)

    def compiler_cpu(self) -> float:
        """Returns the CPU seconds of the JVMs' JIT compiler threads."""
        nanoseconds = 0
        for node in self.nodes:
            for thread in pathlib.Path(f"/proc/{node.process.pid}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if "Compiler" in (thread / "comm").read_text():
                        nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def resident_mib(self) -> float:
        return max(resident(node.process.pid)[0] for node in self.nodes)

    @contextlib.contextmanager
    def topic(self, partitions: int) -> Iterator[str]:
        """A temporary topic with a replica on every node."""
        name, replicas = f"bench-{uuid.uuid4().hex[:12]}", len(self.nodes)
        martlet("topic", "create", name, "--partitions", str(partitions), "--replication-factor", str(replicas),
                "-c", f"min.insync.replicas={min(2, replicas)}", "-b", self.address)
        yield name
        martlet("topic", "delete", name, "--yes", "-b", self.address)


@contextlib.contextmanager
def running(kind: str, node_count: int) -> Iterator[Cluster]:
    """`kind` is Martlet or Kafka."""
    with tempfile.TemporaryDirectory(prefix="martlet-bench-") as directory, contextlib.ExitStack() as stack:
        nodes = {number: Node(kind, pathlib.Path(directory, str(number))) for number in range(1, node_count + 1)}
        voters = ",".join(f"{number}@127.0.0.1:{node.controller_port}" for number, node in nodes.items())
        cluster_id = martlet("storage", "random-uuid").strip()
        for number, node in nodes.items():
            node.format(number, cluster_id, voters)
        for node in nodes.values():
            node.launch()
            stack.callback(node.kill)
        cluster = Cluster(list(nodes.values()))
        martlet("cluster", "health", "--wait", "3m", "--brokers", str(node_count), "-b", cluster.address)
        yield cluster
