"""Streams groups against a real broker.

Covers internal topics, ACLs, operator output, a Kafka log directory, and word counts across crashes.
"""
import collections
import functools
import json
import random
import subprocess
import sys
import threading

import command_line
import pytest
import recorded
from access_fixtures import PASSWORDS, auth_broker, run as run_as  # noqa: F401
from admin_listener import SETTING, admin_port, send_request
from clusters import LoopbackCluster
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import FULL, SUPPORT, until
from proxies import KafkaProxy
from streams_member import StreamsMember, subtopology, word_count

martlet = functools.partial(command_line.martlet, stdin=subprocess.DEVNULL)

SHARE_GROUP_DESCRIBE, STREAMS_GROUP_DESCRIBE = 77, 89
QUICK = ["group.streams.initial.rebalance.delay.ms=0", "group.streams.assignment.interval.ms=0"]
# One-hour sessions keep members from expiring in a slow test.
LONG_SESSIONS = [f"group.streams.{key}.ms=3600000" for key in ("session.timeout", "max.session.timeout")]
ALL_TASKS = {(name, partition) for name in "01" for partition in range(3)}


def heartbeat_until(members, condition):
    def step():
        for member in members:
            assert member.send_heartbeat() in (None, 0), member.message
        return condition()
    until(step, description="the members did not come to that")


def page(broker, path):
    return send_request(admin_port(broker), path)[2].decode()


def test_cli_console_and_metrics_show_the_not_ready_reason_and_then_tasks(make_broker):
    broker = make_broker(SETTING, *QUICK, *LONG_SESSIONS)
    martlet(broker.address, "group", "set", "counts", "streams.num.standby.replicas=1")
    one, other = (StreamsMember(broker.address, "counts", word_count("counts")) for _ in range(2))
    heartbeat_until([one], lambda: one.statuses)
    reason = "Source topics words are missing."
    assert one.statuses == {1: reason}
    listed = martlet(broker.address, "group", "list", "--no-headers").stdout
    assert listed.split()[:4] == ["counts", "streams", "streams", "NotReady"]
    for command in ("describe", "members", "explain"):
        assert f"{reason}\ngroup counts: Create them" in martlet(broker.address, "group", command, "counts").stderr
    assert reason in page(broker, "/console/group?name=counts") and "not ready" in page(broker, "/console/groups")
    until(lambda: 'martlet_streams_not_ready_seconds{group="counts",reason="missing source topics"}' in page(broker, "/metrics"))

    martlet(broker.address, "topic", "create", "words", "--partitions", "3")
    heartbeat_until([one, other], lambda: len(one.active) == len(other.active) == 3 and len(one.standby | other.standby) == 3)
    assert one.active | other.active == ALL_TASKS
    assert "compact" in martlet(broker.address, "topic", "settings", "counts-changelog", "cleanup.policy").stdout
    names = {member.id: [f"{name}_{partition}" for name, partition in sorted(member.active)] for member in (one, other)}
    found = json.loads(martlet(broker.address, "group", "members", "counts", "-o", "json").stdout)
    assert {member["member"]: member["tasks"]["active"] for member in found["members"]} == names
    assert found["problem"] is None and found["subtopologies"][1]["changelogs"] == ["counts-changelog"]
    assert ",".join(names[one.id]) in martlet(broker.address, "group", "members", "counts").stdout
    assert " ".join(names[one.id]) in page(broker, "/console/group?name=counts")
    until(lambda: 'martlet_streams_tasks{group="counts",role="standby"} 3' in page(broker, "/metrics"))
    assert "not_ready_seconds{" not in page(broker, "/metrics")
    lag, = json.loads(martlet(broker.address, "group", "describe", "counts", "--sample", "0", "-o", "json").stdout)
    assert len(lag["partitions"]) == 6 and {row["member"] for row in lag["partitions"]} == set(names)

    martlet(broker.address, "group", "pause", "counts")
    heartbeat_until([one, other], lambda: not one.active and not other.active)
    martlet(broker.address, "group", "resume", "counts")
    heartbeat_until([one, other], lambda: one.active | other.active == ALL_TASKS)
    martlet(broker.address, "group", "delete", "counts", "-y", code=1)
    assert [member.send_heartbeat(-1) for member in (one, other)] == [0, 0]
    martlet(broker.address, "group", "delete", "counts", "-y")
    assert "counts" not in martlet(broker.address, "group", "list").stdout


