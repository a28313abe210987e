"""Runs the manual's procedures that need two clusters: mirrors, migration from a hosted Kafka, and disaster recovery."""
import json

from kafka_helpers import create_topic, produce, run as martlet, values
from mirror_fixtures import SETTINGS, assert_same_records
from tour_fixtures import commands, run, run_script

DISASTER_RECOVERY = "Docs/operations/disaster-recovery.md"


def add_topic_and_group(cluster, topic, **settings):
    """Creates a topic with ten records, of which the group `billing` has consumed four."""
    create_topic(cluster, topic, **settings)
    produce(cluster, topic, range(10))
    martlet(cluster, "group", "reset", "billing", topic, "--to-offset", 4, "--execute")


def group_offsets(cluster):
    return martlet(cluster, "group", "reset", "billing", "--to-current", "--export").split()


def test_mirror_is_created_paused_promoted_and_deleted(make_broker, tmp_path):
    source, target = make_broker(*SETTINGS), make_broker(*SETTINGS)
    run("mirror", tmp_path, target.address, tmp_path, "Docs/operations/mirrors.md", ports={9192: source.port})
    assert values(target, "orders") == [str(number) for number in range(1, 102)]


def test_migration_moves_records_and_group_offsets(make_broker, tmp_path):
    source, target = make_broker(*SETTINGS), make_broker(*SETTINGS, f"martlet.mirror.dir={tmp_path}")
    (tmp_path / "old.properties").write_text(f"bootstrap.servers={source.address}\n")
    add_topic_and_group(source, "orders")
    run("mirror", tmp_path, target.address, tmp_path, "Docs/guides/migrate-from-hosted-kafka.md")
    assert assert_same_records(source, target, "orders") == 10
    assert group_offsets(target) == ["orders,0,4"]
    assert produce(target, "orders", ["new"]) == [10]


def test_failover_and_failback_keep_the_records_of_both_clusters(make_broker, tmp_path):
    primary, standby = make_broker(*SETTINGS), make_broker(*SETTINGS)
    add_topic_and_group(primary, "orders")
    failback = "martlet mirror create back --from $STANDBY --topics '.*' --groups '.*' --adopt -b $PRIMARY"
    run("mirror", tmp_path, primary.address, tmp_path, DISASTER_RECOVERY,
        before=f"PRIMARY={primary.address} STANDBY={standby.address}",
        first={failback: "echo during-outage | martlet produce orders -b $STANDBY"})
    assert assert_same_records(primary, standby, "orders") == 11
    assert group_offsets(standby) == ["orders,0,4"]


def test_exports_restore_queues_records_and_group_offsets(make_broker, tmp_path):
    lost = make_broker(*SETTINGS, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                       "super.users=User:ANONYMOUS")
    new = make_broker(*SETTINGS)
    add_topic_and_group(lost, "customers", cleanup_policy="compact")
    martlet(lost, "queue", "declare", "jobs")
    backup, restore = (commands(kind, lost.address, DISASTER_RECOVERY) for kind in ("backup", "restore"))
    run_script(f"{backup}\nMARTLET_BROKERS={new.address}\n{restore}", tmp_path, lost.address, tmp_path)
    assert assert_same_records(lost, new, "customers") == 10
    assert group_offsets(new) == ["customers,0,4"]
    assert [queue["name"] for queue in json.loads(martlet(new, "amqp", "export"))["queues"]] == ["jobs"]
