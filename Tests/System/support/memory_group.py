"""A control group with a limit of memory, and a broker inside it."""
import contextlib
import os
import pathlib

import pytest
from harness import Broker, run_as_root

ROOT = pathlib.Path("/sys/fs/cgroup")


def own_group() -> pathlib.Path:
    """The folder of the group that limits the memory of this process, in version 1 or 2."""
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return ROOT / "memory" / path.lstrip("/")
    return ROOT / path.lstrip("/")


@contextlib.contextmanager
def memory_group(limit: int):
    """A group below that of this process. Skips the test where there can be none."""
    own = own_group()
    folder = own / f"martlet-test-{os.getpid()}"
    run_as_root("mkdir", folder)
    try:
        files = [folder / name for name in ("memory.limit_in_bytes", "memory.max")]
        found = [file for file in files if file.exists()]
        if not found:
            pytest.skip("the control group of the tests may not limit the memory of others (cgroup.subtree_control)")
        found[0].write_text(str(limit))
        # Without it, version 2 kills nobody who can be swapped out.
        with contextlib.suppress(OSError):
            (folder / "memory.swap.max").write_text("0")
        yield folder
    finally:
        run_as_root("rmdir", folder)


class LimitedBroker(Broker):
    """A broker in the control group `group`."""

    def __init__(self, folder, group, settings=()):
        super().__init__(folder, settings)
        self.group = group

    def launch(self):
        # A child begins in the group of its parent, and reads there how much memory it has.
        own = own_group()
        (self.group / "cgroup.procs").write_text(str(os.getpid()))
        try:
            super().launch()
        finally:
            (own / "cgroup.procs").write_text(str(os.getpid()))
