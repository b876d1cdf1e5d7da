"""Word the result of a run with a labeller, for ``fedbus demo`` and ``fedbus report``."""

from __future__ import annotations

from fedbus.agents.core.schemas.measures import AGREEMENT
from fedbus.agents.core.views.agreement import Group
from fedbus.agents.tools.analysis.report.content import RunReport

_TITLES: dict[Group, str] = {
    "own": "users' photos",
    "held_out": "held-out photos",
    "seen": "new photos of the same things",
    "unseen": "things that no user had",
}
_ROW = "  {:<29}  {:>7}  {:>10}  {:>8}  {:>6}"
"""The columns of the table. The first is as wide as the longest title."""


def agreement_in_words(report: RunReport) -> list[str]:
    """Return a heading, a table with a row for each group of photos, and notes. Return no lines for other runs."""
    agreement = report.agreement
    if agreement is None:
        return []
    lines = [f"How often the model of round {agreement.round} agrees with the labels:", ""]
    lines.append(_ROW.format("", "photos", "base model", "trained", "points"))
    for name, group in agreement.groups.items():
        # Subtract the rounded values, so that a reader's subtraction gives the same.
        points = round(100 * group.trained, 1) - round(100 * group.base, 1)
        shares = map(AGREEMENT.text, (group.base, group.trained))
        lines.append(_ROW.format(_TITLES[name], f"{group.images:,}", *shares, f"{points:+.1f}"))
    notes = []
    if report.labels and report.labels.dropped:
        unlabelled = sum(report.labels.dropped.values())
        notes.append(f"Photos without a label do not count; the users have {unlabelled:,} of them.")
    if report.best and report.best.round > agreement.round:
        notes.append("A later model ranks higher on held-out photos, but no user has measured it.")
    if report.best and report.best.round == 0:
        notes.append("No trained model ranks above the base model on held-out photos.")
    if notes:
        lines += ["", *notes]
    return [*lines, ""]
