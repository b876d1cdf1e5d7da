"""Lead a fit with noise through a fixed schedule of rounds, each of which spends a share of the sites' privacy budget.

Each round of the schedule is a ``Stage`` of one of three kinds:

1. "counts": the first rounds count each column's values at its knots. The model's features follow from these
   histograms.
2. "hessian": one round measures the Hessian at the present coefficients.
3. "gradient": a series of rounds each measure a gradient, and take a step with that Hessian.

Steps 2 and 3 run twice, and the result is the average of the second series.

Unlike the exact fit, this one does not start over when a site is absent, because the budget cannot be spent twice.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.privacy.row_budget import cost_of, deviation_for
from fedbus.agents.core.schemas.fits import MAX_COEFFICIENTS
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.interface import Fit, FitFailedError, Solved
from fedbus.statistics.fits.model import TableModel, read_model
from fedbus.statistics.fits.noisy import histograms
from fedbus.statistics.fits.noisy.bounded_sums import (
    MAIN_WEIGHT,
    StepSums,
    bounded_sums,
    sums_length,
    symmetric_of,
    triangle_of,
)
from fedbus.statistics.fits.noisy.design import Design, design_of
from fedbus.statistics.fits.noisy.result import finished
from fedbus.statistics.fits.noisy.steps import NoisySteps
from fedbus.statistics.fits.noisy_schedule import COUNT_ROUNDS, ROUNDS, SHARES, Stage
from fedbus.statistics.fits.noisy_state import Curvature, Gradient, NoisyState
from fedbus.statistics.fits.registry import fit_named
from fedbus.statistics.fits.results import failures
from fedbus.statistics.fits.table_fit import TableFit

_FEWEST_ROWS = 5.0
"""Fewest rows of a fit, in deviations of the noise in one count. With fewer, the knots would be mere noise."""
_MOST_ENLARGED = 4.0
"""Largest factor by which a gradient is scaled up to the Hessian's number of rows, if the sites have changed since.

The gradient's own number of rows is noisy and can be near 0, so the factor needs a limit."""


