"""Prepare a run that starts from a model of an earlier run, with its artifacts, data and settings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.metric import metric_in
from fedbus.agents.runtime.run_control.run_file import RunFile, RunFileError, config_names, objects_of, run_of
from fedbus.agents.runtime.run_control.run_models import RoundChoice, find_models
from fedbus.agents.runtime.run_control.run_setup import DataForModel, RunSources
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.files import read_document
from fedbus.bus.schemas.values import Ref

PARTITION_SETTINGS = ("users", "images_per_user")
"""Settings of the partition. They cannot change without new data, because the earlier run's partition is kept."""


@dataclass(frozen=True)
class Successor:
    """A new run that starts from the model of round ``round`` of ``run``.

    Attributes:
        score: score of that model, or ``None`` if it was not evaluated.
        warning: a sentence if no round was chosen and the newest model is clearly worse than the best, else empty.
        file: settings of the new run, and the sources of its data and model.
    """

    run: str
    round: int
    score: Score | None
    warning: str
    file: RunFile

    def __str__(self) -> str:
        score = "" if self.score is None else f" ({metric_in(self.score).named(self.score.value)})"
        model = name_of(0) if self.round == 0 else f"the model of {name_of(self.round)}"
        return f"{model} of {self.run}{score}"


async def successor_of(
    bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Mapping[str, Any], *, folder: Path = Path()
) -> Successor:
    """Return the settings and sources of a run that starts from a model of another run.

    Args:
        started: start event of the other run, which may still be running.
        choice: the round whose model to use: its number, ``best``, or ``None`` for the newest.
        changes: settings that differ from the other run's, structured like a run file. ``sources`` names new data.
        folder: start of relative paths in ``sources``.

    Raises:
        ModelUnknownError: the other run has no such model.
        RunFileError: a setting in ``changes`` is unknown, has an invalid value, or cannot differ from the other run's.
        SettingsConflictError: the settings contradict each other.
        FedbusError: the strategy, one of its settings or the encoding is unknown.
    """
    changes = config_names(changes)
    run_models = await find_models(bus, started)
    number = run_models.pick(choice)
    model, scored = run_models.models[number], run_models.scores.get(number)
    score = scored.score if scored else None
    has_data = "data" in changes.get("sources", {})
    _check_changes(started, changes, has_data=has_data)
    content = merge_settings(started, changes)
    if not has_data:
        content["objects"] = objects_of(started).model_dump() | {"base_model": model.name}
    file = run_of(content, folder)
    # The event run.started contains all settings of the strategy, including its defaults.
    strategy_settings = create_strategy(file.config.strategy, file.config.strategy_settings).model_dump()
    file = replace(file, config=file.config.model_copy(update={"strategy_settings": strategy_settings}))
    check_settings(file.config)
    if not has_data:
        await _check_held_back(bus, started, model, file.config)
    if has_data and isinstance(file.sources, RunSources):
        file = replace(file, sources=DataForModel(file.sources, started.artifacts, model, started.dataset))
    return Successor(started.run, number, score, run_models.warning(number) if choice is None else "", file)


def merge_settings(started: RunStarted, changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the run's settings with these changes. Settings that depend on a changed one get their defaults again."""
    content = started.config.model_dump(mode="json", exclude_none=True)
    labelling, training, before = content["labelling"], content["training"], started.config
    if changes.get("training", {}).get("select", before.steps.select) != before.steps.select:
        for name in ("select", "augmentations", "batch_size"):
            training.pop(name, None)
    if changes.get("strategy", before.strategy) != before.strategy:
        content.pop("strategy_settings", None)
    if "sources" in changes:
        # The default depends on the data: only in the bundled sample, some labels are replaced by wrong ones.
        labelling.pop("error_rate", None)
    provider = changes.get("labelling", {}).get("provider")
    if provider not in (None, "truth"):
        labelling["error_rate"] = 0.0
    if provider not in (None, "model") and before.labelling.provider == "model":
        # Other providers do not have this model.
        labelling.pop("model")
    return _merged(content, changes)


def _merged(content: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Merge tables recursively and replace other values. ``None`` removes a setting."""
    result = dict(content)
    for name, value in changes.items():
        if isinstance(value, Mapping):
            before = result.get(name)
            result[name] = _merged(before if isinstance(before, Mapping) else {}, value)
        elif value is None:
            result.pop(name, None)
        else:
            result[name] = value
    return result


async def _check_held_back(bus: EventBus, started: RunStarted, model: Ref, config: RunConfig) -> None:
    """Check that the new run measures users only on examples that the model has not trained on.

    The seed and the fraction select the examples that are held back.

    Raises:
        RunFileError: the model may have trained on them.
    """
    before = started.config
    changed = [name for name in ("held_back", "seed") if getattr(config, name) != getattr(before, name)]
    if not config.held_back or not changed:
        return
    manifest = await read_document(bus, started.artifacts, ArtifactManifest)
    if model.sha256 != manifest.files[TRAINABLE].sha256:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new run would hold back examples on which the model of "
            f"{started.run} has trained",
            hint=f"leave {changed[0]} out, or set held_back to 0 to measure users on the held-out examples",
        )


def _check_changes(started: RunStarted, changes: Mapping[str, Any], *, has_data: bool) -> None:
    run = started.run
    if "artifacts" in changes.get("sources", {}):
        raise RunFileError(
            f"a run that starts from a model of {run} uses the artifacts of {run}", hint="leave --artifacts out"
        )
    for name in ("kind", "objects"):
        if name in changes:
            raise RunFileError(f"{name} cannot be set in a run that starts from a model of {run}", hint="leave it out")
    if has_data:
        return
    changed = [name for name in PARTITION_SETTINGS if name in changes] + [
        f"sources.{name}" for name in changes.get("sources", {})
    ]
    if changed:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new run uses the partition of {run}",
            hint="pass --data DATASET to create a new partition",
        )
