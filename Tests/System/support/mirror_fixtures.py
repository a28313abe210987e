"""Clusters, mirrors and record comparisons for the mirroring tests."""
import itertools
import json
import time
import types

import pytest
from confluent_kafka import TopicPartition
from harness import Broker, until
from kafka_helpers import admin, produce, records, run
from proxies import INCREMENTAL_ALTER_CONFIGS, WRITE_TXN_MARKERS, proxied_listener

# Short mirror intervals, and small internal topics, which are quicker to create.
SETTINGS = ["martlet.mirror.topics.interval.ms=300", "martlet.mirror.groups.interval.ms=300", "group.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]
ISOLATION_LEVELS = ["read_uncommitted", "read_committed"]
_numbers = itertools.count()


def assert_same_records(source, target, topic):
    """Checks that kcat prints the same on both clusters in both isolation levels. Returns the number of records."""
    counts = []
    for isolation in ISOLATION_LEVELS:
        expected = records(source, topic, isolation)
        assert records(target, topic, isolation) == expected, f"{topic} differs with {isolation}"
        counts.append(len(expected))
    return counts[0]


class Mirror:
    """The `martlet mirror` commands for one mirror on the cluster `target`."""

    def __init__(self, target, name=None):
        self.target = target
        self.name = name or f"mirror-{next(_numbers)}"

    def run(self, verb, *args, **options):
        return run(self.target, "mirror", verb, self.name, *args, **options)

    def create(self, source, topics, *args):
        """`source` is None if the mirror has a properties file."""
        self.run("create", *(["--from", source.address] if source else []), "--topics", topics, *args)
        return self

    def status(self, *topics):
        """Returns the JSON output of `martlet mirror status`."""
        result = self.run("status", *topics, "-o", "json", code=None)
        assert result.stdout, result.stderr
        return json.loads(result.stdout)

    def partitions(self, topic):
        return [partition for partition in self.status()["partitions"] if partition["topic"] == topic]

    def wait_for(self, condition, description="the expected status", seconds=60):
        """Polls the status until `condition` returns something truthy for it, and returns that."""
        status = None

        def poll():
            nonlocal status
            status = self.status()
            return condition(status) or time.sleep(0.15)
        try:
            return until(poll, seconds)
        except TimeoutError:
            raise TimeoutError(f"not within {seconds} s: {description}: {json.dumps(status, indent=1)}") from None

    def wait_for_state(self, topic, state, partition=0):
        """Waits until a partition has `state`, and returns its status."""
        def find(status):
            wanted = {"topic": topic, "partition": partition, "state": state}
            return [row for row in status["partitions"] if wanted.items() <= row.items()]
        return self.wait_for(find, f"{topic}-{partition} is {state}")[0]

    def wait_until_caught_up(self, *topics):
        """Waits until `topics`, or all topics, exist here and have all records and group offsets that the source has now."""
        if topics:
            self.wait_for(lambda status: set(topics) <= {row["topic"] for row in status["partitions"]}, f"{topics} are mirrored")
        self.run("status", *topics, "--wait", "60s")
        return self


@pytest.fixture
def source(make_broker):
    return make_broker(*SETTINGS)


@pytest.fixture
def target(make_broker):
    return make_broker(*SETTINGS)


def module_broker(tmp_path_factory, name, *settings):
    """The body of a fixture whose broker serves all tests of a module."""
    broker = Broker(tmp_path_factory.mktemp(name) / "data", [*SETTINGS, *settings]).start()
    yield broker
    if broker.is_running():
        broker.kill()


@pytest.fixture(scope="module")
def shared_source(tmp_path_factory):
    yield from module_broker(tmp_path_factory, "source")


@pytest.fixture(scope="module")
def shared_target(tmp_path_factory):
    yield from module_broker(tmp_path_factory, "target")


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


def overtake(source, mirror, topic, partitions):
    """Lets `mirror` copy offsets 0 to 2 of the empty `partitions`, and deletes offsets 3 to 7 before it can copy them."""
    for partition in partitions:
        produce(source, topic, range(3), partition)
    mirror.wait_until_caught_up(topic).run("pause")
    for partition in partitions:
        produce(source, topic, range(5), partition)
    for future in admin(source).delete_records([TopicPartition(topic, partition, 8) for partition in partitions]).values():
        future.result(60)
    mirror.run("resume")
    for partition in partitions:
        mirror.wait_for_state(topic, "overtaken", partition)
