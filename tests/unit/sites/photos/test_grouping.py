"""No history of a site's photos lets its groups show a single photo, or the difference of two."""

from __future__ import annotations

import io
from collections.abc import Iterable, Mapping
from functools import cache

import numpy as np
import pytest
from PIL import Image, ImageFilter

from fedbus.agents.core.learning.class_sums import unit_rows
from fedbus.class_sums.groups import sums_of_groups
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.sites.photos.grouping import Grouping, KeptGroup, PresentPhotos, grouping_of
from fedbus.sites.photos.kept_groups import sketch_of
from fedbus.sites.photos.sketches import SKETCH_SIZE, originals_of, stacked

WIDTH, CLASSES, SCENES = 160, 3, 120
FEATURES = unit_rows(np.random.default_rng(0).normal(size=(SCENES, WIDTH)))
"""The features of each scene, shared by all its copies. A photo is a scene's number, or a copy such as "7 copy 2"."""


def scene_of(photo: int | str) -> int:
    return int(str(photo).split()[0])


@cache
def sketch(photo: str) -> np.ndarray:
    noise = np.random.default_rng([*photo.encode()]).integers(3, size=SKETCH_SIZE)
    return (np.random.default_rng(scene_of(photo)).integers(250, size=SKETCH_SIZE) + noise).astype(np.uint8)


class Site:
    """Remembers its groups. All its encoders give the same features, which is the worst case."""

    def __init__(self) -> None:
        self.kept: list[KeptGroup] = []

    def send(
        self,
        photos: Iterable[int | str],
        min_count: int = 10,
        encoder: str = "first",
        labels: Mapping[int, int] = {},
        persons: Persons = EACH_ROW,
    ) -> Grouping:
        ids = [*map(str, photos)]
        self.scenes = np.array([*map(scene_of, ids)], int)
        self.weights = np.eye(CLASSES)[[labels.get(scene, scene % CLASSES) for scene in self.scenes]]
        features = FEATURES[self.scenes]
        present = PresentPhotos(ids, encoder, features, self.weights, lambda index: sketch(ids[index]), persons)
        grouping = grouping_of(self.kept, present, min_count)
        self.kept = grouping.kept
        return grouping


def means(grouping: Grouping) -> set[bytes]:
    return {group.mean.tobytes() for group in grouping.sent}


def sizes(grouping: Grouping) -> list[int]:
    return sorted(len(group.photos) for group in grouping.sent)


def history(seed: int, *, forgets: bool = False) -> np.ndarray:
    """Return the rows of all sums and Gram matrices that a site sends while its photos and options change."""
    random = np.random.default_rng(seed)
    site = Site()
    photos = {str(scene) for scene in range(25)}
    sent = []
    for step in range(30):
        some = random.permutation(sorted(photos))[: random.choice([1, 1, 2, 8])].tolist()
        copies = {f"{scene_of(photo)} copy {step}" for photo in some}
        match random.integers(5):
            case 0:
                photos |= {*map(str, random.integers(SCENES, size=random.choice([1, 3, 15])))}
            case 1:
                photos -= {*some}
            case 2:
                photos = photos - {*some} | copies
            case 3:
                photos |= copies
            case 4:
                photos |= {f"{random.integers(SCENES) if step % 2 else 0} burst {step}"}
                photos |= {f"{SCENES - step - 1} burst {shot}" for shot in range(10)}
        labels = dict(enumerate(random.integers(CLASSES, size=SCENES).tolist()))
        site.kept = [] if forgets else site.kept
        grouping = site.send(sorted(photos), random.choice([5, 5, 5, 8]), random.choice([*"aaabc"]), labels)
        if grouping.sent:
            sums = sums_of_groups(grouping.sent, site.weights)
            sent += [sums.by_class, sums.gram]
    return np.vstack(sent)


def least_hidden(sent: np.ndarray) -> float:
    """Return the least share of a photo, or of the difference of two, that lies outside the span of these rows."""
    values, directions = np.linalg.eigh(sent.T @ sent)
    outside = FEATURES @ directions[:, values < 1e-9]
    # The further row of zeros makes a single photo a difference too.
    hidden, whole = (np.vstack([rows, 0 * rows[0]]) for rows in (outside, FEATURES))
    first, second = np.triu_indices(len(whole), 1)
    lengths = [np.linalg.norm(rows[first] - rows[second], axis=1) for rows in (hidden, whole)]
    return float((lengths[0] / lengths[1]).min())


@pytest.mark.parametrize("seed", range(12))
def test_no_history_shows_a_photo_or_the_difference_of_two(seed: int) -> None:
    assert least_hidden(history(seed)) > 0.7


def test_a_site_that_forgot_its_groups_would_show_photos() -> None:
    assert least_hidden(history(0, forgets=True)) < 1e-4


def test_groups_outlast_other_labels_another_order_and_copies() -> None:
    site = Site()
    first = site.send(range(30))
    again = site.send([f"{scene} copy" for scene in reversed(range(30))], labels=dict.fromkeys(range(15), 0))
    assert means(again) == means(first)
    assert sizes(again) == [10, 10, 10]
    assert again.kept == first.kept


def test_new_photos_wait_until_they_fill_a_group() -> None:
    site = Site()
    assert site.send(range(9)) == ([], [], 0, 9)
    first = site.send(range(10))
    waiting = site.send(range(19))
    assert (means(waiting), waiting.waiting) == (means(first), 9)
    assert sizes(site.send(range(20))) == [10, 10]