@dataclass(frozen=True)
class NoisyFit(Fit[Rows]):
    """A fit whose sites add noise. It begins with the base model of the exact fit.

    Attributes:
        exact: the same regression without noise.
        epsilon: what the whole fit spends of each site's budget.
        sharing: how many sites together add the noise that this ε needs.
    """

    exact: TableFit
    epsilon: float
    sites: int
    sharing: int = 1

    @property
    def stages(self) -> list[Stage]:
        """The schedule of the rounds."""
        return SHARES[self.exact.name].stages

    def noise_in(self, share: float, absent: int = 0) -> float:
        """Return the standard deviation of the noise in a total that costs this share of the budget."""
        # Values of ε do not add up, so the shares divide a cost that does. A site's variance is inverse to that cost,
        # so each adds 1 / sharing of what ε needs. The variances of the sites that are present add up.
        return deviation_for(cost_of(self.epsilon) * share * self.sharing) * math.sqrt(self.sites - absent)

    def fewest_rows(self, formula: Formula, absent: int = 0) -> int:
        """Return the number of training rows below which the fit fails in its first round."""
        return math.ceil(_FEWEST_ROWS * self._noise_in_count(formula, absent))

    def _noise_in_count(self, formula: Formula, absent: int) -> float:
        """Return the standard deviation of the noise in one pooled count of a histogram."""
        # A row counts once for each variable. To keep its norm at 1, the sites divide their counts by this root before
        # they add noise, and undoing that enlarges the noise.
        return self.noise_in(self.stages[0].share, absent) * math.sqrt(len(formula.variables))

    def start(self, formula: Formula) -> Solved:
        """Return the base model. Raise FitFailedError if the formula is too large, or its family allows no noise."""
        if refusal := family_of(formula).against_noise:
            raise FitFailedError(refusal.message, hint=refusal.hint)
        # Even the simplest curves, with two knots, must stay within the limit for coefficients.
        failures.check_size(formula, _coefficients(formula, knots=2) if self.exact.has_curves else 0)
        base = self.exact.start(formula)
        first_state = state_of(read_model(base.model))
        return base._replace(sums=sums_length("counts", first_state))

    @one_thread()
    def sums(self, examples: Rows, model: bytes) -> Floats:
        """Return what a site answers to a model, before it adds its noise."""
        state = state_of(read_model(model))
        return bounded_sums(self.stages[state.stage].kind, state, examples)

    @one_thread()
    def solve(self, total: Floats, model: bytes, absent: Sequence[str]) -> Solved:
        """Return the next model, from the noisy ``total`` of the sums for ``model``."""
        parent = read_model(model)
        formula = parent.formula
        state = state_of(parent)
        # From the update below on, ``state.stage`` includes the present round.
        stage = self.stages[state.stage]
        state = state.model_copy(update={"stage": state.stage + 1, "missed": tuple(sorted({*state.missed, *absent}))})
        if stage.kind == "counts":
            return self._solved(formula, self._counted(formula, state, total, len(absent)))
        design = design_of(self.exact.name, formula, state)
        sums = StepSums.unpacked(total)
        # The sites multiply ``sums.main`` by ``MAIN_WEIGHT`` before they add noise. Unpacking has divided it, and so
        # its noise, by that weight.
        noise = self.noise_in(stage.share, len(absent)) / MAIN_WEIGHT
        if stage.kind == "hessian":
            return self._solved(formula, _with_hessian(design, state, sums, noise, tuple(absent)))
        return self._stepped(design, _with_gradient(state, sums, noise, tuple(absent)))

    def _solved(self, formula: Formula, state: NoisyState) -> Solved:
        """Return the model with this state, and the number of sums that the next round asks of each site."""
        model = TableModel(fit=self.exact.name, formula=formula, noisy=state)
        return Solved(model.to_bytes(), sums_length(self.stages[state.stage].kind, state))

    def _counted(self, formula: Formula, state: NoisyState, total: Floats, absent: int) -> NoisyState:
        """Return the state after a round of counts: with better knots, or after the last one with a first model."""
        counts = histograms.split_counts(total, state.histograms)
        noise = self._noise_in_count(formula, absent)
        # Each round gives a noisy number of rows. Keep their running mean.
        rows = state.rows + (histograms.rows_in(counts) - state.rows) / state.stage
        fewest = self.fewest_rows(formula, absent)
        if state.stage == 1 and rows < fewest:
            raise FitFailedError(
                f"the sites have about {max(0, rows):,.0f} usable training rows, and this noise needs {fewest:,}; "
                "use fewer columns, a larger ε or shared noise. Most of the budget is left"
            )
        is_last = state.stage == COUNT_ROUNDS
        most_knots = _most_knots(formula) if self.exact.has_curves else histograms.MOST_KNOTS
        updated = []
        for variable, histogram, new_counts in zip(formula.variables, state.histograms, counts, strict=True):
            if not self.exact.has_curves or variable is formula.label:
                # The last count is that of missing values. Rows without a label are left out, and in a linear model
                # also those without an input. So this count is only noise.
                new_counts[-1] = 0
            if histograms.fixed_knots(variable):
                # Categories are the same in each round, so their counts are averaged.
                mean = histograms.averaged(histogram, new_counts, state.stage)
                updated.append(histograms.clear_levels(mean, noise / math.sqrt(COUNT_ROUNDS)) if is_last else mean)
            else:
                denoised = histograms.clear_knots(histogram, new_counts, noise)
                updated.append(denoised if is_last else histograms.refined(denoised, noise, most_knots))
        state = state.model_copy(update={"histograms": tuple(updated), "rows": max(rows, 1.0)})
        if not is_last:
            return state
        return state.model_copy(update={"predictor": design_of(self.exact.name, formula, state).first_predictor()})

    def _stepped(self, design: Design, state: NoisyState) -> Solved:
        """Return the model after a gradient: the next step, or after the last gradient of a series their average."""
        assert state.predictor is not None
        assert state.curvature is not None
        remaining_gradients = [*takewhile(lambda stage: stage.kind == "gradient", self.stages[state.stage :])]
        steps = NoisySteps(design, state.curvature, expected=len(state.curvature.gradients) + len(remaining_gradients))
        coefficients = steps.next_coefficients() if remaining_gradients else steps.estimate()
        # After a series, the next Hessian is measured near the optimum, where it needs another scale to fill its bound.
        scale = state.predictor.hessian_scale if remaining_gradients else design.second_hessian_scale()
        changes = {"coefficients": tuple(coefficients.tolist()), "hessian_scale": scale}
        state = state.model_copy(update={"predictor": state.predictor.model_copy(update=changes)})
        if state.stage < ROUNDS:
            return self._solved(design.formula, state)
        return finished(self.exact, design, state, steps.covariance(), self._privacy_in_words())

    def _privacy_in_words(self) -> str:
        who = f"With secure aggregation, any {self.sharing} sites together" if self.sharing > 1 else "Each site"
        return f"{who} added Gaussian noise for the differential privacy of each row (ε = {self.epsilon:g}, δ = 1e-5)."


