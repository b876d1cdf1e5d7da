"""Start work on a running fedbus: a run with ``fedbus run start``, or one of its rounds with ``fedbus round start``."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any

import typer

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.events import RoundStarted, RunStarted
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.runtime.public_runs import missing_defence
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.files import is_recording_name
from fedbus.bus.schemas.subjects import valid_token
from fedbus.bus.schemas.values import MAX_USERS
from fedbus.cli.runs.run_show import examples_per_user
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached, researchers_address, warn_of_restore
from fedbus.cli.shared.console import console, errors
from fedbus.cli.shared.from_options import FromRound, FromRun, round_to_start_from, successor_of_options
from fedbus.cli.shared.options import option_of, with_settings
from fedbus.cli.shared.round_option import round_choice
from fedbus.cli.shared.run_options import ConfigFile, RunName, prepare_in_terminal, print_notices, request_of
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.cli.shared.token_options import for_researchers
from fedbus.cli.watching.run_phrases import steps_after_a_round
from fedbus.cli.watching.stall_diagnosis import report_if_not_started
from fedbus.data.wording import number_of
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.preparing.raw_sources import is_raw
from fedbus.preparing.sites.adapting import adapted_to_sites
from fedbus.requests.request import RunRequest, new_run_name
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.lookup import end_of, find_run
from fedbus.runs.models import RoundChoice
from fedbus.runs.site_restart import how_to_go_on
from fedbus.runs.steering import begin_round, round_to_request
from fedbus.runs.undo import go_back, take_out
from fedbus.starting.begin import begin_run, check_free
from fedbus.starting.from_run import Successor

_QUORUM = all_settings()["quorum.fraction"]
"""The setting whose help and limits ``round start --quorum`` uses. Unlike ``run start``, it takes only a fraction."""
round_app = typer.Typer(no_args_is_help=True, help="Start rounds of a run.")


@for_researchers
@with_settings(has_sites=True, users={"limits": {"ge": 1, "le": MAX_USERS}})
def run_start(
    name: RunName = "",
    start_round: Annotated[bool, typer.Option("--start-round", help="Start round 1 too.")] = False,
    config_file: ConfigFile = None,
    from_run: FromRun = "",
    from_round: FromRound = None,
    **options: Any,
) -> None:
    """Create a run: store its data and model on the bus, and label its examples.

    Start its first round with fedbus round start, or add --start-round. Later rounds start automatically.

    With --sites and --classes, the sites need only unlabelled photos. Each round then comes on request.
    """
    run = valid_token(name or new_run_name())
    choice = round_to_start_from(from_run, from_round, config_file)
    if is_recording_name(Path(from_run)):
        raise typer.BadParameter(
            f"--from needs the name of a run; to continue a recording, use fedbus simulate --from {from_run}"
        )
    if from_run:
        asyncio.run(_start_from(options, run, from_run, choice, start_round))
        return
    request = request_of(options, config_file)
    has_sites = request.draft.is_on(fields.SITES)
    if researchers_address() and not has_sites:
        raise typer.BadParameter("a researcher starts only runs at sites; add --sites")
    # Connect early if unprepared data make the preparation slow, or if it depends on a live bus.
    if is_raw(request.source(fields.DATA)) or has_sites or fields.VISITORS in request.draft:
        request = asyncio.run(_checked(run, request))
    asyncio.run(_run_start(run, prepare_in_terminal(request), start_round))


async def _checked(run: str, request: RunRequest) -> RunRequest:
    """Return the request as one for a live run, with the final names of its sites.

    This finds a missing broker, a taken name or an uninvited site before a preparation that can take minutes.
    """
    async with reached("cli", writes=True) as bus:
        await check_free(bus, run)
        await warn_of_restore(bus)
        return await request.at_invited(bus)


async def _run_start(run: str, prepared: PreparedRun, start_round: bool) -> None:
    async with reached("cli", writes=True) as bus:
        await _begin(bus, run, prepared, start_round)


async def _start_from(
    options: Mapping[str, Any], run: str, from_run: str, choice: RoundChoice, start_round: bool
) -> None:
    async with reached("cli", writes=True) as bus:
        successor = await successor_of_options(bus, await find_run(bus, from_run), choice, options)
        await _begin(bus, run, successor.prepared, start_round, successor=successor)


async def _begin(
    bus: EventBus, run: str, prepared: PreparedRun, start_round: bool, *, successor: Successor | None = None
) -> None:
    """Start a prepared run, and print what it is and what to do next. ``successor`` is set for ``--from``."""
    # Sites with a privacy budget take part only in a run with noise.
    prepared, site_notices = await adapted_to_sites(bus, prepared)
    config = prepared.config
    print_notices(site_notices + await start_notices(prepared, bus.objects))
    started = await begin_run(bus, run, config, prepared.sources, first_round=start_round)
    if successor:
        await _print_origin(bus, run, successor)
    # A fit has no strategy.
    method = f"{config.fit_in_words} from sums" if config.fit else config.strategy
    console.print(f"{run}: {_describe_users(started)}, {config.rounds_in_words}, {method}")
    if config.population.shares_model:
        origin = "http://localhost:8000" if await missing_defence(bus, started) else "https://shop.example"
        console.print(
            f"get a link and HTML for visitors with: fedbus token create --role train --run {run} --origin {origin}",
            soft_wrap=True,
        )
    if config.sites:
        console.print(
            f"it waits for each site's approval, unless the site has --no-ask: fedbus site approve {run}",
            soft_wrap=True,
        )
    if start_round:
        console.print(f"round 1 started; follow it with: fedbus watch {run}")
    else:
        console.print(f"start its first round with: fedbus round start {run}")
    if config.teaches_sites:
        console.print(*steps_after_a_round(run), sep="\n", soft_wrap=True)
    await _report_if_stalled(bus, run)


async def _print_origin(bus: EventBus, run: str, successor: Successor) -> None:
    """Print the model of an earlier run from which a run starts, and any reason to doubt it."""
    if successor.warning:
        errors.print(successor.warning, soft_wrap=True)
    console.print(f"{run} starts from {successor}", soft_wrap=True)
    for note in successor.notes:
        console.print(note, soft_wrap=True)
    ended = await end_of(bus, successor.run)
    if ended and ended.status == "failed":
        errors.print(
            f"{run} has the settings of {successor.run} except for your changes, and {successor.run} failed: "
            f"{ended.reason}",
            soft_wrap=True,
        )


def _describe_users(started: RunStarted) -> str:
    config = started.config
    if config.sites:
        return f"{number_of(len(config.sites), 'sites')} ({', '.join(config.sites)})"
    if config.population.takes_places:
        return f"{number_of(config.users, 'visitors')} in a round"
    return f"{number_of(config.users, 'users', commas=False)} with {examples_per_user(started)} each"


async def _report_if_stalled(bus: EventBus, run: str) -> None:
    """Print what the run is waiting for. That needs the agents' heartbeats, which only the broker (``Bus``) has."""
    if isinstance(bus, Bus):
        await report_if_not_started(bus, run)


