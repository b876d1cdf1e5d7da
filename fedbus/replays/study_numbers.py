"""Compare the recorded result of a study with the one that a replay has computed.

Its model is compared bit for bit. The result also needs exp and log, whose last digits vary between machines.
"""

from __future__ import annotations

import math
from typing import Any

from fedbus.statistics.studies.results import StudyResult

_RELATIVE_TOLERANCE = 1e-9
_ABSOLUTE_TOLERANCE = 1e-12
_WORDING = frozenset({"method", "notes", "warnings", "reasons"})
"""Sentences vary between versions."""


def have_same_numbers(recorded: StudyResult, computed: StudyResult) -> bool:
    """Return whether two results agree in everything but their sentences."""
    return _agree(recorded.model_dump(mode="json"), computed.model_dump(mode="json"))


def _agree(first: Any, second: Any) -> bool:
    match first, second:
        case dict(), dict():
            keys = (first.keys() | second.keys()) - _WORDING
            return all(_agree(first.get(key), second.get(key)) for key in keys)
        case list(), list():
            return len(first) == len(second) and all(map(_agree, first, second, strict=True))
        case float(), float():
            return math.isclose(first, second, rel_tol=_RELATIVE_TOLERANCE, abs_tol=_ABSOLUTE_TOLERANCE)
    return bool(first == second)
