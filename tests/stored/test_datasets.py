"""The first datasets, label files and schemas serve today's commands."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

from fedbus.agents.core.labels.sources import RecordedLabels
from fedbus.agents.labeller.label_file import read_label_file
from fedbus.bus.formats import LaterFormatError
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.sites.schema_files import editable_json, read_schema
from tests.stored.later_json import make_later
from tests.stored.unpacking import contents, unpack_sample


def run(command: str) -> None:
    assert CliRunner().invoke(app, command, catch_exceptions=False).exit_code == 0


@pytest.fixture(autouse=True)
def samples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    unpack_sample("dataset", "6a2ee15", tmp_path)
    unpack_sample("schema", "65950f01", tmp_path)
    monkeypatch.chdir(tmp_path)


def test_a_dataset_has_its_images_and_labels() -> None:
    dataset = load_dataset(Path("images"))
    assert (dataset.classes, dataset.labels.tolist()) == (("cat", "dog"), [0, 0, 0, 1, 1, 1])
    pixels = [np.add.outer(np.arange(28) * number, np.arange(28)) for number in range(6)]
    assert np.array_equal(dataset.images[..., 0], pixels)


def test_a_label_file_can_be_completed_and_applied() -> None:
    run("data labels review labels.json --set cat/2.png=cat")
    run("data labels apply labels.json images")
    assert load_dataset(Path("images")).labels.tolist() == [1, 0, 0, 1, 1, 0]
    assert json.loads(Path("labels.json").read_bytes())["version"] == 1


def test_a_label_file_that_may_have_a_persons_labels_is_kept_when_it_is_replaced() -> None:
    before = Path("labels.json").read_bytes()
    run("data labels match answers.json --classes classes.txt -o labels.json")
    assert before in contents(Path()).values()
    assert "dog/1.png" in read_label_file(Path("labels.json")).rejected


def test_a_schema_turns_a_table_into_the_same_numbers() -> None:
    run("data prepare patients.csv --like schema.json -o today")
    old, today = load_dataset(Path("like")), load_dataset(Path("today"))
    rows = {entry.id: index for index, entry in enumerate(today.manifest.entries)}
    same = [rows[entry.id] for entry in old.manifest.entries]
    assert np.array_equal(today.examples[same], old.examples)
    assert np.array_equal(today.labels[same], old.labels)
    at_sites, _ = read_schema(Path("schema.json"))
    assert (at_sites.classes, at_sites.scaling) == (old.classes, old.manifest.scaling)


@pytest.mark.parametrize("text", [str, lambda text: text.replace('"version": 1,', "")], ids=["written", "by hand"])
def test_a_schema_of_texts_is_read_with_and_without_its_number(text) -> None:
    schema = ExampleSchema(kind="texts", tokens=8, classes=("a", "b"))
    assert json.loads(editable_json(schema))["version"] == 1
    Path("texts.json").write_text(text(editable_json(schema).decode()))
    assert read_schema(Path("texts.json"))[1] == schema


@pytest.mark.parametrize(
    ("file", "command"),
    [
        ("images/manifest.json", "data labels apply labels.json images"),
        ("images/manifest.json", "data prepare photos -o images"),
        ("like/manifest.json", "data prepare patients.csv --label outcome -o like"),
        ("like/manifest.json", "data prepare patients.csv --label outcome --held-out 0.2 -o like"),
        ("labels.json", "data labels apply labels.json images"),
        ("labels.json", "data labels match answers.json --classes classes.txt -o labels.json"),
        ("schema.json", "data prepare patients.csv --like schema.json -o today"),
    ],
)
def test_a_later_format_is_neither_read_nor_replaced(file: str, command: str) -> None:
    make_later(Path(file))
    before = contents(Path())
    with pytest.raises(LaterFormatError, match=f"{file} has format 2"):
        run(command)
    assert contents(Path()) == before


def test_runs_refuse_later_label_files_and_schemas() -> None:
    make_later(Path("labels.json"))
    make_later(Path("schema.json"))
    with pytest.raises(LaterFormatError):
        RecordedLabels(Path("labels.json").read_bytes(), "labels.json")
    with pytest.raises(LaterFormatError):
        read_schema(Path("schema.json"))
