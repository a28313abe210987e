"""AMQP features built on the log and cluster metadata.

Covers restarts, Kafka clients on the same queue, users, permissions, policies and TLS.
"""
import collections
import json
import ssl
import subprocess

import pika
import pytest
import recorded
from amqp_fixtures import amqp, channel, connect, consume, count, declare, drain, make_amqp, publish, pump  # noqa: F401
from command_line import martlet
from harness import free_port, until
from kafka_log_dirs_fixtures import SETTINGS
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, ConnectionClosedByBroker, ProbableAuthenticationError
from queues_fixtures import counts, kcat, take
from share_groups import share_consumer
from tls_fixtures import certificates  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


def restart(broker):
    broker.log.unlink()
    broker.start()
    until(lambda: " started " in broker.log.read_text())
    return connect(broker).channel()


def get_message(channel, queue):
    return until(lambda: (got := channel.basic_get(queue, auto_ack=True))[0] and got)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_definitions_and_confirmed_messages_survive_restart_but_acked_messages_do_not(amqp, channel, end):
    channel.exchange_declare("orders", "topic", durable=True)
    for queue in ["a.b", "a_b", "no topic/has this name é"]:
        channel.queue_bind(declare(channel, queue, max_priority=3), "orders", "#")
    channel.queue_bind(channel.queue_declare("own", exclusive=True).method.queue, "orders", "#")
    channel.confirm_delivery()
    for body, priority in [("done", 3), ("low", 0), ("held", 2), ("high", 1)]:
        channel.basic_publish("orders", "new", body, pika.BasicProperties(priority=priority))
    other = channel.connection.channel()
    other.basic_ack(other.basic_get("a.b")[0].delivery_tag)
    other.close()
    assert channel.basic_get("a.b")[2] == b"held"
    getattr(amqp, end)()

    channel = restart(amqp)
    method, _, body = get_message(channel, "a.b")
    assert (body, method.redelivered, method.exchange, method.routing_key) == (b"held", True, "orders", "new")
    channel.queue_declare("own", exclusive=True)
    channel.basic_publish("orders", "later", "last")
    assert drain(channel, "a.b") == ["high", "low", "last"] and drain(channel, "own") == []
    assert count(channel, "a_b") == count(channel, "no topic/has this name é") == 5


def test_definitions_are_stored_in_a_metadata_log_written_by_apache_kafka(make_broker_on, tmp_path):
    port = free_port()
    broker = make_broker_on(recorded.unpack("data-clean", tmp_path), *SETTINGS, f"martlet.amqp.listeners=AMQP://127.0.0.1:{port}")
    until(lambda: " started " in broker.log.read_text())
    broker.amqp_port = port
    channel = connect(broker).channel()
    # Enough definitions to trigger a metadata snapshot.
    for number in range(20):
        channel.queue_bind(declare(channel, f"q{number}"), "amq.direct", "k")
    until(lambda: "wrote a metadata snapshot" in broker.log.read_text())
    broker.stop()
    channel = restart(broker)
    channel.basic_publish("amq.direct", "k", "kept")
    assert drain(channel, "q0") == drain(channel, "q19") == ["kept"]


def test_expired_messages_are_dead_lettered_after_restart_without_clients(amqp, channel):
    declare(channel, "dead")
    channel.confirm_delivery()
    publish(channel, declare(channel, "wait", dead_letter_exchange="", dead_letter_routing_key="dead"), "late", expiration="1500")
    amqp.kill()
    amqp.start()
    until(lambda: martlet(amqp, "consume", "queue.dead", "--offset", "start", "-e", check=False).stdout.startswith("late\n"))


def test_kafka_producers_consumers_and_share_consumers_use_the_same_queue(amqp, channel):
    channel.confirm_delivery()
    publish(channel, declare(channel, "jobs"), "first", "second")
    assert martlet(amqp, "consume", "queue.jobs", "--offset", "start", "-e", "-f", "%k %s\\n").stdout == "jobs first\njobs second\n"
    assert channel.basic_get("jobs")[2] == b"first" and counts(amqp)[:2] == (1, 1)
    worker = share_consumer(amqp.address, "queue.jobs", "queue.jobs")
    assert take(worker, 1) == ["second"]
    worker.close()
    kcat(amqp, "queue.jobs", "expired\n", "-H", "martlet-ttl=0")
    kcat(amqp, "queue.jobs", "committed\n", "-z", "gzip", "-H", "from=kafka", "-X", "transactional.id=t")
    method, properties, body = get_message(channel, "jobs")
    assert (body, method.exchange, method.routing_key) == (b"committed", "", "jobs")
    assert (properties.headers, properties.delivery_mode) == ({"from": "kafka"}, 2)

    martlet(amqp, "queue", "create", "made")
    martlet(amqp, "queue", "publish", "made", input="line\n")
    assert channel.queue_declare("made", durable=True).method.message_count == 1
    got = consume(channel, "made", auto_ack=True)
    assert pump(channel.connection, lambda: got)[0][1] == "line"
    martlet(amqp, "queue", "delete", "made", "-y")
    pump(channel.connection, lambda: not channel.consumer_tags)
    martlet(amqp, "topic", "create", "queue.plain")
    with pytest.raises(ChannelClosedByBroker, match="needs the topic queue.plain, which already exists for another purpose"):
        declare(channel, "plain")


