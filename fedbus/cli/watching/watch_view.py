"""Draw one frame of ``fedbus watch``, for a terminal of any size.

The *head* of a frame has the run's status, its progress and the charts of ``watch_charts.py``. The tables of
``watch_tables.py`` share the remaining lines.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.core.views.metric import BEST_MARK
from fedbus.cli.shared.console import one_line
from fedbus.cli.shared.terminal_layout import frame, is_plain
from fedbus.cli.shared.terminal_text import bar, cells, clock, packed, rate
from fedbus.cli.watching.run_phrases import attack_text, noun_of
from fedbus.cli.watching.stall_diagnosis import status_with
from fedbus.cli.watching.waiting_lines import waiting_line
from fedbus.cli.watching.watch_charts import LABEL_WIDTH, labelled_row, score_rows
from fedbus.cli.watching.watch_tables import latest_listing, rounds_listing, site_listings, work_listing
from fedbus.data.wording import number_of
from fedbus.reports.build import visitors_report
from fedbus.reports.text.visitors import visitor_lines
from fedbus.runs.views.pace import about, time_left
from fedbus.runs.views.privacy import privacy_of
from fedbus.runs.views.round import RoundView, seconds_between
from fedbus.runs.views.run import RunView

TWO_COLUMN_WIDTH = 116
"""Terminal width, in columns, from which the table of rounds is drawn next to the clients and the latest events."""
FULL_HEIGHT = 18
"""Below this height in lines, the loss is shown only in the table, and users only as counts."""
TABLE_WIDTH = 66
"""Columns of the table of rounds, if other tables are next to it."""
BAR_WIDTH = 40
"""Columns of the longest progress bar."""
BAR_TEXT = 43
"""Columns that stay free for the text after the bar."""
SPARK_WIDTH = 40
"""Columns of the longest chart."""
SPARK_TEXT = 40
"""Columns that stay free for the texts around a chart."""
STATUS_STYLES = {"completed": "bold green", "failed": "bold red", "held up": "bold red", "cancelled": "bold yellow"}


class StateLook(NamedTuple):
    """How users in one state are drawn: each as a character, which the legend explains with the label."""

    label: str
    block_character: str
    plain_character: str
    style: str


STATES = {
    "accepted": StateLook("accepted", "█", "#", "green"),
    "submitted": StateLook("uploaded", "▓", "=", "cyan"),
    "working": StateLook("working", "▒", "+", "yellow"),
    "assigned": StateLook("assigned", "░", "-", "blue"),
    "labelled": StateLook("labelled", "·", ".", "dim"),
    "waiting": StateLook("waiting", "_", "_", "dim"),
    "stale": StateLook("stale", "~", "~", "magenta"),
    "excused": StateLook("excused", "o", "o", "dim"),
    "rejected": StateLook("rejected", "×", "x", "red"),
}
"""The states of a user, in the order of drawing.

