"""Cache the training artifacts of pretrained models, for ``--model NAME``.

Building them needs torch and is slow, so each combination of a model and classes is built once, into the cache folder
of the operating system's account.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY
from fedbus.artifacts.manifest import FROM_NAMES_KEY, MANIFEST_NAME, POOLING_KEY, STEP, STEP_HALF, load_manifest
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.model_input import pixels_warning
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, BuildOptions
from fedbus.bus.process.files import write_atomically
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.image_format import Resizing

DEFAULT_MODEL = "google/vit-base-patch16-224"
"""Image classifier that commands and the dashboard suggest. It knows the 1,000 classes of ImageNet."""
TRAINED_PART: Final = "head"
"""The trained part. All layers before it run only once for each photo."""
FROZEN_DTYPE: Final = "int8"
"""Format of the frozen layers, which makes them faster than float32, and their download a quarter as large."""
LEARNING_RATE = 0.05
"""Default for a model that keeps its own head. With higher rates, it forgets more of what it knows."""
_BUILD = 4
"""Version of the build, which is part of each folder's name. Increase it to make cached artifacts outdated."""


def build_pretrained(
    model: str,
    classes: Sequence[str] | DescribedClasses | None = None,
    *,
    report: Callable[[str], None] = lambda line: None,
    stage: Callable[[str], None] = lambda text: None,
    takes_texts: bool = False,
    whole_photos: bool = False,
) -> Path:
    """Return the folder with the artifacts of a model. Build them if this account has none yet.

    Args:
        model: name of a model on the Hugging Face hub, or a folder that ``save_pretrained`` wrote.
        classes: the classes of a new head. By default, the model keeps its own head.
        report: called with a line for the operator if the model has to be built.
        stage: called with a line of progress every few seconds.
        takes_texts: whether the model may be a text encoder.
        whole_photos: whether photos are resized as a whole, also if the model's image processor crops them.

    Raises:
        ExportError: torch is not installed, or the model cannot be loaded or exported.
    """
    descriptions: Mapping[str, str] = {}
    if isinstance(classes, DescribedClasses):
        descriptions = classes.descriptions
        classes = classes.names
    folder = cache_folder() / "models" / _name(model, classes, descriptions, whole_photos=whole_photos)
    if _is_built(folder):
        _record_descriptions(folder, descriptions)
        return folder
    how_often = "once for these classes" if classes else "once on this machine"
    report(f"building {model} for the training, {how_often}: {folder}")
    try:
        from fedbus.artifacts.building.build import Buildable, build_artifacts
        from fedbus.artifacts.sources.image_classifier import load_base
        from fedbus.artifacts.sources.mobilenet import load_mobilenet
        from fedbus.artifacts.sources.saved_models import prepare_model_folder
        from fedbus.artifacts.sources.text_models import is_text_classifier, load_text_classifier
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    stage(f"loading {model}")
    rate = LEARNING_RATE if classes is None else BuildOptions.learning_rate
    # The engines need only standard ONNX operators. ``STEP_HALF`` is the variant for GPUs that compute in float16.
    options = BuildOptions(TRAINED_PART, backbone_dtype=FROZEN_DTYPE, engines=(STEP, STEP_HALF), learning_rate=rate)
    command = f"fedbus artifacts build --model {model} --train {TRAINED_PART} --backbone-dtype {FROZEN_DTYPE}"
    base: Buildable
    if model == FEW_PHOTOS_MODEL:
        # This small MobileNet is published in the format of timm, so it has a loader of its own.
        base = load_mobilenet(classes, stage=stage)
    else:
        source = prepare_model_folder(model, cache_folder(), report=report)
        if takes_texts and is_text_classifier(source):
            remedy = "name the classes: `sources.classes=spam,fine`"
            base = load_text_classifier(source, classes=classes, descriptions=descriptions, remedy=remedy)
        else:
            base = load_base(source, classes=classes, stage=stage)
            if whole_photos:
                base = replace(base, resizing=Resizing())
    manifest = build_artifacts(base, options, folder, command=command, stage=stage)
    if warning := pixels_warning(manifest):
        report(warning)
    _record_descriptions(folder, descriptions)
    return folder


def _record_descriptions(folder: Path, descriptions: Mapping[str, str]) -> None:
    """Add the descriptions to the manifest, where labellers find them. The build does so only for text encoders."""
    manifest = load_manifest(folder, verify=False)
    if descriptions and DESCRIPTIONS_KEY not in manifest.base:
        described = manifest.model_copy(update={"base": {**manifest.base, DESCRIPTIONS_KEY: dict(descriptions)}})
        write_atomically(folder / MANIFEST_NAME, described.model_dump_json(indent=1).encode())


def all_pretrained() -> list[Path]:
    """Return the folders with all artifacts that this account has built in this way."""
    return sorted(path.parent for path in (cache_folder() / "models").glob(f"*/{MANIFEST_NAME}"))


def _is_built(folder: Path) -> bool:
    """Return whether a folder has artifacts that can be reused.

    Earlier versions gave each text encoder a random head, and not one that starts from the class names. Their manifests
    lack ``FROM_NAMES_KEY``, and such artifacts are built again.
    """
    if not (folder / MANIFEST_NAME).exists():
        return False
    about = load_manifest(folder, verify=False).base
    is_text_encoder = POOLING_KEY in about
    return not is_text_encoder or FROM_NAMES_KEY in about


def _name(model: str, classes: Sequence[str] | None, descriptions: Mapping[str, str], *, whole_photos: bool) -> str:
    """Return a readable folder name, which differs for other models, classes and changed local files."""
    path = Path(model)
    files = [path.resolve(), *sorted(path.iterdir())] if path.is_dir() else []
    changed = [(str(file), file.stat().st_mtime_ns) for file in files]
    identity: tuple[object, ...] = (_BUILD, model, classes and list(classes), changed, *descriptions.items())
    if whole_photos:
        identity = (*identity, "whole photos")
    key = hashlib.sha256(repr(identity).encode()).hexdigest()
    readable = re.sub(r"[^A-Za-z0-9.-]+", "-", model).strip("-.")
    return f"{readable[-60:]}-{key[:12]}"
