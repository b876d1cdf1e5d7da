"""Summarise prepared data for people: what was understood, what was left out, and a few examples.

The dashboard shows a ``DataSummary`` after an upload, so that a wrong guess is noticed before a run. The examples are
turned back from the model's input into what the source had: cells, texts or small images.
"""

from __future__ import annotations

import base64
from collections import Counter
from collections.abc import Sequence
from datetime import date, timedelta
from math import ceil, floor, log10, sqrt
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel, ConfigDict

from fedbus.data.dataset import Dataset, DatasetManifest, SkippedEntry
from fedbus.data.findings import Finding
from fedbus.data.image_format import Size, as_size
from fedbus.data.phrases import ColumnsNote
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import (
    OTHER,
    CategoryColumn,
    Column,
    ContinuousLabel,
    DateColumn,
    LeftOutColumn,
    NumberColumn,
    Scaling,
    YesNoColumn,
)
from fedbus.data.tokens import BYTES, PADDING
from fedbus.data.wording import some_of

SHOWN_CLASSES = 100
SHOWN_COLUMNS = 500
SHOWN_SKIPPED = 50
"""Maximum numbers of entries in a summary. More than that is unreadable and would make the summary large."""
SHOWN_EXAMPLES = {"images": 24, "vectors": 8, "texts": 6, "windows": 6}
"""Number of examples by their kind, so that all of them take about the same space."""
SHOWN_VALUES = 12
"""Maximum number of columns in the table of examples."""
SHOWN_CATEGORIES = 6
"""Maximum number of categories that are named for a column."""
SHOWN_TEXT = 300
"""Maximum characters of a text among the examples."""
PREVIEW_SIZE = 64
"""Maximum pixels per side of a square image among the examples. Other images have at most as many pixels in all."""
BARS = 24
"""Number of bars in the histogram of a regression target."""
_SHOWN_NUMBERS = 3
"""Numbers that are shown of a cell that has several."""
_ONE_HOT_THRESHOLD = 0.5
"""Tells 1 from 0 in the input for a category or for yes. Undoing the scaling leaves rounding errors in both."""
SMALL_MODEL = "small"
"""Name of the small model that is built for the photos of an upload."""


class _Part(BaseModel):
    model_config = ConfigDict(frozen=True)


class ClassCount(_Part):
    """A class with its number of examples for users and for evaluation."""

    name: str
    users: int
    held_out: int


class ColumnSummary(_Part):
    """A column of a table: its type, and its range or categories in words."""

    name: str
    type: Literal["number", "yes or no", "date", "words"]
    content: str


class TargetDistribution(_Part):
    """The regression target: its range, and its distribution as the heights of bars."""

    low: float
    high: float
    bars: tuple[int, ...]


class Thumbnails(_Part):
    """Example images of one size. ``pixels`` are the bytes of uint8 [n, height, width, channels], as base64.

    `size` is the side of square images in pixels, or a pair of height and width.
    """

    size: Size
    channels: int
    pixels: str


class PhotoChoices(_Part):
    """The model for uploaded photos and the labeller of their runs, with the names of the others that fit them.

    A model is ``SMALL_MODEL`` or a name on the Hugging Face hub, and a labeller the option ``--labeller`` of a run.
    """

    model: str
    labeller: str
    models: tuple[str, ...]
    labellers: tuple[str, ...]
    has_own_classes: bool = False


class DataSummary(_Part):
    """What was understood of prepared data.

    Attributes:
        name: name of the source.
        kind: kind of the examples. Windows are parts of running text.
        form: kind and shape of each example, in words.
        examples: number of examples for users. `held_out` is the number for evaluation.
        owners: number of people or groups that the data name as owners of the examples. 0 if they name none.
        label: column with the labels, if the data are a table.
        classes: the most frequent classes. `class_count` is the number of all.
        quantity: what the model predicts instead of classes, if it is a number.
        columns: columns that the model gets as input.
        left_out: columns that it does not get, with reasons.
        user: column with the owner of each row.
        decimal: decimal sign of the table's numbers.
        source_columns: names of the columns of a table of texts or images.
        skipped: some of the skipped files or rows. `skipped_count` is the number of all.
        notes: sentences about what was guessed, merged or left out.
        findings: reasons to doubt what a model learns from the data, worst first.
        labels: labels of the examples below, which are rows with `header`, or texts, or images.
        photos: model and labeller, if the data are photos that were uploaded in the dashboard.
    """

    name: str
    kind: Literal["images", "vectors", "windows", "texts"]
    form: str
    examples: int
    held_out: int
    owners: int
    label: str = ""
    classes: tuple[ClassCount, ...] = ()
    class_count: int = 0
    quantity: TargetDistribution | None = None
    columns: tuple[ColumnSummary, ...] = ()
    left_out: tuple[LeftOutColumn, ...] = ()
    user: str = ""
    decimal: str = ""
    source_columns: tuple[str, ...] = ()
    skipped: tuple[SkippedEntry, ...] = ()
    skipped_count: int = 0
    notes: tuple[str, ...] = ()
    findings: tuple[Finding, ...] = ()
    labels: tuple[str, ...] = ()
    header: tuple[str, ...] = ()
    rows: tuple[tuple[str, ...], ...] = ()
    texts: tuple[str, ...] = ()
    images: Thumbnails | None = None
    photos: PhotoChoices | None = None


