"""A site with a privacy budget holds out whole persons, and no row decides the side of another."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.data.tables.schema import NumberColumn
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.statistics.private import reading
from fedbus.sites.statistics.private.sides import check_held_out, drawn_alone
from tests.support.private_site import AGE, Asked, site_with
from tests.unit.sites.examples.test_site_data import own_folder

__all__ = ["own_folder"]

COLUMNS = (AGE, NumberColumn(name="weight", low=50, high=100), NumberColumn(name="visit", low=0, high=5))


def visits(header: str = "patient_id") -> pd.DataFrame:
    """Return 4 rows for each of 100 persons, whom their ages tell apart."""
    person = np.repeat(np.arange(100), 4)
    rows = {header: 500 + person, "age": 30 + person / 2, "weight": 70.5 + person % 7, "visit": np.arange(400) % 4}
    return pd.DataFrame(rows).assign(ill=person % 2)


def ages(rows: pd.DataFrame, columns=COLUMNS, **options) -> tuple[set[float], set[float]]:
    training, held_out, _ = Asked(site_with(rows, **options), columns).site.learner.rows
    return {*training.columns[0]}, {*held_out.columns[0]}


@pytest.mark.parametrize(
    ("rows", "options"),
    [
        (visits(), {}),
        (visits(), {"without": ("patient_id",)}),
        (visits("RID"), {}),
        (visits("id"), {}),
        (visits().drop(columns="patient_id").assign(visit=1), {}),
    ],
    ids=["patient_id", "left out", "RID", "id", "copies"],
)
def test_persons_and_copies_stay_on_one_side(rows: pd.DataFrame, options: dict) -> None:
    trained, held_out = ages(rows, **options)
    assert not trained & held_out
    assert 10 < len(held_out) < 30


def test_removed_and_sorted_rows_move_no_other() -> None:
    assert ages(visits()[::-4]) == ages(visits())


def test_rows_that_are_equal_by_chance_are_divided() -> None:
    rows = visits().drop(columns="patient_id").assign(age=lambda rows: 40 + rows.visit)
    assert ages(rows, (AGE,)) == ({40, 41, 42, 43},) * 2


def test_a_study_that_began_with_sides_by_row_keeps_them() -> None:
    setup = site_with(visits())
    first = Asked(setup)
    releases = first.site.learner._releases
    releases.of_training("a step", 0.1, reading._digest_of_files(setup), np.zeros(1))
    first.site.learner.close()
    held_out = Asked(setup).site.learner.rows.held_out
    assert held_out.columns[0].tolist() == visits().age[drawn_alone(400, releases.seed)].tolist()


def test_a_site_does_not_start_with_a_test_file_that_has_persons_of_its_training() -> None:
    setup = replace(site_with(visits()[:300]), held_out=Path("test.csv"))
    visits()[300:].to_csv("test.csv", index=False)
    check_held_out(setup)
    visits()[292:].assign(visit=5).to_csv("test.csv", index=False)
    with pytest.raises(SiteProblemError, match=r"8 rows of test\.csv"):
        check_held_out(setup)
