"""`martlet work` runs a program once per record. The exit code determines how the record is acknowledged."""
import collections
import signal
import subprocess

import pytest
from command_line import martlet
from harness import BINARY, run_as_root, until
from share_groups import SETTINGS, produce


@pytest.fixture
def queue(make_broker):
    broker = make_broker(*SETTINGS)
    martlet(broker, "topic", "create", "jobs", "--partitions", "1")
    return broker


def work(queue, *args, prefix=(), **options):
    """Starts a worker that reads from the earliest offset."""
    return subprocess.Popen([*prefix, BINARY, "work", "jobs", "-g", "workers", "--from-beginning", "-b", queue.address, *args],
                            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options)


def lag(queue):
    """Returns the number of records that the group has not finished processing."""
    found = martlet(queue, "group", "describe", "workers", "--sample", "0", "--no-headers", check=False).stdout.split()
    return found[5] if len(found) > 5 else None


def test_program_receives_the_record_and_its_exit_code_sets_the_outcome(queue):
    produce(queue.address, "jobs", 4, key="k", headers=[("trace-id", b"t1")])
    program = """read value || true
echo "$value $RECORD_TOPIC $RECORD_PARTITION $RECORD_OFFSET $RECORD_DELIVERY_COUNT $RECORD_KEY $RECORD_HEADER_TRACE_ID"
case $value in 1) exit 65;; 2) test $RECORD_DELIVERY_COUNT -gt 1;; 3) kill -9 $$;; esac"""
    worker = work(queue, "--exec", program, "-n", "9")
    out, err = worker.communicate(timeout=120)
    assert worker.returncode == 0, err
    attempts = collections.Counter(line.split()[0] for line in out.splitlines())
    # The record that always crashes the program is retried up to the group's delivery limit.
    assert attempts == {"0": 1, "1": 1, "2": 2, "3": 5}
    assert "0 jobs 0 0 1 k t1" in out.splitlines()
    assert "offset 1: exit code 65, rejected" in err and "offset 3: killed by signal 9, released (delivery 5)" in err
    assert "2 accepted, 6 released, 1 rejected" in err
    assert err.count("has no dead-letter topic, so rejected records are dropped") == 1
    until(lambda: lag(queue) == "0")


def test_several_programs_run_at_once_and_their_locks_are_renewed(queue, tmp_path):
    martlet(queue, "group", "set", "workers", "share.record.lock.duration.ms=2000")
    produce(queue.address, "jobs", 4, per_batch=4)
    # Each program waits for the others to start, then runs for longer than the record lock duration.
    program = f"""cd {tmp_path}; touch began-$RECORD_OFFSET; until [ $(ls began-* | wc -l) -ge 4 ]; do sleep 0.05; done; sleep 6
echo $RECORD_OFFSET $RECORD_DELIVERY_COUNT"""
    worker = work(queue, "--exec", program, "--parallel", "4", "-n", "4")
    out, err = worker.communicate(timeout=120)
    assert worker.returncode == 0, err
    assert sorted(out.splitlines()) == [f"{offset} 1" for offset in range(4)]
    assert "4 accepted, 0 released, 0 rejected" in err


def test_signal_lets_the_running_program_finish_and_leaves_the_rest_to_other_workers(queue, tmp_path):
    produce(queue.address, "jobs", 10, per_batch=10)
    worker = work(queue, "--exec", f"touch {tmp_path}/began; until [ -e {tmp_path}/go ]; do sleep 0.05; done; cat")
    until(lambda: (tmp_path / "began").exists())
    worker.send_signal(signal.SIGTERM)
    assert "waiting for 1 running command" in worker.stderr.readline()
    (tmp_path / "go").touch()
    out, err = worker.communicate(timeout=60)
    assert worker.returncode == 0 and out == "0" and "1 accepted" in err
    other = work(queue, "-n", "9")
    assert other.communicate(timeout=60)[0].split() == [str(number) for number in range(1, 10)]
    until(lambda: lag(queue) == "0")


