"""Find the rows of a prepared table that depend on each other: those of one person, and those of one site.

The table's users are its sites, unless they are persons or nearly as small. The simulated users play no part in this,
so every partition gives the same model.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

import numpy as np

from fedbus.artifacts.fit_manifest import RowGroups
from fedbus.data.dataset import DatasetManifest
from fedbus.data.example_groups import Groups, groups_of
from fedbus.data.person_counts import has_many_repeats
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.fits.model import Grouping

_ROWS_OF_A_SITE = 20
"""Fewest rows of the average site. An intercept for every n rows inflates logistic slopes by about 1 / n."""


def groups_in(dataset: DatasetManifest, owned: Sequence[Sequence[int]]) -> tuple[Grouping, RowGroups] | None:
    """Return how a linear model allows for the dependent ones among the ``owned`` rows, or None if none are."""
    assert dataset.table is not None
    entries = [dataset.entries[index] for index in chain.from_iterable(owned)]
    names = [entry.user for entry in entries]
    # The rows without a user are one more.
    users = groups_of(name or "" for name in names)
    persons = groups_of(entry.person for entry in entries)
    has_users = len({*names}) > 1 and _recur(users)
    if not (has_users or _recur(persons)):
        return None

    column = (dataset.table.user or "user") if has_users else ""
    # A person at several users cannot be a cluster within one of them.
    pairs = groups_of(zip(users.tolist(), persons.tolist(), strict=True))
    are_within_users = not has_many_repeats(_count(pairs), _count(persons))
    sites: list[int] = []
    if has_users and are_within_users:
        are_persons = _count(pairs) == _count(users) or find_persons([table_of_users(names, column)]).recur
        can_be_clusters = _count(users) >= FEWEST_CLUSTERS
        are_small = len(entries) < _ROWS_OF_A_SITE * _count(users)
        if are_persons or (are_small and can_be_clusters):
            persons = groups_of(names)
        else:
            sites = users.tolist()
    grouping = Grouping(users=column, has_intercepts=bool(sites), is_clustered=_recur(persons))
    return grouping, RowGroups(sites=sites, persons=persons.tolist())


def _count(groups: Groups) -> int:
    return len(np.unique(groups))


def _recur(groups: Groups) -> bool:
    return has_many_repeats(len(groups), _count(groups))
