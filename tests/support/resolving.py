"""Turn settings into a run in one call, for tests and benchmarks whose data and model are prepared already."""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.requests.parsing import parse_draft
from fedbus.requests.resolving import PreparedRun, resolve, resolve_and_check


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
