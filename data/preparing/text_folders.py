"""Read texts to classify from folders whose names are their classes, such as ``neg/`` and ``pos/``.

A folder of texts may just as well be prose for a language model, sorted by author or year. So the folders count as
classes only if an option, their names or the look of their files speak for it. Otherwise the files are read as prose.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import NamedTuple

from fedbus.data.encodings import (
    ENCODING_HINT,
    ENCODINGS,
    Decoded,
    NotTextError,
    decode,
    is_text,
    preview,
    read_beginning,
)
from fedbus.data.errors import PreparationError, QuestionError, TextError, reading
from fedbus.data.formats.chats import is_chat
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.formats.table_files import verdict_on
from fedbus.data.preparing.folder_layout import (
    FolderLayout,
    Folders,
    find_folder_layout,
    find_parts,
    is_unlabelled,
    look_like_users,
)
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.wording import Note, number_of, printable, some_of

_USUAL_CLASS = re.compile(r"pos(itive)?|neg(ative)?|(.*_)?(spam|ham)", re.IGNORECASE)
_PROSE_ENDING = re.compile(r"(\.(te?xt|eml|msg|\w*\d\w*))?", re.IGNORECASE)
"""File endings of messages and articles, which may be none, or an id with digits. Those of source code do not match."""
_MANY_TEXTS = 20
"""Fewest texts in a typical folder for it to be a class whatever its name. Fewer are usually one person's files."""
_SHORT_TEXT_BYTES = 20_000
"""Most bytes of a typical text to classify. Longer ones are usually books or chapters."""
_JUDGED_FILES = 50
"""Most files that are opened to judge a folder. They are spread evenly over all files."""
_TEXT_SHARE = 0.8
"""Share of the judged files that has to be texts. It leaves room for some stray files."""


class _Row(NamedTuple):
    """One text. The fields have the order of those of `LabelledTexts`."""

    text: str
    label: str
    user: str | None
    file: str


def read_text_classes(
    folder: Path, files: Iterable[Path], options: SourceOptions, note: Note
) -> dict[str, LabelledTexts]:
    """Return the labelled texts of each part, such as train and test. The result is empty if there are no classes.

    Folders that `--without` names, or that are called "unlabelled" or the like, are skipped.

    Raises QuestionError if several levels can be the classes, and TextError if `options.encoding` does not fit.
    """
    folders_of = {path: path.relative_to(folder).parts[:-1] for path in files if path.is_file()}
    names = {name for folders in folders_of.values() for name in folders}
    unwanted = {*options.without, *filter(is_unlabelled, names)}
    file_counts = Counter(folders for folders in folders_of.values() if unwanted.isdisjoint(folders))

    sample = _sample(folders_of, file_counts)
    if not sample or sum(map(is_text, sample)) < _TEXT_SHARE * len(sample):
        return {}
    expects_classes = (
        options.classes_from is not None
        or any(map(_USUAL_CLASS.fullmatch, names))
        or _are_messages(sample, median(file_counts[folders_of[path]] for path in sample))
    )

    # An ambiguous layout is worth a question to the person only if the texts seem to have classes at all.
    try:
        layout = find_folder_layout(file_counts, classes_from=options.classes_from)
    except QuestionError as error:
        if not expects_classes:
            return {}
        error.hint += "; for a model that learns to continue the texts, add --read-as text"
        raise
    classes = sorted({role.label for role in layout.roles.values() if role.label is not None})
    if options.classes_from is None:
        if len(classes) < 2:
            return {}
        if not expects_classes or look_like_users(classes):
            # Leave the files to be read as prose, but mention the option that overrules this guess.
            level = min(folders.index(classes[0]) for folders in file_counts if classes[0] in folders) + 1
            note(
                f"a model learns to continue these texts; if the folders {some_of(classes, 3)} are their classes, add "
                f"--classes-from {level}"
            )
            return {}

    options.reject_except(("classes_from", "without", "tokenizer", "tokens", "encoding"), "folders of texts")
    for name in sorted(options.without):
        if name not in names:
            raise PreparationError(f"{folder} has no folder {name} to leave out", hint="see --without")
    note(
        f"each file is a text to classify, and the folders {some_of(classes, 3)} are the classes; for a model that "
        "learns to continue the texts, add --read-as text"
    )
    if layout.note:
        note(layout.note)
    parts = find_parts(file_counts, classes_from=options.classes_from)
    return _read_files(folder, folders_of, layout, parts, options.encoding, note)


def _sample(folders_of: Mapping[Path, Folders], wanted: Collection[Folders]) -> list[Path]:
    """Return some of the files that are not empty, and are in one of the wanted subfolders."""
    subfolders = {folders for folders in wanted if folders}
    inside = [path for path, folders in folders_of.items() if folders in subfolders]
    filled = [path for path in inside if path.stat().st_size]
    step = len(filled) // _JUDGED_FILES + 1
    return filled[::step]


def _are_messages(files: Sequence[Path], per_folder: float) -> bool:
    """Return whether the sampled files are short prose, and `per_folder`, the typical count of files, is large."""
    if per_folder < _MANY_TEXTS or median(path.stat().st_size for path in files) > _SHORT_TEXT_BYTES:
        return False
    return sum(map(_is_prose, files)) >= _TEXT_SHARE * len(files)


def _is_prose(path: Path) -> bool:
    """Return whether a text file is neither source code, nor a table, nor a chat."""
    if not _PROSE_ENDING.fullmatch(path.suffix) or verdict_on(path) != "text":
        return False
    return not is_chat(preview(read_beginning(path)))


def _read_files(
    folder: Path,
    folders_of: Mapping[Path, Folders],
    layout: FolderLayout,
    parts: Mapping[Folders, str],
    encoding: str | None,
    note: Note,
) -> dict[str, LabelledTexts]:
    """Read the texts by part. Skip binary files, files without a class, and those outside the parts if any exist."""
    rows_by_part: dict[str, list[_Row]] = {}
    skipped = []
    guesses = []
    for path, folders in folders_of.items():
        name = printable(path.relative_to(folder).as_posix())
        label, user = layout.roles.get(folders, (None, None))
        is_outside_parts = bool(parts) and folders not in parts
        if label is None or is_outside_parts:
            skipped.append(name)
            continue
        decoded = read_text_file(path, encoding)
        if decoded is None:
            skipped.append(name)
            continue
        if decoded.note:
            guesses.append(f"{name} {decoded.note}")
        row = _Row(decoded.text.strip(), printable(label), user and printable(user), name)
        rows_by_part.setdefault(parts.get(folders, WHOLE), []).append(row)
    if skipped:
        note(f"skipped {number_of(len(skipped), 'files')} without a class or a text: {some_of(skipped, 3)}")
    if guesses:
        note(f"the encoding of {number_of(len(guesses), 'files')} is a guess: {guesses[0]}")
    return {part: LabelledTexts(*zip(*rows, strict=True)) for part, rows in rows_by_part.items()}


def read_text_file(path: Path, encoding: str | None) -> Decoded | None:
    """Return the text of a file, or `None` if it is binary."""
    with reading(path, TextError, OSError, UnicodeError, LookupError, hint=ENCODING_HINT):
        content = path.read_bytes()
        try:
            # Old mails have bytes that CP1252 lacks.
            return decode(content, encoding, choices=(*ENCODINGS, "latin-1"))
        except UnicodeError as error:
            if isinstance(error, NotTextError) or b"\0" in content:
                return None
            raise
