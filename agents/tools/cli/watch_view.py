"""Render the state of a run for a terminal of any size."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import islice

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import Progress
from fedbus.agents.core.schemas.measures import LOSS, MEASURES
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import comparable_rounds, name_of
from fedbus.agents.core.views.metric import BEST_MARK, MetricColumns, epsilon_text
from fedbus.agents.core.views.pace import about, time_left
from fedbus.agents.core.views.privacy import privacy_of
from fedbus.agents.core.views.round import RoundView, seconds_between
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.report import build_report
from fedbus.agents.tools.analysis.report.build import round_report, visitors_report
from fedbus.agents.tools.analysis.report.real_text import (
    MAX_ROUNDS,
    absences,
    fitting_sites_table,
    pooled_table,
    real_users_table,
    visitor_lines,
    visitor_rounds,
)
from fedbus.agents.tools.analysis.text_tables import TextTable
from fedbus.agents.tools.cli.console import one_line
from fedbus.agents.tools.cli.event_lines import (
    attack_text,
    best_text,
    further_of,
    marked_user,
    newest_round,
    noun_of,
    result_text,
    task_type_of,
    waiting_line,
)
from fedbus.agents.tools.cli.stall_diagnosis import NO_CLIENT, NO_DEVICE_STATUS
from fedbus.agents.tools.cli.terminal_layout import (
    Listing,
    bar,
    cells,
    clock,
    columns,
    frame,
    is_plain,
    packed,
    rate,
    sparkline,
)

TWO_COLUMN_WIDTH = 116
"""Terminal width, in columns, from which the table of rounds is drawn next to the clients and the latest events."""
FULL_HEIGHT = 18
"""Below this height in lines, the loss is shown only in the table, and users only as counts."""
TABLE_WIDTH, LABEL_WIDTH, BAR_WIDTH, BAR_TEXT, SPARK_WIDTH = 66, 9, 40, 43, 40
"""Widths in columns: of the table of rounds, of the labels before other lines, of the longest progress bar, of the text
after it, and of the longest chart."""
STATUS_STYLES = {"completed": "bold green", "failed": "bold red", "cancelled": "bold yellow"}
WORK = {"predict": "predicting", "train": "training", "upload": "uploading"}
STATES = {
    "accepted": ("accepted", "█", "#", "green"),
    "submitted": ("uploaded", "▓", "=", "cyan"),
    "working": ("working", "▒", "+", "yellow"),
    "assigned": ("assigned", "░", "-", "blue"),
    "labelled": ("labelled", "·", ".", "dim"),
    "waiting": ("waiting", "_", "_", "dim"),
    "stale": ("stale", "~", "~", "magenta"),
    "excused": ("excused", "o", "o", "dim"),
    "rejected": ("rejected", "×", "x", "red"),
}
"""For each state of a user: its label, its character, that for terminals without block characters, and its style.

