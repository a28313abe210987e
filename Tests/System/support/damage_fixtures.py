"""Fixtures and helpers that test_corruption.py shares with other tests."""
import subprocess

from harness import BINARY


def martlet(*words):
    return subprocess.run([str(BINARY), *words], capture_output=True, text=True, timeout=60)
