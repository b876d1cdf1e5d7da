"""Decide which examples are held out: the latest on request, whole users if the data name any, and else random ones.

Copies stay on one side, and so do the examples of a person. A model that has trained on a person recognises other
examples of this person, so its score on these does not show how it does for new persons.

Photos that a labeller labels have their own rules, in ``fedbus.preparing.labels.photo_sides``.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import compress, groupby
from typing import Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import Groups, Related, sizes_of
from fedbus.data.halves import Mask, balanced, with_even_halves
from fedbus.data.owner_groups import TINY_CLASS_SIZE, Counts, Owner, choose_owners, counts_of, owners_of, total_of
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.phrases import SplitNote
from fedbus.data.split_defaults import MIN_USERS
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, some_of

SMALL_CLASS_SHARE = 0.2
"""A class is small if it has less than this fraction of the examples of the most frequent class."""
_MANY_HELD_OUT = 100
"""A class with fewer held-out examples is small too, because chance would change their number by more than a tenth."""
ROW = "row"
"""Value of `--latest` that stands for the order of the source."""
_LEAK_WARNING = "so the evaluation can be much better than it would be for new users"
_FEW_GROUPED = 0.05
_MANY_GROUPS = 20_000
"""If so small a share of the examples is in groups, or there are this many groups, chance keeps the classes' shares."""
FindPersons = Callable[[Sequence[Table]], Persons]
Split = Literal["by-user", "within-users"]


