"""Read a run file: a TOML file with the settings of a run, as ``fedbus run start --config`` takes it.

The two ``resolve_…`` functions turn such content into a run in one call. They suit callers whose data and model are
prepared already, such as benchmarks. Commands use ``RunPreparer``, which also converts raw data and builds models.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.data.toml_text import decode_toml, parse_toml
from fedbus.tools.run_control.parsing import RunFileError, parse_draft
from fedbus.tools.run_control.resolving import PreparedRun, resolve, resolve_and_check


def read_toml(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file.

    Raises:
        RunFileError: the file cannot be read, or is not valid.
    """
    try:
        return parse_toml(decode_toml(path.read_bytes()))
    except OSError as error:
        raise RunFileError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError as error:
        raise RunFileError(f"{path} is not a valid TOML file: {error}") from None


def resolve_settings(content: Settings, folder: Path, where: str = "settings") -> PreparedRun:
    """Return the run that these settings describe. Missing settings get their defaults.

    Args:
        content: a parsed run file.
        folder: start of relative paths.
        where: name of the file in error messages.

    Raises:
        RunFileError: a setting is unknown or has an invalid value.
        SettingsConflictError: two settings contradict each other.
        FedbusError: the artifacts are missing or damaged.
    """
    return resolve(parse_draft(content), folder, where)


def resolve_choices(content: Settings, folder: Path = Path(), where: str = "settings") -> PreparedRun:
    """Return the run as ``resolve_settings`` does, with the further steps of each new run.

    These steps check that the settings fit each other, and write out the defaults of the aggregation strategy. If a
    model labels the examples, they also switch off the simulated label noise.
    """
    return resolve_and_check(parse_draft(content), folder, where)
