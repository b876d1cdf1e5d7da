"""``fedbus.prepare`` converts files and data frames, and says what it has understood."""

from __future__ import annotations

import inspect
from pathlib import Path

import numpy as np
import pandas
import polars
import pytest

import fedbus
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.preparing.options import SourceOptions, options_of

ROWS = 60


def frame() -> pandas.DataFrame:
    draw = np.random.default_rng(0)
    return pandas.DataFrame(
        {
            "number": range(1000, 1000 + ROWS),
            "age": draw.integers(20, 90, ROWS),
            "weight": draw.normal(70, 9, ROWS).round(1),
            "job": pandas.Categorical(draw.choice(["nurse", "cook"], ROWS)),
            "smoker": draw.random(ROWS) > 0.5,
            "seen": pandas.date_range("2024-01-30", periods=ROWS, freq="D", tz="Europe/Paris").tz_localize(None),
            "target": draw.choice(["ill", "well"], ROWS),
        }
    )


def test_a_data_frame_gives_the_same_data_as_its_file(tmp_path: Path) -> None:
    table = frame()
    table.to_csv(tmp_path / "heart.csv", index=False)
    datasets = [
        fedbus.prepare(source, tmp_path / str(number), without=["age"])
        for number, source in enumerate([tmp_path / "heart.csv", table, polars.from_dict(table.to_dict("list"))])
    ]
    first, *others = [load_dataset(dataset.folder / "users") for dataset in datasets]
    for other in others:
        assert other.manifest.table == first.manifest.table
        assert np.array_equal(other.examples, first.examples)
    printed = str(datasets[0]).splitlines()
    assert printed[0] == "heart.csv: 48 examples for training, 12 for evaluation"
    assert printed[1].startswith("classes   target: ")
    assert [line[10:].split("  ")[0].strip() for line in printed[2:6]] == ["weight", "job", "smoker", "seen"]
    assert printed[6].startswith("left out  number (")
    assert "age (not wanted)" in printed[6]
    # The examples are readable, although the dataset has standardised values.
    summary = datasets[0].summary
    row = dict(zip(summary.header, summary.rows[0], strict=True))
    original = table.iloc[int(first.manifest.entries[0].source.removeprefix("row ")) - 2]
    assert (float(row["weight"]), row["job"], row["smoker"], row["seen"]) == (
        original["weight"],
        original["job"],
        "yes" if original["smoker"] else "no",
        str(original["seen"].date()),
    )


def test_missing_values_of_every_kind_are_recognised(tmp_path: Path) -> None:
    table = frame().astype({"age": "Int64", "job": "object"})
    table.loc[3, "age"] = pandas.NA
    table.loc[4, "seen"] = pandas.NaT
    table.loc[5, "weight"] = np.nan
    table.loc[6, "target"] = None
    dataset = fedbus.prepare(table, tmp_path)
    assert [(skipped.source, skipped.reason.split()[-1]) for skipped in dataset.summary.skipped] == [
        ("row 7", "target")
    ]
    assert "imputed missing values in age (1), weight (1), seen (1)" in str(dataset)
    table.columns = pandas.Index(["a", "a", *table.columns[2:]])
    with pytest.raises(TableError, match="several columns named a"):
        fedbus.prepare(table)


def test_a_notebook_shows_text_from_the_data_as_text(tmp_path: Path) -> None:
    table = frame().rename(columns={"target": "label", "weight": "<b>weight</b>"})
    html = fedbus.prepare(table, tmp_path)._repr_html_()
    assert "&lt;b&gt;weight&lt;/b&gt;" in html
    assert "<b>" not in html


def test_a_question_names_the_argument() -> None:
    with pytest.raises(QuestionError) as asked:
        fedbus.prepare(frame().rename(columns={"target": "state", "seen": "last"})[["state", "age", "job", "weight"]])
    assert asked.value.option == "label"
    assert set(inspect.signature(fedbus.prepare).parameters) >= {"label", "decimal", "dates"}


def test_prepare_has_every_option_for_reading_a_source() -> None:
    options = {option.name for option in options_of(SourceOptions).values()}
    assert options <= set(inspect.signature(fedbus.prepare).parameters)


def test_a_finding_is_logged_and_printed_with_arguments_that_settle_it(caplog: pytest.LogCaptureFixture) -> None:
    draw = np.random.default_rng(0)
    kinds = draw.choice(["normal", "scan", "flood"], 600)
    flows = {"bytes": draw.normal(size=600), "it's kind": kinds, "label": kinds != "normal"}
    printed = str(fedbus.prepare(flows))
    (logged,) = caplog.messages
    assert printed.endswith(f"warning   {logged}")
    assert not fedbus.prepare(flows, **eval(f"dict({logged.partition('(in Python: ')[2]}")).summary.findings
