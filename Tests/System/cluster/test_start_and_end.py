"""What a broker does with log directories and listeners that are two and one, and what it says when a signal ends it."""
import os
import pathlib
import signal
import socket
import subprocess

import pytest
from harness import BINARY, Broker, free_port, until


def test_one_folder_by_two_paths_is_named(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "data")
    said = subprocess.run(
        [str(BINARY), "broker", "--set", f"log.dirs={tmp_path}/data,{tmp_path}/link", "--set",
         f"listeners=PLAINTEXT://127.0.0.1:{free_port()}"], capture_output=True, text=True, timeout=30)
    assert said.returncode == 1
    assert f"{tmp_path}/data and {tmp_path}/link are the same directory" in said.stderr, said.stderr


@pytest.mark.parametrize("first, second", [("[::]", "0.0.0.0"), ("0.0.0.0", "[::]"), ("[::]", "127.0.0.1")])
def test_listeners_of_both_families_share_a_port(tmp_path, first, second):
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
def test_a_signal_that_ends_the_broker_stands_in_the_log(broker, number):
    # The last line of the start: other threads go on for a moment after the signal.
    until(lambda: "Transitioning from RECOVERY to RUNNING" in broker.log.read_text())
    broker.process.send_signal(number)
    assert broker.process.wait(timeout=30) == -number
    last = broker.log.read_text().splitlines()[-1]
    assert " FATAL broker another process ended this one by a signal" in last
    assert f"signal={number.name} sender=" in last and " version=" in last


def loops(process):
    names = [task.joinpath("comm").read_text() for task in pathlib.Path(f"/proc/{process.pid}/task").iterdir()]
    return sum(name.startswith("loop-") for name in names)


def test_a_broker_has_a_loop_for_each_processor_that_it_may_use_but_one(make_broker):
    """As in a container with `--cpuset-cpus`."""
    usable = os.sched_getaffinity(0)
    default = "martlet.threads=0"
    # Fewer if the time of the processors is limited, too.
    assert 1 <= loops(make_broker(default).process) <= max(1, len(usable) - 1)
    assert loops(make_broker("martlet.threads=3").process) == 3
    # Of this thread and of what it starts.
    os.sched_setaffinity(0, {min(usable)})
    try:
        assert loops(make_broker(default).process) == 1
    finally:
        os.sched_setaffinity(0, usable)
