"""Reads every file in a log directory with both `martlet` and a reference reader based only on Docs/reference/storage-format.md."""
import base64
import concurrent.futures
import json
import random
import re
import shutil
import time

import confluent_kafka
import confluent_kafka.admin
import data_files
import kafka
import pytest
import recorded
from clients import CLIENTS, CODECS, KcatClient, record
from command_line import run_martlet
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from harness import until
from kafka_log_dirs_fixtures import SETTINGS as KAFKA_SETTINGS
from kafka_log_dirs_fixtures import header_pairs, open_once, plain, read_partition

DUMPED = {"log", "index", "timeindex", "txnindex", "snapshot"}
METADATA = "__cluster_metadata"
OFFSETS = "__consumer_offsets"
METADATA_INTERVAL = 4096


# Expected output of `martlet offsets --segment FILE --records -o json`, derived from the reference reader.

def content(name, data):
    """Returns UTF-8 data under the key `name`, and other bytes Base64-encoded under `name` + "Base64"."""
    if data is None:
        return {name: None}
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {name + "Base64": base64.b64encode(data).decode()}


def size(data):
    return -1 if data is None else len(data)


def none_if_minus_one(number):
    return None if number == -1 else number


def expected_log_lines(batches):
    for batch in batches:
        yield {
            "baseOffset": batch.base_offset, "lastOffset": batch.last_offset, "count": batch.count,
            "baseSequence": batch.base_sequence, "lastSequence": batch.last_sequence, "producerId": batch.producer,
            "producerEpoch": batch.producer_epoch, "partitionLeaderEpoch": batch.leader_epoch,
            "isTransactional": batch.is_transactional, "isControl": batch.is_control,
            "deleteHorizonMs": batch.delete_horizon, "position": batch.position,
            "LogAppendTime" if batch.has_log_append_time else "CreateTime": batch.max_timestamp, "size": batch.size,
            "magic": 2, "compresscodec": batch.codec, "crc": batch.checksum, "isvalid": True}
        for entry in batch.records:
            line = {
                "offset": entry.offset, "time": entry.timestamp, "keySize": size(entry.key),
                "valueSize": size(entry.value), "sequence": batch.sequence_of(entry),
                "headerKeys": [{"key": name} | content("value", value) for name, value in entry.headers]}
            line |= content("key", entry.key) | content("payload", entry.value)
            if batch.is_control:
                kind, epoch = entry.marker()
                if kind in (data_files.ABORT, data_files.COMMIT):
                    line |= {"endTxnMarker": "ABORT" if kind == data_files.ABORT else "COMMIT", "coordinatorEpoch": epoch}
            yield line


def expected_producer_line(producer):
    line = {"producerId": producer.producer, "producerEpoch": producer.epoch,
            "coordinatorEpoch": producer.coordinator_epoch,
            "currentTxnFirstOffset": none_if_minus_one(producer.transaction_offset),
            "lastTimestamp": producer.timestamp}
    if producer.last_offset != -1:
        line |= {"firstSequence": producer.first_sequence, "lastSequence": producer.last_sequence,
                 "lastOffset": producer.last_offset, "offsetDelta": producer.delta, "timestamp": producer.timestamp}
    return line


def expected_lines(kind, content):
    if kind == "log":
        return list(expected_log_lines(content))
    if kind == "index":
        return [{"offset": offset, "position": position} for offset, position in content]
    if kind == "timeindex":
        return [{"timestamp": timestamp, "offset": offset} for timestamp, offset in content]
    if kind == "txnindex":
        return [{"version": 0, "producerId": entry.producer, "firstOffset": entry.first_offset,
                 "lastOffset": entry.marker_offset, "lastStableOffset": entry.last_stable_offset} for entry in content]
    return [expected_producer_line(producer) for producer in content]


def without_snake_case_copies(fields):
    """Checks that each of Kafka's field names is repeated in snake_case, and removes the copies."""
    for name in list(fields):
        if (copy := re.sub("(?<=.)([A-Z])", r"_\1", name).lower()) != name:
            assert fields.pop(copy) == fields[name]
    return fields


