"""Build the tables of ``fedbus watch``: rounds, sites, working clients and latest events."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice

from rich.console import Group, RenderableType

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import Progress
from fedbus.agents.core.schemas.measures import MEASURES
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import marks_for
from fedbus.agents.core.views.metric import MetricColumns, epsilon_text
from fedbus.cli.shared.console import one_line
from fedbus.cli.shared.terminal_layout import Listing
from fedbus.cli.shared.terminal_text import columns
from fedbus.cli.watching.run_phrases import marked_user, task_type_of
from fedbus.data.wording import number_of
from fedbus.reports.build import build_report, round_report
from fedbus.reports.text.real_users import absences, pooled_table, sites_table
from fedbus.reports.text.visitors import MAX_ROUNDS, visitor_rounds
from fedbus.result_tables.text import TextTable
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.run import RunView

WORK = {"predict": "predicting", "train": "training", "upload": "uploading"}


def rounds_listing(view: RunView) -> Listing:
    """Return a table of the newest finished rounds, with the base model on top if all of them fit.

    A word marks the run's result, or the best model so far.
    """
    if view.has.places:
        latest = [round_report(view, round_) for round_ in list(view.rounds.values())[-MAX_ROUNDS:]]
        return _last_rows(visitor_rounds(latest, view.has.metric, view.users))
    base = view.base
    # Only the last two rounds can be unfinished: the next one may be requested while one is running.
    ended = len(view.rounds) - sum(not round_.ended for round_ in islice(reversed(view.rounds.values()), 2))
    if base is None or not ended:
        return Listing(0, lambda height: Group())
    scores = _ScoreColumns(view)
    # A run with a privacy budget hides its numbers of trained examples, so that column shows the spent ε.
    count_heading = "ε" if view.has.masks else "trained"
    headings = ("round", *scores.headings, count_heading, "updates", "seconds")
    shows_base = not view.has.untrained_base

    def draw(height: int) -> RenderableType:
        newest = islice((round_ for round_ in reversed(view.rounds.values()) if round_.ended), height - 1)
        rows = [_round_cells(round_, scores.of_round(round_)) for round_ in newest]
        if shows_base and len(rows) < height - 1:
            rows.append(("base", *scores.of_model(0, base), "", "", ""))
        return _table(columns([headings, *reversed(rows)], ">" * len(headings)))

    # The further lines are the headings and the base model.
    return Listing(1 + shows_base + ended, draw, least=2)


class _ScoreColumns:
    """The columns with a model's scores.

    The first ones show the run's metric, and the last one its criterion. If the criterion is the metric, the last one
    shows the loss.
    """

    def __init__(self, view: RunView) -> None:
        self._metric = view.has.metric
        self._own_accuracy = view.shown_own_accuracy
        """The accuracy on the users' own examples, by round."""
        # The accuracy on the users' own examples needs figures from each update, which masked updates lack.
        self._first_columns = MetricColumns(task_type_of(view), view.has.user_figures)
        self._metric_decides = view.criterion == Criterion()
        self._last_column = Criterion("loss") if self._metric_decides else view.criterion
        marked = view.result if view.finished or view.visitors else view.best
        # A model gets no mark while it is the only one with a score.
        is_compared = sum(not view.has.only_guesses(number) for number in view.scored) > 1
        self._marks = marks_for(marked.round, view.merits) if marked and is_compared else {}

    @property
    def headings(self) -> tuple[str, ...]:
        return *self._first_columns.headings, MEASURES[self._last_column.measure].name

    def of_model(self, number: int, score: Score) -> tuple[str, ...]:
        """Return the cells of a round's model. If it is the best, mark the score by which it was chosen."""
        held_out = self._metric.text(score.value)
        last = self._last_column.metric().text(self._last_column.value(score))
        if mark := self._marks.get(number):
            if self._metric_decides:
                held_out = mark + held_out
            else:
                last = mark + last
        return *self._first_columns.cells(self._own_accuracy.get(number), held_out, score.mean_absolute_error), last

    def of_round(self, round_: RoundView) -> tuple[str, ...]:
        """Return the cells of a round, which are mostly empty if it has failed or has no evaluation."""
        if round_.evaluation:
            return self.of_model(round_.number, round_.evaluation.updated)
        held_out = "failed" if round_.phase == "failed" else ""
        return *self._first_columns.cells(self._own_accuracy.get(round_.number), held_out, None), ""


def site_listings(view: RunView) -> tuple[Listing, Listing]:
    """Return two tables for a run at sites.

    The first has the newest rounds with their scores over all sites. The second has a row for each site, followed by
    lines on why sites are absent. Both come from the run's report, which needs no ``details`` for them.
    """
    report = build_report(view, details=None)
    sites = sites_table(report, view.has)
    sides = ("<" * sites.labels).ljust(len(sites.headings), ">")
    lines = [*columns([sites.headings, *sites.rows], sides), *absences(report)]
    return _last_rows(pooled_table(report)), Listing(len(lines), lambda height: _table(lines[:height]), least=2)


def _last_rows(table: TextTable) -> Listing:
    """Return a listing that drops the table's first rows if it lacks space."""
    heading, *rows = columns([table.headings, *table.rows], ">" * len(table.headings))

    def draw(height: int) -> RenderableType:
        room_for_rows = height - 1
        return _table([heading, *rows[-room_for_rows:]])

    return Listing(1 + len(rows) if rows else 0, draw, least=2)


def _round_cells(round_: RoundView, scores: Sequence[str]) -> tuple[str, ...]:
    """Return a round's row: its number, scores, ε or trained examples, accepted of planned updates, and seconds."""
    spent = epsilon_text(round_.privacy.epsilon) if round_.privacy else ""
    return (
        str(round_.number),
        *scores,
        spent if round_.has.masks else str(round_.trained_examples),
        f"{round_.counted}/{round_.users}",
        f"{round_.seconds:.1f}" if round_.seconds is not None else "",
    )


def work_listing(view: RunView) -> Listing:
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
        headings = (heading, "user", "", "seen", "trained", "loss")
        # Sites, visitors and masked updates report no counts of examples. Then only the first three columns remain.
        sides = "<<<>>>" if view.has.user_counts else "<<<"
        return _table(columns([row[: len(sides)] for row in (headings, *rows)], sides))

    return Listing(1 + len(active) if active else 0, draw, least=2)


def _active_progress(view: RunView) -> Iterator[Progress]:
    """Yield the latest progress of each client that still holds a task of an open round."""
    if view.finished:
        return
    for client in view.clients.values():
        progress = client.progress
        if progress is None or progress.round not in view.rounds:
            continue
        round_ = view.rounds[progress.round]
        task = round_.tasks.get(progress.user)
        holds_task = task is not None and task.state == "working" and task.client == client.client
        if round_.rules.open and holds_task:
            yield progress


def latest_listing(lines: Sequence[str]) -> Listing:
    """Return the lines about the latest events. The oldest are dropped first."""
    return Listing(len(lines), lambda height: Group(*(one_line((line, "dim")) for line in lines[-height:])))


def _table(lines: Sequence[str]) -> RenderableType:
    heading, *rows = lines
    return Group(one_line((heading, "dim")), *map(one_line, rows))
