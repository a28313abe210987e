"""Runs the example program of the Swift client library."""
import subprocess

import pytest
from harness import BINARY


def test_client_library_example_produces_and_consumes(broker):
    program = BINARY.with_name("ProduceConsume")
    if not program.exists():
        pytest.fail("swift build --product ProduceConsume makes what this test runs")
    result = subprocess.run([str(program), broker.address, "greetings"], capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stderr
    lines = result.stdout.splitlines()
    assert len([line for line in lines if line.startswith("stored in partition")]) == 3
    assert sorted(line.split(" ", 1)[1] for line in lines if "Hello" in line) == [
        "Hello, Ada!", "Hello, Barbara!", "Hello, Grace!"]