def dumped_lines(path):
    result = run_martlet("offsets", "--segment", path, "--records", "-o", "json", check=False, text=False, timeout=None)
    assert result.returncode == 0 and result.stderr == b"", (path, result.stderr)
    lines = [without_snake_case_copies(json.loads(line)) for line in result.stdout.splitlines()]
    for line in lines:
        if "keySize" in line:
            line["headerKeys"] = [without_snake_case_copies(header) for header in line["headerKeys"]]
            line["time"] = line.pop("CreateTime" if "CreateTime" in line else "LogAppendTime")
            # Decoded internal records are compared with Kafka's output in test_kafka_log_dirs.py.
            line.pop("decoded", None)
    return lines


def undeleted(path, scratch):
    """Returns the file under its name before deletion, because `martlet` expects an index next to its log file."""
    if path.suffix != ".deleted":
        return path
    copies = scratch / "undeleted" / path.parent.name
    if not copies.exists():
        copies.mkdir(parents=True)
        for deleted in path.parent.glob("*.deleted"):
            shutil.copy(deleted, copies / deleted.stem)
    return copies / path.stem


def compare_every_file(directory, scratch):
    """Reads each file under `directory` with both readers.

    Returns the number of files of each kind, and each file's contents according to the reference reader.
    """
    counts, contents = {}, {}
    for path in sorted(path for path in directory.rglob("*") if not path.is_dir()):
        kind = data_files.kind_of(path.name)
        assert kind is not None, f"the reader does not know {path}"
        counts[kind] = counts.get(kind, 0) + 1
        try:
            content = contents[path] = data_files.read(path.name, path.read_bytes())
        except Exception as error:
            raise AssertionError(f"the reader does not understand {path}") from error
        if kind in DUMPED:
            ours, theirs = expected_lines(kind, content), dumped_lines(undeleted(path, scratch))
            for mine, other in zip(ours, theirs):
                assert mine == other, path
            assert len(ours) == len(theirs), path
    return counts, contents


# Invariants of a log directory.

class Partition:
    """A partition directory and its segments."""

    def __init__(self, directory, contents):
        self.directory = directory
        self.files = {path.name: content for path, content in contents.items() if path.parent == directory}
        self.segments = {data_files.base_of(name): content for name, content in sorted(self.files.items())
                         if name.endswith(".log")}
        self.batches = [batch for batches in self.segments.values() for batch in batches]
        self.begin, self.active = min(self.segments), max(self.segments)
        self.end = max([self.active] + [batch.last_offset + 1 for batch in self.batches])

    def is_gone(self, offset):
        """Whether retention or compaction has removed the batch that contained the offset."""
        return not any(batch.base_offset <= offset <= batch.last_offset for batch in self.batches)

    def records(self):
        return {entry.offset: entry for batch in self.batches if not batch.is_control for entry in batch.records
                if entry.offset >= self.begin}

    def of_kind(self, suffix):
        """Maps the base offset in the file name to the contents, for each file with this suffix."""
        return {data_files.base_of(name): content for name, content in self.files.items() if name.endswith(suffix)}


def check_segments(partition):
    boundaries = [*partition.segments, partition.end + 1]
    for (base, batches), following in zip(partition.segments.items(), boundaries[1:]):
        assert all(base <= batch.base_offset and batch.last_offset < following for batch in batches), base
        for batch in batches:
            times = [entry.timestamp for entry in batch.records]
            assert not times or max(times) == batch.max_timestamp, batch


def running_max_timestamps(batches):
    """Returns, per batch, the max timestamp so far and the last offset of the first batch with that timestamp."""
    peaks, peak = [], (-1, None)
    for batch in batches:
        if batch.max_timestamp > peak[0]:
            peak = batch.max_timestamp, batch.last_offset
        peaks.append(peak)
    return peaks


