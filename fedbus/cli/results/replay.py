"""``fedbus replay``: recompute a recorded run and compare it with the recording.

With another strategy, an attack or without some users, it prints instead what the models would have been.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Literal

import typer

from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.strategies.registry import STRATEGIES_VARIABLE
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.wording import wording_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.recording.files import RecordingContent, load_recording
from fedbus.bus.recording.migration import FORMAT
from fedbus.cli.results.replay_what_if import EACH, print_what_if
from fedbus.cli.shared.console import console, errors, print_warnings
from fedbus.cli.shared.options import given_settings, option_of
from fedbus.cli.shared.run_source import KEPT_FROM, NO_UPDATES, recording_path
from fedbus.replays.outcome import ROLES, Replay, Role
from fedbus.replays.recorded import first_start, recorded_start
from fedbus.replays.replay import replay_run
from fedbus.replays.scoring import recorded_held_out
from fedbus.replays.what_if import OtherAggregation

SHOWN_DIFFERENCES = 50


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
    requested = agent or ROLES
    roles = [role for role in ROLES if role in requested]
    _allow_strategies(strategy or ())
    if unknown := set(requested) - set(ROLES):
        raise typer.BadParameter(f"{', '.join(sorted(unknown))} is not one of {', '.join(ROLES)}")
    if number is not None and EACH not in (without or ()):
        raise typer.BadParameter(f"--round needs --without {EACH}")
    if not file.exists():
        raise typer.BadParameter(
            f"{str(file)!r} does not exist; to replay a run, record it first: fedbus record RUN -o FILE.jsonl.gz"
        )
    if file.is_dir():
        file = recording_path(str(file)) or file
    recording = load_recording(file)
    others = other_strategies(recording, strategy or ())
    if len(others) > 1:
        raise typer.BadParameter(f"choose one --strategy, not {' and '.join(others)}")
    asks_what_if = others or strategy_set or without or attack or clip_to_median is not None
    if asks_what_if:
        if agent:
            raise typer.BadParameter(
                "--agent repeats the recorded decisions, so it needs the recorded strategy and users"
            )
        settings = given_settings({"strategy_set": strategy_set}).get("strategy_settings", {})
        # None keeps the recorded run's attack, and "none" removes it.
        forged: AttackSpec | Literal["none"] | None = None
        if attack is not None:
            forged = "none" if attack == "none" else AttackSpec.model_validate(attack)
        other_strategy = others[0] if others else None
        omitted_users = tuple(without or ())
        other = OtherAggregation(other_strategy, settings, clip_to_median, forged, omitted_users)
        print_what_if(recording, other, number=number, out=out)
        return
    if out is not None:
        raise typer.BadParameter("--out is for the table of --strategy, --without and similar options")
    _print_replay(recording, roles, are_chosen=bool(agent))


def _allow_strategies(names: Sequence[str]) -> None:
    """Add these names to the environment variable that lists the strategies which may be imported.

    A recording names its strategy, and importing that runs code. So the user has to allow each module or class.
    """
    if allowed := os.environ.get(STRATEGIES_VARIABLE):
        names = [allowed, *names]
    os.environ[STRATEGIES_VARIABLE] = ",".join(names)


def _print_replay(recording: RecordingContent, roles: Sequence[Role], *, are_chosen: bool) -> None:
    """Replay these agents, and print the result. ``are_chosen`` says whether the user named them with --agent."""
    held_out = None
    why_no_held_out = None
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
    if recording.format < FORMAT.number:
        console.print(f"recorded in format {recording.format}; its events were converted to format {FORMAT.number}")
    started = recorded_start(recording.events)
    has = contents_of(started)
    for role in roles:
        # A run whose labels stay with its sites or visitors has no labeller.
        if role == "labeller" and not has.labels:
            continue
        # Only a protected run has a text in `outcome.privacy`.
        if role == "helper" and not outcome.privacy and not are_chosen:
            continue
        count = sum(difference.role == role for difference in outcome.differences)
        console.print(f"{role:<11}{outcome.checked[role]:>6} replayed, {count or 'none'} differ")
    note = _note_on_scores(started, why_no_held_out, has_examples=held_out is not None)
    if note and "evaluator" in roles and "evaluator" not in outcome.own_agents:
        console.print(note, soft_wrap=True)
    for role, name in outcome.own_agents.items():
        console.print(f"The {role} {name!r} is not built in, so its results were taken as recorded.", soft_wrap=True)
    print_warnings(outcome.warnings)
    _print_verdict(outcome, roles, has_updates=has_updates)


def _note_on_scores(started: RunStarted, why_no_held_out: str | None, *, has_examples: bool) -> str:
    """Return how the scores were checked if the models could not be evaluated again, or else ""."""
    if why_no_held_out is not None:
        return (
            "The models were not evaluated again; only their scores were checked against the recorded details: "
            f"{why_no_held_out}"
        )
    # This note exists if sites measured the scores, on examples that no recording contains.
    if note := wording_of(started).replayed_scores:
        return note
    if started.config.learning.has_own_scores:
        return "The models were not evaluated again, because the run has own code."
    if started.config.has_held_out and not has_examples:
        return (
            "The scores were checked against the recorded details. To evaluate the models again, record the run with "
            "--include all."
        )
    return ""


def _print_verdict(outcome: Replay, roles: Sequence[Role], *, has_updates: bool) -> None:
    """Print the digests of the replayed models, and whether all is identical. Exit with 1 if it is not."""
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

    ``--strategy`` has two purposes. If the run used a custom strategy, ``MODULE:CLASS``, then naming that class or its
    module only allows the import. Such names are left out here. Any other name asks for another aggregation.
    """
    started = first_start(recording.events)
    recorded = started.config.strategy if started else ""
    allowed = (recorded, recorded.partition(":")[0]) if ":" in recorded else ()
    return [name for name in names if name not in allowed]
