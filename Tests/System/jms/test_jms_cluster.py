"""JMS clients on a three-node cluster, beside AMQP and Kafka clients and while brokers are killed."""
import os
import subprocess
import time

import pika
import pytest
from clusters import SHORT_SESSION, AmqpCluster
from harness import FULL, free_port
from java_programs import java_command
from jms_fixtures import PROGRAMS, manage_scheduler, run_jobs, scheduled, take_all
from openwire_client import logged_in

pytestmark = [pytest.mark.release, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

NUMBERS = int(os.environ.get("MARTLET_JMS_NUMBERS", 100_000 if FULL else 3000))
TEXT = "grün 😀".encode()


@pytest.fixture
def cluster(tmp_path):
    created = AmqpCluster(tmp_path, has_links=False)
    created.urls = [f"tcp://127.0.0.1:{free_port()}" for _ in created.nodes]
    for node, url in zip(created.nodes, created.urls):
        node.settings |= {"martlet.openwire.listeners": url} | SHORT_SESSION
    try:
        created.start()
        yield created
    finally:
        created.close_connections()
        created.end()


def kcat(cluster, *arguments, input=None):
    command = ["kcat", "-b", cluster.servers, *arguments]
    return subprocess.run(command, input=input, capture_output=True, check=True, timeout=120).stdout


def test_jms_amqp_and_kafka_clients_exchange_messages_across_brokers(cluster):
    channel = cluster.channel(cluster.nodes[2])
    for queue in ("from-amqp", "from-kafka"):
        channel.queue_declare(queue, durable=True)
    channel.basic_publish("", "from-amqp", TEXT, pika.BasicProperties(
        content_type="text/plain", correlation_id="order-7", headers={"size": 9}))
    channel.basic_publish("", "from-amqp", b"\0\xff")
    kcat(cluster, "-P", "-t", "queue.from-kafka", "-H", "region=eu", input=TEXT)

    run_jobs(["ClusterJobs"], *cluster.urls)

    _, properties, body = channel.basic_get("to-amqp", auto_ack=True)
    assert (body, properties.content_type, properties.correlation_id) == (TEXT, "text/plain", "order-7")
    assert (properties.headers["size"], properties.delivery_mode) == (9, 2)
    assert kcat(cluster, "-C", "-t", "queue.to-kafka", "-o", "beginning", "-e", "-f", "%s") == TEXT


def test_recurring_messages_have_their_expiration_and_arrival_times_on_every_broker(cluster):
    clients = [logged_in(int(url.rpartition(":")[2])) for url in cluster.urls]
    expiration = int(time.time() + 3600) * 1000
    clients[0].send("ticks", properties={"AMQ_SCHEDULED_PERIOD": 100, "AMQ_SCHEDULED_REPEAT": 1}, expiration=expiration)
    for client in clients:
        client.subscribe("ticks")
        first, second = client.receive(), client.receive()
        assert expiration < first.expiration < second.expiration
        assert 0 < first.broker_times[0] < second.broker_times[0]
        client.unsubscribe()


def test_transacted_listeners_lose_no_number_while_each_broker_is_killed(cluster, tmp_path):
    errors = tmp_path / "mover.log"
    command = java_command(PROGRAMS / "NumberMover.java", NUMBERS, *cluster.urls)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors.open("w"), text=True) as mover:
        def expect(line):
            assert mover.stdout.readline() == line + "\n", errors.read_text()[-4000:]

        try:
            for node in cluster.nodes:
                expect("moving")
                node.kill()
                expect("moved")
                cluster.restart_stopped_nodes()
                print(file=mover.stdin, flush=True)
            expect(f"{NUMBERS} arrived")
        finally:
            mover.kill()


def test_recurring_jobs_neither_end_nor_multiply_while_each_broker_is_killed(cluster):
    def client(index):
        return logged_in(int(cluster.urls[index % 3].rpartition(":")[2]))

    def number(delivery):
        """The first delivery keeps the sender's message ID."""
        return int.from_bytes(delivery.message_id[-16:-8], "big") if b"martlet-job" in delivery.message_id else 0

    started_at = time.monotonic()
    client(0).send("ticks.a", "tick", properties={"AMQ_SCHEDULED_PERIOD": 200, "AMQ_SCHEDULED_REPEAT": -1})
    for index, node in enumerate(cluster.nodes):
        cluster.settle()
        watcher = client(index + 1).subscribe("ticks.*", prefetch=10_000)
        watcher.receive()
        node.kill()
        due_count = (time.monotonic() - started_at) / 0.2
        while number(watcher.receive()) < due_count:
            pass
        watcher.unsubscribe()
        cluster.restart_stopped_nodes()
    assert [scheduled(client(index)) for index in range(3)] == [["tick"]] * 3
    manage_scheduler(client(1), "REMOVEALL")
    assert scheduled(client(2)) == []
    numbers = sorted(map(number, take_all(client(0), "ticks.a")))
    assert len(numbers) > 3 and numbers == list(range(len(numbers)))
