"""Each kind of evidence for other codes or units at a site, and what falls just short of it."""

import pytest

from fedbus.agents.core.schemas.fits import ColumnOutline, FitAnswer, Trend
from fedbus.statistics.studies.differences import differences_among, stopped_columns, stopping
from fedbus.statistics.studies.doubts import ColumnDoubt, doubts_in_words
from fedbus.statistics.studies.plan import DeclaredColumn, StudyPlan

TRENDS = {"+": True, "-": False}


def site(trends="", **outline):
    """Return an answer on the column 0. ``trends`` has a sign for each further column, or a dot."""
    clear = [Trend(outcome=0, column=1 + at, rises=TRENDS[sign]) for at, sign in enumerate(trends) if sign in TRENDS]
    outlines = [ColumnOutline(column=0, **outline)]
    return FitAnswer(min_count=10, outlines=outlines, trends=clear)


def doubt_among(answers):
    return "".join(doubt.kind + " (weak)" * doubt.is_weak for doubt in differences_among(["x", "y"], answers))


@pytest.mark.parametrize(
    ("field", "values", "doubt"),
    [
        ("codes", [(0, 1), (0, 1), ()], ""),
        ("codes", [(0, 1), (0, 2)], "codes"),
        ("codes", [(0, 1), (1, 2), (0, 1, 2)], ""),
        ("codes", [(0, 1), (1, 2, 3)], ""),
        ("codes", [(0, 1, 2), (1, 2, 3)], "codes"),
        ("codes", [(0, 1, 2), (0, 1, 3)], ""),
        ("size", [4, 6, None], ""),
        ("size", [7, 4, 7], "units"),
        ("size", [4, 5, 7], "units"),
        ("size", [4, 5, 6, 7], "units (weak)"),
        ("usual", [0, 0, None], ""),
        ("usual", [0, 0, 1], "reversed"),
        ("usual", [0, 0, 1, 1], ""),
        ("usual", [0, 1, 2], ""),
        ("spread", ["constant", "even"], "constant (weak)"),
        ("spread", ["constant", "even", "uneven"], ""),
        ("spread", ["even", "even"], ""),
    ],
)
def test_outlines_give_a_doubt_only_with_all_of_its_evidence(field, values, doubt):
    assert doubt_among([site(**{field: value}) for value in values]) == doubt


def test_a_site_with_even_shares_explains_two_usual_codes():
    assert not doubt_among([site(usual=0), site(usual=1), site(spread="even")])


@pytest.mark.parametrize(
    ("trends", "usual", "is_opposite"),
    [
        ("+ + +", None, False),
        ("+ -", None, True),
        ("+ + -", None, True),
        ("+ + . . -", None, True),
        ("+ + . . . -", None, False),
        ("++ ++ +-", None, False),
        ("+. +. --", None, True),
        ("+ + -", 0, False),
    ],
)
def test_a_site_must_contradict_half_of_the_others_and_agree_with_them_in_nothing(trends, usual, is_opposite):
    answers = [site(signs, spread="uneven", usual=usual) for signs in trends.split()]
    assert doubt_among(answers) == "opposite" * is_opposite


@pytest.mark.parametrize(("codes", "value"), [((1, 2), "3 - `ill now`"), ((), "1 - `ill now`")])
def test_the_advice_for_opposite_trends_swaps_the_two_codes(codes, value):
    (doubt,) = differences_among(["ill now"], [site(sign, spread="even", codes=codes) for sign in "+-"])
    assert value in doubt.refusal(in_plan=True)


def test_a_doubt_stops_a_fit_unless_it_is_weak_or_the_start_has_only_warned_of_just_this_one():
    warned, of_other_column, of_other_kind = (
        ColumnDoubt("units", "x"),
        ColumnDoubt("units", "y"),
        ColumnDoubt("codes", "x"),
    )
    harmless = ColumnDoubt("codes", "z", is_weak=True), ColumnDoubt("mostly_gaps", "z")
    doubts = [warned, of_other_column, of_other_kind, *harmless]
    assert [*stopping(doubts, [*doubts_in_words([warned])])] == [of_other_column, of_other_kind]


@pytest.mark.parametrize(("accept", "stopped"), [((), ["x"]), (("differences",), [])])
def test_other_codes_cost_a_column_unless_the_analyst_accepts_them(accept, stopped):
    plan = StudyPlan.model_construct(columns=[DeclaredColumn(name="x", type="number", accept=accept)])
    assert [*stopped_columns(plan, [site(codes=(0, 1)), site(codes=(1, 2))])] == stopped


@pytest.mark.parametrize(("usual", "doubt"), [((0, None, 0), ""), ((None, None, 0), "opposite")])
def test_a_usual_code_excuses_a_site_only_if_half_of_the_others_share_it(usual, doubt):
    assert (
        doubt_among([site(sign, spread="uneven", usual=code) for sign, code in zip("++-", usual, strict=True)]) == doubt
    )
