"""Failover from dead and hung disks, and restarts after a failed sync."""
import errno
import fcntl
import functools
import os
import struct
import subprocess

import command_line
import pika
import pytest
from admin_listener import admin_port, send_request
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from cost_fixtures import Peer, array, batch, data, text
from disk_faults import FaultyDisk
from full_disk_fixtures import Writer, keys, make_topic
from harness import free_port, run_as_root, until
from quorum_fixtures import cluster, live, make_node  # noqa: F401
from replication_fixtures import addresses, described, in_sync
from service_manager import ServiceManager

martlet = functools.partial(command_line.martlet, check=False, timeout=None)

STALLED, RESPONDING = "log directory is stalled", "a stalled log directory is responding again"


@pytest.fixture
def start_cluster(make_node):  # noqa: F811
    """Returns a function that starts three nodes. Each has a `disk` that injects faults below its `root`, which holds the
    log directory and, by default, a separate metadata directory.
    """
    nodes = []

    def start(prepare=lambda node: None, has_metadata_directory=True, **settings):
        ports = [free_port() for _ in range(3)]
        voters = ",".join(f"{n}@127.0.0.1:{port}" for n, port in enumerate(ports, 1))
        for port in ports:
            node = make_node(port, controller_quorum_voters=voters, martlet_admin_listener="http://127.0.0.1:0",
                             martlet_disk_stall_timeout_ms=5000, replica_high_watermark_checkpoint_interval_ms=3_600_000,
                             **settings)
            nodes.append(node)
            node.root, node.directory = node.directory, node.directory / "records"
            node.directory.mkdir(parents=True)
            node.settings["log.dirs"] = node.directory
            if has_metadata_directory:
                node.settings["metadata.log.dir"] = node.root / "metadata"
            node.disk = FaultyDisk(node.root, node.root)
            node.disk.only("/records/")
            node.environment = dict(node.disk.environment)
            prepare(node)
            node.start()
        for node in nodes:
            until(lambda: len(live(node.address)) == 3)
        return nodes

    yield start
    for node in nodes:
        node.disk.syncs_hang = node.disk.writes_hang = 0


@pytest.fixture
def mount():
    """Returns a function that mounts a loop device. Request this fixture last, so that it thaws before nodes are killed."""
    mounted = []

    def mount_on(directory, *arguments):
        run_as_root("mount", *arguments, directory)
        mounted.append(directory)

    yield mount_on
    for directory in reversed(mounted):
        subprocess.run(["fsfreeze", "--unfreeze", directory], capture_output=True)
        subprocess.run(["umount", "--lazy", directory], capture_output=True)


def make_image(path, *options):
    path.write_bytes(b"")
    os.truncate(path, 200 << 20)
    subprocess.run(["/sbin/mkfs.ext4", "-q", *options, path], check=True)
    return path


def shut_down_file_system(directory):
    """Stops an ext4 file system without flushing anything (EXT4_IOC_SHUTDOWN)."""
    descriptor = os.open(directory, os.O_RDONLY)
    fcntl.ioctl(descriptor, 0x8004587D, struct.pack("I", 2))
    os.close(descriptor)


def create(nodes, topic, replicas, **config):
    """Creates a topic whose first replica leads, and returns a writer with some acknowledged records."""
    admin = AdminClient({"bootstrap.servers": addresses(nodes)})
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[replicas], config=config)])[topic].result(60)
    writer = Writer(addresses(nodes), topic, **{"topic.metadata.refresh.interval.ms": 500, "socket.timeout.ms": 5000,
                                                  "request.timeout.ms": 5000})
    writer.write(10)
    assert writer.finish() == 0
    return writer


def leader(node, topic="t"):
    return described([node], topic)[0].leader


def get(node, path):
    status, _, body = send_request(admin_port(node), path)
    return status, body.decode()


def check_records(nodes, writer):
    assert writer.finish() == 0 and not writer.failures
    assert keys(addresses(nodes), writer.topic) == {offset: key for key, offset in writer.acknowledged.items()}


def check_rejoined(nodes, writer):
    """Checks that node 1 is in sync again, can lead, and has all records."""
    until(lambda: martlet(nodes[1], "cluster", "health").returncode == 0)
    in_sync(nodes, writer.topic, 3)
    until(lambda: martlet(nodes[1], "cluster", "elect", "preferred") and leader(nodes[1], writer.topic) == 1)
    writer.write(10)
    check_records(nodes, writer)


