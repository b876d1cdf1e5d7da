"""``fedbus fork``: continue a run from one of its rounds with other settings."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.agents.core.schemas.name_value import parse_settings
from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.agents.core.views.best import name_of
from fedbus.bus.client import Bus
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.subjects import valid_token
from fedbus.cli.experiments.simulate import (
    Devices,
    IncludedObjects,
    OutFolder,
    Outputs,
    RecordingFile,
    simulate_and_write,
)
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console
from fedbus.cli.shared.round_option import round_choice
from fedbus.cli.shared.run_options import print_notices
from fedbus.cli.shared.run_source import RunOrRecording, opened_run
from fedbus.cli.shared.shared_options import Workers
from fedbus.cli.watching.stall_diagnosis import report_if_not_started
from fedbus.data.wording import number_of
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.replays.bundled_objects import examples_and_model
from fedbus.requests.request import new_run_name
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.models import RoundChoice
from fedbus.simulation.copied_sources import CopiedSources, copy_sources
from fedbus.simulation.simulate import SimulationOptions
from fedbus.starting.begin import begin_run
from fedbus.starting.forking import Fork, fork_of, put_fork_sources


@claims("out")
def fork(
    run: RunOrRecording,
    at: Annotated[
        str,
        typer.Option(
            "--at", metavar="ROUND", help="Round to continue after: its number, 0 for the base model, or best."
        ),
    ],
    changes: Annotated[
        list[str] | None,
        typer.Option(
            "--set",
            metavar="NAME=VALUE",
            help="Setting that differs from the run's, named as in run files, such as training.epochs=2. Repeat it for "
            "several. rounds counts only the new rounds. training.learning_rate is the rate of the original run's "
            "round 1: the decay of earlier rounds still applies.",
        ),
    ] = None,
    name: Annotated[str, typer.Option("--name", help="Name of the new run. Default: a name with the time.")] = "",
    live: Annotated[
        bool, typer.Option("--live", help="Let the clients of the running fedbus train, instead of simulating.")
    ] = False,
    workers: Workers = None,
    devices: Devices = None,
    recording: RecordingFile = None,
    out: OutFolder = None,
    include: IncludedObjects = "summary",
) -> None:
    """Continue a run from one of its rounds with other settings, in a simulation.

    Seeds, selected users, learning rate and momentum continue too. So a fork without --set repeats the rest of the run,
    if its rounds wait for all updates. With differential privacy, a fork spends a new budget.
    """
    fork_name = valid_token(name or new_run_name("fork"))
    choice = round_choice(at, "--at")
    settings = parse_changes(changes or [])
    if live:
        if workers or devices or recording or out or include != "summary":
            raise typer.BadParameter("--live excludes the options of simulations, such as --out")
        asyncio.run(_start_live(run, fork_name, choice, settings))
        return
    outputs = Outputs.checked(out, recording, include, source=run)
    with temporary_folder("fork") as folder:
        file, copies = asyncio.run(_copied(run, choice, settings, folder))
        simulate_and_write(fork_name, file, SimulationOptions(workers, devices), copies, outputs)


def parse_changes(texts: list[str]) -> dict[str, Any]:
    """Return the values of ``--set``, nested as in a run file. Raise ``typer.BadParameter`` if one cannot be read."""
    try:
        return nested(parse_settings(texts, "--set", as_json=True))
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


async def _copied(
    run: str, choice: RoundChoice, settings: dict[str, Any], folder: Path
) -> tuple[PreparedRun, CopiedSources]:
    """Return the fork's settings, and copies of its data and model in memory and ``folder``. Print where it starts.

    With the copies, the simulation no longer needs the original run's broker or recording.
    """
    async with opened_run(run, command="fork") as source:
        bus = source.bus
        started = source.started
        if isinstance(bus, MemoryBus):
            # The run comes from a recording, which can omit the examples and model files that are bundled with fedbus.
            bus.objects.contents.update(examples_and_model(started, bus.objects.contents))
        new = await fork_of(bus, started, choice, settings)
        copies = await copy_sources(bus, new.sources, folder)
        for ref in new.states.values():
            await copies.objects.put(await bus.objects.get(ref))
    _print_start(new)
    sources = await put_fork_sources(copies.objects, new)
    return replace(new.successor.prepared, sources=sources), copies


async def _start_live(run: str, name: str, choice: RoundChoice, settings: dict[str, Any]) -> None:
    """Start the fork on the running fedbus, whose object store already has the data and the model."""
    async with opened_run(run, command="fork") as source:
        if not isinstance(source.bus, Bus):
            raise typer.BadParameter("--live continues runs of the running fedbus, not recordings")
        new = await fork_of(source.bus, source.started, choice, settings)
        print_notices(await start_notices(new.successor.prepared, source.bus.objects))
        await begin_run(source.bus, name, new.config, await put_fork_sources(source.bus.objects, new), first_round=True)
        _print_start(new)
        console.print(f"{name} has started: fedbus watch {name}", soft_wrap=True)
        await report_if_not_started(source.bus, name)


def _print_start(new: Fork) -> None:
    origin = new.successor
    console.print(
        f"{origin.run} continues after {name_of(origin.round)} with {number_of(new.config.rounds, 'rounds')}",
        soft_wrap=True,
    )
