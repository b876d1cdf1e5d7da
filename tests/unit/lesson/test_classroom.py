"""The rules of a lesson."""

from __future__ import annotations

import random
import unicodedata

import pytest

from fedbus.lesson.classroom import ANIMALS, SILENT_S, Classroom, LessonError, LessonModel, Phone, quorum_among
from fedbus.lesson.messages import MAX_PHONES, MAX_PHOTOS, MAX_ROUNDS, OwnScore, PhoneReport
from fedbus.lesson.recipe import FEWEST_TO_CHEAT, saboteurs_among
from tests.support.builders import ANY_REF

NOW = 1_000.0
READY = PhoneReport(photos=(5, 5), is_loaded=True)
CHOICE = random.Random(0)


def model(**fields: object) -> LessonModel:
    return LessonModel(ANY_REF, ANY_REF, **fields)


def class_of(phones: int, report: PhoneReport = READY) -> tuple[Classroom, list[Phone]]:
    room = Classroom("123456")
    room.open(("cup", "pen"), ANY_REF, model())
    for number in range(phones):
        room.seat(f"token{number}", NOW, CHOICE)
        room.take_report(room.phones[f"token{number}"], report)
    return room, list(room.phones.values())


def test_a_full_lesson_has_different_animals_and_gives_away_only_a_seat_without_photos() -> None:
    room, phones = class_of(MAX_PHONES)
    assert sorted(phone.animal for phone in phones) == sorted(set(ANIMALS))
    with pytest.raises(LessonError, match=f"its {MAX_PHONES} phones"):
        room.seat("late", NOW, CHOICE)

    locked, left = phones[:2]
    locked.seen, left.seen = NOW - 10 * SILENT_S, NOW - 2 * SILENT_S
    room.take_report(left, PhoneReport(photos=(0, 0), is_loaded=True))
    room.seat("late", NOW, CHOICE)
    assert (locked.token in room.phones, left.token in room.phones) == (True, False)
    with pytest.raises(LessonError, match=f"its {MAX_PHONES} phones"):
        room.seat("later", NOW, CHOICE)


def test_only_names_can_be_corrected_once_a_phone_has_a_photo() -> None:
    room, (phone,) = class_of(1, PhoneReport(photos=(0, 0), is_loaded=True))
    with pytest.raises(LessonError, match="same name"):
        room.open(("Cup", "cup"), ANY_REF, model())
    room.open(("cup", "pen", "key"), ANY_REF, model())
    room.take_report(phone, PhoneReport(photos=(0, 1, 0), is_loaded=True))
    room.check_things(("cup", "pencil", "key"))
    for things in (("cup", "pen"), ("pen", "cup", "key")):
        with pytest.raises(LessonError, match="only correct names"):
            room.check_things(things)


@pytest.mark.parametrize(
    "change", [{"is_away": True}, {"is_loaded": False}, {"photos": (5, 0)}, {"photos": (5, 5, 5)}, {"photos": ()}]
)
def test_a_phone_that_is_locked_loading_or_without_a_thing_gets_no_task(change: dict) -> None:
    room, (other, phone) = class_of(2)
    room.take_report(phone, READY.model_copy(update=change))
    assert room.begin_round(NOW) == []
    room.training = "once"
    assert room.begin_round(NOW) == [other]


def test_the_training_waits_for_a_ready_phone_and_says_so() -> None:
    room, _ = class_of(2)
    room.training = "once"
    assert room.begin_round(NOW + SILENT_S + 1) == []
    assert room.teacher_view((), NOW + SILENT_S + 1).problem.startswith("No phone is ready")
    room.models *= MAX_ROUNDS + 1
    assert room.begin_round(NOW) == []
    assert room.teacher_view((), NOW).problem.startswith("A lesson has at most")


def test_a_failed_round_is_repeated_without_the_silent_phones_and_never_waits_for_them_again() -> None:
    room, phones = class_of(10)
    room.training = "once"
    assert quorum_among(room.begin_round(NOW), is_defended=False) == 8
    for phone in phones[:5]:
        phone.progress = "sent"
    room.end_round(phones, "too few")
    assert room.teacher_view((), NOW).problem == "too few"

    phones[-1].seen = NOW
    repeated = room.begin_round(NOW)
    assert (repeated, quorum_among(repeated, is_defended=False)) == ([*phones[:5], phones[-1]], 4)
    room.end_round(repeated, model())
    assert (room.training, len(room.models), room.failure) == ("stopped", 2, "")
    assert quorum_among(phones[5:], is_defended=True) == 1