def test_reset_rewinds_a_repartition_topic_only_if_it_is_named(make_broker):
    def reset(*args):
        result = martlet(broker.address, "group", "reset", "counts", *args, "--execute", "-o", "json")
        return {row["topic"]: row["new"] for row in json.loads(result.stdout)["partitions"]}

    broker = make_broker(*QUICK, *LONG_SESSIONS)
    martlet(broker.address, "topic", "create", "words", "--partitions", "1")
    member = StreamsMember(broker.address, "counts", word_count("counts"))
    heartbeat_until([member], lambda: member.active)
    assert member.send_heartbeat(-1) == 0
    ends = {"words": 2, "counts-repartition": 2}
    for topic in ends:
        command_line.martlet(broker.address, "produce", topic, input="a\nb\n")
    reset("words", "--to-latest")
    hint = "specify the topic: counts-repartition"
    assert hint in martlet(broker.address, "group", "reset", "counts", "--to-latest").stderr
    assert hint not in martlet(broker.address, "group", "reset", "counts", "--to-earliest").stderr
    assert reset(*ends, "--to-latest") == reset("--to-current") == ends
    assert "not rewinding repartition" in martlet(broker.address, "group", "reset", "counts", "--to-earliest").stderr
    assert reset("--shift-by", "-1") == {"words": 1}
    assert reset("--to-earliest") == {"words": 0}
    assert reset("counts-repartition", "--to-earliest") == {"counts-repartition": 0}
    assert reset("--to-latest") == ends


def test_reset_recognizes_repartition_topics_by_name_if_the_topology_is_unknown(broker):
    internal = ["counts-by-word-repartition", "counts-join-subscription-response-topic",
                "counts-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic"]
    inputs = ["counts-input", "other-repartition"]
    for topic in internal + inputs:
        martlet(broker.address, "topic", "create", topic, "--partitions", "1")
        command_line.martlet(broker.address, "produce", topic, input="a\n")
        martlet(broker.address, "group", "reset", "counts", topic, "--to-latest", "--execute")
    plan = martlet(broker.address, "group", "reset", "counts", "--to-earliest", "--no-headers")
    assert [line.split()[1] for line in plan.stdout.splitlines()] == inputs
    # A group without any other topic is not a Kafka Streams application.
    martlet(broker.address, "group", "reset", "other", "other-repartition", "--to-latest", "--execute")
    assert "1 record will be read again" in martlet(broker.address, "group", "reset", "other", "--to-earliest").stderr


@pytest.mark.parametrize("api", [SHARE_GROUP_DESCRIBE, STREAMS_GROUP_DESCRIBE])
def test_unanswered_describe_is_not_reported_as_a_missing_group(make_broker, api):
    proxy = KafkaProxy()
    proxy.target = make_broker(f"advertised.listeners=PLAINTEXT://{proxy.address}").port
    martlet(proxy.address, "group", "members", "counts", code=3)
    proxy.on_request = lambda request: request.key != api
    martlet(proxy.address, "group", "members", "counts", "--timeout", "1s", code=5)
    proxy.close()


