"""Reads Apache Kafka's metadata log with `martlet cluster image`, and compares each field with Kafka's recorded responses."""
import json

import pytest
import recorded
from command_line import run_martlet

TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32


def image(directory):
    result = run_martlet("cluster", "image", directory, "-o", "json", timeout=None)
    return json.loads(result.stdout)


def configs(found, kind):
    return {entry["resourceName"]: entry["values"] for entry in found["configs"] if entry["resourceType"] == kind}


@pytest.fixture(params=["clean", "crashed"])
def image_and_responses(request, tmp_path):
    """The metadata image of a data directory, and the recorded responses of the Kafka broker that ran on it."""
    recorded.unpack(f"data-{request.param}", tmp_path)
    suffix = "" if request.param == "clean" else "-crashed"
    admin = json.loads((recorded.DIRECTORY / f"expected-admin{suffix}.json").read_text())
    offsets = json.loads((recorded.DIRECTORY / f"expected-offsets{suffix}.json").read_text())
    return image(tmp_path / "data"), admin, offsets


def test_configs_match_kafka(image_and_responses):
    found, admin, _ = image_and_responses
    topics = configs(found, TOPIC)
    assert {name: topics.get(name, {}) for name in admin["topicConfigs"]} == admin["topicConfigs"]
    assert set(topics) <= set(admin["topicConfigs"])
    assert configs(found, BROKER) == admin["brokerConfigs"]
    assert configs(found, CLIENT_METRICS) == admin["clientMetrics"]
    assert configs(found, GROUP) == admin["groupConfigs"]


def test_topic_ids_match_kafka(image_and_responses):
    found, _, offsets = image_and_responses
    assert {topic["name"]: topic["id"] for topic in found["topics"]} == offsets["topicIds"]


def test_features_match_kafka(image_and_responses):
    found, admin, _ = image_and_responses
    levels = dict(found["features"], **{"kraft.version": found["kraftVersion"]})
    assert levels == {feature["name"]: feature["maxVersionLevel"] for feature in admin["finalizedFeatures"]}
    assert [voter["id"] for voter in found["voters"]] == [1]


def test_acls_match_kafka(image_and_responses):
    found, admin, _ = image_and_responses
    fields = ("principal", "host", "operation", "permissionType")
    expected = {
        (group["resourceType"], group["resourceName"], group["patternType"], *(rule[field] for field in fields))
        for group in admin["acls"] for rule in group["acls"]}
    assert expected == {
        (rule["resourceType"], rule["resourceName"], rule["patternType"], *(rule[field] for field in fields))
        for rule in found["acls"]}
    assert len(expected) == len(found["acls"])


def test_scram_credentials_match_kafka_and_omit_secrets(image_and_responses):
    found, admin, _ = image_and_responses
    expected = {
        (user["user"], info["mechanism"], info["iterations"]) for user in admin["scram"] for info in user["credentialInfos"]}
    assert expected == {(entry["user"], entry["mechanism"], entry["iterations"]) for entry in found["scram"]}
    assert all(set(entry) == {"user", "mechanism", "iterations"} for entry in found["scram"])


def test_quotas_match_kafka(image_and_responses):
    found, admin, _ = image_and_responses

    def entity(parts):
        return frozenset((part["entityType"], part["entityName"]) for part in parts)

    expected = {
        (entity(quota["entity"]), value["key"], value["value"]) for quota in admin["quotas"] for value in quota["values"]}
    assert expected == {(entity(quota["entity"]), quota["key"], quota["value"]) for quota in found["clientQuotas"]}


def test_delegation_tokens_match_kafka(image_and_responses):
    found, admin, _ = image_and_responses
    expected = [{
        "tokenId": token["tokenId"], "owner": f"{token['principalType']}:{token['principalName']}",
        "requester": f"{token['tokenRequesterPrincipalType']}:{token['tokenRequesterPrincipalName']}",
        "renewers": [f"{renewer['principalType']}:{renewer['principalName']}" for renewer in token["renewers"]],
        "issueTimestamp": token["issueTimestamp"], "expirationTimestamp": token["expiryTimestamp"],
        "maxTimestamp": token["maxTimestamp"]} for token in admin["delegationTokens"]]
    assert expected == [{name: token[name] for name in expected[0]} for token in found["delegationTokens"]]


def test_multi_node_cluster_metadata_is_read_completely(tmp_path):
    recorded.unpack("metadata-cluster", tmp_path)
    (directory,) = tmp_path.rglob("__cluster_metadata-0")
    found = image(directory)
    assert found["snapshotEnd"] > 0 and found["endOffset"] > found["snapshotEnd"]
    assert len(found["brokers"]) >= 4 and len(found["voters"]) >= 3 and found["kraftVersion"] == 1
    known = {broker["id"] for broker in found["brokers"]}
    for topic in found["topics"]:
        for partition in topic["partitions"]:
            replicas = partition["replicas"]
            assert set(partition["isr"]) <= set(replicas) <= known and partition["leader"] in {*partition["isr"], -1}
            assert len(partition["directories"]) == len(replicas)
    assert all(set(entry) == {"user", "mechanism", "iterations"} for entry in found["scram"])


def test_directory_without_metadata_is_reported(tmp_path):
    result = run_martlet("cluster", "image", tmp_path, check=False, timeout=None)
    assert result.returncode != 0 and "no metadata log" in result.stderr
