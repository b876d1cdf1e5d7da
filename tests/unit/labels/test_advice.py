"""The page and the CSV file get a new order and new guesses after each label."""

from __future__ import annotations

import csv
import sqlite3
from contextlib import closing
from pathlib import Path

import httpx2
import pytest

from fedbus.labels.corrections import corrections_for
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import ListedRun
from fedbus.labels.messages import Advice, NewCorrection, NewCorrections, Review, Saved
from fedbus.labels.photos import photo_id, thumbnail_of
from fedbus.labels.server import application
from tests.support.label_lists import CLASSES, NAME, dataset_of, grouped_photos, listed

PHOTOS = grouped_photos(30)
IDS = [photo_id(photo.pixels) for photo in PHOTOS]
TRUE = [number % len(CLASSES) for number in range(len(PHOTOS))]
EARLIER_TABLES = """
CREATE TABLE facts (name TEXT PRIMARY KEY, value TEXT NOT NULL);
CREATE TABLE photos (id TEXT PRIMARY KEY, file TEXT NOT NULL);
CREATE TABLE thumbnails (photo TEXT PRIMARY KEY, jpeg BLOB NOT NULL);
CREATE TABLE entries (
    file TEXT NOT NULL, photo TEXT NOT NULL, label TEXT, given_by TEXT NOT NULL,
    guess TEXT, probability REAL, doubt REAL, runners_up TEXT NOT NULL
);
CREATE TABLE corrections (
    number INTEGER PRIMARY KEY, photo TEXT NOT NULL, label TEXT, made_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
);
CREATE TABLE edits (row_id TEXT PRIMARY KEY, label TEXT);
"""
"""The tables of commit b24d00ce7."""


class Page:
    """Sends the requests of the review page."""

    def __init__(self, labels: LabelList) -> None:
        self.labels = labels

    async def _request(self, method: str, body: str = "") -> bytes:
        transport = httpx2.ASGITransport(application(self.labels, "secret"))
        headers = {"authorization": "Bearer secret", "content-type": "application/json"}
        async with httpx2.AsyncClient(transport=transport, headers=headers) as client:
            response = await client.request(method, "http://127.0.0.1:1/labels", content=body)
        return response.raise_for_status().content

    async def load(self) -> Review:
        return Review.model_validate_json(await self._request("GET"))

    async def save(self, photo: int, label: str | None, *, replaces: int | None = None, at: int | None = None) -> Saved:
        correction = NewCorrection(photo=IDS[photo], label=label, replaces=replaces)
        new = NewCorrections(corrections=(correction,), looking_at=None if at is None else IDS[at])
        return Saved.model_validate_json(await self._request("POST", new.model_dump_json()))

    async def label_truly(self, count: int) -> Advice:
        advice = (await self.load()).advice
        for _ in range(count):
            photo, following = advice.order[:2]
            advice = (await self.save(photo, CLASSES[TRUE[photo]], at=following)).advice
            assert advice.order[0] == following
        return advice

    def rows(self) -> list[dict[str, str]]:
        return list(csv.DictReader(self.labels.path.read_text().splitlines()))


async def test_the_first_rows_of_the_file_are_the_first_photos_of_the_page_and_cover_all_classes() -> None:
    page = Page(await listed(PHOTOS))
    files = [row["file"] for row in page.rows()]
    advice = (await page.load()).advice
    assert files == [PHOTOS[index].file for index in advice.order]
    assert {TRUE[index] for index in advice.order[:3]} == set(advice.unconfirmed) == {0, 1, 2}
    later = await page.label_truly(2)
    assert later.order != advice.order
    assert [row["file"] for row in page.rows()] == [PHOTOS[index].file for index in later.order]
    assert [row["given_by"] for row in page.rows()[-2:]] == ["person"] * 2
    assert later.unconfirmed == (TRUE[later.order[0]],)


