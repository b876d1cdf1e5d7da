"""The program in the README of a model for tables reads the original file, and predicts the same as fedbus."""

from __future__ import annotations

import contextlib
import io
import random
import re
from ast import literal_eval
from pathlib import Path

import numpy as np
import onnx
import pytest
from onnx import TensorProto, helper, numpy_helper

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS

# The program then imports onnxruntime without torch, which takes much less time.
from fedbus.artifacts.engines.sessions import ort  # noqa: F401
from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY
from fedbus.artifacts.exported.table_program import ROWS
from fedbus.artifacts.exported.usage import usage_section
from fedbus.artifacts.exported.whole_graph import add_standardisation
from fedbus.artifacts.graph_names import INPUTS, LOGITS
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.data.dataset import SCHEMA_NAME, load_dataset
from fedbus.data.preparing.options import Preparation
from fedbus.data.tables.imputed_values import with_gaps
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    Column,
    DateColumn,
    NumberColumn,
    Scaling,
    TableSchema,
    YesNoColumn,
)
from fedbus.preparing.datasets.folder import PreparedData
from fedbus.preparing.datasets.from_files import prepare_data

CLASSES = ("no", "yes")
GERMAN = (
    ["1.234,5", "987,25", "2.345", "310", "?", "-99999"],
    ["Koch", "Ärztin", "Lehrer", ""],
    ["01.02.2015", "28.11.2023", "7.8.2019"],
    ["ja", "nein"],
)
ENGLISH = (
    ["1,234.5 km", "987.25 km", "2,345km"],
    ["cook", "ship's doctor"],
    ["2015-02-01", "2023-11-28 14:30"],
    ["Yes", "No"],
)


def table(columns: tuple[list[str], ...], separator: str) -> str:
    """Return a CSV file with 60 rows of random cells, and with a class for each row."""
    draw = random.Random(3)
    rows = [separator.join(map(draw.choice, [*columns, CLASSES])) for _ in range(60)]
    return "\n".join([separator.join(["pay|month", "job", "since", "smoker", "ill"]), *rows])


def prepare_table(content: str, folder: Path) -> PreparedData:
    (folder / "people.csv").write_text(content)
    return prepare_data(
        Preparation(folder / "people.csv", folder / "data", label="ill", gap_code=["-99999"], held_out=0.2)
    )


def predictions(prepared: PreparedData, weights: np.ndarray) -> list[str]:
    """Return the class that a linear model predicts for each row, in the order of the file."""
    predicted: dict[int, str] = {}
    for folder in prepared.folders:
        part = load_dataset(folder)
        for entry, at in zip(part.manifest.entries, (part.examples @ weights).argmax(axis=1).tolist(), strict=True):
            predicted[int(entry.source.removeprefix("row "))] = CLASSES[at]
    assert set(predicted.values()) == set(CLASSES)
    return [predicted[row] for row in sorted(predicted)]


def output_of(card: str) -> list[str]:
    """Run the only program of a README in the current folder, and return the lines that it prints."""
    (program,) = re.findall(r"```python\n(.*?)```", card, re.DOTALL)
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        exec(program, {})
    return printed.getvalue().splitlines()


def run_program(card: str) -> list[str]:
    """Run the program, and return the classes that are all it prints."""
    (line,) = output_of(card)
    classes: list[str] = literal_eval(line)
    return classes


def write_linear(path: Path, weights: np.ndarray, scaling: Scaling, spec: VectorSpec) -> None:
    """Write a linear model as fedbus exports it."""
    inputs, outputs = (
        helper.make_tensor_value_info(name, TensorProto.FLOAT, ["n", size])
        for name, size in ((INPUTS, len(weights)), (LOGITS, len(CLASSES)))
    )
    graph = helper.make_graph(
        [helper.make_node("MatMul", [INPUTS, "w"], [LOGITS])],
        "linear",
        [inputs],
        [outputs],
        [numpy_helper.from_array(weights, "w")],
    )
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", 17)], ir_version=8)
    add_standardisation(model, INPUTS, scaling)
    helper.set_model_props(model, {MODEL_SPEC_KEY: spec.model_dump_json()})
    onnx.save(model, path)


