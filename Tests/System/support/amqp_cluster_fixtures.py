"""Fixtures and helpers that test_amqp_cluster.py shares with other tests."""
import contextlib

import pika
from chaos_cluster import LoopbackCluster
from confluent_kafka.admin import AdminClient
from harness import free_port, until
from management import Api
from pika.exceptions import AMQPError


def address(node):
    # Heartbeats are disabled because a test services only one connection at a time.
    return pika.ConnectionParameters("127.0.0.1", node.amqp_port, heartbeat=0, socket_timeout=60, stack_timeout=90)


class AmqpCluster(LoopbackCluster):
    def __init__(self, directory, has_links):
        super().__init__(directory, has_links)
        self.connections = []
        for loop_count, node in enumerate(self.nodes, 1):
            node.amqp_port, node.api = free_port(), Api(free_port())
            node.settings |= {"martlet.amqp.listeners": f"AMQP://127.0.0.1:{node.amqp_port}",
                              "martlet.management.listener": f"http://127.0.0.1:{node.api.port}",
                              "share.coordinator.state.topic.num.partitions": 3, "martlet.threads": loop_count}

    def channel(self, node):
        """Opens a new connection and returns a channel with publisher confirms enabled."""
        self.connections.append(pika.BlockingConnection(address(node)))
        channel = self.connections[-1].channel()
        channel.confirm_delivery()
        return channel

    def declare(self, queue, **arguments):
        """Declares a durable queue and returns all nodes, with the queue's leader first."""
        arguments = {f"x-{key}".replace("_", "-"): value for key, value in arguments.items()}
        self.channel(self.nodes[0]).queue_declare(queue, durable=True, arguments=arguments)
        self.settle()
        admin, topic = AdminClient({"bootstrap.servers": self.servers, "log_level": 0}), f"queue.{queue}"
        partition = until(lambda: admin.list_topics(timeout=60).topics.get(topic)).partitions[0]
        assert len(partition.replicas) == 3
        return sorted(self.nodes, key=lambda node: node.number != partition.leader)

    def restart_stopped_nodes(self):
        for node in self.nodes:
            if not node.running():
                node.start()
        self.settle()

    def close_connections(self):
        while self.connections:
            with contextlib.suppress(AMQPError):
                self.connections.pop().close()


def stop(node):
    node.process.terminate()
    assert node.process.wait(timeout=120) == 0, node.log.read_text()
