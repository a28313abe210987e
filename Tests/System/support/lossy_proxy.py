"""A proxy that forwards requests, and randomly closes the connection instead of forwarding a response of one API."""
import random
import socket
import struct
import threading

PRODUCE, END_TXN = 0, 26


class LossyProxy:
    """Listens on an ephemeral port. `target` may be changed while the proxy is running."""

    def __init__(self, target: int, seed: int, loss: float, api: int = PRODUCE):
        self.api = api
        self.target = target
        self.rng = random.Random(seed)
        self.loss = loss
        self.dropped = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.close()

    def _accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        try:
            broker = socket.create_connection(("127.0.0.1", self.target))
        except OSError:
            client.close()
            return
        candidates = set()
        threading.Thread(target=self._forward_responses, args=(broker, client, candidates), daemon=True).start()
        while (frame := read_frame(client)) is not None:
            key, _, correlation = struct.unpack(">hhi", frame[4:12])
            if key == self.api:
                candidates.add(correlation)
            try:
                broker.sendall(frame)
            except OSError:
                break
        shut_down(client, broker)

    def _forward_responses(self, broker, client, candidates):
        while (frame := read_frame(broker)) is not None:
            correlation, = struct.unpack(">i", frame[4:8])
            if correlation in candidates and self.rng.random() < self.loss:
                self.dropped += 1
                break
            try:
                client.sendall(frame)
            except OSError:
                break
        shut_down(client, broker)


def shut_down(*sockets):
    for one in sockets:
        try:
            one.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


def read_frame(stream):
    """Returns the next frame, including its length prefix, or None at the end of the stream."""
    head = read_exactly(stream, 4)
    body = head and read_exactly(stream, struct.unpack(">i", head)[0])
    return head + body if body is not None and head else None


def read_exactly(stream, count):
    parts = b""
    while len(parts) < count:
        try:
            chunk = stream.recv(count - len(parts))
        except OSError:
            return None
        if not chunk:
            return None
        parts += chunk
    return parts
