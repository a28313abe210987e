"""Share group administration: resetting offsets, deleting offsets and deleting the group."""
import struct
import subprocess

import pytest
from command_line import martlet
from harness import BINARY, pause, resume_process, until
from raw_client import RawClient
from share_groups import SETTINGS, produce


@pytest.fixture
def queue(make_broker):
    """A broker with ten jobs."""
    broker = make_broker(*SETTINGS)
    for topic in ("jobs", "other"):
        martlet(broker, "topic", "create", topic, "--partitions", "1")
    produce(broker.address, "jobs", 10)
    return broker


def work(queue, *args):
    """Runs a worker and returns the records it processed."""
    return martlet(queue, "work", "jobs", "-g", "workers", "--from-beginning", *args).stdout.split()


def lag(queue):
    found = martlet(queue, "group", "describe", "workers", "--sample", "0", "--no-headers", check=False).stdout.split()
    return found[5] if len(found) > 5 else None


def refused(queue, *args):
    result = martlet(queue, "group", *args, check=False)
    assert result.returncode != 0
    return result.stderr


def test_empty_share_group_can_be_reset_backward_and_forward(queue):
    jobs = [str(number) for number in range(10)]
    assert work(queue, "-n", "4") == jobs[:4]
    assert "nothing was changed" in martlet(queue, "group", "reset", "workers", "--to-earliest").stderr
    assert lag(queue) == "6"
    martlet(queue, "group", "reset", "workers", "--to-earliest", "--execute")
    assert lag(queue) == "10"
    assert work(queue, "-n", "10") == jobs
    martlet(queue, "group", "reset", "workers", "jobs", "--to-offset", "7", "--execute")
    assert work(queue, "-n", "3") == jobs[7:]


def test_offsets_of_an_active_share_group_cannot_be_changed(queue):
    worker = subprocess.Popen([str(BINARY), "work", "jobs", "-g", "workers", "--from-beginning", "-b", queue.address],
                              stdout=subprocess.PIPE, text=True)
    until(lambda: lag(queue) == "0")
    assert "stop its consumers first" in refused(queue, "reset", "workers", "--to-earliest", "--execute")
    assert "stop its consumers first" in refused(queue, "delete-offsets", "workers", "jobs")
    assert "still has members" in refused(queue, "delete", "workers", "-y")
    for args in (("reset", "workers", "--to-earliest", "--execute", "--fence"), ("pause", "workers")):
        assert "is a share group, which cannot be paused" in refused(queue, *args)
    worker.terminate()
    assert len(worker.communicate(timeout=60)[0].split()) == 10


def test_offsets_are_deleted_for_whole_topics_only(queue):
    work(queue, "-n", "10")
    assert "omit the partitions" in refused(queue, "delete-offsets", "workers", "jobs:0")
    assert "has no offsets for topic 'other'" in refused(queue, "delete-offsets", "workers", "other")
    martlet(queue, "group", "delete-offsets", "workers", "jobs")
    assert len(work(queue, "-n", "10")) == 10


def test_deleted_group_starts_over_despite_a_pending_retry(queue):
    martlet(queue, "group", "set", "workers", "martlet.share.retry.delays=1h")
    work(queue, "-n", "10", "--exec", "test $(cat) != 3")
    assert lag(queue) == "1"
    martlet(queue, "group", "delete", "workers", "-y")
    assert "not found" in refused(queue, "describe", "workers")
    assert len(work(queue, "-n", "10")) == 10


def create_group_at(queue, offset):
    """Sends AlterShareGroupOffsets, because `martlet group reset` would create a consumer group."""
    client = RawClient(queue.address)
    client.request(91, 0, b"\0\x08workers\2\5jobs\2" + struct.pack(">iq", 0, offset) + b"\0\0\0")
    client.response()


@pytest.mark.parametrize("offset", [0, 15])
def test_recreated_group_starts_at_its_offset_despite_a_pending_retry(queue, offset):
    martlet(queue, "group", "set", "workers", "martlet.share.retry.delays=1h")
    work(queue, "-n", "10", "--exec", "test $(cat) != 3")
    martlet(queue, "group", "delete", "workers", "-y")
    martlet(queue, "produce", "jobs", input="".join(f"{number}\n" for number in range(10, 20)))
    create_group_at(queue, offset)
    assert work(queue, "-n", "1") == [str(offset)]


@pytest.mark.parametrize("offset", [0, 15])
def test_reset_applies_to_a_worker_that_timed_out_but_kept_its_session(make_broker, tmp_path, request, offset):
    broker = make_broker(*SETTINGS, "group.share.min.session.timeout.ms=3000", "group.share.session.timeout.ms=5000")
    martlet(broker, "topic", "create", "jobs", "--partitions", "1")
    produce(broker.address, "jobs", 10)
    output = tmp_path / "output"
    with output.open("w") as file:
        worker = subprocess.Popen([BINARY, "work", "jobs", "-g", "workers", "--from-beginning", "-b", broker.address], stdout=file)
    request.addfinalizer(worker.kill)
    until(lambda: lag(broker) == "0")
    pause(worker)
    until(lambda: "Empty" in martlet(broker, "group", "list").stdout)
    martlet(broker, "produce", "jobs", input="".join(f"{number}\n" for number in range(10, 20)))
    martlet(broker, "group", "reset", "workers", "jobs", "--to-offset", str(offset), "--execute")
    resume_process(worker)
    assert until(lambda: output.read_text().split()[10:])[0] == str(offset)


def test_checks_for_a_reset_do_not_keep_a_slow_worker_on_one_partition(make_broker, tmp_path):
    broker = make_broker(*SETTINGS, "group.share.min.session.timeout.ms=3000")
    martlet(broker, "topic", "create", "jobs", "--partitions", "2")
    for partition in "01":
        martlet(broker, "produce", "jobs", "--partition", partition, input=f"{partition}\n" * 10)
    work(broker, "-n", "6", "--exec", f"cat >>{tmp_path}/done; sleep 1.2")
    done = "".join((tmp_path / "done").read_text().split())
    assert set(done[2:]) == {"0", "1"}


def test_transaction_marker_does_not_count_as_lag(queue):
    work(queue, "-n", "10")
    martlet(queue, "produce", "jobs", "--transactional-id", "books", input="10\n")
    assert work(queue, "-n", "1") == ["10"]
    assert lag(queue) == "0"
    assert "start its consumers" not in martlet(queue, "group", "describe", "workers", "--sample", "0").stderr
