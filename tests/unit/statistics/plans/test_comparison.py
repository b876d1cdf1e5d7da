"""The doubts that follow from the sites' summaries of a column, and which of them stop a plan."""

import numpy as np
import pandas as pd
import pytest

from fedbus.statistics.plans.comparison import SiteComparison
from fedbus.statistics.studies.plan import DeclaredColumn
from tests.unit.statistics.plans.conftest import Analyst

WEIGHTS = np.random.default_rng(0).normal(70, 9, 120).round(1)
ZEROS_AND_ONES = np.resize([0, 1], 120)
COLUMNS = {
    "alike": (WEIGHTS, WEIGHTS + 3),
    "grams": (WEIGHTS, 1000 * WEIGHTS),
    "unrecorded": (WEIGHTS, 0),
    "odd": (WEIGHTS, 130),
    "far_code": (np.resize([1, 2, 3, 4, 999], 120),) * 2,
    "invalid": (WEIGHTS, ["<5", *WEIGHTS[1:]]),
    "shifted": (ZEROS_AND_ONES, 1 + ZEROS_AND_ONES),
    "rare": (np.arange(120) < 3, 1 + (np.arange(120) < 3)),
    "translated": (np.resize(["left", "right"], 120), np.resize(["links", "rechts"], 120)),
    "hidden": (WEIGHTS, [70, 71, *[None] * 118]),
}
"""The cells of each column at oslo and at lyon."""
WORDS = {"type": "category", "categories": ("left", "right", "links", "rechts")}


@pytest.fixture(scope="module")
def summaries(tmp_path_factory):
    oslo, lyon = (pd.DataFrame({name: cells[site] for name, cells in COLUMNS.items()}) for site in (0, 1))
    return Analyst(tmp_path_factory.mktemp("sites"), oslo=oslo.astype({"rare": int}), lyon=lyon).summaries


def doubts_of(summaries, name, *, sites=("oslo", "lyon"), names=None, has_outlines=True, **declared):
    column = DeclaredColumn(name=name, **{"type": "number"} | declared)
    return SiteComparison(summaries, sites).doubts([column], {name: names}, has_outlines=has_outlines)


@pytest.mark.parametrize(
    ("name", "options", "expected"),
    [
        ("alike", {}, ""),
        ("alike", {"sites": ("oslo", "lyon", "bern")}, "no_summary"),
        ("alike", {"sites": ("bern",)}, ""),
        ("grams", {}, "units!"),
        ("grams", {"accept": ("differences",)}, ""),
        ("grams", {"missing": (999,)}, ""),
        ("grams", {"missing": (999,), "has_outlines": False}, "units_not_shown"),
        ("unrecorded", {}, "constant!"),
        ("odd", {}, "constant"),
        ("far_code", {}, "far_codes"),
        ("far_code", {"accept": ("codes",)}, ""),
        ("invalid", {}, "misfits"),
        ("invalid", {"bounds": True}, ""),
        ("invalid", {"misfits": "missing"}, ""),
        ("shifted", {}, "codes!"),
        ("rare", {}, "reversed!"),
        ("translated", WORDS, "spellings!"),
        ("translated", WORDS | {"names": ("left", "right") * 2}, ""),
        ("translated", WORDS | {"accept": ("differences",)}, ""),
        ("hidden", {}, "not_shown"),
        ("hidden", {"accept": ("differences",)}, ""),
    ],
)
def test_a_column_has_only_the_doubts_that_its_declaration_leaves_open(summaries, name, options, expected):
    assert {doubt.kind + "!" * doubt.stops for doubt in doubts_of(summaries, name, **options)} == {*expected.split()}


def test_the_advice_converts_the_odd_site_by_the_customary_factor_unless_sites_stay_unnamed(summaries):
    (named,), (unnamed,) = (doubts_of(summaries, "grams", has_outlines=has_outlines) for has_outlines in (True, False))
    assert named.in_plan.endswith(("""c("lyon"), grams / 1000, grams)' }""", """c("oslo"), grams * 1000, grams)' }"""))
    assert not unnamed.in_plan
