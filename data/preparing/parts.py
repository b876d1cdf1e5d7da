"""Decide how to use the parts, such as train and test, of a dataset that is published in parts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE
from fedbus.data.formats.text_files import Texts
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.preparing.joined_tables import join_tables
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.marks import is_missing
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note

Part = list[ImageSource] | Table | Texts | LabelledTexts | Examples
"""The content of one part. `Examples` are decoded images, such as MNIST's."""


def choose_parts(source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note) -> list[Part]:
    """Return the part for training, followed by the test part, or else the validation part, if it has labels.

    `note` receives a sentence on the choice, and one on each part that is not used.
    """
    if len(parts) == 1 or TRAIN not in parts:
        return [merge_parts(source, parts, options)]
    held_out = next(iter(_evaluable(source, parts, options, note)), None)
    if held_out is None:
        return [parts[TRAIN]]
    unused = "; its validation part is not used" if held_out == TEST and VALIDATION in parts else ""
    note(
        f"{source} has its own parts: its training part is for the users, and its {held_out} part for testing{unused}; "
        "--held-out FRACTION merges the parts and divides them anew"
    )
    # Images outside the folders of all parts are listed under `WHOLE`.
    others = parts.get(WHOLE)
    if isinstance(others, list):
        note(f"files outside these parts are not used: {len(others)}, such as {others[0].name}")
    return [parts[TRAIN], parts[held_out]]


def merge_parts(
    source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note = lambda sentence: None
) -> Part:
    """Return the examples of all parts together. Tables without the labels of the training part are left out."""
    if isinstance(parts.get(TRAIN), Table):
        parts = {name: parts[name] for name in (TRAIN, *_evaluable(source, parts, options, note))}
    first, *others = parts.values()
    if not others:
        return first
    note(f"the parts of {source} are merged; without --held-out, its own part for evaluation is the test set")
    # All parts have the same type. The filters below only show this to the type checker.
    if isinstance(first, Table):
        tables = {name: part for name, part in parts.items() if isinstance(part, Table)}
        return join_tables(str(source), tables, options)
    if isinstance(first, list):
        lists = [part for part in parts.values() if isinstance(part, list)]
        images = [image for part in lists for image in part]
        return sorted(images, key=lambda image: _listing_order(image.name))
    if isinstance(first, LabelledTexts):
        texts = [part for part in parts.values() if isinstance(part, LabelledTexts)]
        rows = [row for part in texts for row in zip(part.texts, part.labels, part.users, part.rows, strict=True)]
        return LabelledTexts(*zip(*rows, strict=True))
    if isinstance(first, Examples):
        arrays = [part for part in parts.values() if isinstance(part, Examples)]
        if len({part.form for part in arrays}) > 1:
            raise PreparationError(f"the parts of {source} have images of different sizes")
        entries = [entry for part in arrays for entry in part.entries]
        return replace(first, values=np.concatenate([part.values for part in arrays]), entries=entries)
    prose = [part for part in parts.values() if isinstance(part, Mapping)]
    return dict(sorted(user_and_text for part in prose for user_and_text in part.items()))


def _listing_order(name: str) -> tuple[list[str], str]:
    """Return the key that sorts images as a listing of the whole folder does.

    A seed then holds out the same images, whether or not the folder was read in parts first.
    """
    *folders, file = name.split("/")
    return folders, file


def _evaluable(source: Path, parts: Mapping[str, Part], options: SourceOptions, note: Note) -> list[str]:
    """Return the names of the parts that can evaluate a model, test before validation, and report the others.

    Competitions, for example, publish their test part without labels.
    """
    lacks = {name: _describe_lack(parts[TRAIN], parts[name], options) for name in (TEST, VALIDATION) if name in parts}
    for name, lack in lacks.items():
        if lack:
            note(f"the {name} part of {source} is not used, because it has no {lack}")
    return [name for name, lack in lacks.items() if not lack]


def _describe_lack(training: Part, other: Part, options: SourceOptions) -> str:
    """Return what a part lacks for an evaluation, or an empty text."""
    # With known classes, a labeller labels the photos that no folder does.
    if isinstance(training, list) and isinstance(other, list) and not options.known_classes:
        classes = _classes_of(training)
        if classes and classes.isdisjoint(_classes_of(other)):
            return "folders for the classes"
    if isinstance(training, Table) and isinstance(other, Table):
        training = training.naming(options.column_names)
        other = other.naming(training.columns)
        label = options.label or training.label or usual_label(training.columns) or ""
        if label in other.columns and other.columns[label].ndim == 1 and _hides_labels(other, training, label):
            return "labels"
        # If the label is not known yet, any column of the training part may be it.
        needed = [label] if label in training.columns else list(training.columns)
        missing = [name for name in needed if name not in (*other.columns, training.user, *options.without)]
        return f"column {missing[0]}" if missing else ""
    return ""


def _classes_of(images: Iterable[ImageSource]) -> set[str]:
    return {folded(image.label) for image in images if image.label}


def _hides_labels(part: Table, training: Table, label: str) -> bool:
    """Return whether the label column of a part is empty, or has only one placeholder, such as ? or -1."""
    labels = set(filter(None, part.texts(label, "--label")))
    if not labels:
        return True
    if len(labels) > 1:
        return False
    (text,) = labels
    looks_like_placeholder = is_missing(text) or text.startswith("-")
    return looks_like_placeholder and text not in training.texts(label, "--label")
