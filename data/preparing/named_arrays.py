"""Arrange named arrays, such as those of an NPZ or HDF5 file, as tables with one row for each example.

The readers return such a file as a `Table` whose "columns" are its arrays, whatever their lengths and shapes. The names
show what the arrays are: ``y_train`` has the labels of the training part, ``classes`` the class names, and ``subject``
the user to whom each row belongs. The options `--label`, `--column` and `--without` override these guesses.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.process.systems import shell_word
from fedbus.data.class_names import make_unique
from fedbus.data.errors import TableError
from fedbus.data.formats.part_names import TRAIN, WHOLE, group_by_part, part_name
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.unlearned import MASKS_REASON, OWN_CODE_HINT
from fedbus.data.tables.label import LABEL_NAMES, usual_label
from fedbus.data.tables.table import Table
from fedbus.data.wording import some_of

_USER_NAMES = {"user", "users", "subject", "subjects", "client", "clients", "patient", "patients", "writer", "writers"}
_CLASS_NAMES = ("classes", "list_classes", "class_names", "label_names", "target_names")
_SVHN_SHAPE = (32, 32, 3)
"""Shape of the images of SVHN, whose files have the examples on the last axis, and the label 10 for the digit 0."""


def is_label_name(name: str) -> bool:
    """Return whether an array or a file has labels by its name, as ``y_train`` and ``fine_labels`` do."""
    words = part_name(name).words
    # Files of MATLAB often call their labels "gnd", for ground truth.
    is_usual = len(words) == 1 and words <= {*LABEL_NAMES, "gnd"}
    mentions_labels = not words.isdisjoint({"label", "labels", "targets"})
    # `label_names` lists the classes.
    return is_usual or (mentions_labels and "names" not in words)


def user_among(names: Iterable[str]) -> str | None:
    """Return the first name that means the user of each row, such as ``subject_train`` or ``client_id``."""
    for name in names:
        words = part_name(name).words - {"id", "ids"}
        if len(words) == 1 and words <= _USER_NAMES:
            return name
    return None


def array_parts(table: Table, options: SourceOptions) -> dict[str, Table]:
    """Return a table for each part of a file's arrays, such as ``x_train``, ``y_train``, ``x_test`` and ``y_test``.

    The columns of the parts are then called x and y. The arrays stay in one table if the training part has no labels,
    or if an option names an array of a certain part, as `--label y_test` does.

    Raises TableError if the arrays have no labels that fit their examples.
    """
    excluded = {name for name in options.without if part_name(name).part != WHOLE}
    groups = group_by_part(name for name in table.columns if name not in excluded)
    has_training_labels = any(map(is_label_name, groups.get(TRAIN, ())))
    chosen = set(options.column_names).difference(options.without).intersection(table.columns)
    options_choose_part = any(part_name(name).part != WHOLE for name in chosen)
    if not has_training_labels or options_choose_part:
        return {WHOLE: arranged(table, options)}

    groups.pop(WHOLE, None)
    in_parts = {name for names in groups.values() for name in names}
    # Each part also gets the arrays that belong to none, such as the class names.
    shared = {name: array for name, array in table.columns.items() if name not in in_parts}
    parts = {}
    for part, names in groups.items():
        # An array that is only called "train" or "test" has the examples.
        columns = {part_name(name).rest or "x": table.columns[name] for name in names}
        parts[part] = replace(table.with_columns({**columns, **shared}), user=user_among(columns))
    return {part: arranged(arrays, options, needs_label=part == TRAIN) for part, arrays in parts.items()}


def arranged(table: Table, options: SourceOptions, *, needs_label: bool = True) -> Table:
    """Return a table of arrays in which each array has one row for each label.

    Arrays of other lengths, and further labels of images, are left out. One-hot labels become class ids.

    Raises TableError if the examples and the labels differ in number, or if an example has several labels. With
    `needs_label`, also raises it if there is only one array.
    """
    table = table.naming(options.column_names)
    columns = {name: _channels_last(array) for name, array in table.columns.items()}
    class_names = _pop_class_names(columns, options)
    roles = _find_roles(columns, table.label, options)
    if needs_label:
        _check_labels_possible(table.source, columns, roles)
    label = roles.label
    if label not in columns or not roles.inputs:
        # Later steps look for the label, as they do in any other table.
        longest = max((len(columns[name]) for name in roles.wanted), default=0)
        return table.with_columns(_blank_excluded(columns, options, longest))

    # 1. The largest input has the examples. Give it and the labels one row for each example.
    main = max(roles.inputs, key=lambda name: columns[name].size)
    is_images = columns[main].dtype == np.uint8 and columns[main].ndim > 2
    columns[label] = _one_label(table.source, label, columns[label], is_images=is_images)
    rows = len(columns[label])
    notes = []
    # Files of MATLAB often have the examples on the last axis.
    has_examples_last = len(columns[main]) != rows and columns[main].shape[-1] == rows
    if has_examples_last and table.source.lower().endswith(".mat"):
        columns[main] = np.moveaxis(columns[main], -1, 0)
        if _is_svhn(columns[main], columns[label]):
            columns[label] = columns[label] % 10
            notes.append("the label 10 stands for the digit 0, as in SVHN")
    if len(columns[main]) != rows:
        raise _lengths_error(table.source, main, len(columns[main]), label, rows)

    # 2. Leave out the arrays that do not fit, unless an option names them.
    unrelated = []
    further_labels = []
    for name in roles.wanted:
        if name in (label, main, *options.column_names):
            continue
        if len(columns[name]) != rows or name in roles.of_other_parts:
            unrelated.append(name)
        elif is_images and is_label_name(name):
            further_labels.append(name)
    if unrelated:
        notes.append(f"left out, because they do not belong to the rows of {label}: {some_of(unrelated)}")
    if further_labels:
        option = f"--label {shell_word(further_labels[0])}"
        notes.append(f"the images have further labels, which are left out; to use them instead: {option}")
    for name in (*unrelated, *further_labels):
        del columns[name]
    columns = _blank_excluded(columns, options, rows)
    for name, array in columns.items():
        if len(array) != rows:
            raise _lengths_error(table.source, name, len(array), label, rows)

    # 3. Name the classes.
    classes = dict(table.classes)
    if class_names is not None and _are_indices(columns[label], len(class_names)):
        classes[label] = make_unique(map(str, class_names.tolist()))
    return replace(table.with_columns(columns), label=label, classes=classes).noting(*notes)


class _Roles(NamedTuple):
    """Names of arrays, by what the arrays are for.

    Attributes:
        wanted: all arrays that `--without` does not exclude.
        label: the array with the labels, if an option or a name shows it.
        of_other_parts: arrays of another part than the label, such as x_test for the label y_train.
        inputs: the remaining arrays, or those of them that `--column` chooses.
    """

    wanted: list[str]
    label: str | None
    of_other_parts: list[str]
    inputs: list[str]


def _find_roles(names: Collection[str], declared_label: str | None, options: SourceOptions) -> _Roles:
    """Sort arrays into label and inputs. An option decides on the label first, then the file's format, then a name."""
    wanted = [name for name in names if name not in options.without]
    unchosen = [name for name in wanted if name not in options.column]
    label = options.label or declared_label or usual_label(unchosen) or _only_label(unchosen, names)
    label_part = part_name(label or "").part
    of_other_parts = []
    if label_part != WHOLE:
        of_other_parts = [name for name in unchosen if part_name(name).part not in (WHOLE, label_part)]
    inputs = [name for name in wanted if name not in (label, *of_other_parts)]
    if options.column:
        inputs = [name for name in inputs if name in options.column]
    return _Roles(wanted, label, of_other_parts, inputs)