@pytest.mark.parametrize("error", [errno.EIO, errno.EROFS, errno.EUCLEAN], ids=errno.errorcode.get)
def test_idle_leader_on_a_dead_disk_fails_over_and_stays_out_after_a_restart(start_cluster, error):
    first, second, _ = nodes = start_cluster()
    writer = create(nodes, "t", [1, 2, 3])
    first.disk.write_error = error
    until(lambda: leader(second) == 2)
    writer.write(10)
    check_records(nodes, writer)
    until(lambda: f"{first.directory} of broker 1 is offline" in martlet(second, "cluster", "health").stdout)
    assert get(first, "/healthz/ready")[0] == 503

    first.process.terminate()
    first.process.wait(60)
    assert not (first.directory / ".kafka_cleanshutdown").exists()
    first.log.unlink()
    first.start()
    until(lambda: f"{first.directory} of broker 1 is offline" in martlet(second, "cluster", "health").stdout)
    assert f'martlet_folder_offline{{folder="{first.directory}"}} 1' in get(first, "/metrics")[1]
    writer.write(10)
    check_records(nodes, writer)

    first.kill()
    first.disk.write_error = 0
    first.start()
    check_rejoined(nodes, writer)


def test_follower_on_a_dead_disk_stays_out_of_the_isr(start_cluster):
    first, second, _ = nodes = start_cluster(replica_lag_time_max_ms=600_000)
    writer = create(nodes, "t", [2, 3, 1])
    first.disk.write_error = errno.EIO
    until(lambda: f"{first.directory} of broker 1 is offline" in martlet(second, "cluster", "health").stdout)
    in_sync(nodes[1:], "t", 2)
    writer.write(10)
    check_records(nodes, writer)


def test_volume_that_is_mounted_again_does_not_truncate_the_other_replicas(start_cluster, mount, tmp_path):
    """Detaching a volume loses its unsynced data, although the machine has not rebooted."""
    def prepare(node):
        if node.number == 1:
            mount(node.directory, "-o", "loop", make_image(tmp_path / "image"))

    first, second, _ = nodes = start_cluster(prepare, martlet_log_writeback="false")
    writer = create(nodes, "t", [1, 2], **{"min.insync.replicas": 2})
    subprocess.run(["sync", "--file-system", first.directory], check=True)
    writer.write(10)
    assert writer.finish() == 0
    second.kill()
    in_sync([first], "t", 1)
    shut_down_file_system(first.directory)
    first.kill()
    run_as_root("umount", first.directory)
    mount(first.directory, "-o", "loop", tmp_path / "image")
    second.start()
    until(lambda: 2 in live(second.address))
    first.start()
    in_sync(nodes, "t", 2)
    check_records(nodes, writer)


def test_hung_disk_hands_over_only_the_partitions_that_have_other_replicas(start_cluster):
    first, second, _ = nodes = start_cluster()
    writer, alone = create(nodes, "t", [1, 2, 3], durability="fsync"), create(nodes, "alone", [1])
    first.disk.syncs_hang = 1
    writer.write(10)
    check_records(nodes, writer)
    assert leader(second) == 2 and leader(second, "alone") == 1
    assert STALLED in first.log.read_text()
    assert f'martlet_folder_stalled{{folder="{first.directory}"}} 1' in get(first, "/metrics")[1]
    assert get(first, "/healthz/ready") == (503, f"the disk holding {first.directory} is not responding\n")
    health = martlet(second, "cluster", "health")
    assert health.returncode == 10 and f"broker 1 is waiting for the disk containing {first.directory}" in health.stdout
    alone.write(10)
    check_records(nodes, alone)

    first.disk.syncs_hang = 0
    check_rejoined(nodes, writer)
    assert RESPONDING in first.log.read_text()


def produce_error(node, topic):
    """Returns the error code of an acks=1 write on a new connection, or None if the connection's event loop is blocked."""
    peer = Peer(int(node.address.rsplit(":", 1)[1]))
    with peer.socket, peer.stream:
        peer.socket.settimeout(1)
        partition = array(struct.pack(">i", 0) + data(batch()))
        try:
            response = peer.send_request(0, 3, struct.pack(">hhi", -1, 1, 1000) + array(text(topic) + partition))
        except TimeoutError:
            return None
    return struct.unpack_from(">h", response, 14 + len(topic))[0]


