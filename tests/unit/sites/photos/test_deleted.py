"""The thumbnail of a deleted photo is erased. A photo that comes back keeps all else, and needs no encoder."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from fedbus.bus.process.tasks import background
from fedbus.labels.label_list import LabelList
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.photos import deleted
from fedbus.sites.photos.deleted import erase_deleted, keep_erasing
from fedbus.sites.photos.record import RECORD
from fedbus.sites.photos.review import SiteReview
from fedbus.sites.photos.review_page import list_file
from tests.conftest import wait_for
from tests.support.photo_sites import label_in_csv, write_photos
from tests.unit.sites.photos.test_collection import PHOTOS, Site, site, teacher

__all__ = ["site", "teacher"]
SETUP = SiteSetup(PHOTOS)


def files_with(jpeg: bytes) -> int:
    """Count the site's databases in which the end of a picture can be found, also in their free pages."""
    return sum(jpeg[-24:] in file.read_bytes() for file in (RECORD, LabelList(list_file(Path())).store_path))


def test_an_unmounted_folder_loses_only_its_thumbnails(site: Site) -> None:
    write_photos(PHOTOS, range(100))
    collector = site.collector()
    review = SiteReview(Path(), "first", print)
    first = collector.collect()
    review.labels(first)
    label_in_csv(Path(), [int(first.training.files[0][6:10])])
    labels = review.labels(first)
    jpeg = first.thumbnail(first.training.ids[0])

    PHOTOS.rename("away")
    PHOTOS.mkdir()
    erase_deleted(SETUP, Path())
    assert files_with(jpeg) == 2, "the run still has the photo"
    review.labels(collector.collect())
    erase_deleted(SETUP, Path())
    assert files_with(jpeg) == 0

    PHOTOS.rmdir()
    Path("away").rename(PHOTOS)
    site.work.clear()
    later = collector.collect()
    assert site.work == {"decoded": 100}
    assert (later.held_out.ids, review.labels(later)) == (first.held_out.ids, labels)
    assert (len(labels.training), files_with(jpeg)) == (1, 2)
    collector.close()


async def test_a_site_without_a_run_erases_too_unless_the_folder_is_missing(
    site: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(deleted, "POLL_S", 0.01)
    monkeypatch.setattr(deleted, "GRACE_S", 0.0)
    write_photos(PHOTOS, range(3))
    collector = site.collector()
    collection = collector.collect()
    SiteReview(Path(), "first", print).labels(collection)
    collector.close()
    jpegs = [*map(collection.thumbnail, collection.training.ids)]
    (PHOTOS / collection.training.files[0]).unlink()
    async with background(keep_erasing(SETUP, Path(), lambda: 0)):
        await wait_for(lambda: "erased the thumbnails of 1 removed photo" in caplog.text)
    shutil.rmtree(PHOTOS)
    with pytest.raises(SiteProblemError):
        erase_deleted(SETUP, Path())
    assert [*map(files_with, jpegs)] == [0, 2, 2]
    with LabelList(list_file(Path())).opened() as store:
        assert store.has_listed(collection.training.ids[0])
