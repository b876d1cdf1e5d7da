"""Keep the training artifacts of pretrained models in the cache folder of the operating system's account.

Each model is built once, also if several processes ask for it at the same time. Each choice of classes has a folder of
its own. For photos, it shares the large files with the first build.
"""

from __future__ import annotations

import hashlib
import re
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from pydantic import JsonValue

from fedbus.agents.runtime.cache_checks import clear_damaged_artifacts, intact_artifacts, report_damage
from fedbus.agents.runtime.machine import cache_folder
from fedbus.artifacts.building.folder import staging, write_manifest
from fedbus.artifacts.class_texts import DESCRIPTIONS_KEY
from fedbus.artifacts.errors import ExportError, ManifestError
from fedbus.artifacts.manifest import MANIFEST_NAME, ArtifactManifest, load_manifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.progress import Stage, repeating
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.process.file_locks import try_lock
from fedbus.bus.process.files import link_or_copy
from fedbus.data.class_names import make_unique

TRAINED_PART: Final = "head"
"""The trained part. All layers before it run only once for each photo."""
FROZEN_DTYPE: Final = "int8"
"""Format of the frozen layers, which makes them faster than float32, and their download a quarter as large."""
WHOLE_PHOTOS: Final = "-whole"
"""Ending of the folder with the same artifacts, which resize photos as a whole."""
_ANY_CLASSES = ("first", "second")
"""The classes of a build of which only the frozen layers are needed."""
_LOCK_POLL_S = 0.05
_BUILD = 5
"""Version of the build, which is part of each folder's name. Increase it to make cached artifacts outdated."""
_KEY_LENGTH = 12
_BACKBONE_KEY = "backbone"
"""Key of `ArtifactManifest.base` with a digest that all builds of one image model share."""
_OWN_CLASSES_KEY = "own_classes"
"""Key of `ArtifactManifest.base` with a digest of the classes for which the model keeps its pretrained head."""


class Request(NamedTuple):
    """What a build depends on."""

    model: str
    classes: Sequence[str] | None
    descriptions: Mapping[str, str]


class Built(NamedTuple):
    """The manifest of newly written files, and the classes for which their model keeps its pretrained head."""

    manifest: ArtifactManifest
    own_classes: Sequence[str] = ()


def cached_artifacts(request: Request, build: Callable[[Path], Built], stage: Stage) -> Path:
    """Return the folder with the requested artifacts. If no earlier build serves, ``build`` writes into a folder."""
    folder = folder_of(request)

    def write() -> None:
        if not _derive(request, folder):
            with staging(folder) as staged:
                write_manifest(staged, _finished(request, build(staged), staged))

    return ensure_built(folder, write, stage, model=request.model)


def ensure_built(
    folder: Path,
    write: Callable[[], object],
    stage: Stage,
    *,
    model: str,
    is_current: Callable[[ArtifactManifest], bool] = lambda manifest: True,
) -> Path:
    """Return a folder of the cache, which ``write`` fills first if its artifacts are missing, damaged or outdated."""

    def is_built() -> bool:
        manifest = intact_artifacts(folder)
        return manifest is not None and is_current(manifest)

    if is_built():
        return folder
    with _alone(model, stage):
        if is_built():
            return folder
        lacks_files = (folder / MANIFEST_NAME).exists() and intact_artifacts(folder) is None
        # Builds share their large files, so the damage may have been found in one for other classes.
        damaged = [other for other in dict.fromkeys([folder, *_folders_of(model)]) if clear_damaged_artifacts(other)]
        if damaged or lacks_files:
            report_damage(damaged[0] if damaged else folder)
        write()
        # The digests of the build are still in memory, so this check spares the next start its own.
        intact_artifacts(folder)
    return folder


def siglip_artifacts(model: str, stage: Stage = lambda text: None) -> Path:
    """Return a folder with the frozen layers of a SigLIP, and a head for any classes. This needs no torch.

    Raises:
        ExportError: the model cannot be loaded, or only torch can build it.
    """
    if earlier := earlier_build(model):
        return earlier[0]
    return cached_artifacts(Request(model, _ANY_CLASSES, {}), lambda folder: build_siglip(model, folder, stage), stage)


def build_siglip(model: str, folder: Path, stage: Stage) -> Built:
    """Write the files of a SigLIP. Raise NeedsTorchError before that for other models."""
    # Imported here, because onnx and the hub's client load slowly.
    from fedbus.artifacts.siglip.build import SiglipBuild
    from fedbus.artifacts.siglip.files import SiglipFiles

    build = SiglipBuild(SiglipFiles(model, stage))
    with repeating(stage) as progress:
        progress("building the model")
        return Built(build.write(folder, build_command(model)))


