"""Clusters, mirrors and record comparisons for the mirroring tests."""
import itertools
import json
import subprocess
import time

import pytest
from command_line import run_martlet
from confluent_kafka import IsolationLevel, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec
from harness import Broker, until

# Short mirror intervals, and small internal topics, which are quicker to create.
SETTINGS = ["martlet.mirror.topics.interval.ms=300", "martlet.mirror.groups.interval.ms=300", "group.initial.rebalance.delay.ms=0",
            "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]
ISOLATION_LEVELS = ["read_uncommitted", "read_committed"]
_numbers = itertools.count()


def run(cluster, *args, code=0, **options):
    """Runs a martlet command against `cluster`, which has an `address` and optionally `client_flags`. Returns its stdout,
    followed by its stderr if it is expected to fail. With `code=None`, returns the completed process."""
    if "input" not in options:
        options["stdin"] = subprocess.DEVNULL
    result = run_martlet(*args, "-b", cluster.address, *getattr(cluster, "client_flags", []), check=False, timeout=180, **options)
    if code is None:
        return result
    assert result.returncode == code, f"{args}: {result.stdout}{result.stderr}"
    return result.stdout + result.stderr if code else result.stdout


def admin(cluster):
    """Returns an admin client that lives as long as `cluster`."""
    if not hasattr(cluster, "admin_client"):
        # When librdkafka bootstraps again after a restart, it can drop a FindCoordinator request without retrying it.
        cluster.admin_client = AdminClient({
            "bootstrap.servers": cluster.address, "log_level": 0, "reconnect.backoff.max.ms": 200,
            "metadata.recovery.strategy": "none"})
    return cluster.admin_client


def create_topic(cluster, topic, partitions=1, replicas=1, **settings):
    """Creates a topic. Underscores in the names of `settings` stand for dots."""
    config = {key.replace("_", "."): str(value) for key, value in settings.items()}
    admin(cluster).create_topics([NewTopic(topic, partitions, replicas, config=config)])[topic].result(60)
    return topic


def topic_names(cluster):
    return set(admin(cluster).list_topics(timeout=60).topics)


def topic_settings(cluster, topic):
    [future] = admin(cluster).describe_configs([ConfigResource("topic", topic)]).values()
    return {name: entry.value for name, entry in future.result(60).items()}


def producer(cluster, **settings):
    """Returns an idempotent producer. Underscores in the names of `settings` stand for dots."""
    return Producer({
        "bootstrap.servers": cluster.address, "enable.idempotence": True, "linger.ms": 5, "log_level": 0, "retry.backoff.ms": 20,
        "reconnect.backoff.max.ms": 200, **{key.replace("_", "."): value for key, value in settings.items()}})


def send(client, topic, values, partition=0, **fields):
    """Produces `values`, with a key and a header each, and returns their offsets. Raises the first delivery error."""
    results = []
    for value in values:
        record = {"key": f"key-{value}"[:20], "headers": [("origin", b"test")], **fields}
        client.produce(topic, None if value is None else str(value), partition=partition,
                       on_delivery=lambda error, message: results.append(error or message.offset()), **record)
    assert client.flush(90) == 0
    for result in results:
        if not isinstance(result, int):
            raise KafkaException(result)
    return results


def produce(cluster, topic, values, partition=0, **fields):
    """Like `send`, with a new producer."""
    return send(producer(cluster), topic, values, partition, **fields)


def begin_transaction(cluster):
    """Returns a new transactional producer with an open transaction."""
    client = producer(cluster, transactional_id=f"transaction-{next(_numbers)}", transaction_timeout_ms=600_000)
    client.list_topics(timeout=60)
    client.init_transactions(60)
    client.begin_transaction()
    return client


def offset_range(cluster, topic, partition=0):
    """Returns the log start offset and the high watermark."""
    # A new client, because librdkafka does not retry with a newer leader epoch than the one it has cached.
    client = AdminClient({"bootstrap.servers": cluster.address, "log_level": 0})

    def look_up(spec):
        [future] = client.list_offsets(
            {TopicPartition(topic, partition): spec}, isolation_level=IsolationLevel.READ_UNCOMMITTED).values()
        return future.result(60).offset
    return look_up(OffsetSpec.earliest()), look_up(OffsetSpec.latest())


def records(cluster, topic, isolation="read_uncommitted"):
    """Returns kcat's output for a topic: (partition, offset, timestamp, key, headers, value) for each record, in that order."""
    result = subprocess.run(
        ["kcat", "-b", cluster.address, "-C", "-t", topic, "-o", "beginning", "-e", "-q", "-Z", "-X", "check.crcs=true",
         "-X", f"isolation.level={isolation}", "-X", "fetch.wait.max.ms=10", "-f", "%p<|>%o<|>%T<|>%k<|>%h<|>%s<end>"],
        capture_output=True, timeout=120)
    assert result.returncode == 0, result.stderr
    rows = [row.split("<|>") for row in result.stdout.decode("latin-1").split("<end>")[:-1]]
    return sorted((int(partition), int(offset), int(timestamp), *rest) for partition, offset, timestamp, *rest in rows)


def values(cluster, topic, isolation="read_uncommitted"):
    return [record[-1] for record in records(cluster, topic, isolation)]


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
