"""Hold the results that describe the patients. A count is None if it is hidden."""

from __future__ import annotations

from typing import Literal

from fedbus.bus.schemas.values import Frozen, optional
from fedbus.statistics.studies.results.inference import Described, Estimate, Significance


class FlowStep(Frozen):
    """The rows that are left after a criterion."""

    label: str
    left: int


class FlowResult(Described):
    """The rows of all sites, and those after each criterion."""

    kind: Literal["flow"] = "flow"
    rows: int
    steps: tuple[FlowStep, ...]


class BaselineCell(Frozen):
    """A group's rows in a line.

    Attributes:
        is_small: whether a hidden count may be printed as below the minimum. Nothing may be said about the others.
        percent: of the rows that have a value.
        decimals: those to which percent, mean and deviation are rounded, if more would reveal a hidden count.
    """

    rows: int | None
    is_small: bool = False
    percent: float | None = None
    mean: float | None = None
    deviation: float | None = None
    decimals: int | None = None


class BaselineLine(Frozen):
    """A line of the table, with a cell for each group."""

    kind: Literal["rows", "number", "level", "missing"]
    variable: str = ""
    label: str = ""
    level: str = ""
    cells: tuple[BaselineCell, ...]


class BaselineResult(Described):
    """The table of the patients. Its last group has all of them."""

    kind: Literal["baseline"] = "baseline"
    groups: tuple[str, ...]
    lines: tuple[BaselineLine, ...]


class CurvePoint(Frozen):
    """A time of the grid, with the rows whose own time is at least as long, and the events since the last one."""

    time: float
    at_risk: int
    events: int
    survival: Estimate


class KnownTime(Frozen):
    """A time between two limits. Equal limits give an exact time, and no limits mean that it was not reached.

    Attributes:
        is_later: whether a time without a ``latest`` limit cannot be ``earliest`` itself.
    """

    earliest: float | None = None
    latest: float | None = None
    is_later: bool = False

    @property
    def exact(self) -> float | None:
        """The time itself, if it is known."""
        return self.earliest if self.earliest == self.latest else None


class Medians(Frozen):
    """The median survival with the limits of its 95 % interval, and the median follow-up by reverse Kaplan-Meier."""

    survival: KnownTime
    low: KnownTime
    high: KnownTime
    follow_up: KnownTime


class SurvivalCurve(Frozen):
    """The curve of one group, from the time 0."""

    group: str
    rows: int
    events: int
    points: tuple[CurvePoint, ...]
    medians: Medians | None = optional(None, "results of earlier versions have none")


class CurvesResult(Described):
    """Survival curves with their log-rank tests. The estimator is Kaplan and Meier's, or else the life table."""

    kind: Literal["curves"] = "curves"
    is_kaplan_meier: bool
    incomplete: int
    curves: tuple[SurvivalCurve, ...]
    tests: tuple[Significance, ...]
