"""The options of a run, which ``fedbus run start`` and ``fedbus simulate`` have in common."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any, TypeVar, get_type_hints

import typer

from fedbus.agents.runtime.location import read_site
from fedbus.agents.runtime.run_control.run_file import RunFile
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.agents.tools.cli.run_config_options import DataOptions, fit_to_data, make_config

C = TypeVar("C", bound=Callable[..., Any])
_NAMES = {"images": "examples", "select": "train_on", "over_norm": "norm_action"}
"""Parameters of ``make_config`` whose command-line option has another name."""


def run_of_options(context: typer.Context, options: Mapping[str, Any]) -> RunFile:
    """Return config and sources of the run that the options of ``fedbus run start`` describe.

    Raises:
        typer.BadParameter: an option has an invalid value.
        FedbusError: data or model are missing or damaged, or two options contradict each other.
    """
    artifacts, users, examples, partition = fit_to_data(
        context,
        options["data"],
        DataOptions(options["artifacts"], options["users"], options["examples"], options["partition"]),
    )
    sites: tuple[Path, ...] = tuple(options.get("site") or ())
    all_users = users + sum(len(read_site(path).users) for path in sites)
    if not all_users:
        raise typer.BadParameter("0 needs a --site", param_hint="'--users'")
    chosen = {**options, "artifacts": artifacts, "users": all_users, "examples": examples}
    names = {name: _NAMES.get(name, name) for name in inspect.signature(make_config).parameters}
    config = make_config(**{name: chosen[option] for name, option in names.items() if option in chosen})
    return RunFile(config, RunSources(artifacts, options["data"], options["held_out"], partition, sites))


def with_options_of(command: Callable[..., Any], *, without: Collection[str]) -> Callable[[C], C]:
    """Give a command the options of another one, which it receives as ``**options``.

    Args:
        without: parameters of the other command to leave out.
    """

    def extend(function: C) -> C:
        own, other = inspect.signature(function).parameters, inspect.signature(command).parameters
        taken = {name: parameter for name, parameter in other.items() if name not in (*own, *without)}
        kept = {name: parameter for name, parameter in own.items() if parameter.kind != parameter.VAR_KEYWORD}
        hints = {**get_type_hints(command, include_extras=True), **get_type_hints(function, include_extras=True)}
        parameters = [parameter.replace(annotation=hints[name]) for name, parameter in {**kept, **taken}.items()]
        function.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
        function.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
        return function

    return extend
