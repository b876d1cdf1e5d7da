"""Word the short summary of ``fedbus demo --model NAME``, in which users correct a pretrained model with their photos.

A labeller, which is another model, labels the users' photos, and the users train on those that the base model gets
wrong. The summary compares one trained model with the base model (round 0), on the users' *own* photos and on held-out
ones.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.best import rounds_in
from fedbus.agents.core.views.predictions import predicted_rounds
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.report import RunReport
from fedbus.agents.tools.analysis.report.rounds_text import duration


def summarised_round(view: RunView) -> int | None:
    """Return the round whose model the summary describes, or None if the run needs the long summary.

    Clients measure a model on their photos before they train it, so nobody measures the last model. This returns the
    measured round that is nearest to the best one. The report shows the photos of the same round.
    """
    assert view.started is not None
    config = view.started.config
    measured_rounds = view.own_accuracy.keys()
    is_completed = view.finished is not None and view.finished.status == "completed"
    # "mismatched" means that users train only on the photos that the model gets wrong.
    corrects_photos = view.has.images and config.steps.select == "mismatched"
    # A run with a stop rule has its result on half of the held-out photos, which only the long summary shows.
    if not (is_completed and corrects_photos and 0 in measured_rounds) or config.has_stop_rule:
        return None
    # Each evaluation has the scores of the base model and of its own round. ``predicted_rounds`` lists the rounds that
    # another round has followed, beginning with the one nearest to the best.
    scores = [trained for _base, trained in map(rounds_in, view.evaluations.values())]
    return next((number for number in predicted_rounds(view.evaluations, scores) if number in measured_rounds), None)


def short_summary(report: RunReport, number: int) -> list[str]:
    """Return the lines with the results of the model of a round, and with the time of each step."""
    first, *later = report.rounds
    labelling_s = report.time.labelling or 0
    labels = report.labels
    assert labels is not None
    unlabelled = sum(labels.dropped.values())
    lines = [f"{report.run}: completed. The model of round {number} agrees with the labels of", ""]
    for name, count, accuracy_by_round in (
        ("own", labels.images - unlabelled, report.own_by_round),
        ("held-out", report.held_out_images or 0, report.held_out_by_round),
    ):
        after = ACCURACY.text(accuracy_by_round[number])
        before = ACCURACY.text(accuracy_by_round[0])
        lines.append(f"  {after:>6} of {number_of(count, f'{name} photos'):<22} (base model: {before})")
    notes = []
    if unlabelled:
        notes.append(f"The labeller gave no label to {number_of(unlabelled, 'more own photos')}, so they do not count.")
    if report.best and report.best.round > number:
        notes.append("The report ranks the next model higher, but no user has measured that one.")
    if notes:
        lines += ["", *notes]
    times = {
        "labelling": labelling_s,
        # The first round has waited for the labels, so its time includes the labelling.
        "first round": max(0, (first.seconds or 0) - labelling_s),
        number_of(len(later), "more rounds"): sum(later_round.seconds or 0 for later_round in later),
    }
    return [*lines, "", *(f"  {name:<16}{_time(seconds):>9}" for name, seconds in times.items()), ""]


def _time(seconds: float) -> str:
    return f"{seconds / 60:.1f} min" if 60 <= seconds < 3_600 else duration(seconds)
