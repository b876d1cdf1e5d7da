"""Export the base model of artifacts without a run, and type the commands that use it."""

from __future__ import annotations

import csv
from pathlib import Path

import numpy as np
from typer.testing import CliRunner, Result

from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.artifacts.weights import read_weights, whole_model_roles
from fedbus.cli.main import app
from fedbus.models.run_model import RunModel


def model_of(artifacts: Path) -> RunModel:
    """Return a model whose trained weights are the first ones with noise, so that a new head tells classes apart."""
    manifest = load_manifest(artifacts, verify=False)
    paths = artifact_paths(manifest, artifacts)
    files = {role: paths[role] for role in (*whole_model_roles(manifest), "prefix") if role in paths}
    trained = np.fromfile(paths["trainable"], "<f4")
    trained += 0.05 * np.random.default_rng(0).standard_normal(len(trained), np.float32)
    return RunModel("shop", 1, "0" * 64, manifest, files, read_weights(manifest, files, trained), trained.tobytes())


def typed(*words: object) -> Result:
    """Run a command, and raise its error."""
    return CliRunner().invoke(app, list(map(str, words)), catch_exceptions=False)


def predicted(model: Path, source: Path) -> list[dict[str, str]]:
    """Return the rows that `fedbus model predict` prints."""
    return list(csv.DictReader(typed("model", "predict", model, source).stdout.splitlines()))
