"""Tiered storage: reads, deletions and restores with kcat and confluent-kafka, on one node and on three."""
import json
import shutil
import time

import pytest
from bucket_fixtures import (  # noqa: F401
    CLUSTER, QUICK, commit, create, key, make_tiered, metric, node, numbers, offset, read, reader, restart, send, store, value,
    wait_until_offloaded)
from clusters import cluster, make_node  # noqa: F401
from command_line import martlet, run_martlet
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness import free_port, until
from queues_fixtures import take
from share_groups import share_consumer
from stores import PROGRAMS, RealStore

# ruff: noqa: F811


@pytest.mark.parametrize("kind", PROGRAMS)
@pytest.mark.release
def test_records_in_a_real_object_store_survive_crashes_and_log_directory_loss(kind, make_tiered, tmp_path):
    if not RealStore.program(kind):
        pytest.skip(f"{kind} is not installed: make install gets it with micromamba")
    store = RealStore(kind, tmp_path / "store")
    try:
        node = make_tiered(store, "rsm.config.key.prefix=brokers/")
        create(node, "t")
        for first in range(0, 1500, 500):
            send(node, "t", range(first, first + 500))
            restart(node, "kill")
        wait_until_offloaded(node, "t")
        assert read(node, "t") == list(range(1500))
        until(lambda: store.names(f"brokers/{CLUSTER}/topics/") and store.names("/cluster/"))
        node.kill()
        node = make_tiered(store, "rsm.config.key.prefix=brokers/", "martlet.remote.purge.delay.ms=0", directory="two")
        martlet(node, "cluster", "restore", "-y")
        assert read(node, "t") == list(range(1500))
        martlet(node, "topic", "delete", "t", "-y")
        until(lambda: not store.names("/log/") and not store.names("/facts/") and not store.names("/topics/"))
    finally:
        store.close()


def test_offsets_timestamps_and_metrics_match_kafka(node, store):
    create(node, "t")
    assert [until(lambda: [offset(node, "t", -4)] == [0]), offset(node, "t", -5), offset(node, "t", -6)] == [True, -1, 0]
    first = int(time.time() * 1000) - 60_000
    send(node, "t", range(1000), first)
    wait_until_offloaded(node, "t")
    assert [offset(node, "t", timestamp) for timestamp in (-2, -4, -5, -6, -1)] == [0, 1000, 999, 1000, 1000]
    restart(node)
    for number in [0, 1, 333, 777, 999]:
        assert until(lambda: (found := offset(node, "t", first + number)) is not None and [found]) == [number]  # noqa: B023
    assert [offset(node, "t", first + 1000), offset(node, "t", -3)] == [-1, 999]
    assert read(node, "t", "-o", f"s@{first + 990}") == list(range(990, 1000))
    readers = [reader(node, "t") for _ in range(5)]
    assert [numbers(one) for one in readers] == [list(range(1000))] * 5
    size = sum(len(store.objects[name]) for name in store.names("/log/"))
    # Each chunk was downloaded only once.
    assert metric(node, 'kafka_server_brokertopicmetrics_remotefetchbytes_total{topic="t"}', "/metrics/kafka") == size
    until(lambda: metric(node, "kafka_server_brokertopicmetrics_remotelogsizebytes", "/metrics/kafka") == size)
    node.stop()
    run_martlet("log", "verify", node.directory, text=False, timeout=None)


