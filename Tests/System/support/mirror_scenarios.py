"""Log contents and brokers that several mirroring tests need."""
import time
import types

import data_files
import pytest
from harness import Broker, free_port, until
from mirror_fixtures import SETTINGS, begin_transaction, create_topic, produce, records, run, send
from rewriting_proxy import RewritingProxy

FETCH = 1
WRITE_TXN_MARKERS = 27
INCREMENTAL_ALTER_CONFIGS = 44
QUICK_CLEANER = "log.cleaner.backoff.ms=50"


def texts(*parts):
    """Returns the values that kcat prints for the concatenated `parts`."""
    return [str(value) for part in parts for value in part]


def day_ago():
    return int(time.time() - 86_400) * 1000


def batches(broker, topic, partition=0):
    """Returns the record batches in a partition's files. Waits while the broker is in the middle of writing one."""
    deadline = time.monotonic() + 30
    while True:
        files = sorted((broker.directory / f"{topic}-{partition}").glob("*.log"))
        try:
            return [batch for file in files for batch in data_files.read_log(file.read_bytes())]
        except data_files.Damaged as damage:
            if str(damage) != "cut short" or time.monotonic() > deadline:
                raise


def write_transaction(cluster, topic, values, outcome):
    """`outcome` is "commit", "abort" or "open". Returns the producer."""
    client = begin_transaction(cluster)
    send(client, topic, values)
    if outcome != "open":
        getattr(client, f"{outcome}_transaction")(60)
    return client


def delete_records(cluster, topic, before):
    run(cluster, "topic", "delete-records", f"{topic}:0", "--before", before, "--execute")


def create_compacted_topic(cluster, topic, **settings):
    """With `QUICK_CLEANER`, all but the last batch of the topic are compacted at once."""
    return create_topic(cluster, topic, cleanup_policy="compact", segment_ms=1, min_cleanable_dirty_ratio=0, **settings)


def write_keys(cluster, topic, *pairs):
    for key, value in pairs:
        produce(cluster, topic, [value], key=key)


def wait_for_offsets(cluster, topic, offsets):
    """Waits until compaction has left only the records at `offsets`."""
    until(lambda: [record[1] for record in records(cluster, topic)] == offsets, 60, f"{topic} is not compacted")


def proxied_listener(port):
    """Returns a proxy, and the settings that give the broker at `port` a second listener behind it."""
    proxy = RewritingProxy(free_port())
    return proxy, {
        "listeners": f"PLAINTEXT://127.0.0.1:{port},PROXIED://127.0.0.1:{proxy.target}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port},PROXIED://{proxy.address}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PROXIED:PLAINTEXT,CONTROLLER:PLAINTEXT"}


@pytest.fixture
def proxied(tmp_path):
    """A broker, and a proxy to its second listener."""
    broker = Broker(tmp_path / "proxied")
    proxy, settings = proxied_listener(broker.port)
    broker.settings = [*SETTINGS, *(f"{key}={value}" for key, value in settings.items())]
    yield types.SimpleNamespace(broker=broker.start(), proxy=proxy)
    proxy.close()
    broker.kill()


def promotion_step(request):
    """Returns the step of a promotion that `request` begins, or None."""
    if request.key == WRITE_TXN_MARKERS:
        return "aborting"
    phases = ("promoting", "finishing", "promoted") if request.key == INCREMENTAL_ALTER_CONFIGS else ()
    return next((phase for phase in phases if f'"{phase}"'.encode() in request.frame), None)
