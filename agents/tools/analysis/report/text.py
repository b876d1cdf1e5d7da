"""Format a report for people: the table of its rounds, and sentences about its results and its classes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from rich.table import Table

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import MEASURES, ModelFigures
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import REPORT_HALF, choice_note, name_of
from fedbus.agents.core.views.metric import (
    BEST_MARK,
    MetricColumns,
    epsilon_text,
    further_criterion,
    means_text,
    measures_text,
    metric_of,
)
from fedbus.agents.core.views.privacy import BLANK_METRICS
from fedbus.agents.tools.analysis.report.build import ClassReport, RunReport
from fedbus.agents.tools.analysis.report.real_text import MAX_MEASURES, pooled_table, visitor_lines
from fedbus.agents.tools.analysis.text_tables import NONE, ruled_table

FURTHER_WIDTH = 12
"""Width of the column with a further criterion. Its heading breaks into lines."""
MAX_CLASSES = 24
"""Maximum number of classes in a drawn confusion matrix, which would be illegible with more."""
UNEVEN_RATIO = 1.2
"""Classes are uneven if the most frequent one has at least 1.2 times as many held-out examples as the average class."""
_BYTE_NAMES = {r"\x09": "tab", r"\x0a": "line feed", r"\x0d": "carriage return", r"\x20": "space"}
"""Names of invisible characters, which are classes of language models that predict bytes."""
_SHOWN_CLASSES = 2
"""Maximum number of improved and of worsened classes that a line names."""
_FEW_EXAMPLES = 10


def summary_table(report: RunReport, *, note: str = "") -> Table:
    """Return a table with the base model and each round: accuracy, loss, examples, updates and duration.

    ``note`` is added to the caption with the total duration.
    """
    title = f"{report.run}: {report.status}"
    if report.real_users or report.visitors:
        pooled, total = pooled_table(report), f"{duration(report.wall_seconds)} in total"
        return ruled_table(pooled.headings, pooled.rows, ">", title=title, title_justify="left", caption=total)
    table = ruled_table((), title=title, title_justify="left", padding=0)
    table.add_column("round", no_wrap=True)
    metric = metric_of(report.kind)
    has_backdoor = report.base is not None and report.base.backdoor is not None
    for heading in _metric_columns(report).headings:
        if metric.is_percentage:
            # The title breaks before the last words.
            start = f"{metric.name} on"
            table.add_column(f"{start} {heading}", justify="right", max_width=max(len(heading), len(start)))
        else:
            table.add_column(heading, justify="right")
    for heading in _further_headings(report):
        table.add_column(heading, justify="right", max_width=FURTHER_WIDTH)
    for heading in (*["backdoor"] * has_backdoor, *_last_headings(report), "time"):
        table.add_column(heading, justify="right")
    for name, *cells in model_rows(report, duration, with_backdoor=has_backdoor):
        table.add_row(name.removeprefix("round "), *cells)
    has_copies = report.batch_size is None and bool(report.augmentations) and report.has_user_figures
    notes = ["trained includes augmented copies"] * has_copies + [note] * bool(note)
    table.caption = "; ".join([f"{duration(report.wall_seconds)} in total", *notes])
    return table


def model_headings(report: RunReport) -> tuple[str, ...]:
    """Return the headings of ``model_rows``, without those of the name and the duration."""
    return *_metric_columns(report).headings, *_further_headings(report), *_last_headings(report)


def _metric_columns(report: RunReport) -> MetricColumns:
    return MetricColumns(report.kind, report.has_user_figures)


def _last_headings(report: RunReport) -> tuple[str, ...]:
    return "loss", "ε" if report.privacy else "trained", "updates"


def _further(report: RunReport) -> Criterion | None:
    return further_criterion(
        Criterion.parse(report.best_by), report.kind, report.final.accuracy or 0, report.final.recall
    )


def _further_headings(report: RunReport) -> list[str]:
    """Return the heading of the column that ``model_rows`` has after the accuracy, if it has one."""
    return [further.name] if (further := _further(report)) else []


def model_rows(report: RunReport, time_text: Callable[[float], str], *, with_backdoor: bool = False) -> list[list[str]]:
    """Return a row for the base model and for each round: its name, its scores, examples, updates and duration.

    A protected run has the ε so far in place of the examples.
    """
    metric, own = metric_of(report.kind), report.own_by_round
    shown = [Criterion(), *filter(None, [_further(report)]), Criterion("loss")]
    best = (Criterion.parse(report.best_by), report.best.round) if report.best and report.compared else None

    def scores(number: int, model: ModelFigures) -> list[str]:
        held_out, *further, loss = (
            BEST_MARK * ((criterion, number) == best) + criterion.metric(metric).text(criterion.value(model), NONE)
            for criterion in shown
        )
        backdoor = [MEASURES["backdoor"].text(model.backdoor, NONE)] * with_backdoor
        return [
            *_metric_columns(report).cells(own.get(number), held_out, model.mean_absolute_error),
            *further,
            *backdoor,
            loss,
        ]

    rows = [["base", *scores(0, report.base), *[NONE] * 3]] if report.base else []
    for row in report.rounds:
        expected = row.updates_accepted + row.updates_missing + row.updates_rejected
        updates = f"{row.updates_accepted}/{expected}"
        time = NONE if row.seconds is None else time_text(row.seconds)
        trained = NONE if row.trained_images is None else str(row.trained_images)
        spent = epsilon_text(row.privacy.epsilon) if row.privacy else trained
        if row.seconds is not None and not expected:
            # The simulation kept no events of users.
            spent, updates = (spent if row.privacy else NONE), NONE
        rows.append([f"round {row.round}", *scores(row.round, row), spent, updates, time])
    return rows


def results_in_words(report: RunReport) -> list[str]:
    """Return lines on the users' own examples, the best round, a last model that is a step back, and the result."""
    metric, things, own = metric_of(report.kind), noun_for_examples(report.kind), report.own_by_round
    lines = [f"ended: {report.reason}"] if report.status == "completed" and report.reason and not report.privacy else []
    if rows := [row for row in report.rounds if row.left_out]:
        first = f"first in round {rows[0].round} that of {rows[0].left_out[0]}"
        lines.append(f"updates were left out in {number_of(len(rows), 'rounds')}, {first}")
    if own:
        newest = max(own)
        after = f"{metric.text(own[newest])} after round {newest}, " if newest else ""
        base = f"{metric.text(own[0])} with the base model" if 0 in own else ""
        lines.append(f"own {things}: {after}{base}".removesuffix(", "))
    if (best := best_in_words(report)) and not report.visitors:
        lines.append(best)
    criterion = Criterion.parse(report.best_by)
    values, merits = report.values_by_round(criterion), _merits(report)
    newest = max(values, default=0)
    if 0 in merits and merits[newest] < merits[0]:
        change = f"{_value_text(report, values[newest])} instead of {criterion.metric(metric).text(values[0])}"
        lines.append(f"on held-out {things}, round {newest} is worse than the base model: {change}")
    if report.final.is_independent:
        final = {each: each.value(report.final) for each in (criterion, Criterion())}
        figures = ", ".join(each.metric(metric).named(value) for each, value in final.items() if value is not None)
        lines.append(f"result: {name_of(newest)}, {figures} on {REPORT_HALF}")
    return lines + [f"{label}: {line}" for label, line in visitor_lines(report.visitors).items()]


