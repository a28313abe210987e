"""Securing a node also secures its AMQP and management ports.

Covers the guest user, the console login, the audit log and open ports.
"""
import http.client
import json
import os
import pathlib
import re
import subprocess
import urllib.parse

import pika
import pytest
from admin_listener import SETTING, admin_port, send_request
from command_line import martlet
from harness import SUPPORT, free_port, until
from management import Api, request
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
OPS = ["martlet.amqp.default.user=ops", "martlet.amqp.default.password=ops"]
EVERYTHING = {"configure": ".*", "write": ".*", "read": ".*"}
STOCK_EXPORT = {"users": [{"name": "guest", "password": "guest", "tags": ["administrator"]}],
                "permissions": [{"user": "guest", "vhost": "/", **EVERYTHING}]}
SASL = "a second listener with SASL"


@pytest.fixture
def start(make_broker_on, tmp_path):
    """Starts the node, or restarts it with new settings.

    The first Kafka listener stays unauthenticated so that the test can run CLI commands.
    """
    node = make_broker_on(tmp_path / "data")

    def restart(*settings):
        node.stop()
        node.log.write_text("")
        node.amqp_port, node.api = free_port(), Api(free_port())
        node.settings = [SETTING, f"martlet.amqp.listeners=AMQP://127.0.0.1:{node.amqp_port}",
                         f"martlet.management.listener=http://127.0.0.1:{node.api.port}"]
        for setting in settings:
            node.settings += [setting] if setting != SASL else [
                f"listeners=PLAINTEXT://{node.address},SASL_PLAINTEXT://127.0.0.1:{free_port()}",
                "sasl.enabled.mechanisms=SCRAM-SHA-512"]
        node.start()
        until(lambda: "RECOVERY to RUNNING" in node.log.read_text())
        return node
    return restart


@pytest.fixture
def released_data(tmp_path):
    """Unpacks a log directory with the AMQP queue `jobs`, written by a release that had no guest policy.

    Request this fixture before `start`.
    """
    subprocess.run(["tar", "--zstd", "-xf", SUPPORT / "released/amqp-queue.tar.zst", "-C", tmp_path], check=True)


def output_of(node, *args, **options):
    """Returns a command's stdout followed by its stderr."""
    result = martlet(node, *args, **options)
    return result.stdout + result.stderr


def channel(node, user):
    credentials = pika.PlainCredentials(user, user)
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", node.amqp_port, credentials=credentials)).channel()


def admits_guest(node):
    """Whether guest/guest can log in. AMQP and the management API must agree."""
    by_http = request(node.api.port, "GET", "whoami")[0] == 200
    try:
        channel(node, "guest").connection.close()
    except AMQPConnectionError:
        assert not by_http
        return False
    assert by_http
    return True


def import_stock_export(node, tmp_path):
    (tmp_path / "export.json").write_text(json.dumps(STOCK_EXPORT))
    return output_of(node, "amqp", "import", tmp_path / "export.json", "-y")


def add_user(node, name, tags, permissions=EVERYTHING):
    node.api("PUT", f"users/{name}", {"password": name, "tags": tags}, user="ops")
    node.api("PUT", f"permissions/%2f/{name}", permissions, user="ops")


def risks(node):
    return {finding["kind"] for finding in json.loads(output_of(node, "doctor", "-o", "json", check=False)) if finding["risk"]}


@pytest.mark.parametrize("security", [[SASL], AUTHORIZER, [SASL, *OPS]])
def test_a_secured_node_has_no_guest_even_after_an_import_and_a_restart(start, security, tmp_path):
    node = start(*security)
    assert not admits_guest(node)
    assert "martlet.amqp.default.user=guest" in node.log.read_text()
    martlet(node, "queue", "declare", "jobs")
    assert "does not import guest" in import_stock_export(node, tmp_path)
    assert not admits_guest(node)
    assert not admits_guest(start(*security))


def test_securing_a_node_disables_a_guest_that_was_imported_before(start, tmp_path):
    node = start()
    import_stock_export(node, tmp_path)
    assert admits_guest(node)
    assert not admits_guest(start(SASL))


@pytest.mark.parametrize("setting", ["martlet.amqp.default.user=guest", "martlet.amqp.default.password=guest"])
def test_an_explicit_default_user_stays_on_a_secured_node(start, setting):
    assert admits_guest(start(SASL, setting))


def test_an_upgraded_cluster_keeps_guest_and_reports_it_until_the_operator_chooses(released_data, start):
    node = start(SASL)
    assert admits_guest(node) and "legacy-guest" in risks(node)
    assert re.search(r"ERROR.*guest.*martlet\.amqp\.default\.user", node.log.read_text())
    assert channel(node, "guest").basic_get("jobs", auto_ack=True)[2] == b"kept"
    # Deleting the last definition does not cut off the application.
    channel(node, "guest").queue_delete("jobs")
    assert admits_guest(start(SASL))
    for user in ("guest", ""):
        start(SASL, f"martlet.amqp.default.user={user}")
        assert admits_guest(node) == bool(user) and "legacy-guest" not in risks(node) and "ERROR" not in node.log.read_text()


def test_an_upgraded_cluster_that_refused_guest_keeps_refusing_it(released_data, start, tmp_path):
    node = start(*AUTHORIZER)
    import_stock_export(node, tmp_path)
    assert not admits_guest(node) and "legacy-guest" not in risks(node)


