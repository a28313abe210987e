"""Cleanup after topic deletion, node shutdown and client disconnects."""
import functools
import socket
import struct
import subprocess

import command_line
from harness import has_signal_handlers

martlet = functools.partial(command_line.martlet, capture_output=False, stdout=subprocess.PIPE, text=False, timeout=60)


def test_recreated_topic_has_no_records_from_the_deleted_topic(broker):
    for generation in range(4):
        martlet(broker, "topic", "create", "again", "--partitions", "1")
        assert martlet(broker, "consume", "again", "--offset", "start", "-e").stdout == b""
        martlet(broker, "produce", "again", input=f"record of {generation}\n".encode())
        broker.kill()
        broker.start()
        assert martlet(broker, "consume", "again", "--offset", "start", "-e").stdout == f"record of {generation}\n".encode()
        martlet(broker, "topic", "delete", "again", "-y")
        if generation % 2:
            broker.kill()
            broker.start()


def fetch_request(topic: bytes, max_wait_ms: int) -> bytes:
    """Fetch version 4 for partition 0 from offset 0."""
    body = struct.pack(">hhih", 1, 4, 1, 4) + b"test"
    body += struct.pack(">iiiib", -1, max_wait_ms, 1, 1 << 20, 0)
    body += struct.pack(">ih", 1, len(topic)) + topic + struct.pack(">iiqi", 1, 0, 0, 1 << 20)
    return struct.pack(">i", len(body)) + body


def test_shutdown_does_not_wait_for_a_pending_fetch(broker):
    martlet(broker, "topic", "create", "empty", "--partitions", "1")
    with socket.create_connection(("127.0.0.1", broker.port)) as connection:
        connection.sendall(fetch_request(b"empty", 3_600_000))
        # A response on another connection shows that the broker has read the earlier fetch, which is now pending.
        martlet(broker, "topic", "list")
        broker.stop()
        length, = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
        assert len(connection.recv(length, socket.MSG_WAITALL)) == length


def test_shutdown_during_log_loading_is_graceful(broker):
    martlet(broker, "topic", "create", "many", "--partitions", "200")
    broker.kill()
    broker.launch()
    while not has_signal_handlers(broker.process):
        assert broker.is_running()
    broker.stop()
    assert (broker.directory / ".kafka_cleanshutdown").exists()
    broker.start()


def test_disconnecting_with_a_pending_fetch_leaks_no_memory(broker):
    martlet(broker, "topic", "create", "empty", "--partitions", "1")
    request = fetch_request(b"empty", 3_600_000)
    for _ in range(2):
        before = broker.resident_kib()
        for _ in range(3000):
            with socket.create_connection(("127.0.0.1", broker.port)) as connection:
                connection.sendall(request)
        martlet(broker, "topic", "list")
    assert broker.resident_kib() - before < 2048
