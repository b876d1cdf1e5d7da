"""Word how many labels each class has got in a run with a labeller."""

from __future__ import annotations

from fedbus.data.wording import number_of, printable
from fedbus.reports.content import LabelsReport

_SHOWN_CLASSES = 12
"""With more classes, the line names only the most and the least frequent ones. report.json has all."""


def labels_in_a_line(labels: LabelsReport) -> str:
    """Return a text such as "116 labels, 15 by a person: rose 85, tulip 24, other 7", or "" without the counts."""
    if not labels.by_class:
        return ""
    ranking = sorted(labels.by_class.items(), key=lambda pair: -pair[1])
    counts = [f"{printable(name)} {count:,}" for name, count in ranking]
    # A single class takes no more room than the remark on it.
    if (hidden := len(counts) - _SHOWN_CLASSES) > 1:
        half = _SHOWN_CLASSES // 2
        counts[half:-half] = [f"… {hidden:,} more classes …"]
    total = number_of(sum(labels.by_class.values()), "labels")
    by_person = f"{labels.by_person:,}" if labels.by_person else "none"
    return f"{total}, {by_person} by a person: {', '.join(counts)}"


def weight_in_words(labels: LabelsReport) -> str:
    """Return a sentence on the weight of the labeller's labels, or "" unless some by a person count more."""
    if labels.labeller_weight == 1 or not labels.by_person:
        return ""
    return f"A person's label has the weight 1, and one of the labeller {labels.labeller_weight:.2f}."