def listening_ports(process):
    sockets = {os.path.realpath(link).rpartition("/")[2] for link in pathlib.Path(f"/proc/{process.pid}/fd").iterdir()}
    rows = [line.split() for table in pathlib.Path("/proc/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


def test_doctor_and_the_log_list_every_listening_socket(start):
    node = start(SASL)
    ports = json.loads(output_of(node, "doctor", "--ports", "-o", "json"))
    assert {int(port["address"].rpartition(":")[2]) for port in ports} == listening_ports(node.process)
    assert sorted((port["service"], port["access"]) for port in ports) == [
        ("admin", "metrics and health: anyone; console: SASL users"), ("amqp", "AMQP users"),
        ("kafka", "SASL users (SCRAM-SHA-512), with all permissions"), ("kafka", "anyone, with all permissions"),
        ("management", "AMQP users")]
    for text in (node.log.read_text(), output_of(node, "doctor", check=False)):
        assert all(re.search(f"{port['address']} .*{re.escape(port['access'])}", text) for port in ports)


def test_doctor_reports_a_guest_and_a_console_that_other_machines_can_use(start):
    node = start(f"martlet.amqp.listeners=AMQP://:{free_port()}", "martlet.amqp.guest.remote=true",
                 f"martlet.admin.listener=http://:{free_port()}", "martlet.console=all")
    assert {"remote-guest", "open-console"} <= risks(node)
    assert "only programs on the same machine" not in output_of(node, "doctor", check=False)


def test_the_audit_log_covers_amqp_and_the_management_api(start, tmp_path):
    node = start(*OPS, f"martlet.audit.log={tmp_path / 'audit.log'}")
    add_user(node, "carol", "management", EVERYTHING | {"configure": "^payroll$"})
    carol = channel(node, "carol")
    carol.queue_declare("payroll")
    for _ in range(50):
        carol.basic_publish("", "payroll", b"top secret")
    carol.basic_get("payroll")
    node.api("DELETE", "queues/%2f/payroll/contents", user="carol")
    carol.queue_delete("payroll")
    with pytest.raises(ChannelClosedByBroker):
        carol.queue_declare("other")
    node.api("GET", "users", user="carol", expect=401)
    node.api("GET", "users", user="carol", password="top secret", expect=401)
    node.stop()
    text = (tmp_path / "audit.log").read_text()
    entries = [entry for entry in map(json.loads, text.splitlines()) if entry["principal"] == "User:carol"]
    assert [(entry["request"], entry["operation"], entry["resource"], entry["allowed"]) for entry in entries] == [
        ("connection.open", "CONNECT", "/", True), ("queue.declare", "CONFIGURE", "payroll", True),
        ("basic.publish", "WRITE", "amq.default", True), ("basic.get", "READ", "payroll", True),
        ("queue.purge", "READ", "payroll", True), ("HTTP", "DELETE", "/api/queues/%2F/payroll/contents", True),
        ("queue.delete", "CONFIGURE", "payroll", True), ("queue.declare", "CONFIGURE", "other", False),
        ("HTTP", "GET", "/api/users", False), ("HTTP", "LOGIN", "MANAGEMENT", False)]
    assert {entry["host"] for entry in entries} == {"127.0.0.1"} and "top secret" not in text


class ConsoleUser:
    """A console session on the management port."""

    def __init__(self, node, user, password=None):
        self.port, self.cookie = node.api.port, ""
        self.cookie = (self.post("login", user=user, password=password or user).headers["Set-Cookie"] or "").split(";")[0]

    def get(self, screen):
        status, _, body = send_request(self.port, f"/console/{screen}", {"Cookie": self.cookie})
        return status, body.decode()

    def post(self, screen, **form):
        token = re.search(r'name="token" value="([^"]+)"', self.get("queues")[1])
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        connection.request("POST", f"/console/{screen}", urllib.parse.urlencode(form | {"token": token[1] if token else ""}), {
            "Content-Type": "application/x-www-form-urlencoded", "Sec-Fetch-Site": "same-origin", "Cookie": self.cookie})
        return connection.getresponse()


def test_the_console_on_the_management_port_has_the_users_and_permissions_of_the_api(start):
    node = start(*OPS)
    node.api("PUT", "queues/%2f/payroll", {"durable": True}, user="ops")
    add_user(node, "app", "")
    add_user(node, "viewer", "monitoring", dict.fromkeys(EVERYTHING, "^$"))
    for refused in (ConsoleUser(node, "ops", "wrong"), ConsoleUser(node, "app")):
        assert not refused.cookie and refused.get("queues")[0] == 303
    ops, viewer = ConsoleUser(node, "ops"), ConsoleUser(node, "viewer")
    assert "payroll" in viewer.get("queues")[1] and "payroll" in ops.get("queues")[1]
    assert (viewer.get("topics")[0], ops.get("topics")[0]) == (403, 200)
    assert [user.post("queue-purge?vhost=/&name=payroll").status for user in (viewer, ops)] == [403, 303]
    node.api("PUT", "users/viewer", {"password": "changed", "tags": "monitoring"}, user="ops")
    assert viewer.get("queues")[0] == 303


def test_a_management_user_gets_no_kafka_access_on_a_node_with_sasl(start):
    node = start(SASL, *OPS)
    node.api("PUT", "queues/%2f/payroll", {"durable": True}, user="ops")
    ops = ConsoleUser(node, "ops")
    assert "payroll" in ops.get("queues")[1] and ops.get("queue?vhost=/&name=payroll")[0] == 200 and ops.get("topics")[0] == 403
    assert send_request(admin_port(node), "/console/queues", {"Cookie": "martlet=" + ops.cookie.partition("=")[2]})[0] == 303
