"""A `metadata.log.dir` that is not one of `log.dirs` gets no replicas, and keeps serving those that it has."""
import errno
from contextlib import closing

import pytest
from admin_listener import SETTING, admin_port, send_request
from command_line import martlet
from confluent_kafka import Producer
from disk_faults import FaultyDisk
from harness import until
from kafka import errors
from kafka.admin import KafkaAdminClient
from replication_fixtures import consume, described, make, produce


@pytest.fixture
def data(tmp_path):
    (tmp_path / "disks").mkdir()
    return tmp_path / "disks/data"


@pytest.fixture
def metadata(tmp_path):
    return tmp_path / "disks/metadata"


def replicas(directory, topic):
    return sorted(path.name for path in directory.glob(f"{topic}-*") if "." not in path.name)


def listed_directories(broker):
    with closing(KafkaAdminClient(bootstrap_servers=broker.address)) as admin:
        [report] = admin.describe_log_dirs()
    return sorted(directory["log_dir"] for directory in report["log_dirs"])


def move(broker, topic, partition, directory):
    with closing(KafkaAdminClient(bootstrap_servers=broker.address)) as admin:
        [error] = admin.alter_replica_log_dirs({(topic, partition, 1): str(directory)}).values()
    return error


def test_replicas_cannot_be_placed_or_moved_there(make_broker_on, data, metadata):
    broker = make_broker_on(data, f"metadata.log.dir={metadata}")
    make([broker], "orders", 6, 1)
    assert listed_directories(broker) == [str(data)]
    assert move(broker, "orders", 0, metadata) is errors.LogDirNotFoundError
    assert move(broker, "later", 0, metadata) is errors.LogDirNotFoundError
    make([broker], "later", 1, 1)
    assert len(replicas(data, "orders")) == 6 and replicas(data, "later") == ["later-0"]
    assert not replicas(metadata, "orders") and not replicas(metadata, "later")


def test_it_is_no_substitute_for_cordoned_directories(make_broker_on, data, metadata):
    broker = make_broker_on(data, f"metadata.log.dir={metadata}", f"cordoned.log.dirs={data}")
    until(lambda: "cordoned" in martlet(broker, "topic", "create", "orders", "--validate-only", check=False).stderr)


def test_existing_replicas_are_served_and_can_be_moved_out(make_broker_on, data, metadata):
    broker = make_broker_on(data, f"log.dirs={data},{metadata}", f"metadata.log.dir={metadata}")
    make([broker], "orders", 2, 1)
    [name] = replicas(metadata, "orders")
    partition = int(name[-1])
    produce([broker], "orders", range(10), partition)
    broker.stop()

    broker = make_broker_on(data, f"metadata.log.dir={metadata}")
    produce([broker], "orders", range(10, 20), partition)
    make([broker], "later", 4, 1)
    assert not replicas(metadata, "later")
    assert listed_directories(broker) == [str(data), str(metadata)]
    assert move(broker, "orders", partition, data) is errors.NoError
    until(lambda: listed_directories(broker) == [str(data)])
    assert replicas(data, "orders") == ["orders-0", "orders-1"]
    assert consume([broker], "orders", 20, 2) == list(range(20))


def test_node_without_an_online_data_directory_is_not_ready(make_broker_on, data, metadata, tmp_path):
    disk = FaultyDisk(tmp_path, data)
    broker = make_broker_on(data, f"metadata.log.dir={metadata}", SETTING, environment=disk.environment)
    make([broker], "orders", 1, 1, durability="fsync")
    until(lambda: send_request(admin_port(broker), "/healthz/ready")[0] == 200)
    disk.sync_error = errno.EIO
    producer = Producer({"bootstrap.servers": broker.address, "log_level": 0})
    producer.produce("orders", b"1")
    until(lambda: described([broker], "orders")[0].leader == -1)
    producer.purge()
    status, _, text = send_request(admin_port(broker), "/healthz/ready")
    assert status == 503 and b"log.dirs" in text
    assert martlet(broker, "topic", "create", "later", check=False).returncode != 0
    assert not replicas(metadata, "later") and not replicas(metadata, "orders")
