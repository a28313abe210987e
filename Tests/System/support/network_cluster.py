"""A three-broker cluster with a network namespace for each broker. The last broker also has its own filesystem."""
import os
import subprocess

from command_line import random_uuid
from harness import BINARY, resume_process, pause, has_signal_handlers, until
from network import Network, run
from quorum_fixtures import SHORT_SESSION, Cluster, Node

COUNT = 3
DISK = 2 << 30


class HostNode(Node):
    """A node that runs on its own host of the virtual network."""

    def __init__(self, number, directory, cluster, network, voters, **settings):
        super().__init__(number, directory, cluster, 9092, 9093, controller_quorum_voters=voters, **SHORT_SESSION, **settings)
        self.host = network.address(number)
        self.address = f"{self.host}:9092"
        # Use a short lag time, so that a partitioned follower leaves the ISR before the fault ends.
        self.settings |= {
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{self.host}:9093", "replica.lag.time.max.ms": 2000}
        self.command = network.at(number, str(BINARY), "broker", *self.flags)

    def start(self):
        self.process = subprocess.Popen(self.command, stderr=open(self.log, "ab"), stdin=subprocess.DEVNULL)

    def stop(self):
        # A process that has only just started may not have installed its signal handlers yet.
        until(lambda: self.process.poll() is not None or has_signal_handlers(self.process))
        self.process.terminate()
        code = self.process.wait(timeout=60)
        assert code == 0, f"node {self.number} stopped with {code}"

    def pause(self):
        pause(self.process)

    def resume_process(self):
        resume_process(self.process)


class NetworkCluster(Cluster):
    def __init__(self, directory, **settings):
        self.network = Network(COUNT)
        cluster = random_uuid()
        voters = ",".join(f"{n}@{self.network.address(n)}:9093" for n in range(1, COUNT + 1))
        super().__init__([HostNode(n, directory, cluster, self.network, voters, **settings) for n in range(1, COUNT + 1)])
        self.disk = directory / "disk"
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK}", "tmpfs", self.disk)
        self.small = self.nodes[-1]
        self.small.settings["log.dirs"] = self.disk / "data"
        self.small.command = self.network.at(COUNT, str(BINARY), "broker", *self.small.flags)

    def fill_disk(self, free):
        """Shrinks the tmpfs to its current usage plus `free` bytes. Filling it with a file would consume memory."""
        for attempt in range(100):
            stats = os.statvfs(self.disk)
            used = (stats.f_blocks - stats.f_bfree) * stats.f_frsize
            try:
                return run("mount", "-o", f"remount,size={used + free}", self.disk)
            except AssertionError:
                # More than `free` bytes were written since the usage was measured.
                if attempt == 99:
                    raise

    def restore_disk(self):
        run("mount", "-o", f"remount,size={DISK}", self.disk)

    def unmount(self):
        run("umount", self.disk)