def test_the_next_round_waits_for_a_slow_phone_again() -> None:
    room, phones = class_of(5)
    room.training = "on"
    for phone in room.begin_round(NOW)[:4]:
        phone.progress = "sent"
    room.end_round(phones, model())
    phones[-1].seen = NOW
    assert quorum_among(room.begin_round(NOW), is_defended=False) == 4


def test_saboteurs_stay_the_same_and_the_projector_names_them_only_at_the_end() -> None:
    room, phones = class_of(30)
    room.set_cheating("quiet", NOW, CHOICE)
    chosen = [phone for phone in phones if room.phone_view(phone, NOW).may_cheat == "quiet"]
    assert len(chosen) == saboteurs_among(30)
    for phone in phones:
        room.take_report(phone, READY.model_copy(update={"cheats": "loud"}))
    assert room.teacher_view((), NOW).shouting == 0

    chosen[0].seen -= 2 * SILENT_S
    room.set_cheating("loud", NOW, CHOICE)
    assert [phone for phone in phones if room.cheats(phone) == "loud"] == chosen
    assert room.teacher_view((), NOW).revealed == ()
    room.set_cheating("none", NOW, CHOICE)
    room.go_to("end")
    assert room.teacher_view((), NOW).revealed == tuple(sorted(phone.animal for phone in chosen))


def test_cheating_needs_enough_phones() -> None:
    with pytest.raises(LessonError, match=f"needs {FEWEST_TO_CHEAT} ready phones"):
        class_of(FEWEST_TO_CHEAT - 1)[0].set_cheating("quiet", NOW, CHOICE)


def test_the_score_is_that_of_the_test_photos_or_else_of_the_phones() -> None:
    room, phones = class_of(3)
    for phone, (number, right) in zip(phones, [(0, 4), (0, 99), (1, 10)], strict=True):
        room.take_report(phone, READY.model_copy(update={"score": OwnScore(round=number, right=right, of=10)}))
    (result,) = room.teacher_view((), NOW).rounds
    assert (result.right, result.of) == (14, 20)

    room.test_photos, room.models[0].guesses = {"a": 0, "b": 1}, {"b": 0, "a": 0, "removed": 1}
    (result,) = room.teacher_view((), NOW).rounds
    assert (result.right, result.of, result.guesses) == (1, 2, (0, 0))


def test_test_photos_are_limited_for_each_thing() -> None:
    room, _ = class_of(0)
    room.test_photos = dict.fromkeys(map(str, range(MAX_PHOTOS)), 0)
    room.check_test_photo(1)
    for thing, message in ((0, "Remove one first"), (2, "no such thing"), (-1, "no such thing")):
        with pytest.raises(LessonError, match=message):
            room.check_test_photo(thing)


def test_each_animal_has_its_own_picture() -> None:
    pictures = {animal.split()[0] for animal in ANIMALS}
    assert [unicodedata.east_asian_width(picture) for picture in pictures] == ["W"] * MAX_PHONES


@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_phone_without_a_connection_is_not_asked_for_photos(is_blocked: bool) -> None:
    room, _ = class_of(1, PhoneReport(photos=(5, 5), is_loaded=False, is_blocked=is_blocked))
    room.training = "once"
    assert room.begin_round(NOW) == []
    assert room.teacher_view((), NOW).problem.endswith("or connecting.")


@pytest.mark.parametrize("has_left", [False, True])
def test_shouting_for_a_saboteur_replaces_it_only_if_it_has_left(has_left: bool) -> None:
    room, phones = class_of(5)
    room.set_cheating("loud", NOW, CHOICE)
    (first,) = (phone for phone in phones if phone.is_saboteur)
    first.seen -= 2 * SILENT_S * has_left
    room.set_cheating("loud", NOW, CHOICE, is_forced=True)
    (second,) = (phone for phone in phones if phone.is_saboteur)
    assert (second is not first, room.phone_view(second, NOW).is_forced) == (has_left, True)


def test_the_projector_marks_an_ignored_change_and_only_its_phone_knows_whose_it_is() -> None:
    room, phones = class_of(3)
    room.models.append(model(changes={"token0": 9.0, "token1": 2.0, "token2": 1.0}, ignored={"token0"}))
    result = room.teacher_view((), NOW).rounds[-1]
    assert (result.changes, result.ignored) == ((1, 2, 9), (2,))
    assert [room.phone_view(phone, NOW).is_ignored for phone in phones] == [True, False, False]
