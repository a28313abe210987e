"""Fixtures and helpers that test_delayed_delivery.py shares with other tests."""
import json

from share_groups import martlet


def waiting(node, *words):
    done = martlet(node, "scheduled", "list", *words, "-o", "json", check=False)
    return json.loads(done.stdout) if done.returncode == 0 else None
