"""Fixtures and helpers that test_group_commands.py shares with other tests."""
import functools
import json
import subprocess

import command_line
import pytest
from harness import BINARY

martlet = functools.partial(command_line.martlet, timeout=60)

MEMBER = ["-X", "session.timeout.ms=6000", "-X", "heartbeat.interval.ms=200"]


@pytest.fixture
def cluster(make_broker):
    return make_broker("group.initial.rebalance.delay.ms=0", "group.consumer.heartbeat.interval.ms=200",
                       "group.consumer.min.heartbeat.interval.ms=200", "group.consumer.min.session.timeout.ms=6000",
                       "group.consumer.session.timeout.ms=6000")


def fill(cluster, topic, partitions, count):
    martlet(cluster, "topic", "create", topic, "--partitions", str(partitions))
    lines = "".join(f"{number}:{number}\n" for number in range(count))
    martlet(cluster, "produce", topic, "-K", ":", input=lines)


def member(cluster, group, topic, output, *args):
    return subprocess.Popen([BINARY, "consume", topic, "-g", group, "--from-beginning", "-b", cluster.address, *MEMBER, *args],
                            stdout=output, stderr=subprocess.PIPE)


def lag(cluster, group):
    rows = json.loads(martlet(cluster, "offsets", "-g", group, "-o", "json", "--sample", "0").stdout)
    return rows[0]


def caught_up(cluster, group):
    """Returns whether the group has committed the end offset of every partition. False if any partition has no commit."""
    return all(row["lag"] == 0 for row in lag(cluster, group)["partitions"])


def members(cluster, group):
    result = martlet(cluster, "group", "members", group, "-o", "json", check=False)
    return json.loads(result.stdout)["members"] if result.returncode == 0 else []