def check_indexes(partition, interval=None):
    """Checks the index entries. Given an index interval, also checks that no expected entry is missing."""
    assert set(partition.of_kind(".index")) == set(partition.of_kind(".timeindex")) == set(partition.segments)
    for base, batches in partition.segments.items():
        index, time_index = partition.of_kind(".index")[base], partition.of_kind(".timeindex")[base]
        location = partition.directory.name, base
        at = {(batch.last_offset, batch.position): number for number, batch in enumerate(batches)}
        peaks = running_max_timestamps(batches)
        assert all(entry in at for entry in index), location
        assert all(entry in peaks for entry in time_index), location
        for entry in index + [key for key in list(at)[-1:]]:
            peak = peaks[at[entry]]
            assert peak[0] == -1 or peak in time_index, (location, entry)
        if interval is not None:
            due, last = [], 0
            for batch in batches:
                if batch.position - last > interval:
                    due.append((batch.last_offset, batch.position))
                    last = batch.position
            assert index == due, location


def check_epochs(partition):
    entries = partition.files["leader-epoch-checkpoint"]
    for before, after in zip(entries, entries[1:]):
        assert before[0] < after[0] and before[1] < after[1], partition.directory.name
    for batch in partition.batches:
        if batch.last_offset >= partition.begin:
            started_epochs = [epoch for epoch, offset in entries if offset <= max(batch.base_offset, partition.begin)]
            assert started_epochs and started_epochs[-1] == batch.leader_epoch, (partition.directory.name, batch)


def check_producers(partition, alive_after):
    """Checks that each producer snapshot matches the batches before it.

    Producers that have written nothing since `alive_after` may have expired.
    """
    for offset, producers in partition.of_kind(".snapshot").items():
        location = partition.directory.name, offset
        reported = {}
        for batch in partition.batches:
            if batch.last_offset >= offset or batch.producer == -1:
                continue
            state = reported.setdefault(batch.producer, data_files.Producer(batch.producer, -1, -1, -1, 0, -1, -1, -1))
            if batch.producer_epoch != state.epoch:
                state = reported[batch.producer] = data_files.Producer(
                    batch.producer, batch.producer_epoch, -1, -1, 0, -1, state.coordinator_epoch, -1)
            state.timestamp = batch.max_timestamp
            if batch.is_control:
                _, state.coordinator_epoch = batch.records[0].marker()
                state.transaction_offset = -1
                continue
            state.last_sequence, state.last_offset = batch.last_sequence, batch.last_offset
            state.delta = batch.last_offset - batch.base_offset
            if batch.is_transactional and state.transaction_offset == -1:
                state.transaction_offset = batch.base_offset
        for producer in producers:
            known = reported.pop(producer.producer, None)
            if known is None or known.last_offset < producer.last_offset:
                # The producer's latest batch has since been removed.
                assert partition.is_gone(producer.last_offset), location
            else:
                assert producer == known, location
        assert all(state.timestamp < alive_after for state in reported.values()), (location, reported)


def check_aborted(partition):
    """Checks that each segment's transaction index contains exactly that segment's abort markers."""
    open_since, aborted = {}, {base: [] for base in partition.segments}
    for base, batches in partition.segments.items():
        for batch in batches:
            if not batch.is_transactional:
                continue
            if not batch.is_control:
                open_since.setdefault(batch.producer, batch.base_offset)
                continue
            first = open_since.pop(batch.producer, None)
            if batch.records[0].marker()[0] == data_files.ABORT:
                stable = min([batch.last_offset + 1, *open_since.values()])
                aborted[base].append((batch.producer, first, batch.last_offset, stable))
    for base, due in aborted.items():
        entries = partition.of_kind(".txnindex").get(base, [])
        assert len(entries) == len(due), (partition.directory.name, base)
        for entry, (producer, first, marker, stable) in zip(entries, due):
            assert (entry.producer, entry.marker_offset, entry.last_stable_offset) == (producer, marker, stable), entry
            assert entry.first_offset == first or first is None and partition.is_gone(entry.first_offset), entry


