"""Resolve one run of an experiment: its settings, its data, and the digest by which its recording is found again.

The digest includes the source of the strategy, so that a run is simulated again after its strategy has changed.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import CENTRAL
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.process.digests import cached_sha256_of, sha256_of
from fedbus.bus.process.folder_listing import files_below
from fedbus.data.dataset import MANIFEST_NAME
from fedbus.experiments.strategy_source import sha256_of_text, source_digests
from fedbus.preparing.checks.run_data import check_model
from fedbus.preparing.checks.scored_rows import needs_complete_rows
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.parsing import RunFileError
from fedbus.requests.request import RunRequest
from fedbus.requests.sources import RunSources
from fedbus.simulation.engine_choice import torch_device
from fedbus.simulation.fleets.by_name import with_files

DEVICES = "devices"
"""A setting of experiments that a run file does not have, like those of ``Speed``: ``fedbus simulate --devices``."""
STARTS_AT = datetime(2026, 1, 1, tzinfo=UTC)
"""Virtual time at which runs with devices start. If it changed, other devices would be available."""

RESULTS = 7
"""Increase this number with a change to fedbus after which the same settings give other results, such as a corrected
attack or training step. Experiments then simulate all runs again. They notice changes of strategies by themselves."""


class Speed(NamedTuple):
    """The ``SimulationOptions`` that make a run faster. They change its rounding, so they are part of its digest.

    ``together`` trains many users in one call, which the torch engine always does.
    """

    # ``device`` is the processor on which torch trains. It is unrelated to ``devices``, the users' simulated phones.

    together: bool = False
    engine: str | None = None
    device: str | None = None

    def given(self) -> dict[str, Any]:
        """Return the options that do not have their defaults."""
        return {name: value for name, value in self._asdict().items() if value}

    def checked(self, devices: str) -> Speed:
        """Return these options in a canonical form, so that equivalent ones give the same digest.

        Raises:
            FedbusError: an option is invalid, or ``device`` and ``devices`` were confused.
        """
        if not isinstance(self.together, bool):
            raise RunFileError(f"together is true or false, not {self.together!r}")
        # A process that has opened a GPU cannot fork. So check with the CPU here, and let each run open the GPU.
        is_gpu = re.fullmatch(r"mps|cuda(:\d+)?", str(self.device))
        device = torch_device(self.engine, "cpu" if is_gpu else self.device, devices)
        if device:
            # ``together`` makes no difference to torch, so it gets its default.
            return Speed(together=False, engine="torch", device=str(self.device or device))
        return Speed(together=self.together)


@dataclass(frozen=True)
class ExperimentRun:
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
    def needs_complete_rows(self) -> bool:
        """Whether it is scored like a linear model, without the test rows that have a missing value."""
        return needs_complete_rows(self.config, self.sources)

    @property
    def name(self) -> str:
        """The run's name in messages."""
        return ", ".join(filter(None, (self.label, f"seed {self.config.seed}")))


def resolve_run(
    content: Mapping[str, Any], folder: Path, label: str = "", preparer: RunPreparer | None = None
) -> ExperimentRun:
    """Return the run with these settings, after a check that they are valid.

    Args:
        content: settings as in a run file, ``devices``, and those of ``Speed``.
        folder: start of relative paths.
        preparer: turns the settings into a complete config and the paths of data and model.

    Raises:
        RunFileError: a setting is unknown or invalid, or the data are not files.
        FedbusError: the artifacts or the data are missing, do not fit each other or the settings, or two settings
            contradict each other.
    """
    settings = dict(content)
    devices = settings.pop(DEVICES, "")
    if not isinstance(devices, str):
        raise RunFileError(f"{DEVICES} is a name or a file, not {devices!r}")
    # The text can name several files.
    devices = with_files(devices, lambda name: _path_if_file(folder, name))
    speed = Speed(**{name: settings.pop(name) for name in Speed._fields if name in settings})
    request = RunRequest.from_settings(settings, folder)
    # Otherwise an entry without settings of the training would get class sums, and the next one FedAvg.
    request = replace(request, needs_training=fields.CLASSES not in request.draft)
    prepared = (preparer or RunPreparer()).prepare(request)
    return checked_run(label, prepared.config, prepared.files, devices, speed)


def _path_if_file(folder: Path, name: str) -> str:
    """Return the path of a file of devices. The name of built-in devices stays as it is."""
    if name and (folder / name).is_file():
        return str(folder / name)
    return name


