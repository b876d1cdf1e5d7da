"""Put the results of a report into the lines that commands print below the table of rounds.

The private functions named ``…_line`` return "" if their line does not apply.
"""

from __future__ import annotations

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import AUTO, AUTO_NAME, Criterion
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import measured_on, name_of
from fedbus.agents.core.views.chance import verdict_on
from fedbus.agents.core.views.metric import means_text, measures_text, metric_of
from fedbus.data.wording import number_of
from fedbus.reports.content import RunReport
from fedbus.reports.text.real_users import MAX_MEASURES
from fedbus.reports.text.rounds import duration
from fedbus.reports.text.visitors import download_clause, visitor_lines
from fedbus.runs.views.own_labeller import own_labeller_of
from fedbus.runs.views.privacy import BLANK_METRICS

_SAME_SITES = "only rounds that the same sites have scored compete"


def results_in_words(report: RunReport) -> list[str]:
    """Return lines on the users' own examples, the result, and a newest model that is worse than the base."""
    lines = []
    # Only a run with secure aggregation has ``privacy``. Its reason is printed by ``privacy_in_words``.
    if report.status == "completed" and report.reason and not report.privacy:
        lines.append(f"ended: {report.reason}")
    lines += [left_out_line(report), _own_examples_line(report)]
    of_visitors = visitor_lines(report.visitors)
    if not report.agreement:
        lines.append(result_line(report))
        # The line labelled "shared" names the model that the visitors' pages use, whichever is the best.
        if "shared" not in of_visitors:
            lines.append(choice_line(report))
    lines += [_step_back_line(report), evaluator_line(report)]
    if labeller := own_labeller_of(report.labels):
        lines.append(f"labelled by {labeller}")
    lines += [f"{label}: {line}" for label, line in of_visitors.items()]
    return [line for line in lines if line]


def result_line(report: RunReport) -> str:
    """Return the run's result with its round and its change from the base model, or "" without a trained one."""
    if report.result is None or not report.compared:
        return ""
    label = "so far" if report.status == "running" else "result"
    return f"{label}: {report.result.in_words(Criterion.parse(report.best_by), noun_for_examples(report.kind))}"


def choice_line(report: RunReport) -> str:
    """Name the best model if it is not the result, or else explain why another round looks better. Or return ""."""
    if report.untrained_base and report.best is not None and report.best.round == 0:
        return "no round is better than the base model, which can only guess" if report.result else ""
    if report.result is None or report.best is None or report.best.round != report.result.round:
        return best_in_words(report)
    notes = []
    # After a single round, the other model is the base model, with which the result is compared anyway.
    if report.is_best_outdone and len(report.rounds) > 1:
        if report.best_by == AUTO:
            notes.append(f"{AUTO_NAME} chooses the round, because accuracy says little about imbalanced classes")
        else:
            notes.append("the validation split chooses the round, so another one scores better on all test examples")
    if _has_several_scorers(report):
        notes.append(_SAME_SITES)
    return "; ".join(notes)


def evaluator_line(report: RunReport) -> str:
    """Name an evaluator of the user's own, with all its measures of the result. Return "" for the built-in one."""
    if not report.evaluator or report.result is None:
        return ""
    return f"evaluated by {report.evaluator}: {measures_text(report.result.score)}"


def left_out_line(report: RunReport) -> str:
    """Return in how many rounds updates were rejected, and name the first such update."""
    rows = [row for row in report.rounds if row.left_out]
    if not rows:
        return ""
    first = f"first in round {rows[0].round} that of {rows[0].left_out[0]}"
    return f"updates were left out in {number_of(len(rows), 'rounds')}, {first}"


def _own_examples_line(report: RunReport) -> str:
    """Return the accuracy on the users' training examples, of the newest measured model and of the base model."""
    accuracies = report.own_by_round
    # The table of ``agreement`` has these figures for the model that is the run's result.
    if not accuracies or report.agreement:
        return ""
    metric = metric_of(report.kind)
    newest = max(accuracies)
    parts = []
    if newest > 0:
        parts.append(f"{metric.text(accuracies[newest])} after round {newest}")
    if 0 in accuracies:
        parts.append(f"{metric.text(accuracies[0])} with the base model")
    return f"own {noun_for_examples(report.kind)}: {', '.join(parts)}"


