"""Word the caveats that go into the caption of an experiment's table or figure.

Most are about stop rules, with which only the scores on the report half are unbiased.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from fedbus.agents.core.views.best import REPORT_HALF
from fedbus.data.wording import first_of, number_of
from fedbus.experiments.scores.measures import RunMeasure
from fedbus.experiments.scores.run_scores import RunScores


def notes_on(measures: Sequence[RunMeasure], runs: Collection[RunScores]) -> list[str]:
    """Return the caveats of these measures of these runs, as parts of a caption."""
    notes = []
    if any(run.needs_complete_rows for run in runs):
        notes.append("all scores leave out the test rows with a missing value, which a linear model does not answer")
    has_stop_rule = any(run.has_stop_rule and run.reported for run in runs)
    shows_last_rounds = any(measure.kind in ("final", "late") for measure in measures)
    if has_stop_rule and shows_last_rounds:
        notes.append(f"because of a stop rule, the last rounds of all runs are measured on {REPORT_HALF}")
    with_target = {measure.criterion for measure in measures if measure.target is not None}
    if any(with_target & run.stops_by for run in runs):
        notes.append("because of stop_at, all runs reach a target on the validation split, which stops runs")
    if any(measure.kind == "seconds" for measure in measures):
        notes.append(seconds_note(runs))
    return notes


def stall_notes(methods: Iterable[tuple[str, Sequence[RunScores]]]) -> list[str]:
    """Return a part of a caption if runs of these named methods stopped before any gain over the base model."""
    counts = []
    for name, runs in methods:
        stalled = [run for run in runs if run.has_stalled]
        if stalled:
            count = f"{len(stalled)} of {number_of(len(runs), 'runs')}"
            counts.append(f"{count} of {name}" if name else count)
    if not counts:
        return []
    advice = "raise stop_after, or use a best_by that moves earlier, such as loss"
    return [f"{first_of(counts, 10, ' and ')} stopped without any gain over the base model: {advice}"]


def seconds_note(runs: Collection[RunScores]) -> str:
    """Return which clock has measured the seconds of these runs. Central baselines have no measured time."""
    federated = [run for run in runs if not run.is_central]
    clocks = {"the virtual time of devices" if run.is_virtual else "wall time" for run in federated}
    return f"seconds are {' or '.join(sorted(clocks)) or 'not measured'}"
