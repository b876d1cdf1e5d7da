"""Explain why a fit has no result, and name the column that is the cause. Each message says what to do.

The analyst cannot look at the sites' rows, so the cause has to be found in the sums.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.learning.algebra import applied, inverse
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_ATTEMPTS, MAX_COEFFICIENTS, MAX_FIT_CLASSES, ON_RULES, WARNING
from fedbus.data.wording import number_of, quoted, some_of
from fedbus.statistics.fits.basis import Levels
from fedbus.statistics.fits.description import Description, VariableSums
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.interface import FitFailedError
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.results.notes import missing_in_words
from fedbus.statistics.fits.site_intercepts import NO_INFORMATION

_NOTABLE_SHARE = 1e-3
"""A column takes part in a linear dependence if it adds more than this share of the dependent column's size."""


def check_size(formula: Formula, coefficients: int) -> None:
    """Raise FitFailedError if a model has too many classes or coefficients."""
    classes = len(formula.label.levels)
    if classes > MAX_FIT_CLASSES:
        raise FitFailedError(
            f"the label {formula.label.name} has {classes:,} classes, and the limit is {MAX_FIT_CLASSES}; merge some, "
            "or use the perceptron"
        )
    if coefficients > MAX_COEFFICIENTS:
        widest = max(formula.inputs, key=lambda variable: len(variable.levels))
        example = f", such as {quoted(widest.name)} with its {len(widest.levels)} categories" if widest.levels else ""
        raise FitFailedError(
            f"the model needs {coefficients:,} coefficients, and the limit is {MAX_COEFFICIENTS:,}; leave columns "
            f"out{example}"
        )


def check_rows(description: Description) -> None:
    """Raise FitFailedError if there are no rows, no events, or only one value of the label."""
    label = description.label
    role = family_of(description.formula).role_of_events
    if description.totals.rows <= 0:
        raise too_few_rows(description, "no rows are left")
    if role and not description.total_of(role):
        event = description.formula.outcomes[role]
        raise FitFailedError(f"no row has an event; write 1 or yes in {quoted(event.name)} where it has happened")
    if label.is_constant:
        same = f"the label {quoted(label.variable.name)} is the same in all rows"
        if label.merging:
            raise FitFailedError(f"{same}, because no site has --min-count rows of another class; ask for a lower one")
        if description.totals.incomplete:
            raise too_few_rows(description, f"{same} that are complete")
        raise FitFailedError(f"{same}; choose another one")


def too_few_rows(description: Description, problem: str) -> FitFailedError:
    """Return an error that counts the rows with missing values, and the sites that sent no sums."""
    parts = [problem]
    if description.totals.incomplete:
        parts.append(f"the fit leaves out {missing_in_words(description)}")
    if sites := description.totals.abstaining:
        parts.append(f"{number_of(sites, 'sites')} sent no sums, for lack of persons, in all or in a class")
    return FitFailedError("; ".join([*parts, "leave columns out, or add rows"]))


def constant(tallies: Sequence[VariableSums], description: Description) -> FitFailedError:
    """Return the error for inputs that have a single value."""
    names = some_of([quoted(tally.variable.name) for tally in tallies], 10)
    rows = f"all {description.totals.rows:,} complete rows"
    if any(tally.merging for tally in tallies):
        rows += ", once the sites have merged values with fewer than --min-count rows"
    if len(tallies) == 1:
        message = f"the column {names} is constant in {rows}; leave it out"
    else:
        message = f"the columns {names} are constant in {rows}; leave them out"
    if description.totals.incomplete > description.totals.rows:
        message += f", or the columns with most missing values: the fit leaves out {missing_in_words(description)}"
    return FitFailedError(message)


