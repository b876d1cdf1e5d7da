"""Word the short summary of ``fedbus demo --model NAME``, in which a labeller teaches a pretrained model."""

from __future__ import annotations

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.views.agreement import agreement_of
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.analysis.report import RunReport
from fedbus.agents.tools.analysis.report.agreement_text import agreement_in_words
from fedbus.agents.tools.analysis.report.rounds_text import duration


def summarised_round(view: RunView) -> int | None:
    """Return the round whose model the summary describes, or None if the run needs the long summary."""
    agreement = agreement_of(view)
    # Only the long summary states the privacy of a protected run.
    if agreement is None or not view.has.user_figures:
        return None
    return agreement.round


def short_summary(report: RunReport, number: int) -> list[str]:
    """Return the lines with the results of the ``summarised_round``, and with the time of each step."""
    assert report.agreement is not None
    assert report.agreement.round == number
    first, *later = report.rounds
    labelling_s = report.time.labelling or 0
    lines = [f"{report.run}: completed", *agreement_in_words(report)]
    times = {
        "labelling": labelling_s,
        # The first round has waited for the labels, so its time includes the labelling.
        "first round" if later else "training": max(0, (first.seconds or 0) - labelling_s),
    }
    if later:
        times[number_of(len(later), "more rounds")] = sum(later_round.seconds or 0 for later_round in later)
    return [*lines, *(f"  {name:<16}{_time(seconds):>9}" for name, seconds in times.items()), ""]


def _time(seconds: float) -> str:
    return f"{seconds / 60:.1f} min" if 60 <= seconds < 3_600 else duration(seconds)
