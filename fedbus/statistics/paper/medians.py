"""Word the median survival and follow-up of curves, with no more precision than their grid gives."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.statistics.estimate_text import round_text
from fedbus.statistics.paper.blocks import Grid, Row, Table
from fedbus.statistics.paper.entries import sentences, subgroup_text
from fedbus.statistics.studies.plan import CurvesEntry
from fedbus.statistics.studies.results.descriptions import CurvesResult, KnownTime, Medians

_ON_RANGES = (
    "A range such as {example} means that the grid shows only that the time lies within it. An 'every' as fine as the "
    "recorded times gives the time itself."
)


def time_text(time: KnownTime) -> str:
    """Return a text such as "310", "300–330", "more than 360" or "not reached"."""
    if time.earliest is None:
        return "not reached"
    earliest = round_text(time.earliest)
    if time.latest is None:
        return f"more than {earliest}" if time.is_later else f"at least {earliest}"
    return earliest if time.latest == time.earliest else f"{earliest}–{round_text(time.latest)}"


def survival_text(medians: Medians) -> str:
    """Return the median survival with its interval, unless that would only repeat it."""
    median, low, high = map(time_text, (medians.survival, medians.low, medians.high))
    is_beyond = medians.low.latest is None and median == low == high
    return median if is_beyond else f"{median} ({low} to {high})"


def medians_tables(entry: CurvesEntry, result: CurvesResult) -> Iterator[Table]:
    """Yield the table of the medians, unless the result is of an earlier version."""
    rows = []
    times: list[KnownTime] = []
    for curve in result.curves:
        if medians := curve.medians:
            counts = [f"{curve.rows:,}", f"{curve.events:,}"]
            rows.append(Row(curve.group, [*counts, survival_text(medians), time_text(medians.follow_up)]))
            times += [medians.survival, medians.low, medians.high, medians.follow_up]
    ranges = [time for time in times if time.latest is not None and time.exact is None]
    notes = sentences(
        _ON_RANGES.format(example=time_text(ranges[0])) if ranges else "",
        f"Follow-up was censored at the time {round_text(entry.until)}" if entry.until else "",
    )
    if rows:
        grid = Grid(["Group", "Rows", "Events", "Median survival (95% CI)", "Median follow-up"], rows)
        subject = entry.label or (f"by {entry.by.label}" if entry.by else "")
        title = f"Median survival and follow-up{':' if entry.label else ''} {subject}".strip()
        lead = sentences(f"Time: {entry.time.label}", f"Event: {entry.event.label}", subgroup_text(entry))
        yield Table(title, lead, [grid], notes)
