"""Turn the variables of ``make scenario`` into options of ``fedbus demo``, and name them in its messages."""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from itertools import chain
from typing import Any

import typer
from typer.main import get_command

from fedbus.agents.core.schemas.setting_list import settings_with_options
from fedbus.agents.core.schemas.spelling import MENTION, as_options
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.cli.demo.demo import demo
from fedbus.cli.main import TyperError
from fedbus.cli.shared.command_groups import FedbusCommand

_VARIABLES = {"--data": "PHOTOS", "--classes": "CLASSES", "--labeller": "LABELLER", "--users": "USERS"}
_HINT = f"make scenario takes {', '.join(_VARIABLES.values())}, and in ARGS the options of fedbus demo --help"


def demo_words(chosen: Mapping[str, object]) -> list[str]:
    """Return the options that the variables stand for. ``chosen`` has values that replace theirs, by option."""
    further = os.environ.get("ARGS", "")
    try:
        words = list(map(os.path.expanduser, shlex.split(further)))
    except ValueError:
        raise WrongUsageError(f"ARGS={further} has an open quote", hint="write an apostrophe as \\'") from None
    # Some shells leave the ~ after = as it is.
    typed = {option: os.path.expanduser(os.environ.get(name, "")) for option, name in _VARIABLES.items()}
    kept = {option: value for option, value in typed.items() if option not in chosen}
    return _words(kept) + words + _words(chosen)


def _words(values: Mapping[str, object]) -> list[str]:
    return list(chain.from_iterable((option, str(value)) for option, value in values.items() if value))


def demo_options(words: list[str]) -> dict[str, Any]:
    """Return the arguments that the demo's own parser makes of these words. Exit if they ask for help."""
    app = typer.Typer(add_completion=False)
    app.command(cls=FedbusCommand)(wraps(demo)(lambda **options: options))
    options = get_command(app)(words, prog_name="fedbus demo", standalone_mode=False)
    if not isinstance(options, dict):
        sys.exit(options)
    return options


@contextmanager
def naming_variables() -> Iterator[None]:
    """Let the errors of a block name variables in place of their options and settings."""
    try:
        yield
    except TyperError as error:
        message = getattr(error, "format_message", error.__str__)().removesuffix(".")
        raise WrongUsageError(_as_variables(message), hint=_HINT) from None
    except FedbusError as error:
        error.args = (_as_variables(error.message), *error.args[1:])
        error.hint = _as_variables(error.hint)
        raise


def _as_variables(text: str) -> str:
    by_key = {setting.key: _VARIABLES.get(setting.option) for setting in settings_with_options()}

    def assignment(mention: re.Match[str]) -> str:
        key, value = mention.groups()
        return f"{by_key[key]}={value}" if by_key.get(key) and value else mention[0]

    with_options = as_options(MENTION.sub(assignment, text)).replace("--labeller model:", "LABELLER=model:")
    return re.sub(r"--[\w-]+", lambda option: _VARIABLES.get(option[0], option[0]), with_options)
