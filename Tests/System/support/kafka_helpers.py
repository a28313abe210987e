"""Creates topics, and writes and reads records. A `cluster` is a broker, a node or a cluster: anything with an `address`."""
import itertools
import subprocess
import time

import data_files
from command_line import run_martlet
from confluent_kafka import IsolationLevel, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, OffsetSpec
from harness import until

QUICK_CLEANER = "log.cleaner.backoff.ms=50"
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
