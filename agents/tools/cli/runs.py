"""``fedbus run start`` and ``fedbus round start``."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import LEARNING_RATE_DECAY, RunConfig
from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.agents.runtime.location import read_site
from fedbus.agents.runtime.run_control.data_models import read_run_with_model
from fedbus.agents.runtime.run_control.from_run import Successor, successor_of
from fedbus.agents.runtime.run_control.run_commands import begin_round, begin_run, new_run_name
from fedbus.agents.runtime.run_control.run_file import AnySources
from fedbus.agents.runtime.run_control.run_lookup import CONNECT_S, RoundChoice, find_run
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.agents.tools.cli import options as o
from fedbus.agents.tools.cli.console import console, errors, print_progress
from fedbus.agents.tools.cli.run_config_options import (
    DataOptions,
    fit_to_data,
    given_settings,
    is_given,
    make_config,
    round_choice,
    warn_of_shutdown,
)
from fedbus.agents.tools.cli.run_list import examples_per_user
from fedbus.agents.tools.cli.stall_diagnosis import report_if_not_started
from fedbus.bus.client import Bus
from fedbus.bus.recording.files import is_recording_name
from fedbus.bus.schemas.subjects import events_of_type, valid_token

round_app = typer.Typer(no_args_is_help=True, help="Start rounds of a run.")


def run_start(
    context: typer.Context,
    name: Annotated[str, typer.Option("--name", help="Name of the run. Default: a name with the current time.")] = "",
    start_round: Annotated[bool, typer.Option("--start-round", help="Start round 1 too.")] = False,
    settings: Annotated[
        Path | None,
        typer.Option(
            "--config", metavar="FILE.toml", help="Run file with all settings, in place of the options below."
        ),
    ] = None,
    from_run: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="RUN",
            help="Start from the model of this run, with its data and settings unless options change them.",
        ),
    ] = "",
    from_round: Annotated[
        str | None,
        typer.Option(
            "--round",
            metavar="ROUND",
            help="Round whose model --from takes: its number, 0 for the base model, or best. Default: the newest.",
        ),
    ] = None,
    users: Annotated[
        int,
        typer.Option(
            "--users", min=0, max=100_000, help="Number of simulated users, in addition to those of edge sites."
        ),
    ] = 100,
    examples: o.Examples = 20,
    rounds: o.Rounds = 10,
    seed: o.Seed = 0,
    quorum: o.Quorum = 1.0,
    fraction: o.Fraction = 1.0,
    labeller: o.Labeller = "truth",
    label_model: o.LabelModel = o.LABEL_MODEL,
    label_noise: o.LabelNoise = None,
    artifacts: o.Artifacts = o.ARTIFACTS,
    data: o.Data = o.DATA,
    held_out: o.HeldOut = None,
    partition: o.Partition = "in-order",
    site: Annotated[
        list[Path] | None,
        typer.Option(metavar="SITE.json", help="Add the users of this edge site. Repeat it for several sites."),
    ] = None,
    learning_rate: o.LearningRate = None,
    learning_rate_decay: o.LearningRateDecay = LEARNING_RATE_DECAY,
    epochs: o.Epochs = None,
    augmentations: o.Augmentations = None,
    train_on: o.TrainOn = None,
    batch_size: o.BatchSize = None,
    time_limit: o.TimeLimit = None,
    momentum: o.Momentum = 0.0,
    weight_decay: o.WeightDecay = 0.0,
    proximal: o.Proximal = 0.0,
    personal: o.Personal = None,
    ditto: o.Ditto = 0.0,
    stragglers: o.Stragglers = None,
    drop_stragglers: o.DropStragglers = False,
    held_back: o.HeldBack = 0.0,
    attack: o.Attack = None,
    encoding: o.Encoding = "float32",
    deadline: o.Deadline = 300.0,
    grace: o.Grace = 0.0,
    buffer: o.Buffer = None,
    period: o.Period = None,
    staleness_exponent: o.StalenessExponent = None,
    max_staleness: o.MaxStaleness = None,
    max_update_norm: o.MaxNorm = None,
    norm_action: o.NormAction = "reject",
    clip_to_median: o.ClipToMedian = 0.0,
    strategy: o.StrategyName = None,
    strategy_set: o.StrategySet = None,
) -> None:
    """Create a run: store its data and model on the bus, and label its examples.

    Start its first round with fedbus round start, or add --start-round. Later rounds start automatically.
    """
    run = valid_token(name or new_run_name())
    if from_round is not None and not from_run:
        raise typer.BadParameter("--round needs --from RUN; the number of rounds is --rounds")
    if from_run:
        if settings is not None:
            raise typer.BadParameter("--from and --config exclude each other: both name the settings")
        if is_recording_name(Path(from_run)):
            raise typer.BadParameter(
                f"--from needs the name of a run; to continue a recording, use fedbus simulate --from {from_run}"
            )
        choice = round_choice(from_round)
        use_running_fedbus()
        asyncio.run(_start_from(context, run, from_run, choice, start_round))
        return
    if settings is not None:
        reject_other_options(context, {"start_round"})
        file = read_run_with_model(settings, print_progress)
        if file.note:
            console.print(file.note, soft_wrap=True)
        warn_of_shutdown(file.config)
        use_running_fedbus()
        asyncio.run(_run_start(run, file.config, file.sources, start_round))
        return
    artifacts, users, examples, partition = fit_to_data(
        context, data, DataOptions(artifacts, users, examples, partition)
    )
    sites = tuple(site or ())
    all_users = users + sum(len(read_site(path).users) for path in sites)
    if not all_users:
        raise typer.BadParameter("0 needs a --site", param_hint="'--users'")
    config = make_config(
        artifacts=artifacts,
        data=data,
        users=all_users,
        images=examples,
        rounds=rounds,
        seed=seed,
        quorum=quorum,
        fraction=fraction,
        labeller=labeller,
        label_model=label_model,
        label_noise=label_noise,
        learning_rate=learning_rate,
        learning_rate_decay=learning_rate_decay,
        epochs=epochs,
        augmentations=augmentations,
        select=train_on,
        batch_size=batch_size,
        time_limit=time_limit,
        momentum=momentum,
        weight_decay=weight_decay,
        proximal=proximal,
        personal=personal,
        ditto=ditto,
        stragglers=stragglers,
        drop_stragglers=drop_stragglers,
        held_back=held_back,
        attack=attack,
        encoding=encoding,
        deadline=deadline,
        grace=grace,
        buffer=buffer,
        period=period,
        staleness_exponent=staleness_exponent,
        max_staleness=max_staleness,
        max_update_norm=max_update_norm,
        over_norm=norm_action,
        clip_to_median=clip_to_median,
        strategy=strategy,
        strategy_set=strategy_set,
    )
    use_running_fedbus()
    asyncio.run(_run_start(run, config, RunSources(artifacts, data, held_out, partition, sites), start_round))


def reject_other_options(context: typer.Context, allowed: Collection[str]) -> None:
    """Reject options that --config replaces, because it would be unclear which of the two values applies."""
    for name in context.params.keys() - {"name", "settings", *allowed}:
        if is_given(context, name):
            raise typer.BadParameter(f"--{name.replace('_', '-')} belongs in the file of --config")


def _print_started(started: RunStarted, start_round: bool) -> None:
    run, config = started.run, started.config
    users = f"{number_of(config.users, 'users')} with {examples_per_user(started)} each"
    console.print(f"{run}: {users}, {number_of(config.rounds, 'rounds')}, {config.strategy}")
    if start_round:
        console.print(f"round 1 started; follow it with: fedbus watch {run}")
    else:
        console.print(f"start its first round with: fedbus round start {run}")


async def _run_start(run: str, config: RunConfig, sources: AnySources, start_round: bool) -> None:
    async with Bus.connect(name="cli", wait_s=CONNECT_S) as bus:
        await _begin(bus, run, config, sources, start_round)


async def _start_from(context: typer.Context, run: str, from_run: str, choice: RoundChoice, start_round: bool) -> None:
    async with Bus.connect(name="cli", wait_s=CONNECT_S) as bus:
        before = await find_run(bus, from_run)
        new = await successor_of(bus, before, choice, given_settings(context, before.config.users))
        warn_of_shutdown(new.file.config)
        await _begin(bus, run, new.file.config, new.file.sources, start_round, successor=new)


async def _begin(
    bus: Bus, run: str, config: RunConfig, sources: AnySources, start_round: bool, *, successor: Successor | None = None
) -> None:
    started = await begin_run(bus, run, config, sources)
    if start_round:
        await bus.publish(RoundStarted(run=run, round=1))
    if successor:
        if successor.warning:
            errors.print(successor.warning, soft_wrap=True)
        console.print(f"{run} starts from {successor}", soft_wrap=True)
        ended = await bus.find(events_of_type(RunFinished.TYPE, successor.run))
        if ended and isinstance(ended.event.data, RunFinished) and ended.event.data.status == "failed":
            errors.print(
                f"{run} has the settings of {successor.run} except for your changes, and {successor.run} failed: "
                f"{ended.event.data.reason}",
                soft_wrap=True,
            )
    _print_started(started, start_round)
    await report_if_not_started(bus, run)


@round_app.command("start")
def round_start(
    run: Annotated[str, typer.Argument(help="Name of the run.")],
    number: Annotated[int, typer.Option("--round", min=1, help="Number of the round.")] = 1,
    quorum: Annotated[
        float | None,
        typer.Option(
            "--quorum",
            min=0.0001,
            max=1,
            help="Fraction of the round's users whose updates close it. Default: the run's quorum.",
        ),
    ] = None,
    deadline: Annotated[
        float | None,
        typer.Option(
            "--deadline",
            min=1,
            max=86_400,
            help="Seconds to wait for the quorum before the round is extended. Default: the run's deadline.",
        ),
    ] = None,
    fraction: Annotated[
        float | None,
        typer.Option(
            "--fraction",
            min=0.0001,
            max=1,
            help="Fraction of the run's users that the round selects. Default: the run's fraction.",
        ),
    ] = None,
) -> None:
    """Start the first round of a run. Later rounds start automatically.

    You can request the next round in advance to give it a different quorum, deadline or fraction. The command publishes
    round.started, which any NATS client with an operator login can do too.
    """
    use_running_fedbus()
    asyncio.run(
        _round_start(RoundStarted(run=run, round=number, quorum=quorum, deadline_s=deadline, fraction=fraction))
    )


async def _round_start(request: RoundStarted) -> None:
    run, number = request.run, request.round
    async with Bus.connect(name="cli", wait_s=CONNECT_S) as bus:
        created = await begin_round(bus, request)
        console.print(f"round {number} of {run} {'started' if created else 'was started before'}")
        if created:
            await report_if_not_started(bus, run)
        elif (ended := await bus.find(events_of_type(RunFinished.TYPE, run))) is not None:
            assert isinstance(ended.event.data, RunFinished)
            errors.print(
                f"{run} has ended: {ended.event.data.status}. Continue with its model: fedbus run start --from {run}",
                soft_wrap=True,
            )
            raise typer.Exit(1)
