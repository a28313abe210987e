"""A stand-in for systemd that receives a broker's service notifications."""
import socket


class ServiceManager:
    """A mock systemd notification socket, bound to a path or to a name in the abstract namespace."""

    def __init__(self, address):
        self.address = address
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind("\0" + address[1:] if address.startswith("@") else address)
        self.socket.settimeout(60)

    def until(self, line):
        """Receives notifications until one contains `line`, and returns all lines received."""
        found = []
        while line not in found:
            found += self.socket.recv(4096).decode().split("\n")
        return found
