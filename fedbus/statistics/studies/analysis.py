"""Define what each kind of analysis provides to the sites and to the aggregator."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import ClassVar, NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.data.person_counts import UNKNOWN
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.studies.expressions import Frame, Mask, are_true, values_of
from fedbus.statistics.studies.plan import Entry, PlanVariable, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results import AnalysisResult

StepGuard = Callable[[Support], None]
"""A site's check of a step whose coefficients the coordinator has chosen. It can raise AnalysisRefusedError."""


class SmallCount(NamedTuple):
    """A small cell. ``subject`` is a variable's text, or empty for too few rows. ``counts`` is only for an operator."""

    subject: str
    counts: str


class Part[State: Frozen](ABC):
    """One site's rows in an analysis. It keeps what several rounds need, such as a design matrix.

    Attributes:
        frame: all rows of the site.
    """

    frame: Frame

    @abstractmethod
    def subsets(self) -> Mapping[str, Mask]:
        """Return each set of the site's rows over which the sums add up values, by a phrase that describes it.

        The phrase is empty for all rows of the analysis. Sets that are only counted are left out.
        """

    def summed_over(self, phrase: str) -> Sequence[PlanVariable] | None:
        """Return the variables whose values the sums add up over one set. None stands for all of the entry."""
        return None

    def cells_of(self, variable: PlanVariable) -> Mapping[str, Mask]:
        """Return each set of rows whose sum of one variable follows from the sums. The plan alone decides the keys."""
        cells = {}
        for phrase, mask in self.subsets().items():
            summed = self.summed_over(phrase)
            if summed is None or variable in summed:
                cells[phrase] = mask
        return cells

    @abstractmethod
    def counts(self) -> Floats:
        """Return the counts of persons from which ``Analysis.small_cells`` decides. Those of several sites add up."""

    def outliers(self, minimum: int) -> Iterator[SmallCount]:
        """Yield the few rows that dominate a sum, if ``counts`` lacks them. A shared minimum does not cover these."""
        return iter(())

    @abstractmethod
    def sums(self, state: State, guard: StepGuard) -> Floats:
        """Return the sums that a state asks for. Raise AnalysisRefusedError if they must not or cannot be sent."""


class Analysis[EntryT: Entry, State: Frozen](ABC):
    """Carries out one entry of a plan. Its state is all that it keeps between rounds, and every site can read that.

    Attributes:
        state_type: its defaults are the first state.
        reasons: for each kind of its refusals, the cause and what to do, with a field ``{subject}``.
    """

    state_type: type[State]
    reasons: ClassVar[Mapping[str, str]] = {}

    def __init__(self, entry: EntryT, plan: StudyPlan) -> None:
        self.entry = entry
        self.plan = plan

    @property
    def criteria(self) -> tuple[PlanVariable, ...]:
        """The plan's criteria, and then its own."""
        return *self.plan.where, *self.entry.where

    def are_considered(self, frame: Frame) -> Mask:
        """Return the rows that it uses if they meet its criteria."""
        return np.ones(frame.rows, bool)

    @property
    @abstractmethod
    def releases(self) -> str:
        """All that a site sends for it, in plain words that follow "sends"."""

    @abstractmethod
    def part_of(self, frame: Frame) -> Part[State]:
        """Select from all rows of a site. Raise AnalysisRefusedError if a value that it needs is unfit."""

    @property
    @abstractmethod
    def counts_length(self) -> int:
        """The length of ``Part.counts``."""

    @abstractmethod
    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield the small cells in the counts of one site, or in their total. ``unit`` names what was counted."""

    @abstractmethod
    def sums_length(self, state: State) -> int:
        """Return the length of ``Part.sums``, or 0 if the analysis has ended."""

    @abstractmethod
    def advanced(self, state: State, total: Floats) -> State:
        """Return the next state, with the same bits on every processor. It can raise AnalysisRefusedError."""

    def set_aside(self, state: State, total: Floats) -> tuple[float, ...]:
        """Return the sums of this round that only the result needs. Unlike the next state, no site gets them."""
        return ()

    @abstractmethod
    def result(self, state: State, minimum: int) -> AnalysisResult:
        """Return the result of the last state. Its tables of patients hide counts from 1 to below ``minimum``."""


def are_selected(criteria: Sequence[PlanVariable], frame: Frame) -> Mask:
    """Return which rows meet all criteria. Raise AnalysisRefusedError if that depends on an unfit value."""
    return _are_kept(criteria, frame, np.ones(frame.rows, bool), are_true)


def until_first_selected(criteria: Sequence[PlanVariable], frame: Frame, by: PlanVariable | None = None) -> Mask:
    """Return the rows that follow no selected row of the same person and group. A row without an id follows none."""
    persons = frame.persons.indices
    if persons is None:
        return np.ones(frame.rows, bool)
    keys = persons
    if by:
        groups = np.unique(values_of(by.expression, frame), return_inverse=True)[1]
        keys = persons * frame.rows + groups
    owners = np.unique(keys, return_inverse=True)[1]
    selected = np.flatnonzero(are_selected(criteria, frame))
    firsts = np.full(frame.rows, frame.rows)
    np.minimum.at(firsts, owners[selected], selected)
    return np.asarray((np.arange(frame.rows) <= firsts[owners]) | (persons == UNKNOWN))


def are_complete(variables: Sequence[PlanVariable], frame: Frame, among: Mask) -> Mask:
    """Return which of some rows have all variables. Raise AnalysisRefusedError if one of these has an unfit value."""
    return _are_kept(variables, frame, among, lambda values: ~np.isnan(values))


def _are_kept(variables: Sequence[PlanVariable], frame: Frame, among: Mask, passes: Callable[[Floats], Mask]) -> Mask:
    columns = [values_of(variable.expression, frame) for variable in variables]
    is_kept: Mask = np.all([among, *map(passes, columns)], axis=0)
    for variable, values in zip(variables, columns, strict=True):
        kept = values[is_kept]
        fits = np.isin(kept, range(len(variable.levels))) if variable.levels else np.isfinite(kept)
        if not fits.all():
            raise AnalysisRefusedError("unfit", variable.text)
    return is_kept
