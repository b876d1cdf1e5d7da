"""Runs choose examples and epochs that suit their model, in all places that start runs."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.dashboard.forms.new_run import as_command, fields, read_form
from fedbus.requests.sources import RunSources
from tests.support.resolving import resolve_settings
from tests.support.run_options import config_of_options

OPTIONS: dict[str, Any] = {"users": 1, "examples": 1, "rounds": 1, "seed": 0, "quorum": 1.0}


def artifacts(folder: Path, mode: str, base: dict[str, Any]) -> Path:
    """Write the manifest of the bundled model with another mode and origin."""
    manifest = json.loads((DEFAULT_ARTIFACTS / "manifest.json").read_text())
    (folder / "manifest.json").write_text(json.dumps(manifest | {"mode": mode, "base": base}))
    return folder


def chosen(config: RunConfig) -> tuple[str, int]:
    return config.steps.select, config.training.epochs


@pytest.mark.parametrize(
    ("mode", "base", "expected", "reason"),
    [
        (
            "head",
            {"fresh_head": True},
            ("all", 3),
            "the model has a new head, so clients train on all images for 3 epo",
        ),
        ("last-1", {"fresh_head": True}, ("all", 1), "the model has a new head, so clients train on all images (`"),
        ("full", {"own": True}, ("all", 1), "the model may not know these classes yet, so"),
        ("full", {"own": True, "suggested": "…", "train_on": "all"}, ("all", 1), "the model has random weights, so"),
        ("head", {"source": "a classifier"}, ("mismatched", 1), ""),
    ],
)
def test_options_files_and_the_form_have_the_same_defaults(
    tmp_path: Path,
    mode: str,
    base: dict[str, Any],
    expected: tuple[str, int],
    reason: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    folder = artifacts(tmp_path, mode, base)
    assert chosen(config_of_options(artifacts=folder, **OPTIONS)) == expected
    printed = capsys.readouterr().out
    file = resolve_settings({"users": 1, "sources": {"artifacts": folder}}, Path())
    assert chosen(file.config) == expected
    assert file.note.startswith(reason)
    assert printed.strip() == file.note
    form = read_form({}, RunSources(artifacts=folder)).run
    assert form is not None
    assert chosen(form.config) == expected


@pytest.mark.parametrize(("method", "value", "text"), [("ditto", 1, "1"), ("personal", ["classifier"], "classifier")])
def test_personal_models_train_on_all_images(method: str, value: object, text: str) -> None:
    file = resolve_settings({"training": {method: value}}, Path())
    assert chosen(file.config) == ("all", 1)
    assert file.note.startswith("each user has a personal model")
    form = read_form({f"training.{method}": text}).run
    assert form is not None
    assert chosen(form.config) == ("all", 1)
    asked = resolve_settings({"training": {method: value, "train_on": "misclassified"}}, Path())
    assert chosen(asked.config) == ("mismatched", 1)


def test_chosen_settings_replace_those_that_suit_the_model(tmp_path: Path) -> None:
    folder = artifacts(tmp_path, "head", {"fresh_head": True})
    for settings, expected in (
        ({"epochs": 2}, ("all", 2)),
        ({"train_on": "misclassified"}, ("mismatched", 1)),
        ({"augmentations": 2}, ("mismatched", 1)),
    ):
        assert chosen(config_of_options(artifacts=folder, **OPTIONS, **settings)) == expected


def test_the_command_of_a_form_names_only_epochs_that_differ_from_the_default(tmp_path: Path) -> None:
    sources = RunSources(artifacts=artifacts(tmp_path, "head", {"fresh_head": True}))
    assert {field.name: field.value for field in fields(sources)}["training.epochs"] == "3"
    assert "--epochs" not in as_command("", {}, sources)
    assert as_command("", {"training.epochs": "1"}, sources).endswith("--epochs 1")
    # A suggested model may still be built.
    unfinished = replace(sources, artifacts=tmp_path / "model")
    assert {field.name: field.value for field in fields(unfinished)}["training.epochs"] == "1"