def inventory_entry(partition):
    """Returns the first offset, end offset and digest, as recorded during a graceful shutdown."""
    digest = 0xcbf29ce484222325
    sizes = [(base, sum(batch.size for batch in batches)) for base, batches in partition.segments.items()]
    last = partition.segments[partition.active]
    for word in [word for pair in sizes for word in pair] + [last[-1].checksum if last else 0]:
        digest = (digest ^ word) * 0x100000001b3 % 2**64
    return min(partition.segments), partition.end, digest


def check_log_dir(directory, contents, interval=None, alive_after=0):
    """Checks all invariants that hold after a graceful shutdown. Returns the partitions keyed by (topic, partition)."""
    checkpoint = {name: contents.get(directory / f"{name}-checkpoint", {}) for name in
                  ("recovery-point-offset", "replication-offset", "log-start-offset", "cleaner-offset")}
    ends, partitions = {}, {}
    for path in sorted(path for path in directory.iterdir() if path.is_dir() and not path.name.endswith("-delete")):
        topic, number = path.name.rsplit("-", 1)
        key = topic, int(number)
        partition = partitions[key] = Partition(path, contents)
        partition.begin = checkpoint["log-start-offset"].get(key, partition.begin)
        assert min(partition.segments) <= partition.begin <= partition.end, path
        assert checkpoint["cleaner-offset"].get(key, 0) <= partition.active, path
        check_segments(partition)
        check_indexes(partition, METADATA_INTERVAL if interval and topic == METADATA else interval)
        check_epochs(partition)
        check_producers(partition, alive_after)
        check_aborted(partition)
        ends[key] = partition.end
    metadata = METADATA, 0
    clean = contents[directory / ".kafka_cleanshutdown"]
    inventory = contents.get(directory / "log-inventory")
    assert inventory is None or inventory == {
        key: (clean["brokerEpoch"], *inventory_entry(found)) for key, found in partitions.items() if key != metadata}
    for name in "recovery-point-offset", "replication-offset":
        found = checkpoint[name]
        assert {**found, metadata: None} == {**ends, metadata: None}, name
        assert found.get(metadata, ends[metadata]) == ends[metadata], name
    assert set(checkpoint["log-start-offset"]) | set(checkpoint["cleaner-offset"]) <= set(ends)
    assert clean["version"] == 0
    assert {"version", "cluster.id", "node.id", "directory.id"} <= set(contents[directory / "meta.properties"])
    return partitions


# Tests of complete log directories.

@pytest.mark.release
def test_files_written_by_kafka_match_the_documented_format(tmp_path):
    directory = recorded.unpack("data-clean", tmp_path)
    counts, contents = compare_every_file(directory, tmp_path)
    assert counts["log"] > 90 and counts["snapshot"] > 90 and counts["txnindex"] == 10, counts
    # The Kafka node expired producers after 2147483647 ms, and it ran for only a few minutes.
    formatted = contents[directory / f"{METADATA}-0" / "00000000000000000000-0000000000.checkpoint"][0].max_timestamp
    partitions = check_log_dir(directory, contents, alive_after=formatted - 2147483647)
    due = {}
    for line in (recorded.DIRECTORY / "expected.ndjson").read_text().splitlines():
        wanted = json.loads(line)
        due.setdefault((wanted["topic"], wanted["partition"]), {})[wanted["offset"]] = data_files.Record(
            wanted["offset"], wanted["timestamp"], plain(wanted["key"]), plain(wanted["value"]), header_pairs(wanted))
    for key, partition in partitions.items():
        if key[0] != METADATA:
            assert partition.records() == due.get(key, {}), key


@pytest.mark.release
def test_transaction_indexes_are_rebuilt(make_broker_on, tmp_path):
    directory = recorded.unpack("data-clean", tmp_path)
    taken = {path: path.read_bytes() for path in directory.glob("txn*/*.txnindex")}
    for path in [*taken, directory / ".kafka_cleanshutdown", directory / "recovery-point-offset-checkpoint"]:
        path.unlink()
    open_once(make_broker_on(directory, *KAFKA_SETTINGS))
    _, contents = compare_every_file(directory, tmp_path)
    created = {path: path.read_bytes() for path in directory.glob("txn*/*.txnindex")}
    # Open transactions add entries: they have timed out, so the coordinator aborts them on startup.
    for path, content in taken.items():
        assert created.get(path, b"").startswith(content), path
    for partition in {path.parent for path in taken}:
        check_aborted(Partition(partition, contents))


