"""A run's data on the bus, for models of images, of vectors and of text."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from typer.testing import CliRunner

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.bus.client import Bus
from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import DatasetError
from fedbus.data.tokens import BYTES
from fedbus.data.user_dataset import decode_examples
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.preparing.checks.run_data import read_run_data
from fedbus.requests.sources import RunSources
from fedbus.starting.stored_sources import store_sources
from tests.support.builders import config

VECTORS = {"values": 2, "classes": ["no", "yes"]}
TEXT = {"tokens": 8, "classes": list(BYTES)}


def model_of(kind: str, facts: dict[str, Any], folder: Path, **fields: object) -> Path:
    """Artifacts whose manifest says that they take such examples; nothing here opens the model."""
    shutil.copytree(DEFAULT_ARTIFACTS, folder)
    manifest = json.loads((folder / "manifest.json").read_text())
    model = {"architecture": "Small", "parameters_total": 1, "licence": "MIT", **facts}
    (folder / "manifest.json").write_text(json.dumps({**manifest, "kind": kind, "model": model, **fields}))
    return folder


def prepare(*arguments: object) -> str:
    result = CliRunner().invoke(app, ["data", "prepare", *map(str, arguments)])
    return str(result.exception) if result.exit_code else ""


def settings(kind: str, users: int, examples: int) -> RunConfig:
    return config(users=users).model_copy(update={"kind": kind, "images_per_user": examples})


@pytest.fixture
def people(tmp_path: Path) -> Path:
    rows = "".join(f"{20 + at * 7 % 41},{at % 5},{('no', 'yes')[at % 2]}\n" for at in range(50))
    (tmp_path / "people.csv").write_text(f"age,size,label\n{rows}")
    return tmp_path / "people.csv"


async def test_users_of_unequal_numbers_of_vectors_find_theirs_on_the_bus(bus: Bus, people: Path) -> None:
    artifacts, out = model_of("vectors", VECTORS, people.parent / "model"), people.parent / "out"
    assert not prepare(people, "-o", out, "--held-out", 0.2, "--artifacts", artifacts)
    sources = RunSources(artifacts, out / "users", out / "held_out", "iid+linear")
    stored = await store_sources(bus, settings("vectors", 4, 10), sources)
    dataset = RunDataset.model_validate_json(await bus.objects.get(stored.dataset))
    assert dataset.truth is not None
    truth = json.loads(await bus.objects.get(dataset.truth))
    users = load_dataset(out / "users")
    known = {tuple(row): int(label) for row, label in zip(users.examples.tolist(), users.labels, strict=True)}
    sizes = []
    for one in dataset.users:
        vectors, labels = decode_examples(await bus.objects.get(one.shard), "vectors")
        assert labels is None
        assert [known[tuple(row)] for row in vectors.tolist()] == truth[one.user]
        sizes.append(len(vectors))
    assert sizes == [4, 8, 12, 16]
    held_out, labels = decode_examples(await bus.objects.get(dataset.held_out), "vectors")
    assert (held_out.shape, labels is not None and len(labels)) == ((10, 2), 10)


async def test_text_lies_on_the_bus_as_windows_of_tokens(bus: Bus, tmp_path: Path) -> None:
    (tmp_path / "play.txt").write_text("ROMEO\nAy me!\nJULIET\nWherefore art thou Romeo?\n" * 5)
    artifacts, out = model_of("text", TEXT, tmp_path / "model"), tmp_path / "out"
    speakers = ("--user-pattern", "[A-Z]+", "--held-out", 0.2, "--artifacts", artifacts)
    assert not prepare(tmp_path / "play.txt", "-o", out, *speakers)
    sources = RunSources(artifacts, out / "users", out / "held_out", "by-user")
    stored = await store_sources(bus, settings("text", 2, 1_000), sources)
    dataset = RunDataset.model_validate_json(await bus.objects.get(stored.dataset))
    windows, _ = decode_examples(await bus.objects.get(dataset.users[1].shard), "tokens")
    assert bytes(windows[0].astype(np.uint8)) == b"Ay me!\nA"
    assert len(dataset.users) == 2


def test_data_that_the_model_does_not_take_is_refused(people: Path, tmp_path: Path) -> None:
    vectors, text = model_of("vectors", VECTORS, tmp_path / "v"), model_of("text", TEXT, tmp_path / "t")
    assert "has vectors of 1 values, but the model takes vectors of 2 values" in prepare(
        people, "-o", tmp_path / "no", "--column", "age", "--artifacts", vectors
    )
    assert not (tmp_path / "no").exists()
    assert not prepare(people, "-o", tmp_path / "out", "--held-out", 0.2)
    sources = RunSources(text, tmp_path / "out" / "users", tmp_path / "out" / "held_out")
    with pytest.raises(DataMismatchError, match="vectors of 2 values, but the model takes windows of 8 tokens"):
        read_run_data(settings("text", 2, 2), sources)
    with pytest.raises(DataMismatchError, match="images of 28x28x1, but the model takes vectors of 2 values"):
        read_run_data(settings("vectors", 2, 2), RunSources(vectors))
    people.write_text(people.read_text().replace("yes", "maybe"))
    assert not prepare(people, "-o", tmp_path / "other", "--held-out", 0.2)
    sources = RunSources(vectors, tmp_path / "other" / "users", tmp_path / "other" / "held_out")
    with pytest.raises(DataMismatchError, match="only the data has maybe; only the model has yes"):
        read_run_data(settings("vectors", 2, 2), sources)


def test_what_to_evaluate_on_is_found_beside_the_users_data(people: Path, tmp_path: Path) -> None:
    artifacts = model_of("vectors", VECTORS, tmp_path / "model")
    assert not prepare(people, "-o", tmp_path / "both", "--held-out", 0.2)
    read = read_run_data(settings("vectors", 2, 2), RunSources(artifacts, tmp_path / "both" / "users"))
    assert len(read.held_out) == 10
    with pytest.raises(DatasetError) as refused:
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, tmp_path / "both"))
    assert str(tmp_path / "both" / "users") in refused.value.hint
    # Suggested models are stored beside the data, and also have a manifest.
    shutil.copytree(artifacts, tmp_path / "both" / "model")
    with pytest.raises(DatasetError) as refused:
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, tmp_path / "both"))
    assert refused.value.hint.endswith(str(tmp_path / "both" / "users"))
    with pytest.raises(DataMismatchError, match="evaluated on what it is trained on"):
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, tmp_path / "both" / "held_out"))
    assert not prepare(people, "-o", tmp_path / "alone")
    with pytest.raises(DataMismatchError, match="no test set found next to"):
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, tmp_path / "alone"))


def test_held_out_rows_that_were_standardised_by_themselves_are_refused(people: Path, tmp_path: Path) -> None:
    artifacts = model_of("vectors", VECTORS, tmp_path / "model")
    assert not prepare(people, "-o", tmp_path / "both", "--held-out", 0.2, "--standardise")
    assert not prepare(people, "-o", tmp_path / "plain")
    users, held_out = tmp_path / "both" / "users", tmp_path / "both" / "held_out"
    assert read_run_data(settings("vectors", 2, 2), RunSources(artifacts, users, held_out)).held_out
    with pytest.raises(DataMismatchError, match="plain was standardised differently"):
        read_run_data(settings("vectors", 2, 2), RunSources(artifacts, users, tmp_path / "plain"))


def test_a_run_takes_as_many_classes_as_data_may_have() -> None:
    classes = RunDataset.model_json_schema()["properties"]["classes"]
    assert classes["maxItems"] == MAX_CLASSES
