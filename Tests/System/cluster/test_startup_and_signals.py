"""Broker startup with aliased log directories or listeners that share a port, and logging of fatal signals."""
import os
import pathlib
import signal
import socket

import pytest
from command_line import run_martlet
from harness import Broker, free_port, until


def test_two_paths_to_the_same_log_directory_are_rejected(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "data")
    result = run_martlet("broker", "--set", f"log.dirs={tmp_path}/data,{tmp_path}/link",
                         "--set", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}", code=1, timeout=30)
    assert f"{tmp_path}/data and {tmp_path}/link are the same directory" in result.stderr, result.stderr


@pytest.mark.parametrize("first, second", [("[::]", "0.0.0.0"), ("0.0.0.0", "[::]"), ("[::]", "127.0.0.1")])
def test_ipv4_and_ipv6_listeners_share_a_port(tmp_path, first, second):
    broker = Broker(tmp_path / "data")
    broker.settings = [
        f"listeners=ONE://{first}:{broker.port},TWO://{second}:{broker.port}",
        "listener.security.protocol.map=ONE:PLAINTEXT,TWO:PLAINTEXT", "inter.broker.listener.name=ONE"]
    broker.start()
    try:
        until(lambda: "broker started" in broker.log.read_text())
        for host in ("127.0.0.1", "::1"):
            socket.create_connection((host, broker.port), timeout=60).close()
        broker.stop()
    finally:
        if broker.is_running():
            broker.kill()


@pytest.mark.parametrize("number", [
    signal.SIGILL, signal.SIGTRAP, signal.SIGSEGV, signal.SIGBUS, signal.SIGABRT, signal.SIGFPE])
def test_fatal_signal_is_logged(broker, number):
    # Wait for the last startup log line, because other threads keep running briefly after the signal.
    until(lambda: "Transitioning from RECOVERY to RUNNING" in broker.log.read_text())
    broker.process.send_signal(number)
    assert broker.process.wait(timeout=30) == -number
    last = broker.log.read_text().splitlines()[-1]
    assert " FATAL broker killed by a signal from another process" in last
    assert f"signal={number.name} sender=" in last and " version=" in last


def event_loop_count(process):
    # A thread that a loop has just started briefly has that loop's name.
    names = {task.joinpath("comm").read_text() for task in pathlib.Path(f"/proc/{process.pid}/task").iterdir()}
    return sum(name.startswith("loop-") for name in names)


def test_event_loop_count_defaults_to_available_cpus_minus_one(make_broker):
    """The count respects CPU affinity, as set in a container by `--cpuset-cpus`."""
    usable = os.sched_getaffinity(0)
    default = "martlet.threads=0"
    # There are fewer loops if a CPU quota also applies.
    assert 1 <= event_loop_count(make_broker(default).process) <= max(1, len(usable) - 1)
    assert event_loop_count(make_broker("martlet.threads=3").process) == 3
    # The affinity applies to this thread and the processes it starts.
    os.sched_setaffinity(0, {min(usable)})
    try:
        assert event_loop_count(make_broker(default).process) == 1
    finally:
        os.sched_setaffinity(0, usable)