def build_command(model: str) -> str:
    """Return the command that builds such artifacts outside the cache."""
    return f"fedbus artifacts build --model {model} --train {TRAINED_PART} --backbone-dtype {FROZEN_DTYPE}"


@contextmanager
def _alone(model: str, stage: Stage) -> Iterator[None]:
    """Let one process or thread at a time build a model. The kernel releases the lock of a process that has ended."""
    file = cache_folder() / "locks" / f"{_readable(model)}.lock"
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        lock = file.open("w")
    except OSError as error:
        raise ExportError(f"cannot keep {model}: {error}", hint="set XDG_CACHE_HOME to a writable folder") from error
    with lock:
        if not try_lock(lock.fileno()):
            with repeating(stage) as progress:
                progress(f"waiting for another build of {model}")
                while not try_lock(lock.fileno()):
                    time.sleep(_LOCK_POLL_S)
        yield


def _finished(request: Request, built: Built, folder: Path) -> ArtifactManifest:
    """Return the manifest of a new build, with the facts by which requests for other classes find an image model."""
    # Imported here, because onnx loads slowly.
    from fedbus.artifacts.building.other_head import has_replaceable_head, write_other_head

    manifest, own_classes = built
    if not isinstance(manifest.model, ImageSpec):
        return manifest
    if request.classes and manifest.has_new_head and has_replaceable_head(manifest, folder):
        # The random weights of a head should not depend on whether its classes were the first ones.
        manifest = write_other_head(manifest, folder, request.classes, folder)
    facts = {_BACKBONE_KEY: _digest(request.model), _OWN_CLASSES_KEY: _classes_digest(own_classes)}
    return with_facts(manifest, facts)


def _derive(request: Request, folder: Path) -> bool:
    """Write the artifacts from an earlier build of the model for other classes. Return False if none can serve."""
    model, classes, _ = request
    earlier = earlier_build(model)
    if not classes or not earlier:
        return False
    # Imported here, because onnx loads slowly.
    from fedbus.artifacts.building.other_head import HEAD_ROLES, has_replaceable_head, write_other_head

    source, manifest = earlier
    if manifest.base[_OWN_CLASSES_KEY] == _classes_digest(classes) or not has_replaceable_head(manifest, source):
        return False
    with staging(folder) as staged:
        share_files(manifest, source, staged, manifest.files.keys() - set(HEAD_ROLES))
        manifest = write_other_head(manifest, source, classes, staged)
        optimizer = manifest.optimizer.model_copy(update={"learning_rate": BuildOptions.learning_rate})
        facts = {key: value for key, value in manifest.base.items() if key != DESCRIPTIONS_KEY}
        write_manifest(staged, manifest.model_copy(update={"optimizer": optimizer, "base": facts}))
    return True


def earlier_build(model: str) -> tuple[Path, ArtifactManifest] | None:
    """Return an intact build of an image model that resizes photos as its image processor does, if there is one."""
    for folder in _folders_of(model):
        if folder.name.endswith(WHOLE_PHOTOS):
            continue
        with suppress(ManifestError, LaterFormatError, OSError):
            manifest = load_manifest(folder, verify=False)
            if manifest.base.get(_BACKBONE_KEY) == _digest(model) and intact_artifacts(folder):
                return folder, manifest
    return None


def _folders_of(model: str) -> list[Path]:
    name = re.compile(rf"{re.escape(_readable(model))}-[0-9a-f]{{{_KEY_LENGTH}}}({WHOLE_PHOTOS})?")
    return sorted(folder for folder in (cache_folder() / "models").glob("*") if name.fullmatch(folder.name))


def share_files(manifest: ArtifactManifest, source: Path, target: Path, roles: Collection[str]) -> None:
    """Give another folder the files with these roles, if possible without a copy."""
    for role in roles:
        name = manifest.files[role].path
        link_or_copy(source / name, target / name)


def with_facts(manifest: ArtifactManifest, facts: Mapping[str, JsonValue]) -> ArtifactManifest:
    """Return the manifest with further entries in its field `base`."""
    return manifest.model_copy(update={"base": {**manifest.base, **facts}})


def folder_of(request: Request) -> Path:
    """Return a folder with a readable name, which differs for other models, classes and changed local files."""
    return cache_folder() / "models" / f"{_readable(request.model)}-{_digest(*request)}"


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
