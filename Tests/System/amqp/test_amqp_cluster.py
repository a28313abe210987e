"""RabbitMQ clients on a three-node cluster.

Every broker serves every queue, and delivery guarantees hold when nodes fail.
"""
import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import threading
import time
import urllib.parse

import pika
import pytest
from clusters import SHORT_SESSION, AmqpCluster, amqp_address, live, stop
from command_line import martlet
from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import FULL, pause, resume_process, until
from management import request
from pika.exceptions import AMQPError, ChannelClosedByBroker
from queue_clients import KafkaClient
from replication_fixtures import described

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

STORM_SECONDS = float(os.environ.get("MARTLET_STORM_SECONDS", 600 if FULL else 12))
REPLY_TO = "amq.rabbitmq.reply-to"

Delivery = collections.namedtuple("Delivery", "body method properties")


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    created = AmqpCluster(tmp_path_factory.mktemp("amqp"), has_links=False)
    yield created
    created.end()


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.restart_stopped_nodes()
    yield shared_cluster
    shared_cluster.close_connections()


def test_management_api_on_any_broker_covers_the_whole_cluster(cluster):
    leader, first, second = cluster.declare("managed")
    assert second.api.publish("managed", "a") and second.api.publish("managed", "b")
    channel = cluster.channel(first)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("managed", lambda *_: None)
    found = second.api("GET", "queues/%2f/managed")
    assert (found["messages_ready"], found["messages_unacknowledged"], found["leader"]) == (1, 1, f"martlet@{leader.number}")
    assert [node["running"] for node in second.api("GET", "nodes")] == [True] * 3
    assert second.api("GET", "queues?name=managed&columns=messages") == [{"messages": 2}]
    second.api("GET", "health/checks/node-is-quorum-critical")
    [consumer] = found["consumer_details"]
    second.api("DELETE", "connections/" + urllib.parse.quote(consumer["channel_details"]["connection_name"], safe=""), expect=204)
    until(lambda: second.api.length("managed") == (2, 0))
    leader.kill()
    until(lambda: second.api.length("managed") == (2, 0))
    assert [node["name"] for node in second.api("GET", "nodes") if not node["running"]] == [f"martlet@{leader.number}"]
    critical = second.api("GET", "health/checks/node-is-quorum-critical", expect=503)
    assert "managed" in [queue["name"] for queue in critical["queues"]]


def test_a_length_limit_spares_unacked_messages_after_a_leader_change(cluster):
    martlet(cluster.servers, "queue", "create", "spared", "--max-records", "2")
    leader, other, _ = cluster.declare("spared")
    channel = cluster.channel(other)
    channel.basic_publish("", "spared", "held")
    tag = channel.basic_get("spared")[0].delivery_tag
    for body in ("second", "third"):
        channel.basic_publish("", "spared", body)
    stop(leader)
    assert [channel.basic_get("spared", auto_ack=True)[2] for _ in range(2)] == [b"second", b"third"]
    channel.basic_reject(tag)
    assert channel.basic_get("spared", auto_ack=True)[2] == b"held"


def kill(node):
    node.kill()


def numbers(*bounds):
    return [str(number) for number in range(*bounds)]


def publish(channel, key, bodies, exchange="", **properties):
    """Publishes the messages and waits for their confirms. Raises if a message is nacked or unroutable."""
    for body in bodies:
        channel.basic_publish(exchange, key, body, pika.BasicProperties(delivery_mode=2, **properties), mandatory=True)


def close_code(call, *arguments, **options):
    """Returns the reply code if the call makes the broker close the channel, otherwise None."""
    try:
        call(*arguments, **options)
    except ChannelClosedByBroker as error:
        return error.reply_code