A user is waiting until the server has labelled its examples. In each round, it then goes from assigned through working
and submitted to accepted or rejected. A stale update does not count, for example because its round had already ended.
An excused user is a site without which the round goes on."""


@dataclass(frozen=True)
class RunPicture:
    """A drawing of ``view`` at the time ``now``. It has at most ``height`` lines and fits any terminal width.

    ``latest`` are lines about the latest events, newest last. Any of the ``obstacles`` replaces the estimates.
    """

    view: RunView
    now: datetime
    height: int
    latest: Sequence[str] = ()
    obstacles: Sequence[Obstacle] = ()

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Render the lines for this console."""
        head = self._head(options.max_width, plain=is_plain(options))
        latest = latest_listing(self.latest)
        if self.view.has.study:
            # A study has no scores to list, and the head names the sites that it waits for.
            return frame(console, options, self.height, head, [latest])
        if self.view.has.named_users:
            rounds, sites = site_listings(self.view)
            # Below this last frame, ``fedbus watch`` prints the sites' scores with their notes in full.
            is_repeated = self.view.has.side_by_side and (self.view.finished or self.view.is_idle)
            listings = [rounds, latest] if is_repeated else [rounds, sites, latest]
            return frame(console, options, self.height, head, listings)
        rounds = rounds_listing(self.view)
        # The table about the clients' work goes below that of the rounds, or with the events into a right column.
        work = work_listing(self.view)
        if options.max_width < TWO_COLUMN_WIDTH:
            return frame(console, options, self.height, head, [rounds, work, latest])
        width = TABLE_WIDTH
        if self.view.criterion != Criterion():
            # Another measure than the default selects the best round. Its column needs room for the mark of that round.
            width += 1 + len(BEST_MARK)
        return frame(console, options, self.height, head, [rounds], [work, latest], width)

    def _head(self, width: int, *, plain: bool) -> Iterator[RenderableType]:
        """Yield the lines above the tables. A low terminal gets only the first privacy note and the first score."""
        view = self.view
        is_tall = self.height >= FULL_HEIGHT
        yield self._headline()
        yield from self._situation()
        attack = attack_text(view.started) if view.started else ""
        if attack:
            yield labelled_row("attack", (attack, "red"))
        if privacy := privacy_of(view):
            notes = privacy.notes if is_tall else privacy.notes[:1]
            yield labelled_row("privacy", privacy.line)
            yield one_line((" ".join(notes), "dim"), wraps=True)
        if view.started is not None and view.finished is None:
            newest = view.newest_round
            if view.has.pace and newest is not None and newest.phase == "open":
                yield self._progress(newest, width, plain=plain)
            # Any visitor can take a place, so there is no fixed list of users to draw.
            if not view.has.places:
                yield from _users(view, newest, width - LABEL_WIDTH, plain=plain, drawn=is_tall)
        if speed := self._pace():
            yield labelled_row("total" if view.finished else "speed", speed)
        chart_width = max(1, min(SPARK_WIDTH, width - SPARK_TEXT))
        scores = list(score_rows(view, chart_width, plain=plain))
        yield from scores if is_tall else scores[:1]
        # There are no such lines in a run without visitors.
        for label, line in visitor_lines(visitors_report(view)).items():
            yield labelled_row(label, line)

    def _headline(self) -> RenderableType:
        """Return the first line: the run's name, status, rounds, elapsed time and time left."""
        view = self.view
        status = status_with(view.status, self.obstacles)
        took = seconds_between(view.started_at, view.last_at if view.finished else self.now) or 0
        text = f"{_rounds_clause(view)}, {clock(took)}"
        left = None if self.obstacles else time_left(view, self.now).run
        if left is not None:
            text += f", {about(left)} to go"
        return one_line((view.run, "bold"), ": ", (status, STATUS_STYLES.get(status, "bold cyan")), text)

    def _situation(self) -> Iterator[RenderableType]:
        """Yield what the run waits for or why it has ended, and then what is missing."""
        view = self.view
        waits = waiting_line(view)
        if view.finished is None:
            yield one_line((waits, "dim"), wraps=view.has.named_users)
        elif view.finished.reason:
            reason = view.finished.reason
            # Append the error code of the round that ended the run, but not of failures that the run survived.
            for round_ in view.rounds.values():
                failure = round_.rules.failed
                if failure and failure.code and not view.has.survives(failure.code):
                    reason += f" [{failure.code}]"
            # A completed run can have a reason too, such as early stopping or a spent privacy budget. That is no error.
            style = "" if view.status == "completed" else "red"
            yield one_line((reason, style), wraps=True)
        for obstacle in self.obstacles:
            if str(obstacle) != waits:
                yield one_line((str(obstacle), "red" if obstacle.is_fault else "yellow"), wraps=True)

    def _progress(self, round_: RoundView, width: int, *, plain: bool) -> RenderableType:
        """Return the bar that shows how much of its quorum the open round has."""
        # A round on request needs only one site, but usually waits for all.
        expected = round_.users if self.view.has.rounds_on_request else round_.quorum
        text = f" {round_.counted} of {expected} updates"
        left = None if self.obstacles else time_left(self.view, self.now).round
        # The speed of one site says nothing about that of another.
        if left is not None and not self.view.has.named_users:
            text += f", {about(left)} to go"
        size = max(8, min(BAR_WIDTH, width - LABEL_WIDTH - BAR_TEXT))
        done, rest = bar(round_.counted, expected, size, plain=plain)
        return labelled_row(f"round {round_.number}", (done, "green"), (rest, "dim"), text)

    def _pace(self) -> str:
        """Return the speed of the newest round with updates, or the totals of a finished run."""
        view = self.view
        trained = f"{noun_of(view)} trained"
        with_updates = [round_ for round_ in view.rounds.values() if round_.submitted]
        if not with_updates or not view.has.pace:
            return ""
        if view.finished is not None:
            text = number_of(sum(round_.submitted for round_ in with_updates), "updates", commas=False)
            if rejected := sum(round_.rejections for round_ in view.rounds.values()):
                text += f", {rejected} rejected"
            if view.has.user_counts:
                text += f", {sum(round_.trained_examples for round_ in with_updates)} {trained}"
            return text
        round_ = with_updates[-1]
        seconds = seconds_between(round_.planned_at, round_.ended_at or self.now) or 0
        text = rate(round_.submitted, seconds, "updates")
        if view.has.user_counts:
            text += f", {rate(round_.trained_examples, seconds, trained)}"
        return text


def _rounds_clause(view: RunView) -> str:
    """Return a text such as ", 3 of 10 rounds done", or "" before the run's start."""
    if view.started is None:
        return ""
    done = sum(round_.published_at is not None for round_ in view.rounds.values())
    # A run that is endless, or that ends when it has converged, has no ``planned_rounds`` to show.
    if view.started.config.planned_rounds:
        rounds = f"{done} of {number_of(view.rounds_planned, 'rounds', commas=False)}"
    else:
        rounds = number_of(done, "rounds")
    return f", {rounds}" if view.finished else f", {rounds} done"


def users_by_state(view: RunView, round_: RoundView | None) -> dict[str, int]:
    """Return the number of users in each state, in the order of ``STATES``.

    Users with labels but without a task in ``round_`` count as labelled.
    """
    counts = {str(state): count for state, count in round_.counts.items()} if round_ else {}
    counts["labelled"] = max(0, len(view.labelled) - (len(round_.tasks) if round_ else 0))
    counts["waiting"] = view.unlabelled_users
    return {state: counts[state] for state in STATES if counts.get(state)}


def _users(
    view: RunView, round_: RoundView | None, width: int, *, plain: bool, drawn: bool
) -> Iterator[RenderableType]:
    """Yield a strip with the users of each state if it is to be ``drawn``, and then its legend with the counts."""
    counts = users_by_state(view, round_)
    characters = {state: look.plain_character if plain else look.block_character for state, look in STATES.items()}
    rows: list[list[str | tuple[str, str]]] = []
    if drawn:
        rows.append([(characters[state] * size, STATES[state].style) for state, size in cells(counts, width).items()])
    legend = []
    for state, count in counts.items():
        sign = characters[state], STATES[state].style
        text = f" {count} {STATES[state].label}"
        legend.append((1 + len(text), (sign, f"{text}  ")))
    for line in packed(legend, width, gap=2):
        rows.append([part for entry in line for part in entry])
    for index, row in enumerate(rows):
        yield labelled_row("users" if index == 0 else "", *row)
