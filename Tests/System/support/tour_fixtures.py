"""Fixtures and helpers that test_readme_examples.py shares with other tests."""
import os
import re
import subprocess

from harness import BINARY, ROOT

MEMBERS = "until [ $(martlet group members workers --no-headers 2>/dev/null | grep -c jobs:) = {} ]; do sleep 0.2; done"
RECORDS = "until [ $(cat one.txt two.txt | sort -nu | wc -l) = 2000 ]; do sleep 0.2; done"
# Waits to insert before these lines of the tour. A person typing the commands is slow enough not to need them.
WAITS = {
    "martlet group members workers": MEMBERS.format(2),
    "seq 1001 2000 | martlet produce jobs": MEMBERS.format(1),
    "martlet offsets -g workers": RECORDS,
    "martlet group reset workers --to-earliest": "wait",
}


def commands(kind, brokers, page="README.md", before="", after="", first=()):
    """Builds a script from a page's code blocks tagged `kind`, with `brokers` substituted for the documented addresses.

    `before` and `after` are prepended and appended. `first` maps individual lines to commands to run before them.
    """
    blocks = re.findall(rf"```sh {kind}\n(.*?)```", (ROOT / page).read_text(), re.S)
    assert blocks, f"{page} has a {kind}"
    script = "\n".join([before, *blocks, after])
    for usual, own in zip(("127.0.0.1:9092", "127.0.0.1:9192", "127.0.0.1:9292"), brokers.split(",")):
        script = script.replace(usual, own)
    for line, wait in dict(first).items():
        assert f"\n{line}\n" in script, line
        script = script.replace(f"\n{line}\n", f"\n{wait}\n{line}\n", 1)
    return script


def run(kind, tmp_path, brokers, cwd, page="README.md", before="", after="", first=()):
    """Runs a documentation page's commands in a single shell; see `commands`."""
    script = commands(kind, brokers, page, before, after, first)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/martlet").symlink_to(BINARY)
    environment = os.environ | {"MARTLET_BROKERS": brokers, "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
    result = subprocess.run(["bash", "-euxo", "pipefail", "-c", script], cwd=cwd, env=environment,
                          capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
    return result