class Consumer:
    def __init__(self, channel, queue, prefetch=0, **options):
        self.channel, self.got, self.is_cancelled = channel, [], False
        channel.basic_qos(prefetch_count=prefetch)
        channel.add_on_cancel_callback(lambda _: setattr(self, "is_cancelled", True))
        channel.basic_consume(queue, self._on_message, **options)

    def _on_message(self, _, method, properties, body):
        self.got.append(Delivery(body.decode(), method, properties))

    def wait(self, condition):
        until(lambda: self.channel.connection.process_data_events(0.01) or condition())

    def bodies(self, count):
        """Waits for at least `count` deliveries and returns all bodies received so far."""
        self.wait(lambda: len(self.got) >= count or self.is_cancelled)
        assert not self.is_cancelled
        return [delivery.body for delivery in self.got]

    def acknowledge(self):
        self.channel.basic_ack(self.got[-1].method.delivery_tag, multiple=True)


def test_every_broker_serves_every_queue(cluster):
    cluster.declare("everywhere")
    channels = [cluster.channel(node) for node in cluster.nodes]
    for writer, reader in itertools.product(channels, repeat=2):
        publish(writer, "everywhere", numbers(4))
        assert reader.queue_declare("everywhere", durable=True).method.message_count == 4
        method, _, body = reader.basic_get("everywhere", auto_ack=True)
        assert (body, method.message_count, method.redelivered) == (b"0", 3, False)
        consumer = Consumer(reader.connection.channel(), "everywhere")
        assert consumer.bodies(3) == numbers(1, 4)
        assert writer.queue_declare("everywhere", passive=True).method.consumer_count == 1
        consumer.acknowledge()
        consumer.channel.close()
        until(lambda: writer.queue_declare("everywhere", passive=True).method.consumer_count == 0)

    publish(channels[0], "everywhere", numbers(2))
    consumer = Consumer(cluster.channel(cluster.nodes[0]), "everywhere", prefetch=1)
    assert consumer.bodies(1) == ["0"]
    assert channels[1].queue_purge("everywhere").method.message_count == 1
    channels[2].queue_delete("everywhere")
    consumer.wait(lambda: consumer.is_cancelled)
    assert [close_code(channel.queue_declare, "everywhere", passive=True) for channel in channels] == [404] * 3


def test_binding_applies_on_all_brokers_as_soon_as_bind_ok_arrives(cluster):
    channels = [cluster.channel(node) for node in cluster.nodes]
    channels[0].exchange_declare("routes", "topic", durable=True)
    channels[1].queue_declare("routed", durable=True)
    for iteration, (binder, writer) in enumerate(list(itertools.permutations(channels, 2)) * 2):
        binder.queue_bind("routed", "routes", f"{iteration}.*")
        publish(writer, f"{iteration}.bound", [str(iteration)], "routes")
        binder.queue_unbind("routed", "routes", f"{iteration}.*")
        with pytest.raises(pika.exceptions.UnroutableError):
            publish(writer, f"{iteration}.unbound", ["astray"], "routes")
    assert Consumer(channels[2], "routed").bodies(12) == numbers(12)


def test_bindings_and_unacked_messages_survive_killing_all_nodes(cluster):
    _, near, _ = cluster.declare("lasting")
    writer = cluster.channel(near)
    writer.exchange_declare("lasting", "direct", durable=True)
    writer.queue_bind("lasting", "lasting", "key")
    publish(writer, "key", numbers(4), "lasting")
    worker = Consumer(writer.connection.channel(), "lasting", prefetch=2)
    worker.channel.tx_select()
    assert worker.bodies(2) == numbers(2)
    worker.acknowledge()
    worker.channel.tx_commit()
    for node in cluster.nodes:
        node.kill()
    cluster.restart_stopped_nodes()
    for number, node in enumerate(cluster.nodes, 4):
        publish(cluster.channel(node), "key", [str(number)], "lasting")
    assert Consumer(cluster.channel(near), "lasting").bodies(5) == numbers(2, 7)


