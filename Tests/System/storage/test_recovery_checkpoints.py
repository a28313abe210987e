"""Crash recovery resumes at the checkpoint that a running broker writes in the background."""
import errno
import pathlib

from confluent_kafka import Producer
from data_files import read_recovery_checkpoint
from disk_faults import FaultyDisk
from full_disk_fixtures import Writer, keys, make_topic
from harness import until


def write(broker, count):
    """Writes records of 10 kB, and returns the acknowledged offsets."""
    writer = Writer(broker.address)
    writer.write(count)
    assert writer.finish() == 0 and not writer.failures
    return sorted(writer.acknowledged.values())


def test_a_start_after_a_crash_does_not_read_checkpointed_records(make_broker):
    broker = make_broker("log.durability=fsync")
    make_topic(broker.address)
    checkpoint = broker.directory / "t-0/recovery-checkpoint"
    write(broker, 600)
    size = (broker.directory / f"t-0/{0:020}.log").stat().st_size
    # A round may have begun during the writes, and the rest is then too little for the next one.
    until(lambda: checkpoint.exists() and size - read_recovery_checkpoint(checkpoint.read_bytes())[1] < 1_100_000)
    broker.kill()
    broker.start()
    assert write(broker, 1) == [600]
    counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{broker.process.pid}/io").read_text().splitlines())
    assert int(counters["rchar"]) < size / 2


def test_a_checkpoint_whose_index_cannot_be_synced_is_not_published(make_broker, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path)
    broker = make_broker("log.durability=fsync", environment=disk.environment)
    make_topic(broker.address)
    # A checkpoint needs 1 MiB to be due, so only the last record can cause one before the first sweep.
    write(broker, 90)
    disk.only(f"t-0/{0:020}.timeindex")
    disk.sync_error = errno.EIO
    producer = Producer({"bootstrap.servers": broker.address})
    producer.produce("t", b"x" * 500_000, key="90", partition=0)
    until(lambda: producer.poll(0) >= 0 and broker.process.poll() is not None)
    assert not (broker.directory / "t-0/recovery-checkpoint").exists()
    disk.sync_error = 0
    broker.start()
    assert keys(broker.address) == {offset: offset for offset in range(91)}