def test_heartbeat_status_reports_partition_mismatch_and_topic_creation_failure(make_broker):
    broker = make_broker(*QUICK, *LONG_SESSIONS)
    martlet(broker.address, "topic", "create", "words", "--partitions", "3")
    martlet(broker.address, "topic", "create", "names", "--partitions", "2")
    joining = StreamsMember(broker.address, "join", [subtopology("0", sources=["words", "names"])])
    heartbeat_until([joining], lambda: joining.statuses)
    assert joining.statuses == {2: "Following topics do not have the same number of partitions: [{names=2, words=3}]"}
    wide = StreamsMember(broker.address, "wide", word_count("wide", replicas=3))
    heartbeat_until([wide], lambda: "Creation failed: wide-changelog (" in wide.statuses.get(3, ""))
    assert "Creation failed" in martlet(broker.address, "group", "explain", "wide").stderr
    # Kafka stores no topology description unless a plugin is configured.
    description = wide.send_request(wide.coordinator, 93, 0, b"\5wide\2a\0\0\0\0\1\1\0")
    assert description.numbers(">ih")[1] == 35
    assert description.text() == "The broker has no streams group topology description plugin configured."


def test_heartbeat_reports_that_the_streams_protocol_is_disabled(make_broker):
    broker = make_broker("group.coordinator.rebalance.protocols=classic,consumer")
    member = StreamsMember(broker.address, "counts", word_count("counts"))
    assert until(member.send_heartbeat) == 35 and "group.coordinator.rebalance.protocols" in member.message


def test_member_needs_topic_acls_and_creates_internal_topics_as_its_principal(auth_broker):  # noqa: F811
    def allow(*args):
        auth_broker.admin("acl", "add", "--allow", "alice", *args)

    auth_broker.admin("topic", "create", "words", "--partitions", "3")
    auth_broker.admin("group", "set", "counts", "streams.initial.rebalance.delay.ms=0", "streams.session.timeout.ms=60000")
    allow("--group", "counts", "--operation", "read")
    member = StreamsMember(auth_broker.address, "counts", word_count("counts"), login=("alice", PASSWORDS["alice"]))
    assert until(member.send_heartbeat) == 29
    allow("--topic", "words", "--topic", "counts-*", "--operation", "read")
    until(lambda: member.send_heartbeat() == 0)
    assert member.statuses[3].endswith("; Unauthorized to CREATE on topics counts-changelog, counts-repartition.")
    assert "counts-changelog" not in auth_broker.admin("topic", "list")
    allow("--topic", "counts-*", "--operation", "create")
    heartbeat_until([member], lambda: member.active == ALL_TASKS)
    auth_broker.admin("acl", "add", "--allow", "bob", "--group", "counts", "--operation", "describe")

    def authorization_error():
        return run_as(auth_broker.address, "bob", "group", "members", "counts", code=4)
    until(lambda: "bob is not authorized to describe a topic that the group uses" in authorization_error())
    assert "words" not in authorization_error()


def test_streams_groups_loaded_from_a_kafka_log_directory_match_kafka(make_broker_on, tmp_path):
    broker = make_broker_on(recorded.unpack("data-streams", tmp_path), "node.id=1", "log.retention.ms=-1", *LONG_SESSIONS)
    expected = json.loads((recorded.DIRECTORY / "expected-admin-streams.json").read_text())["streamsGroups"]
    # Check the group "half" first: one of its members has only 30 seconds to revoke its tasks.
    expected.sort(key=lambda group: group["groupId"] != "half")

    def names(assignment):
        return [f"{part['subtopologyId']}_{partition}" for part in assignment["activeTasks"] for partition in part["partitions"]]

    lines = martlet(broker.address, "group", "members", *(group["groupId"] for group in expected), "-o", "json").stdout.splitlines()
    assert len(lines) == len(expected) > 20
    for found, group in zip(map(json.loads, lines), expected):
        assert (found["type"], found["state"], found["epoch"]) == ("streams", group["groupState"], group["groupEpoch"])
        assert ({one["member"]: (one["tasks"]["active"], one["target_tasks"]["active"]) for one in found["members"]}
                == {one["memberId"]: (names(one["assignment"]), names(one["targetAssignment"])) for one in group["members"]})


