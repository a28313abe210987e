"""How much memory a node uses under load, and whether it releases that memory afterward."""
import contextlib
import os
import resource
import socket
import ssl
import struct
import subprocess
import threading

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from harness import free_port, until
from memory_cgroup import LimitedBroker, memory_cgroup

pytestmark = pytest.mark.production_build

MIB = 1 << 20
CONNECTIONS = 5000
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
API_VERSIONS = bytes.fromhex("0000000e00120000000000010004") + b"test"


@pytest.fixture
def limited(tmp_path):
    """A broker that is limited to 256 MiB and has a second listener with TLS."""
    certificate = tmp_path / "broker.pem"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90",
         "-subj", "/CN=localhost", "-keyout", tmp_path / "key", "-out", tmp_path / "certificate"], check=True, capture_output=True)
    certificate.write_text((tmp_path / "certificate").read_text() + (tmp_path / "key").read_text())
    with memory_cgroup(256 * MIB) as group:
        broker = LimitedBroker(tmp_path / "data", group)
        broker.secure = free_port()
        broker.settings = [
            f"listeners=PLAINTEXT://{broker.address},SSL://127.0.0.1:{broker.secure}", f"ssl.keystore.location={certificate}",
            "message.max.bytes=12000000", "log.segment.bytes=50000000"]
        broker.start()
        yield broker
        if broker.is_running():
            broker.kill()


def idle_connections(port, count):
    """Opens `count` TLS connections and waits for one response on each."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    opened = []
    for _ in range(count):
        connection = context.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=60))
        connection.sendall(API_VERSIONS)
        assert connection.recv(4)
        opened.append(connection)
    return opened


def produce(address, topic, size, count, **settings):
    """Sends `count` records; returns how many were acknowledged."""
    stored = []
    producer = Producer({
        "bootstrap.servers": address, "message.max.bytes": 12_000_000, "queue.buffering.max.kbytes": 30_000, **settings})
    value = os.urandom(size // 2) + bytes(size - size // 2)
    for _ in range(count):
        while True:
            with contextlib.suppress(BufferError):
                producer.produce(topic, value, on_delivery=lambda error, _: stored.append(error))
                break
            producer.poll(0.1)
    producer.flush()
    return stored.count(None)


def send_zeros(address, settings):
    """Sends one record of 60 MB; returns how many were acknowledged."""
    stored = []
    producer = Producer({"bootstrap.servers": address, **settings})
    producer.produce("zeros", bytes(60_000_000), on_delivery=lambda error, _: stored.append(error))
    producer.flush()
    return stored.count(None)


def consume(address, topic, count):
    """Reads `count` records; returns their sizes."""
    consumer = Consumer({
        "bootstrap.servers": address, "group.id": topic, "auto.offset.reset": "earliest", "fetch.message.max.bytes": 12_000_000})
    consumer.subscribe([topic])
    sizes = []
    while len(sizes) < count:
        record = consumer.poll(60)
        assert record is not None and record.error() is None, record and record.error()
        sizes.append(len(record.value()))
    consumer.close()
    return sizes


@pytest.mark.long
def test_node_handles_more_data_than_its_memory_limit_and_releases_memory(limited):
    admin = AdminClient({"bootstrap.servers": limited.address})
    topics = ["batches", "records", *CODECS]
    for created in admin.create_topics([NewTopic(topic, 4 if topic == "batches" else 1, 1) for topic in topics]).values():
        created.result()
    idle = idle_connections(limited.secure, CONNECTIONS)
    results = {}

    def run(name, work, *args, **settings):
        def action():
            results[name] = work(limited.address, *args, **settings)
        threads.append(threading.Thread(target=action))
        threads[-1].start()

    threads = []
    for number in range(8):
        run(f"batches {number}", produce, "batches", 900_000, 60, **{"batch.size": 8_000_000, "linger.ms": 20})
    for number in range(20):
        run(f"records {number}", produce, "records", 10_000_000, 2)
    for codec in CODECS:
        run(f"to {codec}", produce, codec, 400_000, 50, **{"compression.type": codec})
        run(f"from {codec}", consume, codec, 50)
    for thread in threads:
        thread.join()
    assert limited.is_running()
    expected = {f"batches {number}": 60 for number in range(8)} | {f"records {number}": 2 for number in range(20)}
    for codec in CODECS:
        expected |= {f"to {codec}": 50, f"from {codec}": [400_000] * 50}
    assert results == expected
    # No idle connection was closed to free memory.
    for connection in idle[::500]:
        connection.sendall(API_VERSIONS)
        assert connection.recv(4)
    for connection in idle:
        connection.close()
    del admin
    until(lambda: limited.resident_kib() < 60 * 1024, seconds=60, description="the memory is not given back")


def test_batch_memory_does_not_grow_with_decompressed_size(limited):
    """Each batch compresses a 60 MB record to kilobytes, and the thread pool validates several batches concurrently."""
    threads, stored = [], []
    for codec in ("gzip", "lz4", "zstd") * 2:
        settings = {"compression.type": codec, "message.max.bytes": 70_000_000, "queue.buffering.max.kbytes": 70_000}
        threads.append(threading.Thread(target=lambda settings=settings: stored.append(send_zeros(limited.address, settings))))
        threads[-1].start()
    for thread in threads:
        thread.join()
    assert stored == [1] * 6
    assert limited.resident_kib("VmHWM") < 100 * 1024


def test_idle_tls_connection_retains_no_buffers(limited):
    before = limited.resident_kib()
    connections = idle_connections(limited.secure, 400)
    names = b"".join(struct.pack(">h", 116) + b"%0116d" % number for number in range(1000))
    request = struct.pack(">hhih4si", 3, 4, 8, 4, b"test", 1000) + names + b"\0"
    for connection in connections:
        connection.sendall(struct.pack(">i", len(request)) + request)
        left = struct.unpack(">i", connection.recv(4))[0]
        while left:
            left -= len(connection.recv(min(left, 1 << 16)))
    until(lambda: limited.resident_kib() - before < 50 * len(connections), seconds=60, description="each keeps more than 50 KiB")
    for connection in connections:
        connection.close()