def means_in_words(report: RunReport) -> str:
    """Return a line with the newest model's means over the classes, or all measures of own code. It can be empty."""
    means, where = means_text(report.final), " on that half" * report.final.is_independent
    if not traits_of(report.kind).classes:
        return f"newest model: {measures_text(report.final)}" * (len(report.final.measures()) > MAX_MEASURES)
    return means and f"mean over the classes{where}: {means}"


def cost_in_words(report: RunReport) -> str:
    """Return a line such as "cost: 4.2 MB up, 16.8 MB down, 3.1 s in 10 rounds", or "" before the first model."""
    cost, rounds = report.cost, sum(row.megabytes_up is not None for row in report.rounds)
    up, down = (f"{size:.3g}" if size < 100 else f"{size:,.0f}" for size in (cost.megabytes_up, cost.megabytes_down))
    time = f"{duration(cost.seconds)}{' of virtual time' * cost.is_virtual} in {number_of(rounds, 'rounds')}"
    further = (
        "; each visitor also downloads the whole model once, whose size is in report.html" if report.visitors else ""
    )
    return f"cost: {up} MB up, {down} MB down, {time}{further}" if rounds else ""


def _merits(report: RunReport) -> dict[int, float]:
    criterion = Criterion.parse(report.best_by)
    sign = 1 if criterion.is_more_better else -1
    return {number: sign * value for number, value in report.values_by_round(criterion).items()}


def _value_text(report: RunReport, value: float) -> str:
    """Format a value of the run's criterion, with its name unless that is the accuracy."""
    criterion = Criterion.parse(report.best_by)
    return metric_of(report.kind).text(value) if criterion == Criterion() else criterion.metric().named(value)


def privacy_in_words(report: RunReport) -> list[str]:
    """Return the lines on the privacy of a protected run: why it ended early, its figures, and what they promise."""
    if (privacy := report.privacy) is None:
        return []
    ended = [report.reason] if report.status == "completed" and report.reason else []
    figures = f"privacy: {privacy.line}; helpers: {', '.join(privacy.helpers)}"
    return [*ended, figures, " ".join(privacy.notes), BLANK_METRICS]


def best_in_words(report: RunReport) -> str:
    """Return a text such as "best: round 7, 78.1% on held-out images", or "" without scores.

    A run with a stop rule gets the value on the report half.
    """
    criterion = Criterion.parse(report.best_by)
    best, values = report.best, report.values_by_round(criterion)
    if not values:
        return _how_to_choose_best(report)
    if best is None or not report.compared or best.round not in values:
        return ""
    if report.final.is_independent and (value := criterion.value(best)) is not None:
        return f"best: {name_of(best.round)}, {_value_text(report, value)} on {REPORT_HALF}"
    quality = f"{_value_text(report, values[best.round])} on held-out {noun_for_examples(report.kind)}"
    differ = len({report.base_scored_by, *(row.scored_by for row in report.rounds)} - {()}) > 1
    among = "; only rounds that the same sites have scored compete" * differ
    return f"best: {name_of(best.round)}, {quality}{choice_note(best.round, _merits(report))}{among}"


