"""Choose the settings of a run that depend on its model."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedbus.agents.core.learning.augment import augmentation_for
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.agents.schemas.run_config import noun_for_examples
from fedbus.artifacts.manifest import MANIFEST_NAME, SUGGESTED, ArtifactManifest, load_manifest

SAMPLE_STRATEGY = "anchored"
"""Default strategy of commands for the bundled sample and model. Its users train only on misclassified images."""


def strategy_for(users: Path, artifacts: Path) -> str:
    """Return the strategy of commands that name none, for these folders with the users' data and the model."""
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return SAMPLE_STRATEGY
    # The dashboard shows its form while a suggested model is still being built.
    if (artifacts / MANIFEST_NAME).is_file():
        manifest = load_manifest(artifacts, verify=False)
        if not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable]):
            return Whitened.NAME
    return "fedavg"


def defaults_of(manifest: ArtifactManifest, training: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults of a model for the settings that ``training`` does not contain.

    Args:
        manifest: the manifest of the model's artifacts.
        training: the chosen settings, with the names of ``TrainingSpec``.
    """
    augmentation = augmentation_for(manifest.model)
    if "prefix" in manifest.files:
        # Run the frozen layers only once for each copy.
        augmentation = augmentation.model_copy(update={"per_image": True})
    defaults: dict[str, Any] = {
        "learning_rate": manifest.optimizer.learning_rate,
        "augmentation": augmentation.model_dump(),
    }
    # Only misclassified images get augmented copies, so their number implies that selection.
    if "augmentations" not in training:
        if manifest.train_on:
            defaults["select"] = manifest.train_on
        if (defaults | dict(training)).get("select") != "mismatched" and manifest.epochs > 1:
            defaults["epochs"] = manifest.epochs
    return {name: value for name, value in defaults.items() if name not in training}


def describe_defaults(manifest: ArtifactManifest, defaults: Mapping[str, Any]) -> str:
    """Return a sentence about the examples and epochs in the result of ``defaults_of``, or an empty text."""
    settings = {"select": f"on all {noun_for_examples(manifest.kind)}", "epochs": f"for {manifest.epochs} epochs"}
    options = {"select": "--train-on", "epochs": "--epochs"}
    if defaults.get("select") == "mismatched" or not (chosen := [name for name in settings if name in defaults]):
        return ""
    if manifest.has_new_head:
        reason = "the model has a new head"
    elif SUGGESTED in manifest.base:
        reason = "the model has random weights"
    else:
        reason = "the model may not know these classes yet"
    training = " ".join(settings[name] for name in chosen)
    return f"{reason}, so clients train {training} ({', '.join(options[name] for name in chosen)})"
