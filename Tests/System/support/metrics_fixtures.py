"""Fixtures and helpers that test_metrics.py shares with other tests."""
import json
import subprocess

from harness import BINARY


def figures(broker):
    done = subprocess.run([BINARY, "cluster", "metrics", "-o", "json", "-b", broker.address], check=True,
                          capture_output=True, text=True)
    return {row["name"]: row["value"] for row in json.loads(done.stdout)}
