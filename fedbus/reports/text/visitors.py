"""Format what visitors have contributed to a run. Their counts are unverified."""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.schemas.measures import Measure
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.metric import epsilon_text
from fedbus.data.wording import number_of
from fedbus.reports.content import RoundReport, VisitorsReport
from fedbus.result_tables.text import TextTable
from fedbus.runs.views.visitors import Pool

MAX_ROUNDS = 20
"""Most rounds in the table of a run with visitors."""


def visitor_rounds(rounds: Sequence[RoundReport], metric: Measure, places: int) -> TextTable:
    """Return a table of these rounds, without empty columns. ``places`` is the number of visitors that fill a round."""
    optional_columns = {
        "back to": [_model_cell(row.went_back_to) for row in rounds],
        f"test {metric.name}": [metric.text(metric.of(row)) for row in rounds],
        "visitors": [_places_cell(row, places) for row in rounds],
        "new examples": [_number_cell(row.new_examples) for row in rounds],
        "corrections": [_number_cell(row.corrections) for row in rounds],
        "ε": [epsilon_text(row.privacy.epsilon) if row.privacy else "" for row in rounds],
    }
    columns = {"round": [_model_cell(row.round) for row in rounds]}
    columns |= {heading: cells for heading, cells in optional_columns.items() if any(cells)}
    rows = list(zip(*columns.values(), strict=True))
    return TextTable("", list(columns), rows)


def _number_cell(number: int | None) -> str:
    return "" if number is None else str(number)


def _model_cell(round_number: int | None) -> str:
    return "base" if round_number == 0 else _number_cell(round_number)


def _places_cell(row: RoundReport, places: int) -> str:
    if row.failed:
        return "dropped"
    return f"{row.updates_accepted}/{places}" if row.round else ""


def visitor_lines(report: VisitorsReport | None) -> dict[str, str]:
    """Return lines by their labels: the counts, the first and the latest pooled score, and the shared model."""
    if report is None:
        return {}
    counts = {"new examples": report.new_examples, "corrections": report.corrections}
    # Both counts are None if secure aggregation masks the updates. ``reported`` is empty then.
    reported = " and ".join(number_of(count, noun, commas=False) for noun, count in counts.items() if count is not None)
    lines = {"visitors": str(report.count)}
    if report.new_examples:
        lines["visitors"] += f", who report {reported}"
    if report.pools:
        lines["lately"] = _pool_text(report.pools[-1], is_masked=not reported)
    if len(report.pools) > 1:
        lines["at first"] = _pool_text(report.pools[0], is_masked=not reported)
    lines["shared"] = _shared_text(report)
    return lines


def _pool_text(pool: Pool, *, is_masked: bool) -> str:
    """Describe the score of a pool. Masked updates hide their numbers of examples, so their pools count updates."""
    rounds = f"round {pool.last}" if pool.first == pool.last else f"rounds {pool.first} to {pool.last}"
    if is_masked:
        basis = f"the examples of {number_of(pool.count, 'masked updates')}"
    else:
        basis = number_of(pool.count, "new examples", commas=False)
    return f"{pool.right / pool.count:.0%} right on {basis} in {rounds}, as reported"


def download_clause(report: VisitorsReport | None) -> str:
    """Return what the line about a run's cost must add for its visitors, or "" if it has none."""
    if report is None:
        return ""
    return "; each visitor also downloads the whole model once, whose size is in report.html"


def _shared_text(report: VisitorsReport) -> str:
    """Name the model that visitors get. For a head from class sums, also count its answers."""
    text = f"the model of round {report.shared_round}" if report.shared_round else name_of(0)
    if head := report.head:
        text += f", from {number_of(head.answers, 'labels', commas=False)}"
        if head.doubted:
            text += f", without {head.doubted} that the trusted examples contradict"
    if report.held_back is not None:
        text += f"; round {report.held_back} scores too low, and is held back"
    return text
