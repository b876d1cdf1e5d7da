"""Turn the last state of a fit with noise into a model and a result like those of an exact fit."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.algebra import applied, product
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import Characteristic, FitResult, RowsDescription
from fedbus.data.wording import quoted, some_of
from fedbus.statistics.fits.description import LONGEST_NAME
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import MISSING, Formula
from fedbus.statistics.fits.interface import Solved
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.noisy.design import Design
from fedbus.statistics.fits.noisy.histograms import fixed_knots
from fedbus.statistics.fits.noisy_state import NoisyState
from fedbus.statistics.fits.results.effects import Estimates, effects_from
from fedbus.statistics.fits.table_fit import TableFit

_SHOWN_NAMES = 20
"""Most sites or columns that a note names."""


def finished(fit: TableFit, design: Design, state: NoisyState, covariance: Floats, privacy: str) -> Solved:
    """Return the final model with its result.

    Args:
        fit: the exact fit of the same kind, linear or additive.
        covariance: the covariance of the state's coefficients.
        privacy: the report's sentences about the noise.
    """
    assert state.predictor is not None
    formula = design.formula
    conversion = design.to_basis(state.predictor)
    coefficients = applied(conversion, np.array(state.predictor.coefficients))
    # A numeric label was measured from this centre, which now joins the intercept. For classes, it is 0.
    coefficients[0] += state.predictor.centre
    converted_covariance = product(conversion, product(covariance, conversion.T))
    has_p_values = fit.is_for_estimates  # Only the linear model has them.
    estimates = Estimates(coefficients, converted_covariance, have_tests=has_p_values)

    # The report uses the label's own unit, but a stored model predicts the standardised label.
    standardised = coefficients / formula.label.spread
    standardised[0] -= formula.label.centre / formula.label.spread
    model = TableModel(
        fit=fit.name,
        formula=formula,
        basis=design.basis,
        coefficients=tuple(standardised),
        has_converged=True,
        # Only further steps would need the curvature.
        noisy=state.model_copy(update={"curvature": None}),
    )
    are_flags = [histogram.knots == (0, 1) for histogram in state.histograms]
    result = FitResult(
        title=f"{fit.title(formula)} of {_outcome(formula)}",
        method=_method(design, state.predictor.reach, privacy),
        family=formula.family,
        classes=formula.label.levels,
        ratio=family_of(formula).ratio,
        predicts=family_of(formula).titles(formula).predicts,
        description=RowsDescription(rows=round(state.rows), incomplete=0, lines=tuple(_lines(formula, state))),
        effects=tuple(effects_from(model, estimates, np.flatnonzero(are_flags).tolist())),
        notes=tuple(_notes(design, state)),
    )
    return Solved(model.to_bytes(), result=result)


def _outcome(formula: Formula) -> str:
    """Name the label for a title, with the class that a model of two classes is about."""
    if len(formula.label.levels) != 2:
        return formula.label.name
    reference, modelled = map(quoted, formula.label.levels)
    return f"{formula.label.name} = {modelled} against {reference}"


def _method(design: Design, reach: float, privacy: str) -> str:
    """Return the sentences for the methods of a paper. Residuals of a numeric label were cut off at ``reach``."""
    classes = design.formula.label.levels
    if classes:
        model = f"Logistic regression on the training rows, with the reference class {quoted(classes[0])}."
    else:
        model = f"Huber's regression on the training rows, in which a residual counts up to ±{reach:.3g}."
    return (
        f"{model} {design.method} Rows with unusual covariates weigh less. {privacy} The intervals include the noise."
    )


def _lines(formula: Formula, state: NoisyState) -> Iterator[Characteristic]:
    """Yield the counts of categories and of missing values. The histograms are too rough for the mean of a number."""
    *inputs, label = zip(formula.variables, state.histograms, strict=True)
    for variable, histogram in (label, *inputs):
        # Only categories and yes/no columns have fixed knots. For any other column, just the missing values are listed.
        names = map(variable.text, histogram.knots) if fixed_knots(variable) else ()
        counts = [*zip(names, histogram.counts, strict=False), (MISSING, histogram.counts[-1])]
        for level, count in counts:
            # Noise can raise a count above the total. A count that rounds to 0 gets no line.
            if rows := round(min(count, state.rows)):
                yield Characteristic(column=variable.name[:LONGEST_NAME], level=level[:LONGEST_NAME], rows=rows)


def _notes(design: Design, state: NoisyState) -> Iterator[str]:
    """Yield the report's caveats: the noise, the sites that have missed a round, and the unused columns."""
    yield (
        "All counts have noise, so they do not add up, and small ones are missing. Noise can move a site's score by "
        "0.1 or more, so do not rank the sites by it. Each site's log has its exact score, and its local-only baseline."
    )
    if state.missed:
        yield f"Some or all rounds went on without {some_of(state.missed, _SHOWN_NAMES)}."
    used = {term.input for term in design.basis.terms}
    unused = [variable.name for index, variable in enumerate(design.formula.inputs) if index not in used]
    if unused:
        yield f"The model leaves out columns that show only one value in the noise: {some_of(unused, _SHOWN_NAMES)}."
