"""Made-up patients for fits, and what statsmodels estimates from them."""

from __future__ import annotations

import warnings

import numpy as np
import pandas as pd

OUTCOMES = {"ill": ["ill"], "grade": ["grade"], "cost": ["cost"], "days": ["days", "died"]}
INPUTS = ["age", "dose", "smoker", "ward"]


def cohort(seed: int, label: str = "ill", count: int = 300) -> pd.DataFrame:
    """Return rows with one kind of label. A few ages are missing, and many times are tied."""
    random = np.random.default_rng(seed)
    age = random.normal(55 + 3 * seed, 10, count).round(1)
    dose = random.lognormal(3, 0.5, count).round(2)
    smokes = random.random(count) < 0.3
    ward = random.choice(["east", "north", "west"], count)
    risk = (age - 58) / 12 - (dose - 20) / 25 + 0.7 * smokes + 0.5 * (ward == "west")
    until_event = random.exponential(30 * (1 + seed) * np.exp(-risk))
    followed = random.exponential(80, count)
    rows = pd.DataFrame(
        {
            "age": np.where(np.arange(count) % 15 == 0, np.nan, age),
            "dose": dose,
            "smoker": np.where(smokes, "yes", "no"),
            "ward": ward,
            "ill": (risk + random.logistic(size=count) > 0.5).astype(int),
            "grade": np.array(["high", "low", "medium"])[np.digitize(risk + random.logistic(size=count), [-0.5, 1])],
            "cost": (1000 + 200 * risk + random.normal(0, 150, count)).round(2),
            "days": np.ceil(np.minimum(until_event, followed)),
            "died": (until_event < followed).astype(int),
        }
    )
    return rows[INPUTS + OUTCOMES[label]].copy()


def by_statsmodels(tables: list[pd.DataFrame], label: str, *, by_site: bool = True) -> pd.DataFrame:
    """Return the columns of ``coefficients.csv`` for the pooled complete rows, but no intercepts of the sites."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        import statsmodels.api as sm

        rows = pd.concat(tables, keys=range(len(tables))).dropna()
        has_site_intercepts = by_site and label != "days" and len(tables) > 1
        if has_site_intercepts and label != "cost":
            # The intercept of a site with one class is infinite, and its rows say nothing about the slopes.
            rows = rows[rows.groupby(level=0)[label].transform("nunique") > 1]
        inputs = pd.get_dummies(rows[INPUTS], drop_first=True).to_numpy(float)
        of_sites = pd.get_dummies(rows.index.get_level_values(0)).to_numpy(float)
        design = np.hstack([of_sites if has_site_intercepts else np.ones((len(rows), 1)), inputs])
        if label == "days":
            sites = rows.index.get_level_values(0).to_numpy()
            fitted = sm.PHReg(rows.days.to_numpy(), inputs, rows.died.to_numpy(), strata=sites, ties="efron").fit()
        elif label == "cost":
            fitted = sm.OLS(rows.cost.to_numpy(), design).fit()
        else:
            fitted = sm.MNLogit(pd.Categorical(rows[label]).codes, design).fit(disp=False)
        low, high = fitted.conf_int().reshape(-1, 2).T
        values = {"estimate": fitted.params, "standard_error": fitted.bse, "p_value": fitted.pvalues}
    table = pd.DataFrame({name: value.T.ravel() for name, value in values.items()}).assign(ci_low=low, ci_high=high)
    if has_site_intercepts:
        return table[table.index % design.shape[1] >= of_sites.shape[1]].reset_index(drop=True)
    return table


def assert_as_pooled(ours: pd.DataFrame, tables: list[pd.DataFrame], label: str, *, by_site: bool = True) -> None:
    expected = by_statsmodels(tables, label, by_site=by_site)
    if by_site and len(tables) > 1:
        ours = ours[ours.column != "(intercept)"].reset_index(drop=True)
    assert len(ours) == len(expected)
    for name in ("estimate", "standard_error", "ci_low", "ci_high"):
        assert ((ours[name] - expected[name]).abs() < 1e-3 * expected.standard_error).all(), name
    np.testing.assert_allclose(ours.p_value, expected.p_value, atol=1e-4)


def exposed_rows(counts: tuple[int, int, int, int], seed: int) -> pd.DataFrame:
    """Return rows of random ages that are: exposed and ill, exposed and well, unexposed and ill, unexposed and well."""
    ages = np.random.default_rng(seed).normal(60, 10, sum(counts)).round(1)
    return pd.DataFrame(
        {"exposed": np.repeat([1, 1, 0, 0], counts), "age": ages, "ill": np.repeat([1, 0, 1, 0], counts)}
    )


def odds_ratio(tables: list[pd.DataFrame], *, by_site: bool = True) -> float:
    """Return that of the exposure in the pooled ``exposed_rows``, by statsmodels."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        import statsmodels.formula.api as smf

        rows = pd.concat([rows.assign(site=site) for site, rows in enumerate(tables)], ignore_index=True)
        formula = "ill ~ exposed + age + C(site)" if by_site else "ill ~ exposed + age"
        return np.exp(smf.logit(formula, rows).fit(disp=False).params["exposed"])
