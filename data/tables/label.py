"""Guess which column of a table is the label, for `fedbus data prepare` without `--label`.

A column is taken without asking only if the case is clear. Otherwise a `QuestionError` proposes the likeliest columns,
which the command prints and the dashboard offers as choices.
"""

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
MANY_CLASSES = 20
"""Number of distinct values above which a column seldom has classes."""
_MIN_ROWS_PER_CLASS = 3
"""Fewest rows for each value, on average, of a column that is guessed to have classes. Names recur less often."""
_SHOWN_COLUMNS = 20
_SHOWN_CHOICES = 2
_SHOWN_VALUES = 3
"""Most columns, proposed labels, and values of each proposal in a question, which keep it readable."""
_PEEKED_NUMBERS = 100
"""Cells among which those values are sought."""
_MOSTLY_DISTINCT = 0.8
"""Share of distinct numbers above which a short table's label is a quantity. Classes would recur even there."""
_ROWS_PER_CLASS = 10
"""Rows for each distinct number below which a label with many of them is a quantity."""
_RECURRING_SHARE = 0.1
"""Rows of a mark such as NA, as a share of those of the median class, from which it may be a class."""
_MANY_LETTERS = 10
"""Number of single characters among which a blank is a character, too. Fewer may be grades or codes."""


def usual_label(names: Iterable[str]) -> str | None:
    """Return the first column with a usual name for labels, if there is one."""
    columns = list(names)
    # Beside x and z, the column y has one of three coordinates.
    has_coordinates = {"x", "z"} <= {name.lower() for name in columns}
    for name in columns:
        is_coordinate = has_coordinates and name.lower() == "y"
        if name.lower() in LABEL_NAMES and not is_coordinate:
            return name
    return None


def find_label(source: str, contents: Mapping[str, Content]) -> str:
    """Return the label of a table. `source` is its file name for messages, and `contents` has its parsed columns.

    Evidence: a usual name. Or else only one column has classes, and it is the first or last besides the ids.
    Limits: it is wrong about a quantity to predict beside a single category, such as sex in the first column.

    Raises QuestionError if neither applies.
    """
    if usual := usual_label(contents):
        return usual
    names = _without_ids(contents)
    with_classes = [name for name in names if _has_classes(contents[name])]
    if len(with_classes) == 1 and with_classes[0] in (names[0], names[-1]):
        return with_classes[0]
    raise _label_question(source, contents, names)


def _label_question(source: str, contents: Mapping[str, Content], names: Sequence[str]) -> QuestionError:
    choices = label_choices(contents)
    examples = [f"--label {name!r} with {_values_text(contents[name])}" for name in choices[:_SHOWN_CHOICES]]
    one_hot = class_columns(contents, names, names[-1]) if names else []
    if len(one_hot) > 2:
        examples.insert(0, f"--label {'+'.join(one_hot)!r} if each of these columns is a class")
    hint = f"name the column that a model should predict, for example {', or '.join(examples)}"
    return QuestionError(
        f"{source} has no column with a usual name for labels; it has {listed(contents, _SHOWN_COLUMNS)}",
        hint=hint if choices else "",
        option="label",
        choices=choices,
    )


def label_choices(contents: Mapping[str, Content]) -> tuple[str, ...]:
    """Return the columns that may be the label, the most likely one first."""
    possible = [name for name in _without_ids(contents) if _can_be_predicted(contents[name])]
    named_like_label = [name for name in possible if LABEL_WORD.search(name)]
    with_classes = [name for name in possible if _has_classes(contents[name])]
    plausible = [name for name in possible if not _may_be_id_or_time(name, contents[name])]
    by_position = [_label_by_position(contents, plausible, with_classes)] if plausible else []
    ranked = [*named_like_label, *by_position, *with_classes, *reversed(plausible), *possible]
    return tuple(dict.fromkeys(ranked))


