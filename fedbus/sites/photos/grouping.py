"""Decide which groups a site sends, given those that it has formed before. This module reads and writes no file.

Each photo goes into one mean for each encoder, and that mean never changes. So all that a site has ever sent is made of
the means of disjoint groups, and no combination of them is a single photo or the difference of two. The rules:

- A copy counts as its original. It adds its class weights to the original's group, and nothing to the mean or the size.
- New photos form groups only among themselves.
- A group is sent while at least half of it is present. Its photos never join another one.
- A group gets a mean for a further encoder only while all of it is present. Two encoders can be nearly the same, and
  the means of ten photos and of nine would then show the tenth.
- Groups below a raised minimum merge with each other.
- With a minimum of 1, each photo is sent as it is. It is recorded too, so that it never has to hide a later one.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain, zip_longest
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.class_sums import lengths_of, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.class_sums.groups import Group, Indices, new_groups
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.sites.photos.sketches import Sketches, originals_of, stacked


@dataclass(frozen=True, eq=False)
class KeptGroup:
    """What a site remembers of a group.

    Attributes:
        sketches: the sketch of each of its photos, by id, including removed photos.
        size: the number of different photos in it, or of persons if they are known.
        means: by encoder, the mean of the features of length 1, followed by their mean length.
    """

    sketches: Mapping[str, Sketches]
    size: int
    means: Mapping[str, Floats]


@dataclass(frozen=True, eq=False)
class PresentPhotos:
    """The training photos that a site has now.

    Attributes:
        encoder: a name that changes with the features of a photo.
        features: [photos, width].
        weights: how much each photo counts in each class, [photos, classes].
        sketch: returns the sketch of the photo with an index. It is called only for ids that are in no group.
    """

    ids: Sequence[str]
    encoder: str
    features: NDArray[np.floating]
    weights: NDArray[np.floating]
    sketch: Callable[[int], Sketches]
    persons: Persons = EACH_ROW


class Grouping(NamedTuple):
    """The groups to store, and those to send afterwards. An unchanged ``KeptGroup`` is the same object as before.

    Attributes:
        copies: the number of photos that repeat another present one.
        waiting: the number of photos that are in no group yet.
    """

    kept: list[KeptGroup]
    sent: list[Group]
    copies: int
    waiting: int


def grouping_of(
    kept: Sequence[KeptGroup],
    photos: PresentPhotos,
    min_count: int,
    check: Callable[[], None] = lambda: None,
    *,
    forms_new: bool = True,
) -> Grouping:
    """Apply the rules to the present photos. Without ``forms_new``, those in no group go on waiting."""
    present = _Present(kept, photos, check)
    if min_count == 1:
        singles = [KeptGroup({name: sketch}, 1, {}) for name, sketch in present.new.items()]
        alone = [_group([index], _mean_of(photos.features[[index]])) for index in range(len(photos.ids))]
        return Grouping([*kept, *singles], alone, copies=0, waiting=0)
    new = present.new_groups(min_count) if forms_new else ()
    groups = [*map(present.refreshed, [*kept, *new])]
    groups = present.merged(groups, min_count)
    usable = [group for group in groups if group.size >= min_count and present.is_usable(group)]
    sent = [_group(present.with_copies(group), group.means[photos.encoder]) for group in usable]
    grouped = sum(len(present.with_copies(group)) for group in groups)
    return Grouping(groups, sent, present.copies, waiting=len(photos.ids) - grouped)


class _Present:
    """The present photos, arranged by the originals that they are or copy."""

    def __init__(self, kept: Sequence[KeptGroup], photos: PresentPhotos, check: Callable[[], None]) -> None:
        self._photos = photos
        self._check = check
        known = {name: sketch for group in kept for name, sketch in group.sketches.items()}
        with_id = defaultdict[str, list[int]](list)
        for index, name in enumerate(photos.ids):
            with_id[name].append(index)
        unknown = {}
        for name in sorted(with_id.keys() - known.keys()):
            check()
            unknown[name] = photos.sketch(with_id[name][0])

        self._indices = {name: indices for name, indices in with_id.items() if name in known}
        """The photos that count as an original, by its id. The first is the original itself, if that is present."""
        self.new: dict[str, Sketches] = {}
        """The originals that are in no group."""
        names = [*known, *unknown]
        originals = originals_of(stacked(known.values()), stacked(unknown.values()), check)
        for name, original in zip(unknown, originals, strict=True):
            self._indices.setdefault(names[original], []).extend(with_id[name])
            if names[original] == name:
                self.new[name] = unknown[name]
        self.copies = len(photos.ids) - len(self._indices)

    def with_copies(self, group: KeptGroup) -> list[int]:
        """Return the indices of all present photos that belong to a group."""
        return [*chain.from_iterable(self._indices.get(name, ()) for name in group.sketches)]

    def _originals(self, sketches: Mapping[str, Sketches]) -> Indices:
        """Return an index for each of these originals that is present, itself or as a copy."""
        return np.array([self._indices[name][0] for name in sketches if name in self._indices], np.intp)

    def is_usable(self, group: KeptGroup) -> bool:
        """Return whether a group has a mean for this encoder, and at least half of its photos."""
        remaining = self._photos.persons.count(self._originals(group.sketches))
        return self._photos.encoder in group.means and 2 * remaining >= group.size

    def new_groups(self, min_count: int) -> Iterator[KeptGroup]:
        """Yield groups of the new photos, still without means."""
        photos = self._photos
        for candidates, size in _of_different_persons(self._originals(self.new), photos, min_count):
            self._check()
            for group in new_groups(photos.features[candidates], photos.weights[candidates], size):
                names = [photos.ids[index] for index in candidates[group.photos]]
                yield KeptGroup({name: self.new[name] for name in names}, len(names), {})

    def refreshed(self, group: KeptGroup) -> KeptGroup:
        """Give a complete group its mean for this encoder, and lower its size to the number of its persons."""
        photos = self._photos
        originals = self._originals(group.sketches)
        if len(originals) < len(group.sketches):
            return group
        if (persons := photos.persons.count(originals)) < group.size:
            group = replace(group, size=persons)
        if photos.encoder in group.means:
            return group
        return replace(group, means={**group.means, photos.encoder: _mean_of(photos.features[originals])})

    def merged(self, groups: list[KeptGroup], min_count: int) -> list[KeptGroup]:
        """Replace groups below the minimum with unions of similar ones, as far as these reach it."""
        photos = self._photos
        small = [group for group in groups if group.size < min_count and self.is_usable(group)]
        if not small:
            return groups
        means = np.array([group.means[photos.encoder][:-1] for group in small])
        weights = np.array([photos.weights[self.with_copies(group)].mean(axis=0) for group in small])
        needed = math.ceil(min_count / min(group.size for group in small))
        unions = []
        replaced = set()
        for chosen in new_groups(means, weights, needed):
            parts = [small[index] for index in chosen.photos]
            union = _union(parts)
            if photos.persons.recur:
                # A person can be in several of the parts.
                union = replace(union, size=min(union.size, photos.persons.count(self._originals(union.sketches))))
            if union.size >= min_count:
                unions.append(union)
                replaced.update(parts)
        return [group for group in groups if group not in replaced] + unions


def _of_different_persons(indices: Indices, photos: PresentPhotos, min_count: int) -> Iterator[tuple[Indices, int]]:
    """Divide photos into sets, each with the number of its photos that are sure to show ``min_count`` persons."""
    persons = photos.persons
    if persons.indices is None:
        yield indices, min_count
        return
    of_person = defaultdict[int, list[int]](list)
    # In this order, a set has many photos of the same class.
    for index in indices[np.argsort(photos.weights[indices].argmax(axis=1), kind="stable")]:
        of_person[persons.indices[index]].append(index)
    yield np.array(of_person.pop(UNKNOWN, []), np.intp), (min_count - 1) * persons.most_rows + 1
    for one_of_each in zip_longest(*of_person.values()):
        yield np.array([index for index in one_of_each if index is not None], np.intp), min_count


def _union(parts: Sequence[KeptGroup]) -> KeptGroup:
    counts = [len(part.sketches) for part in parts]
    encoders = set.intersection(*(set(part.means) for part in parts))
    means = {encoder: np.average([part.means[encoder] for part in parts], 0, counts) for encoder in encoders}
    sketches = {name: sketch for part in parts for name, sketch in part.sketches.items()}
    return KeptGroup(sketches, sum(part.size for part in parts), means)


def _mean_of(features: NDArray[np.floating]) -> Floats:
    rows = features.astype(np.float64)
    return np.append(unit_rows(rows).mean(axis=0), lengths_of(rows).mean())


def _group(indices: Sequence[int], mean: Floats) -> Group:
    return Group(np.array(indices, np.intp), mean[:-1], float(mean[-1]))
