"""Fixtures and helpers that test_bucket_faults.py shares with other tests."""
from bucket_fixtures import (
    create,
    leave_disk,
    send,
)
from share_groups import martlet


def health(node):
    done = martlet(node, "cluster", "health", check=False)
    return done.stdout + done.stderr


def fill(node, count=400):
    create(node, "t")
    send(node, "t", range(count))
    leave_disk(node, "t")
