"""Diagnostics for a node that is rejected by the other nodes' ACLs."""
from harness import free_port, until
from quorum_fixtures import cluster, make_node  # noqa: F401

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
    voters = ",".join(f"{number}@127.0.0.1:{port}" for number, port in enumerate(controllers, 1))
    nodes = [make_node(port, controller_quorum_voters=voters, authorizer_class_name=AUTHORIZER) for port in controllers]
    for node in nodes:
        node.start()
    for node in nodes:
        until(lambda: "a controller denied access to this node: this node's user must be in super.users" in node.log.read_text())
