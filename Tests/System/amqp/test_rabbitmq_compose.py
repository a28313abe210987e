"""The parts of RabbitMQ's image that Compose files rely on: its configuration files, startup definitions and health checks."""
import json
import shutil
import socket
import subprocess

import pika
import pytest
from admin_listener import send_request
from amqp_fixtures import connect, drain
from clusters import AmqpCluster, stop
from command_line import run_martlet
from confluent_kafka.admin import AdminClient
from harness import BINARY, free_port, until
from management import Api
from rabbit_tools import run_tool

TOPOLOGY = {
    "exchanges": [{"name": "orders", "vhost": "/", "type": "fanout", "durable": True}],
    "queues": [{"name": "jobs", "vhost": "/", "durable": True}],
    "bindings": [{"source": "orders", "vhost": "/", "destination": "jobs", "destination_type": "queue"}]}
CHECKS = [
    "rabbitmqctl status", "rabbitmqctl cluster_status", "rabbitmqctl node_health_check", "rabbitmqctl -n rabbit@localhost ping",
    *(f"rabbitmq-diagnostics {check}" for check in (
        "-q ping", "ping --timeout=30 --silent", "is_running", "check_running", "check_local_alarms", "check_alarms",
        "check_port_connectivity", "check_virtual_hosts", "check_protocol_listener amqp091", "listeners", "alarms"))]
SECURED = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")


