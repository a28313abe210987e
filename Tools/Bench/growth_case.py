"""The parts of a case in the growth benchmark: its description, a broker to measure, and a small Kafka client."""
import dataclasses
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Self

import measuring

sys.path.insert(0, str(measuring.ROOT / "Tests/System/support"))
from cost_fixtures import Peer, array, data, text  # noqa: E402
from crc32c import crc32c  # noqa: E402

PRODUCE = 0


@dataclasses.dataclass(frozen=True)
class Case:
    """`measure(program, size)` returns costs by name. It runs with `usual_size`, and with ten times that."""

    name: str
    # What the size counts, in the plural.
    unit: str
    usual_size: int
    measure: Callable[[str, int], dict[str, float]]


def varint(number: int) -> bytes:
    number, encoded = number << 1 ^ number >> 63, b""
    while number > 127:
        encoded, number = encoded + bytes([number & 127 | 128]), number >> 7
    return encoded + bytes([number])


def record_batch(records: Iterable[tuple[bytes | None, bytes]], producer_id: int = -1, timestamp: int | None = None) -> bytes:
    """Encodes (key, value) pairs. A batch with a producer ID is that producer's first."""
    bodies = [b"\0\0" + varint(index) + (varint(-1) if key is None else varint(len(key)) + key) + varint(len(value)) + value + b"\0"
              for index, (key, value) in enumerate(records)]
    timestamp = timestamp or int(time.time() * 1000)
    first = -1 if producer_id < 0 else 0
    tail = struct.pack(">hiqqqhii", 0, len(bodies) - 1, timestamp, timestamp, producer_id, first, first, len(bodies))
    tail += b"".join(varint(len(body)) + body for body in bodies)
    return struct.pack(">qiibI", 0, len(tail) + 9, -1, 2, crc32c(tail)) + tail


class Client(Peer):  # type: ignore[misc]
    def produce(self, topic: str, batches: Mapping[int, bytes]) -> None:
        """Writes one batch to each partition with acks=all."""
        partitions = array(*(struct.pack(">i", index) + data(batch) for index, batch in batches.items()))
        response = self.send_request(PRODUCE, 3, struct.pack(">hhi", -1, -1, 60_000) + array(text(topic) + partitions))
        results = response[10 + len(topic):-4]
        errors = [error for _, error, _, _ in struct.iter_unpack(">ihqq", results) if error]
        if errors:
            raise RuntimeError(f"cannot produce to {topic}: error code {errors[0]}")


class SingleLoopBroker(measuring.BrokerProcess):
    """A single node with one event loop. Use it in a `with` statement."""

    def __init__(self, program: str, *settings: str, environment: Mapping[str, str] | None = None) -> None:
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="martlet-bench-"))
        super().__init__(self.directory, "martlet.threads=1", *settings, program=program, environment=environment)
        self.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)

    def start(self) -> None:
        self.launch()
        while self.process.poll() is None:
            try:
                with socket.create_connection(("127.0.0.1", self.port)) as connection:
                    connection.sendall(measuring.API_VERSIONS_REQUEST)
                    if connection.recv(4):
                        return
            except OSError:
                time.sleep(0.002)
        raise RuntimeError(f"the broker exited with status {self.process.returncode}")

    def client(self) -> Client:
        return Client(self.port)

    def command(self, *arguments: str, stdin: pathlib.Path | None = None) -> float:
        """Runs a `martlet` command against this broker, discards its output, and returns its CPU seconds."""
        before = os.times()
        with open(stdin or os.devnull, "rb") as file:
            subprocess.run([self.program, *arguments, "-b", self.address], stdin=file, stdout=subprocess.DEVNULL,
                           stderr=subprocess.DEVNULL, check=True)
        after = os.times()
        return after.children_user + after.children_system - before.children_user - before.children_system

    def create_topics(self, *names: str, partitions: int = 1, settings: Iterable[str] = ()) -> None:
        flags = [word for setting in settings for word in ("-c", setting)]
        self.command("topic", "create", *names, "--partitions", str(partitions), "--timeout", "120s", *flags)

    def cpu_seconds(self) -> float:
        """Reads the process's CPU clock, which is more precise than the ticks in /proc."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def anonymous_mib(self) -> float:
        return float(measuring.resident(self.process.pid)[1])

    def io_bytes(self, counter: str) -> int:
        """`counter` is "rchar" or "wchar". Both include sockets."""
        lines = pathlib.Path(f"/proc/{self.process.pid}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)[counter])