def test_acked_messages_are_deleted_from_the_log(amqp, channel):
    publish(channel, declare(channel, "jobs"), *"abc")
    martlet(amqp, "topic", "set", "queue.jobs", "martlet.queue.keep.ms=0")
    assert channel.basic_get("jobs", auto_ack=True)[2] == b"a"
    until(lambda: martlet(amqp, "consume", "queue.jobs", "--offset", "start", "-e").stdout == "b\nc\n")


def test_stream_retains_messages_and_is_readable_from_any_offset(channel):
    channel.queue_declare("s", durable=True, arguments={"x-queue-type": "stream"})
    channel.confirm_delivery()
    for number in range(5):
        publish(channel, "s", str(number), headers={"x-stream-filter-value": "odd" if number % 2 else "even"})
    channel.basic_qos(prefetch_count=10)
    wanted = [({"x-stream-offset": "first"}, "012345"), ({"x-stream-offset": 3}, "345"), ({"x-stream-offset": "last"}, "45"),
              ({}, "5"), ({"x-stream-offset": "1h", "x-stream-filter": "odd"}, "135")]
    got = [consume(channel, "s", arguments=arguments) for arguments, _ in wanted]
    publish(channel, "s", "5", headers={"x-stream-filter-value": "odd"})
    pump(channel.connection, lambda: all(each and each[-1][1] == "5" for each in got))
    assert ["".join(body for _, body in each) for each in got] == [bodies for _, bodies in wanted]


def test_consistent_hash_exchange_keeps_keys_stable_and_respects_weights(channel):
    channel.exchange_declare("x", "x-consistent-hash")

    def queue_by_key():
        for key in range(600):
            channel.basic_publish("x", str(key), str(key))
        return {key: queue for queue in "abc" for key in drain(channel, declare(channel, queue, temporary=True))}
    for queue, weight in ["a1", "b3"]:
        channel.queue_bind(declare(channel, queue, temporary=True), "x", weight)
    before = queue_by_key()
    assert len(before) == 600 and 110 < collections.Counter(before.values())["a"] < 190
    channel.queue_bind("c", "x", "1")
    assert {queue for key, queue in queue_by_key().items() if before[key] != queue} == {"c"}
    with pytest.raises(ChannelClosedByBroker, match="must be an integer"):
        channel.queue_bind("a", "x", "many")


def test_consumer_timeout_closes_the_channel(make_amqp):
    connection = connect(make_amqp("martlet.amqp.consumer.timeout.ms=200"))
    channel = connection.channel()
    publish(channel, declare(channel, "q"), "job")
    assert channel.basic_get("q")[2] == b"job"
    with pytest.raises(ChannelClosedByBroker, match="delivery acknowledgement on channel 1 timed out"):
        until(lambda: channel.basic_qos())
    assert get_message(connection.channel(), "q")[0].redelivered


def test_disk_alarm_blocks_only_publishers(make_amqp):
    amqp = make_amqp(f"martlet.disk.reserve.bytes={1 << 60}")
    sender, channel, reasons = connect(amqp), connect(amqp).channel(), []
    sender.add_on_connection_blocked_callback(lambda _, frame: reasons.append(frame.method.reason))
    own = sender.channel()
    declare(channel, "q")
    pump(sender, lambda: publish(own, "q", "waits") or reasons)
    assert reasons == ["low on disk"] and count(channel, "q") == 0
    channel.queue_delete("q")
    declare(own, "goes on")


def test_large_fanout_message_reaches_every_queue_when_not_all_batches_fit_in_memory(amqp, channel):
    for number in range(12):
        channel.queue_bind(declare(channel, f"q{number}"), "amq.fanout")
    channel.confirm_delivery()
    channel.basic_publish("amq.fanout", "", bytes(8 << 20))
    assert [count(channel, f"q{number}") for number in range(12)] == [1] * 12


