"""Runs `martlet` commands to completion."""
import json
import subprocess

from harness import BINARY


def run_martlet(*args, code=0, check=True, **options):
    """Runs a command and returns the completed process. The exit code must be `code`, unless `check` is false.

    `options` are those of `subprocess.run`. By default, the output is captured as text and the timeout is two minutes.
    """
    defaults = {"capture_output": True, "text": True, "timeout": 120}
    result = subprocess.run([str(BINARY), *map(str, args)], **(defaults | options))
    if check:
        assert result.returncode == code, f"{args}\nstdout: {result.stdout}\nstderr: {result.stderr}"
    return result


def martlet(target, *args, **options):
    """Like `run_martlet`, but connects to `target`: an address, a broker, or a list of brokers."""
    if isinstance(target, str):
        servers = target
    elif hasattr(target, "address"):
        servers = target.address
    else:
        servers = ",".join(broker.address for broker in target)
    return run_martlet(*args, "-b", servers, **options)


def random_uuid(check=True):
    """Returns a new cluster ID or directory ID."""
    return run_martlet("storage", "random-uuid", check=check, timeout=None).stdout.strip()


def read_metrics(broker):
    result = martlet(broker, "cluster", "metrics", "-o", "json", timeout=None)
    return {row["name"]: row["value"] for row in json.loads(result.stdout)}