# Word counts across crashes

class Instance:
    """A `streams_counter.py` process and the tasks it last reported."""

    def __init__(self, cluster, log):
        program = SUPPORT / "streams_counter.py"
        self.process = subprocess.Popen([sys.executable, program, cluster.servers, "counts"], stdout=subprocess.PIPE, stderr=log)
        self.tasks = {"active": [], "standby": []}
        threading.Thread(target=lambda: [self.tasks.update(json.loads(line)) for line in self.process.stdout], daemon=True).start()

    def kill(self):
        self.process.kill()
        self.process.wait(60)


@pytest.fixture
def cluster(tmp_path):
    created = LoopbackCluster(tmp_path, has_links=False)
    settings = [
        *QUICK, "group.streams.num.standby.replicas=1", "default.replication.factor=3", "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=3", "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
        *(f"group.streams.{key}.ms=12000" for key in ("session.timeout", "min.session.timeout")),
        *(f"group.streams.{key}.ms=500" for key in ("heartbeat.interval", "min.heartbeat.interval"))]
    for node in created.nodes:
        node.settings |= dict(setting.split("=") for setting in settings)
    created.instances = []
    try:
        created.start()
        created.make("words", 3)
        yield created
    finally:
        for instance in created.instances:
            instance.kill()
        created.end()


@pytest.mark.release
def test_each_word_is_counted_once_despite_member_and_leader_crashes(cluster, tmp_path):
    settings = {"bootstrap.servers": cluster.servers, "log_level": 0, "reconnect.backoff.max.ms": 200}
    producer = Producer(settings | {"enable.idempotence": True})
    reader = Consumer(settings | {"group.id": "reader", "enable.auto.commit": False, "isolation.level": "read_committed"})
    sent, counted, rng, instances = collections.Counter(), collections.Counter(), random.Random(1), cluster.instances
    log = open(tmp_path / "instances.log", "ab")

    def read():
        for message in reader.consume(10_000, 0.05):
            if not message.error():
                assert int(message.value()) == counted[message.key()] + 1, f"{message.key()} is counted twice, or not at all"
                counted[message.key()] += 1
        assert all(instance.process.poll() is None for instance in instances), (tmp_path / "instances.log").read_text()

    def produce_until(condition, description):
        def step():
            for word in rng.choices([f"word-{number}".encode() for number in range(30)], k=5):
                producer.produce("words", word, partition=rng.randrange(3))
                sent[word] += 1
            read()
            return condition()
        until(step, 240, description)

    def settle():
        """Waits until the running instances share the tasks and have counted every word sent so far."""
        produce_until(lambda: all(len(instance.tasks["active"]) == 3 for instance in instances)
                         and sum(len(instance.tasks["standby"]) for instance in instances) == 3, "the tasks are not shared")
        goal = sent.copy()
        produce_until(lambda: counted >= goal, "the words are not counted")

    def leader(topic):
        def find():
            found = producer.list_topics(topic, timeout=60).topics[topic].partitions.get(0)
            return found and found.leader > 0 and cluster.nodes[found.leader - 1]
        return until(find)

    instances += [Instance(cluster, log) for _ in range(2)]
    until(lambda: any(instance.tasks["active"] for instance in instances))
    reader.assign([TopicPartition("counts-changelog", partition, 0) for partition in range(3)])
    settle()
    for topic in ["__consumer_offsets", "counts-changelog", "counts-repartition"] * 3 if FULL else ["__consumer_offsets"]:
        # Kill a member together with the leader that would detect its failure, and start a third instance meanwhile.
        node = leader(topic)
        instances.pop(0).kill()
        node.kill()
        instances.append(Instance(cluster, log))
        settle()
        node.start()
        cluster.settle()
    assert producer.flush(120) == 0
    until(lambda: read() or counted.total() >= sent.total(), 240, "the last words are not counted")
    assert counted == sent
