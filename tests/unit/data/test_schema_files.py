"""All sites encode their rows alike under a schema that an analyst has edited."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.data.dataset import DatasetManifest
from fedbus.data.errors import PreparationError
from fedbus.data.sites.schema_files import read_schema

AGE = {"name": "age", "type": "number", "low": 20, "high": 80, "flag": False}
DOSE = AGE | {"name": "dose", "low": 3, "high": 3, "gap": 0}
SEEN = {"name": "seen", "type": "date", "first": "2048-02-29", "last": "2030-12-31", "gap": 40, "flag": False}
ILL = {"name": "ill", "type": "classes", "classes": ["no", "yes"]}


def read(folder: Path, **fields: object) -> DatasetManifest:
    (folder / "schema.json").write_text(json.dumps({"columns": [AGE, DOSE, SEEN], "label": ILL} | fields))
    return read_schema(folder / "schema.json")[0]


def test_a_column_without_a_stored_scale_gets_that_of_its_range(tmp_path: Path) -> None:
    derived = read(tmp_path)
    assert (derived.scaling.mean, derived.scaling.deviation) == ((50, 3, 40), (15, 1, 365))
    assert [column.gap for column in derived.table.columns] == [50, 0, 40]
    assert derived.table.columns[2].first == "1948-02-28"
    stored = read(tmp_path, scaling={"columns": ["removed", "dose", "age"], "mean": [7, 0, 44], "deviation": [2, 1, 9]})
    assert (stored.scaling.mean, stored.scaling.deviation) == ((44, 3, 40), (9, 1, 365))
    assert stored.table.columns[0].gap == 44
    assert read(tmp_path, scaling=None).scaling is None


def test_the_sites_do_not_learn_which_columns_are_left_out(tmp_path: Path) -> None:
    manifest = read(tmp_path, left_out=[{"name": "hiv", "reason": "it is missing at bern"}])
    assert "hiv" not in manifest.model_dump_json()


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"columns": []}, "empty"),
        ({"columns": [AGE, DOSE, AGE]}, "'age'"),
        ({"label": ILL | {"name": "dose"}}, "'dose'"),
        ({"label": ILL | {"classes": ["no"]}}, "classes"),
    ],
)
def test_a_schema_that_no_run_can_have_is_refused(tmp_path: Path, fields: dict, named: str) -> None:
    with pytest.raises(PreparationError, match=f"not a schema: .*{named}"):
        read(tmp_path, **fields)
