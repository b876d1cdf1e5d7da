"""Collect the labelled examples of all simulated users, for computations that cross their borders."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.fit_manifest import GROUPS, FitManifest, RowGroups
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.data.example_groups import groups_of_numbers
from fedbus.data.person_counts import Indices, Persons
from fedbus.data.user_dataset import decode_examples
from fedbus.statistics.fits.formula import Rows
from fedbus.statistics.prepared_rows import PreparedRows

GroupedRows = dict[str, list[Rows]]
"""The rows that each user sums in a linear fit, divided by site."""


class _Labelled(NamedTuple):
    """A user's examples with a label. ``has_label`` marks them among all of that user's examples."""

    examples: DecodedDataset
    has_label: NDArray[np.bool]


def pooled_examples(started: RunStarted, events: Iterable[Stored], objects: MemoryObjects) -> DecodedDataset:
    """Return the examples that the users train on, with their labels."""
    return _joined(_labelled(started, events, objects).values())


def grouped_rows(started: RunStarted, events: Iterable[Stored], objects: MemoryObjects) -> GroupedRows | None:
    """Return the rows of a fit with sites or recurring persons, and None for any other run.

    Neither a site's intercept nor a person's score can be computed in parts. So the user with the first row of a site
    or a person sums all its rows.
    """
    if not started.config.table_fit:
        return None
    file = FitManifest.model_validate_json(objects.read(started.artifacts)).files.get(GROUPS)
    if file is None:
        return None
    groups = RowGroups.model_validate_json(objects.read(file.ref))
    dataset = RunDataset.model_validate_json(objects.read(started.dataset))
    by_user = _labelled(started, events, objects)
    parts = [by_user[user.user] for user in dataset.users]
    has_label = np.concatenate([part.has_label for part in parts])
    examples, labels = _joined(parts)
    assert labels is not None
    rows = PreparedRows(dataset).rows(examples, labels)
    rows = Rows(rows.formula, rows.columns, Persons(np.array(groups.persons)[has_label]))

    first_rows = groups_of_numbers(np.array(groups.sites or groups.persons)[has_label])
    owners = np.repeat(np.arange(len(parts)), [part.has_label.sum() for part in parts])
    summing = owners[first_rows]
    grouped: GroupedRows = {user.user: [] for user in dataset.users}
    for indices in _indices_by(first_rows if groups.sites else summing):
        grouped[dataset.users[summing[indices[0]]].user].append(rows[indices])
    return {user: of_user or [rows[:0]] for user, of_user in grouped.items()}


def _indices_by(keys: Indices) -> list[Indices]:
    """Return the indices of each distinct key."""
    order = np.argsort(keys, kind="stable")
    return np.split(order, np.flatnonzero(np.diff(keys[order])) + 1) if len(keys) else []


def _labelled(started: RunStarted, events: Iterable[Stored], objects: MemoryObjects) -> dict[str, _Labelled]:
    by_user = {}
    for stored in events:
        data = stored.event.data
        if isinstance(data, ImagesLabelled):
            # An example that the user does not train on has the label None here.
            task_labels = with_task_labels(started, data).labels
            has_label = np.array([label is not None for label in task_labels], bool)
            labels = np.array([label for label in task_labels if label is not None], np.int64)
            examples, _ = decode_examples(objects.read(data.shard), None)
            by_user[data.user] = _Labelled(DecodedDataset(examples[has_label], labels), has_label)
    return by_user


def _joined(parts: Iterable[_Labelled]) -> DecodedDataset:
    examples, labels = zip(*(part.examples for part in parts), strict=True)
    return DecodedDataset(np.concatenate(examples), np.concatenate(labels))
