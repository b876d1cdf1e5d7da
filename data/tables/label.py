"""Find the label column of a table, and convert it into classes or the levels of a quantity."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from statistics import median
from typing import Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import QuestionError
from fedbus.data.tables.content import Content, is_id, is_row_number, may_be_id, may_be_time
from fedbus.data.tables.marks import is_gap, is_value
from fedbus.data.tables.recoding import class_columns
from fedbus.data.tables.spellings import folded, plain, plain_label, without_stop
from fedbus.data.tables.table import as_text
from fedbus.data.wording import count_of, listed, quoted, some_of, summarised

LabelMarks = Literal["class", "gap"]
LABEL_NAMES = ("label", "labels", "class", "target", "y")
"""Column names that are recognised as the label, in lower or upper case."""
LABEL_WORD = re.compile(r"(?i)(?<![a-z])(labels?|target|outcome|diagnosis|dx)(?![a-z])")
"""Finds a word in the name of a column that makes it the first proposal for the label."""
MAX_LEVELS = 1_000
"""Maximum number of levels of a quantity. The steps between them are far smaller than a model's error."""
_MANY_CLASSES = 20
"""Number of distinct values above which a column is rarely recognised as one of classes."""
_ROWS_PER_CLASS = 10
"""Rows for each distinct number below which a label with many of them is a quantity."""
_RECURRING_SHARE = 0.1
"""Rows of a mark such as NA, as a share of those of the median class, from which it may be a class."""
_MANY_LETTERS = 10
"""Number of single characters among which a blank is a character, too. Fewer may be grades or codes."""


def usual_label(names: Iterable[str]) -> str | None:
    """Return the first column with a usual name for labels, if there is one."""
    found = {name.lower(): name for name in reversed([*names])}
    # Beside x and z, the column y has one of three coordinates.
    usual = [name for name in LABEL_NAMES if name in found and not (name == "y" and {"x", "z"} <= found.keys())]
    return min((found[name] for name in usual), key=[*names].index, default=None)


def find_label(source: str, contents: Mapping[str, Content]) -> str:
    """Return the column with a usual name for labels, or else the only one that has classes where labels usually are.

    Raises QuestionError if there is no such column, or several.
    """
    if usual := usual_label(contents):
        return usual
    names = [name for name, content in contents.items() if not is_id(name, content) and not is_row_number(content)]
    likely = [name for name in names if _has_classes(contents[name])]
    if len(likely) == 1 and likely[0] in (names[0], names[-1]):
        return likely[0]
    choices = label_choices(contents)
    shown = listed(contents, 20)
    examples = ", or ".join(f"--label {name!r} with {_values_text(contents[name])}" for name in choices[:2])
    if names and len(columns := class_columns(contents, names, names[-1])) > 2:
        examples = f"--label {'+'.join(columns)!r} if each of these columns is a class, or {examples}"
    raise QuestionError(
        f"{source} has no column with a usual name for labels; it has {shown}",
        hint=f"name the column that a model should predict, for example {examples}" if choices else "",
        option="label",
        choices=choices,
    )


def label_choices(contents: Mapping[str, Content]) -> tuple[str, ...]:
    """Return the columns that may be the label, the most likely one first. Dates and names of the rows are none."""
    names = [
        name
        for name, content in contents.items()
        if content.kind != "date"
        and not is_id(name, content)
        and not is_row_number(content)
        and not (content.kind == "words" and _hardly_recur(content.distinct, content.filled))
    ]
    likely = [name for name in names if _has_classes(contents[name])]
    usual = [name for name in names if not may_be_id(name, contents[name]) and not may_be_time(contents[name])]
    first = usual[-1:]
    if first and first[0] not in likely and re.fullmatch(r"column \d+", first[0]):
        # Published files without a header may have a score behind the class, or the class in front of measurements.
        before_last = [name for name in usual[-2:] if contents[name].kind in ("words", "yes-no")]
        first = before_last[-1:] or (likely if likely == usual[:1] else first)
    return tuple(dict.fromkeys([*filter(LABEL_WORD.search, names), *first, *likely, *reversed(usual), *names]))


def _values_text(content: Content) -> str:
    """Return the first distinct cells of a column for a message."""
    values = content.cells.values if content.cells else dict.fromkeys(content.numbers[:100].ravel()[:100].tolist())
    shown = [quoted(text) for value in [*values][:3] if (text := as_text(value))]
    return f"{count_of(content.distinct, 'value')} ({', '.join(shown)}{', …' if content.distinct > len(shown) else ''})"


def check_recurring(source: str, name: str, labels: Sequence[str], contents: Mapping[str, Content]) -> None:
    """Raise QuestionError if most classes of a long table have a single row, from which no model learns anything.

    `contents` are the contents of all columns, among which another label is proposed.
    """
    classes = len(set(labels))
    if not _hardly_recur(classes, len(labels)):
        return
    choices = tuple(column for column in label_choices(contents) if column != name)
    other = f"choose another label, such as --label {choices[0]!r}, or " if choices else ""
    raise QuestionError(
        f"{source}: the label {name} has {classes:,} classes in {len(labels):,} rows, such as {quoted(labels[0])}",
        hint=f"{other}add --predict classes to keep it",
        option="label",
        choices=choices,
    )


def _hardly_recur(classes: int, rows: int) -> bool:
    """Return whether most classes have a single row. In a short table, this may be chance."""
    return rows >= _MANY_CLASSES and 2 * classes > rows


