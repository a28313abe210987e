"""Three brokers that connect to each other through proxies, so that one can be partitioned from its peers but not from clients."""
import socket
import threading

from command_line import random_uuid
from harness import free_port
from quorum_fixtures import Cluster, Node


class Link:
    """A TCP proxy that forwards to a target port unless the link is cut."""

    def __init__(self, target):
        self.target = target
        self.is_cut = False
        self.open = set()
        self.lock = threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self):
        """Drops in-flight data and rejects new connections."""
        with self.lock:
            self.is_cut = True
            gone, self.open = self.open, set()
        for end in gone:
            close(end)

    def heal(self):
        self.is_cut = False

    def _accept(self):
        while True:
            try:
                near, _ = self.listener.accept()
            except OSError:
                return
            try:
                far = socket.create_connection(("127.0.0.1", self.target), timeout=5)
                far.settimeout(None)
            except OSError:
                close(near)
                continue
            with self.lock:
                if self.is_cut:
                    close(near)
                    close(far)
                    continue
                self.open |= {near, far}
            for one, other in ((near, far), (far, near)):
                threading.Thread(target=self._forward, args=(one, other), daemon=True).start()

    def _forward(self, one, other):
        while True:
            try:
                chunk = one.recv(1 << 16)
                if not chunk:
                    break
                other.sendall(chunk)
            except OSError:
                break
        with self.lock:
            self.open -= {one, other}
        close(one)
        close(other)


def close(end):
    try:
        end.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass
    end.close()


class LoopbackCluster(Cluster):
    """A cluster whose dedicated inter-broker and controller listeners advertise the addresses of proxies.

    A proxy keeps accepting connections when its node is down. Pass `has_links=False` to run without proxies.
    """

    def __init__(self, directory, has_links=True):
        cluster = random_uuid()
        ports = [{name: free_port() for name in ("client", "broker", "controller")} for _ in range(3)]
        self.links = [{name: Link(port[name]) for name in ("broker", "controller")} for port in ports] if has_links else []
        advertised_ports = [{name: link.port for name, link in links.items()} for links in self.links] or ports
        voters = ",".join(f"{n}@127.0.0.1:{advertised['controller']}" for n, advertised in enumerate(advertised_ports, 1))
        nodes = []
        for number, (port, advertised) in enumerate(zip(ports, advertised_ports), 1):
            node = Node(number, directory, cluster, port["client"], port["controller"], controller_quorum_voters=voters)
            node.settings |= {
                "listeners": f"PLAINTEXT://127.0.0.1:{port['client']},INTERNAL://127.0.0.1:{port['broker']},"
                             f"CONTROLLER://127.0.0.1:{port['controller']}",
                "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port['client']},INTERNAL://127.0.0.1:{advertised['broker']},"
                                        f"CONTROLLER://127.0.0.1:{advertised['controller']}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
                "inter.broker.listener.name": "INTERNAL"}
            nodes.append(node)
        super().__init__(nodes)

    def cut(self, node):
        for link in self.links[node.number - 1].values():
            link.cut()

    def heal(self, node):
        for link in self.links[node.number - 1].values():
            link.heal()

    def end(self):
        super().end()
        for link in self.links:
            for one in link.values():
                one.listener.close()
