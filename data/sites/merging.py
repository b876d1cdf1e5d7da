"""Merge the summaries of several sites into one schema.

This module matches the columns and chooses the kind of schema. `merged_label.py` and `merged_columns.py` merge each
column.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from statistics import median_low, mode
from typing import Literal, NamedTuple

from fedbus.bus.process.systems import shell_line
from fedbus.data.errors import PreparationError
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.preparing.options import DEFAULT_TOKENS
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.column_types import with_common_type
from fedbus.data.sites.merged_columns import FREE_TEXT, ID_OR_PERSONAL, UNDESCRIBED, Input, merge_column, scaling_of
from fedbus.data.sites.merged_label import (
    check_events,
    label_with_classes,
    merge_classes,
    merge_continuous,
    merge_label,
    merge_times,
)
from fedbus.data.sites.noisy_merging import with_estimates
from fedbus.data.sites.open_points import check_inputs
from fedbus.data.sites.remarks import Remarks, sites_that
from fedbus.data.sites.summary import Summary
from fedbus.data.sites.sums import BySite, SiteColumn, by_value
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.schema import ClassLabel, ContinuousLabel, LeftOutColumn, SchemaFile
from fedbus.data.tables.spellings import folded
from fedbus.data.tokens import BYTES
from fedbus.data.wording import Note, listed

Predicted = Literal["classes", "quantity"]
_SHOWN_REASONS = 5
_SHOWN_COLUMNS = 20
"""Most left-out columns, and most names of columns, in an error message. A table can have thousands."""


class LabelChoice(NamedTuple):
    """The analyst's choices for the label. The summaries decide the rest.

    Attributes:
        name: the column to predict. By default, it is one with a usual name such as "target".
        event: the column that says whether the event has happened. The label is then a survival time.
        classes: the label's classes, the reference first.
        predict: whether the label's numbers are classes or a continuous outcome.
    """

    name: str | None = None
    event: str | None = None
    classes: Sequence[str] = ()
    predict: Predicted | None = None


def merge(summaries: Mapping[str, Summary], choice: LabelChoice, remarks: Remarks) -> SchemaFile | ExampleSchema:
    """Return the schema for the kind of data that most sites have, given the summary of each by its name.

    A table's schema has no columns if the analyst must declare them all.

    Raises:
        PreparationError: the sites have no usable label or no input in common.
    """
    kind = mode(summary.data for summary in summaries.values())
    sites = _sites_of_kind(summaries, kind, remarks.conflict)
    columns = {name: with_estimates(by_site) for name, by_site in columns_by_name(sites).items()}
    columns = {name: with_common_type(by_site) for name, by_site in columns.items()}
    label = choice.name or usual_label(columns)
    has_only_text = kind == "running text" or list(columns) == [TEXT_COLUMN]
    if label is None and has_only_text:
        # Unlabelled text trains a language model, which predicts the byte after each window.
        return ExampleSchema(kind="windows", tokens=DEFAULT_TOKENS, classes=BYTES)

    hint = "name the column to predict with --label" if kind == "table" else "leave out --label"
    label = _find_column(columns, label, hint)
    _refuse_withheld(label, columns[label])
    labelled_sites = list(columns[label])
    lacking = [site for site in sites if site not in columns[label]]
    if lacking:
        remarks.conflict(f"the label {label} is missing at {listed(lacking)}, which cannot take part")
    predicted, other_columns = _separate_label(columns, label, choice, remarks)

    images = [summary.image for summary in sites.values() if summary.image]
    if images and isinstance(predicted, ClassLabel):
        return ExampleSchema(kind="images", image=_usual_format(images), classes=predicted.classes)

    merged = [merge_column(name, by_site, labelled_sites, remarks) for name, by_site in other_columns.items()]
    inputs = [column for column in merged if isinstance(column, Input)]
    left_out = tuple(column for column in merged if isinstance(column, LeftOutColumn))
    if inputs:
        check_inputs([(column, columns[column.name]) for column, _ in inputs], remarks.check)
        return _table_schema(sites, inputs, left_out, predicted)
    # Free text cannot be an input of a table's model. If nothing else is left, the task is to classify that text.
    texts = {column.name: columns[column.name] for column in left_out if column.reason == FREE_TEXT}
    if texts and isinstance(predicted, ClassLabel):
        return _text_schema(texts, predicted)
    if any(column.reason == UNDESCRIBED for column in left_out):
        return _table_schema(sites, inputs, left_out, predicted)
    why = "".join(f"; {column.name}: {column.reason}" for column in left_out[:_SHOWN_REASONS])
    raise PreparationError(f"the sites have no input column in common{why}", hint="use the same columns at all sites")


def _refuse_withheld(label: str, columns: BySite) -> None:
    """Raise PreparationError if all sites withhold the label."""
    if all(column.type == "id" for column in columns.values()):
        raise PreparationError(
            f"{sites_that(list(columns), 'takes', 'take')} the label {label} for {ID_OR_PERSONAL}",
            hint=f"choose another --label; if it is harmless, let the sites join with {shell_line(['--allow', label])}",
        )


def _sites_of_kind(summaries: Mapping[str, Summary], kind: str, conflict: Note) -> dict[str, Summary]:
    """Return the sites with this kind of data, such as "table" or "images", and report the others."""
    sites = {site: summary for site, summary in summaries.items() if summary.data == kind}
    if len(sites) < len(summaries):
        kinds = by_value({site: summary.data.replace("table", "rows") for site, summary in summaries.items()})
        conflict(f"the data differ: {kinds}; the schema fits only {listed(sites)}")
    return sites


def _separate_label(
    columns: Mapping[str, BySite], label: str, choice: LabelChoice, remarks: Remarks
) -> tuple[ClassLabel | ContinuousLabel, dict[str, BySite]]:
    """Return the schema's label, and the columns that remain as possible inputs."""
    others = dict(columns)
    label_by_site = others.pop(label)
    if choice.classes:
        return label_with_classes(label, choice.classes, label_by_site, remarks), others
    if choice.event is None:
        if choice.predict == "quantity":
            return merge_continuous(label, label_by_site, remarks), others
        merge_as = merge_classes if choice.predict == "classes" else merge_label
        return merge_as(label, label_by_site, remarks), others
    event = _find_event(others, choice.event, label)
    check_events(event, others.pop(event), list(label_by_site), remarks)
    return merge_times(label, label_by_site, event, remarks), others


