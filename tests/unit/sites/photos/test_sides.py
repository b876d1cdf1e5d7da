from __future__ import annotations

import pytest

from fedbus.sites.photos.sides import Candidate, new_sides, number_of_test_photos


def photos(loose: int, labelled: int = 0, start: int = 0) -> list[Candidate]:
    return [Candidate(str(start + number), is_labelled=number >= loose) for number in range(loose + labelled)]


def held_out(candidates: list[Candidate], known: dict[str, bool] | None = None, secret: bytes = b"a") -> set[int]:
    sides = new_sides(candidates, known or {}, secret, min_count=10)
    assert sides.keys() == {photo.id for photo in candidates}.difference(known or ())
    return {int(photo) for photo, is_held_out in sides.items() if is_held_out}


def test_a_tenth_of_enough_loose_photos_are_test_photos() -> None:
    assert [number_of_test_photos(loose) for loose in (0, 99, 100, 300, 20_000)] == [0, 0, 20, 30, 50]


@pytest.mark.parametrize(
    ("loose", "labelled", "drawn_loose", "drawn_labelled"),
    [(99, 30, 0, 0), (300, 30, 30, 0), (0, 100, 0, 20), (3, 100, 0, 20), (0, 11, 0, 1), (0, 10, 0, 0), (0, 0, 0, 0)],
)
def test_which_photos_are_drawn(loose: int, labelled: int, drawn_loose: int, drawn_labelled: int) -> None:
    drawn = held_out(photos(loose, labelled))
    assert (sum(number < loose for number in drawn), len(drawn)) == (drawn_loose, drawn_loose + drawn_labelled)


def test_the_draw_depends_on_the_secret_and_not_on_the_order() -> None:
    assert held_out(photos(200)) == held_out(photos(200)[::-1]) != held_out(photos(200), secret=b"b")


def test_only_enough_new_photos_give_a_random_sample() -> None:
    trained = {photo.id: False for photo in photos(90)}
    assert held_out(photos(150), trained) == set()
    drawn = held_out(photos(190), trained)
    assert (len(drawn), min(drawn) >= 90) == (20, True)
    assert held_out(photos(190), trained | {"0": True}) == set()