SMALL = {"internal.segment.bytes": "4000"}
COMPACT = SMALL | {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
COMPACTED = ["compact", "compact-gone"]
RECOMPRESSED = ["uncompressed", "gzip", "snappy", "lz4", "zstd"]
TOPICS = {
    "clients": SMALL,
    "nulls": {},
    "create-time": {"segment.ms": "3000", "retention.ms": "-1"},
    "epoch-zero": {"retention.ms": "-1"},
    "no-time": {"retention.ms": "-1"},
    "append-time": {"message.timestamp.type": "LogAppendTime"},
    "idempotent": SMALL | {"segment.index.bytes": "64"},
    COMPACTED[0]: COMPACT,
    COMPACTED[1]: COMPACT | {"delete.retention.ms": "0"},
    "delete-records": SMALL,
    "retention-bytes": SMALL | {"retention.bytes": "6000"},
    "retention-ms": SMALL | {"retention.ms": "3600000"},
    "large": {},
    "gone": SMALL | {"file.delete.delay.ms": "600000"},
    "empty": {},
} | {f"recompressed-{codec}": {"compression.type": codec} for codec in RECOMPRESSED}
INTERVAL = 500
SETTINGS = [f"log.index.interval.bytes={INTERVAL}", "log.cleaner.backoff.ms=100",
            "log.retention.check.interval.ms=100", "metadata.log.max.record.bytes.between.snapshots=1500"]


class Load:
    """Fills a broker and tracks the records sent to partition 0 of each topic, in offset order."""

    def __init__(self, broker):
        self.broker = broker
        self.sent = {topic: [] for topic in TOPICS}
        self.admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address, "log_level": 0})
        topics = [confluent_kafka.admin.NewTopic(topic, 1, 1, config=config) for topic, config in TOPICS.items()]
        for done in self.admin.create_topics(topics).values():
            done.result()

    def send(self, topic, batches, **settings):
        """Sends batches, each a list of (key, value, headers, timestamp). The timestamp is None if it is irrelevant."""
        failures = []
        producer = confluent_kafka.Producer({"bootstrap.servers": self.broker.address, "linger.ms": 50} | {
            name.replace("_", "."): value for name, value in settings.items()})
        for batch in batches:
            for key, value, headers, timestamp in batch:
                more = {} if timestamp is None else {"timestamp": timestamp}
                producer.produce(topic, value, key, 0, lambda e, m: e and failures.append(e), headers=headers, **more)
                self.sent[topic].append((key, value, headers, timestamp))
            assert producer.flush(30) == 0 and not failures, failures

    def send_python(self, topic, batch, **settings):
        """Like `send`, but with kafka-python, which uses framed Snappy and accepts any timestamp."""
        producer = kafka.KafkaProducer(bootstrap_servers=self.broker.address, batch_size=1_000_000, linger_ms=1000,
                                       **settings)
        sends = [producer.send(topic, value, key, headers, 0, timestamp) for key, value, headers, timestamp in batch]
        producer.flush(30)
        producer.close()
        assert all(send.succeeded() for send in sends), [send.exception for send in sends]
        self.sent[topic] += batch

    def by_every_client(self):
        for client in CLIENTS:
            for codec in CODECS:
                begin = len(self.sent["clients"])
                client(self.broker.address).produce("clients", codec, begin, 12)
                for index in range(begin, begin + 12):
                    entry = record(index)
                    if client is KcatClient:
                        entry = (f"key-{index}".encode(), f"value {index} {'x' * (index % 97)}".encode(),
                                 [("source", b"kcat")])
                    self.sent["clients"].append((*entry, None))

    def nulls(self):
        fields = [None, b"", b"x", b"base64:eA==", "ü世😀\u2028".encode(), bytes(range(256))]
        few, many = [("", b"no name"), ("null", None), ("ü世😀", b"\xff\0")], [(f"h{n}", b"v") for n in range(130)]
        batch = [(key, value, ([], few, many)[(i + j) % 3], None)
                 for i, key in enumerate(fields) for j, value in enumerate(fields)]
        self.send("nulls", [batch[:1], batch[1:3], batch, [(b"large", b"0123456789" * 2000, [], None)]])

    def times(self):
        old = [1_600_000_000_000 + 100 * ((7 * n) % 60) for n in range(120)]
        batches = [[(b"k", b"v" * 100, [], timestamp) for timestamp in old[n:n + 4]] for n in range(0, 120, 4)]
        self.send("create-time", batches)
        self.send("append-time", batches[:3], compression_type="lz4")
        self.sent["append-time"] = [(*entry[:3], None) for entry in self.sent["append-time"]]
        self.send("retention-ms", batches)
        self.send_python("epoch-zero", [(b"k", b"v", [], 0)])
        self.send_python("no-time", [(b"k", b"v", [], -1), (b"k", b"w", [], -1)])

    def large(self):
        """Sends batches larger than one block in every compression framing."""
        rng = random.Random(7)
        batch = [(b"k", rng.randbytes(30_000) + b"0123456789" * 7_000, [], None) for _ in range(2)]
        for codec in CODECS:
            self.send("large", [batch], compression_type=codec)
            self.send_python("large", batch, compression_type=codec.replace("none", "") or None)

    def numbered(self, topic, count, **settings):
        self.send(topic, [[(b"k%d" % n, b"%d" % n * 40, [], None) for n in range(m, m + 5)]
                          for m in range(0, count, 5)], **settings)

    def compacted(self, topic):
        """Writes the same keys in five rounds, compacting after each, plus keys that are tombstoned immediately."""
        for codec in CODECS:
            batch = [(b"key-%d" % n, f"{codec} {n}".encode() * 9, [("codec", codec.encode())], None) for n in range(20)]
            now, key = int(time.time() * 1000), f"only in {codec}".encode()
            gone = [(key, b"v", [], now), (key, None, [], now - 1000)]
            filler = [(b"filler", b"0" * 3000, [], None)]
            self.send(topic, [batch, gone, filler, filler], compression_type=codec, enable_idempotence=True)
            self.send(topic, [filler])
            until(lambda: self.is_cleaned(topic), description=f"{topic} is not cleaned")

    def numbers(self, topic, suffix):
        """Returns the base offsets in the names of the topic's current files with this suffix."""
        return sorted(data_files.base_of(path.name) for path in (self.broker.directory / f"{topic}-0").glob(f"*.{suffix}"))

    def is_within_retention(self, topic):
        """Whether the segments after the first total less than retention.bytes."""
        behind = [self.broker.directory / f"{topic}-0" / f"{base:020}.log" for base in self.logs(topic)[1:]]
        try:
            return sum(path.stat().st_size for path in behind) < int(TOPICS[topic]["retention.bytes"])
        except FileNotFoundError:
            return False

    def logs(self, topic):
        return self.numbers(topic, "log")

    def start_offsets(self, topics):
        earliest = confluent_kafka.admin.OffsetSpec.earliest()
        requested = {confluent_kafka.TopicPartition(topic, 0): earliest for topic in topics}
        return {partition.topic: done.result().offset for partition, done in self.admin.list_offsets(requested).items()}

    def is_cleaned(self, topic):
        checkpoint = self.broker.directory / "cleaner-offset-checkpoint"
        cleaned = data_files.read_offsets(checkpoint.read_bytes()) if checkpoint.exists() else {}
        return cleaned.get((topic, 0)) == self.logs(topic)[-1]

    def delete_records(self):
        self.numbered("delete-records", 200)
        requested = confluent_kafka.TopicPartition("delete-records", 0, 103)
        assert self.admin.delete_records([requested])[requested].result().low_watermark == 103
        until(lambda: self.logs("delete-records")[0] > 0, description="no segment goes")


