import json

import numpy as np
import pandas as pd
import pytest

from fedbus.data.sites.reading import open_source
from fedbus.data.sites.summary import summarise
from fedbus.statistics.plans.reading import checked_plan
from fedbus.statistics.studies.expressions import Frame, values_of
from fedbus.statistics.studies.plan_checks import PlanError


def patients(seed, rows=150):
    random = np.random.default_rng(seed)
    start = np.datetime64("2019-06-01") + random.integers(0, 400, rows)
    choices = {
        "arm": ["low", "Medium", "control"],
        "sex": ["M", "F"],
        "smokes": ["Y", "N"],
        "stage": [1, 2, 4],
        "died": [0, 1],
        "status": [1, 2],
        "age": range(30, 90),
        "days": range(1, 400),
        "ph.ecog": [0, 1, 2],
        "größe": range(150, 200),
        "body mass": range(50, 110),
    }
    columns = {name: random.choice(values, rows) for name, values in choices.items()}
    return pd.DataFrame({"id": range(rows), **columns, "start": start, "end": start + columns["days"]})


class Analyst:
    """Reads plans against the real summaries of some tables."""

    def __init__(self, folder, **tables):
        self.folder = folder
        self.table = tables.get("oslo")
        self.summaries = {}
        for site, table in tables.items():
            table.to_csv(folder / f"{site}.csv", index=False)
            with open_source(folder / f"{site}.csv", None, [], print) as source:
                self.summaries[site] = summarise(source, 10)

    def read(self, text, *, is_masked=False):
        path = self.folder / "plan.toml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        self.notes = []
        return checked_plan(path, self.summaries, ["oslo", "lyon"], is_masked=is_masked, note=self.notes.append).plan

    def mistakes(self, text, **options):
        with pytest.raises(PlanError) as caught:
            self.read(text, **options)
        return caught.value.message.replace(f"{self.folder}/", "")

    def values(self, plan, variable):
        """Return a variable's values at oslo."""
        columns = {}
        for column in plan.columns:
            cells = self.table[column.name]
            if column.type == "category":
                cells = cells.astype(str).map(column.categories.index)
            elif column.type == "yes-no":
                cells = cells.isin(["Y", 1])
            elif column.type == "date":
                cells = (cells - pd.Timestamp(0)).dt.days
            columns[column.name] = np.array(cells, float)
        return values_of(variable.expression, Frame(columns, len(self.table), site=0))


def section(name, **keys):
    return f"[{name}]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


def model(formula, **keys):
    return section("models.main", formula=formula, **keys)


@pytest.fixture(scope="package")
def analyst(tmp_path_factory):
    return Analyst(tmp_path_factory.mktemp("plans"), oslo=patients(1), lyon=patients(2))
