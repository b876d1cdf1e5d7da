"""Read folders of classes with one text in each file, such as ``neg/`` and ``pos/``, as texts to classify."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from statistics import median

from fedbus.data.chats import is_chat
from fedbus.data.encodings import Decoded, decode
from fedbus.data.errors import PreparationError, QuestionError, TextError
from fedbus.data.files import AS_UTF8, printable, some_of
from fedbus.data.image_folders import are_numbered, find_layout, find_parts
from fedbus.data.part_names import WHOLE
from fedbus.data.source_options import Note, SourceOptions
from fedbus.data.table_examples import LabelledTexts
from fedbus.data.tables.marks import count_of
from fedbus.data.tables.text_tables import verdict_on
from fedbus.data.texts import beginning, is_text

_UNLABELLED = re.compile(r"unsup(ervised)?|unlabell?ed", re.IGNORECASE)
_USUAL_CLASS = re.compile(r"pos(itive)?|neg(ative)?|(.*_)?(spam|ham)", re.IGNORECASE)
_PROSE = re.compile(r"(\.(te?xt|eml|msg|\w*\d\w*))?", re.IGNORECASE)
"""Endings of messages and articles. Those of source code and of manuals are missing."""
_MANY = 20
"""Fewest texts in a typical folder for which folders with any names are classes. Fewer are usually a person's files."""
_SHORT = 20_000
"""Most bytes of a typical text to classify. Longer ones are usually books or chapters."""
_JUDGED, _MOST = 50, 0.8
"""Number of files that are judged, and the share of them that has to be texts."""


def read_text_classes(
    folder: Path, files: Iterable[Path], options: SourceOptions, note: Note
) -> dict[str, LabelledTexts]:
    """Return the texts of each part with their folders as classes, or nothing unless the layout speaks for classes.

    `fedbus.data.image_folders.find_layout` describes which folders are classes or users.

    Raises QuestionError if several levels can be the classes, and TextError if `options.encoding` does not fit.
    """
    places = {path: path.relative_to(folder).parts[:-1] for path in files if path.is_file()}
    names = {name for place in places.values() for name in place}
    unwanted = {*options.without, *filter(_UNLABELLED.fullmatch, names)}
    counts = Counter(place for place in places.values() if unwanted.isdisjoint(place))
    inside = [path for path, place in places.items() if place and place in counts and path.stat().st_size]
    judged = inside[:: len(inside) // _JUDGED + 1]
    if not judged or sum(map(is_text, judged)) < _MOST * len(judged):
        return {}
    is_asked = options.classes_from is not None or any(map(_USUAL_CLASS.fullmatch, names))
    is_likely = is_asked or _are_messages(judged, median(counts[places[path]] for path in judged))
    try:
        layout = find_layout(counts, classes_from=options.classes_from)
    except QuestionError as error:
        if not is_likely:
            return {}
        error.hint += "; for a model that learns to continue the texts, add --read-as text"
        raise
    classes = sorted({role.label for role in layout.roles.values() if role.label is not None})
    if options.classes_from is None:
        if len(classes) < 2:
            return {}
        if not is_likely or are_numbered(classes):
            level = min(place.index(classes[0]) for place in counts if classes[0] in place) + 1
            note(
                f"a model learns to continue these texts; if the folders {some_of(classes, 3)} are their classes, add "
                f"--classes-from {level}"
            )
            return {}
    options.reject_except(("classes_from", "without", "tokenizer", "tokens", "encoding"), "folders of texts")
    if missing := sorted(set(options.without) - names):
        raise PreparationError(f"{folder} has no folder {missing[0]} to leave out", hint="see --without")
    note(
        f"each file is a text to classify, and the folders {some_of(classes, 3)} are the classes; for a model that "
        "learns to continue the texts, add --read-as text"
    )
    if layout.note:
        note(layout.note)
    parts = find_parts(counts, classes_from=options.classes_from)
    rows: dict[str, list[tuple[str, str, str | None, str]]] = {}
    skipped, guesses = [], []
    for path, place in places.items():
        name = printable(path.relative_to(folder).as_posix())
        label, user = layout.roles.get(place, (None, None))
        if label is None or (parts and place not in parts) or not (decoded := _read(path, options.encoding)):
            skipped.append(name)
            continue
        if decoded.note:
            guesses.append(f"{name} {decoded.note}")
        row = decoded.text.strip(), printable(label), user and printable(user), name
        rows.setdefault(parts.get(place, WHOLE), []).append(row)
    if skipped:
        note(f"skipped {count_of(len(skipped), 'file')} without a class or a text: {some_of(skipped, 3)}")
    if guesses:
        note(f"the encoding of {count_of(len(guesses), 'file')} is a guess: {guesses[0]}")
    return {part: LabelledTexts(*zip(*found, strict=True)) for part, found in rows.items()}


def _are_messages(files: Sequence[Path], per_folder: float) -> bool:
    """Return whether a sample of files consists of short prose from folders with many files."""
    if per_folder < _MANY or median(path.stat().st_size for path in files) > _SHORT:
        return False
    prose = [path for path in files if _PROSE.fullmatch(path.suffix) and verdict_on(path) == "text"]
    return sum(not is_chat(beginning(path).decode(errors="replace")) for path in prose) >= _MOST * len(files)


def _read(path: Path, encoding: str | None) -> Decoded | None:
    """Return the text of a file, or `None` if it is binary."""
    try:
        content = path.read_bytes()
        try:
            return decode(content, encoding)
        except UnicodeError:
            if b"\0" in content:
                return None
            if encoding:
                raise
            # Old mails have control characters, and bytes that CP1252 lacks.
            return decode(content, "latin-1")._replace(note="was read as Latin-1; to change this, use --encoding")
    except (OSError, UnicodeError, LookupError) as error:
        raise TextError(f"cannot read {path}: {error}", hint=AS_UTF8) from error