def same_record(entry, sent):
    key, value, headers, timestamp = sent
    return (entry.key, entry.value, entry.headers) == (key, value, headers) and timestamp in (None, entry.timestamp)


def served_records(broker, topic, begin):
    """Returns the records that a consumer receives, in the reference reader's representation."""
    return {offset: data_files.Record(offset, message.timestamp()[1], message.key(), message.value(),
                                      message.headers() or [])
            for offset, message in read_partition(broker, "read_uncommitted", topic, 0, begin).items()}


def check_compacted(partition, sent, cleaned, keeps_tombstones):
    found = partition.records()
    newest = {key: offset for offset, (key, *_) in enumerate(sent[:cleaned])}
    for offset, entry in enumerate(sent):
        if offset >= cleaned or newest[entry[0]] == offset and (entry[1] is not None or keeps_tombstones):
            assert same_record(found.pop(offset), entry), (partition.directory.name, offset)
    # Only a tombstone from the last round may remain.
    assert all(sent[offset][1] is None and offset > cleaned - 25 for offset in found), (partition.directory.name, found)
    earlier = [batch for batch in partition.batches if batch.last_offset < cleaned]
    assert any(batch.count == 0 and batch.producer != -1 for batch in earlier)
    assert all(batch.delete_horizon or all(entry.value is not None for entry in batch.records) for batch in earlier)
    if keeps_tombstones:
        assert sum(batch.delete_horizon is not None for batch in earlier) == len(CODECS)