def summarise(name: str, users: Dataset, held_out: Dataset | None = None, notes: Sequence[str] = ()) -> DataSummary:
    """Summarise the datasets that a preparation has written."""
    manifest = users.manifest
    held_out_manifest = None if held_out is None else held_out.manifest
    counts = _counts(manifest)
    held_out_counts = _counts(held_out_manifest)
    table = manifest.table
    skipped = (*manifest.skipped, *(held_out_manifest.skipped if held_out_manifest else ()))
    # These are the fields of the summary that only some kinds of data have.
    facts: dict[str, Any] = {}
    if table is not None:
        # These notes would repeat the fields below.
        notes = [note for note in notes if not isinstance(note, ColumnsNote)]
        facts = {
            "label": table.label.name,
            "columns": tuple(map(_summarise_column, table.columns[:SHOWN_COLUMNS])),
            "left_out": table.left_out[:SHOWN_COLUMNS],
            "user": table.user or "",
            "decimal": table.decimal,
        }
    if manifest.continuous_label:
        facts["quantity"] = _target_distribution(manifest.continuous_label, counts + held_out_counts)
    elif not manifest.has_windows:
        # Classes without examples come last, but are listed: they are probably misspelt.
        order = sorted(manifest.classes, key=lambda label: -counts[label] - held_out_counts[label])
        facts["classes"] = tuple(
            ClassCount(name=label, users=counts[label], held_out=held_out_counts[label])
            for label in order[:SHOWN_CLASSES]
        )
    return DataSummary(
        name=name,
        kind=_kind(manifest),
        form=str(manifest.form),
        examples=len(users),
        held_out=0 if held_out is None else len(held_out),
        owners=len({entry.user for entry in manifest.entries if entry.user is not None}),
        class_count=len(manifest.classes),
        skipped=skipped[:SHOWN_SKIPPED],
        skipped_count=len(skipped),
        notes=tuple(notes),
        findings=manifest.findings,
        **facts,
        **_examples(users),
    )


def _summarise_column(column: Column) -> ColumnSummary:
    """Describe a column's type and content in words."""
    match column:
        case NumberColumn(name=name, low=low, high=high, width=width):
            several = f"{width} numbers, " if width > 1 else ""
            # Four digits may be a year.
            style = ",.6g" if max(-low, high) >= 10_000 else ".6g"
            return ColumnSummary(name=name, type="number", content=f"{several}{low:{style}} to {high:{style}}")
        case YesNoColumn(name=name):
            return ColumnSummary(name=name, type="yes or no", content="")
        case DateColumn(name=name, first=first):
            return ColumnSummary(name=name, type="date", content=f"from {first}")
        case CategoryColumn(name=name, categories=categories):
            return ColumnSummary(name=name, type="words", content=some_of(categories, SHOWN_CATEGORIES))


def _kind(manifest: DatasetManifest) -> Literal["images", "vectors", "windows", "texts"]:
    if manifest.image is not None:
        return "images"
    if manifest.values is not None:
        return "vectors"
    return "windows" if manifest.has_windows else "texts"


def _counts(manifest: DatasetManifest | None) -> Counter[str]:
    entries = () if manifest is None else manifest.entries
    return Counter(entry.label for entry in entries if entry.label is not None)


def _target_distribution(label: ContinuousLabel, counts: Counter[str]) -> TargetDistribution:
    """Return the range and the histogram of a numeric label. A manifest stores such labels as texts."""
    numbers = np.array([float(level) for level in counts])
    bars, _ = np.histogram(numbers, BARS, weights=np.array(list(counts.values())))
    return TargetDistribution(low=label.low, high=label.high, bars=tuple(map(int, bars)))