def checked_run(label: str, config: RunConfig, sources: RunSources, devices: str, speed: Speed) -> ExperimentRun:
    """Return the run with this config and these sources. Raise FedbusError if they do not fit each other."""
    check_settings(config)
    run = with_digest(ExperimentRun(label, config, sources, devices, speed.checked(devices)))
    if sources.code and run.speed.given():
        raise RunFileError("own code replaces the engine", hint="omit together, engine and device")
    # Fits and own code have no ONNX graph to compare with the data and the settings.
    if config.has_graph:
        check_model(config, sources)
    return run


def with_seed(run: ExperimentRun, seed: int) -> ExperimentRun:
    """Return the same run with another valid seed."""
    return with_digest(replace(run, config=run.config.model_copy(update={"seed": seed})))


def on_complete_rows(runs: Iterable[ExperimentRun]) -> tuple[ExperimentRun, ...]:
    """Return the runs with the test rows of a linear model, so that they can be compared with one."""
    return tuple(with_digest(replace(run, sources=replace(run.sources, complete_rows=True))) for run in runs)


def same_evaluation(first: ExperimentRun, second: ExperimentRun) -> bool:
    """Return whether two runs are evaluated on the same dataset."""
    return _data_of(first.sources)["held_out"] == _data_of(second.sources)["held_out"]


def with_digest(run: ExperimentRun) -> ExperimentRun:
    """Return the run with the digest of its present settings.

    A change to these parts makes users simulate their sweeps again. So add a new part only to the runs that it affects.
    """
    config = run.config
    sources = run.sources
    strategy = create_strategy(config.strategy, config.strategy_settings)
    parts: dict[str, object] = {
        "config": config.model_dump(mode="json"),
        "artifacts": _digest_of_manifest(sources.artifacts),
        **_data_of(sources),
        "partition": sources.partition,
        "devices": with_files(run.devices, _digest_if_file),
        "strategy": source_digests(type(strategy)),
        # The defaults are part of the result, and the configuration lacks those that an event cannot hold.
        "strategy_settings": strategy.model_dump(),
        "results": RESULTS,
    }
    if labels := _labels_of(config):
        parts["labels"] = labels
    if sources.true_labels:
        parts["true_labels"] = sources.true_labels
    if run.needs_complete_rows:
        parts["complete_rows"] = True
    if weighs_labels(config):
        parts["weights"] = True
    if code := sources.code:
        # The user's own code trains. Its files, the file of its first model and its interpreter all affect the result.
        files = {name: hashlib.sha256(content).hexdigest() for name, content in code.source.files.items()}
        initial = cached_sha256_of(code.initial) if code.initial else None
        parts["code"] = (files, initial, code.python)
    parts |= run.speed.given()
    if run.is_central:
        parts[CENTRAL] = True
    # A user's own strategy can have defaults that JSON lacks.
    return replace(run, digest=sha256_of_text(json.dumps(parts, sort_keys=True, default=str)))


def _digest_if_file(name: str) -> str:
    if name and Path(name).is_file():
        return sha256_of(Path(name))
    return name


def _data_of(sources: RunSources) -> dict[str, object]:
    """Return the digests of the users' examples and of the held-out ones."""
    if not (sources.code and sources.code.data):
        users, held_out = sources.datasets
        return {"data": _digest_of_manifest(users), "held_out": _digest_of_manifest(held_out)}
    # The user's own code reads these files, and divides them itself. ``unseen`` names the users that only evaluate.
    files = {name: cached_sha256_of(path) for name, path in files_below(sources.users).items()}
    return {"data": files, "held_out": (files, sources.code.unseen)}


def _labels_of(config: RunConfig) -> object:
    """Return what decides the labels, besides the data and the run's settings: a file or parameters on this machine."""
    match config.labelling.provider:
        case "recorded":
            file = LabellerSettings().labels_file
            if file and file.is_file():
                return cached_sha256_of(file)
        case "openai":
            return LabellerSettings().request
        case "model":
            folder = Path(config.labelling.model)
            files = {path.name: cached_sha256_of(path) for path in sorted(folder.glob("*")) if path.is_file()}
            return {"files": files, "min_probability": LabellerSettings().min_probability_of(config.labelling.model)}
    return None


def _digest_of_manifest(folder: Path) -> str:
    """Return the digest of a dataset or of artifacts. Their manifests have the digests of all other files."""
    path = folder / MANIFEST_NAME
    if not path.is_file():
        raise RunFileError(
            f"{folder} has no {MANIFEST_NAME}" if folder.exists() else f"{folder} does not exist",
            hint="fedbus data prepare writes datasets, and fedbus artifacts build writes models",
        )
    return cached_sha256_of(path)
