"""Prepare a simulation whose users train with the file of ``--code``.

Besides training, the code can bring the model (with a function ``initial``) and read the data (with ``load``). Each
makes some settings useless.
"""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import AnyField
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.values import MAX_USERS
from fedbus.own_code.simulated import OwnCode
from fedbus.own_code.source import GUIDE, read_source, with_imports
from fedbus.preparing.code_settings import (
    check_function_settings,
    code_of,
    has_own_model,
    python_of,
    with_code_settings,
)
from fedbus.preparing.raw_sources import is_raw
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun

_NEEDS_GRAPH = (fields.ARTIFACTS, fields.MODEL, fields.HELD_BACK)
"""Settings that work only with a model that fedbus can run."""
_NEEDS_EXAMPLES = (fields.USERS, fields.EXAMPLES_PER_USER, fields.HELD_OUT, fields.PARTITION, fields.LABEL_NOISE)
"""Settings that work only with examples that fedbus has read."""
_MAX_NAME_LENGTH = 50
"""Characters of a file's name in that of its user. This leaves room for a number that makes the name unique."""


def read_code(request: RunRequest) -> tuple[RunRequest, OwnCode | None]:
    """Return the request with the settings that its code implies, and that code. Raise FedbusError if they conflict."""
    if request.is_live:
        # The run is no simulation, so this machine does not train with the code.
        return request, None
    name = code_of(request)
    if name is None:
        return request, None
    source = with_imports(read_source(name))
    request = with_code_settings(request, source)
    has_model = has_own_model(request)
    reads_data = "load" in source.functions
    if reads_data and not has_model:
        raise WrongUsageError(f"{name} has no function initial", hint="add it, or pass `sources.initial=FILE`")
    if has_model and "evaluate" not in source.functions:
        raise WrongUsageError(f"{name} has its own model, so a simulation needs its function evaluate", hint=GUIDE)
    if has_model:
        _refuse_useless(request, _NEEDS_GRAPH, f"{name} has its own model")
    data_by_user = {}
    if reads_data:
        _refuse_useless(request, _NEEDS_EXAMPLES, f"{name} reads the data")
        data_by_user = _users_in(request.source(fields.DATA), name)
        request = request.changed(fields.USERS.to(len(data_by_user)))
    code = OwnCode(source, python_of(request), request.source(fields.INITIAL), data_by_user)
    if code.initial and not code.initial.is_file():
        raise WrongUsageError(f"{code.initial} is not a file", hint="`sources.initial` names the first model")
    return request, code


def _refuse_useless(request: RunRequest, useless: tuple[AnyField, ...], reason: str) -> None:
    for field in useless:
        if request.draft.is_on(field):
            raise WrongUsageError(f"{reason}, so `{field.key}` has no use", hint="leave it out")


def with_code(run: PreparedRun, code: OwnCode) -> PreparedRun:
    """Return the run with its code. Raise FedbusError if the code would not follow a setting."""
    config = run.config
    check_function_settings(config)
    # ``code.data`` is filled if the code reads the examples itself. An attack can then change only the updates.
    if code.data and config.attack and not config.attack.changes_updates:
        raise WrongUsageError(f"{config.attack.kind} changes examples that only the code reads", hint="use sign-flip")
    if config.criterion.class_name and "evaluate" in code.source.functions:
        raise WrongUsageError(f"`best_by={config.best_by}` needs counts by class, and own code reports means")
    return replace(run, sources=replace(run.files, code=code))


def _users_in(folder: Path | None, code: str) -> dict[str, Path]:
    """Treat each visible file or folder in ``folder`` as one user's data, and return them by a name that suits events.

    A dataset that fedbus has prepared is not raw, and is refused. ``code`` names the code's file in the error.
    """
    paths = sorted(folder.glob("[!.]*")) if folder and is_raw(folder) else []
    paths = [path for path in paths if path.stem.upper() not in ("README", "LICENSE")]
    if not 0 < len(paths) <= MAX_USERS:
        raise WrongUsageError(
            f"{code} has a function load, which needs a file or folder for each of 1 to {MAX_USERS:,} users",
            hint="put them into one folder, and pass `sources.data=FOLDER`; or remove load, and fedbus reads the data",
        )
    users: dict[str, Path] = {}
    for number, path in enumerate(paths):
        name = re.sub(r"[^\w-]+", "-", path.stem, flags=re.ASCII).strip("-_")[:_MAX_NAME_LENGTH]
        while not name or name in users:
            name = f"{name or 'user'}-{number}"
        users[name] = path
    return dict(sorted(users.items()))
