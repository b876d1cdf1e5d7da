"""``fedbus replay``: recompute a recorded run and compare it with the recording.

With another strategy, an attack or without some users, it prints instead what the models would have been.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal

import typer
from rich import box
from rich.table import Table

from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.strategies.registry import STRATEGIES_VARIABLE
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.tools.analysis.replay import ROLES, replay_run
from fedbus.agents.tools.analysis.replay.outcome import recorded_start
from fedbus.agents.tools.analysis.replay_evaluation import recorded_held_out
from fedbus.agents.tools.analysis.result_table import as_csv
from fedbus.agents.tools.analysis.what_if import Influence, OtherAggregation, OtherRound, WhatIf
from fedbus.agents.tools.cli.console import console, errors
from fedbus.agents.tools.cli.options import given_settings, option_of
from fedbus.agents.tools.cli.progress_bar import progress_bar
from fedbus.agents.tools.cli.run_source import KEPT_FROM, NO_UPDATES, recording_path
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import check_output, write_atomically
from fedbus.bus.recording.files import RecordingContent, load_recording
from fedbus.bus.recording.lines import FORMAT

SHOWN_DIFFERENCES = 50
SHOWN_USERS = 10
"""How many of the most helpful and of the most harmful users are printed. The CSV file has all."""
EACH = "each"
"""Value of ``--without`` that leaves out one user after the other."""
NOTE = (
    "Each round starts from its recorded model, because clients trained its updates from that one. To train further "
    "rounds with other settings, use fedbus fork."
)


def replay(
    file: Annotated[Path, typer.Argument(help="Recording, written by fedbus record, or folder with one.")],
    agent: Annotated[
        list[str] | None,
        typer.Option(
            "--agent", help=f"Replay only this agent: {', '.join(ROLES)}. Repeat it for several. Default: all."
        ),
    ] = None,
    strategy: Annotated[
        list[str] | None,
        typer.Option(
            "--strategy",
            metavar="NAME",
            help="Show the models that this strategy would have made: its name, or MODULE:CLASS. The class that the "
            "recorded run uses is only allowed to be imported. Repeat it to allow that and choose another one.",
        ),
    ] = None,
    strategy_set: Annotated[list[str] | None, option_of("strategy_settings")] = None,
    clip_to_median: Annotated[
        float | None,
        option_of(
            "clip_to_median",
            help="Show the models with updates clipped to this multiple of their median norm. 0: not clipped.",
        ),
    ] = None,
    attack: Annotated[
        str | None,
        option_of(
            "attack",
            help="Show the models if some users had forged their updates: see fedbus run start. none: if they had not.",
        ),
    ] = None,
    without: Annotated[
        list[str] | None,
        typer.Option(
            "--without",
            metavar="USER",
            help="Show the models without the updates of this user or visitor. Repeat it for several, or use each to "
            "compare the influence of all users on one round.",
        ),
    ] = None,
    number: Annotated[
        int | None, typer.Option("--round", min=1, help="Round for --without each. Default: the last one.")
    ] = None,
    out: Annotated[
        Path | None,
        typer.Option("--out", "-o", metavar="FILE.csv", help="Also write the table of models to this file."),
    ] = None,
) -> None:
    """Recompute the agents' events and models of a recorded run, and compare them with the recording bit by bit.

    No broker and no browser are needed. Exit with 1 if anything differs.

    With another strategy, or without some users, show instead what the model of each round would have been.
    """
    roles = [role for role in ROLES if role in (agent or ROLES)]
    # This variable lists the modules and classes that a recording may import as its strategy.
    os.environ[STRATEGIES_VARIABLE] = ",".join(
        [*filter(None, [os.environ.get(STRATEGIES_VARIABLE)]), *(strategy or ())]
    )
    if unknown := set(agent or ()) - set(ROLES):
        raise typer.BadParameter(f"{', '.join(sorted(unknown))} is not one of {', '.join(ROLES)}")
    if number is not None and EACH not in (without or ()):
        raise typer.BadParameter(f"--round needs --without {EACH}")
    if not file.exists():
        raise typer.BadParameter(
            f"{str(file)!r} does not exist; to replay a run, record it first: fedbus record RUN -o FILE.jsonl.gz"
        )
    recording = load_recording(recording_path(str(file)) or file if file.is_dir() else file)
    others = other_strategies(recording, strategy or ())
    if len(others) > 1:
        raise typer.BadParameter(f"choose one --strategy, not {' and '.join(others)}")
    if others or strategy_set or without or attack or clip_to_median is not None:
        if agent:
            raise typer.BadParameter(
                "--agent repeats the recorded decisions, so it needs the recorded strategy and users"
            )
        settings = given_settings({"strategy_set": strategy_set}).get("strategy_settings", {})
        forged: AttackSpec | Literal["none"] | None = None
        if attack is not None:
            forged = "none" if attack == "none" else AttackSpec.model_validate(attack)
        other = OtherAggregation(others[0] if others else None, settings, clip_to_median, forged, tuple(without or ()))
        _print_what_if(recording, other, number=number, out=out)
        return
    if out is not None:
        raise typer.BadParameter("--out is for the table of --strategy, --without and similar options")
    held_out, why_no_held_out = None, None
    with contextlib.ExitStack() as opened:
        if "evaluator" in roles:
            try:
                held_out = opened.enter_context(recorded_held_out(recording))
            except FedbusError as error:
                why_no_held_out = error.message
        has_updates = recording.include != "summary"
        outcome = replay_run(
            recording.events, recording.objects, roles=roles, held_out=held_out, has_updates=has_updates
        )
    console.print(f"{recording.run}: {len(recording.events)} events")
    if recording.format < FORMAT:
        console.print(f"recorded in format {recording.format}; its events were converted to format {FORMAT}")
    has = contents_of(started := recorded_start(recording.events))
    for role in roles:
        if role == "labeller" and not has.labels:
            continue
        if role == "helper" and not outcome.privacy and not agent:
            continue
        count = sum(difference.role == role for difference in outcome.differences)
        console.print(f"{role:<11}{outcome.checked[role]:>6} replayed, {count or 'none'} differ")
    if why_no_held_out is not None:
        console.print(
            f"The models were not evaluated again; only their scores were checked against the recorded details: "
            f"{why_no_held_out}",
            soft_wrap=True,
        )
    elif "evaluator" in roles and started.config.sites:
        console.print("The scores were computed from the sites' sums. Only a site can check its sums.", soft_wrap=True)
    elif "evaluator" in roles and started.config.code_digest:
        console.print("The models were not evaluated again, because the run has own code.", soft_wrap=True)
    elif "evaluator" in roles and started.config.has_held_out and held_out is None:
        console.print(
            "The scores were checked against the recorded details. To evaluate the models again, record the run with "
            "--include all.",
            soft_wrap=True,
        )
    for number, digest in sorted(outcome.models.items()):
        console.print(f"round {number:>3}  {digest}", soft_wrap=True)
    for difference in outcome.differences[:SHOWN_DIFFERENCES]:
        errors.print(str(difference), soft_wrap=True)
    if outcome.differences:
        errors.print(f"[red]{len(outcome.differences)} differences[/red]", markup=True)
        raise typer.Exit(1)
    if outcome.privacy:
        console.print(outcome.privacy, soft_wrap=True)
    if not has_updates:
        console.print(NO_UPDATES, soft_wrap=True)
    elif "aggregator" in roles:
        if outcome.first_round > 1:
            console.print(KEPT_FROM.format(outcome.first_round), soft_wrap=True)
        console.print(f"final model {outcome.final_model or 'none'}: identical to the recorded one", soft_wrap=True)


def other_strategies(recording: RecordingContent, names: Sequence[str]) -> list[str]:
    """Return the strategies to aggregate with instead of the recorded one.

    If the run used a class of its operator, the names of the class and of its module are left out. They only allow the
    recording to import it.
    """
    started = next(
        (stored.event.data for stored in recording.events if isinstance(stored.event.data, RunStarted)), None
    )
    recorded = started.config.strategy if started else ""
    allowed = (recorded, recorded.partition(":")[0]) if ":" in recorded else ()
    return [name for name in names if name not in allowed]


def _print_what_if(
    recording: RecordingContent, other: OtherAggregation, *, number: int | None, out: Path | None
) -> None:
    """Print how another aggregation changes the models of a recording, and write the table to a CSV file.

    Args:
        other: the aggregation. If it is without ``each``, the influence of each user on one round is printed.
        number: that round. Default: the last one.
        out: the CSV file. Default: none.
    """
    if out is not None:
        check_output(out, "round,")
    what_if = WhatIf(recording)
    metric = metric_of(what_if.started.config.kind)
    left_out = sorted(set(other.without) - {EACH})
    if EACH in other.without:
        with progress_bar("users") as progress:
            users = what_if.by_user(number, replace(other, without=left_out), progress)
        table, content = _users_table(users, metric), what_if.table(users, Influence)
    else:
        with progress_bar("rounds") as progress:
            rounds = what_if.by_round(other, progress)
        table, content = _rounds_table(rounds, metric), what_if.table(rounds, OtherRound)
    console.print(f"{recording.run}: {_described(what_if, other)}", soft_wrap=True)
    console.print(table)
    if what_if.first_round > 1:
        console.print(KEPT_FROM.format(what_if.first_round), soft_wrap=True)
    console.print(NOTE, soft_wrap=True)
    if out is not None:
        out.parent.mkdir(parents=True, exist_ok=True)
        write_atomically(out, as_csv(content).encode())
        console.print(str(out), soft_wrap=True)


def _described(what_if: WhatIf, other: OtherAggregation) -> str:
    """Describe the aggregation, such as "median instead of fedavg, without user-003"."""
    config, recorded = what_if.start_of(replace(other, without=())).config, what_if.started.config
    parts = [
        config.strategy if config.strategy == recorded.strategy else f"{config.strategy} instead of {recorded.strategy}"
    ]
    parts += [f"{name}={value}" for name, value in other.settings.items()]
    if other.clip_to_median is not None:
        parts.append(
            f"clipped to {other.clip_to_median:g} times the median norm" if other.clip_to_median else "unclipped"
        )
    if other.attack is not None:
        parts.append("no attack" if other.attack == "none" else f"attack {other.attack.kind}")
    if left_out := sorted(set(other.without) - {EACH}):
        parts.append(f"without {', '.join(left_out)}")
    if EACH in other.without:
        parts.append("influence of each user's update")
    return ", ".join(parts)


def _rounds_table(rounds: Sequence[OtherRound], metric: Measure) -> Table:
    table = _table("round", f"recorded {metric.name}", "instead", "change", "recorded loss", "instead", "updates")
    for row in rounds:
        table.add_row(
            str(row.round),
            metric.text(row.recorded_accuracy),
            metric.text(row.accuracy),
            metric.change(row.accuracy - row.recorded_accuracy),
            f"{row.recorded_loss:.3f}",
            f"{row.loss:.3f}",
            str(row.updates),
        )
    return table


def _users_table(users: Sequence[Influence], metric: Measure) -> Table:
    table = _table("user", f"{metric.name} without", "effect of the update", "loss without", "effect of the update")
    most = 2 * SHOWN_USERS
    shown = users if len(users) <= most else [*users[:SHOWN_USERS], *users[-SHOWN_USERS:]]
    for index, row in enumerate(shown):
        table.add_row(
            row.user,
            metric.text(row.accuracy),
            metric.change(row.accuracy_change),
            f"{row.loss:.4f}",
            f"{row.loss_change:+.4f}",
            end_section=len(users) > most and index + 1 == SHOWN_USERS,
        )
    left_out = f"; {number_of(len(users) - most, 'users')} between them are not shown" if len(users) > most else ""
    table.caption = f"round {users[0].round}, the most helpful update first{left_out}" if users else ""
    return table


def _table(*headings: str) -> Table:
    table = Table(box=box.SIMPLE_HEAD, show_edge=False, padding=(0, 1, 0, 0))
    for index, heading in enumerate(headings):
        table.add_column(heading, justify="right" if index else "left", no_wrap=index == 0)
    return table
