"""Guess which column of a table is the label, for `fedbus data prepare` without `--label`.

A column is taken without asking only if the case is clear. Otherwise a question proposes the likeliest columns.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from fedbus.data.errors import QuestionError
from fedbus.data.tables.content import MANY_CLASSES, Content
from fedbus.data.tables.one_hot_labels import class_columns
from fedbus.data.tables.table import as_text
from fedbus.data.tables.useless_columns import is_id, is_row_number, may_be_id, may_be_time
from fedbus.data.wording import listed, number_of, quoted

LABEL_NAMES = ("label", "labels", "class", "target", "y")
"""Column names that are recognised as the label, in lower or upper case."""
LABEL_WORD = re.compile(r"(?i)(?<![a-z])(labels?|target|outcome|diagnosis|dx)(?![a-z])")
"""Finds a word in the name of a column that makes it the first proposal for the label."""
_MIN_ROWS_PER_CLASS = 3
"""Fewest rows for each value, on average, of a column that is guessed to have classes. Names recur less often."""
_SHOWN_COLUMNS = 20
_SHOWN_CHOICES = 2
_SHOWN_VALUES = 3
"""Most columns, proposed labels, and values of each proposal in a question, which keep it readable."""
_PEEKED_NUMBERS = 100
"""Cells among which those values are sought."""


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
    """Return the label of a table. `source` is its file name for messages.

    The label is a column with a usual name. Or else it is the only column that looks like classes, if that is the first
    or last one apart from ids. This guess is wrong for a regression table whose only category, such as sex, is there.

    Raises QuestionError if neither rule applies.
    """
    if usual := usual_label(contents):
        return usual
    names = _without_ids(contents)
    with_classes = [name for name in names if _has_classes(contents[name])]
    if len(with_classes) == 1 and with_classes[0] in (names[0], names[-1]):
        return with_classes[0]
    raise _label_question(source, contents, names)


def _label_question(source: str, contents: Mapping[str, Content], names: Sequence[str]) -> QuestionError:
    """Return the error that asks for the label. `names` are the columns without ids, whose last may be one-hot."""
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
    """Return the column in the usual position of a label, which is the last one unless the file has no header."""
    last = names[-1]
    # The columns of a file without a header were named "column 1", "column 2" and so on when it was read.
    has_header = not re.fullmatch(r"column \d+", last)
    if has_header or last in with_classes:
        return last
    # Published files without a header may have a score after the class, or the class before the measurements.
    for name in reversed(names[-2:]):
        if contents[name].kind in ("words", "yes-no"):
            return name
    only_first_has_classes = with_classes == names[:1]
    return names[0] if only_first_has_classes else last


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
    return f"{number_of(content.distinct, 'values')} ({', '.join(shown)}{more})"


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
    """Return whether classes have fewer than two rows on average. Short tables never count, since it may be chance."""
    return rows >= MANY_CLASSES and 2 * classes > rows


def _has_classes(content: Content) -> bool:
    """Return whether a column has few values that recur: words, yes and no, or two whole numbers."""
    if content.kind == "number" and content.has_fractions:
        return False
    most = {"words": MANY_CLASSES, "yes-no": 2, "number": 2}.get(content.kind, 0)
    has_few_values = content.numbers.ndim == 1 and 2 <= content.distinct <= most
    return has_few_values and content.filled >= _MIN_ROWS_PER_CLASS * content.distinct
