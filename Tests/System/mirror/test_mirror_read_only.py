"""Clients cannot change a mirrored topic's records, partitions or mirror state."""
import pytest
import share_groups
from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from harness import until
from kafka_helpers import admin, begin_transaction, create_topic, offset_range, produce, producer, run, send, topic_settings, values
from mirror_fixtures import SETTINGS, Mirror, assert_same_records, source, target  # noqa: F401


@pytest.fixture
def mirror(source, target):
    produce(source, create_topic(source, "t"), range(3))
    return Mirror(target).create(source, "t").wait_until_caught_up("t")


def error_of(operation):
    with pytest.raises(KafkaException) as raised:
        operation()
    return raised.value.args[0]


def admin_error(futures):
    [future] = futures.values()
    return error_of(lambda: future.result(60))


def assert_still_copying(mirror, source):
    assert offset_range(mirror.target, "t") == (0, 3)
    produce(source, "t", ["more"])
    mirror.wait_until_caught_up()
    assert assert_same_records(source, mirror.target, "t") == 4


@pytest.mark.parametrize("phase", ["copying", "paused"])
def test_writes_get_policy_violation(mirror, source, target, phase):
    if phase == "paused":
        mirror.run("pause")
    for headers in [], [("martlet-delay", "1")], [("martlet-id", "one")]:
        error = error_of(lambda: send(producer(target, enable_idempotence=False), "t", ["x"], headers=headers))
        assert error.code() == KafkaError.POLICY_VIOLATION, headers
    assert "martlet mirror promote" in run(target, "produce", "t", input="x\n", code=1)
    assert admin_error(admin(target).delete_records([TopicPartition("t", 0, 2)])).code() == KafkaError.POLICY_VIOLATION
    error = admin_error(admin(target).create_partitions([NewPartitions("t", 2)]))
    assert error.code() == KafkaError.POLICY_VIOLATION and "promote" in error.str()
    mirror.run("resume")
    assert_still_copying(mirror, source)


def test_a_transaction_with_a_refused_write_can_be_aborted(mirror, source, target):
    client = begin_transaction(target)
    send(client, create_topic(target, "local"), ["aborted"])
    assert error_of(lambda: send(client, "t", ["x"])).code() == KafkaError.POLICY_VIOLATION
    client.abort_transaction(60)
    client.begin_transaction()
    send(client, "local", ["committed"])
    client.commit_transaction(60)
    until(lambda: values(target, "local", "read_committed") == ["committed"], 60)
    assert_still_copying(mirror, source)


def test_dead_letters_for_a_mirrored_topic_wait_for_its_promotion(source, make_broker):
    target = make_broker(*SETTINGS, *share_groups.SETTINGS)
    produce(source, create_topic(source, "dlq.jobs"), ["copied"])
    mirror = Mirror(target).create(source, "dlq.jobs").wait_until_caught_up("dlq.jobs")
    run(target, "topic", "set", "dlq.jobs", "errors.deadletterqueue.group.enable=true")
    run(target, "group", "set", "workers", "share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.jobs",
        "errors.deadletterqueue.copy.record.enable=true")
    produce(target, create_topic(target, "jobs"), ["rejected"])
    worker = share_groups.share_consumer(target.address, "workers", "jobs")
    [record] = until(lambda: worker.poll(1), 60)
    worker.acknowledge(record, AcknowledgeType.REJECT)
    worker.close()
    until(lambda: "cannot be written to the dead-letter queue" in run(target, "cluster", "health", code=None).stdout, 60)
    assert f"martlet mirror promote {mirror.name} dlq.jobs" in target.log.read_text()
    assert values(target, "dlq.jobs") == ["copied"]
    mirror.run("promote", "--execute")
    until(lambda: values(target, "dlq.jobs") == ["copied", "rejected"], 60)


def test_only_mirror_commands_change_the_mirror_settings(mirror, source, target):
    client = admin(target)
    for key in "martlet.mirror", "martlet.mirror.state":
        for operation, value in (AlterConfigOpType.SET, "other"), (AlterConfigOpType.DELETE, None):
            resource = ConfigResource("topic", "t", incremental_configs=[ConfigEntry(key, value, incremental_operation=operation)])
            assert admin_error(client.incremental_alter_configs([resource])).code() == KafkaError.INVALID_CONFIG
    forged = NewTopic("forged", 1, 1, config={"martlet.mirror": mirror.name})
    assert admin_error(client.create_topics([forged])).code() == KafkaError.INVALID_CONFIG

    # AlterConfigs replaces all other settings.
    [future] = client.alter_configs([ConfigResource("topic", "t", set_config={"segment.ms": "3600000"})]).values()
    future.result(60)
    until(lambda: topic_settings(target, "t")["segment.ms"] == "3600000", 60)
    assert error_of(lambda: produce(target, "t", ["x"])).code() == KafkaError.POLICY_VIOLATION
    assert_still_copying(mirror, source)
