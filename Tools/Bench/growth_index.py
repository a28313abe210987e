"""Costs that must not grow with stored data, segments or idle topics."""
import time

from growth_case import Case, SingleLoopBroker, record_batch

PARTITIONS = 4


def index_memory(program: str, megabytes: int) -> dict[str, float]:
    """Batches just above `index.interval.bytes` each get an index entry."""
    batch = record_batch([(None, b"x" * 4100)])
    with SingleLoopBroker(program) as broker:
        broker.create_topics("t", partitions=16)
        client = broker.client()
        for _ in range(megabytes * 1_000_000 // (16 * len(batch))):
            client.produce("t", dict.fromkeys(range(16), batch))
        running = broker.anonymous_mib()
        broker.stop()
        broker.start()
        return {"anonymous MiB": running, "anonymous MiB after a restart": broker.anonymous_mib()}


def start_after_crash(program: str, megabytes: int) -> dict[str, float]:
    batch = record_batch([(None, b"x" * 1000)] * 500)
    with SingleLoopBroker(program) as broker:
        broker.create_topics("t", partitions=PARTITIONS, settings=["durability=fsync"])
        client = broker.client()
        for _ in range(megabytes * 1_000_000 // (PARTITIONS * len(batch))):
            client.produce("t", dict.fromkeys(range(PARTITIONS), batch))
        # One round of recovery checkpoints.
        time.sleep(6)
        broker.kill()
        broker.start()
        broker.command("topic", "describe", "t")
        return {"MB read": broker.io_bytes("rchar") / 1e6}


def idle_topics(program: str, topics: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        for first in range(0, topics, 250):
            broker.create_topics(*(f"orders.service-{index:05}" for index in range(first, first + 250)))
        # The checkpoints list the new topics after one interval.
        time.sleep(6)
        cpu, written = broker.cpu_seconds(), broker.io_bytes("wchar")
        time.sleep(5)
        return {"CPU ms per second": (broker.cpu_seconds() - cpu) * 200,
                "KB written per second": (broker.io_bytes("wchar") - written) / 5e3}


def synced_append(program: str, segments: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        broker.create_topics("t", settings=["segment.ms=3600000", "retention.ms=-1"])
        client = broker.client()
        first = int(time.time() * 1000) - (segments + 1) * 3_600_001
        for index in range(segments):
            client.produce("t", {0: record_batch([(None, b"x")], timestamp=first + index * 3_600_001)})
        broker.command("topic", "set", "t", "durability=fsync")
        batch = record_batch([(None, b"x")])
        client.produce("t", {0: batch})
        before = broker.cpu_seconds()
        for _ in range(500):
            client.produce("t", {0: batch})
        return {"CPU µs per request": (broker.cpu_seconds() - before) / 500 * 1e6}


CASES = [
    Case("Memory for the indexes of active segments", "MB", 100, index_memory),
    Case("Start after a crash", "MB", 40, start_after_crash),
    Case("Idle node", "topics", 250, idle_topics),
    Case("Synced append", "segments", 100, synced_append),
]
