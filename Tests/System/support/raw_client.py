"""A client that speaks the protocol by hand."""
import socket
import struct

from kafka.net.sasl.scram import ScramClient


class RawClient:
    def __init__(self, address):
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), timeout=30)

    def request(self, key, version, body):
        frame = struct.pack(">hhih", key, version, 7, -1) + body
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

    def response(self):
        """The next response without its head; None if the connection ends."""
        head = self.read(4)
        return self.read(struct.unpack(">i", head)[0])[4:] if head else None

    def read(self, count):
        content = b""
        while len(content) < count:
            part = self.socket.recv(count - len(content))
            if not part:
                return None
            content += part
        return content

    def choose(self, mechanism):
        """Begins a login. The code of the error."""
        self.request(17, 1, struct.pack(">h", len(mechanism)) + mechanism.encode())
        return struct.unpack_from(">h", self.response())[0]

    def show(self, message):
        """Sends a message of a login. The code of the error, the answer, and the life of the login in milliseconds."""
        self.request(36, 1, struct.pack(">i", len(message)) + message)
        response = self.response()
        code, size = struct.unpack_from(">hh", response)
        rest = response[4 + max(size, 0):]
        size, = struct.unpack_from(">i", rest)
        return code, rest[4:4 + size], struct.unpack(">q", rest[-8:])[0]

    def login(self, user, password, mechanism="PLAIN"):
        """Logs in by PLAIN. The code of the error, and the life of the login in milliseconds."""
        if code := self.choose(mechanism):
            return code, 0
        code, _, life = self.show(f"\0{user}\0{password}".encode())
        return code, life

    def scram(self, user, password, mechanism="SCRAM-SHA-256"):
        """The same by SCRAM."""
        assert self.choose(mechanism) == 0
        client = ScramClient(user, password, mechanism)
        code, answer, _ = self.show(client.first_message())
        assert code == 0
        client.process_server_first_message(answer)
        code, _, life = self.show(client.final_message())
        return code, life

    def metadata(self):
        """Whether a request for metadata gets a response."""
        try:
            self.request(3, 1, struct.pack(">i", 0))
            return self.response() is not None
        except OSError:
            return False