@pytest.mark.parametrize("name", ["", "mine"])
def test_exclusive_queue_accepts_publishes_from_any_broker_but_only_its_owner_consumes(cluster, name):
    home, *others = cluster.nodes
    owner = cluster.channel(home)
    queue = owner.queue_declare(name, exclusive=True).method.queue
    consumer = Consumer(owner, queue, auto_ack=True)
    for node in others:
        publish(cluster.channel(node), queue, [str(node.number)])
        assert close_code(cluster.channel(node).queue_declare, queue, passive=True) == 405
        assert close_code(cluster.channel(node).basic_get, queue) == 405
    assert consumer.bodies(2) == ["2", "3"]
    owner.connection.close()
    for node in others:
        until(lambda: close_code(cluster.channel(node).queue_declare, queue, passive=True) == 404)


def test_direct_reply_to_works_across_brokers(cluster):
    cluster.declare("questions")
    server = Consumer(cluster.channel(cluster.nodes[0]), "questions", auto_ack=True)
    for node_number, node in enumerate(cluster.nodes, 1):
        client = Consumer(cluster.channel(node), REPLY_TO, auto_ack=True)
        publish(client.channel, "questions", ["which?"], reply_to=REPLY_TO)
        server.bodies(node_number)
        server.channel.basic_publish("", server.got[-1].properties.reply_to, f"answer {node_number}")
        assert client.bodies(1) == [f"answer {node_number}"]


def test_a_fanout_reaches_the_temporary_queues_of_all_brokers(cluster):
    channels = [cluster.channel(node) for node in cluster.nodes]
    channels[0].exchange_declare("news", "fanout")
    consumers = []
    for channel, node in zip(channels, cluster.nodes):
        for name, kind in [("", "exclusive"), (f"news-{node.number}", "auto_delete")]:
            queue = channel.queue_declare(name, **{kind: True}).method.queue
            channel.queue_bind(queue, "news")
            consumers.append(Consumer(channel, queue, auto_ack=True))
    for number, channel in enumerate(channels):
        publish(channel, "", [str(number)], "news")
    assert [consumer.bodies(3) for consumer in consumers] == [numbers(3)] * 6


@pytest.mark.parametrize("end", [kill, stop])
def test_unacked_messages_stay_with_their_consumer_after_leader_failover(cluster, end):
    queue = f"held-{end.__name__}"
    leader, near, far = cluster.declare(queue)
    writer = cluster.channel(far)
    publish(writer, queue, numbers(10))
    holder = Consumer(cluster.channel(near), queue, prefetch=5)
    assert holder.bodies(5) == numbers(5)

    end(leader)
    publish(writer, queue, numbers(10, 15))
    # Delivery is oldest first, so the unacked messages would arrive first if the new leader had requeued them.
    other = Consumer(cluster.channel(far), queue)
    assert other.bodies(10) == numbers(5, 15)
    other.acknowledge()
    other.channel.close()

    holder.acknowledge()
    publish(writer, queue, ["15"])
    assert holder.bodies(6) == [*numbers(5), "15"]
    holder.channel.close()
    last = Consumer(cluster.channel(far), queue)
    assert last.bodies(1) == ["15"] and last.got[0].method.redelivered


def test_broker_failure_requeues_unacked_messages_and_deletes_exclusive_queues(cluster):
    _, victim, survivor = cluster.declare("orphans")
    channel = cluster.channel(victim)
    private = [channel.queue_declare(name, exclusive=True).method.queue for name in ("", "private")]
    publish(channel, "orphans", numbers(6))
    assert Consumer(channel, "orphans", prefetch=3).bodies(3) == numbers(3)
    successor_consumer = Consumer(cluster.channel(survivor), "orphans")
    assert successor_consumer.bodies(3) == numbers(3, 6)

    victim.kill()
    assert successor_consumer.bodies(6) == numbers(3, 6) + numbers(3)
    assert [delivery.method.redelivered for delivery in successor_consumer.got] == [False] * 3 + [True] * 3
    for queue in private:
        until(lambda: close_code(cluster.channel(survivor).queue_declare, queue, passive=True) == 404)
    successor_consumer.channel.queue_declare("private", exclusive=True)


