"""Format a report as the short table that is printed at the end of a run."""

from __future__ import annotations

from collections.abc import Callable

from rich.table import Table

from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import choice_note, name_of
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.tools.analysis.report.model import Report, RoundReport
from fedbus.agents.tools.analysis.text_tables import NONE, ruled_table

BEST = "best "
"""Marks the accuracy of the best model. It precedes the number, so that the numbers stay aligned on the right."""


def summary_table(report: Report, *, note: str = "") -> Table:
    """Return a table with the base model and each round: accuracy, loss, examples, updates and duration.

    ``note`` is added to the caption with the total duration.
    """
    title = f"{report.run}: {report.status}"
    table = ruled_table((), title=title, title_justify="left", padding=0)
    table.add_column("round", no_wrap=True)
    metric = metric_of(report.kind)
    has_backdoor = report.base is not None and report.base.backdoor is not None
    for heading in metric.headings(noun_for_examples(report.kind)):
        if metric.is_percentage:
            # The title breaks before the last words.
            start = f"{metric.name} on"
            table.add_column(f"{start} {heading}", justify="right", max_width=max(len(heading), len(start)))
        else:
            table.add_column(heading, justify="right")
    for heading in (*["backdoor"] * has_backdoor, "loss", "trained", "updates", "time"):
        table.add_column(heading, justify="right")
    for name, *cells in model_rows(report, duration, with_backdoor=has_backdoor):
        table.add_row(name.removeprefix("round "), *cells)
    has_copies = report.batch_size is None and report.augmentations > 0
    notes = ["trained includes augmented copies"] * has_copies + [note] * bool(note)
    table.caption = "; ".join([f"{duration(report.wall_seconds)} in total", *notes])
    return table


def model_rows(report: Report, time_text: Callable[[float], str], *, with_backdoor: bool = False) -> list[list[str]]:
    """Return a row for the base model and for each round: its name, its scores, examples, updates and duration."""
    metric, own = metric_of(report.kind), report.own_by_round

    def scores(number: int, model: Score | RoundReport) -> list[str]:
        is_best = report.compared and report.best is not None and report.best.round == number
        value = report.held_out_by_round.get(number)
        held_out = f"{BEST if is_best else ''}{NONE if value is None else metric.text(value)}"
        backdoor = [NONE if model.backdoor is None else f"{model.backdoor:.1%}"] * with_backdoor
        loss = NONE if model.loss is None else f"{model.loss:.3f}"
        return [*metric.cells(own.get(number), held_out, model.mean_absolute_error), *backdoor, loss]

    rows = [["base", *scores(0, report.base), *[NONE] * 3]] if report.base else []
    for row in report.rounds:
        updates = f"{row.updates_accepted}/{row.updates_accepted + row.updates_missing}"
        time = NONE if row.seconds is None else time_text(row.seconds)
        rows.append([f"round {row.round}", *scores(row.round, row), str(row.trained_images), updates, time])
    return rows


def results_in_words(report: Report) -> list[str]:
    """Return a line on the users' own examples, one on the best round, and one if the last model is a step back."""
    metric, things = metric_of(report.kind), noun_for_examples(report.kind)
    own, held_out = report.own_by_round, report.held_out_by_round
    lines = []
    if own:
        newest = max(own)
        after = f"{metric.text(own[newest])} after round {newest}, " if newest else ""
        base = f"{metric.text(own[0])} with the base model" if 0 in own else ""
        lines.append(f"own {things}: {after}{base}".removesuffix(", "))
    if best := best_in_words(report):
        lines.append(best)
    newest = max(held_out, default=0)
    if 0 in held_out and held_out[newest] < held_out[0]:
        values = f"{metric.text(held_out[newest])} instead of {metric.text(held_out[0])}"
        lines.append(f"on held-out {things}, round {newest} is worse than the base model: {values}")
    return lines


def best_in_words(report: Report) -> str:
    """Return a text such as "best: round 7, 78.1% on held-out images", or "" without scores."""
    if report.best is None or not report.compared:
        return ""
    best, accuracy = report.best.round, report.held_out_by_round
    quality = f"{metric_of(report.kind).text(accuracy[best])} on held-out {noun_for_examples(report.kind)}"
    return f"best: {name_of(best)}, {quality}{choice_note(best, accuracy)}"


def duration(seconds: float) -> str:
    """Format a duration: in seconds, or from ten minutes in hours and minutes, which simulated runs can take."""
    if seconds < 600:
        return f"{seconds:.1f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"
