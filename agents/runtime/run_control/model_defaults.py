"""Choose the settings of a run that depend on its model."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedbus.agents.core.learning.augment import augmentation_for
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.strategies.anchored import Anchored
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.artifacts.manifest import SUGGESTED, ArtifactManifest, load_manifest


def demo_strategy(users: Path, artifacts: Path) -> str | None:
    """Return a strategy with which this model forgets less than with the default one, or None.

    Args:
        users: the folder with the users' data.
    """
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    fits = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if fits else None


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
