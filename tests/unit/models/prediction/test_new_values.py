"""`fedbus model predict` gives no answer to columns in other units or codes, and leaves honest rows alone."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.data.tables.schema import SPREAD, CategoryColumn, ClassLabel, NumberColumn, SchemaFile
from fedbus.models.prediction.examples import Example, PredictionError
from fedbus.models.prediction.rows import new_rows


def patients(seed: int) -> pd.DataFrame:
    random = np.random.default_rng(seed)
    columns = {
        "age": random.normal(62, 10, 200).round(),
        "creatinine": random.lognormal(0, 0.3, 200).round(2),
        "weight": random.normal(78, 14, 200).round(1),
        "smoker": (random.random(200) < 0.3).astype(int),
    }
    return pd.DataFrame(columns)


class Model:
    """The schema of a model, as sites or `fedbus data prepare` write it."""

    def __init__(self, folder: Path, *, at_sites: bool) -> None:
        self.folder = folder
        self.at_sites = at_sites
        self.notes: list[str] = []

    def read(self, rows: pd.DataFrame, accept: tuple = ()) -> list[Example]:
        columns = []
        for name, cells in patients(0).items():
            reach = SPREAD * cells.std(ddof=0)
            low, high = (cells.mean() - reach, cells.mean() + reach) if self.at_sites else (cells.min(), cells.max())
            columns.append(NumberColumn(name=name, low=low, high=high, gap=cells.mean(), accept=accept))
        schema = SchemaFile(version=1, columns=tuple(columns), label=ClassLabel(name="died", classes=("0", "1")))
        (self.folder / "schema.json").write_bytes(schema.to_json())
        rows.to_csv(self.folder / "new.csv", index=False)
        new = new_rows(self.folder / "new.csv", self.folder / "inference.onnx", self.notes.append, keeps_missing=True)
        return list(new.examples)


@pytest.fixture(params=[True, False], ids=["sites", "prepared"])
def model(request: pytest.FixtureRequest, tmp_path: Path) -> Model:
    return Model(tmp_path, at_sites=request.param)


def test_honest_rows_and_selections_get_their_answers(model: Model) -> None:
    rows = patients(1)
    for chosen in (rows, rows.nlargest(20, "creatinine"), rows[rows.smoker == 1], rows[:1]):
        assert not any(example.problem for example in model.read(chosen))
    model.notes.clear()
    model.read(rows if model.at_sites else patients(0))
    assert model.notes == []


@pytest.mark.parametrize(
    ("name", "factor", "shift"), [("creatinine", 88.4, 0), ("weight", 2.2, 0), ("age", 1 / 12, 0), ("smoker", 1, 1)]
)
def test_another_unit_or_coding_is_refused_until_the_schema_accepts_it(
    model: Model, name: str, factor: float, shift: int
) -> None:
    rows = patients(1)
    rows[name] = rows[name] * factor + shift
    with pytest.raises(PredictionError, match=name):
        model.read(rows)
    assert not any(example.problem for example in model.read(rows, accept=("differences",)))


@pytest.mark.parametrize("count", [1, 30])
def test_a_new_code_is_a_missing_value(model: Model, count: int) -> None:
    rows = patients(1)
    rows.loc[: count - 1, "age"] = 999
    ages = np.array([example.inputs[0] for example in model.read(rows)])
    assert np.flatnonzero(np.isnan(ages)).tolist() == [*range(count)]


def test_a_single_row_in_another_unit_gets_no_answer(model: Model) -> None:
    (example,) = model.read(patients(1)[:1].assign(creatinine=91.5))
    assert example.inputs is None
    assert "creatinine" in example.problem


def read_words(folder: Path, trained: str, new: list[str], name: str = "kind", accept: tuple = ()) -> list[Example]:
    column = CategoryColumn(name=name, categories=tuple(trained.split()), accept=accept)
    columns = (NumberColumn(name="age", low=20, high=90), column)
    schema = SchemaFile(version=1, columns=columns, label=ClassLabel(name="died", classes=("0", "1")))
    (folder / "schema.json").write_bytes(schema.to_json())
    pd.DataFrame({"age": 50, name: new}).to_csv(folder / "new.csv", index=False)
    return list(new_rows(folder / "new.csv", folder / "inference.onnx", print, keeps_missing=True).examples)


@pytest.mark.parametrize(("trained", "new"), [("F M", "Female Male"), ("F M", "0 1"), ("low mid high", "1 2 high")])
def test_other_words_for_the_categories_are_refused_until_accepted(tmp_path: Path, trained: str, new: str) -> None:
    words = new.split() * 15
    with pytest.raises(PredictionError, match=r"kind has .* other codes"):
        read_words(tmp_path, trained, words)
    assert len(read_words(tmp_path, trained, words, accept=("differences",))) == len(words)


@pytest.mark.parametrize(
    ("name", "trained", "words"),
    [
        ("sex", "F M", ["Female", "Male"] * 4),
        ("sex", "F M", ["f", "m"] * 20),
        ("drug", "a b", ["c"] * 40),
        ("drug", "a b", [*"abcdcd"] * 10),
        ("month", "jan feb mar apr may jun", ["jul", "aug"] * 20),
        ("clinic", "graz oslo", ["lyon", "bern"] * 20),
    ],
)
def test_new_categories_and_few_rows_get_their_answers(tmp_path: Path, name: str, trained: str, words: list) -> None:
    assert [example.problem for example in read_words(tmp_path, trained, words, name)] == [""] * len(words)
