"""Log levels, DEBUG output, JSON logs and `martlet log-level`."""
import json
import signal

import pika
import pytest
from amqp_fixtures import connect, make_amqp  # noqa: F401
from command_line import martlet, run_martlet
from harness import free_port, until
from sasl_clients import PasswordBroker


def levels(broker, *args):
    rows = json.loads(martlet(broker, "log-level", *args, "-o", "json").stdout)
    assert all(row.keys() == {"node_id", "component", "level"} and row["node_id"] == 1 for row in rows)
    return {row["component"]: row["level"] for row in rows}


def entries(broker):
    """Parses every complete line of a JSON log."""
    return [json.loads(line) for line in broker.log.read_text().split("\n")[:-1]]


def logged(broker, component, message, **fields):
    """Waits for a line with these fields, and returns all of its fields."""
    def find():
        return next((entry["fields"] for entry in entries(broker) if (entry["component"], entry["message"]) == (component, message)
                     and fields.items() <= entry["fields"].items()), None)
    return until(find, 60, f"no line '{component} {message}' with {fields}")


def test_levels_are_set_at_startup_changed_and_reset(make_broker):
    broker = make_broker(environment={"MARTLET_LOG_LEVEL": "warn, group = debug"})
    startup = levels(broker)
    assert (startup["root"], startup["connection"], startup["group"]) == ("WARN", "WARN", "DEBUG")
    assert " INFO " not in broker.log.read_text() and " DEBUG " not in broker.log.read_text()

    assert levels(broker, "connection=debug", "--node", "1") == {"connection": "DEBUG"}
    assert " DEBUG connection accepted peer=127.0.0.1:" in until(lambda: levels(broker) and broker.log.read_text())
    changed = levels(broker, "error", "group=info")
    assert (changed["fetch"], changed["connection"], changed["group"]) == ("ERROR", "DEBUG", "INFO")

    assert "did you mean request?" in martlet(broker, "log-level", "info", "requests=debug", code=3).stderr
    assert "expected LEVEL or COMPONENT=LEVEL" in martlet(broker, "log-level", "loud", code=2).stderr
    assert "the running brokers are 1" in martlet(broker, "log-level", "--node", "7", code=3).stderr
    assert levels(broker) == changed
    assert levels(broker, "--reset") == startup


@pytest.mark.parametrize("flag, value, error", [
    ("--log-level", "loud", "LEVEL is one of"), ("--log-level", "conection=debug", "COMPONENT is one of broker,"),
    ("--log-format", "xml", "one of text, json")])
def test_invalid_flags_prevent_startup(tmp_path, flag, value, error):
    result = run_martlet("broker", flag, value, check=False, cwd=tmp_path, timeout=60)
    assert result.returncode == 1 and f"{flag}: martlet.log." in result.stderr and error in result.stderr


def test_debug_output_explains_clients_and_the_cluster(make_amqp):  # noqa: F811
    broker = make_amqp("martlet.log.level=debug", "martlet.log.format=json", "group.initial.rebalance.delay.ms=0",
                       "offsets.topic.num.partitions=1")
    martlet(broker, "topic", "create", "orders")
    logged(broker, "metadata", "topic-created", subject="orders")
    client = 'shop "7"\n\x1b[2J'
    martlet(broker, "topic", "create", "orders", "--client-id", client, code=1)
    failure = logged(broker, "request", "failed", api="CreateTopics", errors="TOPIC_ALREADY_EXISTS")
    assert failure["client"] == r'shop "7"\n\u{1b}[2J'
    assert logged(broker, "connection", "disconnected", peer=failure["peer"])["principal"] == "User:ANONYMOUS"

    martlet(broker, "produce", "orders", input="private-payload")
    martlet(broker, "consume", "orders", "-g", "billing", "--from-beginning", "-n", "1")
    member = logged(broker, "group", "member-joined", group="billing")["member"]
    logged(broker, "group", "rebalance-ended", group="billing")
    logged(broker, "group", "member-left", member=member)
    logged(broker, "coordinator", "loaded a partition", partition="__consumer_offsets-0")

    with pytest.raises(pika.exceptions.ChannelClosedByBroker):
        connect(broker).channel().queue_declare("missing", passive=True)
    logged(broker, "connection", "authenticated", listener="AMQP", principal="User:guest", vhost="/")
    assert "missing" in logged(broker, "request", "closed an AMQP channel", user="guest")["reason"]
    broker.stop()
    assert "private-payload" not in broker.log.read_text()
    assert [entry["message"] for entry in entries(broker)].count("member-joined") == 1


def test_debug_output_names_users_but_not_passwords(tmp_path):
    broker = PasswordBroker(tmp_path / "data", "martlet.log.level=debug", "martlet.log.format=json").start()
    try:
        assert broker.command("topic", "list", user="alice", password="al=ice, secret").returncode == 0
        logged(broker, "connection", "authenticated", principal="User:alice", mechanism="PLAIN")
        assert broker.command("topic", "list", user="alice", password="wrong-secret").returncode != 0
        logged(broker, "connection", "authentication failed")
    finally:
        broker.kill()
    assert "secret" not in broker.log.read_text()


def test_warnings_and_crashes_are_json(make_broker):
    broker = make_broker("martlet.log.format=json", "my.plugin=1", environment={"KAFKA_NUM_PARTITION": "2"})
    logged(broker, "broker", "started")
    broker.process.send_signal(signal.SIGABRT)
    broker.process.wait(timeout=60)
    found = entries(broker)
    assert all(entry.keys() == {"time", "level", "component", "message", "fields"} for entry in found)
    assert any("did you mean KAFKA_NUM_PARTITIONS?" in entry["message"] for entry in found)
    assert (found[-1]["level"], found[-1]["fields"]["signal"]) == ("FATAL", "SIGABRT")


def test_a_failed_start_is_json(broker, tmp_path):
    result = run_martlet("broker", "--log-format", "json", "--set", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}",
                         "--set", f"martlet.admin.listener=http://{broker.address}", check=False, cwd=tmp_path, timeout=60)
    last = [json.loads(line) for line in result.stderr.splitlines()][-1]
    assert result.returncode == 1 and last["message"] == "cannot start" and broker.address in last["fields"]["reason"]
