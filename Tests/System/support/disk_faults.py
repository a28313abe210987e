"""Disk fault injection for a real broker process; see disk_faults.c."""
import mmap
import pathlib
import struct

from harness import preload_library

FIELDS = {"space": (0, "q"), "write_error": (8, "i"), "read_error": (12, "i"), "sync_error": (16, "i"),
          "sync_delay_us": (20, "i"), "syncs": (24, "q"), "writes_hang": (32, "q"), "syncs_hang": (40, "q"),
          "reads_hang": (48, "q"), "writeback_bytes": (56, "q"), "consuming_waits": (64, "q"),
          "sendfile_error": (72, "q"), "looks_uncached": (80, "q"), "rename_delay_us": (88, "q")}
ONLY = 96
SIZE = ONLY + 256


class FaultyDisk:
    """Controls the LD_PRELOAD library. Its control fields are exposed as attributes, named as in disk_faults.c."""

    def __init__(self, directory: pathlib.Path, root: pathlib.Path):
        path = directory / "disk_faults"
        path.write_bytes(bytes(SIZE))
        with path.open("r+b") as file:
            self.__dict__["memory"] = mmap.mmap(file.fileno(), SIZE)
        self.__dict__["environment"] = {
            "LD_PRELOAD": preload_library("disk_faults"), "DISK_FAULTS": str(path), "DISK_FAULTS_ROOT": str(root)}
        self.space = -1

    def only(self, part: str):
        """Restricts faults to paths that contain `part`."""
        text = part.encode()
        self.memory[ONLY:ONLY + len(text) + 1] = text + b"\0"

    def __setattr__(self, name, value):
        at, code = FIELDS[name]
        struct.pack_into(code, self.memory, at, value)

    def __getattr__(self, name):
        at, code = FIELDS[name]
        return struct.unpack_from(code, self.memory, at)[0]
