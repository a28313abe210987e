"""Benchmarks AMQP quorum queues with persistent 1 KB messages, publisher confirms, and consumer acknowledgements.

Runs one Martlet node, alternating with one RabbitMQ node if RABBITMQ is the path of `rabbitmq-server`. Both brokers fsync a
message before confirming it.

One connection publishes to the queues round-robin while another consumes. The publisher runs either at a fixed rate or as
fast as the broker confirms, with at most WINDOW unconfirmed messages.
"""
import os
import pathlib
import select
import signal
import socket
import statistics
import struct
import subprocess
import tempfile
import time

from measuring import BINARY, ROUNDS, free_port, resident, used

RABBITMQ = os.environ.get("RABBITMQ")
WINDOW, SECONDS = 1000, 4
# (queue count, messages per second)
CASES = [(count, rate) for rate in (5000, 10**9) for count in (1, 50)]


def frame(kind, payload, channel=1):
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + b"\xce"


def method(class_id, method_id, fields=b"", channel=1):
    return frame(1, struct.pack(">HH", class_id, method_id) + fields, channel)


def shortstr(text):
    return bytes([len(text)]) + text.encode()


class Connection:
    """An AMQP connection with channel 1 open."""

    def __init__(self, port):
        self.socket, self.buffer = socket.create_connection(("127.0.0.1", port)), b""
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.call(b"AMQP\0\0\x09\x01")
        self.call(method(10, 11, b"\0\0\0\0\x05PLAIN\0\0\0\x0c\0guest\0guest\x05en_US", 0))
        self.call(method(10, 31, struct.pack(">HIH", 10, 131072, 0), 0) + method(10, 40, b"\x01/\0\0", 0))
        self.call(method(20, 10, b"\0"))

    def methods(self):
        """Reads from the socket once and returns the payloads of the complete method frames."""
        if not (received := self.socket.recv(1 << 20)):
            raise ConnectionError
        data, position, found = self.buffer + received, 0, []
        while position + 7 <= len(data) and (end := position + 8 + int.from_bytes(data[position + 3:position + 7])) <= len(data):
            if data[position] == 1:
                found.append(data[position + 7:end - 1])
            position = end
        self.buffer = data[position:]
        return found

    def call(self, frames):
        self.socket.sendall(frames)
        while not (found := self.methods()):
            pass
        assert found[0][:4] not in (b"\0\x14\0\x28", b"\0\x0a\0\x32"), found[0]


def load(port, names, rate, seconds):
    """Returns the number of messages published and their confirm latencies in milliseconds."""
    publisher, consumer = Connection(port), Connection(port)
    publisher.call(method(85, 10, b"\0"))
    consumer.call(method(60, 10, struct.pack(">IHB", 0, 300, 0)))
    for name in names:
        consumer.call(method(50, 10, b"\0\0" + shortstr(name) + b"\x02\0\0\0\x18\x0cx-queue-typeS\0\0\0\x06quorum"))
        consumer.call(method(60, 20, b"\0\0" + shortstr(name) + b"\0\0\0\0\0\0"))
    content = frame(2, struct.pack(">HHQHB", 60, 0, 1000, 0x1000, 2)) + frame(3, os.urandom(1000))
    publishes = [method(60, 40, b"\0\0\0" + shortstr(name) + b"\0") + content for name in names]
    started, sent, consumed, unconfirmed, latencies = time.monotonic(), 0, 0, {}, []
    while (now := time.monotonic()) < started + seconds or unconfirmed or consumed < sent:
        due = min(int((now - started) * rate) - sent, WINDOW - len(unconfirmed)) if now < started + seconds else 0
        if due > 0:
            publisher.socket.sendall(b"".join(publishes[number % len(names)] for number in range(sent, sent + due)))
            unconfirmed |= dict.fromkeys(range(sent + 1, sent + due + 1), now)
            sent += due
        readable = select.select([publisher.socket, consumer.socket], [], [], 0.001)[0]
        for payload in publisher.methods() if publisher.socket in readable else []:
            kind, tag, is_multiple = struct.unpack(">IQB", payload)
            assert kind == 60 << 16 | 80, payload
            for each in [each for each in unconfirmed if each <= tag] if is_multiple else [tag]:
                latencies.append((time.monotonic() - unconfirmed.pop(each)) * 1000)
        if consumer.socket in readable and (count := len(consumer.methods())):
            consumed += count
            consumer.socket.sendall(method(60, 80, struct.pack(">QB", consumed, 1)))
    for connection in publisher, consumer:
        connection.call(method(10, 50, b"\0\xc8\0\0\0\0\0", 0))
    return sent, latencies