A stale update does not count, for example because its round had already ended."""


@dataclass(frozen=True)
class RunPicture:
    """A drawing of ``view`` at the time ``now``. It has at most ``height`` lines and fits any terminal width.

    ``latest`` are lines about the latest events, newest last. ``missing`` are lines about why the run does not advance,
    such as an agent that is not running.
    """

    view: RunView
    now: datetime
    height: int
    latest: Sequence[str] = ()
    missing: Sequence[str] = ()

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Render the lines for this console."""
        head = self._head(options.max_width, plain=is_plain(options))
        rounds, work = _real_tables(self.view) if self.view.real_users else (_rounds(self.view), _work(self.view))
        latest = _latest(self.latest)
        if options.max_width >= TWO_COLUMN_WIDTH and not self.view.real_users:
            width = TABLE_WIDTH + (0 if self.view.criterion == Criterion() else 1 + len(BEST_MARK))
            return frame(console, options, self.height, head, [rounds], [work, latest], width)
        return frame(console, options, self.height, head, [rounds, work, latest])

    def _head(self, width: int, *, plain: bool) -> Iterator[RenderableType]:
        view, newest = self.view, newest_round(self.view)
        yield self._headline()
        waits = waiting_line(view)
        if view.finished is None:
            yield one_line((waits, "dim"), wraps=bool(view.real_users))
        elif view.finished.reason:
            failures = (round_.rules.failed.code for round_ in view.rounds.values() if round_.rules.failed)
            codes = "".join(f" [{code}]" for code in failures if code and not view.has.survives(code))
            # A run is complete if it has stopped early, or spent its privacy budget.
            style = "" if view.status == "completed" else "red"
            yield one_line((f"{view.finished.reason}{codes}", style), wraps=True)
        yield from (one_line((line, "yellow"), wraps=True) for line in self.missing if line != waits)
        if view.started is not None and (attack := attack_text(view.started)):
            yield _row("attack", (attack, "red"))
        if privacy := privacy_of(view):
            yield _row("privacy", privacy.line)
            yield one_line(
                (" ".join(privacy.notes if self.height >= FULL_HEIGHT else privacy.notes[:1]), "dim"), wraps=True
            )
        if newest is not None and newest.phase == "open" and view.finished is None and not view.visitors:
            yield self._progress(newest, width, plain=plain)
        if view.started is not None and view.finished is None and not view.visitors:
            yield from _users(view, newest, width - LABEL_WIDTH, plain=plain, drawn=self.height >= FULL_HEIGHT)
        if speed := self._pace():
            yield _row("total" if view.finished else "speed", speed)
        scores = list(_scores(view, max(1, min(SPARK_WIDTH, width - 40)), plain=plain))
        yield from scores if self.height >= FULL_HEIGHT else scores[:1]
        yield from (_row(*line) for line in visitor_lines(visitors_report(view)).items())

    def _headline(self) -> RenderableType:
        view = self.view
        status = NO_DEVICE_STATUS if NO_CLIENT in self.missing else view.status
        took = seconds_between(view.started_at, view.last_at if view.finished else self.now) or 0
        done = sum(round_.published_at is not None for round_ in view.rounds.values())
        left = None if view.real_users and self.missing else time_left(view, self.now).run
        is_endless = view.started and not view.started.config.planned_rounds
        rounds = number_of(done, "rounds") if is_endless else f"{done} of {number_of(view.rounds_planned, 'rounds')}"
        so_far = f", {rounds}{'' if view.finished else ' done'}"
        return one_line(
            (view.run, "bold"),
            ": ",
            (status, STATUS_STYLES.get(status, "bold cyan")),
            so_far if view.started else "",
            f", {clock(took)}",
            "" if left is None else f", {about(left)} to go",
        )

    def _progress(self, round_: RoundView, width: int, *, plain: bool) -> RenderableType:
        have, left = round_.counted, time_left(self.view, self.now).round
        # One real user says nothing about the pace of another.
        time = "" if left is None or self.view.real_users else f", {about(left)} to go"
        size = max(8, min(BAR_WIDTH, width - LABEL_WIDTH - BAR_TEXT))
        done, rest = bar(have, round_.quorum, size, plain=plain)
        return _row(
            f"round {round_.number}", (done, "green"), (rest, "dim"), f" {have} of {round_.quorum} updates{time}"
        )

    def _pace(self) -> str:
        """Return the speed of the newest round with updates, or the totals of a finished run."""
        view, things = self.view, f"{noun_of(self.view)} trained"
        with_updates = [round_ for round_ in view.rounds.values() if round_.submitted]
        if not with_updates or view.visitors:
            return ""
        if view.finished is not None:
            updates = number_of(sum(round_.submitted for round_ in with_updates), "updates")
            rejected = sum(round_.rejections for round_ in view.rounds.values())
            trained = f", {sum(each.trained_images for each in with_updates)} {things}" * view.has.user_counts
            return f"{updates}{f', {rejected} rejected' if rejected else ''}{trained}"
        round_ = with_updates[-1]
        seconds = seconds_between(round_.planned_at, round_.ended_at or self.now) or 0
        trained = f", {rate(round_.trained_images, seconds, things)}" if view.has.user_counts else ""
        return f"{rate(round_.submitted, seconds, 'updates')}{trained}"


def _row(label: str, *parts: str | tuple[str, str]) -> RenderableType:
    return one_line((f"{label:<{LABEL_WIDTH - 1}} ", "dim"), *parts)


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
    counts = users_by_state(view, round_)
    signs = {state: (STATES[state][2 if plain else 1], STATES[state][3]) for state in counts}
    strip = [(signs[state][0] * size, signs[state][1]) for state, size in cells(counts, width).items()]
    entries = ((f" {count} {STATES[state][0]}", signs[state]) for state, count in counts.items())
    legend = packed(((1 + len(text), (sign, f"{text}  ")) for text, sign in entries), width, gap=2)
    rows: list[list[str | tuple[str, str]]] = [[*strip]] if drawn else []
    rows += [[part for entry in line for part in entry] for line in legend]
    yield from (_row("" if at else "users", *row) for at, row in enumerate(rows))