def test_new_leader_expires_messages_without_consumers(cluster):
    cluster.declare("expired")
    leader, near, _ = cluster.declare("waiting", message_ttl=2000, dead_letter_exchange="", dead_letter_routing_key="expired")
    channel = cluster.channel(near)
    publish(channel, "waiting", numbers(5))
    leader.kill()
    # A message may be dead-lettered twice.
    dead_letters = Consumer(channel, "expired", auto_ack=True)
    dead_letters.wait(lambda: {dead_letter.body for dead_letter in dead_letters.got} == set(numbers(5)))
    for dead_letter in dead_letters.got:
        (death,) = dead_letter.properties.headers["x-death"]
        assert (death["queue"], death["reason"], death["count"]) == ("waiting", "expired", 1)
    until(lambda: channel.queue_declare("waiting", passive=True).method.message_count == 0)


def test_stream_consumer_resumes_after_leader_failover(cluster):
    leader, near, far = cluster.declare("events", queue_type="stream")
    writer = cluster.channel(far)
    publish(writer, "events", numbers(8))
    reader = Consumer(cluster.channel(near), "events", prefetch=5, arguments={"x-stream-offset": "first"})
    assert reader.bodies(5) == numbers(5)
    leader.kill()
    publish(writer, "events", numbers(8, 15))
    for count in (10, 15):
        reader.acknowledge()
        assert reader.bodies(count) == numbers(count)
    assert [delivery.properties.headers["x-stream-offset"] for delivery in reader.got] == list(range(15))


def test_paused_leader_does_not_redeliver_messages_its_successor_delivered(cluster):
    leader, other, _ = cluster.declare("overslept")
    channel = cluster.channel(other)
    publish(channel, "overslept", numbers(3))
    sleeper = Consumer(cluster.channel(leader), "overslept", prefetch=1)
    assert sleeper.bodies(1) == ["0"]
    pause(leader.process)
    try:
        successor = Consumer(cluster.channel(other), "overslept")
        assert successor.bodies(3) == numbers(3)
        successor.acknowledge()
        successor.channel.close()
        # The old leader's first heartbeat unfences it, possibly before it receives the metadata that names the new
        # leader.
        sleeper.acknowledge()
    finally:
        resume_process(leader.process)
    cluster.settle()
    publish(channel, "overslept", ["end"])
    assert sleeper.bodies(2) == ["0", "end"]


