"""A site lists its photos for its operator, gets the labels back, and serves the page."""

from __future__ import annotations

import csv
import logging
import os
import stat
import sys
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import httpx2
import pytest

from fedbus.agents.core.labels.teaching import NO_CLASS
from fedbus.agents.runtime.web import listening
from fedbus.bus.process.tasks import background
from fedbus.cli.datasets.review import review_list
from fedbus.labels import server
from fedbus.labels.label_list import LabelList
from fedbus.labels.messages import Review
from fedbus.sites.photos import review_page
from fedbus.sites.photos.own_labels import OwnLabels
from fedbus.sites.photos.review import SiteReview
from fedbus.sites.photos.review_page import list_file, serve_review
from fedbus.sites.records.study_book import Request, StudyBook
from tests.stored.databases import execute
from tests.support.site_lists import TESTS, TRAINING, collection_of, logged, site_page


class Site:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.file = list_file(folder)
        self.notes: list[str] = []
        self.photos = collection_of(folder / "photos")
        self.review = self.review_for("first")

    def review_for(self, run: str) -> SiteReview:
        StudyBook(self.folder).enter(Request(name=run, by="", digest=run, lines=[]))
        return SiteReview(self.folder, run, self.notes.append)

    def labels(self) -> OwnLabels:
        return self.review.labels(self.photos)

    def rows(self) -> list[dict[str, str]]:
        return list(csv.DictReader(self.file.read_text().splitlines()))

    def edit(self, labels: dict[int, str]) -> None:
        """Type classes into the rows of the photos with these numbers."""
        by_file = {f"train/{number:02}.jpg": label for number, label in labels.items()}
        rows = [row | {"label": by_file.get(row["file"], row["label"])} for row in self.rows()]
        with self.file.open("w", newline="") as file:
            csv.writer(file).writerows([list(rows[0]), *(list(row.values()) for row in rows)])

    def listed_run(self) -> str:
        with LabelList(self.file).opened() as store:
            return store.run().name


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    page = tmp_path / "page"
    page.mkdir()
    (page / server.REVIEW_PAGE).touch()
    monkeypatch.setattr(server, "PAGE", page)
    monkeypatch.setattr(review_page, "POLL_S", 0.02)
    monkeypatch.setattr(review_page, "RETRY_S", 0.02)
    site = Site(tmp_path / "site")
    assert site.labels() == ({}, {})
    return site


async def review_at(address: str, *, token_of: str = "") -> httpx2.Response:
    headers = {"Authorization": f"Bearer {(token_of or address).partition('token=')[2]}"}
    async with httpx2.AsyncClient(trust_env=False) as client:
        return await client.get(f"http://{urlsplit(address).netloc}/labels", headers=headers)


def test_test_photos_are_the_last_rows_and_their_labels_teach_nothing(site: Site) -> None:
    before = site.rows()
    tests = before[TRAINING:]
    assert [(row["label"], row["probability"], row["given_by"]) for row in tests] == [("", "", "test")] * TESTS
    assert [row["id"] for row in tests] == sorted(row["id"] for row in tests)
    site.edit({TRAINING + 1: "pear", TRAINING + 2: "leek"})
    assert site.labels() == ({}, {1: 1, 2: 2})
    assert site.rows()[:TRAINING] == before[:TRAINING]
    assert site.notes == []


def test_the_csv_file_restores_the_labels_of_a_lost_store(site: Site) -> None:
    site.edit({1: "pear", TRAINING: "apple"})
    site.labels()
    site.file.with_suffix(".sqlite").unlink()
    assert site.labels() == ({1: 1}, {0: 0})
    assert len(site.rows()) == TRAINING + TESTS


def test_unchanged_photos_are_not_listed_again(site: Site) -> None:
    store = site.file.with_suffix(".sqlite")
    # Listing them again would restore these.
    execute(store, "DELETE FROM answers")
    written = site.file.stat().st_mtime_ns
    site.labels()
    # A restarted site has new objects.
    site.review_for("first").labels(replace(site.photos, thumbnail=pytest.fail))
    with LabelList(site.file).opened() as opened:
        assert opened.answers() == {}
    assert site.file.stat().st_mtime_ns == written


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such modes")
def test_the_list_is_private(site: Site) -> None:
    assert stat.S_IMODE(site.file.parent.stat().st_mode) == 0o700