def noisy_fit_of(config: RunConfig) -> NoisyFit | None:
    """Return the run's fit if its sites add noise, and otherwise None."""
    if config.table_fit is None or config.row_epsilon is None:
        return None
    return NoisyFit(fit_named(config.table_fit), config.row_epsilon, config.users, config.noise_sharers)


def state_of(model: TableModel) -> NoisyState:
    """Return the state in a model. That of the base model follows from its formula."""
    if model.noisy is not None:
        return model.noisy
    return NoisyState(stage=0, histograms=tuple(map(histograms.first_histogram, model.formula.variables)))


def _coefficients(formula: Formula, knots: int) -> int:
    """Return the most coefficients of an additive model with this many knots in a curve."""
    widths = [histograms.fixed_knots(variable) or knots for variable in formula.inputs]
    for_missing = len(formula.inputs)  # Each input can have a flag for missing values. The 1 below is the intercept.
    return formula.outputs * (1 + sum(widths) + for_missing)


def _most_knots(formula: Formula) -> int:
    """Return the most knots that each curve can have within ``MAX_COEFFICIENTS``."""
    possible = range(2, histograms.MOST_KNOTS + 1)
    return max(knots for knots in possible if _coefficients(formula, knots) <= MAX_COEFFICIENTS)


def _with_hessian(
    design: Design, state: NoisyState, sums: StepSums, noise: float, absent: tuple[str, ...]
) -> NoisyState:
    """Return the state with a new Hessian, cleaned of most of its noise. This begins a new series of gradients."""
    assert state.predictor is not None
    scale = state.predictor.hessian_scale
    measured = symmetric_of(sums.main) / scale
    # By Wigner's semicircle law, this is the largest eigenvalue of the noise.
    largest_noise = noise / scale * math.sqrt(2 * len(measured))
    # ``state.rows`` was estimated from the histograms, with less noise than this round's ``sums.rows``. But it holds
    # only if no site was ever absent. Otherwise this round's number counts, with a floor against its noise.
    rows = max(sums.rows, state.rows / _MOST_ENLARGED) if state.missed else state.rows
    hessian = triangle_of(design.cleaned(measured, largest_noise, rows))
    curvature = Curvature(hessian=tuple(hessian.tolist()), noise=largest_noise, rows=rows, absent=absent)
    return state.model_copy(update={"curvature": curvature})


def _with_gradient(state: NoisyState, sums: StepSums, noise: float, absent: tuple[str, ...]) -> NoisyState:
    """Return the state with one more gradient. If the sites have changed, scale it to the rows of the Hessian."""
    assert state.predictor is not None
    curvature = state.curvature
    assert curvature is not None
    enlarged = 1.0
    if absent != curvature.absent:
        enlarged = curvature.rows / max(sums.rows, curvature.rows / _MOST_ENLARGED)
    gradient = Gradient(
        at=state.predictor.coefficients,
        values=tuple(np.asarray(sums.main * enlarged).tolist()),
        noise=noise * enlarged,
        squares=sums.squares * enlarged,  # This is the sum of the squared residuals.
        enlarged=enlarged,
    )
    curvature = curvature.model_copy(update={"gradients": (*curvature.gradients, gradient)})
    return state.model_copy(update={"curvature": curvature})