class ChaosWorkload:
    """Publishers and workers that reconnect after any failure and record what they observe.

    No body is published twice.
    """

    QUEUES = {"storm-classic": {}, "storm-quorum": {"queue_type": "quorum", "delivery_limit": -1}}
    WINDOW, PREFETCH = 50, 10

    def __init__(self, cluster):
        self.cluster = cluster
        self.clock = itertools.count()
        self.is_publishing = self.is_working = True
        self.confirmed = set()
        self.committed = {}  # body -> time of the first commit-ok that covered its ack
        self.deliveries = []  # (body, redelivered, a time before the broker sent it, a time after it arrived)
        self.without_credit = []
        self.progress = collections.Counter()  # by client
        self.errors = collections.Counter()
        self.publishers, self.workers = [], []
        for queue, arguments in self.QUEUES.items():
            cluster.declare(queue, **arguments)
        cluster.close_connections()
        for node in cluster.nodes:
            self._spawn(self.publishers, f"publisher {node.number}", self._publish, node)
            for queue in self.QUEUES:
                self._spawn(self.workers, f"worker {node.number} of {queue}", self._work, node, queue)

    def _spawn(self, threads, name, target, *arguments):
        threads.append(threading.Thread(target=target, name=name, args=(name, *arguments), daemon=True))
        threads[-1].start()

    def _publish(self, name, node):
        while self.is_publishing:
            self._publish_on_one_connection(name, node)
            time.sleep(0.1)

    def _publish_on_one_connection(self, name, node):
        unanswered, tags = {}, itertools.count(1)

        def on_confirm(frame):
            response = frame.method
            for tag in (
                [tag for tag in unanswered if tag <= response.delivery_tag] if response.multiple else [response.delivery_tag]
            ):
                body = unanswered.pop(tag)
                if isinstance(response, pika.spec.Basic.Ack):
                    self.confirmed.add(body)
                    self.progress[name] += 1
                else:
                    self.errors["nack"] += 1

        def send(channel):
            if not channel.is_open:
                return
            if not self.is_publishing and not unanswered:
                return connection.close()
            for queue in list(self.QUEUES) * 2:
                if self.is_publishing and len(unanswered) < self.WINDOW:
                    body = unanswered[next(tags)] = f"{queue} {next(self.clock)}"
                    channel.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
            connection.ioloop.call_later(0.05, lambda: send(channel))

        def opened(channel):
            channel.add_on_close_callback(lambda *_: connection.is_open and connection.close())
            channel.confirm_delivery(on_confirm, lambda _: send(channel))

        def ended(*_):
            connection.ioloop.stop()

        connection = pika.SelectConnection(amqp_address(node), lambda _: connection.channel(on_open_callback=opened), ended, ended)
        connection.ioloop.start()
        connection.ioloop.close()

    def _work(self, name, node, queue):
        while self.is_working:
            try:
                with pika.BlockingConnection(amqp_address(node)) as connection:
                    self._work_on(connection.channel(), name, queue)
            except (AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException) as error:
                self.errors[getattr(error, "reply_text", type(error).__name__)] += 1
                time.sleep(0.1)

    def _work_on(self, channel, name, queue):
        # Record when each unit of prefetch credit was granted. The delivery that uses it was sent after that time, no
        # matter how long it sat in a socket buffer.
        started, held = next(self.clock), []
        credit = collections.deque([started] * self.PREFETCH)

        def on_message(_, method, __, body):
            if not credit:
                self.without_credit.append(body.decode())
            self.deliveries.append((body.decode(), method.redelivered, credit.popleft() if credit else started, next(self.clock)))
            held.append((method.delivery_tag, body.decode()))

        channel.tx_select()
        channel.basic_qos(prefetch_count=self.PREFETCH)
        channel.basic_consume(queue, on_message)
        while self.is_working and channel.consumer_tags:
            channel.connection.process_data_events(0.1)
            if held:
                credit.extend([next(self.clock)] * len(held))
                channel.basic_ack(held[-1][0], multiple=True)
                channel.tx_commit()
                for _, body in held:
                    self.committed.setdefault(body, next(self.clock))
                self.progress[name] += 1
                held.clear()

    def wait_for_progress(self):
        """Waits until every client has made progress."""
        before = self.progress.copy()
        for client in self.publishers + self.workers:
            until(
                lambda: self.progress[client.name] > before[client.name] or not client.is_alive(),
                description=f"{client.name} goes on",
            )
            assert client.is_alive(), client.name

    def lost(self):
        return self.confirmed - {body for body, *_ in self.deliveries[:]}

    def finish(self):
        self.is_publishing = False
        until(lambda: not any(thread.is_alive() for thread in self.publishers), description="each publish is answered")
        with contextlib.suppress(TimeoutError):
            until(lambda: not self.lost())
        self.is_working = False
        until(lambda: not any(thread.is_alive() for thread in self.workers), description="each commit is answered")
        # Drain the remaining messages, including any that are only redelivered now.
        channel = self.cluster.channel(self.cluster.nodes[0])
        for queue in self.QUEUES:
            before = next(self.clock)
            publish(channel, queue, ["end"])
            rest = Consumer(channel, queue, auto_ack=True)
            rest.wait(lambda: any(delivery.body == "end" for delivery in rest.got))
            self.deliveries += [
                (body, method.redelivered, before, next(self.clock)) for body, method, _ in rest.got if body != "end"]

    def violations(self):
        found = {"confirmed and lost": sorted(self.lost()), "came after its commit": [], "came again without the mark": [],
                 "came beyond the prefetch": self.without_credit}
        first_received_at, unmarked = {}, set()
        for body, redelivered, sent_after, received_at in sorted(self.deliveries, key=lambda delivery: delivery[3]):
            if self.committed.get(body, received_at) < sent_after:
                found["came after its commit"].append(body)
            if not redelivered:
                if body in unmarked or first_received_at.get(body, received_at) < sent_after:
                    found["came again without the mark"].append(body)
                unmarked.add(body)
            first_received_at.setdefault(body, received_at)
        return {rule: (len(bodies), bodies[:10]) for rule, bodies in found.items() if bodies}


