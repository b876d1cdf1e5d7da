"""Keep the pretrained model of ``fedbus lesson`` in a folder.

The size of the model's head depends on the number of things, so the folder has training artifacts for each number. It
contains only plain files, so a teacher can carry it to a computer without torch and without internet.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.agents.runtime.cache_checks import clear_damaged_artifacts, report_damage
from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.building.folder import remove_damaged_files
from fedbus.artifacts.errors import ArtifactIntegrityError, ExportError, ManifestError
from fedbus.artifacts.manifest import STEP, load_manifest
from fedbus.artifacts.missing_packages import missing_package_error
from fedbus.artifacts.options import FEW_PHOTOS_MODEL, BuildOptions
from fedbus.lesson.messages import FEWEST_THINGS, MOST_THINGS

if TYPE_CHECKING:
    from torch import Tensor

_BUILD = "MobileNetV3 for lessons 1"
"""Name of the model in its artifacts. Increase the number if ``prepare`` changes so that old folders are unusable."""
_COMMAND = "fedbus lesson --prepare"
_ELSEWHERE = f"run `{_COMMAND}` on a computer with internet, and copy the folder that it names"
_FOLDERS = {things: f"{things}-things" for things in range(FEWEST_THINGS, MOST_THINGS + 1)}


def default_folder() -> Path:
    """Return the folder of the model in this account's cache."""
    return cache_folder() / "lesson-model"


def prepare(folder: Path, *, report: Callable[[str], None]) -> None:
    """Download the model, and build those of its artifacts that the folder lacks or that are damaged.

    Args:
        folder: a new or empty folder, or one that this function has written to.
        report: called with a line before each slow part.

    Raises:
        FedbusError: the folder has other content or cannot be written, or torch or the hub is not available.
    """
    missing = [things for things in _FOLDERS if not _has_artifacts(folder, things)]
    if not missing:
        return
    if _is_foreign(folder):
        raise ExportError(
            f"{folder} contains something else than a lesson's model",
            hint=f"name the folder that `{_COMMAND}` wrote, or a new one",
        )
    report(f"loading {FEW_PHOTOS_MODEL} from the Hugging Face hub (10 MB)")
    lacks = f"{folder} has no complete model for a lesson"
    try:
        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.sources.mobilenet import FEATURE_LENGTH, load_mobilenet
    except ModuleNotFoundError as error:
        needed = missing_package_error(error)
        raise ExportError(f"{lacks}, and {needed.message}", hint=f"{needed.hint}; or {_ELSEWHERE}") from error
    # Build only the plain ONNX training step. Phones have no WebGPU over plain HTTP, so they need no files for that.
    options = BuildOptions("head", backbone_dtype="float16", engines=(STEP,))
    for things in missing:
        try:
            model = load_mobilenet([f"thing {number + 1}" for number in range(things)])
        except ExportError as error:
            cause = " ".join(str(error.__cause__ or error.message).split())
            raise ExportError(
                f"{lacks}, and {FEW_PHOTOS_MODEL} cannot be downloaded from the Hugging Face hub: {cause}",
                hint=f"connect to the internet; or {_ELSEWHERE}",
            ) from error
        report(f"building the model for {things} things")
        model = replace(model, name=_BUILD, loss=partial(head_loss, feature_length=FEATURE_LENGTH))
        if folder == default_folder() and clear_damaged_artifacts(folder / _FOLDERS[things]):
            report_damage(folder / _FOLDERS[things])
        # A copy on a stick can be cut off.
        remove_damaged_files(folder / _FOLDERS[things])
        build_artifacts(model, options, folder / _FOLDERS[things], command=_COMMAND)


def ensure_lesson_artifacts(folder: Path, things: int) -> Path:
    """Check the artifacts for this number of things, and return their folder. Unlike ``prepare``, build nothing.

    Raises:
        ManifestError: the folder lacks them, they are damaged, or they are not those of this version's lessons.
    """
    artifacts = folder / _FOLDERS[things]
    hint = f"copy the folder again, or {_ELSEWHERE}"
    try:
        manifest = load_manifest(artifacts)
    except (ManifestError, ArtifactIntegrityError, OSError) as error:
        why = error if isinstance(error, OSError) else error.message
        raise ManifestError(f"{folder} has no complete model for a lesson: {why}", hint=hint) from error
    if manifest.base.get("name") != _BUILD or len(manifest.model.classes) != things:
        raise ManifestError(f"{artifacts} has another model than this version's lessons need", hint=_ELSEWHERE)
    return artifacts


def _has_artifacts(folder: Path, things: int) -> bool:
    try:
        ensure_lesson_artifacts(folder, things)
    except ManifestError:
        return False
    return True


def _is_foreign(folder: Path) -> bool:
    """Return whether a path is a file, or a folder with visible content and none of a lesson's model."""
    if not folder.is_dir():
        return folder.exists()
    names = {path.name for path in folder.iterdir() if not path.name.startswith(".")}
    return bool(names) and names.isdisjoint(_FOLDERS.values())


def head_loss(logits: Tensor, targets: Tensor, *, feature_length: float) -> Tensor:
    """Return the cross-entropy at a high temperature, for logits and class probabilities [photos, things].

    Each thing counts the same, whatever its number of photos. ``feature_length`` is the L2 norm of the features that
    the head gets. The last factor makes the learning rate independent of that norm and of the temperature.

    At a high temperature, an update hardly depends on how wrong the model is. Otherwise, the honest phones would undo
    an attack in the next round, and the pupils could not see its effect.

    This loss is built into the cached model. After changing it, increase the number in ``_BUILD``.
    """
    things = logits.shape[1]
    # The weights grow with the temperature, which predictions do not apply. With this value, a phone shows a clear
    # winner for a clear photo.
    temperature = 16 * things
    log_probabilities = (logits / temperature).log_softmax(1)
    mean_by_thing = (targets * log_probabilities).sum(0) / targets.sum(0).clamp(min=1)
    return -mean_by_thing.mean() * (temperature / feature_length) ** 2
