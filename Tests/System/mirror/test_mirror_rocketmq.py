"""Mirrors of topics and groups that RocketMQ clients use."""
import subprocess

import pytest
from disk_faults import FaultyDisk
from harness import BINARY, preload_library, until
from kafka_helpers import run, values
from mirror_fixtures import SETTINGS, Mirror
from remoting_client import COMMIT, consumer
from rocketmq_fixtures import make_rocketmq  # noqa: F401


@pytest.fixture
def source(make_rocketmq, tmp_path_factory):
    return make_rocketmq(*SETTINGS, "martlet.threads=2", directory=tmp_path_factory.mktemp("source") / "data")


@pytest.fixture
def target(make_rocketmq, tmp_path_factory):
    return make_rocketmq(*SETTINGS, directory=tmp_path_factory.mktemp("target") / "data")


def test_a_planned_promotion_waits_for_the_half_messages_of_its_topics(source, target):
    client = source.connect()
    position = client.prepare(client.create_topic("orders"), "shop", b"paid")
    client.prepare(client.create_topic("other"), "shop")
    mirror = Mirror(target).create(source, "orders").wait_until_caught_up("orders")
    assert "1 RocketMQ half message" in mirror.run("promote", "--execute", code=1)

    client.decide("shop", position, COMMIT)
    until(lambda: source.metric("half_messages") == 1)
    mirror.wait_until_caught_up("orders").run("promote", "--execute")
    assert values(target, "orders") == ["paid"]


def test_a_group_with_rocketmq_consumers_here_is_left_alone(source, target):
    client = source.connect()
    client.send_batch(client.create_topic("orders"), [b"body"] * 10)
    client.commit("billing", "orders", 2)
    mirror = Mirror(target).create(source, "orders", "--groups", "billing").wait_until_caught_up("orders")
    member = target.connect().heartbeat(consumer("billing"))
    until(lambda: member.id in run(target, "group", "members", "billing"))
    client.commit("billing", "orders", 9)
    mirror.wait_for(lambda status: "blocked-by-local-members" in str(status) or member.committed("billing", "orders") != 2)
    assert member.committed("billing", "orders") == 2


def test_the_copied_offsets_of_rocketmq_consumers_do_not_expire(source, make_rocketmq):
    library = preload_library("shifted_clock")
    target = make_rocketmq(
        *SETTINGS, "offsets.retention.check.interval.ms=50",
        environment={"LD_PRELOAD": library, "CLOCK_SHIFT": str(-30 * 24 * 3600)})
    client = source.connect().heartbeat(consumer("billing"))
    client.send_batch(client.create_topic("orders"), [b"body"] * 10)
    client.commit("billing", "orders", 2)
    until(lambda: client.id in run(source, "group", "members", "billing"))
    mirror = Mirror(target).create(source, "orders", "--groups", "billing").wait_until_caught_up("orders")
    # The last commit is copied after the consumer has left.
    client.close()
    mirror.wait_for(lambda status: [row["state"] for row in status["groups"]] == ["copied"])
    source.connect().commit("billing", "orders", 5)
    mirror.wait_until_caught_up("orders").run("promote", "--force", "--execute")
    run(target, "group", "reset", "kafka", "orders", "--to-earliest", "--execute")

    target.stop()
    target.environment["CLOCK_SHIFT"] = "0"
    client = target.start().connect()
    until(lambda: client.committed("kafka", "orders", setZeroIfNotFound="false") is None)
    assert client.committed("billing", "orders", setZeroIfNotFound="false") == 5


@pytest.mark.parametrize("is_due", [False, True], ids=["delayed", "due"])
def test_a_planned_promotion_waits_for_the_retries_that_the_mirror_does_not_copy(source, target, is_due):
    client = source.connect()
    # Only the first group has copied offsets in the promoted topic.
    for group, topic in ("shop%billing", "orders"), ("shop%search", "other"), ("audit", "orders"):
        client.send(client.create_topic(topic))
        client.send_back(group, client.pull(topic).messages[0], level=1 if is_due else 18)
        client.commit(group, topic, 1)
    if is_due:
        client.receive("%RETRY%shop%billing", 1, group="shop%billing")
    mirror = Mirror(target).create(source, "orders", "--groups", "shop.*").wait_until_caught_up("orders")
    assert "1 message to retry in rocketmq.retry.shop.billing" in mirror.run("promote", "--execute", code=1)

    if is_due:
        client.commit("shop%billing", "%RETRY%shop%billing", 1)
    else:
        run(source, "scheduled", "cancel", "rocketmq.retry.shop.billing", "--all", "-y")
    mirror.run("promote", "--execute")


def test_a_planned_promotion_notices_a_retry_that_begins_while_it_copies_the_offsets(source, make_rocketmq, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    target = make_rocketmq(*SETTINGS, "offsets.topic.num.partitions=1", environment=disk.environment)
    disk.only(f"__consumer_offsets-0/{0:020}.log")
    disk.syncs_hang = 1
    client = source.connect()
    client.send(client.create_topic("orders"))
    client.commit("billing", "orders", 0)
    mirror = Mirror(target).create(source, "orders", "--groups", "billing").wait_until_caught_up("orders")
    command = [BINARY, "mirror", "promote", mirror.name, "--execute", "-b", target.address]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as promotion:
        assert "copying the group offsets\n" in promotion.stdout
        client.send_back("billing", client.pull("orders").messages[0], level=18)
        disk.syncs_hang = 0
        assert "1 message to retry" in promotion.stdout.read()
    assert promotion.returncode == 1
