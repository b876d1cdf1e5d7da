"""Describe a problem that the check of prepared data has found, in the form that datasets and runs store.

The checks are in `checks/`. This module is separate so that reading a dataset's manifest does not import them.
"""

from __future__ import annotations

from pydantic import Field

from fedbus.bus.escapes import escaped
from fedbus.bus.schemas.values import Frozen, optional

MAX_FINDINGS = 5
"""Most findings of a dataset. People skip a longer list, and fixing the worst problems often fixes others too."""
CODES = "codes"
"""Kind of the finding that a column has a number, such as 999, which seems to stand for a missing value."""
LEFT_OUT_COPIES = "left_out"
"""Kind of the finding that held-out photos were left out, because they are also training photos. It names files."""
POOR_INPUTS = "empty"
"""Kind of the finding that the inputs explain little of the label, and that others might explain more."""
REPEATED_PERSONS = "repeated"
"""Kind of the finding that persons have several rows of a site's table, so that these are not independent."""


class Finding(Frozen):
    """A reason to doubt what a model learns from a dataset. It names columns and classes, but no person."""

    kind: str = Field(description="name of the check, such as leak, time or copies")
    evidence: str = Field(description="what the check has measured")
    advice: str = Field(description="what settles the finding")
    options: tuple[str, ...] = Field(default=(), description="the arguments of `fedbus data prepare` in the advice")
    # This is true if scores cannot be trusted, as with a leaked label, and false if the problem only weakens the model.
    doubtful: bool = Field(default=True, description="whether it makes the figures of a run doubtful")
    column: str = optional("", "at a site, the input or label of the schema that it concerns, if there is one")
    codes: tuple[float, ...] = optional((), "at a site, the numbers that seem to stand for a missing value")

    def __str__(self) -> str:
        return escaped(f"{self.evidence}; {self.advice}")
