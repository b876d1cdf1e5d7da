"""Plan one run of an experiment: its settings, its data, and the digest by which its recording is found again.

The digest includes the source of the strategy, so that a run is simulated again after its strategy has changed.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import hashlib
import inspect
import json
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from importlib.util import resolve_name
from pathlib import Path
from types import ModuleType
from typing import Any, NamedTuple

import fedbus.agents.core.strategies as package
from fedbus.agents.core.rounds.protection_notices import Notice, protection_notices
from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.strategies.registry import AnyStrategy, create_strategy
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.run_control.data_defaults import check_model
from fedbus.agents.runtime.run_control.data_notices import data_notices
from fedbus.agents.runtime.run_control.run_file import RunFileError, config_names
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.agents.tools.simulation.devices_by_name import with_files
from fedbus.agents.tools.simulation.engine_choice import torch_device
from fedbus.agents.tools.starting.preparer import RunPreparer
from fedbus.agents.tools.starting.request import (
    RUN_FILE,
    RunRequest,
)
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.process.files import sha256_of
from fedbus.data.dataset import MANIFEST_NAME
from fedbus.data.wording import some_of

DEVICES = "devices"
"""A setting of experiments that a run file does not have, like those of ``Speed``: ``fedbus simulate --devices``."""
STARTS_AT = datetime(2026, 1, 1, tzinfo=UTC)
"""Virtual time at which runs with devices start. If it changed, other devices would be available."""

RESULTS = 3
"""Increase this number with a change to fedbus after which the same settings give other results, such as a corrected
attack or training step. Experiments then simulate all runs again. They notice changes of strategies by themselves."""
_INSTALLED = {"site-packages", "dist-packages"}
"""Folders of installed packages. Their modules count only for strategies of the same package."""
_NOT_OWN = {"fedbus", *sys.stdlib_module_names}
_IMPORTED: dict[str, tuple[object, str]] = {}
"""For each imported module of the user, the ``__spec__`` that it was loaded with, and the SHA-256 of its source."""


class Speed(NamedTuple):
    """The ``SimulationOptions`` that make a run faster. They change its rounding, so they are part of its digest."""

    together: bool = False
    engine: str | None = None
    device: str | None = None

    def given(self) -> dict[str, Any]:
        """Return the options that do not have their defaults."""
        return {name: value for name, value in self._asdict().items() if value}

    def checked(self, devices: str) -> Speed:
        """Return the same choice in one spelling. Raise FedbusError if it is invalid, also beside these devices."""
        if not isinstance(self.together, bool):
            raise RunFileError(f"together is true or false, not {self.together!r}")
        # A process that has opened a GPU cannot fork, so only the runs check that it exists.
        is_gpu = re.fullmatch(r"mps|cuda(:\d+)?", str(self.device))
        device = torch_device(self.engine, "cpu" if is_gpu else self.device, devices)
        return Speed(False, "torch", str(self.device or device)) if device else Speed(self.together)


@dataclass(frozen=True)
class PlannedRun:
    """A run to simulate.

    Attributes:
        label: names the settings that differ from those of other runs. It can be empty.
        devices: name or file of the users' devices, or an empty string.
        digest: SHA-256 of everything that decides the result. Runs with the same digest have the same result.
        is_central: whether to simulate the central baseline of this run instead (``central.py``).
    """

    label: str
    config: RunConfig
    sources: RunSources
    devices: str
    speed: Speed
    digest: str = ""
    is_central: bool = False

    @property
    def name(self) -> str:
        """The run's name in messages."""
        return ", ".join(filter(None, (self.label, f"seed {self.config.seed}")))


def plan_run(
    content: Mapping[str, Any], folder: Path, label: str = "", preparer: RunPreparer | None = None
) -> PlannedRun:
    """Return the run with these settings, after a check that they are valid.

    Args:
        content: settings as in a run file, ``devices``, and those of ``Speed``.
        folder: start of relative paths.

    Raises:
        RunFileError: a setting is unknown or invalid, or the data are not files.
        FedbusError: the artifacts or the data are missing, do not fit each other or the settings, or two settings
            contradict each other.
    """
    settings = dict(content)
    devices = settings.pop(DEVICES, "")
    if not isinstance(devices, str):
        raise RunFileError(f"{DEVICES} is a name or a file, not {devices!r}")
    devices = with_files(devices, lambda name: str(folder / name) if name and (folder / name).is_file() else name)
    speed = Speed(**{name: settings.pop(name) for name in Speed._fields if name in settings})
    file = (preparer or RunPreparer()).prepare(RunRequest(config_names(settings), RUN_FILE, folder))
    return checked_run(label, file.config, file.files, devices, speed)