def singular(model: TableModel, sums: Derivatives, index: int) -> FitFailedError:
    """Return the error for a Hessian whose column ``index`` is a combination of the earlier ones."""
    if model.origin or model.smoothing:
        # Dependent columns are not the cause: they would have failed the first step, and a smoothing penalty tolerates
        # them. Instead, the model predicts some rows so surely that their weights in the Hessian have vanished.
        return diverging(model, strongest_column(model, model.vector))
    names = _column_names(model)
    partners = [names[partner] for partner in partners_of(sums.hessian, index) if names[partner]]
    if family_of(model.formula).is_stratified and not partners:
        # The model compares rows only within a site, so a column that is constant there has no information.
        return FitFailedError(
            f"the column {names[index]} is constant within each site, and each site has its own baseline hazard; "
            "leave the column out"
        )
    others = some_of(list(dict.fromkeys(partners))) or "a constant"
    return FitFailedError(
        f"the column {names[index]} follows exactly from {others}, so the model cannot tell them apart; leave one out"
    )


def partners_of(hessian: Floats, index: int) -> list[int]:
    """Return the earlier columns of which column ``index`` is a linear combination."""
    if index == 0 or hessian[index, index] < NO_INFORMATION:
        return []
    # Regress the column on the earlier ones. Then compare the size of each contribution with that of the column.
    weights = applied(inverse(hessian[:index, :index]), hessian[index, :index])
    shares = np.abs(weights) * np.sqrt(hessian.diagonal()[:index] / hessian[index, index])
    return [column for column, share in enumerate(shares) if share > _NOTABLE_SHARE]


def diverging(model: TableModel, column: str) -> FitFailedError:
    """Return the error for a coefficient that keeps growing."""
    return FitFailedError(
        f"the fit does not converge, because the coefficient of {column} keeps growing. {_on_separation(model)}"
    )


def refused(model: TableModel, sites: int) -> FitFailedError:
    """Return the error for a step that ``sites`` sites have refused, because it would rest on too few of their rows."""
    rule = (
        f"the fit does not converge within the rules of {number_of(sites, 'sites')}: a step would rest on too few rows"
    )
    small = "Ask a small site to approve its small cells (fedbus site approve --small-cells), or leave it out"
    if model.origin is None:
        # The fit has taken no step yet, so no coefficient can be the cause.
        return FitFailedError(f"{rule}. {small}")
    column = strongest_column(model, model.vector)
    return FitFailedError(f"{rule}. The strongest column is {column}. {_on_separation(model)}. If not: {small}")


def early_end(model: TableModel) -> str:
    """Return the note for a fit that has a result, although it has not reached its optimum."""
    cause = f"The fit has stopped after {model.steps} steps, short of its optimum."
    if model.refusals:
        cause = f"{ON_RULES} have changed the result: the fit has stopped before a step that rests on a few rows."
    return (
        f"{WARNING}{cause} The model predicts most rows with near certainty, above all from "
        f"{strongest_column(model, model.vector)}. Its effects are too small, and their intervals are rough."
    )


def _on_separation(model: TableModel) -> str:
    """Return advice on a column that may predict some rows perfectly."""
    # The additive model's penalty keeps coefficients finite. A model with ``smoothing`` is additive already.
    has_alternative = not (family_of(model.formula).against_curves or model.smoothing)
    alternative = ", or use --model additive" if has_alternative else ""
    return f"It may predict some rows perfectly (separation). Leave it out, or merge its rare categories{alternative}"


def restless() -> FitFailedError:
    """Return the error for a fit that has restarted too often. It restarts whenever the sites' rows change."""
    return FitFailedError(
        f"the fit has begun {MAX_ATTEMPTS} times, because sites left, returned or changed their rows; start another "
        "run with the sites that stay connected, or without --quorum"
    )


def strongest_column(model: TableModel, values: Floats) -> str:
    """Return the name of the column whose value has the largest magnitude. ``values`` has one for each coefficient."""
    named = [(abs(value), name) for value, name in zip(values.tolist(), _column_names(model), strict=True) if name]
    _, strongest = max(named, default=(0.0, ""))
    return strongest


def _column_names(model: TableModel) -> list[str]:
    """Return the quoted column of each coefficient, with its category. The intercept has an empty name."""
    if model.basis is None:
        return []
    names = [""] if model.basis.has_intercept else []
    for term in model.basis.terms:
        variable = model.formula.inputs[term.input]
        if isinstance(term, Levels):
            names += [f"{quoted(variable.name)} = {quoted(variable.text(level))}" for level in term.levels]
        else:
            names += [quoted(variable.name)] * term.width
    return names * model.formula.outputs
