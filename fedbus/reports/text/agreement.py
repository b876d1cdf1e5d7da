"""Word the result of a run with a labeller, for ``fedbus demo`` and ``fedbus report``."""

from __future__ import annotations

from pathlib import PurePath

from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.chance import change_text
from fedbus.data.labeller_score import LabellerScore
from fedbus.data.wording import number_of, printable
from fedbus.reports.content import LabelsReport, RunReport
from fedbus.runs.views.agreement import Agreement, Group, GroupAgreement
from fedbus.runs.views.comparison import Baseline, gains_in_words

_SHOWN_CLASSES = 12
"""With more classes, the line names only the most and the least frequent ones. report.json has all."""

_TITLES: dict[Group, str] = {
    "own": "users' photos",
    "held_out": "test photos",
    "seen": "new photos of the same things",
    "unseen": "things that no user had",
}
_BASELINE = "baseline without training"
_ROW = "  {:<29}  {:>7}  {:>10}  {:>8}  {}"
"""The columns of the table. The first is as wide as the longest title."""
_ROW_WITHOUT_BASE = "  {:<29}  {:>7}  {:>8}"


def agreement_in_words(report: RunReport) -> list[str]:
    """Return the result's figures and notes, with an empty line after each paragraph. Other runs get no lines."""
    agreement = report.agreement
    if agreement is None:
        lines = [*_free_results(report), *_gains(report), *_labels(report)]
        return [*lines, ""] if lines else []
    if report.true_classes:
        heading = f"True accuracy on {agreement.groups['held_out'].images:,} test photos:"
        figures = [_true_accuracies(report, agreement), _table(report, _further_groups(agreement))]
    else:
        heading = f"How often the model of round {agreement.round} agrees with the labels:"
        figures = [_table(report, {_TITLES[name]: group for name, group in agreement.groups.items()})]
        figures.append(_free_results(report))
    paragraphs = filter(None, ([heading], *figures, [*_gains(report), *_labels(report), *_notes(report)]))
    return [line for paragraph in paragraphs for line in (*paragraph, "")]


def true_accuracies_in_a_line(report: RunReport) -> str:
    """Return the leading figures of a completed run with true classes, or else an empty text."""
    if not (report.true_classes and report.agreement):
        return ""
    rows = _true_rows(report, report.agreement)
    return "true accuracy: " + ", ".join(f"{title} {ACCURACY.text(accuracy)}" for title, accuracy, _ in rows)


def _free_results(report: RunReport) -> list[str]:
    """Return a line for each result that needs no training, where there is no table of true accuracies."""
    lines = []
    if baseline := report.baseline:
        figure = f"{report.accuracy_name} {ACCURACY.text(baseline.accuracy)} on all test photos"
        lines.append(f"{_BASELINE}: {figure}, from {_meaning_of(baseline)}")
    if score := report.labeller_score:
        figure = f"true accuracy {ACCURACY.text(score.accuracy)} on {score.images:,} test photos"
        lines.append(f"{_title_of(score)}: {figure}")
    return lines


def _meaning_of(baseline: Baseline) -> str:
    return f"the base model, restricted to the {number_of(baseline.classes, 'classes')} of the labels"


def _gains(report: RunReport) -> list[str]:
    sentences = gains_in_words(report.comparison) if report.comparison else []
    if report.untrained_base and report.agreement:
        sentences.insert(0, "The base model is not compared, because its new head can only guess.")
    return [" ".join(sentences)] if sentences else []


def _labels(report: RunReport) -> list[str]:
    lines = [labels_in_a_line(report.labels), weight_in_words(report.labels)] if report.labels else []
    return list(filter(None, lines))


def _title_of(score: LabellerScore) -> str:
    return f"labeller ({PurePath(score.labeller).name})"


def _true_rows(report: RunReport, agreement: Agreement) -> list[tuple[str, float, str]]:
    """Return the title, the true accuracy and a remark for both models, the baseline and the labeller."""
    whole = agreement.groups["held_out"]
    rows = []
    gain = ""
    # The accuracy of an untrained head is chance, and a gain over it would only flatter.
    if not report.untrained_base:
        rows.append(("base model", whole.base, ""))
        gain = f"  {_change(whole)}"
    if baseline := report.baseline:
        rows.append((_BASELINE, baseline.accuracy, f"  {_meaning_of(baseline)}"))
        gain += " from the base model"
    rows.append((f"trained model (round {agreement.round})", whole.trained, gain))
    if score := report.labeller_score:
        rows.append((_title_of(score), score.accuracy, ""))
    return rows


def _true_accuracies(report: RunReport, agreement: Agreement) -> list[str]:
    rows = _true_rows(report, agreement)
    width = max(len(title) for title, _, _ in rows)
    lines = [f"  {title:<{width}}  {ACCURACY.text(accuracy):>6}{remark}" for title, accuracy, remark in rows]
    if report.result and report.result.is_independent:
        lines.append("  Both models are measured on the test split, and all else on all test photos.")
    return lines


def _further_groups(agreement: Agreement) -> dict[str, GroupAgreement]:
    """Return the groups that follow the true accuracies, by their titles."""
    groups = {_TITLES[name]: group for name, group in agreement.groups.items() if name in ("seen", "unseen")}
    if own := agreement.groups.get("own"):
        groups["agreement on users' photos"] = own
    return groups


def _table(report: RunReport, groups: dict[str, GroupAgreement]) -> list[str]:
    if not groups:
        return []
    if report.untrained_base:
        rows = [(title, f"{group.images:,}", ACCURACY.text(group.trained)) for title, group in groups.items()]
        return [_ROW_WITHOUT_BASE.format(*row) for row in [("", "photos", "trained"), *rows]]
    lines = [_ROW.format("", "photos", "base model", "trained", "")]
    for title, group in groups.items():
        shares = map(ACCURACY.text, (group.base, group.trained))
        lines.append(_ROW.format(title, f"{group.images:,}", *shares, _change(group)))
    return [line.rstrip() for line in lines]


def _change(group: GroupAgreement) -> str:
    return change_text(ACCURACY, group.base, group.trained, group.images)


def _notes(report: RunReport) -> list[str]:
    notes = []
    if report.best and report.best.round == 0:
        notes.append("No round beats the base model on the test photos that choose the model.")
    if report.untrained_base and not report.true_classes:
        notes.append("To measure model and labeller against the truth, sort some photos into test/CLASS/.")
    score = report.labeller_score
    if score and score.labelled < score.images:
        right = ACCURACY.text(score.labelled_right / score.labelled)
        notes.append(f"The labeller is sure of {score.labelled:,} of the test photos, and right on {right} of those.")
    if report.labels and report.labels.dropped:
        unlabelled = sum(report.labels.dropped.values())
        effect = "are not trained on" if report.true_classes else "do not count"
        notes.append(f"Photos without a label {effect}; the users have {unlabelled:,} of them.")
        if report.untrained_base:
            notes.append("If many of those show your classes, describe these in a CSV file: name,description.")
    return notes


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
