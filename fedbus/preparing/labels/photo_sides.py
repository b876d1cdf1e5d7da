"""Decide which photos a run with a labeller trains on, and which it holds out.

People repeat such a run while they add, rename and label photos. So the first of these rules that applies decides:

1. A photo that a person has reviewed is for training. Such photos are no random sample, and would skew a score.
2. If folders such as ``test/`` have photos, these are held out, and no others.
3. The few photos that a person has sorted into class folders beside loose ones are for training.
4. A photo keeps the side that it had in an earlier run.
5. New photos are held out until the test set has its size. Their content decides which, and not their names.
"""

from __future__ import annotations

import hashlib
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE
from fedbus.data.images.held_out_copies import find_held_out_copies
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import has_image_suffix
from fedbus.data.preparing.folder_layout import parts_of_files
from fedbus.data.split_defaults import HELD_OUT_SHARE, MIN_USERS
from fedbus.data.true_classes import classes_of_paths, spelling_hint
from fedbus.data.wording import Note, Progress, counted, number_of, some_of
from fedbus.labels.known_photos import LARGE_PHOTOS, KnownPhotos
from fedbus.preparing.labels.true_labels import labels_of_folders

Photos = Sequence[ImageSource]
_SORTED_FOR_A_TEST = 10
"""With fewer sorted photos for each class, a fifth of them would measure nothing, and the training would miss them."""
_LEAST_REMAINING = 0.25
"""If less than this share of the test set's size is left, photos that earlier runs have trained on fill it up."""


def _a_fifth(candidates: int, total: int) -> int:
    return max(1, round(HELD_OUT_SHARE * candidates))


