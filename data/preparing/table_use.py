"""Find out what a table is for: vectors of its columns, images, or texts to classify or to continue.

Options such as `--text` decide if they are set. Otherwise the cells do, and a note tells the person how to choose
another use.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

import numpy as np

from fedbus.bus.process.systems import shell_word
from fedbus.data.errors import QuestionError
from fedbus.data.phrases import IGNORES_USERS
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_images import file_column, image_column
from fedbus.data.preparing.unlearned import check_columns
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.label import LABEL_WORD, find_label, label_choices, usual_label
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.one_hot_labels import class_columns, is_flag
from fedbus.data.tables.table import Table
from fedbus.data.tables.useless_columns import UNIQUE_WORDS, has_sentences, why_useless
from fedbus.data.wording import OTHER_DATA, Note, some_of

TEXT_COLUMN = "text"
"""Name of a column that has texts, however short they are."""
USER_COLUMN = "user"
"""Name of a column that has the users of labelled texts."""
_TOOL_LABEL = "choice"
"""Name of the column in which Label Studio exports the class of an image."""


@dataclass(frozen=True)
class TableUse:
    """What to make of a table.

    Attributes:
        kind: one of six uses.

            - "rows": each row becomes a vector of numbers.
            - "pixels": a column contains images as arrays.
            - "encoded": a column contains the bytes of image files.
            - "files": a column names image files.
            - "classified": a model learns the label of each text.
            - "continued": the texts have no label, and a language model learns to predict their next token.
        column: the column with the images or texts.
        label: the column with the label. For "rows", it can be `None`, and is then searched when they are converted.
        user: the column with the users of texts to classify, if its name shows it.
    """

    kind: Literal["rows", "pixels", "encoded", "files", "classified", "continued"]
    column: str = ""
    label: str | None = None
    user: str | None = None


def find_use(table: Table, options: SourceOptions, folder: Path, *, note: Note) -> TableUse:
    """Find out what a table is for, from its columns and the options.

    Args:
        table: the table.
        options: options of the caller, such as the column with texts.
        folder: folder of the table, in which it may name image files.
        note: is called with what could be made of the table instead.

    Raises QuestionError if the table has texts, and several columns may be their label.
    """
    if options.text is not None:
        # This raises an error if the column is missing.
        table.column(options.text, "--text")
        if options.label is None:
            return TableUse("continued", options.text)
        return TableUse("classified", options.text, options.label, _user_column(table, options, note))
    check_columns(table, options, note)
    if images := image_column(table):
        return TableUse("encoded", images, _label_of_images(table, options, images, note))
    declared = _declared_label(table, options, note)
    if options.column:
        # `--column` has named the model's inputs.
        return TableUse("rows", label=declared)
    if files := file_column(table, folder):
        return TableUse("files", files, _label_of_images(table, options, files, note))
    free_columns = [
        name for name in table.columns if name not in (options.label, options.user, table.user, *options.without)
    ]
    candidates = [name for name in free_columns if name != declared]
    if pixels := _pixels(table, candidates):
        return TableUse("pixels", pixels, declared or _label_of_images(table, options, pixels, note))
    texts = [name for name in free_columns if _has_texts(table, name)]
    if not texts:
        return TableUse("rows", label=declared)
    label = options.label or declared or usual_label(free_columns)
    return _use_with_texts(table, texts, label, free_columns, options, note)


def _has_texts(table: Table, column: str) -> bool:
    return column == TEXT_COLUMN or has_sentences(table.cells(column))


def _use_with_texts(
    table: Table, texts: list[str], label: str | None, columns: Sequence[str], options: SourceOptions, note: Note
) -> TableUse:
    """Decide on a table in which some of the `columns` have `texts`.

    Without a label, a model learns to continue the texts. With one, it classifies them, unless other columns are
    useful inputs. The rows then become vectors, and the texts are left out.
    """
    text = TEXT_COLUMN if TEXT_COLUMN in texts else texts[0]
    others = [name for name in columns if name not in (*texts, label)]
    contents = Contents(table, likely_notation(table, others))
    # Without a label, texts are continued if their column is named "text" or stands alone. Else a label is guessed.
    if label is None and (text == TEXT_COLUMN or not others):
        _note_further_texts(text, texts, "", note)
        labels = possible_labels(contents, others)
        sentence = f"a model learns to continue the texts in the column {text}"
        if labels:
            sentence += f"; to classify them: --text {shell_word(text)} --label {shell_word(labels[0])}"
        if len(labels) > 1:
            sentence += f" (or {some_of(labels[1:])})"
        note(sentence)
        return TableUse("continued", text)
    if label is None:
        label = find_label(table.source, contents.of(others))
        others.remove(label)
    named = [name for name in others if name not in table.nameless]
    inputs = [name for name in named if name.lower() != USER_COLUMN]
    # Mostly empty columns do not count, so a table with only these and texts is read as texts.
    mostly_filled = [name for name in inputs if 2 * contents[name].filled >= len(table)]
    if any(not why_useless(name, contents[name]) for name in mostly_filled):
        note(f"{text} has texts, which are left out; to classify them instead, add --text {text!r} --label {label!r}")
        return TableUse("rows", label=label)
    short_texts = [name for name in mostly_filled if why_useless(name, contents[name]) == UNIQUE_WORDS]
    all_texts = [name for name in (*texts, *short_texts) if name != label]
    _note_further_texts(text, all_texts, f" --label {shell_word(label)}", note)
    return TableUse("classified", text, label, _user_column(table, options, note))


def _note_further_texts(text: str, texts: Sequence[str], label_option: str, note: Note) -> None:
    """Name the columns with texts that a model does not get, since it reads only one."""
    further = [name for name in texts if name != text]
    if further:
        note(
            f"the texts are those of {text}; left out: {some_of(further, 20)}; to read another column instead, add "
            f"--text {shell_word(further[0])}{label_option}"
        )


def _declared_label(table: Table, options: SourceOptions, note: Note) -> str | None:
    """Return the label that the format of a table names, unless an option or a usual name chooses another column."""
    taken = (options.user, *options.column, *options.without)
    if options.label or table.label in (None, *taken) or usual_label(table.columns):
        return None
    note(f"the source makes {table.label} the label; --label chooses another column")
    return table.label


def _user_column(table: Table, options: SourceOptions, note: Note) -> str | None:
    """Return the column that is called `user`, unless the users are known or an option names this column."""
    name = next((name for name in table.columns if name.lower() == USER_COLUMN), None)
    if name is None or options.user or table.user or name in options.column_names:
        return None
    note(f"the column {name} has the users; --without {name} {IGNORES_USERS}")
    return name


def named_label(columns: Collection[str]) -> str | None:
    """Return the column whose name shows that it has the labels of a table's images, if there is one."""
    tool_columns = (name for name in columns if name.lower() == _TOOL_LABEL)
    return usual_label(columns) or next(tool_columns, None)