def test_permissions_are_enforced_per_virtual_host(amqp, channel):
    password = martlet(amqp, "user", "create", "alice").stdout.strip()

    def alice(host="shop", secret=password):
        return connect(amqp, credentials=pika.PlainCredentials("alice", secret), virtual_host=host)
    assert "martlet amqp vhost add" in martlet(amqp, "amqp", "rights", "set", "-p", "shop", "alice", "", "", "", check=False).stderr
    martlet(amqp, "amqp", "vhost", "add", "shop")
    assert "not a valid regular expression" in martlet(amqp, "amqp", "rights", "set", "alice", "(", "", "", check=False).stderr
    martlet(amqp, "amqp", "rights", "set", "-p", "shop", "alice", "^(?!secret)", "amq.default", "^mine")
    with pytest.raises(ProbableAuthenticationError):
        alice(secret="wrong")
    with pytest.raises(AMQPConnectionError, match="access to vhost '/' refused for user 'alice'"):
        alice("/")
    connection = alice()
    own = connection.channel()
    declare(channel, "mine")
    publish(own, declare(own, "mine"), "hers", user_id="alice")
    assert count(own, "mine") == 1 and count(channel, "mine") == 0
    for act, text in [(lambda c: declare(c, "secret"), "configure access to queue 'secret' in vhost 'shop'"),
                      (lambda c: c.basic_get(declare(c, "other")), "read access to queue 'other'"),
                      (lambda c: c.basic_publish("amq.topic", "", "") or c.basic_qos(), "write access to exchange 'amq.topic'")]:
        with pytest.raises(ChannelClosedByBroker, match=text):
            act(connection.channel())
    assert "^(?!secret)" in martlet(amqp, "amqp", "rights", "list").stdout
    publish(own, "mine", "allowed")
    own.basic_qos()
    martlet(amqp, "amqp", "rights", "set", "-p", "shop", "alice", "", "", "")
    with pytest.raises(ChannelClosedByBroker, match="write access to exchange 'amq.default'"):
        publish(own, "mine", "revoked")
        own.basic_qos()
    connection = alice()
    martlet(amqp, "amqp", "vhost", "delete", "shop", "-y")
    with pytest.raises(ConnectionClosedByBroker, match="CONNECTION_FORCED"):
        pump(connection, lambda: False)
    assert [queue["topic"] for queue in json.loads(martlet(amqp, "queue", "list", "-o", "json").stdout)] == ["queue.mine"]


def test_policy_applies_to_existing_queues_and_is_exported_with_them(amqp, channel):
    channel.exchange_declare("dead", "fanout", durable=True)
    channel.queue_bind(declare(channel, "letters"), "dead", "k", {"n": 1.5})
    channel.queue_bind(declare(channel, temporary=True), "dead")
    publish(channel, declare(channel, "jobs", max_length=3), *"abc")
    output = martlet(amqp, "amqp", "policy", "set", "p", "", '{"max-lenght": 1}', check=False).stderr
    assert "unsupported policy key 'max-lenght'" in output
    martlet(amqp, "amqp", "policy", "set", "high", "^jo", '{"max-length": 1, "dead-letter-exchange": "dead"}', "--priority", "2")
    martlet(amqp, "amqp", "policy", "set", "low", "bs$", '{"max-length": 0}')
    until(lambda: count(channel, "letters") == 2)
    assert drain(channel, "letters") == ["a", "b"] and count(channel, "jobs") == 1
    saved = json.loads(martlet(amqp, "amqp", "export").stdout)
    assert {name: len(found) for name, found in saved.items() if found and isinstance(found, list)} == {
        "vhosts": 1, "policies": 2, "exchanges": 1, "queues": 2, "bindings": 1}
    assert saved["queues"][0] == {
        "name": "jobs", "vhost": "/", "durable": False, "auto_delete": False,
        "arguments": {"x-max-length": 3, "x-queue-type": "classic"}}
    assert saved["bindings"][0]["destination"] == "letters" and saved["policies"][0]["definition"]["max-length"] == 1
    martlet(amqp, "amqp", "policy", "delete", "high")
    until(lambda: count(channel, "jobs") == 0)


def test_tls_client_certificate_authenticates_with_sasl_external(make_broker, certificates):
    port = free_port()
    broker = make_broker(f"martlet.amqp.listeners=AMQPS://localhost:{port}", f"ssl.keystore.location={certificates}/broker.pem",
                         f"ssl.truststore.location={certificates}/ca.pem", "listener.name.amqps.ssl.client.auth=requested")
    subject = ["openssl", "x509", "-in", f"{certificates}/client.crt", "-noout", "-subject", "-nameopt", "RFC2253"]
    martlet(broker, "amqp", "rights", "set", subprocess.check_output(subject, text=True).strip().split("=", 1)[1], "^q$", "", "")
    context = ssl.create_default_context(cafile=f"{certificates}/ca.pem")
    context.verify_flags = ssl.VERIFY_DEFAULT

    def tls_channel(**parameters):
        options = pika.SSLOptions(context, "localhost")
        return pika.BlockingConnection(pika.ConnectionParameters("localhost", port, ssl_options=options, **parameters)).channel()
    guest = tls_channel()
    assert count(guest, declare(guest, "r")) == 0
    context.load_cert_chain(f"{certificates}/client.crt", f"{certificates}/client.key")
    channel = tls_channel(credentials=pika.credentials.ExternalCredentials())
    declare(channel, "q")
    with pytest.raises(ChannelClosedByBroker, match="configure access to queue 'r'"):
        declare(channel, "r")


def test_stored_definitions_are_loaded_only_when_every_event_loop_is_ready(make_amqp):
    """The loop that finds an abandoned exclusive queue asks the last loop to delete it."""
    broker = make_amqp("martlet.threads=48")
    channel = connect(broker).channel()
    for _ in range(3):
        for number in range(20):
            channel.queue_declare(f"exclusive-{number}", exclusive=True)
        broker.kill()
        channel = restart(broker)
    with pytest.raises(ChannelClosedByBroker, match="NOT_FOUND|RESOURCE_LOCKED"):
        channel.queue_declare("exclusive-0", passive=True)