def test_second_signal_terminates_the_running_program(queue, tmp_path):
    produce(queue.address, "jobs", 1)
    worker = work(queue, "--exec", f"touch {tmp_path}/began; sleep 1000")
    until(lambda: (tmp_path / "began").exists())
    worker.send_signal(signal.SIGINT)
    assert "waiting" in worker.stderr.readline()
    worker.send_signal(signal.SIGINT)
    _, err = worker.communicate(timeout=60)
    assert worker.returncode == 0 and "0 accepted, 1 released" in err
    other = work(queue, "-n", "1", "-o", "json")
    assert '"offset":0' in other.communicate(timeout=60)[0]


@pytest.mark.parametrize("hang", ["sleep 1000", "{ trap '' TERM; sleep 1000; }", "{ trap 'exit 0' TERM; sleep 1000 & wait; }"])
def test_hung_program_is_terminated_at_the_time_limit(queue, hang):
    produce(queue.address, "jobs", 1)
    worker = work(queue, "--exec", f"test $RECORD_DELIVERY_COUNT = 2 || {hang}", "--time-limit", "1s", "-n", "2")
    _, err = worker.communicate(timeout=60)
    assert worker.returncode == 0
    assert "terminated after exceeding the time limit, released (delivery 1)" in err and "1 accepted, 1 released" in err


def test_record_is_redelivered_if_its_program_exits_with_0_on_the_second_signal(queue):
    produce(queue.address, "jobs", 1)
    worker = work(queue, "--exec", "trap 'exit 0' TERM; sleep 1000 & echo started; wait")
    assert worker.stdout.readline() == "started\n"
    worker.terminate()
    assert "waiting for 1 running command" in worker.stderr.readline()
    worker.terminate()
    assert "0 accepted, 1 released" in worker.communicate(timeout=60)[1]


@pytest.mark.parametrize("handler, output", [("", ""), ("sleep 0.2; echo cleaned up; exit", "cleaned up\n")])
def test_terminated_program_leaves_no_process_behind(queue, handler, output):
    """The shell exits at once. Its child ignores SIGTERM, or needs a part of the grace period."""
    produce(queue.address, "jobs", 1)
    worker = work(queue, "--exec", f"(trap '{handler}' TERM; echo started; for _ in $(seq 900); do sleep 0.1; done) & wait")
    assert worker.stdout.readline() == "started\n"
    worker.terminate()
    assert "waiting for 1 running command" in worker.stderr.readline()
    worker.terminate()
    # The pipes stay open as long as any of the processes lives.
    out, err = worker.communicate(timeout=30)
    assert out == output and "0 accepted, 1 released" in err


def test_worker_as_pid_1_reaps_the_orphans_of_a_terminated_program(queue, tmp_path):
    container = ["unshare", "--pid", "--fork", "--kill-child"]
    run_as_root(*container, "true")
    produce(queue.address, "jobs", 1)
    program = "if [ -e pid ]; then ! kill -0 $(cat pid); else sleep 1000 & echo $! >pid; exec sleep 1000; fi"
    worker = work(queue, "--exec", program, "--time-limit", "2s", "-n", "2", prefix=container, cwd=tmp_path)
    assert "1 accepted, 1 released" in worker.communicate(timeout=60)[1]


def test_waiting_for_a_slow_reader_is_not_idle_time(queue):
    martlet(queue, "produce", "jobs", "--batch-size", 50_000, input=("x" * 999 + "\n") * 2000)
    worker = work(queue, "--idle-timeout", "2s", "-n", "2000")
    worker.stdout.readline()
    with pytest.raises(subprocess.TimeoutExpired):
        worker.wait(2.5)
    assert len(worker.stdout.readlines()) == 1999 and worker.wait(30) == 0


def test_empty_command_is_a_usage_error(queue):
    martlet(queue, "work", "jobs", "-g", "workers", "--exec", "", "--idle-timeout", "1s", code=2)


def test_missing_command_stops_the_worker_without_losing_records(queue):
    produce(queue.address, "jobs", 3)
    worker = work(queue, "--exec", "no-such-program")
    _, err = worker.communicate(timeout=60)
    assert worker.returncode == 1 and "cannot be run (exit code 127)" in err
    other = work(queue, "-n", "3")
    assert other.communicate(timeout=60)[0].split() == ["0", "1", "2"] and other.returncode == 0
    until(lambda: lag(queue) == "0")
