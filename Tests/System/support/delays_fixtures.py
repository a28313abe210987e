"""Fixtures and helpers that test_delayed_delivery.py shares with other tests."""
import json

from command_line import martlet



def waiting(node, *args):
    result = martlet(node, "scheduled", "list", *args, "-o", "json", check=False)
    return json.loads(result.stdout) if result.returncode == 0 else None
