"""Take the defaults of a run's training from the manifest of its model."""

from __future__ import annotations

from fedbus.agents.core.learning.augment import augmentation_for
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import AugmentationSpec, Select, noun_for_examples
from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec


def defaults_of_model(manifest: ArtifactManifest, chosen: Draft) -> Draft:
    """Return the model's values for the settings that are not among the chosen ones."""
    defaults = []
    if fields.TASK_TYPE not in chosen:
        defaults.append(fields.TASK_TYPE.to(manifest.kind))
    if fields.LEARNING_RATE not in chosen:
        defaults.append(fields.LEARNING_RATE.to(manifest.optimizer.learning_rate))
    if fields.AUGMENTATION not in chosen:
        defaults.append(fields.AUGMENTATION.to(_augmentation(manifest)))
    # Only misclassified images get augmented copies. So choosing a number of copies means training on those images,
    # and the model's defaults for the selection and the epochs do not apply.
    if fields.AUGMENTED_COPIES not in chosen:
        train_on = chosen.get(fields.TRAIN_ON)
        if fields.TRAIN_ON not in chosen and (train_on := _default_selection(manifest, chosen)):
            defaults.append(fields.TRAIN_ON.to(train_on))
        # "mismatched" is the stored value for training only on misclassified examples.
        if fields.EPOCHS not in chosen and train_on != "mismatched" and manifest.epochs > 1:
            defaults.append(fields.EPOCHS.to(manifest.epochs))
    return Draft().changed(*defaults)


def _default_selection(manifest: ArtifactManifest, chosen: Draft) -> Select | None:
    """Return the examples to train on, or None to leave that to the task type."""
    # A user's misclassified images are too few for a personal model, which then loses to the shared one.
    ditto = chosen.get(fields.DITTO)
    has_personal_models = chosen.is_on(fields.PERSONAL) or bool(ditto)
    if has_personal_models and isinstance(manifest.model, ImageSpec):
        return "all"
    return manifest.train_on


def _augmentation(manifest: ArtifactManifest) -> AugmentationSpec:
    augmentation = augmentation_for(manifest.model)
    if "prefix" in manifest.files:
        # The prefix is the model's frozen layers. ``per_image`` gives an image the same augmented copies in every
        # round, so that clients can cache the outputs of these layers.
        return augmentation.model_copy(update={"per_image": True})
    return augmentation


def describe_defaults(manifest: ArtifactManifest, defaults: Draft) -> str:
    """Return a sentence about the examples and epochs in the result of ``defaults_of_model``, or an empty text."""
    phrases_by_key = {}
    if fields.TRAIN_ON in defaults:
        phrases_by_key[fields.TRAIN_ON.key] = f"on all {noun_for_examples(manifest.kind)}"
    if fields.EPOCHS in defaults:
        phrases_by_key[fields.EPOCHS.key] = f"for {manifest.epochs} epochs"
    # The sentence explains why clients train on all examples, so it does not fit a model that selects only some.
    if not phrases_by_key or defaults.get(fields.TRAIN_ON) == "mismatched":
        return ""
    if manifest.has_new_head:
        reason = "the model has a new head"
    elif SUGGESTED_KEY in manifest.base:
        # This key marks a model that fedbus has chosen and built for the data, without any pretraining.
        reason = "the model has random weights"
    elif fields.TRAIN_ON in defaults and manifest.train_on != "all":
        reason = "each user has a personal model"
    else:
        reason = "the model may not know these classes yet"
    training = " ".join(phrases_by_key.values())
    keys = ", ".join(f"`{key}`" for key in phrases_by_key)
    return f"{reason}, so clients train {training} ({keys})"