def _step_back_line(report: RunReport) -> str:
    """Return a line if a model after the result is clearly worse than the base model, or else ""."""
    values = report.held_out_by_round
    newest = max(values, default=0)
    if 0 not in values or report.untrained_base or report.result is None or report.result.round == newest:
        return ""
    metric = metric_of(report.kind)
    if verdict_on(metric, values[0], values[newest], report.held_out_images or 0) != "loss":
        return ""
    change = f"{metric.text(values[newest])} instead of {metric.text(values[0])}"
    return f"on test {noun_for_examples(report.kind)}, round {newest} is worse than the base model: {change}"


def means_in_words(report: RunReport) -> str:
    """Return a line with the result's means over the classes, or for other models with all measures, or ""."""
    result = report.result
    if result is None:
        return ""
    if not traits_of(report.kind).classes:
        table_has_all = len(result.score.measures()) <= MAX_MEASURES
        return "" if table_has_all else f"{name_of(result.round)}: {measures_text(result.score)}"
    means = means_text(result.score)
    where = " on the test split" if result.is_independent else ""
    return f"mean over the classes{where}: {means}" if means else ""


def cost_in_words(report: RunReport) -> str:
    """Return a line such as "cost: 4.2 MB up, 16.8 MB down, 3.1 s in 10 rounds", or "" before the first model."""
    rounds = sum(row.megabytes_up is not None for row in report.rounds)
    if not rounds:
        return ""
    cost = report.cost
    traffic = f"{_megabytes(cost.megabytes_up)} up, {_megabytes(cost.megabytes_down)} down"
    time = duration(cost.seconds)
    if cost.is_virtual:
        time += " of virtual time"
    return f"cost: {traffic}, {time} in {number_of(rounds, 'rounds')}{download_clause(report.visitors)}"


def _megabytes(size: float) -> str:
    return f"{size:.3g} MB" if size < 100 else f"{size:,.0f} MB"


def _value_text(report: RunReport, value: float) -> str:
    """Format a value of the run's criterion, with its name unless that is the accuracy."""
    criterion = Criterion.parse(report.best_by)
    return metric_of(report.kind).text(value) if criterion == Criterion() else criterion.metric().named(value)


def privacy_in_words(report: RunReport) -> list[str]:
    """Return the lines on a run with secure aggregation: why it ended early, its figures, and what they promise."""
    if (privacy := report.privacy) is None:
        return []
    ended = [report.reason] if report.status == "completed" and report.reason else []
    figures = f"privacy: {privacy.line}; helpers: {', '.join(privacy.helpers)}"
    return [*ended, figures, " ".join(privacy.notes), BLANK_METRICS]


def best_in_words(report: RunReport) -> str:
    """Return a text such as "best: round 7, 78.1% on the test split", or "" without scores."""
    criterion = Criterion.parse(report.best_by)
    best = report.best
    values = report.values_by_round(criterion)
    if not values:
        return _how_to_choose_best(report)
    if best is None or not report.compared or best.round not in values:
        return ""
    # ``best`` has the scores on the report half, whereas ``values`` covers all held-out examples.
    reported = criterion.value(best) if best.is_independent else None
    where = measured_on(noun_for_examples(report.kind), is_independent=reported is not None)
    value = values[best.round] if reported is None else reported
    line = f"best: {name_of(best.round)}, {_value_text(report, value)} on {where}"
    return f"{line}; {_SAME_SITES}" if _has_several_scorers(report) else line


def _has_several_scorers(report: RunReport) -> bool:
    """Return whether different groups of sites have scored the rounds, whose scores are then not comparable."""
    groups_of_sites = {report.base_scored_by, *(row.scored_by for row in report.rounds)}
    # An empty group stands for a round that no site has scored.
    groups_of_sites.discard(())
    return len(groups_of_sites) > 1


def _how_to_choose_best(report: RunReport) -> str:
    """Return advice if a researcher's own training code reports ``metrics``, but not the criterion, or else ""."""
    names = [measure.name for measure in report.final.measures()]
    if not names or not report.final.metrics:
        return ""
    criterion = Criterion.parse(report.best_by)
    why = f"the code returns no {criterion.name}"
    if criterion == Criterion():
        why = "fedbus cannot tell whether more is better"
    return f"no round is the best, because {why}; it returns {', '.join(names)}, so use --best-by max:NAME or min:NAME"