@pytest.mark.parametrize(("columns", "separator"), [(GERMAN, ";"), (ENGLISH, "\t")], ids=["German", "English"])
def test_the_program_predicts_for_the_original_rows(
    columns: tuple[list[str], ...], separator: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    content = table(columns, separator)
    prepared = prepare_table(content, tmp_path)
    data = prepared.manifests[0]
    assert data.table is not None
    assert data.scaling is not None
    weights = np.random.default_rng(0).normal(size=(data.form.shape[0], 2)).astype(np.float32)
    spec = VectorSpec(architecture="Linear", values=len(weights), classes=CLASSES, parameters_total=1, licence="MIT")
    write_linear(tmp_path / "inference.onnx", weights, data.scaling, spec)
    (tmp_path / SCHEMA_NAME).write_text(data.table.model_dump_json())
    manifest = load_manifest(DEFAULT_ARTIFACTS, verify=False).model_copy(update={"model": spec})
    card = usage_section(manifest, pretrained=False, onnx="inference.onnx", scaling=data.scaling, table=data.table)
    for encoding in ("utf-8", "utf-8-sig", "cp1252", "utf-16"):
        (tmp_path / ROWS).write_text(content, encoding)
        assert run_program(card) == predictions(prepared, weights)

    (example,) = re.findall(r"```csv\n(.*?)```", card, re.DOTALL)
    (tmp_path / ROWS).write_text(example)
    assert len(run_program(card)) == 1


def test_the_program_imputes_missing_values_also_under_a_stored_schema_that_skipped_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    columns = (NumberColumn(name="age", low=0, high=9, gap=4), NumberColumn(name="dose", low=0, high=9))
    schema = with_gaps(TableSchema(columns=columns, label=ClassLabel(name="ill", classes=CLASSES)), None)
    spec = VectorSpec(architecture="Linear", values=2, classes=CLASSES, parameters_total=1, licence="MIT")
    # The second class wins if the dose is larger than the age.
    write_linear(tmp_path / "m.onnx", np.eye(2, dtype=np.float32), Scaling(mean=(0, 0), deviation=(1, 1)), spec)
    (tmp_path / SCHEMA_NAME).write_text(schema.model_dump_json())
    manifest = load_manifest(DEFAULT_ARTIFACTS, verify=False).model_copy(update={"model": spec})
    card = usage_section(manifest, pretrained=False, onnx="m.onnx", table=schema)
    (tmp_path / ROWS).write_text("age,dose\n1,2\n3,?\n,5\n2,1\n")
    assert output_of(card) == ["['yes', 'yes', 'yes', 'no']"]
    (tmp_path / ROWS).write_text("age,dose\n,\nNA,NA\n")
    assert output_of(card) == ["row 2 is left out: it is empty", "['yes']"]


@pytest.mark.parametrize(
    ("decimal", "cells", "numbers"),
    [
        (",", ["9.755", "61.68", "1,234.5"], [9.755, 61.68, 1234.5]),
        (",", ["9.755", "0.125"], [9.755, 0.125]),
        (",", ["9.755", "61,68", "1.000,5"], [9755, 61.68, 1000.5]),
        (",", ["9.755", "61"], [9755, 61]),
        (".", ["9,755", "61,68"], [9.755, 61.68]),
        (".", ["9,755", "1,23,456", "1.500"], [9755, 123456, 1.5]),
    ],
)
def test_the_program_takes_the_decimal_sign_from_the_new_rows_and_else_from_the_schema(
    decimal: str, cells: list[str], numbers: list[float], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert numbers_read(NumberColumn(name="radius", low=0, high=9), decimal, cells) == pytest.approx(numbers)


@pytest.mark.parametrize(
    ("decimal", "low", "high", "usual", "read"), [(",", 4, 12, "60", "9755"), (".", 4000, 12000, "900", "9.755")]
)
def test_the_program_warns_of_a_number_far_outside_its_range(
    decimal, low, high, usual, read, tmp_path, monkeypatch, capsys
) -> None:
    monkeypatch.chdir(tmp_path)
    numbers_read(NumberColumn(name="radius", low=low, high=high), decimal, [usual, "9.755", "0"])
    assert capsys.readouterr().out.splitlines() == [
        f"row 3: radius is read as {read}, far outside {low} to {high}; "
        f"check its unit, and write {decimal!r} as the decimal sign"
    ]


def test_the_program_takes_a_date_for_no_end_as_missing(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    column = DateColumn(name="radius", first="2024-01-01", gap=4)
    assert numbers_read(column, ".", ["2024-01-03", "9999-12-31"]) == [2, 4]


BOUNDED = NumberColumn(name="radius", low=0, high=9, gap=4, gap_codes=(9,), bounds=True)


@pytest.mark.parametrize(
    ("column", "cells", "numbers"),
    [
        (YesNoColumn(name="radius", gap=0.5), ["Yes", "1.0", "0.0", "nein", "#N/A", "yse"], [1, 1, 0, 0, 0.5, 0.5]),
        (CategoryColumn(name="radius", categories=("2", "3")), ["2", "2.0", "3", "#N/A", "23"], [1, 1, 0, 0, 0]),
        (NumberColumn(name="radius", low=0, high=9, gap=4), ["1", "#DIV/0!", "<2"], [1, 4, 4]),
        (BOUNDED, ["<0.5", "≥ 9", "9", "tbd"], [0.5, 9, 4, 4]),
        (DateColumn(name="radius", first="2024-01-01", gap=4), ["2024-01-03", "NaT", "soon"], [2, 4, 4]),
    ],
    ids=["yes-no", "category", "number", "bounds", "date"],
)
def test_the_program_reads_other_spellings_and_names_a_cell_that_it_cannot_read(
    column, cells, numbers, tmp_path, monkeypatch, capsys
) -> None:
    monkeypatch.chdir(tmp_path)
    assert numbers_read(column, ".", cells) == numbers
    (warning,) = capsys.readouterr().err.splitlines()
    assert warning.startswith(f"row {len(cells) + 1}: radius has")
    assert repr(cells[-1]) in warning


def test_the_program_names_a_missing_column(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(SystemExit, match=r"'age'.*\['radius', 'seen'\]"):
        numbers_read(NumberColumn(name="age", low=0, high=9), ".", ["1"])


def test_the_program_predicts_nothing_for_empty_rows_and_ignores_spaces_in_the_header(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    column = NumberColumn(name="radius", low=0, high=9, gap=4)
    assert numbers_in("id, radius \n-,-\na, 1\n  \nb,\n,\n", column, ".") == [4, 1, 4]
    assert re.findall(r"row (\d) is left out: it is empty", capsys.readouterr().out) == ["4", "6"]


def numbers_read(column: Column, decimal: str, cells: list[str]) -> list[float]:
    """Return the numbers that the program reads from these cells of the column ``radius``."""
    return numbers_in("radius;seen\n" + "".join(f"{cell};1.2.2024\n" for cell in cells), column, decimal)


def numbers_in(table: str, column: Column, decimal: str) -> list[float]:
    """Run the program for one column in the current folder, and return the numbers that it reads."""
    schema = TableSchema(columns=(column,), label=ClassLabel(name="ill", classes=CLASSES), decimal=decimal)
    spec = VectorSpec(architecture="Linear", values=1, classes=CLASSES, parameters_total=1, licence="MIT")
    manifest = load_manifest(DEFAULT_ARTIFACTS, verify=False).model_copy(update={"model": spec})
    Path(SCHEMA_NAME).write_text(schema.model_dump_json())
    Path(ROWS).write_text(table)
    (program,) = re.findall(r"(?s)```python\n(.*?)```", usage_section(manifest, pretrained=False, table=schema))
    exec(program, names := {})
    return names["examples"][:, 0].tolist()


def test_names_of_columns_cannot_end_the_code_block_of_the_example() -> None:
    column = NumberColumn(name="a\n````\n<script>", low=0, high=3)
    schema = TableSchema(columns=(column,), label=ClassLabel(name="ill", classes=CLASSES))
    spec = VectorSpec(architecture="Linear", values=1, classes=CLASSES, parameters_total=1, licence="MIT")
    manifest = load_manifest(DEFAULT_ARTIFACTS, verify=False).model_copy(update={"model": spec})
    card = usage_section(manifest, pretrained=False, onnx="inference.onnx", table=schema)
    assert '`````csv\n"a\n````\n<script>"\n1.5\n`````' in card
