"""Runs the shell examples of the manual."""
import contextlib
import os
import subprocess

from clusters import live
from harness import BINARY, free_port, until
from manual import code_blocks


@contextlib.contextmanager
def trial_cluster(directory):
    """Runs `martlet cluster try` on free ports, and yields its bootstrap addresses."""
    ports = [free_port() for _ in range(3)]
    addresses = [f"127.0.0.1:{port}" for port in ports]
    cluster = subprocess.Popen([BINARY, "cluster", "try", "--ports", ",".join(map(str, ports))], cwd=directory)
    try:
        until(lambda: all(len(live(address)) == 3 for address in addresses))
        yield ",".join(addresses)
    finally:
        cluster.terminate()
        assert cluster.wait(timeout=90) == 0


def commands(kind, brokers, page="README.md", before="", after="", first=()):
    """Builds a script from a page's code blocks tagged `kind`, with `brokers` substituted for the documented addresses.

    `before` and `after` are prepended and appended. `first` maps individual lines to commands to run before them.
    """
    blocks = code_blocks(page, f"sh {kind}")
    assert blocks, f"{page} has no block tagged {kind}"
    script = "\n".join([before, *blocks, after])
    for usual, own in zip(("127.0.0.1:9092", "127.0.0.1:9192", "127.0.0.1:9292"), brokers.split(",")):
        script = script.replace(usual, own)
    for line, wait in dict(first).items():
        assert f"\n{line}\n" in script, line
        script = script.replace(f"\n{line}\n", f"\n{wait}\n{line}\n", 1)
    return script


def run(kind, tmp_path, brokers, cwd, page="README.md", before="", after="", first=(), ports=()):
    """Runs a page's commands in a single shell; see `commands`. `ports` maps other documented ports to actual ones."""
    script = commands(kind, brokers, page, before, after, first)
    for documented, actual in dict(ports).items():
        script = script.replace(f"127.0.0.1:{documented}", f"127.0.0.1:{actual}")
    return run_script(script, tmp_path, brokers, cwd)


def run_script(script, tmp_path, brokers, cwd):
    """Runs a script with `martlet` on the PATH, and fails if any of its commands fails."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/martlet").symlink_to(BINARY)
    environment = os.environ | {"MARTLET_BROKERS": brokers, "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
    result = subprocess.run(["bash", "-euxo", "pipefail", "-c", script], cwd=cwd, env=environment,
                          capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
    return result