@pytest.mark.release
def test_random_faults_cause_no_message_loss_or_unflagged_redelivery(tmp_path):
    seed = int(os.environ.get("MARTLET_SEED", random.randrange(1 << 32)))
    print(f"MARTLET_SEED={seed}")
    rng, cluster, chaos = random.Random(seed), AmqpCluster(tmp_path, has_links=True), None
    for node in cluster.nodes:
        node.settings |= SHORT_SESSION
    fault_factories = {
        "kill": (kill, lambda node: node.start()), "stop": (stop, lambda node: node.start()), "cut": (cluster.cut, cluster.heal),
        "pause": (lambda node: pause(node.process), lambda node: resume_process(node.process))}
    try:
        cluster.start()
        chaos = ChaosWorkload(cluster)
        chaos.wait_for_progress()
        deadline, pending_faults = time.monotonic() + STORM_SECONDS, []
        while time.monotonic() < deadline:
            pending_faults = pending_faults or [*rng.sample(list(fault_factories), len(fault_factories)), "kill"]
            # The fault may be shorter or longer than the broker session timeout.
            fault, node, seconds = pending_faults.pop(), rng.choice(cluster.nodes), rng.uniform(0.2, 6 if STORM_SECONDS > 60 else 4)
            print(f"{time.strftime('%T', time.gmtime())} at {next(chaos.clock)}: {fault} of node {node.number}, {seconds:.1f} s")
            begin, end = fault_factories[fault]
            begin(node)
            time.sleep(seconds)
            end(node)
            cluster.settle()
            chaos.wait_for_progress()
        chaos.finish()
        print(f"{len(chaos.confirmed)} confirmed, {len(chaos.deliveries)} deliveries; {dict(chaos.errors)}")
        assert not (faults := chaos.violations()), str(faults)
    finally:
        if chaos:
            chaos.is_publishing = chaos.is_working = False
        cluster.end()


@pytest.mark.parametrize("way, kind", [
    ("declare", "exchanges"), ("bind", "bindings"), ("import", "exchanges"), ("unbind", "bindings"), ("delete", "exchanges"),
    ("http-delete", "exchanges")])
def test_a_repeated_definition_waits_for_every_broker_too(cluster, way, kind):
    name = f"repeated-{way}"
    leader, other, lagging = cluster.declare(f"bound-{way}")

    def define(channel):
        if way == "declare":
            channel.exchange_declare(name)
        elif way == "bind":
            channel.queue_bind(f"bound-{way}", "amq.direct", name)
        elif way == "unbind":
            channel.queue_unbind(f"bound-{way}", "amq.direct", name)
        elif way == "http-delete":
            request(other.api.port, "DELETE", f"exchanges/%2f/{name}")
        elif way == "delete":
            channel.exchange_delete(name)
        else:
            request(other.api.port, "POST", "definitions", {"exchanges": [{"name": name, "vhost": "/", "type": "direct"}]})

    first, second, probe = (cluster.channel(node) for node in (leader, other, other))
    is_removal = way in ("unbind", "delete", "http-delete")
    if is_removal:
        first.exchange_declare(name)
        first.queue_bind(f"bound-{way}", "amq.direct", name)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pause(lagging.process)
        try:
            calls = [pool.submit(define, first)]
            until(lambda: (name in str(other.api("GET", kind))) != is_removal)
            calls.append(pool.submit(define, second))
            for _ in range(50):
                probe.basic_qos()
            assert calls[0].done() or not calls[1].done()
        finally:
            resume_process(lagging.process)
        for call in calls:
            call.result(60)


