"""Fixtures and helpers that test_tiered_storage_faults.py shares with other tests."""
from bucket_fixtures import (
    create,
    wait_until_offloaded,
    send,
)
from command_line import martlet


def health(node):
    result = martlet(node, "cluster", "health", check=False)
    return result.stdout + result.stderr


def fill(node, count=400):
    create(node, "t")
    send(node, "t", range(count))
    wait_until_offloaded(node, "t")
