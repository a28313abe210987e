"""Fixtures and helpers that test_cost.py shares with other tests."""
import socket
import struct


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def array(*items):
    return struct.pack(">i", len(items)) + b"".join(items)


def data(value):
    return struct.pack(">i", len(value)) + value


class Peer:
    """A raw Kafka connection that sends requests sequentially."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.stream = self.socket.makefile("rb")

    def send(self, key, version, body):
        self.socket.sendall(data(struct.pack(">hhi", key, version, 7) + text("cost") + body))

    def send_flexible(self, key, version, body):
        """Sends a request in a flexible version, which uses compact lengths."""
        self.socket.sendall(data(struct.pack(">hhi", key, version, 7) + text("cost") + b"\0" + body))

    def read_response(self):
        size, = struct.unpack(">i", self.stream.read(4))
        return self.stream.read(size)[4:]

    def send_request(self, key, version, body):
        self.send(key, version, body)
        return self.read_response()
