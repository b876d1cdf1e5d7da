"""A site holds back data that differ by a few rows from those on which it has answered."""

import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.sites.examples import data_watch
from fedbus.sites.examples.released_data import RELEASED, compare_rows
from fedbus.sites.examples.summaries import summary_of
from tests.unit.sites.examples.test_site_data import own_folder, patients, photos, site

__all__ = ["own_folder"]
ALL = patients(count=230)
ROWS = ALL[:200]


def objection(rows: pd.DataFrame, **choices: object) -> str:
    return compare_rows(site("bern", rows, **choices), Path()).objection()


@pytest.mark.parametrize(
    ("rows", "count"),
    [
        (ALL[:201], 1),
        pytest.param(ALL[:209], 9, marks=pytest.mark.quick),
        pytest.param(ALL[:210], None, marks=pytest.mark.quick),
        (ROWS[3:], 3),
        (ROWS[::-1][["ill", "ward", "chol", "age"]], None),
        (pd.concat([ROWS, ROWS[:1]]), 1),
        (ROWS.assign(age=ROWS.age + (ROWS.index < 9)), 9),
        (ROWS.assign(ill=ROWS.ill.mask(ROWS.index == ROWS.ill.idxmin())), 1),
        (ALL[1:201].assign(weight=70.5), 1),
        (ALL[:201].drop(columns="chol"), 1),
    ],
)
def test_one_to_nine_changed_rows_are_held_back(rows: pd.DataFrame, count: int | None) -> None:
    compare_rows(site("bern", ROWS.assign(id=range(200))), Path()).remember()
    found = objection(rows.assign(id=range(len(rows))))
    assert f"only {count} row" in found if count else not found


def test_every_answered_version_counts_and_options_or_notation_are_no_change() -> None:
    for rows in (ROWS, ALL):
        compare_rows(setup := site("bern", rows), Path()).remember()
    assert objection(ALL[1:201], without=("chol",), mapping=("age=years",))
    assert not objection(ROWS, mapping=(f"age:{ROWS.age[0]}=1",))
    ROWS[1:].to_csv("bern.csv", sep=";", decimal=",", index=False)
    assert "only 1 row" in compare_rows(setup, Path()).objection()
    assert not compare_rows(replace(setup, min_count=1), Path()).objection()
    assert b"north" not in b"".join(path.read_bytes() for path in Path(RELEASED).iterdir())
    Path(RELEASED, "key").unlink()
    with pytest.raises(WrongUsageError, match="damaged"):
        objection(ROWS)


def test_photos_and_separate_held_out_rows_count_too() -> None:
    oslo = photos("oslo", "red", "blue")
    compare_rows(oslo, Path()).remember()
    Path("oslo/red/Zebulon-1.png").rename("oslo/blue/moved.png")
    assert "only 1 row" in compare_rows(oslo, Path()).objection()
    compare_rows(site("bern", ROWS, held_out=site("test", ALL[200:]).data), Path()).remember()
    assert "only 2 rows" in objection(ROWS[50:], held_out=site("test", ALL[202:]).data)


async def test_a_site_waits_for_a_whole_file_and_goes_on_by_itself(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data_watch, "SETTLE_S", 0)
    watch = data_watch.DataWatch(site("bern", ROWS), Path(), summary_of)
    await watch.begin()
    watch.usable.remember()
    whole = ALL.to_csv(index=False)
    cut_off = whole[:2000].rstrip()
    for text, is_usable in (("", False), (cut_off, False), (whole, True), (ROWS[1:].to_csv(index=False), False)):
        Path("bern.csv").write_text(text)
        await watch.look()
        assert (watch.usable is not None) == is_usable
    shutil.rmtree(RELEASED)
    await watch.look()
    assert watch.usable
