"""For a network, a site reads its cells as it does for a plan, and refuses only what would mislead the network."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.learner import SiteProblemError
from tests.unit.sites.examples.test_declared_schema import edit, merged, rows
from tests.unit.sites.examples.test_site_data import code_run, count_examples, own_folder, site

__all__ = ["own_folder"]


def set_in_x(**fields: object) -> None:
    edit(lambda schema: schema["columns"][-1].update(fields))


@pytest.mark.parametrize("cells", [["+", "-", "-", ""], ["AA", "Aa", "aa"]], ids=str)
def test_the_schema_lists_signs_and_genotypes_and_the_network_tells_them_apart(cells: list[str]) -> None:
    table = rows(300, x=cells)
    assert merged(table, table).columns["x"]["categories"] == sorted({*cells} - {""})
    training, _ = read_examples(site("lyon", table), code_run())
    assert len(np.unique(training.examples[:, 1:], axis=0)) == len({*cells})


@pytest.mark.parametrize(("cells", "listed"), [(["+", "-", ""], "+"), (["AA", "Aa", "aa"], "AA")], ids=str)
def test_a_schema_that_would_merge_them_is_refused(cells: list[str], listed: str) -> None:
    table = rows(300, x=cells)
    merged(table, table)
    set_in_x(categories=[listed])
    edit(lambda schema: schema.pop("scaling"))
    with pytest.raises(SiteProblemError) as refused:
        count_examples(site("lyon", table))
    assert refused.value.column == "x"


def test_two_digit_years_need_their_century() -> None:
    table = rows(300, x=[f"15/03/{year}" for year in range(40, 65)])
    merged(table, table)
    with pytest.raises(SiteProblemError) as refused:
        count_examples(site("lyon", table))
    assert '"last"' in refused.value.hint
    set_in_x(last="2020-01-01")
    training, _ = read_examples(site("lyon", table), code_run())
    assert np.abs(training.examples[:, -1]).max() < 3


@pytest.mark.parametrize("cells", [["1", "2", "3", "-", ""], ["red", "blue", "-"], ["Oslo", "OSLO", "Bern"]], ids=str)
def test_marks_and_spellings_that_cost_a_network_nothing_are_accepted(cells: list[str]) -> None:
    table = rows(300, x=cells)
    merged(table, table)
    assert count_examples(site("lyon", table)) == 300


@pytest.mark.parametrize("code", [999, -9])
def test_a_clear_code_needs_its_line_in_the_schema_and_spoils_no_scaling(code: int) -> None:
    table = rows(300, x=[code if row % 10 == 0 else 100 + row for row in range(60)])
    assert merged(table, table).columns["x"]["gap"] == pytest.approx(130)
    with pytest.raises(SiteProblemError) as refused:
        count_examples(site("lyon", table))
    assert f'"gap_codes": [{code}]' in refused.value.hint
    set_in_x(gap_codes=[code])
    training, _ = read_examples(site("lyon", table), code_run())
    assert training.examples[:, -1].std() == pytest.approx(1, abs=0.1)
