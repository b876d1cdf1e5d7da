"""Merge the summaries of several sites into one schema, and name the conflicts between them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from statistics import median_low, mode

from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES
from fedbus.data.class_names import lookup_key
from fedbus.data.errors import PreparationError
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.preparing.options import DEFAULT_TOKENS
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.merged_columns import FREE_TEXT, Input, merge_column, scaling_of
from fedbus.data.sites.merged_label import check_events, merge_label, merge_times
from fedbus.data.sites.noisy_merging import with_estimates
from fedbus.data.sites.summary import ColumnSummary, Summary
from fedbus.data.sites.sums import BySite, by_value, sites_by_value
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.schema import ClassLabel, LeftOutColumn, QuantityLabel, SchemaFile
from fedbus.data.tables.spellings import folded
from fedbus.data.tokens import BYTES
from fedbus.data.wording import Note, listed, quoted


def merge(
    summaries: Mapping[str, Summary],
    label: str | None,
    conflict: Note,
    event: str | None = None,
    classes: Sequence[str] = (),
) -> SchemaFile | ExampleSchema:
    """Return the schema for the kind of data that most sites have. Raise PreparationError if they allow none.

    With ``event``, the label is a survival time. With ``classes``, it has these, whatever the summaries show.
    """
    kind = mode(summary.data for summary in summaries.values())
    sites = {site: summary for site, summary in summaries.items() if summary.data == kind}
    if len(sites) < len(summaries):
        kinds = by_value({site: summary.data.replace("table", "rows") for site, summary in summaries.items()})
        conflict(f"the data differ: {kinds}; the schema fits only {listed(sites)}")
    columns = {name: with_estimates(by_site) for name, by_site in _columns_by_name(sites).items()}
    label = label or usual_label(columns)
    if label is None and (kind == "running text" or [*columns] == [TEXT_COLUMN]):
        return ExampleSchema(kind="windows", tokens=DEFAULT_TOKENS, classes=BYTES)

    label = _label_among(columns, label, kind)
    label_columns = columns.pop(label)
    lacking = [site for site in sites if site not in label_columns]
    if lacking:
        conflict(f"the label {label} is missing at {listed(lacking)}, which cannot take part")
    predicted: ClassLabel | QuantityLabel
    if classes:
        predicted = _given_classes(label, classes, label_columns, conflict)
    elif event is None:
        predicted = merge_label(label, label_columns, conflict)
    else:
        event = _event_among(columns, event, label)
        check_events(event, columns.pop(event), [*label_columns], conflict)
        predicted = merge_times(label, label_columns, event, conflict)
    images = [summary.image for summary in sites.values() if summary.image]
    if images and isinstance(predicted, ClassLabel):
        return ExampleSchema(kind="images", image=_usual_format(images), classes=predicted.classes)

    merged = [merge_column(name, by_site, [*label_columns], conflict) for name, by_site in columns.items()]
    inputs = [column for column in merged if isinstance(column, Input)]
    left_out = tuple(column for column in merged if isinstance(column, LeftOutColumn))
    if inputs:
        return SchemaFile(
            columns=tuple(column for column, _ in inputs),
            label=predicted,
            left_out=left_out,
            decimal=mode(summary.decimal for summary in sites.values()),
            day_first=mode(summary.day_first for summary in sites.values()),
            scaling=scaling_of(inputs),
        )
    texts = [column.name for column in left_out if column.reason == FREE_TEXT]
    if texts and isinstance(predicted, ClassLabel):
        text = TEXT_COLUMN if TEXT_COLUMN in texts else texts[0]
        tokens = max(column.usual_length or DEFAULT_TOKENS for column in columns[text].values())
        return ExampleSchema(kind="texts", tokens=tokens, text=text, label=label, classes=predicted.classes)
    why = "".join(f"; {column.name}: {column.reason}" for column in left_out[:5])
    raise PreparationError(f"the sites have no input column in common{why}", hint="use the same columns at all sites")


def _given_classes(name: str, classes: Sequence[str], columns: BySite, conflict: Note) -> ClassLabel:
    """Return a label with the classes that the coordinator has named, and report those that only the sites name."""
    are_valid = all(0 < len(word) <= MAX_CLASS_NAME for word in classes)
    if not (are_valid and 2 <= len({*classes}) == len(classes) <= MAX_CLASSES):
        raise PreparationError(
            f"--classes takes 2 to {MAX_CLASSES:,} different names of up to {MAX_CLASS_NAME} characters",
            hint="write them with commas between them, as in --classes no,yes",
        )
    known = {*map(lookup_key, classes)}
    others = [word for word in sites_by_value(columns, lookup_key) if lookup_key(word) not in known]
    if others:
        conflict(f"--classes lacks {listed(map(quoted, others))}, which the summaries name")
    return ClassLabel(name=name, classes=tuple(classes))


def _columns_by_name(sites: Mapping[str, Summary]) -> dict[str, BySite]:
    """Match the sites' columns, whatever the case and the blanks of their names. Each gets its usual spelling."""
    by_key = defaultdict[str, dict[str, ColumnSummary]](dict)
    for site, summary in sites.items():
        spellings = Counter(folded(column.name) for column in summary.columns)
        for column in summary.columns:
            key = folded(column.name)
            if spellings[key] > 1:
                # A site with the columns x and X means two things.
                key = column.name
            by_key[key][site] = column
    return {mode(column.name for column in by_site.values()): by_site for by_site in by_key.values()}


def _label_among(columns: Mapping[str, BySite], label: str | None, kind: str) -> str:
    """Return the sites' spelling of the label."""
    if label is not None:
        if label in columns:
            return label
        for name in columns:
            if folded(name) == folded(label):
                return name
    raise PreparationError(
        f"no site has a column {label or 'label'!r}; they have {listed(columns, 20) or 'none'}",
        hint="name the column to predict with --label" if kind == "table" else "leave out --label",
    )


def _event_among(columns: Mapping[str, BySite], event: str, label: str) -> str:
    """Return the sites' spelling of the column with the events."""
    hint = "name the time with --label, and with --event the column that says whether the event has happened"
    if folded(event) == folded(label):
        raise PreparationError(f"{label} cannot be both the time and the event", hint=hint)
    try:
        return _label_among(columns, event, "table")
    except PreparationError as error:
        raise PreparationError(error.message, hint=hint) from None


def _usual_format(images: Sequence[ImageFormat]) -> ImageFormat:
    size = as_size(median_low(image.height for image in images), median_low(image.width for image in images))
    has_colours = any(image.channels == 3 for image in images)
    return ImageFormat(size=size, channels=3 if has_colours else 1)
