"""Divide the cases of a matrix between CI and ``make test-full``.

``@pytest.mark.in_ci("sgd-wasm", "adamw-webgpu")`` names the cases of a test that CI runs, by their ids. All its other
cases get the mark ``full``. So each test of a matrix keeps at least one case in CI.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

import pytest


def mark_further_cases(items: Iterable[pytest.Item], *, has_all_cases: bool) -> None:
    """Mark each case as ``full`` that the ``in_ci`` of its test does not name.

    Raises:
        pytest.UsageError: ``items`` has all cases of its tests, and a mark names no case or an unknown one.
    """
    tests: dict[str, list[pytest.Function]] = defaultdict(list)
    for item in items:
        if isinstance(item, pytest.Function) and item.get_closest_marker("in_ci"):
            tests[item.nodeid.partition("[")[0]].append(item)
    for test, cases in tests.items():
        kept = set(cases[0].get_closest_marker("in_ci").args)
        ids = [case.callspec.id for case in cases]
        if has_all_cases and not (kept and kept <= set(ids)):
            raise pytest.UsageError(f"in_ci of {test} must name some of its cases {ids}, and names {sorted(kept)}")
        for case in cases:
            if case.callspec.id not in kept:
                case.add_marker(pytest.mark.full)