def test_read_committed_consumers_and_share_groups_read_from_the_bucket(node):
    create(node, "t")
    producers = [Producer({"bootstrap.servers": node.address, "transactional.id": name, "batch.num.messages": 10}) for name in "ab"]
    for producer in producers:
        producer.init_transactions(60)
    # One transaction spans many objects and is aborted after the other producer's transactions have ended.
    producers[1].begin_transaction()
    for iteration in range(6):
        producers[0].begin_transaction()
        for number in range(iteration * 100, iteration * 100 + 100):
            producers[0].produce("t", value(number), partition=0)
            producers[1].produce("t", value(900_000), partition=0)
        assert [producer.flush(60) for producer in producers] == [0, 0]
        (producers[0].abort_transaction if iteration % 2 else producers[0].commit_transaction)(60)
    assert offset(node, "t", -5) < 100
    producers[1].abort_transaction(60)
    send(node, "t", [600])
    wait_until_offloaded(node, "t")
    committed = [number for number in range(601) if number // 100 % 2 == 0]
    assert read(node, "t", "-X", "isolation.level=read_committed") == committed
    assert len(read(node, "t", "-X", "isolation.level=read_uncommitted")) == 1201
    restart(node)
    martlet(node, "group", "set", "g", "share.auto.offset.reset=by_duration:PT1H", "share.isolation.level=read_committed")
    consumer = share_consumer(node.address, "g", "t", max_poll_records=500)
    assert sorted(int(text[:6]) for text in take(consumer, len(committed))) == committed
    consumer.close()


def test_delete_records_retention_and_disabling_tiering_remove_objects(node, store):
    create(node, "t")
    send(node, "t", range(1000))
    wait_until_offloaded(node, "t")
    martlet(node, "topic", "delete-records", "t", "--offset", "333", "--execute")
    until(lambda: all(int(name.split("/")[-1][21:41]) > 333 for name in store.names(".log"))
          and store.names("start-0000000000-00000000000000000333"))
    assert read(node, "t") == list(range(333, 1000))
    martlet(node, "topic", "set", "t", "retention.bytes=60000", "-y")
    until(lambda: offset(node, "t", -2) > 500 and len(store.names("/facts/")) == len(store.names(".log")) <= 4)
    assert 500 < read(node, "t")[0] <= 1000 - 60000 // 220

    def refused(*settings):
        return martlet(node, "topic", "set", "t", *settings, "-y", check=False).stderr
    assert "remote.log.delete.on.disable=true" in refused("remote.storage.enable=false")
    assert "local.retention.ms=-2" in refused("remote.log.copy.disable=true")
    assert "compacted" in refused("cleanup.policy=compact")
    assert "between 0 and retention.bytes" in refused("local.retention.bytes=60001")
    assert "it is managed by the brokers" in refused(f"martlet.remote.id={CLUSTER}")
    martlet(node, "topic", "set", "t", "remote.log.copy.disable=true", "local.retention.ms=-2", "retention.bytes=-1")
    start = offset(node, "t", -2)
    send(node, "t", range(1000, 1400))
    assert read(node, "t") == list(range(start, 1400)) and offset(node, "t", -5) == 999
    martlet(node, "topic", "set", "t", "remote.storage.enable=false", "remote.log.delete.on.disable=true")
    until(lambda: offset(node, "t", -2) == 1000 and not store.names("/log/") and not store.names("/facts/"))
    martlet(node, "topic", "set", "t", "remote.storage.enable=true", "remote.log.copy.disable=false", "local.retention.ms=1")
    wait_until_offloaded(node, "t")
    restart(node, "kill")
    assert read(node, "t") == list(range(1000, 1400))
    martlet(node, "topic", "set", "t", "retention.ms=1", "-y")
    until(lambda: offset(node, "t", -2) == 1400 and not store.names(".log") and not store.names("/facts/"))


def test_deleted_topic_is_restored_without_its_deleted_records(node, store):
    create(node, "t", "-p", "2")
    send(node, "t", range(500))
    wait_until_offloaded(node, "t")
    martlet(node, "topic", "delete-records", "t", "--offset", "55", "-p", "0", "--execute")
    until(lambda: store.names("/start-") and store.names("/topics/"))
    assert "nothing to restore" in martlet(node, "topic", "restore", "t", "-y", check=False).stderr
    martlet(node, "topic", "delete", "t", "-y")
    until(lambda: json.loads(martlet(node, "topic", "restore", "-o", "json").stdout)[0]["state"] == "deleted")
    create(node, "t")
    assert "--as NAME" in martlet(node, "topic", "restore", "t", "-y", check=False).stderr
    assert martlet(node, "topic", "restore", "other", check=False).returncode == 3
    plan = martlet(node, "topic", "restore", "t", "--as", "old", "--dry-run").stdout
    assert "old: 2 partitions, 445 records" in plan and "Will not be restored" in plan
    plan = json.loads(martlet(node, "topic", "restore", "t", "--as", "old", "--execute", "--dry-run", "--json").stdout)
    assert plan["restored"][0].startswith("old: 2 partitions") and plan["not_restored"]
    martlet(node, "topic", "restore", "t", "--as", "old", "-y")
    martlet(node, "cluster", "set", "martlet.remote.purge.delay.ms=0")
    send(node, "old", range(500, 700))
    wait_until_offloaded(node, "old")
    assert read(node, "old") == list(range(55, 700)) and read(node, "t") == []


def test_lost_cluster_is_restored_with_its_settings_and_offsets(node, store, make_tiered):
    create(node, "t")
    martlet(node, "topic", "create", "plain", "-p", "3", "-c", "retention.ms=12345678")
    martlet(node, "queue", "create", "jobs")
    martlet(node, "topic", "set", "queue.jobs", "remote.storage.enable=true")
    martlet(node, "cluster", "set", "message.max.bytes=2000000")
    martlet(node, "quota", "set", "--client-id", "greedy", "--produce", "1MB")
    for topic in ["t", "queue.jobs"]:
        send(node, topic, range(30))
    worker = share_consumer(node.address, "queue.jobs", "queue.jobs")
    done = len(take(worker, 10))
    worker.close()
    wait_until_offloaded(node, "t")
    until(lambda: offset(node, "queue.jobs", -5) == 29)
    # Set up records that are never uploaded, and a group that has consumed some of them.
    store.fault = lambda method, name: (507, "Full") if method == "PUT" and "/facts/" in name else None
    for group, position in [("early", 7), ("late", 35)]:
        consumer = Consumer({"bootstrap.servers": node.address, "group.id": group})
        until(lambda: commit(consumer, position))  # noqa: B023
        consumer.close()
    saved = [b'["early","t",0,7]', b'["late","t",0,35]', f'["queue.jobs","queue.jobs",0,{done}]'.encode(), b"greedy", b"12345678"]
    until(lambda: all(any(part in store.objects.get(name, b"") for name in store.names()) for part in saved))
    send(node, "t", range(30, 40))
    node.kill()
    store.fault = lambda *_: None

    foreign_broker = make_tiered(store, directory="stranger", cluster="AAAAAAAAAAAAAAAAAAAAAw")
    assert f"cluster.id={CLUSTER}" in martlet(foreign_broker, "cluster", "restore", "-y", check=False).stderr
    node = make_tiered(store, directory="two")
    plan = martlet(node, "cluster", "restore", "-y").stdout
    assert "t: 1 partition, 30 records" in plan and "created empty: plain" in plan.split("Will not be restored")[1]
    assert read(node, "t") == list(range(30))
    for group, position in [("early", 7), ("late", 30)]:
        consumer = Consumer({"bootstrap.servers": node.address, "group.id": group})
        assert consumer.committed([TopicPartition("t", 0)], 60)[0].offset == position
        consumer.close()
    worker = share_consumer(node.address, "queue.jobs", "queue.jobs")
    assert [int(text[:6]) for text in take(worker, 30 - done)] == list(range(done, 30))
    worker.close()
    assert "12345678" in martlet(node, "topic", "settings", "plain", "-o", "json").stdout
    assert "2000000" in martlet(node, "cluster", "settings", "-o", "json").stdout and "greedy" in martlet(node, "quota",
                                                                                                          "list").stdout
    send(node, "t", range(30, 60))
    wait_until_offloaded(node, "t")
    assert read(node, "t") == list(range(60))
    assert "already owns the bucket" in martlet(node, "cluster", "restore", "-y", check=False).stderr


def test_large_sequential_read_leaves_few_chunks_in_the_cache(make_tiered, store):
    node = make_tiered(store, "martlet.remote.cache.bytes=800000")
    create(node, "t")
    send(node, "t", range(3000))
    wait_until_offloaded(node, "t")
    assert read(node, "t") == list(range(3000))
    # Of the 630 kB read, the cache keeps an eighth of its capacity, plus the chunks that were in flight with the last
    # one.
    assert 0 < metric(node, "martlet_bucket_cache_bytes") < 250_000


def test_fetch_of_many_remote_partitions_does_not_delay_local_records(make_tiered, store):
    count = 250
    node = make_tiered(store)
    create(node, "wide", "-p", str(count))
    martlet(node, "topic", "create", "warm")
    producer = Producer({"bootstrap.servers": node.address, "log_level": 0})
    for partition in range(count):
        producer.produce("wide", str(partition), partition=partition)
    assert producer.flush(120) == 0
    until(lambda: len(list(node.directory.glob("wide-*/local-start-offset"))) == count, 240)
    store.fault = lambda method, name: (503, "SlowDown") if method == "GET" and name.endswith(".log") else None
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": "g", "auto.offset.reset": "error", "log_level": 0})
    consumer.assign([TopicPartition("warm", 0, 0), *(TopicPartition("wide", partition, 0) for partition in range(count))])
    found = []

    def has(number):
        found.extend(message.value() for message in consumer.consume(count, 0.1))
        return len(found) >= number

    send(node, "warm", [1])
    until(lambda: has(1))
    store.fault = lambda *_: None
    until(lambda: has(count + 1))
    assert found[0] == value(1).encode() and sorted(map(int, found[1:])) == list(range(count))
    consumer.close()


def test_replica_keeps_its_remote_records_when_moved_to_another_log_directory(make_tiered, store, tmp_path):
    directories = [tmp_path / "one" / name for name in ("data", "more")]
    node = make_tiered(store, f"log.dirs={directories[0]},{directories[1]}")
    create(node, "t")
    send(node, "t", range(500))
    wait_until_offloaded(node, "t")
    target = next(directory for directory in directories if not (directory / "t-0").exists())
    (tmp_path / "plan.json").write_text(json.dumps(
        {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1], "log_dirs": [str(target)]}]}))
    martlet(node, "cluster", "reassign", "--execute", "--reassignment-json-file", str(tmp_path / "plan.json"))
    until((target / "t-0").exists)
    send(node, "t", range(500, 510))
    restart(node, "kill")
    assert read(node, "t") == list(range(510))