def _has_classes(content: Content) -> bool:
    """Return whether a column has few values that recur: words, yes and no, or two whole numbers."""
    if content.kind == "number" and content.has_fractions:
        return False
    most = {"words": _MANY_CLASSES, "yes-no": 2, "number": 2}.get(content.kind, 0)
    return content.numbers.ndim == 1 and 2 <= content.distinct <= most and content.filled >= 3 * content.distinct


def is_quantity(content: Content) -> bool:
    """Return whether a label has amounts: numbers with nearly as many values as rows, or many fractions."""
    if content.kind != "number" or content.numbers.ndim > 1 or content.filled < _ROWS_PER_CLASS:
        return False
    if content.distinct <= _MANY_CLASSES:
        return content.distinct > 0.8 * content.filled
    return content.filled < _ROWS_PER_CLASS * content.distinct or content.has_fractions


def levels_of(quantities: NDArray[np.float64]) -> tuple[float, ...]:
    """Return the levels that a dataset distinguishes: the distinct quantities, or quantiles if there are too many.

    Levels have nine digits, like their names.
    """
    found = np.unique(quantities)
    if len(found) > MAX_LEVELS:
        found = np.quantile(quantities, np.linspace(0, 1, MAX_LEVELS))
    return tuple(sorted({float(level_name(level)) for level in found.tolist()}))


def level_name(level: float) -> str:
    """Return the class name of a level."""
    return f"{level:.9g}"


def nearest_levels(quantities: NDArray[np.float64], levels: Sequence[float]) -> list[str]:
    """Return the name of the level nearest to each quantity."""
    known = np.array(levels)
    above = np.searchsorted(known, quantities).clip(1, max(1, len(known) - 1))
    below = above - 1
    above = above.clip(max=len(known) - 1)
    nearest = np.where(quantities - known[below] <= known[above] - quantities, below, above)
    names = [level_name(level) for level in levels]
    return [names[index] for index in nearest.tolist()]


def merged_labels(
    labels: Sequence[str | None], name: str, *, classes: Sequence[str] = (), marks: LabelMarks | None = None
) -> tuple[list[str | None], list[str]]:
    """Return labels in which each class is written in one way, with None for gaps, and notes on what was merged.

    Blanks at the ends are removed, and `1.0` is 1. Spellings that differ only in case, blanks or a full stop at the end
    become the most frequent one, except single letters: a and A may be two classes.

    Args:
        labels: the cells of the column.
        name: name of the column, for messages.
        classes: the classes of a model or a schema, if there is one. A label that is one of them stays as it is.
        marks: whether marks such as NA are classes or gaps. By default, `classes` or the other labels decide.

    Raises QuestionError if a mark may be a class or a gap.
    """
    counts = Counter(label for label in labels if label is not None)
    known = frozenset(classes)
    merged = {label: text for label in counts for text in (plain(label), label) if text in known}
    gaps = {label for label in counts if is_gap(label) and label not in merged}
    if marks == "class" or (marks is None and not known):
        gaps -= _marks_of_classes(name, counts, gaps, is_answered=marks == "class")
    names = {label: plain_label(label) or label for label in counts if label not in gaps and label not in merged}
    if all(text.endswith(".") for text in names.values()):
        names = {label: without_stop(text) for label, text in names.items()}
    spellings: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for label, text in names.items():
        key = without_stop(text)
        spellings[folded(key) if len(key) > 1 else key][text] += counts[label]
    chosen, notes = {}, []
    for found in spellings.values():
        (text, _), *others = found.most_common()
        chosen.update(dict.fromkeys(found, text))
        if others:
            notes.append(f"the class {quoted(text)} is also written {some_of([quoted(other) for other, _ in others])}")
    notes = summarised(notes, "classes are written in several ways")
    single = [quoted(text) for found in spellings.values() for text in found if found.total() == 1]
    if single and len(spellings) <= _MANY_CLASSES <= len(labels):
        notes.append(f"only one row has the class {some_of(single)}")
    if marks is None and not known and (found_marks := sorted({quoted(plain(gap)) for gap in gaps if plain(gap)})):
        notes.append(
            f"{some_of(found_marks)} in {name} means that a row has no label; --label-marks class makes it a class"
        )
    merged.update({label: chosen[text] for label, text in names.items()})
    return [None if label is None else merged.get(label) for label in labels], notes


def _marks_of_classes(name: str, counts: Counter[str], marks: set[str], *, is_answered: bool) -> set[str]:
    """Return those marks of gaps that are classes among these labels. Raise QuestionError if that is unclear."""
    others = {plain(label): count for label, count in counts.items() if label not in marks}
    are_characters = all(len(label) == 1 for label in counts)
    # Blanks in other columns are empty cells.
    marks = {mark for mark in marks if are_characters or plain(mark)}
    if is_answered:
        return marks
    signs = {label for label in others if not label.isalnum()} - {"+"}
    if are_characters and (signs or (" " in marks and len(others) >= _MANY_LETTERS)):
        # The label is the next character of a text.
        return marks
    classes = {mark for mark in marks if plain(mark) in ("-", "--") and "+" in others}
    if all(map(is_value, others)):
        return classes
    usual = median(others.values())
    for mark in sorted(marks - classes, key=lambda mark: (-counts[mark], mark)):
        if counts[mark] > 1 and counts[mark] >= _RECURRING_SHARE * usual and not mark.strip().startswith("#"):
            raise QuestionError(
                f"the label {name} is {quoted(plain(mark) or mark)} in {counts[mark]:,} of {counts.total():,} rows: "
                f"is this a class like {quoted(next(iter(others)))}, or do these rows have no label?",
                hint="add --label-marks class to keep these rows, or --label-marks gap to skip them",
                option="label_marks",
                choices=("class", "gap"),
            )
    return classes