def users(*names):
    return {"users": [{"name": name, "password": name, "tags": "administrator"} for name in names],
            "permissions": [{"user": name, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"} for name in names]}


def write(path, content):
    """Writes a file as Windows editors do, with a byte order mark and CRLF."""
    path.parent.mkdir(exist_ok=True)
    path.write_text(content if isinstance(content, str) else json.dumps(content, indent=1), encoding="utf-8-sig", newline="\r\n")
    return path


def image_variables(directory):
    """The environment of a container whose /etc/rabbitmq is `directory`."""
    return {"MARTLET_IMAGE_DEFAULTS": "true", "RABBITMQ_CONFIG_FILE": f"{directory}/rabbitmq",
            "RABBITMQ_CONFIG_FILES": f"{directory}/conf.d/*.conf", "RABBITMQ_ADVANCED_CONFIG_FILE": f"{directory}/advanced.config"}


def await_startup(node):
    result = node.tool("rabbitmqctl await_startup -t 90")
    assert result.returncode == 0, result.stderr + node.log.read_text()


@pytest.fixture
def start(make_broker_on, tmp_path):
    def make(*settings, wait=True, **variables):
        amqp, admin, api = free_port(), free_port(), Api(free_port())
        node = make_broker_on(
            tmp_path / "data", f"martlet.amqp.listeners=AMQP://127.0.0.1:{amqp}", f"martlet.admin.listener=http://127.0.0.1:{admin}",
            f"martlet.management.listener=http://127.0.0.1:{api.port}", "share.coordinator.state.topic.num.partitions=1", *settings,
            environment=image_variables(tmp_path) | variables)
        node.amqp_port, node.admin_port, node.api = amqp, admin, api
        node.tool = lambda command: run_tool(tmp_path, admin, command)
        if wait:
            await_startup(node)
        return node
    return make


def check_configuration(directory, **variables):
    result = run_martlet("config", "check", "-o", "json", check=False, env=image_variables(directory) | variables, cwd=directory,
                         timeout=None)
    return {row["name"]: row["value"] for row in json.loads(result.stdout or "{}").get("values", [])}, result.stderr


@pytest.mark.parametrize("files, variables", [
    ({"rabbitmq.conf": "load_definitions = d.json  # mounted\n"}, {}),
    ({"rabbitmq.conf": "management.load_definitions='d.json'"}, {}),
    ({"rabbitmq.conf": "definitions.import_backend = local_filesystem\ndefinitions.local.path = $(NAME).json\n"}, {"NAME": "d"}),
    ({"rabbitmq.conf": "load_definitions = a", "conf.d/1.conf": "load_definitions = b",
      "conf.d/2.conf": "load_definitions = d.json", "conf.d/3.conf.bak": "load_definitions = c"}, {}),
    ({"rabbitmq.config": '[{rabbit, [{loopback_users, []}]},\n{rabbitmq_management, [{load_definitions, "d.json"}\n'
                         '% {load_definitions, "old"}\n]}, {rabbitmq_mqtt, [{default_user, <<"mqtt">>}]}].'}, {}),
    ({"advanced.config": '%% comment\n[{rabbit, [{definitions, [{local_path, "d.json"}]}]}].'}, {}),
    ({}, {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": '+S 2 -rabbitmq_management load_definitions "d.json"\n'}),
    ({}, {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": r'"-rabbit load_definitions \"d.json\""'}),
    ({}, {"RABBITMQ_LOAD_DEFINITIONS": "yes", "RABBITMQ_DEFINITIONS_FILE": "d.json"}),
    ({}, {"RABBITMQ_LOAD_DEFINITIONS": "d.json"}),
    ({"rabbitmq.conf": "load_definitions = other"}, {"MARTLET_AMQP_DEFINITIONS": "d.json"}),
])
def test_each_way_to_name_the_definitions(files, variables, tmp_path):
    for name, content in (files | {"d.json": TOPOLOGY}).items():
        write(tmp_path / name, content)
    values, errors = check_configuration(tmp_path, **variables)
    assert values.get("martlet.amqp.definitions") == "d.json" and values["martlet.amqp.default.user"] == "guest", errors


def test_other_rabbitmq_settings_are_translated_or_reported_but_only_in_the_images(tmp_path):
    write(tmp_path / "rabbitmq.conf", "listeners.tcp.default = 5673\nmanagement.tcp.port = 15673\nloopback_users.guest = true\n"
                                      "default_user = 'a#b'\ndefault_pass = hunter2\nhipe_compile = $(UNSET)\n")
    values, errors = check_configuration(tmp_path)
    assert values.items() >= {"martlet.amqp.listeners": "AMQP://:5673", "martlet.management.listener": "http://:15673",
                              "martlet.amqp.guest.remote": "false", "martlet.amqp.default.user": "a#b"}.items()
    assert "ignoring RabbitMQ settings: hipe_compile" in errors and "hunter2" not in values.values()
    assert check_configuration(tmp_path, MARTLET_IMAGE_DEFAULTS="false")[0]["martlet.amqp.default.user"] == "guest"


@pytest.mark.parametrize("line, cause", [
    ("load_definitions = missing.json", "rabbitmq.conf:2: martlet.amqp.definitions: missing.json does not exist"),
    ("load_definitions = broken.json", "broken.json, line 3, column 1: invalid JSON"),
    ("load_definitions = unmounted.json", "unmounted.json is an empty directory"),
    ("load_definitions = huge.json", "larger than the limit"),
    ("load_definitions = $(UNSET)", "the variable UNSET, which is not set"),
    ("load_definitions: d.json", "rabbitmq.conf:2: expected KEY = VALUE"),
    ("definitions.import_backend = https", "only from local files"),
    ('[{rabbit, [{default_user, <<"ann">>}, {default_pass, {encrypted, <<"AAAA">>}}]}].', "default_pass must be plain text"),
])
def test_unusable_definitions_fail_the_start_before_any_data_is_written(line, cause, tmp_path):
    write(tmp_path / "rabbitmq.conf", f"\n{line}\n")
    write(tmp_path / "broken.json", '{\n"queues": []\n"users": []}')
    (tmp_path / "unmounted.json").mkdir()
    with open(tmp_path / "huge.json", "wb") as file:
        file.truncate(65 << 20)
    result = run_martlet("broker", check=False, env=image_variables(tmp_path), cwd=tmp_path, timeout=60)
    assert result.returncode != 0 and cause in result.stderr and not (tmp_path / "data").exists(), result.stderr


def test_directory_is_loaded_and_restarts_keep_messages(start, tmp_path):
    write(tmp_path / "rabbitmq.conf", f"load_definitions = {tmp_path}/all")
    write(tmp_path / "all/1.json", {"bindings": TOPOLOGY["bindings"], "parameters": [{"component": "shovel", "name": "copy"}]})
    write(tmp_path / "all/2.json", TOPOLOGY | users("ann") | {"bindings": []})
    write(tmp_path / "all/3.json", {"original_vhost_name": "a/b",
                                    "exchanges": [{"name": f"e{n}", "type": "topic"} for n in range(101)]})
    write(tmp_path / "all/.hidden", "not JSON")
    node, login = start(), pika.PlainCredentials("ann", "ann")
    channel = connect(node, credentials=login).channel()
    channel.confirm_delivery()
    channel.basic_publish("orders", "", "kept", mandatory=True)
    node.api("GET", "exchanges/a%2fb/e100", user="ann")
    node.api("GET", "whoami", expect=401)
    assert "1.json:12: parameters 'shovel copy': Martlet does not support" in node.log.read_text()
    node.api("DELETE", "exchanges/%2f/orders", user="ann")
    node.kill()

    write(tmp_path / "conf.d/skip.conf", "definitions.skip_if_unchanged = true")
    await_startup(node.start())
    node.api("GET", "exchanges/%2f/orders", user="ann", expect=404)
    node.stop()

    write(tmp_path / "all/4.json", {"queues": [TOPOLOGY["queues"][0] | {"arguments": {"x-max-length": 0}}]})
    await_startup(node.start())
    node.api("GET", "exchanges/%2f/orders", user="ann")
    assert "queues 'jobs': inequivalent arg" in node.log.read_text()
    assert drain(connect(node, credentials=login).channel(), "jobs") == ["kept"]


@pytest.mark.parametrize("settings, variables, accepted, refused", [
    ((), {}, "guest:guest", "guest:other"),
    (SECURED, {}, "ann:ann", "guest:guest"),
    (SECURED, {"RABBITMQ_DEFAULT_USER": "ann", "RABBITMQ_DEFAULT_PASS": "other"}, "ann:ann", "guest:guest"),
    ((), {"RABBITMQ_DEFAULT_USER": "bob", "RABBITMQ_DEFAULT_PASS": "other"}, "bob:other", "bob:guest"),
    ((), {"RABBITMQ_DEFAULT_PASS": "other"}, "guest:other", "guest:guest"),
])
def test_logins_and_health_checks_with_a_file_that_defines_guest(settings, variables, accepted, refused, start, tmp_path):
    path = write(tmp_path / "d.json", users("guest", "ann"))
    write(tmp_path / "rabbitmq.conf", f"load_definitions = {path}\ndefault_user = guest\ndefault_pass = guest")
    node = start(*settings, **variables)
    for _ in range(2):
        for login, status in ((accepted, 200), (refused, 401)):
            node.api("GET", "whoami", user=login.split(":")[0], password=login.split(":")[1], expect=status)
        assert [check for check in CHECKS if node.tool(check).returncode != 0] == []
        node.stop()
        await_startup(node.start())


def test_rabbitmq_conf_cannot_enable_guest_on_a_secured_node(start, tmp_path):
    write(tmp_path / "rabbitmq.conf", "default_user = guest\ndefault_pass = guest")
    start(SECURED[0], "super.users=User:ANONYMOUS;User:guest").api("GET", "whoami", expect=401)


def test_finished_alarm_checks_do_not_count_toward_their_limit(start):
    node = start()
    assert {send_request(node.admin_port, "/healthz/amqp/alarms")[0] for _ in range(40)} == {200}


def test_nothing_passes_until_a_failing_import_succeeds(start, tmp_path):
    node = start()
    subprocess.run([BINARY, "topic", "create", "queue.jobs", "-b", node.address], check=True)
    node.stop()
    node = start(f"martlet.amqp.definitions={write(tmp_path / 'd.json', TOPOLOGY)}", wait=False)
    until(lambda: "already exists for another purpose" in node.tool("rabbitmqctl status").stderr, 60)
    assert {node.tool(check).returncode for check in CHECKS} == {69}
    assert [send_request(node.admin_port, f"/healthz/{probe}")[0] for probe in ("live", "ready")] == [200, 503]
    node.api("GET", "aliveness-test/%2f", expect=503)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", node.amqp_port))
    node.stop()
    subprocess.run([BINARY, "topic", "delete", "queue.jobs", "-y", "-b", node.start().address], check=True)
    await_startup(node)
    assert node.api.publish("", "routed", exchange="orders")


def test_restart_with_a_full_disk_serves_consumers_and_reports_the_alarm(start, tmp_path):
    setting = f"martlet.amqp.definitions={write(tmp_path / 'd.json', TOPOLOGY | users('guest'))}"
    node = start(setting)
    node.api.publish("jobs", "kept")
    node.stop()
    # Acknowledgements may use most of the reserve.
    node = start(setting, f"martlet.disk.reserve.bytes={shutil.disk_usage(tmp_path).free * 3 // 2}")
    for check in ("check_local_alarms", "check_alarms", "node_health_check"):
        result = node.tool(f"rabbitmq-diagnostics {check}")
        assert result.returncode == 69 and "disk alarm on martlet@" in result.stderr
    assert connect(node).channel().basic_get("jobs")[2] == b"kept"


def test_checks_fail_for_missing_listeners_other_commands_and_a_stopped_node(start):
    node = start("martlet.amqp.listeners=")
    assert json.loads(node.tool("rabbitmqctl status --formatter json").stdout)["result"] == "ok"
    for command, code in {
        f"check_port_listener {node.api.port}": 0, f"check_port_listener {node.amqp_port}": 69, "check_port_connectivity": 69,
        "check_protocol_listener mqtt": 69, "await_online_nodes 2 -t 1": 69, "check_port_listener": 64, "": 64, "help": 0,
        "ping -n rabbit@elsewhere": 64, "add_user ping secret": 64, "ping && true": 64,
    }.items():
        assert node.tool(f"rabbitmqctl {command}").returncode == code, command
    assert "use martlet queue list" in node.tool("rabbitmqctl list_queues -p shop").stderr
    node.stop()
    assert {node.tool(check).returncode for check in CHECKS} == {69}


def test_new_cluster_waits_for_three_brokers_but_a_restart_does_not(tmp_path):
    cluster = AmqpCluster(tmp_path, has_links=False)
    path = write(tmp_path / "d.json", TOPOLOGY | users("guest"))
    for node in cluster.nodes:
        port = free_port()
        node.settings |= {"martlet.amqp.definitions": path, "martlet.admin.listener": f"http://127.0.0.1:{port}"}
        node.tool = lambda command, port=port: run_tool(tmp_path, port, command)
    first, second, third = cluster.nodes
    try:
        first.start()
        second.start()
        until(lambda: "2 of 3 brokers have registered" in first.tool("rabbitmq-diagnostics ping").stderr)
        third.start()
        for node in cluster.nodes:
            await_startup(node)
            cluster.channel(node).basic_publish("orders", "", str(node.number), mandatory=True)
            assert "skipped=0" in node.log.read_text()
        topics = AdminClient({"bootstrap.servers": cluster.servers}).list_topics(timeout=60).topics
        assert [len(topics[name].partitions[0].replicas) for name in ("queue.jobs", "__share_group_state")] == [3, 3]
        cluster.settle()
        stop(third)
        second.process.kill()
        second.process.wait()
        until(lambda: first.tool("rabbitmq-diagnostics check_running").returncode == 69)
        assert first.tool("rabbitmq-diagnostics ping").returncode == 0
        second.start()
        await_startup(second)
        assert drain(cluster.channel(second), "jobs") == ["1", "2", "3"]
    finally:
        cluster.end()
