"""Fit the model of a linear fit's result to pooled rows with statsmodels."""

from __future__ import annotations

from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import statsmodels.api as sm

from fedbus.agents.core.schemas.fits import Effect, FitResult


class Estimate(NamedTuple):
    """A coefficient with its standard error and its p-value."""

    value: float
    error: float
    p_value: float


def pooled_estimates(rows: pd.DataFrame, result: FitResult, label: str, event: str | None) -> list[Estimate]:
    """Return an estimate for each of the result's ``compared_effects``. ``rows`` has the site as its first index.

    The result only chooses the reference categories. It must have an effect for every other value of the rows.
    """
    for name in rows.columns.difference([label, event or label]):
        effects = sum(effect.column == name for effect in result.effects)
        assert effects == (1 if _is_numeric(rows[name]) else rows[name].nunique() - 1), f"{name} has merged values"
    compared = compared_effects(result)
    has_site_intercepts = len(compared) < len(result.effects)
    if has_site_intercepts and result.classes:
        # The intercept of a site with one class is infinite, and its rows say nothing about the slopes.
        rows = rows[rows.groupby(level=0)[label].transform("nunique") > 1]
    design = np.column_stack([_column_of(effect, rows) for effect in compared])
    if has_site_intercepts:
        design = np.hstack([design, pd.get_dummies(rows.index.get_level_values(0)).to_numpy(float)])
    fitted: Any
    if event:
        sites = rows.index.get_level_values(0).to_numpy()
        fitted = sm.PHReg(rows[label].to_numpy(), design, rows[event].to_numpy(), strata=sites, ties="efron").fit()
    elif result.classes:
        fitted = sm.Logit(_has_value(rows[label], result.classes[1]), design).fit(disp=False)
    else:
        fitted = sm.OLS(rows[label].to_numpy(), design).fit()
    return [*map(Estimate, fitted.params, fitted.bse, fitted.pvalues, strict=True)][: len(compared)]


def compared_effects(result: FitResult) -> list[Effect]:
    """Return the effects of a fit at several sites, without an intercept that only serves predictions."""
    is_adjusted = not result.title.endswith("not adjusted for the site")
    return [effect for effect in result.effects if not (is_adjusted and effect.kind == "intercept")]


def largest_difference(result: FitResult, reference: list[Estimate]) -> float:
    """Return the largest difference of an estimate or of a standard error, in the reference's standard errors."""
    return max(
        max(abs(effect.estimate - pooled.value), abs(effect.standard_error - pooled.error)) / pooled.error
        for effect, pooled in zip(compared_effects(result), reference, strict=True)
    )


def _column_of(effect: Effect, rows: pd.DataFrame) -> Any:
    if effect.kind == "intercept":
        return np.ones(len(rows))
    values = rows[effect.column]
    return values.to_numpy(float) if _is_numeric(values) else _has_value(values, effect.level)


def _is_numeric(values: pd.Series[Any]) -> bool:
    return pd.api.types.is_numeric_dtype(values)


def _has_value(values: pd.Series[Any], level: str) -> Any:
    """Return 1 for the rows with a level. fedbus calls Y and Yes "yes"."""
    if _is_numeric(values):
        return (values == float(level)).to_numpy(float)
    words = values.str.strip().str.lower().replace({"y": "yes"})
    return (words == level.lower()).to_numpy(float)
