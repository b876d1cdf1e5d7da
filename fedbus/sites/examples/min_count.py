"""Apply a site's ``--min-count`` to its encoded examples, so that no input and no class rests on fewer persons.

An update would reveal a person who is alone with a class or a value. So rare values are merged with frequent ones,
and the examples of rare classes are replaced by copies of others.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.data.class_names import as_classes
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples
from fedbus.data.person_counts import Persons
from fedbus.data.sites.content_keys import Keys, text_keys, value_keys
from fedbus.data.sites.rare_values import merge_rare_inputs, merge_rare_targets
from fedbus.data.tables.schema import ContinuousLabel, TableSchema
from fedbus.data.wording import Note, listed, number_of
from fedbus.sites.learner import SiteRun, SiteSetup

_UNKNOWN = -1
"""The label of an example whose class the run lacks."""


@dataclass(frozen=True)
class Guarded:
    """The examples that a model may see.

    Attributes:
        held_out_keys: a hash of each held-out example from before any value was merged. The caller uses these to
            divide the examples into two halves.
        has_full_class: whether any class has enough persons. If not, an update would describe only a few of them.
        persons: those of the training examples, and those of the held-out ones.
    """

    training: DecodedDataset
    held_out: DecodedDataset
    held_out_keys: Keys
    has_full_class: bool
    persons: tuple[Persons, Persons]


@dataclass
class _Part:
    """The training or the held-out examples: their inputs, their class indices, and a hash of each one's content."""

    values: NDArray[np.float32]
    labels: NDArray[np.int64]
    keys: Keys
    persons: Persons

    def at(self, rows: NDArray[np.int64]) -> _Part:
        return _Part(self.values[rows], self.labels[rows], self.keys[rows], self.persons[rows])


def guarded(parts: Sequence[Examples], setup: SiteSetup, run: SiteRun, note: Note) -> Guarded:
    """Return the labelled examples of the training part and of the held-out part, if there is one, without rare values.

    ``parts`` has the training part first. The numbers of examples do not change, because the server learns them and
    could otherwise tell how many were rare.
    """
    first = parts[0]
    classes = run.dataset.classes or first.classes or ()
    training = _labelled(first, classes, setup, note)
    no_rows = np.arange(0)
    held_out = training.at(no_rows)
    if len(parts) > 1:
        held_out = _labelled(parts[1], classes, setup, note)
    schema = _schema_of(first, run)
    continuous_label = _continuous_label(schema, run)

    # Rare classes stay in four cases. The site's own code may need each class. Groups hide photos of any class. A
    # continuous outcome has no real classes, and is merged below. In windows of running text, the label is just the
    # text's next token. Such windows are tokens without a ``vocabulary``, which only texts to classify have.
    are_windows = first.form.name == "tokens" and not first.vocabulary
    keeps_rare_classes = setup.code or run.groups_photos or continuous_label or are_windows
    fewest = 1 if keeps_rare_classes else setup.min_count
    is_full = _counts(training, classes) >= fewest
    # Even where rare classes stay, too few persons in all allow no training, unless the site runs its own code.
    if training.persons.total(len(training.labels)) < setup.min_count and not setup.code:
        is_full[:] = False
    if not is_full.any():
        return _without_full_class(training, held_out, setup)
    # A class that is rare in the training part is still scored if the held-out part has enough of it.
    is_scored = is_full | (_counts(held_out, classes) >= fewest)
    kept_training = _of_classes(training, is_full)
    kept_held_out = _of_classes(held_out, is_scored)
    persons = kept_training.persons
    if rare := len(training.labels) - len(kept_training.labels):
        noun = persons.noun if persons.recur else "examples"
        note(
            f"{number_of(rare, 'training examples')} of classes with fewer than {setup.min_count} {noun} "
            "(--min-count) are replaced by copies of other examples"
        )

    if schema is not None and setup.min_count > 1:
        values = [kept_training.values, kept_held_out.values]
        # This changes both arrays in place.
        if changed := merge_rare_inputs(values, schema, first.scaling, setup.min_count, persons):
            minimum = persons.in_words(setup.min_count)
            note(f"rare values of {listed(changed, 20)} join values that {minimum} share (--min-count)")
        if continuous_label:
            # Held-out continuous outcomes stay as they are, or the scores would be wrong.
            kept_training.labels = merge_rare_targets(kept_training.labels, continuous_label, setup.min_count, persons)
    training = _filled_up(kept_training, len(training.labels))
    held_out = _filled_up(kept_held_out, len(held_out.labels))
    sides = training.persons, held_out.persons
    return Guarded(_dataset(training), _dataset(held_out), held_out.keys, has_full_class=True, persons=sides)