def _scores(view: RunView, width: int, *, plain: bool) -> Iterator[RenderableType]:
    """Yield charts of the accuracy on own and on held-out examples and of the loss, and the best round."""
    metric, own = view.has.metric, view.own_accuracy
    if own:
        newest, values = max(own), list(own.values())
        if newest and 0 in own:
            curve = sparkline(values, max(1, width - len(f" after round {newest}")), plain=plain)
            start, end = metric.text(own[0]), metric.text(own[newest])
            gain = f" after round {newest}, {metric.change(own[newest] - own[0])}"
            yield _row("own", f"{start} ", (curve, "green"), " ", (end, "bold"), gain)
        else:
            model = name_of(newest) if newest == 0 else f"the model of round {newest}"
            yield _row("own", f"{metric.named(own[newest])} on own {noun_of(view)} with {model}")
    if view.base is None:
        return
    scores = [scored.score for scored in comparable_rounds(view.scored.values()) if view.is_kept(scored.round)]
    first, last, metric = scores[0], scores[-1], scores[-1].metric
    values = [value for score in scores if (value := metric.of(score)) is not None]
    if not values:
        return
    losses = [loss for score in scores if (loss := LOSS.of(score)) is not None]
    has_loss = metric is not LOSS and LOSS.of(last) is not None
    if len(scores) == 1:
        loss_text = f", {LOSS.named(losses[-1])}" if has_loss else ""
        yield _row("held-out" if max(view.scored) else "base", metric.named(values[0]), loss_text)
        return
    if further := further_of(view, last):
        yield from _chart_of(further, scores, width, plain=plain)
    curve = sparkline([max(0, value) for value in values] if view.has.quantity else values, width, plain=plain)
    gain = f", {metric.change(values[-1] - values[0])}"
    start, end = metric.text(values[0]), metric.text(values[-1])
    yield _row(
        "held-out" if metric.is_percentage else metric.name, f"{start} ", (curve, "green"), " ", (end, "bold"), gain
    )
    if has_loss:
        curve = sparkline(losses, width, plain=plain)
        yield _row("loss", f"{LOSS.text(losses[0])} ", (curve, "magenta"), f" {LOSS.text(losses[-1])}")
    if result := result_text(view):
        yield _row("result" if view.finished else "so far", result)
    if (better := view.best_before_newest) and not view.visitors:
        yield _row("best", f"{better.name}, {best_text(view, better)}")
    if first.backdoor is not None and last.backdoor is not None:
        yield _row("backdoor", f"{first.backdoor:.1%} ", ("→", "dim"), (f" {last.backdoor:.1%}", "red"))


def _chart_of(criterion: Criterion, scores: Sequence[Score], width: int, *, plain: bool) -> Iterator[RenderableType]:
    """Yield the chart of a further criterion, if the scores have it."""
    if values := [value for score in scores if (value := criterion.value(score)) is not None]:
        start, end = map(criterion.metric().text, (values[0], values[-1]))
        measure = criterion.base_measure
        curve = sparkline(values, width, plain=plain)
        which = f", {criterion.class_name or 'mean of the classes'}" if measure.is_per_class else ""
        yield _row(measure.name, f"{start} ", (curve, "green"), " ", (end, "bold"), which)


