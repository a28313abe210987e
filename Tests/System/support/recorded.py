"""Unpacks data recorded from a real Apache Kafka. Tests/Support/RecordedData/README.md lists the files."""
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]
DIRECTORY = ROOT / ".build/recorded"
subprocess.run([ROOT / "Tests/Support/RecordedData/unpack"], check=True)


def unpack(archive: str, directory: pathlib.Path) -> pathlib.Path:
    """Extracts an archive, such as `data-clean`, into `directory`. Returns the path of its single top-level directory."""
    before = set(directory.iterdir())
    subprocess.run(["tar", "-xf", DIRECTORY / f"{archive}.tar", "-C", directory], check=True)
    return (set(directory.iterdir()) - before).pop()
