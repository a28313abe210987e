"""Growth cases for creating replicas, and for requests that run beside blocked reads."""
import contextlib
import os
import pathlib
import shutil
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator

import measuring
from growth_case import Case, SingleLoopBroker, record_batch

sys.path.insert(0, str(measuring.ROOT / "Tests/System/support"))
from cost_fixtures import array, text  # noqa: E402
from disk_faults import FaultyDisk  # noqa: E402

FETCH, CREATE_TOPICS = 1, 19


@contextlib.contextmanager
def faulty_disk() -> Iterator[FaultyDisk]:
    with tempfile.TemporaryDirectory(prefix="martlet-bench-") as directory:
        yield FaultyDisk(pathlib.Path(directory), pathlib.Path(tempfile.gettempdir()))


def wait(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError("the broker has not created its logs")
        time.sleep(0.05)


def create_topics(broker: SingleLoopBroker, count: int, replicas: int) -> None:
    """Creates single-partition topics in one request."""
    topics = (text(f"t{number}") + struct.pack(">ihii", 1, replicas, 0, 0) for number in range(count))
    broker.client().send_request(CREATE_TOPICS, 2, array(*topics) + struct.pack(">ib", 120_000, 0))


def has_logs(broker: SingleLoopBroker, count: int) -> bool:
    return all((broker.directory / f"t{number}-0" / f"{0:020}.log").exists() for number in reversed(range(count)))


def topic_creation(program: str, count: int) -> dict[str, float]:
    with faulty_disk() as disk, SingleLoopBroker(program, environment=disk.environment) as broker:
        syncs = disk.syncs
        create_topics(broker, count, replicas=1)
        wait(lambda: has_logs(broker, count))
        return {"syncs": disk.syncs - syncs}


def empty_node(program: str, count: int) -> dict[str, float]:
    """Replaces a broker's disk, and measures its start until it has opened all logs."""
    controller_port = measuring.free_port()
    cluster_id = subprocess.run([program, "storage", "random-uuid"], capture_output=True, text=True, check=True).stdout.strip()
    common = [f"cluster.id={cluster_id}", f"controller.quorum.voters=1@127.0.0.1:{controller_port}",
              "controller.listener.names=CONTROLLER", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"]
    settings = [*common, "process.roles=controller", "node.id=1", f"listeners=CONTROLLER://127.0.0.1:{controller_port}"]
    with faulty_disk() as disk, tempfile.TemporaryDirectory(prefix="martlet-bench-") as directory:
        flags = [word for setting in [*settings, f"log.dirs={directory}"] for word in ("--set", setting)]
        controller = subprocess.Popen([program, "broker", *flags], stderr=subprocess.DEVNULL)
        try:
            with SingleLoopBroker(program, *common, "process.roles=broker", "node.id=2") as peer, \
                    SingleLoopBroker(program, *common, "process.roles=broker", "node.id=3", environment=disk.environment) as broker:
                create_topics(peer, count, replicas=2)
                wait(lambda: has_logs(broker, count))
                broker.stop()
                shutil.rmtree(broker.directory)
                syncs = disk.syncs
                broker.start()
                wait(lambda: has_logs(broker, count))
                return {"syncs": disk.syncs - syncs, "CPU µs per replica": broker.cpu_seconds() / count * 1e6}
        finally:
            controller.kill()
            controller.wait()


def cold_readers(program: str, count: int) -> dict[str, float]:
    """Measures requests that need the thread pool while reads hang. A build that makes them wait reports the timeout."""
    with faulty_disk() as disk, SingleLoopBroker(program, environment=disk.environment) as broker:
        broker.create_topics("cold", partitions=count)
        broker.create_topics("live", settings=["compression.type=gzip"])
        broker.client().produce("cold", dict.fromkeys(range(count), record_batch([(None, b"x" * 1000)])))
        client, readers = broker.client(), [broker.client() for _ in range(count)]
        disk.only("/cold-")
        disk.looks_uncached = disk.reads_hang = 1
        for index, reader in enumerate(readers):
            partition = array(struct.pack(">iqi", index, 0, 1 << 20))
            reader.send(FETCH, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 0) + array(text("cold") + partition))
        large = record_batch((None, os.urandom(700).hex().encode()) for _ in range(200))
        client.socket.settimeout(2)
        latencies = []
        with contextlib.suppress(TimeoutError):
            for _ in range(21):
                start = time.monotonic()
                client.produce("live", {0: large})
                latencies.append(time.monotonic() - start)
        return {"ms per compressed batch": statistics.median(latencies or [2]) * 1000}


CASES = [
    Case("topic creation", "topics", 100, topic_creation),
    Case("start with an empty disk", "replicas", 500, empty_node),
    Case("produce beside cold reads", "readers", 8, cold_readers),
]
