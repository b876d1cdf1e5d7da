"""Choose and open a native engine. Each module here declares one: ``ort_training.py`` is ``ort-training``.

To add an engine, add a module with an ``ENGINE``, which is an ``EngineMaker``. The module's name is that of the engine,
with ``_`` for ``-``. It should import its libraries only when it opens a model, so that listing the engines stays fast.
"""

from __future__ import annotations

import hashlib
import importlib
import pkgutil
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from itertools import takewhile
from pathlib import Path
from typing import Protocol, cast, runtime_checkable

from fedbus.agents.core.learning.features import FrozenLayers, RememberedFeatures
from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.runtime.feature_store import shared_features
from fedbus.artifacts.engines.runtimes import onnx_runtime
from fedbus.artifacts.manifest import ORT_TRAINING, ArtifactFile, ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.bus.errors import FedbusError


class EngineUnknownError(FedbusError):
    """No engine has this name (`--engine`, or `engine=` in the dashboard's address). The message lists all."""

    code = "engine_unknown"


class EngineMalformedError(FedbusError):
    """A file in `agents/runtime/engines/` cannot be imported or has no complete `ENGINE`.

    Correct it, or move it away.
    """

    code = "engine_malformed"


class EngineUnavailableError(FedbusError):
    """The requested engine, or every engine, cannot run on this machine or has no files in the artifacts; the message
    says why.

    Use another engine, or build artifacts for one that runs here.
    """

    code = "engine_unavailable"


class _Opener(Protocol):
    def __call__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine: ...


@runtime_checkable
class _HasRuntimes(Protocol):
    """An engine whose frozen layers can run in another library: see ``artifacts/engines/runtimes.py``."""

    def use_fastest_runtime(self, callers: int = 1) -> str | None: ...


@dataclass(frozen=True)
class EngineMaker:
    """Describes an engine and opens models with it.

    Attributes:
        label: the name under which a client reports the engine, at most 64 characters.
        opens: the manifest's name for the set of files that this engine opens. Several engines may use the same set.
        preference: a rank. By default, the engine with the highest rank is chosen from those that can be used.
        open: opens a model from the paths of its files, by their key in the manifest. Raises FedbusError if it cannot.
        rejection_reason: returns why the engine cannot run on this machine, or None if it can.
    """

    label: str
    opens: str
    preference: int
    open: _Opener
    rejection_reason: Callable[[], str | None] = lambda: None


_MAKER_ATTRIBUTES = ("label", "opens", "preference", "rejection_reason", "open")


@dataclass(frozen=True)
class EngineChoice:
    """The chosen engine, with the reason."""

    name: str
    maker: EngineMaker
    reason: str

    def files(self, manifest: ArtifactManifest) -> dict[str, ArtifactFile]:
        """Return the files that the engine opens, by their key in the manifest."""
        return manifest.files_of(self.maker.opens)


def engines() -> dict[str, EngineMaker]:
    """Return all engines by name, in the order of preference.

    Raises:
        EngineMalformedError: a module of this package does not define an engine. The message names its file.
    """
    names = [module.name for module in pkgutil.iter_modules(__path__)]
    makers = {name.replace("_", "-"): _import_maker(name) for name in names}
    return dict(sorted(makers.items(), key=lambda item: (-item[1].preference, item[0])))


def _import_maker(name: str) -> EngineMaker:
    hint = "define ENGINE as in ort_training.py, or move the file out of agents/runtime/engines"
    try:
        maker = getattr(importlib.import_module(f"{__name__}.{name}"), "ENGINE", None)
    except Exception as error:
        # An unfinished module can raise anything. The name of its file helps more than a traceback.
        raise EngineMalformedError(
            f"agents/runtime/engines/{name}.py cannot be imported: {type(error).__name__}: {error}", hint=hint
        ) from error
    missing = [attribute for attribute in _MAKER_ATTRIBUTES if not hasattr(maker, attribute)]
    if maker is None or missing:
        problem = "has no ENGINE" if maker is None else f"has an ENGINE without {', '.join(missing)}"
        raise EngineMalformedError(f"agents/runtime/engines/{name}.py {problem}", hint=hint)
    return cast(EngineMaker, maker)


def choose(
    wanted: str | None = None,
    offered: Collection[str] | None = None,
    known: Mapping[str, EngineMaker] | None = None,
) -> EngineChoice:
    """Choose an engine.

    Args:
        wanted: the name of the requested engine, or None for the preferred one that can be used.
        offered: the names of the sets of files in the artifacts (``ArtifactManifest.engines``), or None if they are not
            known yet.
        known: all engines, or None for those of this package.

    Raises:
        EngineMalformedError: a module of this package does not define an engine.
        EngineUnknownError: the requested engine does not exist.
        EngineUnavailableError: the requested engine, or every engine, cannot run here or lacks its files.
    """
    makers = engines() if known is None else known
    if wanted is not None and wanted not in makers:
        raise EngineUnknownError(f"there is no engine {wanted!r}, only {', '.join(makers)}")
    obstacles = {name: _why_unusable(maker, offered) for name, maker in makers.items() if wanted in (None, name)}
    for name, obstacle in obstacles.items():
        if obstacle is None:
            return EngineChoice(name, makers[name], "it was requested" if wanted else _why_chosen(obstacles, makers))
    raise EngineUnavailableError(
        "; ".join(f"{name} cannot be used: {obstacle}" for name, obstacle in obstacles.items()),
        hint=f"{'leave out --engine, or ' if wanted else ''}build the artifacts for an engine that runs here",
    )


