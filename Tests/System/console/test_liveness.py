"""A stuck event loop is logged and fails the health probes. A write that does not return blocks the loop."""
import pytest
from admin_listener import SETTING, admin_port, send_request
from confluent_kafka import Producer
from disk_faults import FaultyDisk
from harness import until
from rabbit_tools import run_tool


@pytest.mark.parametrize("loops", [1, 3])
def test_stuck_loop_is_logged_without_a_probe_and_fails_the_first_probe(loops, make_broker_on, tmp_path):
    disk = FaultyDisk(tmp_path, tmp_path / "data")
    disk.only("orders-0")
    broker = make_broker_on(
        tmp_path / "data", SETTING, f"martlet.threads={loops}", "martlet.loop.stall.timeout.ms=1000", environment=disk.environment)
    port, producer = admin_port(broker), Producer({"bootstrap.servers": broker.address})
    producer.produce("orders", b"first")
    assert producer.flush(60) == 0
    start = len(broker.log.read_text())

    disk.writes_hang = 1
    producer.produce("orders", b"second")
    until(lambda: "ERROR broker an event loop is stuck" in broker.log.read_text()[start:], 60)
    for probe in ("live", "ready"):
        status, _, text = send_request(port, f"/healthz/{probe}")
        assert status == 503 and b"has not responded for" in text
    assert "has not responded for" in run_tool(tmp_path, port, "rabbitmq-diagnostics ping").stderr

    disk.writes_hang = 0
    until(lambda: "a stuck event loop has resumed" in broker.log.read_text()[start:], 60)
    until(lambda: send_request(port, "/healthz/live")[0] == 200)
    assert producer.flush(60) == 0
    broker.stop()
