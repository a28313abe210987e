"""Unpacks data recorded from a real Apache Kafka. Tests/Support/RecordedData/README.md lists the files."""
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[3]
FOLDER = ROOT / ".build/recorded"
subprocess.run([ROOT / "Tests/Support/RecordedData/unpack"], check=True)


def unpack(archive: str, folder: pathlib.Path) -> pathlib.Path:
    """Extracts an archive, such as `data-clean`, into `folder`. Returns the path of its single top-level directory."""
    before = set(folder.iterdir())
    subprocess.run(["tar", "-xf", FOLDER / f"{archive}.tar", "-C", folder], check=True)
    return (set(folder.iterdir()) - before).pop()
