"""A virtual network: a bridge, plus a network namespace with its own address for each node. Clients are host 0, on the bridge.

Traffic is cut in one direction by putting a wrong MAC address in the sender's neighbor table. The sender's packets are dropped
silently, as in a real network failure, and the opposite direction is unaffected. This needs only veth and bridge support in the
kernel. A slow link also needs the token bucket filter of `tc`, and packet loss needs the `statistic` module of `iptables`.
"""
import os
import subprocess
import sys

BLACKHOLE_MAC = "02:00:00:00:ff:ff"


def enter():
    """Re-executes the program in new namespaces, so that its network, mounts and child processes cannot outlive it."""
    if os.getpid() == 1:
        return  # This is the init process of a PID namespace, so the program has already been re-executed.
    if os.geteuid() != 0:
        sys.exit("to make network namespaces takes root")
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    tried = subprocess.run([*unshare, "true"], capture_output=True, text=True)
    if tried.returncode != 0:
        sys.exit(f"this machine does not let us make namespaces: {tried.stderr.strip()}")
    os.execvp(unshare[0], [*unshare, sys.executable, *sys.argv])


def run(*args):
    result = subprocess.run([str(word) for word in args], capture_output=True, text=True)
    assert result.returncode == 0, f"{' '.join(map(str, args))}: {result.stderr.strip()}"


class Network:
    """Hosts 0 (the clients) through `count`. The network lives in the namespaces created by `enter` and is destroyed with them."""

    def __init__(self, count):
        self.hosts = range(count + 1)
        # The packet loss rule of each host.
        self.losses = {}
        # Named network namespaces are files under /run. This mount is private to our mount namespace.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "bridge0", "type", "bridge")
        run("ip", "link", "set", "bridge0", "address", self.mac_address(0))
        run("ip", "addr", "add", f"{self.address(0)}/24", "dev", "bridge0")
        run("ip", "link", "set", "bridge0", "up")
        for host in self.hosts[1:]:
            self._join(host)
        for one in self.hosts:
            for other in self.hosts:
                if one != other:
                    self.heal(one, other)

    def _join(self, host):
        run("ip", "netns", "add", f"n{host}")
        run("ip", "link", "add", f"port{host}", "type", "veth", "peer", "name", "eth0", "netns", f"n{host}")
        run("ip", "link", "set", f"port{host}", "master", "bridge0", "up")
        run("ip", "-n", f"n{host}", "link", "set", "eth0", "address", self.mac_address(host))
        run("ip", "-n", f"n{host}", "addr", "add", f"{self.address(host)}/24", "dev", "eth0")
        for device in ("eth0", "lo"):
            run("ip", "-n", f"n{host}", "link", "set", device, "up")

    @staticmethod
    def address(host):
        return f"10.77.0.{host or 100}"

    @staticmethod
    def mac_address(host):
        return f"02:00:00:00:00:{host or 100:02x}"

    @staticmethod
    def at(host, *args):
        """Returns a command that runs `args` on a host. nsenter execs the program, so the caller knows the program's PID."""
        return ["nsenter", f"--net=/run/netns/n{host}", *args]

    def _set_neighbor(self, one, other, mac_address):
        ip_command = ("ip", "-n", f"n{one}") if one else ("ip",)
        run(*ip_command, "neigh", "replace", self.address(other), "lladdr", mac_address, "nud", "permanent",
            "dev", "eth0" if one else "bridge0")

    def cut(self, one, other):
        """Drops all packets from `one` to `other`."""
        self._set_neighbor(one, other, BLACKHOLE_MAC)

    def heal(self, one, other):
        self._set_neighbor(one, other, self.mac_address(other))

    def unplug(self, host):
        """Disconnects the host from all other hosts and from the clients."""
        run("ip", "link", "set", f"port{host}", "down")

    def plug(self, host):
        run("ip", "link", "set", f"port{host}", "up")

    def slow(self, host, kilobits):
        """Limits a host to `kilobits` per second in both directions, using a token bucket whose queue drops excess packets."""
        for ip_command in (("tc",), ("tc", "-n", f"n{host}")):
            run(*ip_command, "qdisc", "add", "dev", "eth0" if len(ip_command) > 1 else f"port{host}", "root", "tbf",
                "rate", f"{kilobits}kbit", "burst", "16k", "latency", "400ms")

    def unthrottle(self, host):
        run("tc", "qdisc", "del", "dev", f"port{host}", "root")
        run("tc", "-n", f"n{host}", "qdisc", "del", "dev", "eth0", "root")

    def set_packet_loss(self, host, percent):
        """Drops `percent` percent of the host's inbound packets, except for packets from clients."""
        def rule(action):
            return ("nsenter", f"--net=/run/netns/n{host}", "iptables", action, "INPUT", "-i", "eth0", "!", "-s", self.address(0))
        if self.losses.get(host):
            run(*rule("-D"), *self.losses.pop(host))
        if percent:
            self.losses[host] = ("-m", "statistic", "--mode", "random", "--probability", percent / 100, "-j", "DROP")
            run(*rule("-A"), *self.losses[host])
