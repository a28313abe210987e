"""Compares the CPU time of `martlet produce`, `consume` and `offsets` with kcat, at 1 and 1,000 partitions.

Both programs run with their defaults against the same broker, and kcat fills the "C baseline" column. FILE=path selects
the text file, whose lines become the records. The default is 20 MB of this checkout's sources and manual, followed by
the system's C headers. ONLY=word selects the modes whose name contains the word.
"""
import dataclasses
import itertools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

import measuring
from growth_case import SingleLoopBroker

DEFAULT_BYTES = 20_000_000
CODECS = ("gzip", "snappy", "lz4", "zstd")
HEADERS = ["-H", "source=import", "-H", "trace-id=4bf92f3577b34da6a3ce929d0e0e4736"]
TEMPLATE = r"%t %p %o %T %k %s\n"
# Replaced by a new group name in each run.
GROUP = "GROUP"


@dataclasses.dataclass(frozen=True)
class Mode:
    """The arguments with which the two programs do the same work."""

    name: str
    martlet: list[str]
    kcat: list[str]
    # The names of the files for standard input.
    martlet_input: str | None = None
    kcat_input: str | None = None
    # The produce mode that fills the topic of a reading mode.
    source: "Mode | None" = None


def text_lines() -> Iterator[bytes]:
    """Yields the lines of the input, except the empty ones, which kcat does not produce."""
    if "FILE" in os.environ:
        paths, limit = [pathlib.Path(os.environ["FILE"])], sys.maxsize
    else:
        sources = {measuring.ROOT / "Docs": "*.md", measuring.ROOT / "Sources": "*.swift", pathlib.Path("/usr/include"): "*.h"}
        paths = [path for root, pattern in sources.items() for path in sorted(root.rglob(pattern)) if path.is_file()]
        limit = DEFAULT_BYTES
    for path in paths:
        content = path.read_bytes()[:limit]
        limit -= len(content)
        yield from filter(None, content.split(b"\n"))
        if limit == 0:
            return


def write_inputs(directory: pathlib.Path) -> int:
    """Writes the same records as plain lines, keyed lines and JSON lines. Returns the number of records."""
    count = 0
    with (open(directory / "plain", "wb") as plain, open(directory / "keyed", "wb") as keyed,
          open(directory / "json", "w", encoding="utf-8") as objects):
        for count, line in enumerate(text_lines(), 1):
            key = f"user-{count % 50_000}"
            plain.write(line + b"\n")
            keyed.write(key.encode() + b"\t" + line + b"\n")
            objects.write(json.dumps({"key": key, "value": line.decode(errors="replace")}, ensure_ascii=False) + "\n")
    return count


def modes(partitions: int, records: int) -> list[Mode]:
    def produce(name: str, lines: str, *options: str) -> Mode:
        topic = f"{name.replace(' ', '-')}-{partitions}"
        return Mode(f"produce, {name}", ["produce", topic, *options], ["-P", "-t", topic, *options], lines, lines)

    def consume(name: str, source: Mode, *options: str) -> Mode:
        topic = source.martlet[1]
        # With -e, kcat would also wait for an empty fetch.
        common = ["-c", str(records), *options]
        return Mode(f"consume, {name}", ["consume", topic, "-e", *common],
                    ["-C", "-t", topic, "-o", "beginning", *common], source=source)

    plain = produce("plain", "plain")
    keyed = produce("keyed", "keyed", "-K", r"\t")
    headers = produce("headers", "plain", *HEADERS)
    compressed = {codec: produce(codec, "plain", "-z", codec) for codec in CODECS}
    topic = keyed.martlet[1]
    queries = [word for partition in range(partitions) for word in ("-t", f"{topic}:{partition}:-1")]
    return [
        plain, keyed, headers, *compressed.values(), produce("keyed zstd", "keyed", "-K", r"\t", "-z", "zstd"),
        Mode("produce, JSON (kcat: keyed lines)", ["produce", topic, "--input", "json"], keyed.kcat, "json", "keyed"),
        consume("plain", plain), consume("keyed", keyed, "-K", r"\t"), consume("headers", headers, "-f", r"%h %s\n"),
        consume("template", keyed, "-f", TEMPLATE), consume("JSON", keyed, "-J"), consume("JSON with headers", headers, "-J"),
        *(consume(codec, source) for codec, source in compressed.items()),
        Mode("consume, group", ["consume", topic, "-g", GROUP, "--from-beginning", "-c", str(records)],
             ["-G", GROUP, "-X", "auto.offset.reset=earliest", "-c", str(records), topic], source=keyed),
        Mode("end offsets", ["offsets", topic, "--at", "latest"], ["-Q", *queries], source=keyed),
    ]


class Runner:
    """Runs commands against one broker."""

    def __init__(self, broker: SingleLoopBroker, directory: pathlib.Path) -> None:
        self.broker = broker
        self.directory = directory
        self.groups = (f"group-{number}" for number in itertools.count())

    def cpu_milliseconds(self, kind: str, mode: Mode) -> float:
        if kind == "baseline":
            command, source = ["kcat", *mode.kcat], mode.kcat_input
        else:
            program = measuring.OTHER if kind == "other" else measuring.BINARY
            command, source = [str(program), *mode.martlet, "--timeout", "120s"], mode.martlet_input
        command[1:] = [next(self.groups) if word == GROUP else word for word in command[1:]]
        with open(self.directory / source if source else os.devnull, "rb") as file:
            child = subprocess.Popen([*command, "-q", "-b", self.broker.address], stdin=file, stdout=subprocess.DEVNULL)
            _, child.returncode, usage = os.wait4(child.pid, 0)
        if child.returncode != 0:
            raise RuntimeError(f"{command[0]} failed in the mode '{mode.name}'")
        return (usage.ru_utime + usage.ru_stime) * 1000


def compare(directory: pathlib.Path, records: int, partitions: int) -> None:
    selected = [mode for mode in modes(partitions, records) if os.environ.get("ONLY", "") in mode.name]
    with SingleLoopBroker(str(measuring.BINARY), "group.initial.rebalance.delay.ms=0") as broker:
        runner = Runner(broker, directory)

        def measure(mode: Mode) -> None:
            label = f"{mode.name}, {partitions:,} partition(s): CPU ms"
            measuring.rounds(lambda kind: {label: runner.cpu_milliseconds(kind, mode)}, measuring.server_kinds(), seconds=6)

        topics = {(mode.source or mode).martlet[1] for mode in selected}
        broker.create_topics(*sorted(topics), partitions=partitions)
        # Read first, while each topic has exactly one copy of the input.
        for source in {mode.source.name: mode.source for mode in selected if mode.source}.values():
            runner.cpu_milliseconds("martlet", source)
        for mode in sorted(selected, key=lambda mode: mode.source is None):
            measure(mode)


def run_all() -> None:
    if not shutil.which("kcat"):
        sys.exit("the cli benchmark needs kcat; run `make install`")
    with tempfile.TemporaryDirectory(prefix="martlet-bench-") as name:
        directory = pathlib.Path(name)
        records = write_inputs(directory)
        measuring.row("input: MB", (directory / "plain").stat().st_size / 1e6)
        measuring.row("input: records", records)
        for partitions in (1, 1000):
            compare(directory, records, partitions)


PARTS = {"cli": run_all}
