"""A cgroup with a memory limit, and a broker that runs in it."""
import contextlib
import os
import pathlib

import pytest
from harness import Broker, run_as_root

ROOT = pathlib.Path("/sys/fs/cgroup")


def current_cgroup() -> pathlib.Path:
    """Returns the directory of this process's memory cgroup (v1 or v2)."""
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return ROOT / "memory" / path.lstrip("/")
    return ROOT / path.lstrip("/")


@contextlib.contextmanager
def memory_cgroup(limit: int):
    """Creates a child of this process's cgroup. Skips the test if that is not possible."""
    own = current_cgroup()
    directory = own / f"martlet-test-{os.getpid()}"
    run_as_root("mkdir", directory)
    try:
        files = [directory / name for name in ("memory.limit_in_bytes", "memory.max")]
        found = [file for file in files if file.exists()]
        if not found:
            pytest.skip("the control group of the tests may not limit the memory of others (cgroup.subtree_control)")
        found[0].write_text(str(limit))
        # Disable swap: cgroup v2 does not OOM-kill a process that can be swapped out.
        with contextlib.suppress(OSError):
            (directory / "memory.swap.max").write_text("0")
        yield directory
    finally:
        run_as_root("rmdir", directory)


class LimitedBroker(Broker):
    """A broker that runs in the cgroup `group`."""

    def __init__(self, directory, group, settings=()):
        super().__init__(directory, settings)
        self.group = group

    def launch(self):
        # A child process starts in its parent's cgroup, and the broker reads its memory limit from that cgroup.
        own = current_cgroup()
        (self.group / "cgroup.procs").write_text(str(os.getpid()))
        try:
            super().launch()
        finally:
            (own / "cgroup.procs").write_text(str(os.getpid()))
