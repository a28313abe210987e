"""ActiveMQ's JMS client and Spring JMS on one broker. The jobs are in the `java` directory."""
import json
import subprocess

import pika
import pytest
from amqp_fixtures import connect, count, make_amqp, publish  # noqa: F401
from harness import free_port
from java_programs import java_command
from jms_fixtures import PROGRAMS, jms, make_jms, run_jobs  # noqa: F401
from management import Api
from tls_fixtures import PASSWORD, certificates  # noqa: F401

pytestmark = [pytest.mark.release, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

COMMON_SUITES = ["EverydayJobs", "DeliveryJobs", "MessageJobs", "DestinationJobs", "WildcardJobs", "SchedulerJobs"]
TRANSPORTS = pytest.mark.parametrize(
    ("transport", "suites"), [("{}", COMMON_SUITES), ("failover:({})", [*COMMON_SUITES, "ReconnectJobs"])], ids=["tcp", "failover"])


@pytest.fixture
def activemq_url(tmp_path):
    port = free_port()
    with subprocess.Popen(java_command(PROGRAMS / "ReferenceBroker.java", port), cwd=tmp_path, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout.readline() == b"ready\n"
            yield f"tcp://127.0.0.1:{port}"
        finally:
            process.kill()


@TRANSPORTS
def test_the_jobs_pass_on_activemq(activemq_url, transport, suites):
    run_jobs(suites, transport.format(activemq_url))


@TRANSPORTS
def test_the_jobs_pass_on_martlet(jms, transport, suites):
    run_jobs(suites, transport.format(jms.jms_url))


def test_the_everyday_jobs_pass_over_tls(make_jms, certificates):
    broker = make_jms(f"ssl.keystore.location={certificates}/broker.p12", f"ssl.keystore.password={PASSWORD}", scheme="ssl")
    assert run_jobs(["EverydayJobs"], broker.jms_url, ca=certificates / "ca.pem") == 20


def test_a_client_that_reorders_by_priority_loses_no_message(jms):
    run_jobs(["ReorderingJobs"], jms.jms_url)


def test_unsupported_features_are_refused_by_name(jms):
    run_jobs(["RefusalJobs"], jms.jms_url)


def test_a_full_queue_fails_sends_and_commits_without_losing_input(jms):
    channel = connect(jms, heartbeat=0).channel()
    channel.confirm_delivery()
    channel.queue_declare("full", durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    publish(channel, "full", "first")
    with pytest.raises(pika.exceptions.NackError):
        publish(channel, "full", "second")
    run_jobs(["FullQueueJobs"], jms.jms_url)
    assert count(channel, "full") == 1


def test_topic_permissions(make_jms):
    api = Api(free_port())
    broker = make_jms(f"martlet.management.listener=http://127.0.0.1:{api.port}")
    api("PUT", "users/dave", {"password": "dave", "tags": ""})
    api("PUT", "permissions/%2f/dave", {"configure": ".*", "write": ".*", "read": ".*"})
    api("PUT", "topic-permissions/%2f/dave", {"exchange": "amq.topic", "write": "^j", "read": "^j"})
    run_jobs(["TopicPermissionJobs"], broker.jms_url, user="dave")


def test_authentication_permissions_and_the_audit_log(make_jms, tmp_path):
    api, audit_log = Api(free_port()), tmp_path / "audit.log"
    broker = make_jms("martlet.amqp.default.user=ops", "martlet.amqp.default.password=ops", f"martlet.audit.log={audit_log}",
                      f"martlet.management.listener=http://127.0.0.1:{api.port}")
    api("PUT", "queues/%2f/payroll", {"durable": True}, user="ops")
    api("PUT", "users/carol", {"password": "carol", "tags": ""}, user="ops")
    api("PUT", "permissions/%2f/carol", {"configure": "^j", "write": r"^(j|amq\.default$)", "read": "^j"}, user="ops")
    run_jobs(["SecurityJobs"], broker.jms_url, user="carol")
    assert "missing" not in [queue["name"] for queue in api("GET", "queues", user="ops")]
    broker.stop()

    entries = [entry for entry in map(json.loads, audit_log.read_text().splitlines()) if entry["principal"] == "User:carol"]
    decisions = {(entry["operation"], entry["resource"], entry["allowed"]) for entry in entries}
    assert {("CONNECT", "/", True), ("WRITE", "amq.default", True), ("READ", "payroll", False), ("CONFIGURE", "missing", False),
            ("WRITE", "amq.topic", False)} <= decisions
    assert any(operation == "LOGIN" and not allowed for operation, _, allowed in decisions)
    assert {entry["host"] for entry in entries} == {"127.0.0.1"}
    assert "top secret" not in audit_log.read_text() + broker.log.read_text()
