"""Turn the cells of a label column into classes, each with one spelling.

People write `Cat`, `cat ` and `cat.` for one class. A mark is sometimes a real class, as NA is for North America, and
`--label-marks` settles that.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from statistics import median
from typing import Literal

from fedbus.data.errors import QuestionError
from fedbus.data.tables.content import MANY_CLASSES
from fedbus.data.tables.marks import is_missing, is_value
from fedbus.data.tables.spellings import differ_clearly, folded, plain, plain_label, without_stop
from fedbus.data.wording import quoted, some_of, summarised

LabelMarks = Literal["class", "gap"]
_RECURRING_SHARE = 0.1
"""A mark such as NA may be a class if it has at least this share of the rows that the median class has."""
_MANY_LETTERS = 10
"""Fewest different one-character labels that suggest the letters of a text, where a blank is a class too. Fewer may be
grades or codes, where a blank is missing."""


def merged_labels(
    labels: Sequence[str | None], name: str, *, classes: Sequence[str] = (), marks: LabelMarks | None = None
) -> tuple[list[str | None], list[str]]:
    """Return labels in which each class is written in one way, with None if missing, and notes on what was merged.

    Blanks at the ends are removed, and `1.0` is 1. Spellings that differ only in case, blanks or a full stop at the end
    become the most frequent one, except single letters and symbols: a and A, or AA and Aa, may be two classes.

    Args:
        labels: the cells of the column.
        name: name of the column, for messages.
        classes: the classes of a model or a schema, if there is one. A label that is one of them stays as it is.
        marks: whether marks such as NA are classes or missing values. By default, `classes` or the other labels decide.

    Raises QuestionError if a mark may be a class or a missing value.
    """
    counts = Counter(label for label in labels if label is not None)
    # 1. Set aside the labels that are known classes, and decide which others are missing.
    known = _labels_among(counts, frozenset(classes))
    missing = set(filter(is_missing, counts)) - known.keys()
    must_guess_marks = marks is None and not classes
    if marks == "class":
        missing -= _visible_marks(missing, counts)
    elif must_guess_marks:
        missing -= _marks_that_are_classes(name, counts, missing)

    # 2. Give each remaining label the most frequent spelling of its class. Missing values get no entry, and so become
    # None.
    settled = missing | known.keys()
    spelling_by_label = _tidied([label for label in counts if label not in settled])
    groups = _spellings_by_class(spelling_by_label, counts)
    usual_spelling: dict[str, str] = {}
    for group in groups:
        most_frequent = max(group, key=group.__getitem__)
        usual_spelling.update(dict.fromkeys(group, most_frequent))
    class_by_label = known | {label: usual_spelling[text] for label, text in spelling_by_label.items()}

    notes = _notes_on_spellings(groups, rows=len(labels))
    if must_guess_marks:
        notes += _notes_on_missing(name, missing)
    return [None if label is None else class_by_label.get(label) for label in labels], notes


def _labels_among(labels: Iterable[str], classes: frozenset[str]) -> dict[str, str]:
    """Return the class of each label that equals one, exactly or without the blanks at its ends."""
    matches = {}
    for label in labels:
        if label in classes:
            matches[label] = label
        elif plain(label) in classes:
            matches[label] = plain(label)
    return matches


def _tidied(labels: Sequence[str]) -> dict[str, str]:
    """Return each label without outer blanks or `.0`, and without a final full stop if all labels have one."""
    tidy = {label: plain_label(label) or label for label in labels}
    if all(text.endswith(".") for text in tidy.values()):
        return {label: without_stop(text) for label, text in tidy.items()}
    return tidy


def _spellings_by_class(spelling_by_label: Mapping[str, str], counts: Counter[str]) -> list[Counter[str]]:
    """Return for each class the number of rows with each of its spellings."""
    groups: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for label, spelling in spelling_by_label.items():
        key = without_stop(spelling)
        # Ignore case and blanks, except in single letters.
        if len(key) > 1:
            key = folded(key)
        groups[key][spelling] += counts[label]
    by_class: list[Counter[str]] = []
    for group in groups.values():
        if differ_clearly(group, counts):
            by_class += [Counter({spelling: rows}) for spelling, rows in group.items()]
        else:
            by_class.append(group)
    return by_class


def _notes_on_spellings(groups: Sequence[Counter[str]], rows: int) -> list[str]:
    """Name the merged spellings, and classes with a single row, which may be typing errors."""
    notes = []
    singles: list[str] = []
    for group in groups:
        if len(group) > 1:
            usual, *others = (quoted(spelling) for spelling, _ in group.most_common())
            notes.append(f"the class {usual} is also written {some_of(others)}")
        elif group.total() == 1:
            singles += map(quoted, group)
    notes = summarised(notes, "classes are written in several ways")
    # Among many classes or few rows, a single row is nothing unusual.
    if singles and len(groups) <= MANY_CLASSES and rows >= MANY_CLASSES:
        notes.append(f"only one row has the class {some_of(singles)}")
    return notes


def _notes_on_missing(name: str, missing: set[str]) -> list[str]:
    marks = sorted({quoted(plain(mark)) for mark in missing if plain(mark)})
    if not marks:
        return []
    return [f"{some_of(marks)} in {name} means that a row has no label; --label-marks class makes it a class"]


def _visible_marks(missing: set[str], labels: Iterable[str]) -> set[str]:
    """Return the missing values that could be classes. A blank can be one only if all labels are single characters."""
    if _are_characters(labels):
        return set(missing)
    return {mark for mark in missing if plain(mark)}


def _are_characters(labels: Iterable[str]) -> bool:
    return all(len(label) == 1 for label in labels)


def _marks_that_are_classes(name: str, counts: Counter[str], missing: set[str]) -> set[str]:
    """Return the marks that are classes in this column. Raise QuestionError if only the user can know.

    Evidence: the labels are the characters of a text, or "-" stands beside "+". Among numbers, a mark is always a
        missing value.
    Limits: a rare class that is called NA is taken for a missing value, with a note.
    """
    others = {plain(label): count for label, count in counts.items() if label not in missing}
    marks = _visible_marks(missing, counts)
    if _are_characters(counts):
        # Punctuation suggests the characters of a text, among which ? and - are classes. A plus alone does not,
        # because it may be the result of a test.
        punctuation = {label for label in others if not label.isalnum()} - {"+"}
        has_blank_among_letters = " " in marks and len(others) >= _MANY_LETTERS
        if punctuation or has_blank_among_letters:
            return marks
    minus_signs: set[str] = set()
    if "+" in others:
        minus_signs = {mark for mark in marks if plain(mark) in ("-", "--")}
    # If all other labels are numbers or dates, the remaining marks count as missing without asking.
    if not all(map(is_value, others)):
        _ask_about_frequent_marks(name, counts, marks - minus_signs, others)
    return minus_signs


def _ask_about_frequent_marks(name: str, counts: Counter[str], marks: set[str], others: Mapping[str, int]) -> None:
    """Raise QuestionError if a mark is frequent enough to be a class. `others` counts the rows of the sure classes."""
    fewest_rows = max(2, _RECURRING_SHARE * median(others.values()))
    for mark in sorted(marks, key=lambda mark: (-counts[mark], mark)):
        # Errors such as #N/A are never classes.
        is_spreadsheet_error = mark.strip().startswith("#")
        if counts[mark] >= fewest_rows and not is_spreadsheet_error:
            raise QuestionError(
                f"the label {name} is {quoted(plain(mark) or mark)} in {counts[mark]:,} of {counts.total():,} rows: "
                f"is this a class like {quoted(next(iter(others)))}, or do these rows have no label?",
                hint="add --label-marks class to keep these rows, or --label-marks gap to skip them",
                option="label_marks",
                choices=("class", "gap"),
            )
