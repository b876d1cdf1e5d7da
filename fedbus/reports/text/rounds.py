"""Format a report's table of rounds, for the terminal (``summary_table``) and for notebooks (``model_rows``)."""

from __future__ import annotations

from collections.abc import Callable

from rich.table import Table

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import MEASURES, ModelFigures
from fedbus.agents.core.views.metric import MetricColumns, epsilon_text, further_criterion, metric_of
from fedbus.reports.content import RoundReport, RunReport
from fedbus.reports.text.real_users import pooled_table
from fedbus.reports.text.side_by_side import ROUNDS_CAVEAT
from fedbus.result_tables.terminal import ruled_table
from fedbus.result_tables.text import NONE

FURTHER_WIDTH = 12
"""Width of the column that ``_further`` chooses. Its heading breaks into lines."""


def summary_table(report: RunReport) -> Table:
    """Return a table with the base model and each round: accuracy, loss, examples, updates and duration."""
    title = f"{report.run}: {report.status}"
    total = f"{duration(report.wall_seconds)} in total"
    # Sites and visitors keep their examples, so their table pools the scores that they report.
    if report.real_users or report.visitors:
        pooled = pooled_table(report)
        caption = f"{total}. {ROUNDS_CAVEAT}" if report.side_by_side and len(report.rounds) > 1 else total
        return ruled_table(pooled.headings, pooled.rows, ">", title=title, title_justify="left", caption=caption)
    # The table starts without headings, because each column needs its own layout.
    table = ruled_table((), title=title, title_justify="left", padding=0)
    table.add_column("round", no_wrap=True)
    metric = metric_of(report.kind)
    # Only a run with a simulated backdoor attack measures that attack's success rate.
    has_backdoor = report.base is not None and report.base.backdoor is not None
    for heading in _metric_columns(report).headings:
        if metric.is_percentage:
            # The width makes a heading such as "accuracy on held-out" wrap after "on".
            measure = report.own_accuracy_name if heading.startswith("own") else report.accuracy_name
            start = f"{measure} on"
            table.add_column(f"{start} {heading}", justify="right", max_width=max(len(heading), len(start)))
        else:
            table.add_column(heading, justify="right")
    for heading in _further_headings(report):
        table.add_column(heading, justify="right", max_width=FURTHER_WIDTH)
    if has_backdoor:
        table.add_column("backdoor", justify="right")
    for heading in (*_last_headings(report), "time"):
        table.add_column(heading, justify="right")
    # ``model_rows`` names a row "round 3", but this table has that word in its heading.
    for name, *cells in model_rows(report, duration, with_backdoor=has_backdoor):
        table.add_row(name.removeprefix("round "), *cells)
    # Without a batch size, a training step consists of one example and its augmented copies.
    has_copies = report.batch_size is None and bool(report.augmentations) and report.has_user_figures
    table.caption = f"{total}; trained includes augmented copies" if has_copies else total
    return table


def model_headings(report: RunReport) -> tuple[str, ...]:
    """Return the headings of ``model_rows``, without those of the name and the duration."""
    return *_metric_columns(report).headings, *_further_headings(report), *_last_headings(report)


def _metric_columns(report: RunReport) -> MetricColumns:
    """Return the columns of the main measure, such as the accuracy on the users' own and on held-out examples."""
    # In a single round, users measure only the base model.
    has_only_guesses = report.untrained_base and not report.own_by_round
    return MetricColumns(report.kind, report.has_user_figures and not has_only_guesses)


def _last_headings(report: RunReport) -> tuple[str, ...]:
    """Return the headings from the loss on. Only a run with masked updates has ``privacy``."""
    return "loss", "ε" if report.privacy else "trained", "updates"


def _further(report: RunReport) -> Criterion | None:
    """Return the measure that gets a column besides the accuracy and the loss, if any.

    That is the measure that selects the best round, such as F1, unless it has a column anyway. Otherwise, it is the
    mean recall if that lies far below the accuracy, because the model then fails on some classes.
    """
    return further_criterion(
        Criterion.parse(report.best_by), report.kind, report.final.accuracy or 0, report.final.recall
    )


def _further_headings(report: RunReport) -> list[str]:
    """Return the heading of the column that ``model_rows`` has after the accuracy, if it has one."""
    further = _further(report)
    return [further.name] if further else []


def model_rows(report: RunReport, time_text: Callable[[float], str], *, with_backdoor: bool = False) -> list[list[str]]:
    """Return a row for the base model and for each round: its name, its scores, examples, updates and duration.

    The cells follow the order of ``model_headings``. A run with masked updates has its ε so far in place of examples.
    """
    metric = metric_of(report.kind)
    own_accuracy = report.own_by_round
    further = _further(report)
    best_by = Criterion.parse(report.best_by)
    marks = report.marks

    def cell(criterion: Criterion, number: int, model: ModelFigures) -> str:
        """Format one score of the model of round ``number``. Mark it if that score makes the round the best."""
        text = criterion.metric(metric).text(criterion.value(model), NONE)
        return marks.get(number, "") + text if criterion == best_by else text

    def scores(number: int, model: ModelFigures) -> list[str]:
        held_out = cell(Criterion(), number, model)
        cells = list(_metric_columns(report).cells(own_accuracy.get(number), held_out, model.mean_absolute_error))
        if further:
            cells.append(cell(further, number, model))
        if with_backdoor:
            cells.append(MEASURES["backdoor"].text(model.backdoor, NONE))
        return [*cells, cell(Criterion("loss"), number, model)]

    rows = []
    if report.base and not report.untrained_base:
        trained = updates = time = NONE
        rows.append(["base", *scores(0, report.base), trained, updates, time])
    for row in report.rounds:
        time = NONE if row.seconds is None else time_text(row.seconds)
        rows.append([f"round {row.round}", *scores(row.round, row), *_effort_cells(row), time])
    return rows


def _effort_cells(row: RoundReport) -> tuple[str, str]:
    """Return a round's trained examples or its ε, and how many of the expected updates it has accepted."""
    expected = row.updates_accepted + row.updates_missing + row.updates_rejected
    updates = f"{row.updates_accepted}/{expected}"
    trained = NONE if row.trained_images is None else str(row.trained_images)
    if row.seconds is not None and not expected:
        # The round has ended without any counted task, so this is a simulation that kept no events of single users.
        trained = updates = NONE
    if row.privacy:
        return epsilon_text(row.privacy.epsilon), updates
    return trained, updates


def duration(seconds: float) -> str:
    """Format a duration: in seconds, or from ten minutes in hours and minutes, which simulated runs can take."""
    if seconds < 600:
        return f"{seconds:.1f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"