def start(server_kind, directory, port):
    """Starts a broker. Its environment contains the directory path, which lets `processes` find it."""
    if server_kind == "Martlet":
        args, settings = [BINARY, "broker"], {
            "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{free_port()}", "KAFKA_LOG_DIRS": f"{directory}/data",
            "MARTLET_AMQP_LISTENERS": f"AMQP://127.0.0.1:{port}"}
    else:
        args, settings = [RABBITMQ], {
            "HOME": directory, "PATH": f"{os.path.dirname(RABBITMQ)}:{os.environ['PATH']}", "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(free_port()), "RABBITMQ_NODENAME": "bench@localhost", "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(port), "RABBITMQ_DIST_PORT": str(free_port()), "RABBITMQ_MNESIA_BASE": directory,
            "RABBITMQ_LOG_BASE": directory, "RABBITMQ_ENABLED_PLUGINS_FILE": f"{directory}/plugins",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}"}
    return subprocess.Popen(args, env=os.environ | settings, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def processes(directory):
    """Returns the PIDs that `start` launched for this directory, including the daemon that Erlang leaves running."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/environ"):
        try:
            if directory.encode() in path.read_bytes():
                found.append(int(path.parent.name))
        except OSError:
            continue
    return found


def run_once(server_kind, count, rate):
    """Measures a fresh broker. Returns messages/s, CPU µs per message, resident and anonymous MiB, and p99 confirm latency."""
    port, names = free_port(), [f"q{number}" for number in range(count)]
    # Flush the disk writes left over from the previous run.
    os.sync()
    # Evict the binary from the page cache, as after a reboot. A freshly linked binary is cached in larger chunks, which
    # the kernel maps whole, inflating RSS.
    with open(BINARY, "rb") as program:
        os.posix_fadvise(program.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        process = start(server_kind, directory, port)
        try:
            while True:
                try:
                    Connection(port).socket.close()
                    break
                except ConnectionError:
                    assert process.poll() is None, f"{server_kind} exited"
                    time.sleep(0.1)
            broker = max(processes(directory), key=resident)
            load(port, names, rate, 1)
            before = used(broker)
            sent, waits = load(port, names, rate, SECONDS)
            return [sent / SECONDS, (used(broker) - before) * 1e6 / sent, *resident(broker), statistics.quantiles(waits, n=100)[98]]
        finally:
            for each in processes(directory):
                os.kill(each, signal.SIGKILL)
            process.wait()


def measure():
    server_kinds = ["RabbitMQ", "Martlet"] if RABBITMQ else ["Martlet"]
    print("| | messages/s | CPU µs/message | MiB resident | MiB anonymous | confirm p99, ms |")
    print("| --- |" + " ---: |" * 5)
    for count, rate in CASES:
        rounds = [{server_kind: run_once(server_kind, count, rate) for server_kind in server_kinds} for _ in range(ROUNDS)]
        for server_kind in server_kinds:
            speed, *others = map(statistics.median, zip(*(each[server_kind] for each in rounds), strict=True))
            cells = [f"{speed:,.0f}", *(f"{other:.1f}" for other in others)]
            print(f"| {server_kind}, {count} queue{'s' * (count > 1)} | {' | '.join(cells)} |", flush=True)


PARTS = {"amqp": measure}