def checked_run(label: str, config: RunConfig, sources: RunSources, devices: str, speed: Speed) -> PlannedRun:
    """Return the run with this config and these sources. Raise FedbusError if they do not fit each other."""
    check_settings(config)
    run = with_digest(PlannedRun(label, config, sources, devices, speed.checked(devices)))
    check_model(config, sources)
    return run


def with_seed(run: PlannedRun, seed: int) -> PlannedRun:
    """Return the same run with another valid seed."""
    return with_digest(replace(run, config=run.config.model_copy(update={"seed": seed})))


def notices_of(runs: Sequence[PlannedRun]) -> list[Notice]:
    """Return the notices that all runs or all protected runs share, and the other warnings with the runs' labels."""
    every = {run.label: run for run in runs}
    models = {run.sources.artifacts for run in runs}
    parameters = {folder: load_manifest(folder, verify=False).trainable_count for folder in models}
    of_protection = {
        label: notices
        for label, run in every.items()
        if (notices := protection_notices(run.config, parameters[run.sources.artifacts], is_simulated=True))
    }
    of_data = {label: data_notices(run.config, run.sources) for label, run in every.items()}
    return [*_merged(of_data), *_merged(of_protection)]


def _merged(by_label: Mapping[str, Sequence[Notice]]) -> list[Notice]:
    labels: dict[Notice, list[str]] = {}
    for label, notices in by_label.items():
        for notice in notices:
            labels.setdefault(notice, []).append(label)
    return [
        notice if len(own) == len(by_label) else notice._replace(text=f"{some_of(own, 3)}: {notice.text}")
        for notice, own in labels.items()
        if notice.is_warning or len(own) == len(by_label)
    ]


def same_evaluation(first: PlannedRun, second: PlannedRun) -> bool:
    """Return whether two runs are evaluated on the same dataset."""
    return _digest_of_manifest(first.sources.evaluated_on) == _digest_of_manifest(second.sources.evaluated_on)


def with_digest(run: PlannedRun) -> PlannedRun:
    """Return the run with the digest of its present settings."""
    config, sources, devices = run.config, run.sources, run.devices
    strategy = create_strategy(config.strategy, config.strategy_settings)
    parts: dict[str, object] = {
        "config": config.model_dump(mode="json"),
        "artifacts": _digest_of_manifest(sources.artifacts),
        "data": _digest_of_manifest(sources.users),
        "held_out": _digest_of_manifest(sources.evaluated_on),
        "partition": sources.partition,
        "devices": with_files(devices, lambda name: sha256_of(Path(name)) if name and Path(name).is_file() else name),
        "strategy": _code_of(type(strategy)),
        # The defaults are part of the result, and the configuration has only the settings that were given.
        "strategy_settings": strategy.model_dump(),
    }
    if RESULTS:
        parts["results"] = RESULTS
    if labels := _labels_of(config):
        parts["labels"] = labels
    parts |= run.speed.given()
    if run.is_central:
        parts[CENTRAL] = True
    # A user's own strategy can have defaults that JSON lacks.
    return replace(run, digest=_sha256(json.dumps(parts, sort_keys=True, default=str)))


def _labels_of(config: RunConfig) -> object:
    """Return what decides the labels, besides the data and the run's settings: a file or parameters on this machine."""
    match config.labelling.provider:
        case "recorded" if (file := LabellerSettings().labels_file) and file.is_file():
            return _digest_of_file(file)
        case "openai":
            return LabellerSettings().request
        case "model":
            folder = Path(config.labelling.model)
            files = {path.name: _digest_of_file(path) for path in sorted(folder.glob("*")) if path.is_file()}
            return {"files": files, "min_probability": LabellerSettings().min_probability}
    return None


