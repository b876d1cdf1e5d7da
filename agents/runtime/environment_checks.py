"""Find the environment variables of fedbus that have an invalid value or a misspelled name.

Every package declares its variables as the fields of a pydantic settings class, in a module ``settings``.
"""

from __future__ import annotations

import functools
import importlib
import os
from collections.abc import Callable
from difflib import get_close_matches
from pathlib import Path

from pydantic import ValidationError
from pydantic_settings import BaseSettings

from fedbus.agents.core.extensions import is_extension
from fedbus.agents.runtime.settings import PREFIX, SettingsError, variable, variables
from fedbus.bus.schemas.problems import first_problem

PREFIXES = (PREFIX, "NATS_")
"""Prefixes of the variables that are checked for misspelled names."""
_NATS_CLI = frozenset({"NATS_NKEY"})
"""Variables of the command-line tool ``nats`` that would otherwise count as misspelled variables of fedbus."""
_MIN_SIMILARITY = 0.85
"""Smallest similarity to a setting, from 0 to 1, at which an unknown name counts as misspelled.

Less similar names are assumed to belong to other programs."""


@functools.cache
def settings_classes() -> tuple[type[BaseSettings], ...]:
    """Return all settings classes of the bus and of the ``settings`` modules of agents and other packages.

    A class is found only once its module is imported. The agents' packages do not import each other, so this function
    imports every module named ``settings``.
    """
    package = Path(__file__).parents[2]
    # The settings of an extension are those of runs.
    beside_agents = [file for file in package.glob("*/settings.py") if not is_extension(file.parent)]
    files = [*package.glob("agents/*/settings.py"), *beside_agents]
    for file in sorted(files, key=lambda file: file.parent.name):
        importlib.import_module(".".join(("fedbus", *file.relative_to(package).with_suffix("").parts)))
    return tuple(settings for settings in BaseSettings.__subclasses__() if settings.__module__.startswith("fedbus."))


def check_environment() -> None:
    """Check this environment against all settings classes, including those that only child processes will use.

    Raises:
        SettingsError: a variable has an invalid value.
    """
    for settings in settings_classes():
        try:
            settings()
        except ValueError as error:
            raise wrong_setting(error) or error from None


def wrong_setting(error: ValueError) -> SettingsError | None:
    """Return an error that names the invalid environment variable, or None for an error with another cause."""
    message = _invalid_variable(error)
    hint = "an environment variable has an invalid value; see docs/reference/settings.md"
    return None if message is None else SettingsError(message, hint=hint)


def _invalid_variable(error: ValueError) -> str | None:
    """Return "VARIABLE: problem" if the error comes from a settings class, whose name pydantic gives as ``title``."""
    by_name = {settings.__name__: settings for settings in settings_classes()}
    if isinstance(error, ValidationError) and error.title in by_name:
        path, problem = first_problem(error)
        # The path of an item in a list is like hosts.0.
        field = path.partition(".")[0]
        name = variable(by_name[error.title], field) if field in by_name[error.title].model_fields else field
        return f"{name}: {problem.removeprefix(name).strip()}"
    return None


_warned: set[str] = set()


def warn_of_misspelled(warn: Callable[[str], object]) -> None:
    """Call ``warn`` for each variable that looks like a misspelled setting, once per process."""
    for name, meant in misspelled().items():
        if name not in _warned:
            _warned.add(name)
            warn(f"{name} is not a setting; did you mean {meant}?")


def misspelled() -> dict[str, str]:
    """Return the variables that look like misspelled settings, each with the most similar setting."""
    with_values = (name for name, value in os.environ.items() if value)
    names = sorted(name for name in with_values if name.upper().startswith(PREFIXES))
    if not names:
        # This saves the import of all settings classes.
        return {}
    valid = _NATS_CLI.union(*map(variables, settings_classes()))
    meant = {}
    for name in names:
        if name.upper() in valid:
            continue
        if similar := get_close_matches(name.upper(), valid, 1, cutoff=_MIN_SIMILARITY):
            meant[name] = similar[0]
    return meant
