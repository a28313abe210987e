"""Broker failures when a share group's partition leader and share coordinator are on different brokers."""
import subprocess
import sys
import threading

import pytest
from clusters import LoopbackCluster
from command_line import martlet
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import BINARY, SUPPORT, pause, resume_process, until
from raw_client import RawClient
from share_groups import NO_TIMEOUTS, SETTINGS, share_consumer

DELETE_GROUPS = 42


@pytest.fixture
def cluster(tmp_path, request):
    """Three brokers: one leads the topic `jobs`, and another is the share coordinator for its groups."""
    created = LoopbackCluster(tmp_path, has_links=False)
    settings = [*SETTINGS, "share.coordinator.state.topic.num.partitions=1", *getattr(request, "param", ())]
    for node in created.nodes:
        node.settings |= dict(setting.split("=") for setting in settings)
    created.start()
    created.make("first", 1)
    # The first worker in the cluster triggers creation of the share state topic.
    martlet(created.servers, "work", "first", "-g", "first", "--idle", "1s")
    states = created.leader("__share_group_state").number
    others = [node.number for node in created.nodes if node.number != states]
    admin = AdminClient({"bootstrap.servers": created.servers})
    topic = NewTopic("jobs", 1, replica_assignment=[[*others, states]], config={"min.insync.replicas": "2"})
    admin.create_topics([topic])["jobs"].result(timeout=30)
    created.settle()
    yield created
    created.end()


