"""Fit the complete rows of all CSV files in a folder, and print the estimates and the seconds of the fit as JSON.

Usage: ``python -m benchmarks.peers.statistics.pooled FOLDER logit|mnlogit|ols|cox LABEL [EVENT [by_site]]``.
"""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

import pandas as pd
import statsmodels.api as sm
from lifelines import CoxPHFitter

PRECISE = {"precision": 1e-12, "r_precision": 1e-15}
"""Tolerances of lifelines. With its defaults, it stops further from the optimum than fedbus does."""


def main(folder: str, kind: str, label: str, event: str = "", by_site: str = "") -> None:
    """Print each coefficient with its standard error, under a name such as ``2/ward=north``."""
    rows = pd.concat({file.stem: pd.read_csv(file) for file in sorted(Path(folder).glob("*.csv"))}).dropna()
    sites = rows.index.get_level_values(0)
    rows = rows.reset_index(drop=True)
    labels = rows.pop(label)
    inputs = pd.get_dummies(rows, prefix_sep="=", drop_first=True).astype(float)
    if kind == "cox":
        began = time.perf_counter()
        table = inputs.assign(time_=labels, site_=sites)
        cox = CoxPHFitter().fit(table, "time_", event, strata="site_", fit_options=PRECISE)
        estimates = cox.params_
        errors = cox.standard_errors_
    else:
        if by_site:
            # The sites' intercepts absorb a column that is constant within each of them.
            inputs = inputs.loc[:, inputs.groupby(sites.to_numpy()).nunique().max() > 1]
            inputs = inputs.join(pd.get_dummies(pd.Series(sites), prefix="site_").astype(float))
        else:
            inputs.insert(0, "", 1.0)
        outcomes = labels if kind == "ols" else labels.astype("category").cat.codes
        began = time.perf_counter()
        model = {"logit": sm.Logit, "mnlogit": sm.MNLogit, "ols": sm.OLS}[kind](outcomes, inputs)
        fitted = model.fit() if kind == "ols" else model.fit(disp=False)
        estimates = fitted.params
        errors = fitted.bse
    seconds = time.perf_counter() - began
    coefficients = {}
    by_output = zip(pd.DataFrame(estimates).to_numpy().T, pd.DataFrame(errors).to_numpy().T, strict=True)
    for output, (values, standard_errors) in enumerate(by_output):
        for name, value, error in zip(estimates.index, values, standard_errors, strict=True):
            coefficients[f"{output}/{name}"] = value, error
    print(json.dumps({"seconds": seconds, "coefficients": coefficients}))


if __name__ == "__main__":
    main(*sys.argv[1:])
