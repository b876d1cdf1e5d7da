"""Format the scores of a run in which a teacher labels the sites' photos, for the terminal and for notebooks."""

from __future__ import annotations

from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.core.schemas.side_by_side import SideBySide
from fedbus.agents.core.views.side_by_side import remarks_on, share_text, unconfirmed_text
from fedbus.data.wording import number_of, some_of
from fedbus.result_tables.text import TextTable
from fedbus.runs.views.side_by_side import SideBySideResult

ROUNDS_CAVEAT = (
    "Labels and photos change over time. So compare the three scores within a row, and two rows only roughly."
)
POOL_HEADINGS = ("measure", "photos", "teacher", "own", "shared")
"""Headings of ``count_cells`` in the table of rounds. They are short, so that it fits 80 columns."""
_NAMED_SITES = 10
_HEADINGS = ("site", "measure", "photos", "teacher", "own model", "shared model")


def side_by_side_table(result: SideBySideResult) -> TextTable:
    """Return a row for each site with scores, and one for each sum of several sites. There may be no row."""
    rows = [(site, *count_cells(counts)) for site, counts in result.sites.items()]
    for pool in result.pooled:
        if len(pool.users) > 1 or not result.sites:
            rows.append((number_of(len(pool.users), "sites"), *count_cells(pool)))
    rows += [(f"{site}, round {scores.round}", *count_cells(scores.counts)) for site, scores in result.earlier.items()]
    shared = f"the model of round {result.round}"
    if result.earlier:
        shared += ", or the last one that a site has scored"
    caption = f"Shared: {shared}. Own: what each site's photos and labels give alone."
    return TextTable(caption if rows else "", _HEADINGS, rows, labels=2)


def count_cells(counts: SideBySide) -> tuple[str, ...]:
    """Return the measure, the number of photos, and the scores of the three models."""
    shares = [share_text(hits, counts) for hits in (counts.teacher, counts.own, counts.shared)]
    return counts.measure, f"{counts.photos:,}", *shares


def side_by_side_notes(result: SideBySideResult) -> list[str]:
    """Return the lines below the table: what the figures mean, the unconfirmed classes, and the sites without any."""
    lines = [line for pool in result.pooled for line in remarks_on(pool)]
    if not result.pooled:
        # Agreement needs its explanation also while the sums wait for a site.
        shown = [*result.sites.values(), *(scores.counts for scores in result.earlier.values())]
        agreements = [counts for counts in shown if counts.measure == "agreement"]
        lines = list(remarks_on(agreements[0])) if agreements else []
    lines.append(unconfirmed_text(result.unconfirmed))
    unscored = {site: reason for site, reason in result.without_scores.items() if site not in result.earlier}
    away = [site for site, reason in unscored.items() if reason == PROBLEMS["away"]]
    lines += [f"{site} has no scores: {reason}" for site, reason in unscored.items() if site not in away]
    if away:
        lines.append(f"These sites were away, and have no scores yet: {some_of(away, _NAMED_SITES)}.")
    return [line for line in lines if line]