def _only_label(candidates: Iterable[str], all_names: Iterable[str]) -> str | None:
    """Return the only candidate that is named like labels, if any.

    Return None if the file also has arrays x and z, because y is then a coordinate and not a label.
    """
    labels = list(filter(is_label_name, candidates))
    has_coordinates = {"x", "z"} <= {name.lower() for name in all_names}
    return labels[0] if len(labels) == 1 and not has_coordinates else None


def _check_labels_possible(source: str, columns: Mapping[str, NDArray[Any]], roles: _Roles) -> None:
    """Raise TableError for a single array of numbers, and for arrays that all look like images or masks."""
    # A single array of Python objects is not refused here, but left to the later steps.
    has_objects = any(columns[name].dtype == object for name in roles.wanted)
    if len(roles.wanted) < 2 and not has_objects:
        raise TableError(
            f"{source} needs an array of examples and one of labels, but has {_shapes_text(columns)}",
            hint="prepare the folder with both files, or save both in one: numpy.savez(FILE, x=..., y=...)",
        )
    are_all_images = all(columns[name].ndim > 2 for name in roles.inputs)
    if roles.label is None and len(roles.inputs) > 1 and are_all_images:
        problem = f"{source} has {_shapes_text(columns)} and no labels; if some are masks, {MASKS_REASON}"
        raise TableError(problem, hint=f"add an array y with one label for each example; {OWN_CODE_HINT}")