def _how_to_choose_best(report: RunReport) -> str:
    """Return a line for a run whose own code does not return its criterion, or "" if it returns nothing."""
    names = [measure.name for measure in report.final.measures()]
    if not names or not report.final.metrics:
        return ""
    criterion = Criterion.parse(report.best_by)
    why = f"the code returns no {criterion.name}"
    if criterion == Criterion():
        why = "fedbus cannot tell whether more is better"
    return f"no round is the best, because {why}; it returns {', '.join(names)}, so use --best-by max:NAME or min:NAME"


def duration(seconds: float) -> str:
    """Format a duration: in seconds, or from ten minutes in hours and minutes, which simulated runs can take."""
    if seconds < 600:
        return f"{seconds:.1f} s"
    hours, minutes = divmod(round(seconds / 60), 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min"


def shown_name(name: str) -> str:
    """Return a short, visible name of a class.

    Classes of ImageNet have several names separated by commas, of which the first is used. The classes of some language
    models are bytes. Of these, spaces, tabs and line breaks are spelled out.
    """
    return _BYTE_NAMES.get(name) or name.split(",")[0] or name


def quoted_name(name: str) -> str:
    """Return ``shown_name`` for use in a sentence, in quotes if it has no letter, or a comma, colon or semicolon."""
    shown = shown_name(name)
    plain = any(map(str.isalpha, shown)) and not set(shown) & set(",;:")
    return shown if plain else f'"{shown}"'


def most_frequent(examples: Sequence[int]) -> list[int]:
    """Return the indices of the most frequent classes, at most ``MAX_CLASSES``, without classes that do not occur.

    ``examples`` has the number of held-out examples of each class.
    """
    occurring = [index for index, count in enumerate(examples) if count]
    return sorted(sorted(occurring, key=lambda index: -examples[index])[:MAX_CLASSES])


def baseline_in_words(classes: Sequence[ClassReport]) -> str:
    """Return a sentence with the accuracy of always predicting the most frequent class.

    Return an empty string if the classes are about equally frequent, because the comparison is then of no use.
    """
    occurring = [report for report in classes if report.images]
    if not occurring:
        return ""
    most_common = max(occurring, key=lambda report: report.images)
    share = most_common.images / sum(report.images for report in occurring)
    if share < min(1.0, UNEVEN_RATIO / len(occurring)):
        return ""
    name = quoted_name(most_common.name)
    return f"For comparison: a model that always predicts {name} would have an accuracy of {share:.1%}."


class Change(NamedTuple):
    """Accuracy of one class on its held-out examples with the base model and the newest model, as fractions of 1."""

    name: str
    examples: int
    base: float
    final: float

    @property
    def points(self) -> float:
        """Change of the accuracy in percentage points."""
        return 100 * (self.final - self.base)


class Sides(NamedTuple):
    """Improved and worsened classes, each with the largest change first."""

    better: list[Change]
    worse: list[Change]


def both_sides(classes: Sequence[ClassReport]) -> Sides:
    """Return the improved and the worsened classes, without those that did not change."""
    known = [
        Change(report.name, report.images, report.base, report.final)
        for report in classes
        if report.base is not None and report.final is not None
    ]
    ordered = sorted(known, key=lambda change: change.points, reverse=True)
    return Sides(
        [change for change in ordered if change.points > 0], [change for change in ordered[::-1] if change.points < 0]
    )


def sides_in_a_line(classes: Sequence[ClassReport]) -> str:
    """Return a line such as "accuracy by class (points), better: sneaker +70, bag +40, 3 more; worse: sandal -14"."""
    sides = "; ".join(f"{name}: {_named(side)}" for name, side in both_sides(classes)._asdict().items())
    return f"accuracy by class (points), {sides}"


def _named(side: Sequence[Change]) -> str:
    named = [f"{quoted_name(change.name)} {_amount(change)}" for change in side[:_SHOWN_CLASSES]]
    more = [f"{len(side) - _SHOWN_CLASSES} more"] if len(side) > _SHOWN_CLASSES else []
    return ", ".join(named + more) or "none"


def _amount(change: Change) -> str:
    """Return the change in points. A class with few examples gets their numbers, because each is many points."""
    if change.examples >= _FEW_EXAMPLES:
        return in_points(change.points)
    return f"from {change.base * change.examples:.0f} to {change.final * change.examples:.0f} of {change.examples}"


def in_points(points: float) -> str:
    """Format a change in whole percentage points, or with one significant digit if it is less than one point."""
    return f"{points:+.0f}" if abs(points) >= 1 else f"{points:+.1g}"