@dataclass(frozen=True)
class Splitter:
    """Splits examples into those for training and held-out ones. The same arguments give the same parts.

    Classes of up to `TINY_CLASS_SIZE` examples are left to chance.

    Attributes:
        share: fraction of the examples to hold out, or None to hold out nothing.
        split: whether to hold out whole users. By default, they are held out if the data allow it.
        note: receives a sentence on the held-out users, or on users who are in both parts.
        latest: the column of times whose latest examples are held out, or `ROW`.
        find_persons: returns the persons of the rows of tables. That of `fedbus.data.sites` lies in a higher layer.
    """

    share: float | None = None
    seed: int = 0
    split: Split | None = None
    note: Note = lambda sentence: None

    latest: str | None = None
    find_persons: FindPersons = lambda tables: EACH_ROW

    def indices(
        self,
        users: Sequence[str | None],
        labels: Sequence[str | None],
        origin: Origin | None = None,
        find_related: Callable[[], Related] | None = None,
    ) -> tuple[list[int], ...]:
        """Return the shuffled indices of each part: (training, held out), or only (training,) if `share` is None.

        `origin` is the table that the examples came from, in which the column `latest` is looked up.
        `find_related` is called only if neither the users nor the time decide.

        `users` and `labels` have the user and the class of each example. No part is empty. Raises PreparationError if
        there are fewer than two examples, or if `split` asks for whole users and none can be held out.
        """
        # Image folders and many tables are sorted by class. Unshuffled, most users would get a single class.
        order: list[int] = np.random.default_rng(self.seed).permutation(len(users)).tolist()
        if self.share is None:
            return (order,)
        if len(order) < 2:
            raise PreparationError(f"{len(order)} examples cannot be split")
        if self.latest is not None:
            return self._hold_out_latest(order, users, labels, origin)
        owners = owners_of(users) if any(users) else []
        counts = counts_of(owners, labels) if owners else {}
        if held := self.held_out_users(counts):
            return _divided(order, [owner in held for owner in owners])
        related = find_related() if find_related else None
        if related is None:
            return self._hold_out_at_random(order, labels)
        parts = self._hold_out_persons(order, labels, related) or self._hold_out_groups(order, labels, related.copies)
        return parts or self._hold_out_at_random(order, labels)

    def _hold_out_at_random(self, order: list[int], labels: Sequence[str | None]) -> tuple[list[int], list[int]]:
        """Hold out at least one example and not all, and then correct the classes that chance has skewed."""
        assert self.share is not None
        drawn = min(max(round(len(order) * self.share), 1), len(order) - 1)
        training = order[drawn:]
        held_out = order[:drawn]
        _keep_small_classes_in_proportion(held_out, training, labels, self.seed)
        _add_missing_classes(training, held_out, labels)
        _add_missing_classes(held_out, training, labels)
        return training, held_out

    def _hold_out_persons(
        self, order: list[int], labels: Sequence[str | None], related: Related
    ) -> tuple[list[int], list[int]] | None:
        """Hold out whole persons, or return None if none can be without taking a class from the training."""
        if related.persons is None:
            return None
        parts = self._hold_out_groups(order, labels, related.groups)
        if parts:
            choice = f"the test set has only new values of {related.column}"
            self.note(SplitNote(f"{choice}; --split within-users tests on known ones"))
        return parts

    def _hold_out_groups(
        self, order: list[int], labels: Sequence[str | None], groups: Groups
    ) -> tuple[list[int], list[int]] | None:
        """Hold out whole groups. Return None if each example is alone, or if no group can be held out."""
        assert self.share is not None
        sizes = sizes_of(groups)
        if sizes.max() == 1:
            return None
        is_held_out = np.zeros(len(order), bool)
        if np.mean(sizes > 1) < _FEW_GROUPED or np.sum(1 / sizes) > _MANY_GROUPS:
            # Each group follows its first example, which is much faster than weighing the groups.
            _, held_out = self._hold_out_at_random(order, labels)
            is_held_out[held_out] = True
        else:
            held = choose_owners(counts_of(groups.tolist(), labels), self.share, self.seed)
            is_held_out[[int(first) for first in held]] = True
        is_held_out = _with_class_shares(is_held_out[groups], groups, labels, order, self.share)
        training, held_out = _divided(order, is_held_out.tolist())
        if not (training and held_out):
            return None
        kept = {*with_even_halves(held_out, groups, labels)}
        return _divided(order, [index in kept for index in range(len(order))])

    def _hold_out_latest(
        self, order: list[int], users: Sequence[str | None], labels: Sequence[str | None], origin: Origin | None
    ) -> tuple[list[int], list[int]]:
        """Cut at the time that comes closest to the share. Examples without a time are for training."""
        assert self.latest is not None
        assert self.share is not None
        times = _relative_positions(users, labels) if self.latest == ROW else _times(origin, self.latest)
        # Examples of one time stay together.
        steps, counts = np.unique(times[~np.isnan(times)], return_counts=True)
        if len(steps) < 2:
            raise PreparationError(f"all examples have the same {self.latest}", hint="correct --latest")
        examples_after_step = counts.sum() - counts.cumsum()[:-1]
        last_training_time = steps[np.abs(examples_after_step - self.share * len(order)).argmin()]
        is_late = (times > last_training_time).tolist()
        sentence = f"held out the latest {np.mean(is_late):.0%} of the examples, by {self.latest}"
        if self.latest == ROW:
            sentence += " (within each user or sorted class, if any)"
        if any(users):
            sentence += f"; users can be in both parts, {_LEAK_WARNING}"
        self.note(sentence)
        return _divided(order, is_late)

    def held_out_users(self, counts: Mapping[Owner, Counts]) -> set[Owner]:
        """Return the users to hold out. Return an empty set if the examples of each user are to be split instead.

        Raises PreparationError if `split` asks for whole users and none can be held out.
        """
        users = sum(isinstance(owner, str) for owner in counts)
        if self.share is None or (users < 2 and self.split != "by-user"):
            return set()
        if users < 2:
            raise PreparationError(
                f"--split by-user needs at least two users, and the data name {users or 'none'}",
                hint="name the column with the users: --user COLUMN; or give each user a file or a folder",
            )
        both = f"the same users are in both parts, {_LEAK_WARNING}"
        by_user = "--split by-user holds out whole users"
        if self.split == "within-users":
            self.note(SplitNote(f"{both}; {by_user}"))
        elif self.split is None and users < MIN_USERS:
            self.note(SplitNote(f"there are only {users} users, and {both}; {by_user} anyway"))
        elif held := choose_owners(counts, self.share, self.seed):
            self._describe(counts, held, users)
            return held
        else:
            problem = "no user can be held out, because each one is the only user with some class"
            if self.split == "by-user":
                raise PreparationError(problem, hint="check --label and --user, or use --split within-users")
            self.note(SplitNote(f"{problem}; as with --split within-users, {both}"))
        return set()

    def _describe(self, counts: Mapping[Owner, Counts], held: set[Owner], users: int) -> None:
        """Report the held-out users and the classes that they lack."""
        names = sorted(owner for owner in held if isinstance(owner, str))
        totals = total_of(counts.values())
        held_counts = total_of(counts[owner] for owner in held)
        share = held_counts.total() / totals.total()
        choice = f"held out {len(names):,} of {users:,} users with all their examples, {share:.0%} of the data"
        advice = "--split within-users holds out examples of every user instead"
        self.note(SplitNote(f"{choice}: {some_of(names) or 'none'}; {advice}"))
        missing = sorted(label for label in totals.keys() - held_counts.keys() if label is not None)
        if missing:
            self.note(f"too few users have these classes to hold out one of them: {some_of(missing)}")
        if len(counts) > users:
            self.note(f"examples without a user ({len(counts) - users:,}) were split at random")


