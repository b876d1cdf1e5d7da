"""A site joins with any folder of photos, and sends a summary only if a run with a schema could use them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.cli.main import app
from fedbus.sites.examples.data_files import check_mapping
from fedbus.sites.examples.data_watch import DataWatch
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import first_summary
from tests.support.photo_sites import CLASSES, class_of, write_photos
from tests.unit.sites.examples.test_site_data import agree, code_run, own_folder  # noqa: F401
from tests.unit.sites.photos.test_collection import TOOL_HEADER, write_table

PHOTOS = Path("photos")


def classes_in_summary(setup: SiteSetup) -> set[str]:
    return set(json.loads(first_summary(setup))["columns"][0]["frequent"])


@pytest.mark.parametrize("folder", ["", "unlabelled", "Unsorted photos", "to_sort/2024"])
def test_loose_photos_need_no_summary_and_are_no_class(folder: str) -> None:
    setup = SiteSetup(PHOTOS)
    write_photos(PHOTOS / folder, range(100, 130))
    write_photos(PHOTOS, range(6), in_class_folders=True)
    assert first_summary(setup) is None
    write_photos(PHOTOS, range(6, 75), in_class_folders=True)
    assert classes_in_summary(setup) == set(CLASSES)
    agree(setup, label=None)
    assert sum(len(part.labels) for part in read_examples(setup, code_run())) == 75


def test_a_few_sorted_photos_give_no_summary() -> None:
    assert first_summary(SiteSetup(write_photos(PHOTOS, range(9), in_class_folders=True))) is None


def test_a_run_that_needs_labels_says_what_to_ask_for() -> None:
    agree(SiteSetup(write_photos(Path("sorted"), range(75), in_class_folders=True)), label=None)
    with pytest.raises(SiteProblemError, match="photos has 30 photos, and no labels") as raised:
        read_examples(SiteSetup(write_photos(PHOTOS, range(30))), code_run())
    assert (raised.value.problem, "--classes" in raised.value.hint) == ("no_labels", True)


def test_unclear_folders_do_not_keep_a_site_from_joining_but_a_misspelt_option_does() -> None:
    for number in range(8):
        write_photos(
            PHOTOS.joinpath(*(("ab", "cd")[number >> level & 1] + "xyz"[level] for level in range(3))), [number]
        )
    assert first_summary(SiteSetup(PHOTOS)) is None
    with pytest.raises(SiteProblemError, match="no folder maks"):
        first_summary(SiteSetup(PHOTOS, without=("maks",)))


def test_a_table_without_use_neither_stops_a_site_nor_takes_its_only_class() -> None:
    write_photos(PHOTOS / "red", range(0, 75, 3))
    (PHOTOS / "list.csv").write_text("file,size\nphoto-0000.png,1.5\nphoto-0003.png,2.5\n")
    assert classes_in_summary(SiteSetup(PHOTOS)) == {"red"}
    write_table(PHOTOS / "list.csv", [("gone.png", "red"), ("lost.png", "blue")])
    assert first_summary(SiteSetup(PHOTOS)) is None


async def test_the_site_watches_loose_photos_and_holds_no_change_back() -> None:
    watch = DataWatch(SiteSetup(write_photos(PHOTOS, range(12))), Path(), first_summary)
    await watch.look()
    assert (watch.usable.summary, watch.usable.is_read_by_code) == (None, False)
    write_photos(PHOTOS, [12])
    await watch.look()
    assert watch.usable is None


@pytest.mark.parametrize("data", ["photos", "photos/export.csv"])
@pytest.mark.parametrize(
    ("column", "rules"),
    [("choice", ("label:red=rot",)), ("choice", ("choice=label", "choice:red=rot")), ("x", ("x=label", "x:red=rot"))],
)
def test_a_run_with_a_schema_reads_a_labelling_tools_table(data: str, column: str, rules: tuple[str, ...]) -> None:
    write_photos(PHOTOS, range(75))
    rows = [(f"/data/upload/1/0123abcd-photo-{number:04}.png", class_of(number)) for number in range(75)]
    write_table(PHOTOS / "export.csv", rows, TOOL_HEADER.replace("choice", column))
    setup = SiteSetup(Path(data), mapping=rules)
    check_mapping(setup)
    assert classes_in_summary(setup) == {"rot", "lime", "blue"}


def test_show_says_what_was_found() -> None:
    write_photos(PHOTOS, range(20))
    write_photos(PHOTOS / "red", [21, 24])
    (PHOTOS / "empty.jpg").touch()
    result = CliRunner().invoke(app, ["site", "join", "--data", "photos", "--show"])
    assert result.stdout.splitlines() == [
        "found 22 photos",
        "folders, which give labels if a run has a class of their name: red (2)",
        "skipped 1 file: empty.jpg (empty file)",
    ]
    assert list(Path().iterdir()) == [PHOTOS]
