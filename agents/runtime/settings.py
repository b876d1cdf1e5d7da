"""Settings that every process reads from environment variables, and checks of all variables of fedbus."""

from __future__ import annotations

import functools
import importlib
import json
import os
from collections.abc import Callable
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated

from pydantic import AliasChoices, BeforeValidator, Field, SecretStr, ValidationError
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error

PREFIX = "FEDBUS_"
PREFIXES = (PREFIX, "NATS_")
"""Prefixes of the variables that are checked for misspelled names."""
_NATS_CLI = frozenset({"NATS_NKEY"})
"""Variables of the command-line tool ``nats`` that would otherwise count as misspelled variables of fedbus."""
_MIN_SIMILARITY = 0.85
"""Smallest similarity to a setting, from 0 to 1, at which an unknown name counts as misspelled.

Less similar names are assumed to belong to other programs."""


class SettingsError(FedbusError):
    """An environment variable has an invalid value; the message names it. See [settings](reference/settings.md)."""

    code = "settings_invalid"


def _split(value: object) -> object:
    if not isinstance(value, str):
        return value
    if not value.lstrip().startswith("["):
        return [item.strip() for item in value.split(",") if item.strip()]
    try:
        return json.loads(value)
    except ValueError:
        raise ValueError('it is not valid JSON; write one,two or ["one", "two"]') from None


TextList = Annotated[tuple[str, ...], NoDecode, BeforeValidator(_split)]
"""Type of a setting that is a list of strings. The variable separates them by commas, or is a JSON list."""


class ProcessSettings(BaseSettings):
    """Settings of every process. Each field comes from ``FEDBUS_<FIELD>``.

    Two modules read their variables directly, and the fields exist only so that the variables count as known:
    ``fedbus.bus.process.crash_points`` reads ``crash_at`` and ``crash_once``, and
    ``fedbus.agents.core.strategies.registry`` reads ``strategies``.
    """

    model_config = SettingsConfigDict(env_prefix=PREFIX, env_ignore_empty=True, frozen=True, extra="ignore")

    log_json: bool = Field(default=False, description="`1` writes logs as JSON lines")
    crash_at: str = ""
    crash_once: Path | None = None
    strategies: str = Field(
        default="",
        description="your own [strategies](../strategies.md#write-a-strategy) that dispatcher, aggregator and "
        "commands may import: modules or `module:Class`, separated by commas",
    )


class MetricsSettings(BaseSettings):
    """Settings of the metrics server. Each field comes from ``FEDBUS_METRICS_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_METRICS_", env_ignore_empty=True, frozen=True, extra="ignore")

    host: str = Field(default="127.0.0.1", description="address for metrics, which anyone who reaches it can read")
    port: int | None = Field(
        default=None,
        ge=0,
        le=65_535,
        description="port for [metrics](../monitoring.md#metrics); 0: a free port, which the log names. Default: no "
        "metrics",
    )


class SiteSettings(BaseSettings):
    """Settings of processes at a site. Each field comes from ``FEDBUS_SITE_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_SITE_", env_ignore_empty=True, frozen=True, extra="ignore")

    folder: Path | None = Field(
        default=None,
        description="edge sites: folder written by `fedbus site prepare`. The agent then works only for this site",
    )
    token: SecretStr | None = Field(default=None, description="token for `fedbus site join`, in place of `--token`")
    hub: SecretStr | None = Field(
        default=None,
        description="[edge sites](../guides/edge_site.md): address of the hub's broker with the login of sites; "
        "several of one cluster are separated by commas",
    )


@functools.cache
def settings_classes() -> tuple[type[BaseSettings], ...]:
    """Return all settings classes of the bus and of the ``settings`` modules of the agents.

    This function imports every module named ``settings``, because the agents' packages do not import each other.
    """
    agents = Path(__file__).parents[1]
    for file in sorted(
        [*agents.glob("*/settings.py"), *agents.glob("tools/*/settings.py")], key=lambda f: f.parent.name
    ):
        importlib.import_module(".".join(("fedbus.agents", *file.relative_to(agents).with_suffix("").parts)))
    return tuple(settings for settings in BaseSettings.__subclasses__() if settings.__module__.startswith("fedbus."))


def variable(settings: type[BaseSettings], field: str) -> str:
    """Return the environment variable that sets a field."""
    return _names(settings, field)[0]


def variables(settings: type[BaseSettings]) -> set[str]:
    """Return the environment variables that a settings class reads, earlier names included."""
    return {name for field in settings.model_fields for name in _names(settings, field)}


def _names(settings: type[BaseSettings], field: str) -> list[str]:
    alias = settings.model_fields[field].validation_alias
    if isinstance(alias, AliasChoices):
        return [str(name) for name in alias.choices]
    return [alias if isinstance(alias, str) else f"{settings.model_config.get('env_prefix', '')}{field}".upper()]


def check_environment() -> None:
    """Check the environment variables of all processes.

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
    by_name = {settings.__name__: settings for settings in settings_classes()}
    if isinstance(error, ValidationError) and error.title in by_name:
        path, _, problem = describe_error(error).partition(": ")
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
    names = sorted(name for name, value in os.environ.items() if name.upper().startswith(PREFIXES) and value)
    if not names:
        return {}
    known = _NATS_CLI.union(*map(variables, settings_classes()))
    unknown = (name for name in names if name.upper() not in known)
    return {
        name: meant for name in unknown for meant in get_close_matches(name.upper(), known, 1, cutoff=_MIN_SIMILARITY)
    }
