"""Make up patients at several sites, and fit models to them."""

import numpy as np
import pandas as pd

from fedbus.statistics.studies.models.analysis import ModelAnalysis
from fedbus.statistics.studies.plan import ModelEntry, PlanTerm, Regression
from tests.support.analyses import analysed, variable

LEVELS = {"arm": ("a", "b", "c"), "sex": ("f", "m")}
OUTCOMES = {"gaussian": "weight", "binomial": "ill", "poisson": "visits", "cox": "days"}


def patients(rows=600):
    """Return three rows for each patient. The times have ties and zeros."""
    random = np.random.default_rng(0)
    table = pd.DataFrame({"id": np.arange(rows) // 3})
    table["site"] = table.id % 3
    table["arm"] = random.integers(3, size=rows)
    table["sex"] = random.integers(2, size=rows)
    table["age"] = random.normal(60, 10, rows)
    table["exposure"] = random.normal(1, 0.3, rows)
    risk = 0.4 * table.arm + 0.03 * table.age + 0.3 * table.site + table.exposure - 4
    table["weight"] = random.normal(70 + risk)
    table["ill"] = (random.logistic(risk) > 0).astype(int)
    table["visits"] = random.poisson(np.exp(risk))
    table["days"] = np.floor(random.exponential(10 / np.exp(risk)))
    return table


def column(name):
    return variable(name, *LEVELS.get(name, ()))


def entry_of(family, *terms, **options):
    """Return a model. Each term is a PlanTerm, or a text such as "arm:age"."""
    terms = [PlanTerm(variables=map(column, term.split(":"))) if isinstance(term, str) else term for term in terms]
    event = column("ill") if family == "cox" else None
    outcome = column(OUTCOMES[family])
    regression = Regression(text="", family=family, outcome=outcome, event=event, terms=terms, **options)
    return ModelEntry(name="models.test", regression=regression)


def fitted(table, family, *terms, analysis=ModelAnalysis, **options):
    """Fit a model at the table's sites, which use the same ids for different patients, and at one without rows."""
    sites = [rows.assign(id=rows.id // 3) for _, rows in table.groupby("site")]
    return analysed(analysis, entry_of(family, *terms, **options), [*sites, table[:0]])
