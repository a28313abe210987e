"""Log directories written by a real Apache Kafka 4.4 broker are opened in place, and every record is served."""
import json
import struct

import confluent_kafka
import confluent_kafka.admin
import pytest
import recorded
from command_line import run_martlet
from harness import until
from kafka_log_dirs_fixtures import SETTINGS, consumer, header_pairs, open_once, plain, read_partition

SUFFIX = {"clean": "", "crashed": "-crashed", "torn": "-torn"}


@pytest.fixture(params=sorted(SUFFIX))
def opened(request, make_broker_on, tmp_path):
    """Returns the kind of recorded log directory and a broker running on a copy of it."""
    return request.param, make_broker_on(recorded.unpack(f"data-{request.param}", tmp_path), *SETTINGS)


def expected(kind):
    lines = (recorded.DIRECTORY / f"expected{SUFFIX[kind]}.ndjson").read_text().splitlines()
    return [json.loads(line) for line in lines]


def expected_offsets(kind):
    return json.loads((recorded.DIRECTORY / f"expected-offsets{SUFFIX[kind]}.json").read_text())


def grows_on_startup(entry):
    """Whether the partition gains records on startup, when the coordinator aborts open transactions that timed out."""
    return entry["lastStableOffset"] < entry["endOffset"] or entry["topic"] == "__transaction_state"


def test_every_record_is_served_as_kafka_serves_it(opened):
    kind, broker = opened
    offsets = expected_offsets(kind)["partitions"]
    wanted = {}
    for record in expected(kind):
        wanted.setdefault((record["topic"], record["partition"]), []).append(record)
    for entry in offsets.values():
        key = entry["topic"], entry["partition"]
        for isolation, end in ("read_uncommitted", "endOffset"), ("read_committed", "lastStableOffset"):
            got = read_partition(broker, isolation, *key, entry["beginOffset"])
            if grows_on_startup(entry):
                got = {offset: message for offset, message in got.items() if offset < entry[end]}
            due = [r for r in wanted.get(key, []) if isolation == "read_uncommitted" or r["committed"]]
            assert sorted(got) == [r["offset"] for r in due], (key, isolation)
            for record in due:
                message = got[record["offset"]]
                assert message.value() == plain(record["value"]), (key, record["offset"])
                assert message.key() == plain(record["key"]), (key, record["offset"])
                assert (message.headers() or []) == header_pairs(record), (key, record["offset"])
                assert message.leader_epoch() == record["leaderEpoch"], (key, record["offset"])
                assert message.timestamp()[1] == record["timestamp"], (key, record["offset"])


def test_list_offsets_results_match_kafka(opened):
    kind, broker = opened
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    spec = confluent_kafka.admin.OffsetSpec
    committed = confluent_kafka.IsolationLevel.READ_COMMITTED
    for entry in expected_offsets(kind)["partitions"].values():
        partition = confluent_kafka.TopicPartition(entry["topic"], entry["partition"])

        def list_offset(timestamp, **options):
            return admin.list_offsets({partition: timestamp}, **options)[partition].result()

        assert list_offset(spec.earliest()).offset == entry["beginOffset"], entry
        if grows_on_startup(entry):
            assert list_offset(spec.latest()).offset >= entry["endOffset"], entry
            continue
        assert list_offset(spec.latest()).offset == entry["endOffset"], entry
        assert list_offset(spec.latest(), isolation_level=committed).offset == entry["lastStableOffset"], entry
        newest = list_offset(spec.max_timestamp())
        assert (newest.timestamp, newest.offset) == (entry["maxTimestamp"], entry["maxTimestampOffset"]), entry


def kafka_dump_lines(path):
    """Returns the first dump in the file (the one made without options, or the only one), without its headings."""
    lines = path.read_text(errors="replace").split("\n$ ")[0].splitlines()
    headings = ("$ ", "Dumping ", "Log starting offset", "Snapshot end offset", "| ")
    return [line for line in lines if line and not line.startswith(headings)]


def martlet_dump_lines(path):
    result = run_martlet("offsets", "--segment", path, check=False, timeout=None)
    lines = [line for line in result.stdout.splitlines() if not line.startswith(("Dumping ", "Log starting offset"))]
    return lines, result.returncode


def compare_dumps(file, dumped):
    """Compares Martlet's dump of `file` with the output of Kafka's dump tool."""
    theirs = kafka_dump_lines(dumped)
    ours, code = martlet_dump_lines(file)
    if file.suffix in (".index", ".timeindex", ".log", ".checkpoint"):
        theirs = [line for line in theirs if line.startswith(("baseOffset", "offset", "timestamp"))]
    if len(theirs) == 1 and (theirs[0].endswith(" position: 0") or theirs[0].startswith("timestamp: 0 ")):
        # Kafka mistakes the zeros in an unwritten index for an entry.
        theirs = []
    if file.suffix == ".snapshot":
        # Kafka lists producers in hash table order.
        theirs.sort(key=lambda line: int(line.split()[1]))
    assert ours == theirs, file
    assert code == 0, file


