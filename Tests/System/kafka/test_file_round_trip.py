"""A real text file is produced and consumed with the `martlet` CLI, and must round-trip byte for byte."""
import functools
import pathlib
import subprocess

import command_line
from harness import FULL, ROOT

martlet = functools.partial(command_line.martlet, capture_output=False, text=False, timeout=300)

SIZE = (100 << 20) if FULL else (20 << 20)


def write_sample_text(target: pathlib.Path):
    """Writes the project's sources and Python's standard library to `target`, repeating until it has SIZE bytes."""
    roots = [ROOT / "Sources", ROOT / "Docs", pathlib.Path(subprocess.__file__).parent]
    files = sorted(f for root in roots for f in root.rglob("*") if f.suffix in {".swift", ".md", ".py", ".txt"})
    with target.open("wb") as out:
        while out.tell() < SIZE:
            for file in files:
                content = file.read_bytes()
                out.write(content if content.endswith(b"\n") else content + b"\n")
                if out.tell() >= SIZE:
                    break


def test_text_file_round_trips_byte_for_byte(broker, tmp_path):
    source = tmp_path / "text"
    write_sample_text(source)
    martlet(broker, "topic", "create", "text", "--partitions", "1", stdout=subprocess.DEVNULL)
    with source.open("rb") as lines:
        martlet(broker, "produce", "text", "-z", "lz4", stdin=lines, stdout=subprocess.DEVNULL)
    broker.kill()
    broker.start()
    with (tmp_path / "back").open("wb") as back:
        martlet(broker, "consume", "text", "--offset", "start", "-e", "-f", "%s\\n", stdout=back)
    assert subprocess.run(["cmp", source, tmp_path / "back"]).returncode == 0
