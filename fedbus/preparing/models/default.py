"""Provide a model for a run that names only a prepared dataset."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ExportError, ManifestError
from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.label_scale import target_scale_of
from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest, load_manifest
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.artifacts.suggested_build import build_command, build_suggested, describe_suggested
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, load_dataset
from fedbus.data.wording import OTHER_DATA

MODEL_FOLDER = "model"
"""Folder of a suggested model, beside the datasets ``users`` and ``held_out``."""


def ensure_artifacts(
    data: Path,
    *,
    report: Callable[[str], None],
    stage: Callable[[str], None] = lambda _: None,
    is_temporary: bool = False,
) -> Path:
    """Return the artifacts to train on a dataset: the bundled ones if they fit it, or else those of a suggested model.

    The suggested model is built in a folder beside the dataset, unless that folder has artifacts that fit.

    Args:
        data: folder of the users' dataset.
        report: called with lines for the operator, about a suggested model.
        stage: called with a short text before each slow part of a build.
        is_temporary: whether the dataset and the model's folder will be deleted. Neither the advice nor the manifest
            then names their paths. So the same data give identical artifacts, and an experiment recognises the runs
            that it has already simulated.

    Raises:
        DatasetError: the dataset is missing or damaged.
        ExportError: torch is not installed, fedbus suggests no model for such data, or the folder has another model.
    """
    dataset = load_dataset(data, verify=False).manifest
    if fits(load_manifest(DEFAULT_ARTIFACTS, verify=False), dataset):
        return DEFAULT_ARTIFACTS
    if not dataset.classes:
        hint = f"prepare a folder with a subfolder for each class, or pass the labels in Python: see {OTHER_DATA}"
        raise ExportError(f"{data} has no labels, and a model has at least two classes", hint=hint)
    # A dataset named "users" shares its parent folder with the held-out one, and the model joins them there.
    folder = data.parent / MODEL_FOLDER if data.name == USERS else data.parent / f"{data.resolve().name}-model"
    if is_temporary:
        built = build_suggested(data, folder, stage=stage, command=build_command(Path(USERS), Path(folder.name)))
        description, _advice = describe_suggested(built, data, folder)
        report(description)
        return folder
    if (folder / MANIFEST_NAME).exists():
        manifest = _earlier_manifest(folder)
        if fits(manifest, dataset):
            report(f"{data} does not fit the default model, so {folder} is trained: {manifest.name}")
            return folder
        # Only a model that fedbus suggested has this key. Any other is the operator's, and must not be overwritten.
        if SUGGESTED_KEY not in manifest.base:
            raise ExportError(
                f"{folder} has a model that does not fit {data}", hint="pass `sources.artifacts`, or remove that folder"
            )
    report(
        f"{data} does not fit the default model. Building a suggested one, the same as: {build_command(data, folder)}"
    )
    for line in describe_suggested(build_suggested(data, folder, stage=stage), data, folder):
        report(line)
    return folder


def fits(manifest: ArtifactManifest, dataset: DatasetManifest) -> bool:
    """Return whether a model takes the examples of a dataset, and predicts its labels.

    For a regression, model and dataset must have the same mean and standard deviation.
    """
    model = manifest.model
    target_scale = model.quantity if isinstance(model, VectorSpec) else None
    return (form_of(model), model.classes, target_scale) == (dataset.form, dataset.classes, target_scale_of(dataset))


def _earlier_manifest(folder: Path) -> ArtifactManifest:
    try:
        return load_manifest(folder, verify=False)
    except ManifestError as error:
        raise ExportError(error.message, hint="pass `sources.artifacts`, or remove that folder") from None
