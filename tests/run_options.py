"""Build the config of a run as ``fedbus run start`` does."""

from __future__ import annotations

from typing import Any

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.tools.cli.options import given_options, given_settings
from fedbus.agents.tools.cli.run_options import run_of_settings


def config_of_options(**options: Any) -> RunConfig:
    """Return the config for these options, which are named with underscores. The data need not exist."""
    assert len(given_options(options)) == len(options), "an option does not exist"
    return run_of_settings(given_settings(options)).config
