"""A new queue leader whose followers are all down, so that it cannot learn how much the previous leader has confirmed.

The simulations cannot reach this state: their three brokers would lose the queue's stored state along with its followers.
"""
import pika
import pytest
from clusters import amqp_address, cluster, make_brokers, make_node, start_all, stop  # noqa: F401
from command_line import martlet
from harness import free_port, until
from pika.exceptions import ChannelClosedByBroker
from replication_fixtures import described

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

# Two brokers are enough to store the queue's state.
SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 1, "share.coordinator.state.topic.replication.factor": 4,
    "share.coordinator.state.topic.min.isr": 2}


@pytest.mark.parametrize("kind", ["quorum", "stream"])
def test_a_deletion_with_if_empty_spares_the_last_confirmed_message(make_brokers, kind):  # noqa: F811
    brokers = {broker.number: broker for broker in make_brokers(4, has_dedicated_controller=True, **SETTINGS)}
    for broker in brokers.values():
        broker.amqp_port = free_port()
        broker.settings["martlet.amqp.listeners"] = f"AMQP://127.0.0.1:{broker.amqp_port}"
    first, *_ = start_all(list(brokers.values()))
    with pika.BlockingConnection(amqp_address(first)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        # The first delivery creates the state topic, which needs all four brokers.
        channel.queue_declare("first", durable=True)
        channel.basic_publish("", "first", "")
        assert channel.basic_get("first", auto_ack=True)[0]
        channel.queue_declare("jobs", durable=True, arguments={"x-queue-type": kind})
    martlet(first, "cluster", "health", "--wait", "90s")
    partition = described([first], "queue.jobs")[0]
    successor, stopped = (brokers[number] for number in partition.replicas if number != partition.leader)
    stop(stopped)

    with pika.BlockingConnection(amqp_address(successor)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish("", "jobs", "kept", pika.BasicProperties(delivery_mode=2))
        brokers[partition.leader].kill()
        until(lambda: described([successor], "queue.jobs")[0].leader == successor.number)
        assert channel.queue_declare("jobs", passive=True).method.message_count == 1
        with pytest.raises(ChannelClosedByBroker, match="not empty"):
            channel.queue_delete("jobs", if_empty=True)
