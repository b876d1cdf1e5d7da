"""Check that the datasets of a run match its model and each other: input format, classes, table schema and labels."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import Dataset
from fedbus.data.owner_groups import TINY_CLASS_SIZE
from fedbus.data.tables.schema import (
    CategoryColumn,
    ClassLabel,
    Column,
    ContinuousLabel,
    DateColumn,
    TableSchema,
    YesNoColumn,
)
from fedbus.data.wording import listed, short, some_of

_SHOWN_NAMES = 3
"""Maximum number of classes, categories or columns that an error message lists. ImageNet has a thousand classes."""


class DataMismatchError(FedbusError):
    """Data and model do not fit: another type, size or other classes.

    Prepare the data with `fedbus data prepare SOURCE --artifacts DIR`, or build artifacts with `--labels`. Tables of
    users and test rows need the same columns, categories, label and scaling: prepare further tables
    with `--like DATASET`. Test classes that no user has are often second spellings, such as `Coat` and `coat`:
    write them alike. Otherwise, remove them from the test data, since the model cannot learn them. If the run's
    file names a dataset object, it may be malformed or have other users: name files under `[sources]`.
    """

    code = "data_mismatch"


def check_fit(manifest: ArtifactManifest, dataset: Dataset, folder: Path) -> None:
    """Check that a dataset has the model's input format and classes.

    Raises:
        DataMismatchError: they differ.
    """
    check_form(str(folder), str(dataset.manifest.form), dataset.classes, manifest)


def check_form(where: str, form: str, classes: Sequence[str], manifest: ArtifactManifest) -> None:
    """Check that the data in ``where`` have the model's input format and classes.

    Raises:
        DataMismatchError: they differ.
    """
    expected = str(form_of(manifest.model))
    if form != expected:
        raise DataMismatchError(
            f"{where} has {form}, but the model takes {expected}",
            hint="prepare the data for this model: fedbus data prepare SOURCE --artifacts DIR",
        )
    if tuple(classes) != tuple(manifest.model.classes):
        difference = _difference("the data", classes, "the model", manifest.model.classes)
        raise DataMismatchError(
            f"{where} and the model have different classes: {difference}",
            hint="build the artifacts with --labels DATASET, or prepare the data for this model",
        )


def check_schema(folder: Path, schema: TableSchema | None, reference: Path | str, expected: TableSchema | None) -> None:
    """Check that the rows of two tables become examples in the same way.

    Only tables have a schema, and only if this version prepared them. Data without one are not compared.

    Args:
        folder: the dataset to check, for the message.
        schema: its schema.
        reference: the dataset with the schema ``expected``: its folder, or a description if it is not stored here.

    Raises:
        DataMismatchError: a column or the label differs.
    """
    if schema is None or expected is None:
        return
    for kind, difference in _schema_differences(str(folder), schema, str(reference), expected):
        like = reference if isinstance(reference, Path) else "DATASET"
        raise DataMismatchError(
            f"{folder} and {reference} have different {kind}: {difference}",
            hint=f"prepare it with the schema of the other: fedbus data prepare SOURCE --like {like}",
        )


def _schema_differences(
    where: str, schema: TableSchema, reference: str, expected: TableSchema
) -> Iterator[tuple[str, str]]:
    """Yield what differs, such as "columns", and how. The ranges of numbers and the omitted columns may differ."""

    def compare(kind: str, values: Sequence[str], others: Sequence[str]) -> Iterator[tuple[str, str]]:
        if tuple(values) != tuple(others):
            yield kind, _difference(where, values, reference, others)

    columns = schema.columns
    others = expected.columns
    yield from compare("columns", [column.name for column in columns], [column.name for column in others])
    for column, other in zip(columns, others, strict=False):
        name = short(column.name)
        yield from compare(f"values in column {name}", [_content(column)], [_content(other)])
        if isinstance(column, CategoryColumn) and isinstance(other, CategoryColumn):
            yield from compare(f"categories in column {name}", column.categories, other.categories)
    label = schema.label
    other_label = expected.label
    yield from compare("label columns", [label.name], [other_label.name])
    yield from compare("labels", [label.type], [other_label.type])
    if isinstance(label, ClassLabel) and isinstance(other_label, ClassLabel):
        yield from compare("classes", label.classes, other_label.classes)
    if isinstance(label, ContinuousLabel) and isinstance(other_label, ContinuousLabel):
        yield from compare("levels of the label", list(map(str, label.levels)), list(map(str, other_label.levels)))
    # The replacements are computed from the rows, so any two tables tend to differ in them. They come last, because the
    # caller reports only the first difference, and each of the others is more telling.
    yield from compare(
        "replacements for missing values", list(map(_replacement, columns)), list(map(_replacement, others))
    )


def _content(column: Column) -> str:
    """Describe how the cells of a column become numbers. The caller compares the categories separately."""
    match column:
        case CategoryColumn():
            return "categories"
        case DateColumn(first=first):
            return f"days since {first}"
        case YesNoColumn():
            return "yes or no"
        case _:
            return "numbers" if column.width == 1 else f"{column.width} numbers in each row"


def _replacement(column: Column) -> str:
    """Describe what replaces the missing values of a column."""
    # Without a flag, the training rows were complete, and nothing depends on the number.
    imputed = column.gap if not isinstance(column, CategoryColumn) and column.flag else None
    return f"{imputed:.9g} in {column.name}" if imputed is not None else f"nothing in {column.name}"


def check_labelled(dataset: Dataset, folder: Path, indices: Iterable[int], purpose: str) -> None:
    """Check that these examples have labels.

    Args:
        purpose: start of the error message, such as "evaluation needs".

    Raises:
        DataMismatchError: an example has no label.
    """
    if missing := dataset.without_label(indices):
        raise DataMismatchError(
            f"{purpose} a label for every example of {folder}; without one: {some_of(missing)}",
            hint="label or remove them, and prepare the data again; tables have labels in a column, and images in "
            "the names of their folders. If the model has other classes, build it with --labels",
        )


def check_classes_trained(users: Dataset, folder: Path, held_out: Dataset, evaluated_on: Path) -> None:
    """Check that the users have examples of the held-out classes. The model cannot learn the others.

    The usual cause is a class with two spellings. A class with at most ``TINY_CLASS_SIZE`` held-out examples is
    accepted, unless the users know none of the held-out classes.

    Datasets with unlabelled users' examples are not checked, since any class can occur among them. Neither are language
    models, whose classes are tokens, and regression targets, whose levels have an order.

    Raises:
        DataMismatchError: the users have no example of a held-out class.
    """
    is_running_text = users.manifest.has_windows
    if is_running_text or users.manifest.continuous_label:
        return
    trained = {entry.label for entry in users.manifest.entries}
    evaluated = Counter(entry.label for entry in held_out.manifest.entries if entry.label is not None)
    unknown = sorted(evaluated.keys() - trained)
    if None in trained or not unknown:
        return
    shares_a_class = len(unknown) < len(evaluated)
    if shares_a_class and max(evaluated[name] for name in unknown) <= TINY_CLASS_SIZE:
        return
    users_classes = [name for name in users.classes if name in trained]
    raise DataMismatchError(
        f"{evaluated_on} has the classes {listed(unknown, _SHOWN_NAMES)}, which no user has; "
        f"{folder} has {listed(users_classes, _SHOWN_NAMES)}",
        hint="write the same class alike in both, or leave classes out that no user has, and prepare the data again",
    )


def _difference(one: str, names: Sequence[str], other: str, other_names: Sequence[str]) -> str:
    """Name what only one side has. ``one`` and ``other`` are the names of the sides."""
    differences = []
    for side, present, elsewhere in ((one, names, set(other_names)), (other, other_names, set(names))):
        only_here = [name for name in present if name not in elsewhere]
        if only_here:
            differences.append(f"only {side} has {listed(only_here, _SHOWN_NAMES)}")
    return "; ".join(differences) or "the same names in another order"