def _digest_of_manifest(folder: Path) -> str:
    """Return the digest of a dataset or of artifacts. Their manifests have the digests of all other files."""
    path = folder / MANIFEST_NAME
    if not path.is_file():
        raise RunFileError(
            f"{folder} has no {MANIFEST_NAME}" if folder.exists() else f"{folder} does not exist",
            hint="fedbus data prepare writes datasets, and fedbus artifacts build writes models",
        )
    return _digest_of_file(path)


def _digest_of_file(path: Path) -> str:
    """Return the SHA-256 of a file. It is computed again only if the file's time or size has changed."""
    changed = path.stat()
    return _cached_digest(path, changed.st_mtime_ns, changed.st_size)


@functools.lru_cache(maxsize=256)
def _cached_digest(path: Path, changed_ns: int, size: int) -> str:
    return sha256_of(path)


def _code_of(strategy: type[AnyStrategy]) -> dict[str, str]:
    """Return the SHA-256 of the source of each module that has code of the strategy.

    These are the module of the class, those of fedbus's strategies that it uses, and the user's own modules that it
    imports. In a notebook, the source of the class takes the place of its module.
    """
    modules: dict[str, ModuleType | None] = {}
    waiting = [strategy.__module__]
    while waiting:
        if (name := waiting.pop()) not in modules:
            modules[name] = module = sys.modules.get(name)
            waiting += [*_used_by(module), *_own_imports(module)]
    return {name: _digest_of_module(name, module, strategy) for name, module in sorted(modules.items())}


def _digest_of_module(name: str, module: ModuleType | None, strategy: type[AnyStrategy]) -> str:
    if _is_built_in(name):
        return _digest_of_built_in(name)
    if module is None or name == strategy.__module__:
        # fedbus loads this module again after a change, but none that it imports.
        return _sha256(_source(module) or _source(strategy))
    if name not in _IMPORTED or _IMPORTED[name][0] is not module.__spec__:
        _IMPORTED[name] = module.__spec__, _sha256(_source(module))
    return _IMPORTED[name][1]


def _used_by(module: ModuleType | None) -> set[str]:
    """Return the names of fedbus's strategy modules from which a module has imported something."""
    values = vars(module).values() if module else ()
    names = {value.__name__ if inspect.ismodule(value) else getattr(value, "__module__", None) for value in values}
    return {name for name in names if isinstance(name, str) and _is_built_in(name)}


def _own_imports(module: ModuleType | None) -> Iterator[str]:
    """Yield the modules that one of the user's modules imports from the same folder or package."""
    if module is None or _is_built_in(module.__name__) or not getattr(module, "__file__", None):
        return
    parent, top = module.__package__ or "", module.__name__.partition(".")[0]
    root = Path(str(module.__file__)).parents[len(parent.split(".")) if parent else 0]
    for name in _imports_in(_source(module), parent):
        file, first = getattr(sys.modules.get(name), "__file__", None), name.partition(".")[0]
        if file is None or first in _NOT_OWN:
            continue
        if first == top or (Path(file).is_relative_to(root) and not _INSTALLED & {*Path(file).parts}):
            yield name


@functools.lru_cache(maxsize=256)
def _imports_in(source: str, parent: str) -> frozenset[str]:
    """Return the names of all modules that a source in the package ``parent`` may import."""
    names = set[str]()
    # The file of a module can have become invalid since it was loaded.
    with contextlib.suppress(SyntaxError):
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Import):
                names |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                # A module that also runs as a script may try a relative import, which then fails.
                with contextlib.suppress(ImportError):
                    name = resolve_name("." * node.level + (node.module or ""), parent)
                    names |= {name, *(f"{name}.{alias.name}" for alias in node.names)}
    return frozenset(names)


def _is_built_in(name: str) -> bool:
    return name.startswith(f"{package.__name__}.")


@functools.cache
def _digest_of_built_in(name: str) -> str:
    """Return the digest of a module of fedbus. A process loads it once, so later changes have no effect on it."""
    return _sha256(_source(sys.modules[name]))


def _sha256(source: str) -> str:
    return hashlib.sha256(source.encode()).hexdigest()


def _source(part: object) -> str:
    """Return the source of a module or class, or an empty text if it has no source."""
    try:
        return "" if part is None else inspect.getsource(part)  # type: ignore[arg-type]
    except (OSError, TypeError):
        return ""