def _divided(order: Sequence[int], is_held_out: Sequence[bool]) -> tuple[list[int], list[int]]:
    training = [index for index in order if not is_held_out[index]]
    held_out = [index for index in order if is_held_out[index]]
    return training, held_out


def _times(origin: Origin | None, column: str) -> NDArray[np.float64]:
    """Return the time of each example, or raise a FedbusError if the column has none."""
    hint = f"if the source is in the order of time, use --latest {ROW}"
    if origin is None:
        raise PreparationError(f"the source is no table, so it has no column {column!r}", hint=hint)
    column = next((name for name in origin.contents if folded(name) == folded(column)), column)
    if column not in origin.contents and folded(column).startswith(ROW):
        # A name such as "rows" was probably meant as `ROW`.
        raise PreparationError(f"the source has no column {column!r}", hint=hint)
    # For any other missing column, this raises an error that suggests a similar name.
    origin.contents.table.column(column, "--latest")
    content = origin.contents[column]
    if content.kind == "words" or content.numbers.ndim > 1:
        raise PreparationError(f"the cells of {column} are neither dates nor single numbers", hint=hint)
    return content.numbers[origin.rows].astype(np.float64)


def _relative_positions(users: Sequence[str | None], labels: Sequence[str | None]) -> NDArray[np.float64]:
    """Return a time from 0 to 1 for each example, for `--latest row`: its position among the examples of its user.

    If the source is sorted by class, its end would contain only the last class. Positions are then counted within each
    class of a user.
    """
    pairs = list(zip(users, labels, strict=True))
    runs = sum(1 for _ in groupby(pairs))
    # The source counts as sorted if the examples of a user and class form fewer than two blocks on average.
    is_sorted = runs < 2 * len(set(pairs))
    series: defaultdict[Hashable, list[int]] = defaultdict(list)
    for index, key in enumerate(pairs if is_sorted else users):
        series[key].append(index)
    positions = np.empty(len(pairs))
    for rows in series.values():
        positions[rows] = (np.arange(len(rows)) + 0.5) / len(rows)
    return positions


def note_common_users(training: Iterable[str | None], held_out: Iterable[str | None], note: Note) -> None:
    """Note if a separate source of held-out examples has users of the training data."""
    evaluated = {user for user in held_out if user is not None}
    if common := sorted(evaluated.intersection(training)):
        shared = f"{len(common):,} of {len(evaluated):,} held-out users: {some_of(common)}"
        advice = "to hold out whole users, prepare all examples as one source with --held-out 0.2 --split by-user"
        note(SplitNote(f"the same users are in both parts ({shared}), {_LEAK_WARNING}; {advice}"))