def open_engine(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    *,
    choice: EngineChoice | None = None,
    threads: int = 1,
    with_runtime: bool = True,
    callers: int = 1,
) -> Engine:
    """Open the model of a manifest with the chosen engine, or with the preferred one.

    Args:
        files: the paths of the model's files, by their key in the manifest. Files of other engines are ignored.
        with_runtime: whether a faster library than the engine's own may compute the frozen layers.
        callers: the number of threads that will ask for features at the same time.

    Raises:
        FedbusError: no engine can open the model, or a file is damaged.
    """
    choice = choice or choose(offered=manifest.engines)
    engine = choice.maker.open(manifest, {role: files[role] for role in choice.files(manifest)}, threads=threads)
    if with_runtime and isinstance(engine, _HasRuntimes):
        engine.use_fastest_runtime(callers)
    return engine


def open_remembering(
    manifest: ArtifactManifest,
    files: Mapping[str, Path],
    *,
    choice: EngineChoice,
    threads: int = 1,
    callers: int = 1,
    wrap: Callable[[Engine], Engine] = lambda engine: engine,
) -> RememberedFeatures:
    """Open the model as ``open_engine`` does, and keep the results of its frozen layers on this machine.

    Args:
        callers: the number of threads that will ask for features at the same time.
        wrap: returns the engine to use in place of the opened one, such as one that measures its time.
    """
    engine = open_engine(manifest, files, choice=choice, threads=threads, with_runtime=False)
    runtime = None
    at_once = 1
    if isinstance(engine, _HasRuntimes):
        faster = engine.use_fastest_runtime(callers * threads)
        runtime = faster or onnx_runtime(manifest)
        # OpenVINO computes each example on one thread, so several examples run in parallel.
        at_once = threads if faster else 1
    return RememberedFeatures(wrap(engine), _frozen_layers(manifest, choice, runtime), at_once=at_once)


def features_digest(manifest: ArtifactManifest, choice: EngineChoice) -> bytes | None:
    """Return a digest of what the results of the frozen layers depend on, apart from the rounding of a runtime."""
    if _frozen_shape(manifest, choice) is None:
        return None
    return _layers_digest(manifest, choice, runtime=None) + _conversion_digest(manifest)


def _frozen_layers(manifest: ArtifactManifest, choice: EngineChoice, runtime: str | None) -> FrozenLayers | None:
    """Return the layers that the engine runs before the trained ones, or None if it has no separate file for them."""
    shape = _frozen_shape(manifest, choice)
    if shape is None:
        return None
    digest = _layers_digest(manifest, choice, runtime)
    return FrozenLayers(digest, shape, shared_features(), _conversion_digest(manifest), runtime)


def _frozen_shape(manifest: ArtifactManifest, choice: EngineChoice) -> tuple[int, ...] | None:
    # The manifest has the shape of the layers' output in ``prefix`` for the files of onnxruntime-training, and in
    # ``step`` for the graph of a training step.
    shape = manifest.prefix.shape if choice.maker.opens == ORT_TRAINING and manifest.prefix else None
    if shape is None and manifest.step is not None:
        shape = manifest.step.features
    return shape if any("prefix" in role for role in choice.files(manifest)) else None


def _layers_digest(manifest: ArtifactManifest, choice: EngineChoice, runtime: str | None) -> bytes:
    # The digest is the key of cached results, so it covers all that they depend on: the engine, its runtime, the
    # files of the layers, and a separate file of weights to which these may refer.
    parts = [choice.name, runtime] if runtime else [choice.name]
    for role, file in sorted(choice.files(manifest).items()):
        if "prefix" in role or role == "weights":
            parts.append(file.sha256)
    return hashlib.sha256(" ".join(parts).encode()).digest()


def _conversion_digest(manifest: ArtifactManifest) -> bytes:
    # The inputs of an image model do not depend on its head, so its results also serve other classes.
    of_head = {"classes", "parameters_total"} if isinstance(manifest.model, ImageSpec) else None
    return hashlib.sha256(f"{manifest.kind} {manifest.model.model_dump_json(exclude=of_head)}".encode()).digest()


def _why_unusable(maker: EngineMaker, offered: Collection[str] | None) -> str | None:
    if offered is not None and maker.opens not in offered:
        return f"the artifacts have files for {', '.join(offered) or 'no engine'} and not for {maker.opens}"
    return maker.rejection_reason()


def _why_chosen(obstacles: Mapping[str, str | None], makers: Mapping[str, EngineMaker]) -> str:
    """Explain the default choice by the obstacles of the preferred engines, which come first in ``obstacles``."""
    if len(makers) == 1:
        return "it is the only engine"
    skipped = takewhile(lambda item: item[1] is not None, obstacles.items())
    return "; ".join(f"{name} cannot be used: {why}" for name, why in skipped) or "it has the highest preference"