async def test_labels_carry_over_until_the_last_ones_change_nothing(tmp_path: Path) -> None:
    page = Page(await listed(PHOTOS))
    advice = await page.label_truly(5)
    unlabelled = advice.order[:-5]
    assert [advice.guesses[index] for index in unlabelled] == [TRUE[index] for index in unlabelled]
    assert (advice.last_labels, advice.changed) == (5, sum(TRUE[index] != 0 for index in unlabelled))
    given = {(row["label"], row["given_by"]) for row in page.rows()[:-5]}
    assert given == {("apple", "labeller"), ("pear", "similar"), ("leek", "similar")}
    assert (await page.label_truly(5)).changed == 0

    # Guesses are no labels of the person, even in a file without the columns that show edits.
    page.labels.path.write_text("file,label\n" + "".join(f"{row['file']},{row['label']}\n" for row in page.rows()))
    assert len(corrections_for(dataset_of(tmp_path, PHOTOS), print)) == 10


async def test_a_run_without_weights_carries_no_label_over() -> None:
    advice = await Page(await listed(PHOTOS, carries_over=False)).label_truly(3)
    assert (set(advice.guesses), advice.changed, advice.unconfirmed) == ({0}, None, ())


@pytest.mark.parametrize("carries_over", [True, False])
async def test_a_rejected_guess_is_no_label_after_a_run_with_a_label_that_is_taken_back(carries_over: bool) -> None:
    rejected = PHOTOS[0]._replace(label=None, answer=PHOTOS[0].answer.model_copy(update={"is_rejected": True}))
    page = Page(await listed([rejected, *PHOTOS[1:]], carries_over=carries_over))
    await page.save(0, "pear")
    await listed([rejected._replace(label=1, is_by_person=True), *PHOTOS[1:]], run=2, carries_over=carries_over)
    assert (await page.save(0, None)).advice.guesses[0] is None
    photo = (await page.load()).photos[0]
    assert (photo.label, photo.guess) == (None, "apple")
    assert [row["label"] for row in page.rows() if row["file"] == rejected.file] == [""]


async def test_undoing_a_label_keeps_a_later_one_even_of_the_same_class() -> None:
    page = Page(await listed(PHOTOS))
    (earlier,) = (await page.save(0, "pear")).numbers
    (later,) = (await page.save(0, "pear")).numbers
    assert (await page.save(0, None, replaces=earlier)).numbers == (None,)
    assert (await page.load()).photos[0].correction == "pear"
    await page.save(0, None, replaces=later)
    assert (await page.load()).photos[0].correction is None


async def test_a_list_without_the_labellers_answers_opens_whole(tmp_path: Path) -> None:
    entries = [
        ("apple", "labeller", "apple", 0.9, 0.1, '["leek", "pear"]'),
        (None, "labeller", "pear", 0.3, 0.8, '["apple"]'),
        ("leek", "folder", "pear", 0.6, 0.5, "[]"),
        ("pear", "labeller", "pear", None, None, "[]"),
        (None, "labeller", None, None, None, "[]"),
    ]
    labels = LabelList.of_folder(NAME)
    labels.path.parent.mkdir()
    with closing(sqlite3.connect(labels.store_path)) as database, database:
        database.executescript(EARLIER_TABLES)
        run = ListedRun(name="earlier", classes=CLASSES).model_dump_json(exclude={"carries_over"})
        database.execute("INSERT INTO facts VALUES ('run', ?)", (run,))
        database.execute("INSERT INTO corrections (photo, label) VALUES (?, 'leek')", (IDS[3],))
        for photo, id_, entry in zip(PHOTOS, IDS, entries, strict=False):
            database.execute("INSERT INTO entries VALUES (?, ?, ?, ?, ?, ?, ?, ?)", (photo.file, id_, *entry))
            database.execute("INSERT INTO photos VALUES (?, ?)", (id_, photo.file))
            database.execute("INSERT INTO thumbnails VALUES (?, ?)", (id_, thumbnail_of(photo.pixels)))
    page = Page(labels)
    review = await page.load()
    assert [(photo.label, photo.guess, photo.probability) for photo in review.photos] == [
        (label, guess, probability) for label, _, guess, probability, *_ in entries
    ]
    assert [photo.runners_up for photo in review.photos[:2]] == [("leek", "pear"), ("apple",)]
    assert (review.advice.guesses, review.advice.order[-2:]) == ((0, None, 2, 1, None), (2, 3))
    await page.save(1, "apple")
    assert corrections_for(dataset_of(tmp_path, PHOTOS), print) == {1: "apple", 3: "leek"}
    await listed(PHOTOS)
    assert (await page.load()).advice.changed is not None