def _label_by_position(contents: Mapping[str, Content], names: list[str], with_classes: list[str]) -> str:
    """Return the column in the usual place of a label, which is the last one unless the file has no header."""
    last = names[-1]
    has_header = not re.fullmatch(r"column \d+", last)
    if has_header or last in with_classes:
        return last
    # Published files without a header may have a score after the class, or the class before the measurements.
    for name in reversed(names[-2:]):
        if contents[name].kind in ("words", "yes-no"):
            return name
    return names[0] if with_classes == names[:1] else last


def _without_ids(contents: Mapping[str, Content]) -> list[str]:
    """Return the columns that are neither ids nor row numbers."""
    names = [name for name, content in contents.items() if not is_id(name, content)]
    return [name for name in names if not is_row_number(contents[name])]


def _can_be_predicted(content: Content) -> bool:
    """Return False for dates, and for words that name single rows."""
    if content.kind == "words":
        return not _hardly_recur(content.distinct, content.filled)
    return content.kind != "date"


def _may_be_id_or_time(name: str, content: Content) -> bool:
    return may_be_id(name, content) or may_be_time(content)


def _values_text(content: Content) -> str:
    """Describe a column for a message, as in "5 values ('1', '2', '3', …)"."""
    if content.cells:
        values = content.cells.values
    else:
        first_numbers = content.numbers[:_PEEKED_NUMBERS].ravel()[:_PEEKED_NUMBERS]
        values = list(dict.fromkeys(first_numbers.tolist()))
    texts = map(as_text, values[:_SHOWN_VALUES])
    shown = [quoted(text) for text in texts if text]
    more = ", …" if content.distinct > len(shown) else ""
    return f"{count_of(content.distinct, 'value')} ({', '.join(shown)}{more})"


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
    return rows >= MANY_CLASSES and 2 * classes > rows


def _has_classes(content: Content) -> bool:
    """Return whether a column has few values that recur: words, yes and no, or two whole numbers."""
    if content.kind == "number" and content.has_fractions:
        return False
    most = {"words": MANY_CLASSES, "yes-no": 2, "number": 2}.get(content.kind, 0)
    has_few_values = content.numbers.ndim == 1 and 2 <= content.distinct <= most
    return has_few_values and content.filled >= _MIN_ROWS_PER_CLASS * content.distinct


def is_quantity(content: Content) -> bool:
    """Return whether a numeric label is a quantity to estimate, rather than a set of classes.

    Evidence: its numbers seldom recur, or it has many and some are fractions.
    Limits: it misses whole amounts that recur often, such as ages in a long table. `checks/amounts.py` warns of those.
    """
    if content.kind != "number" or content.numbers.ndim > 1 or content.filled < _ROWS_PER_CLASS:
        return False
    if content.distinct <= MANY_CLASSES:
        return content.distinct > _MOSTLY_DISTINCT * content.filled
    return content.filled < _ROWS_PER_CLASS * content.distinct or content.has_fractions


def levels_of(quantities: NDArray[np.float64]) -> tuple[float, ...]:
    """Return the levels that a dataset distinguishes: the distinct quantities, or quantiles if there are too many.

    Levels have nine digits, like their names.
    """
    levels = np.unique(quantities)
    if len(levels) > MAX_LEVELS:
        levels = np.quantile(quantities, np.linspace(0, 1, MAX_LEVELS))
    return tuple(sorted({float(level_name(level)) for level in levels.tolist()}))


def level_name(level: float) -> str:
    """Return the class name of a level."""
    return f"{level:.9g}"