def test_a_policy_removal_waits_for_a_lagging_broker(cluster):
    """That broker would stamp new messages with the policy's TTL."""
    nodes = cluster.declare("unlimited")
    lagging = next(node for node in nodes if not node.is_quorum_leader())
    other = next(node for node in nodes if node is not lagging)
    other.api("PUT", "policies/%2f/ttl", {"pattern": "^unlimited$", "definition": {"message-ttl": 1}}, expect=201)
    channel = cluster.channel(other)
    channel.queue_declare("clock", exclusive=True, arguments={"x-message-ttl": 2000})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pause(lagging.process)
        try:
            removal = pool.submit(request, other.api.port, "DELETE", "policies/%2f/ttl")
            until(lambda: other.api("GET", "policies") == [])
            # Other removals stop waiting after one second, well before this message expires.
            channel.basic_publish("", "clock", "tick")
            until(lambda: channel.queue_declare("clock", passive=True).method.message_count == 0)
            assert not removal.done() or lagging.number not in live(other.address)
        finally:
            resume_process(lagging.process)
        removal.result(60)


def test_a_standby_share_consumer_waits_for_the_active_consumer_after_a_leader_move(tmp_path, request):
    cluster = AmqpCluster(tmp_path, has_links=True)
    request.addfinalizer(cluster.end)
    request.addfinalizer(cluster.close_connections)
    cluster.restart_stopped_nodes()
    home, old, new = cluster.nodes

    def assign(topic, *nodes):
        numbers = [node.number for node in nodes]
        moves = [f"--assign={topic}:{index}={numbers[0]},{numbers[1]}" for index in range(len(described([old], topic)))]
        martlet(old, "cluster", "reassign", *moves, "--execute")
        until(lambda: all(partition.replicas == numbers for partition in described([old], topic).values()))

    def elect(node):
        admin = AdminClient({"bootstrap.servers": old.address, "log_level": 0})
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("queue.ordered", 0)]).result(60)
        until(lambda: described([node], "queue.ordered")[0].leader == node.number)

    martlet(old, "queue", "create", "ordered", "--single-active")
    assign("queue.ordered", old, new)
    elect(old)
    active, held = cluster.channel(home), []
    active.basic_qos(prefetch_count=2)
    active.basic_consume("ordered", lambda *delivery: held.append(delivery))
    for number in range(10):
        active.basic_publish("", "ordered", str(number))
    until(lambda: active.connection.process_data_events(0.05) or len(held) == 2)
    standby = KafkaClient(old, "ordered")

    def is_standby_counted():
        assert standby.receive("ACCEPT") == []
        return active.queue_declare("ordered", passive=True).method.consumer_count == 2

    until(is_standby_counted)
    # The share group must not depend on the broker that is cut off.
    for topic in ("__consumer_offsets", "__share_group_state"):
        assign(topic, old, home)
    cluster.links[new.number - 1]["broker"].cut()
    reattach_deadline = time.monotonic() + 5  # Then the new leader stops waiting for the active consumer's broker.
    assign("queue.ordered", new, old)
    elect(new)
    for _ in range(25):
        assert standby.receive("ACCEPT") == [] or time.monotonic() > reattach_deadline
    cluster.heal(new)
    standby.close()