def test_fenced_broker_refuses_writes_to_its_healthy_disk(start_cluster):
    def add_healthy_disk(node):
        node.settings["log.dirs"] = f"{node.root / 'healthy'},{node.directory}"

    first, second, _ = nodes = start_cluster(add_healthy_disk, martlet_threads=8)
    create(nodes, "healthy", [1, 2, 3])
    writer = create(nodes, "t", [1, 2, 3])
    assert (first.root / "healthy/healthy-0").exists() and (first.directory / "t-0").exists()
    first.disk.writes_hang = 1
    writer.write(10)
    until(lambda: leader(second, "healthy") == 2)
    # If loop 0 is the blocked one, the node accepts no connections.
    until(lambda: 0 not in [produce_error(first, "healthy") for _ in range(8)])
    first.disk.writes_hang = 0
    check_rejoined(nodes, writer)


def is_closed_on_request(peer):
    try:
        peer.send(18, 0, b"")
        return peer.socket.recv(65536) == b""
    except TimeoutError:
        return False
    except ConnectionError:
        return True


def test_broker_whose_first_loop_is_blocked_closes_the_connections_of_its_other_loops(start_cluster):
    first, second, _ = nodes = start_cluster(has_metadata_directory=False, martlet_threads=4, martlet_loop_stall_timeout_ms=3000)
    writer = create(nodes, "t", [1, 2, 3])
    peers = [Peer(int(first.address.rsplit(":", 1)[1])) for _ in range(4)]
    for peer in peers:
        peer.send_request(18, 0, b"")
        peer.socket.settimeout(0.5)
    # The first loop appends to the metadata log.
    first.disk.writes_hang = 1
    martlet(second, "topic", "set", "t", "retention.ms=-1", "--timeout", "2s")
    until(lambda: 1 not in (live(second.address) or [1]))
    until(lambda: any(is_closed_on_request(peer) for peer in peers))
    first.disk.writes_hang = 0
    check_rejoined(nodes, writer)


def test_broker_that_is_killed_while_its_disk_hangs_rejoins(start_cluster):
    first, second, _ = nodes = start_cluster()
    writer = create(nodes, "t", [1, 2, 3])
    first.disk.syncs_hang = 1
    until(lambda: leader(second) == 2)
    first.kill()
    first.disk.syncs_hang = 0
    first.start()
    check_rejoined(nodes, writer)


def test_queues_and_coordinators_leave_a_node_whose_only_disk_hangs(start_cluster):
    def add_amqp(node):
        node.amqp = pika.ConnectionParameters("127.0.0.1", free_port(), heartbeat=0, stack_timeout=90)
        node.settings["martlet.amqp.listeners"] = f"AMQP://127.0.0.1:{node.amqp.port}"

    # Rolling a metadata segment would block loop 0, and the node could then not tell `cluster health` about its disk.
    nodes = start_cluster(add_amqp, has_metadata_directory=False, offsets_topic_num_partitions=3,
                          share_coordinator_state_topic_num_partitions=3, internal_metadata_log_segment_bytes=1 << 30)
    writer = create(nodes, "t", [1, 2, 3], durability="fsync")

    def commit_and_publish(node, offset):
        for group in "abcdef":
            consumer = Consumer({"bootstrap.servers": node.address, "group.id": group})
            consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)
            consumer.close()
        with pika.BlockingConnection(node.amqp) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            for queue in "abc":
                channel.queue_declare(queue, durable=True)
                channel.basic_publish("", queue, str(offset), pika.BasicProperties(delivery_mode=2))

    commit_and_publish(nodes[1], 1)
    nodes[0].disk.syncs_hang = 1
    until(lambda: 1 not in (live(nodes[1].address) or [1]))
    commit_and_publish(nodes[1], 2)
    writer.write(10)
    check_records(nodes[1:], writer)
    until(lambda: f"disk containing {nodes[0].directory}" in martlet(nodes[1], "cluster", "health").stdout)
    nodes[0].disk.syncs_hang = 0
    check_rejoined(nodes, writer)


