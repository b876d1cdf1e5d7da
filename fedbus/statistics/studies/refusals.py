"""Name the reasons why an analysis has no result. A model stores only their kinds, because a replay compares bytes."""

from __future__ import annotations

from fedbus.bus.schemas.values import Frozen

WRONG_NUMBERS = (ArithmeticError, AssertionError, LookupError, ValueError)
"""The errors that impossible sums or states cause. They cost only their analysis."""


class Refusal(Frozen):
    """A key of an analysis's ``reasons`` or of the study's own, and the variable or term that it concerns."""

    kind: str
    subject: str = ""


class AnalysisRefusedError(Exception):
    """One analysis cannot be exact. The others go on."""

    def __init__(self, kind: str, subject: str = "") -> None:
        super().__init__(kind, subject)
        self.refusal = Refusal(kind=kind, subject=subject)
