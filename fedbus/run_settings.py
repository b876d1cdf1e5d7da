"""The settings of runs as programs give them: keyword arguments, mappings, files or a ``RunConfig``.

``run_of_arguments`` takes two steps. ``merge_arguments`` makes one ``Settings`` value of a function's arguments.
``resolve_settings`` validates that value, and returns the run's config and sources.
"""

from __future__ import annotations

import logging
import os
import warnings
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.registry import name_of
from fedbus.agents.runtime.run_control.data_defaults import (
    DataModels,
    artifacts_for,
    partition_for,
    read_run_with_model,
)
from fedbus.agents.runtime.run_control.data_notices import DataNotice
from fedbus.agents.runtime.run_control.run_file import RunFile, config_names, run_of
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.logs import escaped
from fedbus.data.dataset import MANIFEST_NAME, USERS, read_manifest

if TYPE_CHECKING:
    from fedbus.datasets import Dataset, SuggestedModel

    Data: TypeAlias = Dataset | str | os.PathLike[str] | None
    Artifacts: TypeAlias = SuggestedModel | str | os.PathLike[str] | None


class WrongArgumentError(FedbusError):
    """An argument of a Python function has the wrong type. The hint shows how to make the right one."""

    code = "wrong_argument"


class ProtectionWarning(UserWarning):
    """A protected run has a weakness, such as noise that is too strong or an ε that is too large for a promise."""


Settings = Mapping[str, Any] | str | os.PathLike[str] | RunConfig


def run_of_arguments(config: Settings | None, settings: Mapping[str, Any], data: Data, model: Artifacts) -> RunFile:
    """Return config and sources of a run for the arguments of a function such as ``fedbus.simulate``.

    Args:
        config: all settings at once, or None.
        settings: single settings. The strategy can also be a class.

    Raises:
        TypeError: ``config`` is combined with single settings, data or a model.
        FedbusError: a setting, the data or the model cannot be used.
    """
    chosen = merge_arguments(config, settings, data, model)
    if isinstance(chosen, Mapping) and isinstance(strategy := chosen.get("strategy"), type):
        chosen = {**chosen, "strategy": name_of(strategy)}
    return resolve_settings(chosen)


def merge_arguments(config: Settings | None, settings: Mapping[str, Any], data: Data, model: Artifacts) -> Settings:
    """Return the config, or the single settings with data and model. ``run_of_arguments`` explains the arguments."""
    if config is not None and settings:
        raise TypeError(f"pass a config or settings, not both: {', '.join(settings)}")
    chosen = settings if config is None else config
    if data is None and model is None:
        return chosen
    if not isinstance(chosen, Mapping):
        raise TypeError("pass data and model with single settings, not with a whole config")
    return with_sources(chosen, data, model)


def with_sources(settings: Mapping[str, Any], data: Data, model: Artifacts) -> dict[str, Any]:
    """Return the settings with the folders of data and model, and with fitting numbers of users and examples."""
    if model is not None and not isinstance(model, str | os.PathLike) and not hasattr(model, "folder"):
        raise WrongArgumentError(
            f"model is a folder with artifacts or the result of suggest_model, not {type(model).__name__}",
            hint="build the artifacts of your own model first: fedbus artifacts build --model FILE.py:NAME -o DIR",
        )
    result = config_names(settings)
    sources = result["sources"] = dict(result.get("sources", {}))
    if data is not None:
        users = _users_of(data)
        fitting = partition_for(
            read_manifest(users / MANIFEST_NAME),
            users=result.get("users"),
            examples=result.get("images_per_user"),
            partition=sources.get("partition"),
        )
        result |= {"users": fitting.users, "images_per_user": fitting.examples}
        sources |= {"data": users, "partition": fitting.partition}
        model = model or artifacts_for(users, report=lambda line: None)
    if model is not None:
        sources["artifacts"] = model if isinstance(model, str | os.PathLike) else model.folder
    return result


def warn_of(notices: Iterable[Notice], *, depth: int = 1) -> None:
    """Log a run's notices about its data, and issue its other warnings as one ``ProtectionWarning``.

    Python prints logged warnings by default. They cannot stop a program that treats warnings as errors.

    Args:
        depth: the number of functions of fedbus between the program and this one.
    """
    lines = []
    for notice in notices:
        if isinstance(notice, DataNotice):
            logging.getLogger("fedbus").warning(escaped(notice.text))
        elif notice.is_warning:
            lines.append(notice.text)
    if lines:
        warnings.warn("\n".join(lines), ProtectionWarning, stacklevel=depth + 2)


def _users_of(data: Dataset | str | os.PathLike[str]) -> Path:
    """Return the folder with the users' examples of prepared data."""
    folder = data if isinstance(data, str | os.PathLike) else getattr(data, "folder", None)
    for users in () if folder is None else (Path(folder) / USERS, Path(folder)):
        if (users / MANIFEST_NAME).is_file():
            return users
    raise WrongArgumentError(
        f"data is the result of fedbus.prepare or a folder of prepared data, not this {type(data).__name__}",
        hint=f"data=fedbus.prepare({data!r})"[:200],
    )


def resolve_settings(settings: Settings) -> RunFile:
    """Return config and sources of a run with these settings. If they name only a dataset, a model is chosen for it."""
    if isinstance(settings, RunConfig):
        return RunFile(settings, RunSources())
    if isinstance(settings, Mapping):
        return run_of(DataModels().complete(config_names(settings), Path()), Path())
    return read_run_with_model(Path(settings))
