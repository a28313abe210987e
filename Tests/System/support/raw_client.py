"""A minimal Kafka client that encodes its own requests."""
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
        """Returns the next response without its header, or None if the connection is closed."""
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

    def sasl_handshake(self, mechanism):
        """Sends a SaslHandshake request and returns the error code."""
        self.request(17, 1, struct.pack(">h", len(mechanism)) + mechanism.encode())
        return struct.unpack_from(">h", self.response())[0]

    def sasl_authenticate(self, message):
        """Sends a SaslAuthenticate request. Returns the error code, the server's SASL bytes and the session lifetime in ms."""
        self.request(36, 1, struct.pack(">i", len(message)) + message)
        response = self.response()
        code, size = struct.unpack_from(">hh", response)
        rest = response[4 + max(size, 0):]
        size, = struct.unpack_from(">i", rest)
        return code, rest[4:4 + size], struct.unpack(">q", rest[-8:])[0]

    def login(self, user, password, mechanism="PLAIN"):
        """Authenticates with SASL/PLAIN. Returns the error code and the session lifetime in milliseconds."""
        if code := self.sasl_handshake(mechanism):
            return code, 0
        code, _, lifetime_ms = self.sasl_authenticate(f"\0{user}\0{password}".encode())
        return code, lifetime_ms

    def scram(self, user, password, mechanism="SCRAM-SHA-256"):
        """Authenticates with SASL/SCRAM. Returns the error code and the session lifetime in milliseconds."""
        assert self.sasl_handshake(mechanism) == 0
        client = ScramClient(user, password, mechanism)
        code, challenge, _ = self.sasl_authenticate(client.first_message())
        assert code == 0
        client.process_server_first_message(challenge)
        code, _, lifetime_ms = self.sasl_authenticate(client.final_message())
        return code, lifetime_ms

    def metadata(self):
        """Returns whether the broker responds to a Metadata request."""
        try:
            self.request(3, 1, struct.pack(">i", 0))
            return self.response() is not None
        except OSError:
            return False
