"""Fixtures and helpers that test_corruption.py shares with other tests."""
import subprocess

from harness import BINARY


def martlet(*args):
    return subprocess.run([str(BINARY), *args], capture_output=True, text=True, timeout=60)