def test_a_burst_is_one_photo() -> None:
    site = Site()
    burst = [f"0 shot {shot}" for shot in range(30)]
    assert site.send([*burst, *range(1, 9), 1]) == ([], [], 30, 39)
    (group,) = site.send([*burst, *range(1, 10)]).sent
    assert len(group.photos) == 39
    assert group.mean == pytest.approx(FEATURES[:10].mean(axis=0))


def test_a_group_is_sent_until_it_has_lost_more_than_half_and_is_never_formed_again() -> None:
    site = Site()
    first = site.send(range(10))
    assert means(site.send(range(5))) == means(first)
    assert site.send([*range(4), *range(10, 19)]).sent == []
    assert means(site.send(range(10))) == means(first)


def test_another_encoder_gets_only_complete_groups() -> None:
    site = Site()
    site.send(range(20))
    assert sizes(site.send(range(1, 20), encoder="second")) == [10]
    assert sizes(site.send(range(1, 20))) == [9, 10]


def test_a_raised_minimum_merges_groups_for_good_and_a_lowered_one_is_for_new_photos() -> None:
    site = Site()
    site.send(range(10))
    assert site.send(range(10), min_count=15).sent == []
    site.send(range(20))
    (union,) = site.send(range(1, 20), min_count=15).sent
    assert union.mean == pytest.approx(FEATURES[:20].mean(axis=0))
    assert sizes(site.send(range(26), min_count=3)) == [3, 3, 20]


def test_photos_that_were_sent_alone_hide_no_later_one() -> None:
    site = Site()
    alone = site.send(range(9), min_count=1)
    assert np.array([group.mean for group in alone.sent]) == pytest.approx(FEATURES[:9])
    assert site.send(range(10)).sent == []


def test_each_group_has_enough_persons() -> None:
    assert Site().send(range(45), persons=Persons(np.arange(45) % 9)).sent == []
    # One patient has 21 photos, and eleven others have two each.
    persons = Persons(np.array([0] * 21 + [*range(1, 12)] * 2))
    site = Site()
    grouping = site.send(range(43), persons=persons)
    assert [persons.count(group.photos) for group in grouping.sent] == [12, 12]
    assert grouping.waiting == 19
    assert site.send(range(43), min_count=20, persons=persons).sent == []


def test_photos_without_a_person_may_be_those_of_few() -> None:
    def unknown(photos: int) -> Persons:
        return Persons(np.full(photos, UNKNOWN), most_rows=3)

    assert Site().send(range(27), persons=unknown(27)).sent == []
    assert sizes(Site().send(range(28), persons=unknown(28))) == [28]


def test_a_group_is_withheld_once_its_photos_turn_out_to_show_few_persons() -> None:
    site = Site()
    site.send(range(10))
    assert site.send(range(10), persons=Persons(np.arange(10) % 8)).sent == []


def saved(picture: Image.Image, kind: str, quality: int) -> Image.Image:
    file = io.BytesIO()
    picture.save(file, kind, quality=quality)
    return Image.open(file)


def test_sketches_recognise_resized_photos_but_not_other_plain_surfaces() -> None:
    def surface(seed: int) -> Image.Image:
        grain = np.random.default_rng(seed).integers(60, 200, (120, 160, 3), np.uint8)
        return Image.fromarray(grain).filter(ImageFilter.GaussianBlur(2))

    smaller = saved(surface(1).resize((80, 60)), "JPEG", 85)
    white, black = (Image.new("L", (9, 9), colour) for colour in ("white", "black"))
    known, new = ([surface(0), surface(1)], [smaller, surface(2), surface(2).convert("L"), white, black])
    originals = originals_of(stacked(map(sketch_of, known)), stacked(map(sketch_of, new)), lambda: None)
    assert originals.tolist() == [1, 3, 3, 5, 6]


def part(number: int) -> Image.Image:
    """Return an equal part under a fixed camera. Only a dent of 6 × 6 pixels and the sensor's noise are its own."""
    radii = np.hypot(*np.mgrid[-112:112, -112:112])
    pixels = np.where(radii < 100, 150 + 40 * np.cos(radii / 5), 20)
    top, left = (50 + 12 * place for place in divmod(number, 10))
    pixels[top : top + 6, left : left + 6] -= 30
    return Image.fromarray((pixels + np.random.default_rng(number).normal(0, 2, pixels.shape)).astype(np.uint8))


def test_photos_of_a_fixed_camera_fill_groups_and_their_copies_do_not() -> None:
    parts = [*map(part, range(100))]
    copies = [saved(parts[7], "JPEG", 60), saved(parts[8], "WEBP", 90), parts[9].resize((150, 150)).convert("RGB")]
    sketches = stacked(map(sketch_of, [*parts, *copies]))
    assert originals_of(stacked([]), sketches, lambda: None).tolist() == [*range(100), 7, 8, 9]

    ids = [f"{number:03}" for number in range(103)]
    grouping = grouping_of([], PresentPhotos(ids, "first", FEATURES[:103], np.ones((103, 1)), sketches.__getitem__), 10)
    assert (sum(group.size for group in grouping.kept), grouping.copies, grouping.waiting) == (100, 3, 0)


def test_a_slow_video_is_not_one_photo() -> None:
    frames = stacked(np.full(SKETCH_SIZE, frame // 3) for frame in range(600))
    assert {*originals_of(stacked([]), frames, lambda: None)} == {*range(0, 600, 12)}