def _keep_small_classes_in_proportion(
    held_out: list[int], training: list[int], labels: Sequence[str | None], seed: int
) -> None:
    """Swap examples until each small class has its share of the held-out part, to within one example.

    By chance alone, a fifth of 50 examples would be anything from 5 to 15.
    """
    small = _small_classes(Counter(labels), len(held_out))
    if not small:
        return
    # All other classes together are the stratum None.
    strata = [label if label in small else None for label in labels]
    held_counts = Counter(strata[index] for index in held_out)
    wanted = _apportioned(Counter(strata[index] for index in (*held_out, *training)), len(held_out))
    generator = np.random.default_rng(seed)
    leaving = _random_positions([strata[index] for index in held_out], held_counts - wanted, generator)
    entering = _random_positions([strata[index] for index in training], wanted - held_counts, generator)
    for one, other in zip(leaving, entering, strict=True):
        held_out[one], training[other] = training[other], held_out[one]


def _small_classes(totals: Counts, held_out: int) -> set[str | None]:
    """Return the classes whose share of this many held-out examples is not left to chance."""
    limit = max(SMALL_CLASS_SHARE * max(totals.values()), _MANY_HELD_OUT * totals.total() / held_out)
    return {label for label, count in totals.items() if TINY_CLASS_SIZE < count < limit} - {None}


def _with_class_shares(
    is_held_out: Mask, groups: Groups, labels: Sequence[str | None], order: Sequence[int], share: float
) -> Mask:
    """Move whole groups between the parts, so that each small class comes as close to its share as they allow.

    A group with several classes stays where it is, and no class leaves a part.
    """
    totals = Counter(labels)
    size = max(round(share * len(labels)), 1)
    wanted = _apportioned(Counter(labels[index] for index in order), size)
    held_counts = Counter(compress(labels, is_held_out))
    small = _small_classes(totals, size)
    mixed = {first for first, label in zip(groups.tolist(), labels, strict=True) if label != labels[first]}
    movable: defaultdict[str | None, list[int]] = defaultdict(list)
    for index in order:
        if labels[index] in small and groups[index] == index and index not in mixed:
            movable[labels[index]].append(index)
    sizes = sizes_of(groups)
    is_held_out = is_held_out.copy()
    for label, firsts in movable.items():
        in_mixed = held_counts[label] - int(sizes[firsts] @ is_held_out[firsts])
        chosen = balanced(sizes[firsts], is_held_out[firsts], wanted[label] - in_mixed)
        if 0 < in_mixed + sizes[firsts] @ chosen < totals[label]:
            is_held_out[firsts] = chosen
    return is_held_out[groups]


def _apportioned(totals: Counts, size: int) -> Counts:
    """Divide `size` in proportion to `totals`. The largest remainders are rounded up."""
    total = totals.total()
    parts = Counter({label: count * size // total for label, count in totals.items()})
    by_remainder = sorted(totals, key=lambda label: -(totals[label] * size % total))
    parts.update(by_remainder[: size - parts.total()])
    return parts


def _random_positions(labels: Sequence[str | None], counts: Counts, generator: np.random.Generator) -> list[int]:
    """Return this many positions of each label. Taking the first ones would skew the classes of the first users."""
    lacking = counts.copy()
    positions = []
    for position in generator.permutation(len(labels)).tolist():
        if lacking.get(labels[position]):
            lacking[labels[position]] -= 1
            positions.append(position)
    return positions


def _add_missing_classes(part: list[int], other: list[int], labels: Sequence[str | None]) -> None:
    """Swap examples with the other part, so that `part` has one of each class that it lacks by chance.

    A class stays missing if its share of the part is less than half an example. Many small classes would otherwise
    displace the frequent ones.
    """
    totals = Counter(labels)
    share = len(part) / len(labels)
    positions_by_class: defaultdict[str | None, list[int]] = defaultdict(list)
    for position, index in enumerate(part):
        positions_by_class[labels[index]].append(position)
    for position, index in enumerate(other):
        label = labels[index]
        # Skip classes that the part already has, or that are too small to expect one of their examples in it.
        if (
            label is None
            or label in positions_by_class
            or totals[label] <= TINY_CLASS_SIZE
            or totals[label] * share < 0.5
        ):
            continue
        spare = [name for name in positions_by_class if len(positions_by_class[name]) > 1]
        if not spare:
            return
        most_overrepresented = max(spare, key=lambda name: len(positions_by_class[name]) - totals[name] * share)
        freed = positions_by_class[most_overrepresented].pop()
        part[freed], other[position] = index, part[freed]
        positions_by_class[label].append(freed)