@pytest.mark.parametrize("kind", ["clean", "crashed"])
@pytest.mark.release
def test_files_are_dumped_as_kafka_dumps_them(kind, tmp_path):
    data, dumps = recorded.unpack(f"data-{kind}", tmp_path), recorded.unpack(f"dump{SUFFIX[kind]}", tmp_path)
    dumped = sorted(dumps.rglob("*.txt"))
    for path in dumped:
        compare_dumps(data / path.relative_to(dumps).with_suffix(""), path)
    assert len(dumped) > 300


@pytest.mark.parametrize("kind", ["crashed", "torn"])
@pytest.mark.release
def test_log_recovery_produces_the_same_files_as_kafka(kind, make_broker_on, tmp_path):
    data, dumps = recorded.unpack(f"data-{kind}", tmp_path), recorded.unpack(f"dump-{kind}-recovered", tmp_path)
    open_once(make_broker_on(data, *SETTINGS))
    # Compaction removed records from this partition. Kafka rereads the whole log, so it forgets the producer's last
    # batches and keeps an empty list of aborted transactions.
    thinned = data / "compact-txn-0"
    compared = 0
    for path in sorted(dumps.rglob("*.txt")):
        file = data / path.relative_to(dumps).with_suffix("")
        if file.parent.name == "__cluster_metadata-0" or file.parent.name.endswith("-delete"):
            continue
        if kind == "torn" and file.parent == thinned and file.suffix == ".snapshot":
            ours, theirs = martlet_dump_lines(file)[0], kafka_dump_lines(path)
            assert len(ours) == len(theirs) and all(map(str.startswith, ours, theirs)), file
        elif kind == "torn" and file.parent == thinned and file.suffix == ".txnindex":
            assert not file.exists() and not kafka_dump_lines(path), file
        else:
            compare_dumps(file, path)
        compared += 1
    assert compared > 290


def printable(line):
    """Returns the line up to its first non-text byte, because every program renders such bytes differently."""
    return line.split("\ufffd")[0]


@pytest.mark.parametrize("kind", ["clean", "crashed", "cluster"])
def test_records_are_dumped_as_kafka_dumps_them(kind, tmp_path):
    names = {"clean": ("data-clean", "dump"), "crashed": ("data-crashed", "dump-crashed"),
             "cluster": ("metadata-cluster", "dump-metadata-cluster")}[kind]
    for name in names:
        recorded.unpack(name, tmp_path)
    dumps = tmp_path / names[1]
    compared, decoded = 0, 0
    for dumped in sorted([*dumps.rglob("*.log.txt"), *dumps.rglob("*.checkpoint.txt")]):
        file = next(tmp_path.glob(f"[!d]*/{dumped.relative_to(dumps).with_suffix('')}"), None) or (
            tmp_path / "data" / dumped.relative_to(dumps).with_suffix(""))
        text = dumped.read_bytes().decode(errors="replace")
        theirs = [line for line in text.split("\n$ ")[-1].split("\n") if line.startswith("| ")]
        result = run_martlet("offsets", "--segment", file, "--records", check=False, text=False, timeout=None)
        ours = [line for line in result.stdout.decode(errors="replace").split("\n") if line.startswith("| ")]
        assert list(map(printable, ours)) == list(map(printable, theirs)), file
        assert result.returncode == 0, (file, result.stderr)
        compared += len(ours)
        decoded += len(ours) if dumped.parent.name.startswith("__") else 0
    assert compared > 1500 and decoded > 100


def files_below(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()}


def checkpoint_lines(content):
    version, count, *lines = content.decode().splitlines()
    assert version == "0" and int(count) == len(lines)
    return lines