def _rounds(view: RunView) -> Listing:
    """Return a table of the newest finished rounds, with the base model on top if all of them fit.

    ``BEST_MARK`` marks the best model. A criterion other than the accuracy takes the place of the loss.
    """
    if view.visitors:
        latest = [round_report(view, round_) for round_ in list(view.rounds.values())[-MAX_ROUNDS:]]
        return _last_rows(visitor_rounds(latest, view.has.metric, view.users))
    base, best, own = view.base, view.best, view.own_accuracy
    metric, first = view.has.metric, MetricColumns(task_type_of(view), view.has.user_figures)
    count = "ε" if view.has.budget else "trained"
    is_compared = any(round_.evaluation for round_ in view.rounds.values())
    marked = best.round if best and is_compared else None
    # Only the last two rounds can be unfinished: the next one may be requested while one is running.
    ended = len(view.rounds) - sum(not round_.ended for round_ in islice(reversed(view.rounds.values()), 2))
    if base is None or not ended:
        return Listing(0, lambda height: Group())

    second = Criterion("loss") if view.criterion == Criterion() else view.criterion

    def scores(number: int, score: Score) -> tuple[str, ...]:
        texts = [metric.text(score.value), second.metric().text(second.value(score))]
        if number == marked:
            texts[second == view.criterion] = BEST_MARK + texts[second == view.criterion]
        return *first.cells(own.get(number), texts[0], score.mean_absolute_error), texts[1]

    def row(round_: RoundView) -> tuple[str, ...]:
        if round_.evaluation:
            return _round_cells(round_, scores(round_.number, round_.evaluation.updated))
        return _round_cells(
            round_, (*first.cells(own.get(round_.number), "failed" * (round_.phase == "failed"), None), "")
        )

    def draw(height: int) -> RenderableType:
        newest = islice((round_ for round_ in reversed(view.rounds.values()) if round_.ended), height - 1)
        rows = list(map(row, newest))[::-1]
        if len(rows) < height - 1:
            rows.insert(0, ("base", *scores(0, base), "", "", ""))
        name = MEASURES[second.measure].name
        headings = ("round", *first.headings, name, count, "updates", "seconds")
        return _table(columns([headings, *rows], ">" * len(headings)))

    return Listing(2 + ended, draw, least=2)


def _real_tables(view: RunView) -> tuple[Listing, Listing]:
    """Return the tables of the newest rounds and of the real users, as a report has them."""
    report = build_report(view, None)
    each = fitting_sites_table(report) if view.has.fit else real_users_table(report)
    users = [*columns([each.headings, *each.rows], "<".ljust(len(each.headings), ">")), *absences(report)]
    return _last_rows(pooled_table(report)), Listing(len(users), lambda height: _table(users[:height]), least=2)


def _last_rows(table: TextTable) -> Listing:
    heading, *rows = columns([table.headings, *table.rows], ">" * len(table.headings))
    return Listing(1 + len(rows) if rows else 0, lambda height: _table([heading, *rows[1 - height :]]), least=2)


def _round_cells(round_: RoundView, scores: Sequence[str]) -> tuple[str, ...]:
    spent = epsilon_text(round_.privacy.epsilon) if round_.privacy else ""
    return (
        str(round_.number),
        *scores,
        spent if round_.has.budget else str(round_.trained_images),
        f"{round_.counted}/{round_.users}",
        f"{round_.seconds:.1f}" if round_.seconds is not None else "",
    )


def _work(view: RunView) -> Listing:
    """Return a table of the clients that are working on tasks, with their progress."""
    active = sorted(_active_progress(view), key=lambda progress: progress.client)

    def draw(height: int) -> RenderableType:
        rows = [
            (
                progress.client,
                marked_user(view, progress.user),
                WORK[progress.phase],
                str(progress.images_seen),
                str(progress.trained_images),
                f"{progress.loss:.3f}" if progress.loss is not None else "",
            )
            for progress in active[: height - 1]
        ]
        heading = f"{number_of(len(active), 'clients')} working"
        sides, headings = "<<<>>>" if view.has.user_counts else "<<<", (heading, "user", "", "seen", "trained", "loss")
        return _table(columns([row[: len(sides)] for row in (headings, *rows)], sides))

    return Listing(1 + len(active) if active else 0, draw, least=2)


def _active_progress(view: RunView) -> Iterator[Progress]:
    for client in () if view.finished else view.clients.values():
        if (progress := client.progress) is not None and (round_ := view.rounds.get(progress.round)) is not None:
            task = round_.tasks.get(progress.user)
            if round_.rules.open and task is not None and task.state == "working" and task.client == client.client:
                yield progress


def _latest(lines: Sequence[str]) -> Listing:
    return Listing(len(lines), lambda height: Group(*(one_line((line, "dim")) for line in lines[-height:])))


def _table(lines: Sequence[str]) -> RenderableType:
    heading, *rows = lines
    return Group(one_line((heading, "dim")), *map(one_line, rows))
