"""The permissions that nodes need, and diagnostics for a node that lacks them."""
from access_fixtures import PLAIN, confluent_settings, run
from clusters import cluster, make_node, voter_list  # noqa: F401
from command_line import run_martlet
from confluent_kafka import Producer
from harness import free_port, until

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def test_unauthorized_node_logs_the_missing_permission(make_node):  # noqa: F811
    controller = free_port()
    voters = f"1@127.0.0.1:{controller}"
    first = make_node(
        controller, controller_quorum_voters=voters, authorizer_class_name=AUTHORIZER, super_users="User:admin")
    second = make_node(None, controller_quorum_voters=voters)
    first.start()
    second.start()
    refused = until(lambda: second.log.exists() and (text := second.log.read_text()) and "super.users" in text and text)
    assert "martlet acl add --allow USER --operation cluster-action --cluster" in refused, refused
    # The controller logs the principal in the form needed for an ACL.
    assert '"principal":"User:ANONYMOUS"' in first.log.read_text()
    first.kill()
    first.settings["super.users"] = "User:admin;User:ANONYMOUS"
    first.start()
    until(lambda: " started " in second.log.read_text())


def test_unauthorized_quorum_voters_log_the_missing_permission(make_node):  # noqa: F811
    controllers = [free_port() for _ in range(3)]
    voters = voter_list(controllers)
    nodes = [make_node(port, controller_quorum_voters=voters, authorizer_class_name=AUTHORIZER) for port in controllers]
    for node in nodes:
        node.start()
    for node in nodes:
        until(lambda: "a controller denied access to this node: this node's user must be in super.users" in node.log.read_text())


def test_cluster_action_is_the_only_permission_that_nodes_need(make_node, tmp_path):  # noqa: F811
    """The nodes are anonymous, and node 1 is the only controller. Commands use a SASL listener."""
    controller, audit = free_port(), tmp_path / "audit.log"
    settings = {
        "controller.quorum.voters": f"1@127.0.0.1:{controller}", "authorizer.class.name": AUTHORIZER, "super.users": "User:admin",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN", "martlet.audit.log": audit,
        "listener.name.clients.plain.sasl.jaas.config": f"{PLAIN};", "offsets.topic.num.partitions": 1,
        "share.coordinator.state.topic.num.partitions": 1, "martlet.delay.topic.num.partitions": 1}
    nodes = [make_node(controller, **settings), make_node(None, **settings)]
    first, second = addresses = [f"127.0.0.1:{free_port()}" for _ in nodes]
    for node, address in zip(nodes, addresses):
        node.settings["listeners"] += f",CLIENTS://{address}"
    nodes[0].start()
    run(first, "admin", "cluster", "health", "--wait", "1m")
    run(first, "admin", "acl", "add", "--allow", "ANONYMOUS", "--operation", "cluster-action", "--cluster")
    nodes[1].start()
    run(second, "admin", "cluster", "health", "--wait", "1m", "--brokers", "2")

    def admin(*words):
        return run(second, "admin", *words)

    # Node 2 changes definitions at the controller, creates a delay log, and sends a dead letter to node 1.
    admin("amqp", "vhost", "add", "shop")
    admin("topic", "create", "dlq.work", "--replica-assignment", "1", "-c", "errors.deadletterqueue.group.enable=true")
    admin("group", "set", "workers", "errors.deadletterqueue.topic.name=dlq.work", "errors.deadletterqueue.copy.record.enable=true")
    admin("topic", "create", "work", "--replica-assignment", "2", "-c", "martlet.queue.groups=workers",
          "-c", "martlet.record.ttl.ms=1")
    producer = Producer(confluent_settings(second, "admin"))
    producer.produce("work", b"expired", headers={"martlet-delay": "100ms"})
    assert producer.flush(60) == 0
    until(lambda: "expired" in admin("consume", "dlq.work", "--offset", "start", "-e"))
    assert [line for line in audit.read_text().splitlines() if '"allowed":false' in line] == []
    # The permission does not make a node a producer.
    run_martlet("produce", "work", "-b", nodes[1].address, input="forged\n", code=4)