def test_files_from_a_full_workload_match_the_documented_format(make_broker, tmp_path):
    started = int(time.time() * 1000) - 3_600_000
    broker = make_broker(*SETTINGS)
    load = Load(broker)
    load.by_every_client()
    load.nulls()
    load.times()
    load.numbered("idempotent", 100, enable_idempotence=True)
    broker.stop()
    broker.start()
    load.numbered("idempotent", 100, enable_idempotence=True, compression_type="snappy")
    with concurrent.futures.ThreadPoolExecutor() as both:
        list(both.map(load.compacted, COMPACTED))
    broker.kill()
    broker.start()
    load.numbered("idempotent", 100, enable_idempotence=True)
    load.delete_records()
    load.numbered("retention-bytes", 200)
    load.large()
    for codec in RECOMPRESSED:
        load.numbered(f"recompressed-{codec}", 20, compression_type="lz4" if codec == "gzip" else "gzip")
    load.numbered("gone", 100)
    until(lambda: load.logs("gone")[1:] == load.numbers("gone", "snapshot"), description="no snapshots")
    load.admin.delete_topics(["gone"])["gone"].result()
    until(lambda: load.is_within_retention("retention-bytes"), description="the oldest segments stay")
    until(lambda: load.logs("retention-ms") == [120], description="old records stay")
    cluster = load.admin.list_topics().cluster_id
    kept = [topic for topic in TOPICS if topic != "gone"]
    ids = load.admin.describe_topics(confluent_kafka.TopicCollection(kept))
    served = {topic: served_records(broker, topic, begin) for topic, begin in load.start_offsets(kept).items()}
    broker.stop()

    counts, contents = compare_every_file(broker.directory, tmp_path)
    assert min(counts[kind] for kind in ("log", "index", "timeindex", "snapshot")) > 35, counts
    # Only a controller with other voters stores its committed offset, and markers are temporary.
    # Recovery checkpoints are written on a timer, so they may be absent.
    assert set(counts) | {"recovery"} == {kind for kind, _ in data_files.KINDS} - {"txnindex", "committed", "marker"}, counts
    partitions = check_log_dir(broker.directory, contents, INTERVAL, alive_after=started)
    # The offsets topic exists because the consumers belong to groups.
    assert sorted({topic for topic, _ in partitions} - {OFFSETS}) == sorted([METADATA, *kept])
    assert contents[broker.directory / "meta.properties"]["cluster.id"] == cluster
    for topic in kept:
        partition = partitions[topic, 0]
        assert set(partition.of_kind(".snapshot")) >= {*partition.segments, partition.end} - {0}, topic
        assert partition.records() == served[topic], topic
        assert partition.end == len(load.sent[topic]), topic
        assert partition.files["partition.metadata"] == base64.b64decode(f"{ids[topic].result().topic_id}=="), topic
        if topic not in COMPACTED:
            assert list(partition.records()) == list(range(partition.begin, partition.end)), topic
            for offset, entry in partition.records().items():
                assert same_record(entry, load.sent[topic][offset]), (topic, offset)
    cleaned = contents[broker.directory / "cleaner-offset-checkpoint"]
    for topic in COMPACTED:
        check_compacted(partitions[topic, 0], load.sent[topic], cleaned[topic, 0], topic == COMPACTED[0])

    def seen(topic, description):
        return {description(batch) for batch in partitions[topic, 0].batches}

    assert seen("clients", lambda batch: batch.codec) == set(CODECS)
    assert seen("large", lambda batch: batch.codec) == set(CODECS)
    for codec in RECOMPRESSED:
        assert seen(f"recompressed-{codec}", lambda batch: batch.codec) == {codec.replace("uncompressed", "none")}
    assert seen("append-time", lambda batch: batch.has_log_append_time) == {True}
    assert seen("create-time", lambda batch: batch.has_log_append_time) == {False}
    assert seen("idempotent", lambda batch: batch.leader_epoch) == {0, 2, 4}
    assert len(seen("idempotent", lambda batch: batch.producer)) == 3
    assert {topic: partitions[topic, 0].begin > 0 for topic in kept} == {
        topic: topic in ("delete-records", "retention-bytes", "retention-ms") for topic in kept}
    assert partitions["delete-records", 0].begin == 103
    assert partitions["epoch-zero", 0].of_kind(".timeindex") == {0: [(0, 0)]}
    assert partitions["no-time", 0].of_kind(".timeindex") == {0: []}
    assert len(list(broker.directory.glob("gone-0.*-delete"))) == 1
    assert len(partitions[METADATA, 0].of_kind(".checkpoint")) > 2