def nearest_levels(quantities: NDArray[np.float64], levels: Sequence[float]) -> list[str]:
    """Return the name of the level nearest to each quantity."""
    values = np.array(levels)
    above = np.searchsorted(values, quantities).clip(1, max(1, len(values) - 1))
    below = above - 1
    above = above.clip(max=len(values) - 1)
    nearest = np.where(quantities - values[below] <= values[above] - quantities, below, above)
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
    kept = _labels_among(counts, frozenset(classes))
    gaps = set(filter(is_gap, counts)) - kept.keys()
    must_guess_marks = marks is None and not classes
    if marks == "class":
        gaps -= _visible_marks(gaps, counts)
    elif must_guess_marks:
        gaps -= _marks_that_are_classes(name, counts, gaps)

    settled = gaps | kept.keys()
    spelling_by_label = _tidied([label for label in counts if label not in settled])
    groups = _spellings_by_class(spelling_by_label, counts)
    usual_spelling: dict[str, str] = {}
    for group in groups:
        most_frequent = max(group, key=group.__getitem__)
        usual_spelling.update(dict.fromkeys(group, most_frequent))
    class_by_label = kept | {label: usual_spelling[text] for label, text in spelling_by_label.items()}

    notes = _notes_on_spellings(groups, rows=len(labels))
    if must_guess_marks:
        notes += _notes_on_gaps(name, gaps)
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
        if len(key) > 1:
            key = folded(key)
        groups[key][spelling] += counts[label]
    return list(groups.values())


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
    if singles and len(groups) <= MANY_CLASSES <= rows:
        notes.append(f"only one row has the class {some_of(singles)}")
    return notes


def _notes_on_gaps(name: str, gaps: set[str]) -> list[str]:
    marks = sorted({quoted(plain(gap)) for gap in gaps if plain(gap)})
    if not marks:
        return []
    return [f"{some_of(marks)} in {name} means that a row has no label; --label-marks class makes it a class"]


def _visible_marks(gaps: set[str], labels: Iterable[str]) -> set[str]:
    """Return the gaps that could be classes. A blank can be one only if all labels are single characters."""
    if _are_characters(labels):
        return set(gaps)
    return {gap for gap in gaps if plain(gap)}


def _are_characters(labels: Iterable[str]) -> bool:
    return all(len(label) == 1 for label in labels)


def _marks_that_are_classes(name: str, counts: Counter[str], gaps: set[str]) -> set[str]:
    """Return the marks that are classes in this column. Raise QuestionError if only the user can know.

    Evidence: the labels are the characters of a text, or "-" stands beside "+". Among numbers, a mark is always a gap.
    Limits: a rare class that is called NA is taken for a gap, with a note.
    """
    others = {plain(label): count for label, count in counts.items() if label not in gaps}
    marks = _visible_marks(gaps, counts)
    if _are_characters(counts):
        punctuation = {label for label in others if not label.isalnum()} - {"+"}
        has_blank_among_letters = " " in marks and len(others) >= _MANY_LETTERS
        if punctuation or has_blank_among_letters:
            return marks
    minus_signs: set[str] = set()
    if "+" in others:
        minus_signs = {mark for mark in marks if plain(mark) in ("-", "--")}
    if not all(map(is_value, others)):
        _ask_about_frequent_marks(name, counts, marks - minus_signs, others)
    return minus_signs


def _ask_about_frequent_marks(name: str, counts: Counter[str], marks: set[str], others: Mapping[str, int]) -> None:
    """Raise QuestionError if a mark is frequent enough to be a class. `others` counts the rows of the sure classes."""
    fewest_rows = max(2, _RECURRING_SHARE * median(others.values()))
    for mark in sorted(marks, key=lambda mark: (-counts[mark], mark)):
        is_spreadsheet_error = mark.strip().startswith("#")
        if counts[mark] >= fewest_rows and not is_spreadsheet_error:
            raise QuestionError(
                f"the label {name} is {quoted(plain(mark) or mark)} in {counts[mark]:,} of {counts.total():,} rows: "
                f"is this a class like {quoted(next(iter(others)))}, or do these rows have no label?",
                hint="add --label-marks class to keep these rows, or --label-marks gap to skip them",
                option="label_marks",
                choices=("class", "gap"),
            )