def _table_schema(
    sites: Mapping[str, Summary],
    inputs: Sequence[Input],
    left_out: tuple[LeftOutColumn, ...],
    label: ClassLabel | ContinuousLabel,
) -> SchemaFile:
    """Return the schema of a table, with the notation of numbers and dates that most sites use."""
    return SchemaFile(
        columns=tuple(merged.column for merged in inputs),
        label=label,
        left_out=left_out,
        decimal=mode(summary.decimal for summary in sites.values()),
        day_first=mode(summary.day_first for summary in sites.values()),
        scaling=scaling_of(inputs),
    )


def _text_schema(texts: Mapping[str, BySite], label: ClassLabel) -> ExampleSchema:
    """Return a schema that classifies one column of free text, with room for the site with the longest texts."""
    name = TEXT_COLUMN if TEXT_COLUMN in texts else next(iter(texts))
    tokens = max(column.usual_length or DEFAULT_TOKENS for column in texts[name].values())
    return ExampleSchema(kind="texts", tokens=tokens, text=name, label=label.name, classes=label.classes)


def columns_by_name(sites: Mapping[str, Summary]) -> dict[str, BySite]:
    """Match the sites' columns, whatever the case and the blanks of their names. Each gets its usual spelling."""
    by_key = defaultdict[str, dict[str, SiteColumn]](dict)
    for site, summary in sites.items():
        spellings = Counter(folded(column.name) for column in summary.columns)
        for column in summary.columns:
            key = folded(column.name)
            if spellings[key] > 1:
                # This site has columns such as x and X, which must stay apart. So their exact names are the keys.
                key = column.name
            by_key[key][site] = SiteColumn.of(column, summary)
    return {mode(column.name for column in by_site.values()): by_site for by_site in by_key.values()}


def _find_column(columns: Mapping[str, BySite], wanted: str | None, hint: str) -> str:
    """Return the sites' spelling of a column's name, or raise PreparationError with the hint."""
    if wanted is not None:
        if wanted in columns:
            return wanted
        for name in columns:
            if folded(name) == folded(wanted):
                return name
    available = listed(columns, _SHOWN_COLUMNS) or "none"
    raise PreparationError(f"no site has a column {wanted or 'label'!r}; they have {available}", hint=hint)


def _find_event(columns: Mapping[str, BySite], event: str, label: str) -> str:
    """Return the sites' spelling of the column with the events."""
    hint = "name the time with --label, and with --event the column that says whether the event has happened"
    if folded(event) == folded(label):
        raise PreparationError(f"{label} cannot be both the time and the event", hint=hint)
    return _find_column(columns, event, hint)


def _usual_format(images: Sequence[ImageFormat]) -> ImageFormat:
    """Return the median size of the sites' images, in colour if any site has colours."""
    height = median_low(image.height for image in images)
    width = median_low(image.width for image in images)
    size = as_size(height, width)
    has_colours = any(image.channels == 3 for image in images)
    return ImageFormat(size=size, channels=3 if has_colours else 1)