def test_shutdown_during_compaction_leaves_no_temporary_files(make_broker):
    # After the first few megabytes, the throttle stalls the log cleaner for more than an hour.
    broker = make_broker("log.cleaner.backoff.ms=10", "log.cleaner.io.max.bytes.per.second=1000")
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    topic = confluent_kafka.admin.NewTopic("slow", 1, 1, config={"segment.bytes": str(1 << 20)})
    admin.create_topics([topic])["slow"].result()
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "batch.size": 100_000})
    for index in range(400):
        producer.produce("slow", key=str(index), value=bytes(10_000))
    assert producer.flush(30) == 0
    admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, "slow", incremental_configs=[
        ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)])])
    until(lambda: list(broker.directory.glob("slow-0/*.cleaned")), description="no cleaning begins")
    broker.stop()
    kinds = {data_files.kind_of(path.name) for path in broker.directory.rglob("*") if path.is_file()}
    assert "log" in kinds and "unfinished" not in kinds


def test_max_compaction_lag_rolls_the_active_segment_of_a_quiet_topic(make_broker):
    broker = make_broker("log.cleaner.backoff.ms=10")
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    topic = confluent_kafka.admin.NewTopic(
        "quiet", 1, 1, config={"cleanup.policy": "compact", "max.compaction.lag.ms": "300"})
    admin.create_topics([topic])["quiet"].result()
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address})

    def is_first_record_compacted():
        producer.produce("quiet", key="k", value="v")
        assert producer.flush(30) == 0
        first = run_martlet("consume", "quiet", "-b", broker.address, "-e", "-n", "1", "-f", "%o", timeout=30).stdout
        return int(first) > 0

    until(is_first_record_compacted, 60, "the first record of the key goes")
