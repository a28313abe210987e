"""Fixtures and helpers that test_missing_records.py shares with other tests."""


def stop(node):
    node.process.terminate()
    assert node.process.wait(timeout=60) == 0
