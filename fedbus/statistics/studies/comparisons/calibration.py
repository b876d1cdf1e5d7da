"""Set predicted beside observed risks, in bands of the predicted risk.

The bands are fixed. Unlike with deciles, a site knows its small cells before it approves, and the sums give the plot of
the pooled rows in one round.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from statistics import NormalDist

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import is_small
from fedbus.bus.schemas.values import Frozen
from fedbus.data.wording import number_of
from fedbus.statistics.fits.likelihoods.risk_sets import Indices
from fedbus.statistics.studies.analysis import Part, SmallCount, StepGuard
from fedbus.statistics.studies.comparisons.predictions import PredictorCounts, expected_outcomes, predictor_of
from fedbus.statistics.studies.expressions import Frame, Mask, values_of
from fedbus.statistics.studies.models.analysis import RegressionAnalysis
from fedbus.statistics.studies.models.part import RegressionPart
from fedbus.statistics.studies.models.reasons import REASONS
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.plan import CalibrationEntry
from fedbus.statistics.studies.results.comparisons import CalibrationResult, RiskGroup
from fedbus.statistics.studies.results.inference import Estimate
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed, widened

RISK_LIMITS = (0.0, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0)
"""Tenths suit a common outcome. Below them, the limits about halve, so that a rare one fills several bands too."""
_INNER_LOG_ODDS = [math.log(risk / (1 - risk)) for risk in RISK_LIMITS[1:-1]]
_NAMES = [f"a predicted risk of {100 * low:g} to {100 * high:g} %" for low, high in pairwise(RISK_LIMITS)]
_SUMS_OF_BAND = 3
_Z = NormalDist().inv_cdf(0.975)


class _Band(Frozen):
    """The limits of a band, and the totals of its rows."""

    above: float
    at_most: float
    rows: int
    events: int
    expected: float


class CalibrationState(Frozen):
    """What a calibration keeps: the bands of predicted risk that have rows, or None before its only round."""

    bands: tuple[_Band, ...] | None = None


class _CalibrationPart(RegressionPart[CalibrationState]):
    def __init__(self, rows: RegressionRows) -> None:
        super().__init__(rows)
        predictors = values_of(predictor_of(rows.regression).expression, rows.frame)
        bands = np.digitize(predictors, _INNER_LOG_ODDS, right=True)
        self._masks = {name: rows.is_used & (bands == band) for band, name in enumerate(_NAMES)}
        self._members = [np.flatnonzero(mask[rows.is_used]) for mask in self._masks.values()]

    def subsets(self) -> Mapping[str, Mask]:
        return self.rows.subsets() | self._masks

    def counts(self) -> Floats:
        patients = [*map(self._fewest_patients, self._members)]
        return np.append(patients, PredictorCounts(self.rows.regression).of(self.rows))

    def _fewest_patients(self, band: Indices) -> int:
        """Count the patients of a band's smaller filled cell: those with the event, or those without."""
        has_event = self.rows.events[band] > 0
        cells = self.rows.persons_in(band[has_event]), self.rows.persons_in(band[~has_event])
        return min(filter(None, cells), default=0)

    def sums(self, state: CalibrationState, guard: StepGuard) -> Floats:
        events, risks = self.rows.events, expected_outcomes(self.rows, guard)
        by_band = [[len(members), events[members].sum(), risks[members].sum()] for members in self._members]
        return widened(np.ravel(by_band))


class CalibrationAnalysis(RegressionAnalysis[CalibrationEntry, CalibrationState]):
    """The points of a calibration plot."""

    state_type = CalibrationState
    counts_type = PredictorCounts
    reasons = REASONS | {
        "step": "at some site, many predicted risks are nearly 0 or 1; check the coefficients and the units"
    }

    @property
    def releases(self) -> str:
        """All that a site sends for it."""
        return f"its rows, its events and the sum of the predicted risks in each of {len(_NAMES)} fixed bands of risk"

    def part_of(self, frame: Frame) -> Part[CalibrationState]:
        """Divide a site's complete rows among the bands."""
        return _CalibrationPart(RegressionRows(self.entry.regression, self.criteria, frame))

    @property
    def counts_length(self) -> int:
        """The length of a site's counts."""
        return len(_NAMES) + self._counts.length

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield the small cells of the validation, and then the bands in which few patients have an outcome."""
        of_bands, of_predictor = np.split(counts, [len(_NAMES)])
        yield from self._counts.small_cells(of_predictor, minimum, unit)
        unit = unit if self.entry.regression.cluster is None else "patients"
        named = zip(_NAMES, map(round, of_bands.tolist()), strict=True)
        small = [
            f"one outcome with {name} in {number_of(count, unit)}" for name, count in named if is_small(count, minimum)
        ]
        if small:
            yield SmallCount(predictor_of(self.entry.regression).text, ", ".join(small))

    def sums_length(self, state: CalibrationState) -> int:
        """Return the length of all bands' sums, until they are known."""
        return WIDTH * _SUMS_OF_BAND * len(_NAMES) if state.bands is None else 0

    def advanced(self, state: CalibrationState, total: Floats) -> CalibrationState:
        """Keep the bands with rows."""
        by_band = narrowed(total).reshape(-1, _SUMS_OF_BAND).tolist()
        bands = (
            _Band(above=above, at_most=at_most, rows=rows, events=events, expected=expected)
            for (above, at_most), (rows, events, expected) in zip(pairwise(RISK_LIMITS), by_band, strict=True)
            if rows
        )
        return CalibrationState(bands=tuple(bands))

    def result(self, state: CalibrationState, minimum: int) -> CalibrationResult:
        """Return groups of neighbouring bands, each with at least ``minimum`` rows."""
        assert state.bands is not None
        groups = tuple(map(_group_of, _merged(state.bands, minimum)))
        notes = []
        if not groups:
            notes.append(f"The plot is hidden, because it has fewer than {minimum} rows.")
        elif len(groups) < len(state.bands):
            notes.append(f"Bands with fewer than {minimum} rows are merged with their neighbours.")
        if self.entry.regression.cluster is not None:
            notes.append("The plot's intervals treat the rows of a cluster as independent, so they may be too narrow.")
        method = "Calibration plots show the observed risk in fixed bands of the predicted risk, with Wilson intervals."
        return CalibrationResult(groups=groups, method=(method,), notes=tuple(notes))


def _merged(bands: Sequence[_Band], minimum: int) -> list[list[_Band]]:
    """Join each small band to the next higher ones, and a small rest to the last group."""
    groups, waiting = [], []
    for band in bands:
        waiting.append(band)
        if sum(member.rows for member in waiting) >= minimum:
            groups.append(waiting)
            waiting = []
    if groups:
        groups[-1] += waiting
    return groups


def _group_of(bands: Sequence[_Band]) -> RiskGroup:
    rows = sum(band.rows for band in bands)
    return RiskGroup(
        above=bands[0].above,
        at_most=bands[-1].at_most,
        rows=rows,
        predicted=sum(band.expected for band in bands) / rows,
        observed=_wilson(sum(band.events for band in bands), rows),
    )


def _wilson(events: int, rows: int) -> Estimate:
    """Return a share with the score interval of Wilson (1927)."""
    share = events / rows
    variance = share * (1 - share)
    centre = (events + _Z**2 / 2) / (rows + _Z**2)
    reach = _Z * math.sqrt(rows * variance + _Z**2 / 4) / (rows + _Z**2)
    low = centre - reach if events else 0.0
    high = centre + reach if events < rows else 1.0
    return Estimate(value=share, standard_error=math.sqrt(variance / rows), low=low, high=high)
