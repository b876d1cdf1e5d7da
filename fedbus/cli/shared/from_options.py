"""Handle the options ``--from`` and ``--round``, which start a new run from a model of an earlier one."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.interface import EventBus
from fedbus.cli.shared.options import given_settings
from fedbus.cli.shared.round_option import round_choice
from fedbus.cli.shared.run_options import print_defaults
from fedbus.requests.counts import convert_counts
from fedbus.requests.parsing import with_masks_expanded
from fedbus.runs.models import RoundChoice
from fedbus.starting.from_run import Successor, successor_with, with_sites_of

FromRun = Annotated[
    str,
    typer.Option(
        "--from",
        metavar="RUN",
        help="Start from the model of this run, with its data and settings unless options change them.",
    ),
]
FromRound = Annotated[
    str | None,
    typer.Option(
        "--round",
        metavar="ROUND",
        help="Round whose model --from takes: its number, 0 for the base model, or best. Default: the run's result.",
    ),
]


def round_to_start_from(from_run: str, from_round: str | None, config_file: Path | None) -> RoundChoice:
    """Return the value of ``--round``, after a check that it, ``--from`` and ``--config`` fit together."""
    if from_round is not None and not from_run:
        raise typer.BadParameter("--round needs --from RUN; the number of rounds is --rounds")
    if from_run and config_file is not None:
        raise typer.BadParameter("--from and --config exclude each other: both name the settings")
    return round_choice(from_round)


async def successor_of_options(
    bus: EventBus, earlier: RunStarted, choice: RoundChoice, options: Mapping[str, Any]
) -> Successor:
    """Return the run that starts from a model of an earlier one, with the changes that the options describe."""
    # A run at sites keeps them unless the options name others. Their invitations must still be valid.
    changes = await with_sites_of(bus, earlier, Draft(given_settings(options)))
    # Turn a quorum that counts updates into a fraction.
    changes = convert_counts(changes, earlier.config.users)
    successor = await successor_with(bus, earlier, choice, with_masks_expanded(changes))
    print_defaults(successor.prepared)
    return successor