class Worker:
    """A `martlet work` process and the records it has printed."""

    def __init__(self, cluster):
        self.process = subprocess.Popen([str(BINARY), "work", "jobs", "-g", "workers", "--from-beginning", "-b", cluster.servers],
                                        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.records = []
        self.thread = threading.Thread(target=lambda: self.records.extend(int(line) for line in self.process.stdout))
        self.thread.start()

    def end(self):
        self.process.terminate()
        errors = self.process.stderr.read()
        self.thread.join(60)
        assert self.process.wait(60) == 0, errors
        return self.records


def lag(cluster):
    found = martlet(cluster.servers, "group", "describe", "workers", "--sample", "0", "--no-headers", check=False).stdout.split()
    return found[5] if len(found) > 5 else None


@pytest.mark.parametrize("topic", ["__share_group_state", "jobs"])
def test_no_record_is_lost_when_a_broker_dies_under_load(cluster, topic):
    workers = [Worker(cluster) for _ in range(3)]
    producer = Producer({"bootstrap.servers": cluster.servers, "acks": "all", "enable.idempotence": True, "log_level": 0})
    victim = cluster.leader(topic)
    errors = []
    for number in range(3000):
        producer.produce("jobs", str(number), on_delivery=lambda error, _: errors.append(error) if error else None)
        producer.poll(0.001)
        if number == 1000:
            victim.kill()
    assert producer.flush(60) == 0 and not errors, errors[:3]
    until(lambda: lag(cluster) == "0", description="the workers are not done")
    done = [record for worker in workers for record in worker.end()]
    assert sorted(set(done)) == list(range(3000))


@pytest.mark.parametrize("cluster", [NO_TIMEOUTS], indirect=True)
def test_acquired_records_are_redelivered_without_a_timeout_after_a_broker_dies(cluster):
    martlet(cluster.servers, "group", "set", "workers", "share.auto.offset.reset=earliest")
    producer = Producer({"bootstrap.servers": cluster.servers, "acks": "all"})
    for number in range(10):
        producer.produce("jobs", str(number))
    assert producer.flush(60) == 0
    script = SUPPORT / "share_groups.py"
    holder = subprocess.Popen([sys.executable, str(script), cluster.servers, "workers", "jobs"], stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    assert len(holder.stdout.readline().split()) == 10
    worker = Worker(cluster)
    until(lambda: len(martlet(cluster.servers, "group", "members", "workers", "--no-headers").stdout.splitlines()) == 2)
    cluster.leader("jobs").kill()
    until(lambda: lag(cluster) == "0")
    holder.kill()
    holder.wait(30)
    assert sorted(worker.end()) == list(range(10))


def health(cluster):
    return martlet(cluster.servers, "cluster", "health", "-o", "json", check=False).stdout


UNREPLICATED_STATE = ["share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1"]


@pytest.mark.parametrize("cluster", [UNREPLICATED_STATE], indirect=True)
def test_reset_applies_although_the_share_coordinator_is_down_when_a_worker_joins(cluster, request):
    # The pending retry keeps the share partition loaded.
    martlet(cluster.servers, "group", "set", "workers", "martlet.share.retry.delays=1h")
    martlet(cluster.servers, "produce", "jobs", input="0\n")
    martlet(cluster.servers, "work", "jobs", "-g", "workers", "--from-beginning", "-n", "1", "--exec", "false")
    martlet(cluster.servers, "produce", "jobs", input="1\n2\n")
    martlet(cluster.servers, "group", "reset", "workers", "jobs", "--to-offset", "2", "--execute")
    coordinator = cluster.leader("__share_group_state")
    coordinator.kill()
    worker = Worker(cluster)
    request.addfinalizer(worker.process.kill)
    until(lambda: worker.records or "stalled-queue" in health(cluster), 120)
    coordinator.start()
    until(lambda: lag(cluster) == "0")
    assert worker.end() == [2]


@pytest.mark.parametrize("command", ["reset workers --to-earliest", "delete-offsets workers jobs", "delete workers"])
def test_member_that_rejoins_with_its_old_session_starts_over(cluster, request, command):
    martlet(cluster.servers, "group", "set", "workers", "share.auto.offset.reset=earliest")
    martlet(cluster.servers, "produce", "jobs", input="0\n")
    consumer = share_consumer(cluster.servers, "workers", "jobs", share_acknowledgement_mode="implicit")
    request.addfinalizer(consumer.close)
    until(lambda: consumer.poll(0.1))
    consumer.commit_sync()
    consumer.unsubscribe()
    until(lambda: martlet(cluster.servers, "group", *command.split(), "-y", check=False).returncode == 0)
    martlet(cluster.servers, "group", "set", "workers", "share.auto.offset.reset=earliest")
    martlet(cluster.servers, "produce", "jobs", input="1\n")
    consumer.subscribe(["jobs"])
    assert until(lambda: consumer.poll(0.1))[0].value() == b"0"


def state_isr(node):
    admin = AdminClient({"bootstrap.servers": node.address, "log_level": 0})
    return admin.list_topics(timeout=30).topics["__share_group_state"].partitions[0].isrs


def group_log_end(node):
    return martlet(node.address, "offsets", "__consumer_offsets", "--at", "latest").stdout


@pytest.mark.release
@pytest.mark.parametrize("cluster", [["offsets.topic.num.partitions=1"]], indirect=True)
def test_frozen_coordinator_does_not_delete_the_state_that_its_successor_initialized(cluster):
    def work():
        return martlet(cluster.servers, "work", "jobs", "-g", "workers", "--from-beginning", "-n", "1", "--timeout", "2m",
                       timeout=180).stdout

    martlet(cluster.servers, "produce", "jobs", input="0\n")
    work()
    frozen = cluster.leader("__consumer_offsets")
    others = [node for node in cluster.nodes if node is not frozen]
    assignment = "__share_group_state:0=" + ",".join(str(node.number) for node in others)
    martlet(cluster.servers, "cluster", "reassign", "--assign", assignment, "--execute")
    # Below its minimum ISR, the share coordinator makes the group coordinator retry the deletion.
    others[1].kill()
    until(lambda: state_isr(frozen) == [others[0].number])
    before = group_log_end(frozen)
    client = RawClient(frozen.address)
    client.request(DELETE_GROUPS, 0, b"\0\0\0\1\0\7workers")
    until(lambda: group_log_end(frozen) != before)
    pause(frozen.process)
    others[1].start()
    assert work() == "0\n"
    resume_process(frozen.process)
    client.response()
    until(lambda: lag(cluster) == "0")
