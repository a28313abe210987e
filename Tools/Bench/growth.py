"""Shows each cost at a usual size and at ten times that size. A request should cost what its own work costs.

ONLY=word selects the cases whose name contains the word.
"""
import os
import statistics
import time

import growth_cli
import growth_fetch
import growth_index
import growth_replicas
import growth_state
import growth_uptime
import log
import measuring
from growth_case import Case

CASES: list[Case] = [
    *growth_index.CASES, *growth_replicas.CASES, *growth_fetch.CASES, *growth_state.CASES, *growth_uptime.CASES,
    *growth_cli.CASES]
# The time after which a case starts no further round.
CASE_SECONDS = 20


def run(case: Case) -> None:
    programs = {"martlet": str(measuring.BINARY)} | ({"other": measuring.OTHER} if measuring.OTHER else {})
    sizes = (case.usual_size, 10 * case.usual_size)
    results: dict[str, dict[tuple[str, int], list[float]]] = {}
    deadline = time.monotonic() + CASE_SECONDS
    for _ in range(measuring.ROUNDS):
        for size in sizes:
            for kind, program in programs.items():
                for cost, value in case.measure(program, size).items():
                    results.setdefault(cost, {}).setdefault((kind, size), []).append(value)
        if time.monotonic() > deadline:
            break
    for cost, values in results.items():
        for size in sizes:
            measuring.row(f"{case.name}, {size:,} {case.unit}: {cost}", **{kind: values[kind, size] for kind in programs})
        medians = {kind: [statistics.median(values[kind, size]) for size in sizes] for kind in programs}
        if all(usual > 0 for usual, _ in medians.values()):
            measuring.row("ratio", **{kind: large / usual for kind, (usual, large) in medians.items()})


def run_all() -> None:
    word = os.environ.get("ONLY", "")
    if word in "partition lifecycle":
        log.lifecycle_growth()
    for case in CASES:
        if word in case.name:
            run(case)


PARTS = {"growth": run_all}
