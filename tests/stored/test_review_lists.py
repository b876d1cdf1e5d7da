"""The labels that a person gave in an unnumbered list reach the next run."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from fedbus.bus.formats import LaterFormatError
from fedbus.labels.corrections import corrections_for
from fedbus.labels.label_list import LabelList
from fedbus.labels.photos import photo_id
from tests.stored.databases import execute, states_during
from tests.stored.unpacking import contents, unpack_sample
from tests.support.label_lists import CLASSES, NAME, dataset_of, random_photos, random_pixels
from tests.unit.preparing.labels.test_photo_sides import Run

LABELS = {0: "pear", 1: "pear", 3: "leek", 4: "apple"}
"""The labels that b24d00ce7 gives its next run. The last one is only in the CSV file."""


@pytest.fixture
def labels(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LabelList:
    monkeypatch.setenv("FEDBUS_REVIEW_FOLDER", str(unpack_sample("review-list", "b24d00ce7", tmp_path) / "labels"))
    return LabelList.of_folder(NAME)


def stored_in(labels: LabelList) -> tuple[object, ...]:
    with labels.opened() as store:
        return store.entries(), store.answers(), store.corrections()


def test_the_next_run_gets_the_persons_labels(labels: LabelList, tmp_path: Path) -> None:
    assert corrections_for(dataset_of(tmp_path / "users", random_photos(12)), print) == LABELS
    with labels.opened() as store:
        entries = store.entries()
    assert [entry.guess for entry in entries] == [*CLASSES] * 4
    assert [entry.probability for entry in entries] == [1 - number / 12 for number in range(12)]


@pytest.mark.usefixtures("labels")
def test_a_run_from_the_photos_holds_out_none_that_a_person_has_labelled(tmp_path: Path) -> None:
    expected = {photo_id(random_pixels(number)): label for number, label in LABELS.items()}
    assert Run(tmp_path / NAME / "train", tmp_path / "out").labels == expected


def test_a_kill_at_any_step_loses_nothing(labels: LabelList) -> None:
    states = states_during(lambda: stored_in(labels), labels.path.parent)
    assert len(states) > 10
    assert [stored_in(LabelList(state / labels.path.name)) for state in states] == [stored_in(labels)] * len(states)


def test_several_may_open_it_at_once(labels: LabelList) -> None:
    with ThreadPoolExecutor(6) as pool:
        assert [*pool.map(stored_in, [labels] * 6)] == [stored_in(labels)] * 6


def test_a_later_format_is_refused_untouched(labels: LabelList, tmp_path: Path) -> None:
    execute(labels.store_path, "PRAGMA user_version = 3")
    before = contents(labels.path.parent)
    with pytest.raises(LaterFormatError, match="has format 3"):
        corrections_for(dataset_of(tmp_path / "users", random_photos(12)), print)
    with pytest.raises(LaterFormatError):
        Run(tmp_path / NAME / "train", tmp_path / "out")
    assert contents(labels.path.parent) == before