def _pop_class_names(columns: dict[str, NDArray[Any]], options: SourceOptions) -> NDArray[Any] | None:
    """Remove and return the array of class names, if any: distinct texts under a usual name, beside some labels."""
    for name in _CLASS_NAMES:
        array = columns.get(name)
        if array is None or array.dtype != object or array.ndim > 1 or name in options.column_names:
            continue
        are_distinct = len(set(array.tolist())) == len(array)
        if are_distinct and any(map(is_label_name, columns.keys() - {name})):
            return columns.pop(name)
    return None


def _is_svhn(images: NDArray[Any], labels: NDArray[Any]) -> bool:
    return bool(images.shape[1:] == _SVHN_SHAPE and labels.dtype != object and labels.max() == 10)


def _are_indices(labels: NDArray[Any], length: int) -> bool:
    return labels.dtype.kind in "iu" and set(labels.tolist()) <= set(range(length))


def _blank_excluded(columns: Mapping[str, NDArray[Any]], options: SourceOptions, rows: int) -> dict[str, NDArray[Any]]:
    """Replace arrays of another length that `--without` names by empty cells. Later steps expect to find the names."""
    return {
        name: np.full(rows, "", object) if name in options.without and len(array) != rows else array
        for name, array in columns.items()
    }


def _channels_last(array: NDArray[Any]) -> NDArray[Any]:
    """Return images [n, channels, height, width], as PyTorch has them, as [n, height, width, channels]."""
    if array.dtype == np.uint8 and array.ndim == 4 and array.shape[1] in (1, 3) and array.shape[3] not in (1, 3):
        return np.moveaxis(array, 1, -1)
    return array


def _one_label(source: str, name: str, labels: NDArray[Any], *, is_images: bool) -> NDArray[Any]:
    """Return labels [n] of an array [n], [n, 1], [1, n] or a one-hot one [n, classes]."""
    if labels.dtype == object and any(isinstance(cell, list | dict) for cell in labels):
        problem = f"{source}: {name} has several labels, boxes or masks, but in fedbus an example has one label"
        raise TableError(problem, hint=OWN_CODE_HINT)
    if labels.ndim == 1 or (labels.ndim == 2 and 1 in labels.shape):
        return labels.reshape(-1)
    if labels.ndim == 2 and np.isin(labels, (0, 1)).all() and (labels.sum(axis=1) == 1).all():
        return np.asarray(labels.argmax(axis=1))
    example = "image" if is_images else "example"
    count = " x ".join(map(str, labels.shape[1:]))
    problem = f"{source}: {name} has {count} values for each {example}, but in fedbus an {example} has one label"
    problem += f"; {MASKS_REASON}" if labels.ndim > 2 else ", not several labels"
    hint = f"save the arrays again with one label for each {example}"
    if labels.ndim == 2:
        hint += f", such as {name}[:, 0] for the first of the {count}"
    raise TableError(problem, hint=f"{hint}; {OWN_CODE_HINT}")


def _lengths_error(source: str, name: str, length: int, label: str, rows: int) -> TableError:
    return TableError(
        f"{source}: {name} has {length} rows, {label} has {rows}",
        hint=f"save one label for each row, or leave the array out: --without {shell_word(name)}",
    )


def _shapes_text(columns: Mapping[str, NDArray[Any]]) -> str:
    return some_of([f"{name} {list(array.shape)}" for name, array in columns.items()]) or "no array"