def _examples(dataset: Dataset) -> dict[str, Any]:
    """Return the first examples in a readable form. They are a random sample, because preparing shuffles them."""
    manifest = dataset.manifest
    shown = dataset.take(range(min(len(dataset), SHOWN_EXAMPLES[_kind(manifest)])))
    labels = tuple(entry.label or "" for entry in manifest.entries[: len(shown)])
    match _kind(manifest):
        case "images":
            _, height, width, channels = shown.shape
            # Keeping every step-th pixel in both directions leaves about PREVIEW_SIZE² pixels at most.
            step = ceil(sqrt(height * width) / PREVIEW_SIZE)
            small = np.ascontiguousarray(shown[:, ::step, ::step])
            pixels = base64.b64encode(small.tobytes()).decode()
            images = Thumbnails(size=as_size(*small.shape[1:3]), channels=channels, pixels=pixels)
            return {"labels": labels, "images": images}
        case "vectors":
            original = _unscaled(shown.astype(np.float64), manifest.scaling)
            if manifest.table is None:
                names = manifest.scaling.columns if manifest.scaling else ()
                header = names or tuple(str(number) for number in range(1, shown.shape[1] + 1))
                rows = [[_number(value, None) for value in row[:SHOWN_VALUES]] for row in original.tolist()]
            else:
                columns = manifest.table.columns[:SHOWN_VALUES]
                header = tuple(column.name for column in columns)
                rows = _cells(original, columns, manifest.scaling)
            return {"labels": labels, "header": header[:SHOWN_VALUES], "rows": tuple(map(tuple, rows))}
        case _:
            return {"labels": labels, "texts": tuple(_text(tokens, manifest) for tokens in shown.tolist())}


def _unscaled(values: NDArray[np.float64], scaling: Scaling | None) -> NDArray[np.float64]:
    return values if scaling is None else values * np.array(scaling.deviation) + np.array(scaling.mean)


def _cells(values: NDArray[np.float64], columns: Sequence[Column], scaling: Scaling | None) -> list[list[str]]:
    """Decode model inputs [rows, inputs] into the texts of cells. ``columns`` must be the table's first columns."""
    rows: list[list[str]] = [[] for _ in values]
    for column, positions in positions_of(columns):
        deviation = None if scaling is None else scaling.deviation[positions.start]
        for row, part in zip(rows, values[:, positions].tolist(), strict=True):
            row.append(_cell(part, column, deviation))
    return rows


def _cell(values: list[float], column: Column, deviation: float | None) -> str:
    """Return the text of one cell, from the inputs that it has become."""
    match column:
        case CategoryColumn(categories=categories):
            # The inputs are one-hot. One after the listed categories stands for all others, and zeros for no value.
            largest = max(values)
            return (*categories, OTHER)[values.index(largest)] if largest > _ONE_HOT_THRESHOLD else ""
        case YesNoColumn():
            return "yes" if values[0] > _ONE_HOT_THRESHOLD else "no"
        case DateColumn(first=first):
            # A date is encoded as the number of days since the column's first date.
            return str(date.fromisoformat(first) + timedelta(days=round(values[0])))
        case _:
            text = ", ".join(_number(value, deviation) for value in values[:_SHOWN_NUMBERS])
            return f"{text} …" if len(values) > _SHOWN_NUMBERS else text


def _number(value: float, deviation: float | None) -> str:
    """Format a number with the decimals that float32 has preserved of it."""
    if deviation is None:
        return f"{value:.6g}"
    # Show four more digits than the first one of the column's standard deviation.
    decimals = max(0, min(20, 4 - floor(log10(deviation))))
    if decimals == 0:
        return f"{value:.0f}"
    return f"{round(value, decimals):.{decimals}f}".rstrip("0").rstrip(".")


def _text(tokens: list[int], manifest: DatasetManifest) -> str:
    """Return a text from its tokens. Only those of the byte tokenizer can be turned back without its file."""
    # Texts to classify state the size of their vocabulary. Windows have none, because their classes are the tokens.
    are_bytes = manifest.classes == BYTES if manifest.vocabulary is None else manifest.vocabulary == len(BYTES)
    if not are_bytes:
        return f"{len(tokens)} tokens"
    return bytes(token for token in tokens if token != PADDING).decode("utf-8", "replace")[:SHOWN_TEXT]
