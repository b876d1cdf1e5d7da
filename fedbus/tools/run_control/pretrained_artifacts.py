"""Cache the training artifacts of pretrained models, for ``--model NAME``.

Building them needs torch and is slow, so each model is built once, into the cache folder of the operating system's
account. Each choice of classes has a folder of its own. For photos, it shares the large files with the first build.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from pydantic import JsonValue

from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.building.folder import ARTIFACTS, staging, write_manifest
from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY
from fedbus.artifacts.errors import ManifestError
from fedbus.artifacts.manifest import (
    FROM_NAMES_KEY,
    MANIFEST_NAME,
    POOLING_KEY,
    STEP,
    STEP_HALF,
    ArtifactManifest,
    load_manifest,
)
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.model_input import RESIZING_KEY, classes_in, describe_resizing, input_of, pixels_warning
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, BuildOptions
from fedbus.bus.process.files import link_or_copy
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.class_names import make_unique
from fedbus.data.errors import ClassNamesError, PreparationError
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
_KEY_LENGTH = 12
_BACKBONE_KEY = "backbone"
"""Key of `ArtifactManifest.base` with a digest that all builds of one image model share."""
_OWN_CLASSES_KEY = "own_classes"
"""Key of `ArtifactManifest.base` with a digest of the classes for which the model keeps its pretrained head."""
_CHANGED_TYPES = ("dinov2", "siglip")
"""Types of models whose frozen layers were other ones in builds without `_BACKBONE_KEY`."""


class _Request(NamedTuple):
    """The arguments of `build_pretrained` that a build depends on."""

    model: str
    classes: Sequence[str] | None
    descriptions: Mapping[str, str]
    takes_texts: bool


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
    if isinstance(classes, DescribedClasses):
        request = _Request(model, classes.names, classes.descriptions, takes_texts)
    else:
        request = _Request(model, classes, {}, takes_texts)
    folder = cache_folder() / "models" / _name(request)
    if not _is_built(folder) and not _derive(request, folder):
        # The head of a text encoder starts from its class names, for which it needs the encoder.
        how_often = "once for these classes" if classes and takes_texts else "once on this machine"
        report(f"building {model} for the training, {how_often}: {folder}")
        with staging(folder) as staged:
            manifest = _build(request, staged, report, stage)
            write_manifest(staged, manifest)
        if warning := pixels_warning(manifest):
            report(warning)
    _record_descriptions(folder, request.descriptions)
    return _for_whole_photos(folder) if whole_photos else folder


def has_backbone(model: str) -> bool:
    """Return whether this account has built the frozen layers of an image model, for any classes."""
    return bool(_earlier_builds(model))


def all_pretrained() -> list[Path]:
    """Return the folders with all artifacts that this account has built in this way."""
    return sorted(path.parent for path in (cache_folder() / "models").glob(f"*/{MANIFEST_NAME}"))


def _build(
    request: _Request, folder: Path, report: Callable[[str], None], stage: Callable[[str], None]
) -> ArtifactManifest:
    """Build the files with torch, and return the manifest that they should get."""
    try:
        from fedbus.artifacts.building.build import Buildable, build_artifacts
        from fedbus.artifacts.building.other_head import has_replaceable_head, write_other_head
        from fedbus.artifacts.sources.hub import fetch_json
        from fedbus.artifacts.sources.image_classifier import load_base
        from fedbus.artifacts.sources.mobilenet import load_mobilenet
        from fedbus.artifacts.sources.saved_models import prepare_model_folder
        from fedbus.artifacts.sources.text_models import is_text_classifier, load_text_classifier
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    model, classes, descriptions, takes_texts = request
    stage(f"loading {model}")
    rate = LEARNING_RATE if classes is None else BuildOptions.learning_rate
    # The engines need only standard ONNX operators. ``STEP_HALF`` is the variant for GPUs that compute in float16.
    options = BuildOptions(TRAINED_PART, backbone_dtype=FROZEN_DTYPE, engines=(STEP, STEP_HALF), learning_rate=rate)
    command = f"fedbus artifacts build --model {model} --train {TRAINED_PART} --backbone-dtype {FROZEN_DTYPE}"
    base: Buildable
    own_classes: Sequence[str] = ()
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
            # Names that fedbus refuses cannot be those of a later request.
            with suppress(ClassNamesError, PreparationError):
                own_classes = classes_in(fetch_json(source, "config.json"), Path(source))
    manifest = build_artifacts(base, options, folder, command=command, stage=stage)
    if not isinstance(manifest.model, ImageSpec):
        return manifest
    if classes and manifest.has_new_head and has_replaceable_head(manifest, folder):
        # The random weights of a head should not depend on whether its classes were the first ones.
        manifest = write_other_head(manifest, folder, classes, folder)
    return _with_facts(manifest, {_BACKBONE_KEY: _digest(model), _OWN_CLASSES_KEY: _classes_digest(own_classes)})


def _derive(request: _Request, folder: Path) -> bool:
    """Write the artifacts from an earlier build of the model for other classes. Return False if none can serve."""
    model, classes, *_ = request
    earlier = _earlier_builds(model)
    if not classes or not earlier:
        return False
    # Imported here, because onnx loads slowly.
    from fedbus.artifacts.building.other_head import HEAD_ROLES, has_replaceable_head, write_other_head

    source, manifest = next(iter(earlier.items()))
    if manifest.base[_OWN_CLASSES_KEY] == _classes_digest(classes) or not has_replaceable_head(manifest, source):
        return False
    with staging(folder) as staged:
        _share_files(manifest, source, staged, manifest.files.keys() - set(HEAD_ROLES))
        manifest = write_other_head(manifest, source, classes, staged)
        optimizer = manifest.optimizer.model_copy(update={"learning_rate": BuildOptions.learning_rate})
        facts = {key: value for key, value in manifest.base.items() if key != DESCRIPTIONS_KEY}
        write_manifest(staged, manifest.model_copy(update={"optimizer": optimizer, "base": facts}))
    return True


def _earlier_builds(model: str) -> dict[Path, ArtifactManifest]:
    """Return the complete builds of an image model that resize photos as its image processor does."""
    builds = {}
    for folder in sorted((cache_folder() / "models").glob(f"{_readable(model)}-{'?' * _KEY_LENGTH}")):
        with suppress(ManifestError, OSError):
            manifest = load_manifest(folder, verify=False)
            is_complete = all((folder / file.path).stat().st_size == file.size for file in manifest.files.values())
            if is_complete and manifest.base.get(_BACKBONE_KEY) == _digest(model):
                builds[folder] = manifest
    return builds


def _for_whole_photos(source: Path) -> Path:
    """Return a folder with the same artifacts, which resize photos as a whole."""
    manifest = load_manifest(source, verify=False)
    if not isinstance(manifest.model, ImageSpec) or input_of(manifest).resizing == Resizing():
        return source
    folder = source.with_name(f"{source.name}-whole")
    whole = _with_facts(manifest, {RESIZING_KEY: describe_resizing(Resizing())})
    if not (folder / MANIFEST_NAME).exists() or load_manifest(folder, verify=False) != whole:
        with staging(folder) as staged:
            _share_files(manifest, source, staged, manifest.files)
            write_manifest(staged, whole)
    return folder


def _share_files(manifest: ArtifactManifest, source: Path, target: Path, roles: Collection[str]) -> None:
    for role in roles:
        name = manifest.files[role].path
        link_or_copy(source / name, target / name)


def _with_facts(manifest: ArtifactManifest, facts: Mapping[str, JsonValue]) -> ArtifactManifest:
    return manifest.model_copy(update={"base": {**manifest.base, **facts}})


def _record_descriptions(folder: Path, descriptions: Mapping[str, str]) -> None:
    """Add the descriptions to the manifest, where labellers find them. The build does so only for text encoders."""
    manifest = load_manifest(folder, verify=False)
    if descriptions and DESCRIPTIONS_KEY not in manifest.base:
        described = _with_facts(manifest, {DESCRIPTIONS_KEY: dict(descriptions)})
        ARTIFACTS.write(folder / MANIFEST_NAME, described.model_dump_json(indent=1).encode())


def _is_built(folder: Path) -> bool:
    """Return whether a folder has artifacts that can be reused.

    Earlier versions gave each text encoder a random head, and not one that starts from the class names. Their manifests
    lack ``FROM_NAMES_KEY``, and such artifacts are built again. So are those of the `_CHANGED_TYPES`.
    """
    if not (folder / MANIFEST_NAME).exists():
        return False
    about = load_manifest(folder, verify=False).base
    config = about.get("config")
    if isinstance(config, dict) and config.get("model_type") in _CHANGED_TYPES:
        return _BACKBONE_KEY in about
    is_text_encoder = POOLING_KEY in about
    return not is_text_encoder or FROM_NAMES_KEY in about


def _name(request: _Request) -> str:
    """Return a readable folder name, which differs for other models, classes and changed local files."""
    return f"{_readable(request.model)}-{_digest(request.model, request.classes, request.descriptions)}"


def _readable(model: str) -> str:
    return re.sub(r"[^A-Za-z0-9.-]+", "-", model).strip("-.")[-60:]


def _digest(model: str, classes: Sequence[str] | None = None, descriptions: Mapping[str, str] | None = None) -> str:
    path = Path(model)
    files = [path.resolve(), *sorted(path.iterdir())] if path.is_dir() else []
    changed = [(str(file), file.stat().st_mtime_ns) for file in files]
    return _key_of((_BUILD, model, classes and list(classes), changed, *(descriptions or {}).items()))


def _classes_digest(classes: Sequence[str]) -> str:
    """Return the same digest for these classes in any order."""
    return _key_of(sorted(make_unique(classes)))


def _key_of(identity: object) -> str:
    return hashlib.sha256(repr(identity).encode()).hexdigest()[:_KEY_LENGTH]
