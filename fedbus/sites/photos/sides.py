"""Decide which of a site's photos are held out. The first of these rules that applies decides:

1. A photo keeps its side for ever, even if its file is edited, because a grouped photo cannot be a test photo.
2. If the owner has set photos aside, as in ``test/``, these are held out, and no others.
3. Of a folder that is sorted by class, a fifth of the new photos is held out.
4. A site without held-out photos draws test photos among its new loose ones, if there are enough.

The order of a draw follows from each photo's content and from the site's secret, so nobody can predict it.
"""

from __future__ import annotations

import hmac
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from fedbus.data.split_defaults import HELD_OUT_SHARE, MIN_USERS

FEWEST_LOOSE = 100
"""With fewer loose photos, training cannot spare any as test photos."""
TEST_SHARE = 0.1
FEWEST_TESTS = 20
"""An accuracy on fewer photos is too uncertain to be worth their labels."""
MOST_TESTS = 50
"""Nobody wants to label more."""
SORTED_SHARE = 2 / 3
"""If fewer photos have labels, a person has picked them, so they are not a random sample."""


class Candidate(NamedTuple):
    """A photo that the site has now. ``is_set_aside`` says whether its owner means it for evaluation."""

    id: str
    is_labelled: bool = False
    is_set_aside: bool = False
    person: str | None = None


class Side(NamedTuple):
    """The side of a photo, whether it got this without a label, and the name that its file had last."""

    is_held_out: bool
    was_loose: bool
    file: str


def number_of_test_photos(loose: int) -> int:
    """Return how many of its loose photos a site keeps out of training, for its owner to label."""
    if loose < FEWEST_LOOSE:
        return 0
    return min(max(round(TEST_SHARE * loose), FEWEST_TESTS), MOST_TESTS)


def new_sides(photos: Sequence[Candidate], known: Mapping[str, bool], secret: bytes, min_count: int) -> dict[str, bool]:
    """Return whether each photo that has no ``known`` side is held out. A draw leaves ``min_count`` for training."""
    new = [photo for photo in photos if photo.id not in known]
    if any(photo.is_set_aside and known.get(photo.id, True) for photo in photos):
        return {photo.id: photo.is_set_aside for photo in new}

    # A model recognises a person, so a person's photos stay on one side.
    are_persons_whole = len({photo.person for photo in photos} - {None}) >= MIN_USERS
    units = defaultdict(list)
    for photo in photos:
        units[(photo.person,) if are_persons_whole and photo.person else photo.id].append(photo)
    sides: dict[str, bool] = {}
    free = []
    for unit in units.values():
        earlier = {known[photo.id] for photo in unit if photo.id in known}
        sides |= {photo.id: earlier == {True} for photo in unit if photo.id not in known}
        if not earlier:
            free.append(unit)

    if sum(photo.is_labelled for photo in photos) >= SORTED_SHARE * len(photos):
        free = [unit for unit in free if all(photo.is_labelled for photo in unit)]
        wanted = round(HELD_OUT_SHARE * sum(map(len, free)))
    else:
        free = [unit for unit in free if not any(photo.is_labelled for photo in unit)]
        has_tests = any(known.get(photo.id) for photo in photos)
        wanted = 0 if has_tests else number_of_test_photos(sum(map(len, free)))
    spare = sum(not (known.get(photo.id) or sides.get(photo.id)) for photo in photos) - min_count
    for unit in sorted(free, key=lambda unit: hmac.digest(secret, min(unit).id.encode(), "sha256")):
        # A person's photos are held out if that brings the count closer to the wanted number.
        if len(unit) < 2 * wanted and len(unit) <= spare:
            sides |= {photo.id: True for photo in unit}
            wanted -= len(unit)
            spare -= len(unit)
    return sides
