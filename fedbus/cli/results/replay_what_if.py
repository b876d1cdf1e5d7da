"""Print what the models of a recorded run would have been with another aggregation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from rich.table import Table

from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.views.chance import shown_change
from fedbus.agents.core.views.metric import metric_of
from fedbus.bus.process.outputs import Output
from fedbus.bus.recording.files import RecordingContent
from fedbus.cli.shared.console import console
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.run_source import KEPT_FROM
from fedbus.data.wording import number_of
from fedbus.replays.what_if import Influence, OtherAggregation, OtherRound, WhatIf
from fedbus.result_tables.terminal import ruled_table
from fedbus.result_tables.typed import as_csv

_TABLES = Output("table of a replay")
SHOWN_USERS = 10
"""How many of the most helpful and of the most harmful users are printed. The CSV file has all."""
EACH = "each"
"""Value of ``--without`` that leaves out one user after the other."""
NOTE = (
    "Each round starts from its recorded model, because clients trained its updates from that one. To train further "
    "rounds with other settings, use fedbus fork."
)


def print_what_if(
    recording: RecordingContent, other: OtherAggregation, *, number: int | None, out: Path | None
) -> None:
    """Print how another aggregation changes the models of a recording, and write the table to a CSV file.

    Args:
        other: the aggregation to try. ``other.without`` lists users to leave out. If it contains ``EACH``, the table
            shows the influence of each user's update on one round, instead of all rounds.
        number: the round for ``EACH``. Default: the last one.
        out: the CSV file. Default: none.
    """
    if out is not None:
        _TABLES.check(out)
    what_if = WhatIf(recording)
    metric = metric_of(what_if.started.config.kind)
    left_out = sorted(set(other.without) - {EACH})
    if EACH in other.without:
        with progress_bar("users") as progress:
            users = what_if.by_user(number, replace(other, without=left_out), progress)
        table = _users_table(users, metric)
        content = what_if.table(users, Influence)
    else:
        with progress_bar("rounds") as progress:
            rounds = what_if.by_round(other, progress)
        table = _rounds_table(rounds, metric)
        content = what_if.table(rounds, OtherRound)
    console.print(f"{recording.run}: {_described(what_if, other)}", soft_wrap=True)
    console.print(table)
    if what_if.first_round > 1:
        # The objects of the earlier rounds had expired, so the table lacks these rounds.
        console.print(KEPT_FROM.format(what_if.first_round), soft_wrap=True)
    console.print(NOTE, soft_wrap=True)
    if out is not None:
        _TABLES.write(out, as_csv(content).encode())
        console.print(str(out), soft_wrap=True)


def _described(what_if: WhatIf, other: OtherAggregation) -> str:
    """Describe the aggregation, such as "median instead of fedavg, without user-003"."""
    strategy = what_if.start_of(replace(other, without=())).config.strategy
    recorded = what_if.started.config.strategy
    parts = [strategy if strategy == recorded else f"{strategy} instead of {recorded}"]
    parts += [f"{name}={value}" for name, value in other.settings.items()]
    # None keeps the recorded clipping, and 0 switches it off.
    if other.clip_to_median:
        parts.append(f"clipped to {other.clip_to_median:g} times the median norm")
    elif other.clip_to_median == 0:
        parts.append("unclipped")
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
            metric.change(shown_change(metric, row.recorded_accuracy, row.accuracy)),
            f"{row.recorded_loss:.3f}",
            f"{row.loss:.3f}",
            str(row.updates),
        )
    return table


def _users_table(users: Sequence[Influence], metric: Measure) -> Table:
    """Return a table of both ends of ``users``, which is sorted from the most helpful update to the most harmful."""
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
    table = ruled_table(headings, padding=(0, 1, 0, 0))
    table.columns[0].no_wrap = True
    return table