def _schema_of(examples: Examples, run: SiteRun) -> TableSchema | None:
    """Return the schema by which the model reads these examples, if they are rows of a table."""
    # Examples from ``fedbus data prepare`` have no ``origin``, which refers to the raw table that was just encoded.
    is_prepared_table = examples.table is not None and examples.origin is None
    if is_prepared_table and run.dataset.table:
        # The model's flags for missing values follow the run's schema, which may differ from that of prepared data.
        return run.dataset.table
    return examples.table


def _continuous_label(schema: TableSchema | None, run: SiteRun) -> ContinuousLabel | None:
    """Return the label if it is a continuous outcome, unless the run's model treats its values as classes."""
    if schema is None or not isinstance(schema.label, ContinuousLabel):
        return None
    if isinstance(run.manifest, ArtifactManifest) and not traits_of(run.started.config.kind).regression:
        return None
    return schema.label


def _labelled(examples: Examples, classes: Sequence[str], setup: SiteSetup, note: Note) -> _Part:
    """Return the examples that have a label, with its index in ``classes`` or ``_UNKNOWN``."""
    labels = {row: entry.label for row, entry in enumerate(examples.entries) if entry.label is not None}
    if not labels:
        raise PreparationError(f"{setup.data} has no labels", hint="use a folder for each class")
    if len(labels) < len(examples):
        note(f"skipped {number_of(len(examples) - len(labels), 'examples')} without a label")
    index_of = {name: index for index, name in enumerate(classes)}
    names = as_classes([*labels.values()], classes)
    values = examples.values[[*labels]]
    indices = np.array([index_of.get(name, _UNKNOWN) for name in names], np.int64)
    # Add the hashes of an example's inputs and of its label, to get one hash of both.
    keys = value_keys(values) + text_keys(names)
    return _Part(values, indices, keys, examples.persons[np.array([*labels])])


def _counts(part: _Part, classes: Sequence[str]) -> NDArray[np.int64]:
    """Return the persons of each class."""
    is_known = part.labels != _UNKNOWN
    return part.persons[is_known].counts(part.labels[is_known], len(classes))


def _of_classes(part: _Part, is_kept: NDArray[np.bool]) -> _Part:
    """Return the examples whose class is marked in ``is_kept``, which has a flag for each class."""
    rows = np.flatnonzero((part.labels != _UNKNOWN) & is_kept[part.labels])
    return part if len(rows) == len(part.labels) else part.at(rows)


def _filled_up(part: _Part, count: int) -> _Part:
    """Repeat examples until there are ``count`` again. Relabelling the removed ones would teach wrong labels."""
    if len(part.labels) in (0, count):
        return part
    return part.at(np.arange(count) % len(part.labels))


def _without_full_class(training: _Part, held_out: _Part, setup: SiteSetup) -> Guarded:
    """Return blank examples, which only count the site's rows."""
    if setup.code:
        raise PreparationError(f"{setup.data} has none of the run's classes", hint="write the labels as the run does")
    sides = training.persons, held_out.persons
    return Guarded(_blank(training), _blank(held_out), held_out.keys, has_full_class=False, persons=sides)


def _blank(part: _Part) -> DecodedDataset:
    return DecodedDataset(np.zeros_like(part.values), np.zeros_like(part.labels))


def _dataset(part: _Part) -> DecodedDataset:
    return DecodedDataset(part.values, part.labels)
