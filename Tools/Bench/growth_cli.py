"""The growth cases of the producer, consumer and offset commands, and of the console."""
import timeit
import urllib.request

from growth_case import Case, SingleLoopBroker, record_batch
from measuring import free_port

LINES = 100_000
LAGGING_PARTITIONS = 100


def produce_without_keys(program: str, partitions: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        broker.create_topics("lines", partitions=partitions)
        path = broker.directory / "input.txt"
        path.write_text("".join(f"GET /items/{number} 200 Mozilla/5.0 (X11; Linux x86_64)\n" for number in range(LINES)))
        return {"command CPU us per line": broker.command("produce", "lines", "--timeout", "100s", stdin=path) / LINES * 1e6}


def consume_partitions(program: str, partitions: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        broker.create_topics("lines", partitions=partitions)
        batch = record_batch([(b"key", b"GET /items 200 Mozilla/5.0 (X11; Linux x86_64)")] * (LINES // partitions))
        broker.client().produce("lines", dict.fromkeys(range(partitions), batch))
        return {"command CPU us per record": broker.command("consume", "lines", "-e", "-o", "json") / LINES * 1e6}


def lag_report(program: str, batch_kilobytes: int) -> dict[str, float]:
    with SingleLoopBroker(program) as broker:
        broker.create_topics("events", partitions=LAGGING_PARTITIONS)
        batch = record_batch([(None, b"x" * 1000)] * batch_kilobytes)
        client = broker.client()
        for partition in range(LAGGING_PARTITIONS):
            client.produce("events", {partition: batch})
        broker.command("group", "reset", "readers", "events", "--to-offset", str(batch_kilobytes // 2), "--execute")
        before = broker.io_bytes("rchar")
        broker.command("offsets", "-g", "readers", "--sample", "10ms")
        return {"MB read and sent by the broker": (broker.io_bytes("rchar") - before) / 1e6}


def console_topic_list(program: str, topics: int) -> dict[str, float]:
    address = f"http://127.0.0.1:{free_port()}"
    with SingleLoopBroker(program, f"martlet.admin.listener={address}") as broker:
        for first in range(0, topics, 500):
            broker.create_topics(*(f"topic-{number}" for number in range(first, first + 500)))
        seconds = timeit.repeat(lambda: urllib.request.urlopen(f"{address}/console/topics").read(), number=1, repeat=5)
        return {"ms per page": sorted(seconds)[2] * 1000}


CASES = [
    Case("martlet produce without keys", "partitions", 30, produce_without_keys),
    Case("martlet consume as JSON", "partitions", 30, consume_partitions),
    Case(f"lag report on {LAGGING_PARTITIONS} partitions", "KB per batch", 90, lag_report),
    Case("topic list in the console", "topics", 1000, console_topic_list),
]