@round_app.command("start")
@for_researchers
@asynchronous
async def round_start(
    run: RunArgument,
    number: Annotated[
        int | None,
        typer.Option("--round", min=1, help="Number of the round. Default: 1, or the next if rounds come on request."),
    ] = None,
    quorum: Annotated[
        float | None,
        option_of("quorum.fraction", help=_QUORUM.help, limits=_QUORUM.limits, default_text="the run's quorum"),
    ] = None,
    deadline: Annotated[float | None, option_of("quorum.deadline_s", default_text="the run's deadline")] = None,
    fraction: Annotated[float | None, option_of("fraction", default_text="the run's fraction")] = None,
    from_round: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="ROUND",
            help="With visitors: drop the open round, and go back to the model of this one: its number, 0 or best.",
        ),
    ] = None,
    without: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ROUND|VISITOR",
            help="With class sums of visitors: take out the labels of this round or visitor. Repeat it for several.",
        ),
    ] = None,
) -> None:
    """Start the first round of a run. Later rounds start automatically.

    If sites label their own photos, each round comes on request: this starts the next one, with their newest labels.

    You can request the next round in advance to give it a different quorum, deadline or fraction. The command publishes
    round.started, which any NATS client with an operator login can do too.
    """
    request = RoundStarted(run=run, round=number or 1, quorum=quorum, deadline_s=deadline, fraction=fraction)
    async with reached("cli", writes=True) as bus:
        # This is true if --round, --quorum, --deadline or --fraction differs from its default.
        has_settings = request != RoundStarted(run=run, round=1)
        # ``--without`` and ``--from`` repair a run with visitors, instead of starting a round in the usual way.
        if without:
            # This needs a model that is solved from class sums, from which answers can be subtracted again.
            if has_settings or from_round is not None:
                raise typer.BadParameter("--without takes no other option")
            rounds = [int(part) for part in without if part.isdecimal()]
            visitors = [part for part in without if not part.isdecimal()]
            console.print(await take_out(bus, run, rounds=rounds, visitors=visitors), soft_wrap=True)
            return
        if from_round is not None:
            if has_settings:
                raise typer.BadParameter("--from takes no other option")
            earlier, number = await go_back(bus, run, round_choice(from_round))
            console.print(f"{run} went back to the model of round {earlier}, and continues with round {number}")
            return
        number = number or await round_to_request(bus, run)
        created = await begin_round(bus, request.model_copy(update={"round": number}))
        console.print(f"round {number} of {run} {'started' if created else 'was started before'}")
        if created:
            await _report_if_stalled(bus, run)
        elif (ended := await end_of(bus, run)) is not None:
            advice = how_to_go_on(run, (await find_run(bus, run)).config)
            errors.print(f"{run} has ended: {ended.status}; {advice}", soft_wrap=True)
            raise typer.Exit(1)
