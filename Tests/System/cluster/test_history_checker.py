"""The history checker detects the violations that it is meant to catch."""
from types import SimpleNamespace

import pytest
from history import faults


def violations(numbers, sent=5, **given):
    """Returns the checker's findings for a partition containing `numbers`, given that 0 to 4 were sent and
    acknowledged.
    """
    writer = SimpleNamespace(
        **{"sent": sent, "acknowledged": {n: n for n in range(5)}, "failures": [], "fatal": []} | given)
    return faults(writer, list(enumerate(numbers)))


def test_a_clean_history_has_no_faults():
    assert violations([0, 1, 2, 3, 4]) == []
    # Some clients get an acknowledgement without an offset.
    assert violations([0, 1, 2, 3, 4], acknowledged={0: None, 1: -1, 4: 4}) == []
    # Records that were sent but not acknowledged may or may not be present.
    assert violations([0, 1, 2, 3, 4, 5], sent=7) == []


@pytest.mark.parametrize("numbers, word", [
    ([0, 1, 2, 3], "lost 1 acknowledged records, the first 4"),
    ([0, 1, 2, 3, 4, 4], "more than once"),
    ([0, 1, 3, 2, 4], "order"),
    ([0, 1, 2, 3, 4, 5], "nobody sent"),
])
def test_lost_duplicate_reordered_and_unsent_records_are_detected(numbers, word):
    assert any(word in fault for fault in violations(numbers))


def test_wrong_offsets_and_producer_failures_are_detected():
    assert any("where the acknowledgement said" in fault for fault in violations([0, 1, 2, 3, 4], acknowledged={3: 2}))
    assert any("producer failed" in fault for fault in violations([0, 1, 2, 3, 4], failures=["timed out"]))


def test_gaps_between_offsets_are_found():
    writer = SimpleNamespace(sent=2, acknowledged={0: 0}, failures=[], fatal=[])
    assert faults(writer, [(0, 0), (2, 1)]) == ["offsets have gaps"]
