"""Prepare a run from a command's options or from the run file of ``--config``, and print what was chosen."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated, Any

import typer
from pydantic import ValidationError

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.costs import shutdown_notice
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.schemas.problems import describe_error
from fedbus.cli.shared.command_groups import spelled
from fedbus.cli.shared.console import console, print_notice, print_progress
from fedbus.cli.shared.options import given_options, given_settings
from fedbus.cli.shared.terminal_listener import TerminalListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun

RunName = Annotated[str, typer.Option("--name", help="Name of the run. Default: a name with the current time.")]
ConfigFile = Annotated[
    Path | None,
    typer.Option("--config", metavar="FILE.toml", help="Run file with all settings, in place of their options."),
]


def request_of(options: Mapping[str, Any], config_file: Path | None = None) -> RunRequest:
    """Return the request in the options of a command, or in its run file.

    Raises:
        typer.BadParameter: an option has an invalid value, or is given together with a run file.
        RunFileError: the file cannot be read.
    """
    if config_file is not None:
        for setting in given_options(options):
            # It would be unclear which of the two values applies.
            raise typer.BadParameter(f"{setting.option} belongs in the file of --config")
        return RunRequest.from_file(config_file)
    draft = Draft(given_settings(options))
    check_labeller(draft)
    # The table of simulated stragglers can lack its fraction only if --drop-stragglers alone has created it.
    if fields.STRAGGLERS in draft and fields.STRAGGLER_FRACTION not in draft:
        raise typer.BadParameter("--drop-stragglers needs --stragglers")
    return RunRequest(draft)


def prepare_in_terminal(request: RunRequest) -> PreparedRun:
    """Prepare a run with progress bars, and print the choices. This raises the errors of ``RunPreparer.prepare``."""
    return RunPreparer(TerminalListener()).prepare(request, print_defaults)


def check_labeller(draft: Draft) -> None:
    """Raise ``typer.BadParameter`` if the labeller of a new run lacks its model."""
    try:
        LabellingSpec.model_validate(draft.table(fields.LABELLING))
    except ValidationError as error:
        raise typer.BadParameter(describe_error(error), param_hint="'--labeller'") from None


def print_notices(notices: Iterable[Notice]) -> None:
    """Print the notices of a new run, with warnings in yellow, and with settings ``spelled`` as options."""
    for notice in notices:
        show = print_notice if notice.is_warning else print_progress
        show(spelled(notice.text))


def print_defaults(file: PreparedRun) -> None:
    """Print which defaults the model has changed, and a warning if OpenAI shuts down the model that labels."""
    labelling = file.config.labelling
    if file.note:
        console.print(spelled(file.note), soft_wrap=True)
    if labelling.provider != "openai":
        return
    if notice := shutdown_notice(labelling.model, LabellerSettings()):
        typer.echo(f"{notice} (--label-model)", err=True)