def test_a_mistake_in_the_csv_file_is_noted_once_and_keeps_earlier_labels(site: Site) -> None:
    site.edit({1: "pear"})
    site.labels()
    site.edit({2: "leak"})
    assert site.labels() == site.labels() == ({1: 1}, {})
    (note,) = site.notes
    assert "did you mean 'leek'?" in note
    site.edit({2: "leek"})
    assert site.labels() == ({1: 1, 2: 2}, {})


def test_labels_outlast_a_renamed_class_and_the_csv_file_moves_them(site: Site) -> None:
    site.edit({1: "pear", 4: "pear", 2: "leek", TRAINING + 1: "pear"})
    site.review = site.review_for("second")
    site.photos = collection_of(site.folder, ("fig", "Leek", "quince", "apple"))
    assert site.labels() == ({2: 1}, {1: NO_CLASS})
    (note,) = site.notes
    assert "3 of your labels for classes that this run lacks: pear" in note
    site.file.write_text(site.file.read_text().replace("pear", "quince"))
    assert site.labels() == ({1: 2, 2: 1, 4: 2}, {1: 2})


def test_a_photo_that_moves_into_a_class_folder_loses_its_label(site: Site) -> None:
    site.edit({0: "pear"})
    site.labels()
    files = ("leek/00.jpg", *site.photos.training.files[1:])
    site.photos = replace(site.photos, training=replace(site.photos.training, files=files, labels={0: 2}))
    assert site.labels() == ({}, {})
    assert [row["given_by"] for row in site.rows() if row["file"] == "leek/00.jpg"] == ["folder"]


def test_the_list_shows_the_newest_open_run(site: Site) -> None:
    site.review_for("second").labels(collection_of(site.folder, ("apple", "leek", "pear")))
    site.edit({2: "leek"})
    assert site.labels() == ({2: 2}, {})
    assert site.listed_run() == "second"
    StudyBook(site.folder).note_progress("second", "cancelled", is_over=True)
    site.labels()
    assert site.listed_run() == "first"


async def test_a_restart_keeps_the_port_but_not_the_token(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    async with site_page(site.folder, caplog) as first:
        review = Review.model_validate_json((await review_at(first)).content)
        assert str(site.file) in caplog.text
    assert (review.is_at_site, len(review.photos), len(review.tests)) == (True, TRAINING, TESTS)
    assert {(photo.label, photo.guess, photo.probability, photo.runners_up) for photo in review.tests} == {
        (None, None, None, ())
    }
    async with site_page(site.folder, caplog) as second:
        assert urlsplit(second).port == urlsplit(first).port
        assert (await review_at(second, token_of=first)).status_code == 401
    with listening(server.HOST, urlsplit(first).port or 0, hint=""):
        async with site_page(site.folder, caplog) as third:
            assert (await review_at(third)).status_code == 200


async def test_the_site_waits_for_a_command_that_serves_the_page(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "fedbus")
    async with AsyncExitStack() as command:
        await command.enter_async_context(server.review_page(LabelList(site.file)))
        async with background(serve_review(site.folder)):
            await logged(caplog, "another command serves")
            await command.aclose()
            assert (await review_at(await logged(caplog, r"http://\S+"))).status_code == 200
            site.review_for("second").labels(site.photos)
            await logged(caplog, r"second.* http://")


async def test_the_journal_gets_no_token_but_the_command_prints_it(
    site: Site, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    status = os.fstat(sys.stderr.fileno())
    monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
    caplog.set_level(logging.INFO, "fedbus")
    async with background(serve_review(site.folder)):
        await logged(caplog, "fedbus data labels review")
        assert "token=" not in caplog.text
        review_list(site.file)
        assert (await review_at(capfd.readouterr().out.split()[4])).status_code == 200


async def test_the_log_asks_for_no_more_labels_than_photos(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    training = site.photos.training
    seven = replace(training, ids=training.ids[:7], files=training.files[:7], answers=training.answers[:7])
    site.review.labels(replace(site.photos, training=seven))
    async with site_page(site.folder, caplog):
        assert "first: label up to 7 photos" in caplog.text


async def test_the_log_promises_no_round_of_a_run_that_is_over(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "fedbus")
    async with background(serve_review(site.folder, ended={"first"})):
        await logged(caplog, "first: is over; .* http://")
        assert "next round" not in caplog.text
        site.review_for("second").labels(site.photos)
        await logged(caplog, "second: .* which the next round uses")
