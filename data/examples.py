"""Hold labelled examples in memory, and finish them as a dataset: scale them, settle their classes, and write them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_names import check_name_lengths, labels_in, sorted_names
from fedbus.data.dataset import DatasetManifest, ExampleEntry, ExampleFormat, SkippedEntry, write_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.findings import Finding
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.schema import CategoryColumn, Scaling, TableSchema, YesNoColumn
from fedbus.data.tables.series import series_of
from fedbus.data.user_dataset import form_name
from fedbus.data.wording import listed

MAX_RANGE_RATIO = 10
"""Columns of a series, such as pixel1, pixel2 and so on, share one mean and deviation. They are scaled separately if
the largest magnitude in one column exceeds that of the median column by more than this factor."""
_ROUNDING = 1e-12
"""A deviation below this share of the mean is a rounding error of a constant, and must not be divided by."""


@dataclass(frozen=True)
class Examples:
    """Examples [n, ...], with a manifest entry for each.

    They are uint8 images [n, height, width, channels], float32 vectors [n, values] or int32 windows of text
    [n, tokens].

    Attributes:
        classes: class names in the order of their ids. If `None`, the labels that occur become the classes.
        columns: names of the values of vectors, if known.
        scaling: how the vectors were standardised, if they were.
        skipped: rows of the source that gave no example.
        table: schema of the table that the vectors were made from.
        vocabulary: number of different token ids in texts to classify. 0 for windows of text and everything else.
        origin: the rows that the examples were made from, if the source is a table.
        persons: the person of each example. Only a site sets this.
    """

    values: NDArray[Any]
    entries: Sequence[ExampleEntry]
    classes: tuple[str, ...] | None = None
    columns: tuple[str, ...] = ()
    scaling: Scaling | None = None
    skipped: tuple[SkippedEntry, ...] = ()
    table: TableSchema | None = None
    vocabulary: int = 0

    origin: Origin | None = field(default=None, compare=False, repr=False)
    persons: Persons = field(default=EACH_ROW, compare=False, repr=False)

    def __len__(self) -> int:
        return len(self.entries)

    @property
    def form(self) -> ExampleFormat:
        """Form and shape of each example."""
        return ExampleFormat(form_name(self.values), self.values.shape[1:], self.vocabulary)

    def at(self, indices: Iterable[int]) -> Examples:
        """Return the examples at the indices, without `skipped`."""
        chosen = list(indices)
        entries = [self.entries[index] for index in chosen]
        origin = self.origin.at(chosen) if self.origin else None
        persons = self.persons[np.array(chosen, np.int64)] if self.persons.recur else EACH_ROW
        return replace(self, values=self.values[chosen], entries=entries, skipped=(), origin=origin, persons=persons)

    def divided(self, parts: Iterable[Iterable[int]]) -> list[Examples]:
        """Return the examples at the indices of each part. The first part lists the skipped rows."""
        first, *others = map(self.at, parts)
        return [replace(first, skipped=self.skipped), *others]


def standardise(parts: Sequence[Examples], scaling: Scaling | None = None) -> list[Examples]:
    """Standardise vectors: subtract the mean and divide by the standard deviation of each value over the first part.

    The columns of a series, such as pixel1 and pixel2, share one mean and deviation. One-hot categories and yes/no
    columns stay as they are. A column that is constant in the first part becomes 0 there.

    `scaling` is that of an earlier dataset. Columns that it names keep their mean and deviation from there.

    Raises PreparationError for images and text.
    """
    if any(part.form.name != "vectors" for part in parts):
        raise PreparationError("only vectors can be standardised")
    if scaling is None or scaling.columns != parts[0].columns:
        scaling = _merged_scaling(_measure_scaling(parts[0]), scaling)
    mean = np.array(scaling.mean)
    deviation = np.array(scaling.deviation)
    return [
        replace(part, values=((part.values - mean) / deviation).astype(np.float32), scaling=scaling) for part in parts
    ]


def _merged_scaling(measured: Scaling, earlier: Scaling | None) -> Scaling:
    """Return the earlier parameters of all values that have some, and the measured ones of the others."""
    if earlier is None:
        return measured
    earlier_by_name = dict(zip(earlier.columns, zip(earlier.mean, earlier.deviation, strict=True), strict=False))
    measurements = zip(measured.columns, measured.mean, measured.deviation, strict=True)
    merged = [earlier_by_name.get(name, (mean, deviation)) for name, mean, deviation in measurements]
    means, deviations = zip(*merged, strict=True)
    return Scaling(mean=means, deviation=deviations, columns=measured.columns)


def _measure_scaling(examples: Examples) -> Scaling:
    """Return the mean and standard deviation of each column, with the exceptions that `standardise` describes."""
    values = examples.values
    mean = values.mean(axis=0, dtype=np.float64)
    deviation = values.std(axis=0, dtype=np.float64)
    positions = {name: position for position, name in enumerate(examples.columns)}
    for group in series_of(examples.columns).values():
        indices = [positions[name] for name in group]
        series = values[:, indices]
        largest_by_column = np.abs(series).max(axis=0)
        if largest_by_column.max() <= MAX_RANGE_RATIO * np.median(largest_by_column):
            mean[indices] = series.mean(dtype=np.float64)
            deviation[indices] = series.std(dtype=np.float64)
    deviation[deviation < _ROUNDING * np.maximum(1, np.abs(mean))] = 1
    if examples.table is not None:
        for column, span in positions_of(examples.table.columns):
            if isinstance(column, CategoryColumn | YesNoColumn):
                mean[span] = 0
                deviation[span] = 1
    return Scaling(mean=tuple(mean.tolist()), deviation=tuple(deviation.tolist()), columns=examples.columns)


def with_classes(parts: Sequence[Examples], classes: Sequence[str] | None = None) -> list[Examples]:
    """Give all parts the same classes: `classes`, or those of the first part that has any, or all labels that occur.

    Labels that become classes are sorted, as numbers if all of them are whole numbers.

    Raises PreparationError if a label is not a class, if the tokens of a text are not exactly the classes, or if there
    are more than `MAX_CLASSES`. Raises ClassNamesError if a name is too long.
    """
    labels = {label for part in parts for label in labels_in(part.entries)}
    classes_of_parts = next((part.classes for part in parts if part.classes), None)
    class_names = classes or classes_of_parts or sorted_names(labels)
    if unknown := sorted(labels.difference(class_names)):
        if_garbled = "" if "".join(unknown).isascii() else "; if their letters look wrong here, save the file as UTF-8"
        raise PreparationError(
            f"these labels are not classes: {listed(unknown)}; the classes are {listed(class_names)}",
            hint=f"correct or remove them{if_garbled}",
        )
    # Tokens without `vocabulary` are windows.
    if any(part.form.name == "tokens" and not part.vocabulary and part.classes != tuple(class_names) for part in parts):
        raise PreparationError("the model uses another tokenizer", hint="pass the model's tokenizer: --tokenizer FILE")
    if len(class_names) > MAX_CLASSES:
        raise PreparationError(
            f"there are {len(class_names):,} classes; the maximum is {MAX_CLASSES:,}",
            hint="choose a label column with few values, or a tokenizer with a smaller vocabulary",
        )
    return [replace(part, classes=check_name_lengths(tuple(class_names))) for part in parts]


def write_examples(
    directory: Path, examples: Examples, *, name: str, licence: str, notice: str = "", findings: Sequence[Finding] = ()
) -> DatasetManifest:
    """Write a dataset folder and return its manifest. Call `with_classes` first, which sets the classes."""
    form, shape, _ = examples.form
    form_fields: dict[str, Any]
    match form:
        case "images":
            form_fields = {"image": ImageFormat.model_validate({"size": as_size(*shape[:2]), "channels": shape[2]})}
        case "vectors":
            form_fields = {"values": shape[0]}
        case _:
            form_fields = {"tokens": shape[0], "vocabulary": examples.vocabulary or None}
    header = DatasetManifest(
        name=name,
        licence=licence,
        notice=notice,
        classes=examples.classes or (),
        scaling=examples.scaling,
        table=examples.table,
        findings=tuple(findings),
        skipped=examples.skipped,
        **form_fields,
    )
    return write_dataset(directory, header, examples.entries, examples.values)
