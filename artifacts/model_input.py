"""Find out how to prepare data for a model: the size of its images, how to resize them, and its classes.

The model is a folder of training artifacts, whose manifest has these facts, or a folder of Hugging Face. There they are
spread over `config.json` and the settings of the image processor in `FILE_NAME`, which is `preprocessor_config.json`.
Models of the library timm have both in `config.json`, under "pretrained_cfg".
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, load_manifest
from fedbus.artifacts.manifest_migration import upgraded_base
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.class_names import check_name_lengths, make_unique
from fedbus.data.encodings import read_utf_8
from fedbus.data.errors import PreparationError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing, as_size
from fedbus.data.image_processors import EXAMPLE_FILE, FILE_NAME, image_steps

RESIZING_KEY = "resizing"
"""Key of the model's `Resizing` in `ArtifactManifest.base`.

For a Hugging Face model, `base` also has the content of its two files, under "config" and "processor".
"""
GREY_RANGE_KEY = "grey_range"
"""Key of the training's `GreyRange` in `ArtifactManifest.base`. Only ``as_trained`` adds it, for an export."""
SIZE_HINT = f"write the size into {FILE_NAME} in the model's folder, such as {EXAMPLE_FILE}"
_HINT = "name a folder of training artifacts, or one that save_pretrained wrote"
_RESIZING_ADAPTER = TypeAdapter(Resizing)


@dataclass(frozen=True)
class ModelInput:
    """The format in which an image model takes its images, and its class names."""

    image: ImageFormat
    resizing: Resizing
    classes: tuple[str, ...]
    grey_range: GreyRange | None = None


def read_model_input(directory: Path) -> ModelInput:
    """Return the input format of the image model in an artifact folder or in a Hugging Face model folder.

    Raises:
        PreparationError: the folder is neither, fedbus cannot prepare images like the model's image processor, or the
            images do not have 1 or 3 channels.
        ManifestError: the manifest is malformed or describes another type of model.
        ClassNamesError: a class name is too long.
    """
    if (directory / MANIFEST_NAME).is_file():
        return input_of(load_manifest(directory, verify=False))
    config = _read_object(directory / "config.json")
    processor_file = directory / FILE_NAME
    settings = _read_object(processor_file) if processor_file.is_file() else {}
    channels = _channels(config.get("num_channels", 3))
    steps, size = image_steps(settings, config, channels)
    if size is None:
        raise PreparationError(f"the image size of {directory} is unknown", hint=SIZE_HINT)
    return ModelInput(
        ImageFormat(size=as_size(*size), channels=channels), steps.resizing, classes_in(config, directory)
    )


def pixels_warning(manifest: ArtifactManifest) -> str:
    """Return a warning if the artifacts are from a Hugging Face model without an image processor, else ""."""
    config = manifest.base.get("config")
    model = manifest.model
    if not isinstance(model, ImageSpec) or not isinstance(config, dict):
        return ""
    if "processor" in manifest.base or "pretrained_cfg" in config:
        return ""
    return (
        f"the model has no {FILE_NAME}, so fedbus assumes mean {model.mean[0]:g} and deviation {model.std[0]:g}. "
        "If it was trained with others, copy that file from its base model into its folder, and build again"
    )


def input_of(manifest: ArtifactManifest) -> ModelInput:
    """Return the input format of the image model that artifacts were built from.

    Raises:
        ManifestError: the model is not an image model, or the manifest is malformed.
        PreparationError: the images do not have 1 or 3 channels.
    """
    image = ImageFormat(size=manifest.images.image_size, channels=_channels(manifest.images.channels))
    recorded = manifest.base.get(GREY_RANGE_KEY)
    grey_range = GreyRange.model_validate(recorded) if recorded else None
    return ModelInput(image, _resizing(manifest), manifest.model.classes, grey_range)


def as_trained(manifest: ArtifactManifest, resizing: Resizing | None, grey_range: GreyRange | None) -> ArtifactManifest:
    """Return the manifest with the ways in which a run's images were prepared, where these are known."""
    base = upgraded_base(manifest.base, manifest.model)
    if resizing:
        base[RESIZING_KEY] = describe_resizing(resizing)
    if grey_range:
        base[GREY_RANGE_KEY] = grey_range.model_dump(mode="json")
    return manifest.model_copy(update={"base": base})


def describe_resizing(resizing: Resizing) -> dict[str, Any]:
    """Return the value of `RESIZING_KEY` in a manifest. It always has `whole`, which `Resizing` omits if it is None."""
    described: dict[str, Any] = _RESIZING_ADAPTER.dump_python(resizing, mode="json")
    return {"whole": None, **described}


def _resizing(manifest: ArtifactManifest) -> Resizing:
    """Return how images are resized for the model of these artifacts. By default, the whole image gets its size."""
    try:
        return _RESIZING_ADAPTER.validate_python(upgraded_base(manifest.base, manifest.model).get(RESIZING_KEY, {}))
    except ValidationError as error:
        raise ManifestError(f"the manifest has an invalid {RESIZING_KEY}: {describe_error(error)}") from None


def classes_in(config: Mapping[str, Any], directory: Path) -> tuple[str, ...]:
    """Return the class names in a model's configuration, in the order of the logits."""
    names = config.get("label_names")
    if isinstance(names, list):
        # The library timm writes a list.
        return check_name_lengths(make_unique(map(str, names)))
    labels = config.get("id2label", {})
    if not isinstance(labels, dict):
        raise PreparationError(f"{directory}/config.json is not that of an image classifier", hint=_HINT)
    return check_name_lengths(make_unique(str(labels[key]) for key in sorted(labels, key=int)))


def _channels(count: object) -> Any:
    if count not in (1, 3):
        raise PreparationError(f"images with {count} channels are not supported; use a model with 1 or 3 channels")
    return count


def _read_object(path: Path) -> Mapping[str, Any]:
    try:
        content = json.loads(read_utf_8(path))
    except (OSError, ValueError, RecursionError) as error:
        raise PreparationError(f"cannot read {path}: {error}", hint=_HINT) from error
    if not isinstance(content, dict):
        raise PreparationError(f"{path} is not a JSON object", hint=_HINT)
    return content
