"""Build the config of a run from options or a file, as ``fedbus run start`` does."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.api.run_settings import prepared_run
from fedbus.cli.shared.options import given_options
from fedbus.cli.shared.run_options import print_defaults, request_of
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.counts import convert_counts
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun, resolve_and_check


def config_of_options(**options: Any) -> RunConfig:
    """Return the config for these options, which are named with underscores. The data need not exist."""
    assert len(given_options(options)) == len(options), "an option does not exist"
    run = resolve_and_check(convert_counts(request_of(options).draft))
    print_defaults(run)
    return run.config


def run_in_file(path: Path, say=lambda line: None) -> PreparedRun:
    return RunPreparer(PreparationListener(say)).prepare(RunRequest.from_file(path))


def run_in_python(data=None, model=None, **settings: Any) -> PreparedRun:
    with prepared_run(None, settings, data, model) as run:
        return run