def test_appended_data_is_laid_out_on_disk_as_in_kafka(make_broker_on, tmp_path):
    directory = recorded.unpack("data-clean", tmp_path)
    before = files_below(directory)
    broker = make_broker_on(directory, *SETTINGS)
    timestamp = 1_795_250_000_000
    # Send exactly one batch by letting it fill up. A flush would send whatever is queued at that moment.
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.address, "linger.ms": 30_000, "batch.num.messages": 3})
    for number in range(3):
        producer.produce("mixed", f"value {number}".encode(), f"key {number}".encode(), 0, timestamp=timestamp + number)
    until(lambda: producer.poll(0.05) >= 0 and len(producer) == 0, 60, "the batch is acknowledged")
    reader = consumer(broker, "read_uncommitted")
    _, end = reader.get_watermark_offsets(confluent_kafka.TopicPartition("mixed", 0), timeout=20)
    reader.close()
    start = end - 3
    broker.stop()
    # Open transactions have timed out and are aborted on startup, so their logs are excluded.
    kafka_offsets = expected_offsets("clean")["partitions"].values()
    ending = {f"{entry['topic']}-{entry['partition']}" for entry in kafka_offsets if grows_on_startup(entry)}
    after = files_below(directory)
    before, after = ({name: content for name, content in files.items() if name.split("/")[0] not in ending}
                     for files in (before, after))

    # The log has its old contents followed by one batch. Other tests check batch bytes with data_files.py.
    old, new = before["mixed-0/00000000000000000000.log"], after["mixed-0/00000000000000000000.log"]
    assert new.startswith(old)
    epoch = struct.unpack_from(">i", new, len(old) + 12)[0]
    assert struct.unpack_from(">q", new, len(old))[0] == start
    assert len(new) == len(old) + 12 + struct.unpack_from(">i", new, len(old) + 8)[0]
    # The time index gains the max timestamp, as on any graceful shutdown. The offset index is not due for a new entry
    # yet.
    assert after["mixed-0/00000000000000000000.timeindex"] == (
        before["mixed-0/00000000000000000000.timeindex"] + struct.pack(">qi", timestamp + 2, end - 1))
    assert after["mixed-0/00000000000000000000.index"] == before["mixed-0/00000000000000000000.index"]
    # No producer state changed, so the snapshot at the new end offset equals the one at the old end offset.
    assert after[f"mixed-0/{end:020}.snapshot"] == before[f"mixed-0/{start:020}.snapshot"]

    # A new leader epoch starts at the end of each log and replaces any epoch that has no records.
    for name, content in before.items():
        if not name.endswith("/leader-epoch-checkpoint") or name.startswith("__cluster_metadata") or "-delete" in name:
            continue
        known = [line.split() for line in checkpoint_lines(content)]
        begins = checkpoint_lines(after[name])[-1].split()
        kept = [pair for pair in known if int(pair[1]) < int(begins[1])]
        lines = [" ".join(pair) for pair in [*kept, begins]]
        assert after[name] == "\n".join(["0", str(len(lines)), *lines, ""]).encode(), name
        assert int(begins[0]) > int(known[-1][0]), name
    assert checkpoint_lines(after["mixed-0/leader-epoch-checkpoint"])[-1] == f"{epoch} {start}"
    for name in ("recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint"):
        # Lines with a colon contain topic IDs.
        own = {line for line in checkpoint_lines(after[name])
               if not line.startswith("__cluster_metadata ") and ":" not in line}
        if name == "log-start-offset-checkpoint":
            # Kafka omits a start offset that is the base offset of the first segment.
            for line in own - set(checkpoint_lines(before[name])):
                topic, partition, offset = line.split()
                if f"{topic}-{partition}/{int(offset):020}.log" in after:
                    own.remove(line)
        due = {f"mixed 0 {end}" if line == f"mixed 0 {start}" else line for line in checkpoint_lines(before[name])}
        assert {line for line in own ^ due if "-".join(line.split()[:2]) not in ending} == set(), name
    assert set(json.loads(after[".kafka_cleanshutdown"])) == set(json.loads(before[".kafka_cleanshutdown"]))

    # Nothing else has changed except the metadata log. The only files removed are those marked for deletion, and
    # snapshots that are neither the latest nor at a segment's base offset. Kafka removes its empty lock file; Martlet
    # keeps it so that there are never two different lock files.
    changed = {name for name in before.keys() & after.keys() if before[name] != after[name]}
    assert {name for name in changed if not name.startswith("__cluster_metadata-0/")
            and not name.endswith("/leader-epoch-checkpoint")} == {
        "mixed-0/00000000000000000000.log", "mixed-0/00000000000000000000.timeindex", ".kafka_cleanshutdown",
        "recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint"}
    added = {name for name in after.keys() - before.keys() - {".lock"}
             if not name.startswith("__cluster_metadata-0/") and "/recovery-checkpoint" not in name
             and "/compaction-gaps" not in name}
    # `believed-time` is written because the directory was unused for so long that the broker distrusts the clock.
    assert added == {f"mixed-0/{end:020}.snapshot", "log-inventory", "believed-time"}
    for name in before.keys() - after.keys():
        is_stray = name.endswith(".snapshot") and name.replace(".snapshot", ".log") not in before
        assert is_stray or "-delete/" in name or name.endswith(".deleted"), name
