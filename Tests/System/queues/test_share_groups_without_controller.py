"""A broker that cannot reach the controller confirms its partition leadership by writing share state."""
import pytest
from admin_listener import admin_port, send_request
from clusters import cluster, live, make_node  # noqa: F401
from command_line import martlet
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import free_port, until
from queues_fixtures import take
from share_groups import SETTINGS, share_consumer

# ruff: noqa: F811
PARTITIONS = 150


@pytest.fixture
def nodes(make_node):
    port = free_port()
    # If a busy machine got the broker fenced, it would stay fenced once the controller is gone.
    common = {"controller_quorum_voters": f"1@127.0.0.1:{port}"}
    controller = make_node(port, process_roles="controller", listeners=f"CONTROLLER://127.0.0.1:{port}", **common)
    broker = make_node(martlet_admin_listener="http://127.0.0.1:0", offsets_topic_num_partitions=1,
                       offsets_topic_replication_factor=1,
                       share_coordinator_state_topic_num_partitions=1, share_coordinator_state_topic_replication_factor=1,
                       share_coordinator_state_topic_min_isr=1, **common, **dict(setting.split("=") for setting in SETTINGS))
    controller.start()
    broker.start()
    until(lambda: live(broker.address))
    return controller, broker


def test_share_fetch_confirms_leadership_for_few_empty_partitions(nodes):
    """One write per empty partition used to keep a slow broker so busy that it never regained its session."""
    controller, broker = nodes
    martlet(broker, "topic", "create", "wide", "-p", str(PARTITIONS))
    martlet(broker, "group", "set", "workers", "share.auto.offset.reset=earliest")
    producer = Producer({"bootstrap.servers": broker.address, "log_level": 0})

    def send(partitions):
        for partition in partitions:
            producer.produce("wide", "job", partition=partition)
        assert producer.flush(120) == 0

    send(range(PARTITIONS))
    worker = share_consumer(broker.address, "workers", "wide", max_poll_records=PARTITIONS)
    assert len(take(worker, PARTITIONS)) == PARTITIONS
    states = Consumer({"bootstrap.servers": broker.address, "group.id": "unused", "log_level": 0})

    def writes():
        return states.get_watermark_offsets(TopicPartition("__share_group_state", 0), 60)[1]

    def fetches():
        lines = send_request(admin_port(broker), "/metrics")[2].decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith('martlet_requests_total{api="ShareFetch"'))

    def fetch_until(condition):
        until(lambda: not worker.poll(0.1) and condition())

    stored = writes()
    controller.kill()
    fetch_until(lambda: writes() > stored + 20)
    first_fetch, first_write = fetches(), writes()
    fetch_until(lambda: fetches() >= first_fetch + 4)
    assert writes() - first_write <= 16 * (fetches() - first_fetch + 2)
    send([PARTITIONS - 1])
    assert take(worker, 1) == ["job"]
    worker.close()
    states.close()
