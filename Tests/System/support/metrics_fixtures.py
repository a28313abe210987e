"""Fixtures and helpers that test_metrics.py shares with other tests."""
import json

from command_line import martlet


def read_metrics(broker):
    result = martlet(broker, "cluster", "metrics", "-o", "json", timeout=None)
    return {row["name"]: row["value"] for row in json.loads(result.stdout)}
