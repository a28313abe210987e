"""The broker's systemd notifications, and its signal handling from the moment the process starts."""
import os
import pathlib
import signal
import socket
import subprocess

import pytest
from harness import BINARY, Broker, free_port, run_as_root, until
from service_manager import ServiceManager


@pytest.fixture(params=["path", "abstract"])
def manager(request, tmp_path):
    manager = ServiceManager(f"{tmp_path}/notify" if request.param == "path" else f"@martlet-test-{os.getpid()}-{free_port()}")
    yield manager
    manager.socket.close()


def test_service_manager_is_notified_of_start_reload_and_stop(manager, tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=3\n")
    broker = Broker(tmp_path / "data", environment={"NOTIFY_SOCKET": manager.address})
    broker.settings = []
    broker.process = subprocess.Popen(
        [str(BINARY), "broker", str(file), "--set", f"listeners=PLAINTEXT://{broker.address}", "--set",
         f"log.dirs={broker.directory}"], stderr=open(broker.log, "ab"), stdin=subprocess.DEVNULL, env=broker.environment)
    try:
        before = manager.until("READY=1")
        assert "EXTEND_TIMEOUT_USEC=60000000" in before, "a long recovery needs more time than the service manager gives"
        socket.create_connection(("127.0.0.1", broker.port), timeout=60).close()

        file.write_text("num.partitions=5\n")
        broker.process.send_signal(signal.SIGHUP)
        assert "RELOADING=1" in manager.until("READY=1")
        assert "the configuration file has changed" in broker.log.read_text()
        assert "keys=num.partitions" in broker.log.read_text()

        file.write_text("num.partitions=none\n")
        broker.process.send_signal(signal.SIGHUP)
        assert "RELOADING=1" in manager.until("READY=1")
        assert "would fail to restart" in broker.log.read_text()

        broker.process.send_signal(signal.SIGTERM)
        manager.until("STOPPING=1")
        assert broker.process.wait(timeout=60) == 0
    finally:
        if broker.is_running():
            broker.kill()


def test_responsive_broker_pings_the_watchdog(manager, make_broker_on, tmp_path):
    make_broker_on(tmp_path / "data", environment={"NOTIFY_SOCKET": manager.address, "WATCHDOG_USEC": "400000"})
    manager.until("READY=1")
    for _ in range(5):
        manager.until("WATCHDOG=1")


def test_log_contains_the_startup_line_that_test_tools_wait_for(broker):
    until(lambda: "Transitioning from RECOVERY to RUNNING" in broker.log.read_text())


def test_sighup_does_not_kill_a_broker_that_is_reading_its_configuration(tmp_path):
    pipe = tmp_path / "server.properties"
    os.mkfifo(pipe)
    process = subprocess.Popen([str(BINARY), "broker", str(pipe)], stdin=subprocess.DEVNULL)
    try:
        # The broker blocks until the FIFO has a writer. SIGHUP's disposition is set last but may be inherited, so check both.
        until(lambda: signal_mask(process.pid, "SigCgt") >> signal.SIGTERM - 1 & 1)
        until(lambda: signal_mask(process.pid, "SigIgn") >> signal.SIGHUP - 1 & 1)
        process.send_signal(signal.SIGHUP)
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=30) == 0
    finally:
        process.kill()


def signal_mask(process, kind):
    for line in pathlib.Path(f"/proc/{process}/status").read_text().splitlines():
        if line.startswith(kind):
            return int(line.split()[1], 16)
    raise LookupError(kind)


def start_as_pid_1(*arguments, **options):
    """Starts martlet as PID 1 of a namespace, as in a container. Returns the unshare process and martlet's PID on the host."""
    space = ["unshare", "--pid", "--fork", "--kill-child"]
    run_as_root(*space, "true")
    outer = subprocess.Popen([*space, str(BINARY), *arguments], stdin=subprocess.DEVNULL, **options)
    children = pathlib.Path(f"/proc/{outer.pid}/task/{outer.pid}/children")
    inner = int(until(lambda: children.read_text().split())[0])
    until(lambda: signal_mask(inner, "SigCgt") >> signal.SIGTERM - 1 & 1)
    return outer, inner


def test_broker_running_as_pid_1_stops_on_sigterm(tmp_path):
    outer, inner = start_as_pid_1(
        "broker", "--set", f"listeners=PLAINTEXT://127.0.0.1:{free_port()}", "--set", f"log.dirs={tmp_path}/data",
        stderr=subprocess.DEVNULL)
    os.kill(inner, signal.SIGTERM)
    assert outer.wait(timeout=60) == 0


def test_command_running_as_pid_1_exits_on_sigint():
    # Nothing listens on this port, so the command retries for a minute.
    outer, inner = start_as_pid_1("topic", "list", "-b", f"127.0.0.1:{free_port()}", "--timeout", "60s")
    os.kill(inner, signal.SIGINT)
    assert outer.wait(timeout=30) == 128 + signal.SIGINT
