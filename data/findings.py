"""Describe a problem that the check of prepared data has found, in the form that datasets and runs store.

The rules are in `checks/`. This module is separate so that reading a manifest does not import them.
"""

from __future__ import annotations

from pydantic import Field

from fedbus.bus.schemas.values import Frozen

MAX_FINDINGS = 5
"""Most findings of a dataset. People skip a longer list, and settling the worst ones often settles others."""


class Finding(Frozen):
    """A reason to doubt what a model learns from a dataset. It names columns and classes, but no person."""

    kind: str = Field(description="name of the check, such as leak, time or copies")
    evidence: str = Field(description="what the check has measured")
    advice: str = Field(description="what settles the finding")
    options: tuple[str, ...] = Field(default=(), description="the arguments of `fedbus data prepare` in the advice")
    doubtful: bool = Field(default=True, description="whether it makes the figures of a run doubtful")

    def __str__(self) -> str:
        return f"{self.evidence}; {self.advice}"
