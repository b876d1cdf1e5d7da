"""Build the training artifacts of pretrained models, for ``--model NAME``. ``model_cache`` keeps them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.model_cache import (
    FROZEN_DTYPE,
    TRAINED_PART,
    WHOLE_PHOTOS,
    Built,
    Request,
    build_command,
    build_siglip,
    cached_artifacts,
    earlier_build,
    ensure_built,
    folder_of,
    share_files,
    with_facts,
)
from fedbus.artifacts.building.folder import ARTIFACTS, staging, write_manifest
from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY
from fedbus.artifacts.manifest import MANIFEST_NAME, STEP, STEP_HALF, load_manifest
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.model_input import RESIZING_KEY, classes_in, describe_resizing, input_of, pixels_warning
from fedbus.artifacts.model_specs import ImageSpec, TextClassifierSpec
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, TEXT_MODEL, BuildOptions
from fedbus.artifacts.progress import Stage
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.errors import ClassNamesError, PreparationError
from fedbus.data.image_format import Resizing

DEFAULT_MODEL = "google/vit-base-patch16-224"
"""Image classifier that commands and the dashboard suggest. It knows the 1,000 classes of ImageNet."""
LEARNING_RATE = 0.05
"""Default for a model that keeps its own head. With higher rates, it forgets more of what it knows."""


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
        ExportError: the model needs torch, which is not installed, or it cannot be loaded or exported.
    """
    if isinstance(classes, DescribedClasses):
        request = Request(model, classes.names, classes.descriptions)
    else:
        request = Request(model, classes, {})

    def build(staged: Path) -> Built:
        # The head of a text encoder starts from its class names, for which it needs the encoder.
        how_often = "once for these classes" if classes and takes_texts else "once on this machine"
        report(f"building {model} for the training, {how_often}: {folder_of(request)}")
        built = _without_torch(request, staged, stage) or _with_torch(request, takes_texts, staged, report, stage)
        if warning := pixels_warning(built.manifest):
            report(warning)
        return built

    folder = cached_artifacts(request, build, stage)
    _record_descriptions(folder, request.descriptions)
    return _for_whole_photos(model, folder, stage) if whole_photos else folder


def has_backbone(model: str) -> bool:
    """Return whether this account has built the frozen layers of an image model, for any classes."""
    return earlier_build(model) is not None


def all_pretrained() -> list[Path]:
    """Return the folders with all artifacts that this account has built in this way."""
    return sorted(path.parent for path in (cache_folder() / "models").glob(f"*/{MANIFEST_NAME}"))


def _without_torch(request: Request, folder: Path, stage: Stage) -> Built | None:
    """Build a pretrained SigLIP, or return None for another model."""
    # Imported here, because the hub's client loads slowly.
    from fedbus.artifacts.siglip.files import NeedsTorchError

    if not request.classes or request.model == FEW_PHOTOS_MODEL or Path(request.model).is_file():
        return None
    try:
        return build_siglip(request.model, folder, stage)
    except NeedsTorchError:
        return None


def _with_torch(
    request: Request, takes_texts: bool, folder: Path, report: Callable[[str], None], stage: Stage
) -> Built:
    try:
        from fedbus.artifacts.building.build import Buildable, build_artifacts
        from fedbus.artifacts.sources.hub import fetch_json
        from fedbus.artifacts.sources.image_classifier import load_base
        from fedbus.artifacts.sources.mobilenet import load_mobilenet
        from fedbus.artifacts.sources.saved_models import prepare_model_folder
        from fedbus.artifacts.sources.text_models import is_text_classifier, load_text_classifier
    except ModuleNotFoundError as error:
        raise missing_package_error(error) from error
    model, classes, descriptions = request
    stage(f"loading {model}")
    rate = LEARNING_RATE if classes is None else BuildOptions.learning_rate
    # The engines need only standard ONNX operators. ``STEP_HALF`` is the variant for GPUs that compute in float16.
    options = BuildOptions(TRAINED_PART, backbone_dtype=FROZEN_DTYPE, engines=(STEP, STEP_HALF), learning_rate=rate)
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
    return Built(build_artifacts(base, options, folder, command=build_command(model), stage=stage), own_classes)


def _for_whole_photos(model: str, source: Path, stage: Stage) -> Path:
    """Return a folder with the same artifacts, which resize photos as a whole."""
    manifest = load_manifest(source, verify=False)
    if not isinstance(manifest.model, ImageSpec) or input_of(manifest).resizing == Resizing():
        return source
    folder = source.with_name(f"{source.name}{WHOLE_PHOTOS}")
    whole = with_facts(manifest, {RESIZING_KEY: describe_resizing(Resizing())})

    def write() -> None:
        with staging(folder) as staged:
            share_files(manifest, source, staged, manifest.files)
            write_manifest(staged, whole)

    return ensure_built(folder, write, stage, model=model, is_current=lambda found: found == whole)


def _record_descriptions(folder: Path, descriptions: Mapping[str, str]) -> None:
    """Add the descriptions to the manifest, where labellers find them. The build does so only for text encoders."""
    manifest = load_manifest(folder, verify=False)
    if descriptions and DESCRIPTIONS_KEY not in manifest.base:
        described = with_facts(manifest, {DESCRIPTIONS_KEY: dict(descriptions)})
        ARTIFACTS.write(folder / MANIFEST_NAME, described.model_dump_json(indent=1).encode())


def check_input(model: str, folder: Path, *, has_texts: bool) -> None:
    """Raise WrongUsageError if the artifacts of a model are for photos and the data are texts, or the reverse."""
    takes_texts = isinstance(load_manifest(folder, verify=False).model, TextClassifierSpec)
    if has_texts and not takes_texts:
        hint = f"name a text encoder, such as `sources.model={TEXT_MODEL}`"
        raise WrongUsageError(f"{model} takes photos, and the data are texts", hint=hint)
    if takes_texts and not has_texts:
        hint = f"name a model for photos, such as `sources.model={FEW_PHOTOS_MODEL}`"
        raise WrongUsageError(f"{model} takes texts, and the data are not texts with labels", hint=hint)
