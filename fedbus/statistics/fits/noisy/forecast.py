"""Estimate how much precision a fit loses to noise.

The estimate compares the variance of the noise with the sampling variance of the rows, so that people can decide before
they spend any privacy budget. ``benchmarks.fits.coverage`` compares the estimate with simulations.

It uses only the numbers of rows, sites and effects, so it is too hopeful for a rare class.
"""

from __future__ import annotations

import math

from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.noisy.fit import NoisyFit
from fedbus.statistics.fits.noisy_schedule import SHARES

HELD_OUT_SHARE = 0.2
"""The share of its rows that a site does not train on, and uses to evaluate the model."""
_USUAL_VARIANCE = 0.05
"""The variance of a residual, as a share of its squared bound: about that of a class that one row in 20 has."""
_WEIGHTS_LOSS = 1.1
"""Even without noise, errors grow by this factor, because rows with unusual inputs are scaled down to the bound."""


def widening(fit: NoisyFit, formula: Formula, rows: float) -> float:
    """Return roughly the factor by which noise enlarges the errors of the effects, for this many training rows."""
    # Count the intercept, one effect for a number, and one for each category except two: the reference, and the
    # catch-all "other" that every categorical input has.
    effects = formula.outputs * (1 + sum(max(1, len(variable.levels) - 2) for variable in formula.inputs))
    # A row's squared norm of at most 1 is spread over all effects, so each gets only a part of the rows' variance. The
    # noise is added to each effect in full.
    sampling_variance = max(rows, 1) * _USUAL_VARIANCE / effects
    # The result is computed from the mean gradient of the last Newton steps.
    budget_share = SHARES[fit.exact.name].late_steps
    noise_variance = fit.noise_in(budget_share) ** 2
    return _WEIGHTS_LOSS * math.sqrt(1 + noise_variance / sampling_variance)


def exact_rows(fit: NoisyFit, formula: Formula, rows: float) -> float:
    """Return how many rows without noise give the same precision as ``rows`` with it. Both include held-out rows."""
    return rows / widening(fit, formula, rows * (1 - HELD_OUT_SHARE)) ** 2


def cost_in_words(fit: NoisyFit, formula: Formula, rows: float) -> str:
    """Return a clause on what the noise will cost if all sites together have this many rows."""
    fewest = fit.fewest_rows(formula) / (1 - HELD_OUT_SHARE)
    if rows < fewest:
        return f"{roughly(rows)} rows are too few for this noise, which needs about {roughly(fewest)}"
    worth = exact_rows(fit, formula, rows)
    return (
        f"{roughly(rows)} rows with this noise tell roughly as much as {roughly(worth)} without it, so the errors of "
        f"the effects are {math.sqrt(rows / worth):.1f} times as large"
    )


def roughly(rows: float) -> str:
    """Format a number of rows with two significant digits."""
    return f"{float(f'{rows:.2g}'):,.0f}"