@dataclass(frozen=True)
class Division:
    """How to divide the photos of one folder.

    Attributes:
        classes: those among which the labeller chooses, if they are known.
        has_own_classes: whether a person has named them.
        test_size: returns how many photos to hold out, from the numbers of the candidates and of all photos.
    """

    known: KnownPhotos
    classes: Sequence[str]
    has_own_classes: bool
    seed: int
    note: Note
    progress: Progress
    test_size: Callable[[int, int], int] = _a_fifth

    def sides(self, photos: Photos, separate: Photos = ()) -> tuple[list[ImageSource], list[ImageSource]]:
        """Return the photos for training and the held-out ones. A sample should take the first ones of each.

        ``separate`` are held-out photos from another folder. Each photo on neither side is named in a note.
        """
        by_part = self._by_part(photos)
        test = separate or self._test_part(by_part)
        unused = [photo for part in (TEST, VALIDATION) if by_part[part] is not test for photo in by_part[part]]
        evaluated = [*test, *unused]
        training = [*by_part[TRAIN], *self._without_copies(by_part[WHOLE], by_part[TRAIN], evaluated)]
        if by_part[TRAIN] and evaluated and (beside := training[len(by_part[TRAIN]) :]):
            self.note(f"photos beside the folders for training and testing are trained on too: {_named(beside)}")

        trained = self._contents(training)
        reviewed = [photo for photo in evaluated if self._is_reviewed(photo)]
        if reviewed:
            self.note(f"photos that you have reviewed are no random sample, so they are trained on: {_named(reviewed)}")
            training += [photo for photo in reviewed if self.known.content[photo.name] not in trained]
        unused = [photo for photo in unused if not self._is_reviewed(photo)]
        if unused:
            self.note(f"these photos are neither trained on nor the test set: {_named(unused)}")

        true_labels = self._true_labels(training, evaluated)
        held_out = [photo for photo in test if not self._is_reviewed(photo)]
        if not held_out:
            drawn = self._draw(training, true_labels)
            held_out = [photo for photo in training if photo.name in drawn]
            training = [photo for photo in training if photo.name not in drawn]

        def precedence(photo: ImageSource) -> tuple[bool, bool, bool, str]:
            is_new = self.known.content[photo.name] not in self.known.is_held_out
            return not self._is_reviewed(photo), photo.name not in true_labels, is_new, self._lot(photo)

        return sorted(training, key=precedence), sorted(held_out, key=self._lot)

    def _by_part(self, photos: Photos) -> Mapping[str, list[ImageSource]]:
        parts = parts_of_files([photo.name for photo in photos], self.classes)
        has_training = not {TRAIN, WHOLE}.isdisjoint(parts[photo.name].part for photo in _images(photos))
        by_part: dict[str, list[ImageSource]] = {TRAIN: [], TEST: [], VALIDATION: [], WHOLE: []}
        for photo in photos:
            by_part[parts[photo.name].part if has_training else WHOLE].append(photo)
        return by_part

    def _test_part(self, by_part: Mapping[str, Photos]) -> Photos:
        """Return the test part, or else the validation part, unless only the training part can give true classes."""
        trained = {photo.label for photo in by_part[TRAIN] if photo.label}
        for part in (by_part[TEST], by_part[VALIDATION]):
            # Competitions publish their test part without labels.
            lacks_classes = bool(trained) and trained.isdisjoint(photo.label for photo in part)
            if part and (self.has_own_classes or not lacks_classes or self._folder_classes(part)):
                return part
        return ()

    def _without_copies(self, beside: Photos, training: Photos, evaluated: Photos) -> Photos:
        """Return the photos outside the parts, but no copies of those inside, as a folder ``originals/`` has."""
        if not (training and evaluated):
            return beside
        beside = [photo for photo in beside if has_image_suffix(photo.name)]
        inside = self._contents([*training, *evaluated])
        copies = {photo.name for photo in beside if self.known.content[photo.name] in inside}
        # Only namesakes are worth decoding. The preparation finds other copies, and leaves out their test photos.
        if namesakes := _named_like(beside, evaluated):
            copies.update(find_held_out_copies(_named_like(evaluated, beside), namesakes, LARGE_PHOTOS, self.progress))
        if copies:
            left_out = [photo for photo in beside if photo.name in copies]
            self.note(f"copies of photos in the folders for training and testing are not used: {_named(left_out)}")
        return [photo for photo in beside if photo.name not in copies]

    def _true_labels(self, training: Photos, evaluated: Photos) -> set[str]:
        """Return the photos whose folders would give them true labels in the training."""
        files = [photo.name for photo in _images(training)]
        others = [photo.name for photo in evaluated]
        labels = labels_of_folders(
            files, others, self.classes, lambda line: None, has_new_head=self.has_own_classes, counts_always=False
        )
        return {files[index] for index in labels}

    def _folder_classes(self, photos: Photos) -> dict[str, str]:
        return classes_of_paths([photo.name for photo in photos], self.classes).labels

    def _draw(self, photos: Photos, true_labels: Collection[str]) -> set[str]:
        """Return the names of the photos to hold out."""
        images = _images(photos)
        classes = self._scored(images, has_true_labels=bool(true_labels))
        kept = set() if classes else set(true_labels)
        groups = _groups(images, self.known.content)
        kept.update(photo.name for photo in images if self._is_reviewed(photo))
        free = [group for group in groups if kept.isdisjoint(photo.name for photo in group)]
        if not free:
            self.note("you have labelled every photo, so some of them are held out, and the score may be skewed")
            free = groups
        wanted = self.test_size(len(classes or images), len(images))

        def size(chosen: Iterable[Photos]) -> int:
            """Count only the photos that a score would use."""
            return sum(photo.name in classes or not classes for group in chosen for photo in group)

        def filled(chosen: list[Photos], *, with_side: bool | None) -> list[Photos]:
            missing = wanted - size(chosen)
            added: list[Photos] = []
            candidates = [group for group in free if self._side(group) is with_side and size([group])]
            for group in self._in_turn(candidates, classes):
                # A group is taken if that comes closer to the wanted size.
                if size([group]) < 2 * missing or not (chosen or added):
                    added.append(group)
                    missing -= size([group])
            return [*chosen, *added]

        held_out = filled([group for group in free if self._side(group)], with_side=None)
        if size(held_out) < _LEAST_REMAINING * wanted:
            self.note("too few of the earlier test photos are left, so some earlier training photos are held out")
            held_out = filled(held_out, with_side=False)
        if len(held_out) == len(groups) > 1:
            self.note("earlier runs have held out all these photos, so they are divided anew")
            held_out = filled([], with_side=True)
        owners = sorted({group[0].user for group in held_out if group[0].user})
        if owners and _has_many_users(images):
            self.note(f"held out {number_of(len(owners), 'users')} with all their photos: {some_of(owners)}")
        return {photo.name for group in held_out for photo in group}

    def _scored(self, photos: Photos, *, has_true_labels: bool) -> dict[str, str]:
        """Return the classes of the sorted photos, if these can be the test set. They then give the true accuracy."""
        files = [photo.name for photo in photos]
        folders = classes_of_paths(files, self.classes)
        classes = folders.labels
        if has_true_labels:
            parts = parts_of_files(files, self.classes)
            are_few = len(classes) < _SORTED_FOR_A_TEST * len(set(classes.values()))
            if are_few or all(parts[name].part == TRAIN for name in classes):
                return {}
        # A person may have sorted photos that earlier runs have trained on.
        available = [photo for photo in photos if photo.name in classes and self._side([photo]) is not False]
        if folders.others and 2 * len(available) < self.test_size(len(classes), len(photos)):
            return {}
        if classes and folders.others:
            hint = spelling_hint(folders.others, self.classes)
            self.note(f"no new photos are held out from folders that name no class: {some_of(folders.others)}{hint}")
        return classes

    def _in_turn(self, groups: Sequence[Photos], classes: Mapping[str, str]) -> list[Photos]:
        """Order groups at random, but so that the first ones have the classes in their proportions."""
        strata = defaultdict(list)
        for group in sorted(groups, key=lambda group: min(map(self._lot, group))):
            first = group[0]
            strata[None if len(group) > 1 and first.user else classes.get(first.name, first.label)].append(group)
        turns = [
            ((position + 0.5) / len(stratum), self._lot(group[0]), group)
            for stratum in strata.values()
            for position, group in enumerate(stratum)
        ]
        return [group for *_, group in sorted(turns, key=lambda turn: turn[:2])]

    def _side(self, group: Photos) -> bool | None:
        """Return whether earlier runs have held out most photos of a group, or None if it is new."""
        sides = Counter(self.known.is_held_out.get(self.known.content[photo.name]) for photo in group)
        return sides[True] > sides[False] if sides[None] < len(group) else None

    def _lot(self, photo: ImageSource) -> str:
        """Return a random text that depends only on the seed and on the photo's content."""
        return hashlib.sha256(f"{self.seed} {self.known.content[photo.name]}".encode()).hexdigest()

    def _is_reviewed(self, photo: ImageSource) -> bool:
        return self.known.content[photo.name] in self.known.reviewed

    def _contents(self, photos: Photos) -> set[str]:
        return {self.known.content[photo.name] for photo in photos}


def _groups(photos: Photos, content: Mapping[str, str]) -> list[Photos]:
    """Return the photos that stay on one side: those of a user if there are enough users, and else copies."""
    are_users_whole = _has_many_users(photos)
    groups = defaultdict(list)
    for photo in photos:
        groups[(photo.user,) if are_users_whole and photo.user else content[photo.name]].append(photo)
    return list(groups.values())


def _named_like(photos: Photos, others: Photos) -> Photos:
    """Return the photos whose file names, without their endings, are among those of the others."""
    stems = {PurePosixPath(photo.name).stem for photo in others}
    return [photo for photo in photos if PurePosixPath(photo.name).stem in stems]


def _has_many_users(photos: Photos) -> bool:
    return len({photo.user for photo in photos} - {None}) >= MIN_USERS


def _images(files: Photos) -> Photos:
    """Return the files with the ending of an image, or all if none has one. The preparation reports the others."""
    return [file for file in files if has_image_suffix(file.name)] or files


def _named(photos: Photos) -> str:
    return counted([photo.name for photo in photos])
