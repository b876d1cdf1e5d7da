"""Draw how a run's scores have developed, as the charts of one line each that ``fedbus watch`` shows.

``width`` is the most columns for a curve. *Own* examples are those on which the users train.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from rich.console import RenderableType

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import LOSS, Measure
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import comparable_rounds, name_of
from fedbus.agents.core.views.chance import change_text, least_span
from fedbus.cli.shared.console import one_line
from fedbus.cli.shared.terminal_text import sparkline
from fedbus.cli.watching.run_phrases import ONLY_GUESSES, best_text, further_of, noun_of
from fedbus.runs.views.run import RunView

LABEL_WIDTH = 9
"""Columns of the label before a row."""


def labelled_row(label: str, *parts: str | tuple[str, str]) -> RenderableType:
    """Return a line that begins with a label. Each part is a text, or a text with its style."""
    return one_line((f"{label:<{LABEL_WIDTH - 1}} ", "dim"), *parts)


def score_rows(view: RunView, width: int, *, plain: bool) -> Iterator[RenderableType]:
    """Yield charts of the accuracy on own and on held-out examples and of the loss, and the best round."""
    if accuracies := view.shown_own_accuracy:
        yield _own_examples_row(view, accuracies, width, plain=plain)
    if view.base is not None:
        yield from _held_out_rows(view, width, plain=plain)


def _own_examples_row(view: RunView, accuracies: dict[int, float], width: int, *, plain: bool) -> RenderableType:
    """Return a chart of the accuracies by round, or only the newest one if there is nothing to compare it with.

    Clients measure a model before they train it. So a model's value arrives a round later, and the last model has none.
    """
    metric = view.has.worded_on_own(view.has.metric)
    newest = max(accuracies)
    if newest == 0 or 0 not in accuracies:
        model = name_of(newest) if newest == 0 else f"the model of round {newest}"
        return labelled_row("own", f"{metric.named(accuracies[newest])} on own {noun_of(view)} with {model}")
    values = list(accuracies.values())
    when = f" after round {newest}"
    examples = view.rounds[newest + 1].compared_examples
    span = least_span(metric, values[-1], examples)
    curve = sparkline(values, max(1, width - len(when)), plain=plain, span=span)
    return _chart_row("own", metric, values, curve, when + _change_clause(view, metric, values, examples))


def _change_clause(view: RunView, metric: Measure, values: Sequence[float], examples: int) -> str:
    return "" if view.has.untrained_base else f", {change_text(metric, values[0], values[-1], examples)}"


def _held_out_rows(view: RunView, width: int, *, plain: bool) -> Iterator[RenderableType]:
    """Yield the charts of the held-out scores, and rows with the result, the best round and an attack's success."""
    # A curve leaves out discarded models. If sites evaluate on their own data, it also leaves out rounds that other
    # sites have scored than the newest one.
    kept = (scored for scored in comparable_rounds(view.scored.values()) if view.is_kept(scored.round))
    scores = [scored.score for scored in kept if not view.has.only_guesses(scored.round)]
    if not scores:
        yield labelled_row("base", ONLY_GUESSES)
        return
    first = scores[0]
    last = scores[-1]
    metric = view.has.worded(last.metric)
    values = _values(scores, last.metric.of)
    if not values:
        return
    losses = _values(scores, LOSS.of)
    # The loss gets its own chart, unless it is the main measure already.
    has_loss = metric is not LOSS and LOSS.of(last) is not None
    if len(scores) == 1:
        # One score makes no curve. It is the base model's, unless trained models have been scored too.
        loss_text = f", {LOSS.named(losses[-1])}" if has_loss else ""
        has_trained_model = max(view.scored) > 0
        yield labelled_row("test set" if has_trained_model else "base", metric.named(values[0]), loss_text)
        return
    if further := further_of(view, last):
        yield from _chart_of(further, scores, width, plain=plain)
    # One very negative R² would flatten the curve.
    heights = [max(0, value) for value in values] if view.has.regression else values
    label = "test set" if metric.is_percentage else metric.name
    examples = view.scored[max(view.scored)].examples
    curve = sparkline(heights, width, plain=plain, span=least_span(metric, heights[-1], examples))
    yield _chart_row(label, metric, values, curve, _change_clause(view, metric, values, examples))
    if has_loss:
        curve = sparkline(losses, width, plain=plain, span=least_span(LOSS, losses[-1], examples))
        yield labelled_row("loss", f"{LOSS.text(losses[0])} ", (curve, "magenta"), f" {LOSS.text(losses[-1])}")
    result = view.result
    # While a run is open, the chart ends with its result, unless that is measured on one half of the examples.
    if result and (view.finished or result.is_independent):
        yield labelled_row("result" if view.finished else "so far", result.headline(view.criterion, noun_of(view)))
    better = view.best_before_newest
    # If web pages use the run's model (``shared_model``), the run itself decides which round they get.
    if better and not (view.has.shared_model or view.finished or view.has.only_guesses(better.round)):
        yield labelled_row("best", f"{better.name}, {best_text(view, better)}")
    if first.backdoor is not None and last.backdoor is not None:
        yield labelled_row("backdoor", f"{first.backdoor:.1%} ", ("→", "dim"), (f" {last.backdoor:.1%}", "red"))


def _chart_of(criterion: Criterion, scores: Sequence[Score], width: int, *, plain: bool) -> Iterator[RenderableType]:
    """Yield the chart of a further criterion, if the scores have it."""
    if values := _values(scores, criterion.value):
        measure = criterion.base_measure
        curve = sparkline(values, width, plain=plain)
        which = f", {criterion.class_name or 'mean of the classes'}" if measure.is_per_class else ""
        yield _chart_row(measure.name, criterion.metric(), values, curve, which)


def _values(scores: Sequence[Score], value_of: Callable[[Score], float | None]) -> list[float]:
    return [value for value in map(value_of, scores) if value is not None]


def _chart_row(label: str, measure: Measure, values: Sequence[float], curve: str, note: str) -> RenderableType:
    """Return a row with the curve between the first and the last value."""
    start = measure.text(values[0])
    end = measure.text(values[-1])
    return labelled_row(label, f"{start} ", (curve, "green"), " ", (end, "bold"), note)