def _label_of_images(table: Table, options: SourceOptions, images: str, note: Note) -> str | None:
    """Return the label column of a table of images. Images may have no labels, but note which columns may have them."""
    if options.label:
        table.column(options.label, "--label")
        return options.label
    contents = Contents(table, Notation())
    others = [name for name in table.columns if name not in (images, options.user, table.user, *options.without)]
    if named := named_label(others):
        return named
    with suppress(QuestionError):
        return find_label(table.source, contents.of(others))
    flags = [name for name in others if is_flag(contents[name])]
    if flags:
        # Columns of yes and no may be a one-hot label, which `--label` writes as A+B+C.
        one_hot = class_columns(contents, flags, flags[0])
        if len(one_hot) > len(flags) / 2:
            return "+".join(one_hot)
    if len(flags) > 2:
        note(f"if {some_of(flags)} are several labels of an image, train for one at a time, or see {OTHER_DATA}")
    if labels := possible_labels(contents, others):
        option = f"--label {shell_word(labels[0])}"
        note(f"no column is clearly the label of the images; it may be {some_of(labels)}: {option}")
    return None


def _pixels(table: Table, columns: Sequence[str]) -> str | None:
    """Return the column with arrays of images, uint8 [n, height, width(, channels)], if no other input has numbers."""
    label = usual_label(columns)
    inputs = [name for name in columns if name != label]
    numeric = [name for name in inputs if table.columns[name].dtype != object]
    if len(numeric) != 1:
        return None
    array = table.columns[numeric[0]]
    return numeric[0] if array.dtype == np.uint8 and array.ndim in (3, 4) else None


def possible_labels(contents: Contents, columns: Sequence[str]) -> list[str]:
    """Return the columns that may be a label, first those that are named like one, then those with few classes."""
    names = label_choices(contents.of(columns))
    recurring = [name for name in names if _recurs(contents[name])]
    return sorted(recurring, key=lambda name: (not LABEL_WORD.search(name), contents[name].distinct))


def _recurs(content: Content) -> bool:
    """Return whether a column may have classes: words, yes and no, or whole numbers with several rows for each."""
    is_whole = content.kind == "words" or not content.has_fractions
    return is_whole and 2 <= content.distinct <= content.filled / 2


def likely_notation(table: Table, columns: Sequence[str]) -> Notation:
    """Return a table's notation, or the default if its cells leave it unclear."""
    try:
        return find_notation(table, columns)
    except QuestionError:
        return Notation()
