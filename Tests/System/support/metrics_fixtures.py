"""Fixtures and helpers that test_metrics.py shares with other tests."""
import json
import subprocess

from harness import BINARY


def read_metrics(broker):
    result = subprocess.run([BINARY, "cluster", "metrics", "-o", "json", "-b", broker.address], check=True,
                          capture_output=True, text=True)
    return {row["name"]: row["value"] for row in json.loads(result.stdout)}