@pytest.mark.parametrize("loops", [1, 8])
def test_frozen_file_system_fails_over_without_failing_the_liveness_checks(start_cluster, mount, tmp_path, loops):
    manager = ServiceManager(f"{tmp_path}/notify")

    def prepare(node):
        if node.number == 1:
            mount(node.directory, "-o", "loop", make_image(tmp_path / "image"))
            node.environment |= {"NOTIFY_SOCKET": manager.address, "WATCHDOG_USEC": "60000000"}

    first, second, _ = nodes = start_cluster(prepare, martlet_threads=loops, martlet_loop_stall_timeout_ms=3000)
    writer = create(nodes, "t", [1, 2, 3])
    run_as_root("fsfreeze", "--freeze", first.directory)
    writer.write(10)
    until(lambda: 1 not in (live(second.address) or [1]))
    check_records(nodes[1:], writer)
    until(lambda: STALLED in first.log.read_text() and "an event loop is stuck" in first.log.read_text())
    assert get(first, "/healthz/live")[0] == 200
    assert str(first.directory) in get(first, "/healthz/ready")[1]
    assert f'martlet_folder_stalled{{folder="{first.directory}"}} 1' in get(first, "/metrics")[1]
    # More keepalives than the socket can have buffered before the freeze.
    for _ in range(12):
        manager.until("WATCHDOG=1")

    run_as_root("fsfreeze", "--unfreeze", first.directory)
    check_rejoined(nodes, writer)


@pytest.mark.parametrize("has_metadata_directory", [True, False], ids=["data disks", "all disks"])
@pytest.mark.parametrize("hang", ["syncs_hang", "writes_hang"])
def test_cluster_recovers_after_all_disks_have_stalled_together(start_cluster, hang, has_metadata_directory):
    nodes = start_cluster(has_metadata_directory=has_metadata_directory, martlet_loop_stall_timeout_ms=3000, martlet_threads=2)
    writer = create(nodes, "t", [1, 2, 3], durability="fsync", **{"min.insync.replicas": 2})
    for node in nodes:
        setattr(node.disk, hang, 1)
    writer.write(10)
    until(lambda: all(STALLED in node.log.read_text() for node in nodes))
    # Give the brokers time to react. Nothing can be acknowledged meanwhile.
    assert writer.finish(10) > 0
    for node in nodes:
        assert get(node, "/healthz/live")[0] == 200
        setattr(node.disk, hang, 0)
    check_records(nodes, writer)
    until(lambda: martlet(nodes[0], "cluster", "health").returncode == 0)
    assert all(node.running() for node in nodes)
    # Each broker may give up the leadership once, and then one is elected again.
    epochs = (nodes[0].directory / "t-0/leader-epoch-checkpoint").read_text().splitlines()[2:]
    assert int(epochs[-1].split()[0]) <= 4


@pytest.mark.parametrize("durability", ["fsync", "page-cache"])
def test_records_of_a_failed_sync_survive_a_reboot_after_a_restart(make_broker_on, mount, tmp_path, durability):
    """A thin-provisioned volume whose pool fills up. Without fsync, only the kernel's writeback sees the failure."""
    pool, disk = tmp_path / "pool", tmp_path / "disk"
    pool.mkdir(), disk.mkdir()
    mount(pool, "-t", "tmpfs", "-o", "size=400M", "none")
    image = make_image(pool / "image", "-b", "4096", "-J", "size=4", "-E", "lazy_itable_init=0,lazy_journal_init=0,nodiscard")
    subprocess.run(["fallocate", "--length", "200M", image], check=True)
    mount(disk, "-o", "loop", image)
    broker = make_broker_on(disk / "data", "replica.high.watermark.checkpoint.interval.ms=3600000",
                            "martlet.log.writeback=false")
    make_topic(broker.address, durability=durability)
    writer = Writer(broker.address)
    writer.write(10)
    assert writer.finish() == 0
    # Only free blocks lose their backing, so the file system's own structures stay writable.
    subprocess.run(["sync", "--file-system", disk], check=True)
    run_as_root("fstrim", disk)
    usage = os.statvfs(pool)
    run_as_root("mount", "-o", f"remount,size={(usage.f_blocks - usage.f_bfree) * usage.f_frsize + 200_000}", pool)
    writer.write(100)
    if durability == "fsync":
        assert broker.process.wait(60) == 1
    else:
        assert writer.finish() == 0
        broker.kill()
        # Unlike fsync, this leaves the error for the next process that syncs the file.
        subprocess.run(["sync", "--file-system", disk], capture_output=True)
    run_as_root("mount", "-o", "remount,size=400M", pool)

    broker.start()
    writer.write(10)
    assert writer.finish() == 0
    broker.stop()
    # Remounting empties the page cache, as a reboot does.
    run_as_root("umount", disk)
    mount(disk, "-o", "loop", image)
    broker.start()
    check_records([broker], writer)
