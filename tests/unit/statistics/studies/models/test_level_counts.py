"""A model's counts of levels hide what is small, and what any other table of the same rows hides."""

import pytest

from fedbus.statistics.studies.models.level_counts import with_level_counts
from fedbus.statistics.studies.plan import BaselineEntry, PlanTerm
from fedbus.statistics.studies.results import RefusedResult
from fedbus.statistics.studies.results.descriptions import BaselineCell, BaselineLine, BaselineResult
from fedbus.statistics.studies.results.models import ModelResult
from tests.support.analyses import variable
from tests.unit.statistics.studies.models.made_up import column, entry_of

LOGISTIC = entry_of("binomial", "arm")
LARGE = [50, 60, 70, 20, 25, 30]
"""The rows of each arm, and then their events."""
ALL_SHOWN = "50/20 60/25 70/30"
ILL = variable("ill", "no", "yes")


def model(sums, entry=LOGISTIC, rows=180):
    events = None if entry.regression.family == "gaussian" else 75
    return entry, ModelResult.model_construct(rows=rows, events=events), sums


def baseline(*lines, by=None, where=()):
    """Each line is its kind, its variable, its level, and its cells: shown (.), hidden (x), without a mean (m) or 0."""
    cells = {"x": BaselineCell(rows=None), ".": BaselineCell(rows=30, mean=1), "0": BaselineCell(rows=0)}
    cells["m"] = BaselineCell(rows=30)
    lines = [
        BaselineLine(kind=kind, variable=name, level=level, cells=[cells[mark] for mark in marks])
        for kind, name, level, marks in lines
    ]
    entry = BaselineEntry(name="baseline", by=by, variables=[column("arm"), ILL], where=where)
    return entry, BaselineResult(groups=(), lines=lines), None


def shown(*analyses):
    """Return the rows and events of the first model, with "<" for a small count and "?" for another hidden one."""
    entries, results, sums = zip(*analyses, strict=True)
    first, *_ = with_level_counts(entries, results, dict(enumerate(sums)), 10)
    texts = []
    for level in first.levels:
        counts = filter(None, [level.rows, level.events])
        texts.append("/".join("?<"[count.is_small] if count.value is None else str(count.value) for count in counts))
    return " ".join(texts)


@pytest.mark.parametrize(
    ("family", "sums", "expected"),
    [
        ("binomial", [50, 0, 70, 10, 0, 60], "50/10 70/60"),
        ("binomial", [50, 60, 70, 5, 25, 30], "50/< 60/? 70/30"),
        ("binomial", [50, 60, 70, 45, 25, 30], "50/? 60/? 70/30"),
        ("binomial", [50, 60, 70, 45, 60, 30], "50/? 60/60 70/?"),
        ("gaussian", [5, 70, 60, 0, 0, 0], "< 70 ?"),
        ("poisson", [5, 60, 70, 40, 90, 80], "</? ?/? 70/80"),
        ("poisson", [50, 60, 70, 5, 90, 80], "50/< 60/90 70/?"),
        ("binomial", [50, 60, 70, 20, -1, 30], ""),
        ("binomial", None, ""),
    ],
)
def test_a_model_hides_its_small_counts_and_one_more_that_would_give_them_away(family, sums, expected):
    assert shown(model(sums, entry_of(family, "arm"))) == expected


def test_each_factor_has_its_own_counts():
    assert shown(model([*LARGE, 80, 100, 35, 40], entry_of("binomial", "arm", "sex"))) == f"{ALL_SHOWN} 80/35 100/40"


HIDDEN_ARMS = ("level", "arm", "a", "x"), ("level", "arm", "b", "x")
RELEVELED = variable("arm", "c", "b", "a").model_copy(update={"text": "relevel(arm)"})
FEW_EVENTS = [50, 60, 70, 5, 25, 30]


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (baseline(*HIDDEN_ARMS), "?/20 ?/25 70/30"),
        (baseline(*HIDDEN_ARMS, where=[variable("adult")]), ALL_SHOWN),
        # One level alone follows from the model's total.
        (baseline(HIDDEN_ARMS[0]), ALL_SHOWN),
        (baseline(("level", "arm", "a", "xx."), ("level", "arm", "c", "xx."), by=ILL), "50/? 60/25 70/?"),
        (baseline(("level", "ill", "yes", ".xx."), by=column("arm")), "50/20 60/? 70/?"),
        (baseline(("number", "ill", "", "xx0."), by=column("arm")), "50/? 60/? 70/30"),
        (baseline(("rows", "", "", "xx.."), by=column("arm")), "?/20 ?/25 70/30"),
        (baseline(("missing", "ill", "", "xx.."), by=column("arm")), ALL_SHOWN),
        (baseline(("level", "arm", "a", "..."), ("level", "arm", "c", "..."), by=ILL), ALL_SHOWN),
        (baseline(("number", "ill", "", "mm.."), by=column("arm")), "50/? 60/? 70/30"),
        ((baseline()[0], RefusedResult(reasons=()), None), ALL_SHOWN),
        ((LOGISTIC, RefusedResult(reasons=()), FEW_EVENTS), ALL_SHOWN),
        (model(FEW_EVENTS, entry_of("cox", "arm")), "50/? 60/? 70/30"),
        (model([70, 60, 50, 30, 25, 5], entry_of("binomial", PlanTerm(variables=[RELEVELED]))), "50/? 60/? 70/30"),
        (model(FEW_EVENTS), "50/? 60/? 70/30"),
        (model(FEW_EVENTS, rows=179), ALL_SHOWN),
        (model(FEW_EVENTS, entry_of("poisson", "arm")), ALL_SHOWN),
    ],
)
def test_a_model_hides_what_another_table_hides_of_the_same_rows_and_outcome(other, expected):
    assert shown(model(LARGE), other) == expected
