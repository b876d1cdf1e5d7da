"""Prepare a simulation whose users train with the file of ``--code``."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.schemas.setting_list import all_settings, flat
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.own_code.source import GUIDE, read_source, with_imports
from fedbus.agents.runtime.run_control.run_file import PreparedRun
from fedbus.agents.tools.simulation.custom_training import check_function_settings
from fedbus.agents.tools.starting.raw_sources import is_raw
from fedbus.agents.tools.starting.request import RunRequest
from fedbus.agents.tools.starting.site_run import code_of, python_of, settings_for_code
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.schemas.values import MAX_USERS

_NEEDS_GRAPH = ("sources.artifacts", "sources.model", "held_back")
_NEEDS_EXAMPLES = ("users", "images_per_user", "sources.held_out", "sources.partition", "labelling.error_rate")


def read_code(request: RunRequest) -> tuple[RunRequest, OwnCode | None]:
    """Return the request with the settings that its code implies, and that code. Raise FedbusError if they conflict."""
    if request.is_live or (name := code_of(request)) is None:
        return request, None
    source = with_imports(read_source(name))
    settings, loads = settings_for_code(request, source), "load" in source.functions
    has_model, given = settings.get("kind") == OWN_CODE, dict(flat(request.settings))
    if loads and not has_model:
        raise WrongUsageError(f"{name} has no function initial", hint="add it, or pass `sources.initial=FILE`")
    if has_model and "evaluate" not in source.functions:
        raise WrongUsageError(f"{name} has its own model, so a simulation needs its function evaluate", hint=GUIDE)
    for why, paths in (("has its own model", _NEEDS_GRAPH * has_model), ("reads the data", _NEEDS_EXAMPLES * loads)):
        for path in filter(given.get, paths):
            raise WrongUsageError(f"{name} {why}, so `{all_settings()[path].key}` has no use", hint="leave it out")
    data = _users_in(request.source("data"), name) if loads else {}
    code = OwnCode(source, python_of(request), request.source("initial"), data)
    if code.initial and not code.initial.is_file():
        raise WrongUsageError(f"{code.initial} is not a file", hint="`sources.initial` names the first model")
    return replace(request, settings=settings | ({"users": len(data)} if data else {})), code


def with_code(run: PreparedRun, code: OwnCode) -> PreparedRun:
    """Return the run with its code. Raise FedbusError if the code would not follow a setting."""
    config = run.config
    check_function_settings(config)
    if code.data and config.attack and not config.attack.changes_updates:
        raise WrongUsageError(f"{config.attack.kind} changes examples that only the code reads", hint="use sign-flip")
    if config.criterion.class_name and "evaluate" in code.source.functions:
        raise WrongUsageError(f"`best_by={config.best_by}` needs counts by class, and own code reports means")
    return replace(run, sources=replace(run.files, code=code))


def _users_in(folder: Path | None, code: str) -> dict[str, Path]:
    """Return the file or folder of each user, by a name that events can contain."""
    paths = sorted(folder.glob("[!.]*")) if folder and is_raw(folder) else []
    paths = [path for path in paths if path.stem.upper() not in ("README", "LICENSE")]
    if not 0 < len(paths) <= MAX_USERS:
        raise WrongUsageError(
            f"{code} has a function load, which needs a file or folder for each of 1 to {MAX_USERS:,} users",
            hint="put them into one folder, and pass `sources.data=FOLDER`; or remove load, and fedbus reads the data",
        )
    users: dict[str, Path] = {}
    for number, path in enumerate(paths):
        name = re.sub(r"[^\w-]+", "-", path.stem, flags=re.ASCII).strip("-_")[:50]
        while not name or name in users:
            name = f"{name or 'user'}-{number}"
        users[name] = path
    return dict(sorted(users.items()))