def test_tiered_topics_survive_leader_and_disk_failures_on_three_nodes(make_node, store):
    controller = free_port()
    settings = dict(setting.split("=") for setting in store.settings + QUICK)
    settings |= {"controller.quorum.voters": f"1@127.0.0.1:{controller}", "broker.session.timeout.ms": 20_000}
    nodes = [make_node(port, **settings) for port in [controller, None, None]]
    for member in nodes:
        member.start()
    first = nodes[0]
    until(lambda: all(" broker started " in node.log.read_text() for node in nodes))
    until(lambda: martlet(first, "cluster", "health", check=False).returncode == 0)
    create(first, "t", "--replica-assignment", "2:3")
    # This topic first appears in the metadata log without tiered storage.
    martlet(first, "topic", "create", "single", "--replica-assignment", "3")
    martlet(first, "topic", "set", "single", "remote.storage.enable=true", "local.retention.ms=1", "-y")

    def state():
        return AdminClient({"bootstrap.servers": first.address, "log_level": 0}).list_topics(timeout=60).topics["t"].partitions[0]

    def local_start(node, topic="t"):
        file = node.directory / f"{topic}-0/local-start-offset"
        return int(file.read_text().splitlines()[0]) if file.exists() else 0
    send(first, "t", range(600))
    send(first, "single", range(300))
    until(lambda: [local_start(node) for node in nodes[1:]] == [600, 600] and local_start(nodes[2], "single") == 300)

    # A new replica can join the ISR while the bucket is unavailable, but a partition's only replica must wait for the
    # bucket.
    store.fault = lambda *_: "drop"
    nodes[2].kill()
    until(lambda: state().isrs == [2])
    shutil.rmtree(nodes[2].directory)
    send(first, "t", range(600, 700))
    nodes[2].start()
    until(lambda: len(state().isrs) == 2)
    assert local_start(nodes[2]) == 600 and offset(nodes[2], "single", -1) is None
    nodes[1].kill()
    until(lambda: state().leader == 3)
    waiting = reader(first, "t")
    send(first, "t", range(700, 800))
    store.fault = lambda *_: None
    assert numbers(waiting) in (list(range(end)) for end in range(700, 801))
    assert read(first, "t") == list(range(800))
    until(lambda: offset(nodes[2], "single", -1) == 300)
    send(first, "single", range(300, 400))
    assert read(first, "single") == list(range(400))
