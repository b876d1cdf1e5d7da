import pytest

from fedbus.statistics.studies.expressions import Among, Call, SiteIndex
from fedbus.statistics.studies.limits import MAX_NESTING, MAX_NODES
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CalibrationEntry,
    CurvesEntry,
    DeclaredColumn,
    FlowEntry,
    ModelEntry,
    PlanTerm,
    Regression,
    SiteEffectsEntry,
    StudyPlan,
    ValidationEntry,
)
from fedbus.statistics.studies.plan_checks import PlanError, check_plan, checked_size
from tests.support.analyses import variable

X = variable("x")
WIDE = variable("x", *map(str, range(500)))
MEAN = Regression(text="", family="gaussian", outcome=X, cluster="id")
LINE = MEAN.model_copy(update={"terms": (PlanTerm(variables=(X,)),)})
BY_SITE = LINE.model_copy(update={"has_site_intercepts": True})
COLUMNS = DeclaredColumn(name="x", type="number"), DeclaredColumn(name="id", type="id")
PLAN = StudyPlan(sites=("a", "b"), is_masked=True, columns=COLUMNS, entries=(ModelEntry(name="m", regression=MEAN),))


def with_regression(**changes):
    return {"entries": (ModelEntry(name="m", regression=MEAN.model_copy(update=changes)),)}


def with_criterion(expression, wrapped=0):
    for _ in range(wrapped):
        expression = Call(function="!", operands=(expression,))
    return {"where": (X.model_copy(update={"expression": expression}),)}


FAULTS = {
    "nested more than": with_criterion(X.expression, MAX_NESTING),
    "despite secure aggregation": with_criterion(SiteIndex(), 2),
    "can only be a cluster": with_criterion(variable("id").expression, 2),
    "does not declare the column 'y'": with_regression(offset=variable("y")),
    "does not declare the column 'z'": with_regression(cluster="z"),
    "declares a column twice": {"columns": COLUMNS * 2},
    "contradictory": {"columns": (DeclaredColumn(name="x", type="number", categories=("a",)),)},
    "invalid name": {"entries": (FlowEntry(name="../flow"),)},
    "differ only in case": {"entries": (FlowEntry(name="a"), FlowEntry(name="A"))},
    "its formula lacks": {"entries": (SiteEffectsEntry(name="m", regression=MEAN, term=0),)},
    "linear predictor": {"entries": (ValidationEntry(name="m", regression=MEAN),)},
    "an event with two values": with_regression(family="cox"),
    "only Cox's model": with_regression(event=X),
    "does not fit the family": with_regression(family="binomial", outcome=WIDE),
    "not a factor": with_regression(terms=(PlanTerm(variables=(X,), with_reference=(3,)),)),
    "each of its sites once": {"sites": ("a", "a")},
    "declaration of 'x'": {"columns": (DeclaredColumn(name="x", type="number", low=2, high=1),)},
    "two equal levels": with_regression(family="binomial", outcome=variable("x", "a", "a")),
    "without levels": {"entries": (BaselineEntry(name="b", by=X, variables=(X,)),)},
    "too large": {"entries": (BaselineEntry(name="b", by=WIDE, variables=(X,)),)},
    "a number as its time": {"entries": (CurvesEntry(name="c", time=WIDE, event=X, every=1),)},
    "its time, and an event": {"entries": (CurvesEntry(name="c", time=X, event=WIDE, every=1),)},
    "family binomial": {"entries": (CalibrationEntry(name="c", regression=LINE),)},
    "as its only term": {"entries": (ValidationEntry(name="v", regression=BY_SITE),)},
    "event or strata": with_regression(strata=(WIDE,)),
    "the family gaussian": with_regression(outcome=WIDE),
    "as its offset": with_regression(offset=WIDE),
    "factors as its strata": with_regression(family="cox", event=X, terms=LINE.terms, strata=(X,)),
    "500 combinations": with_regression(family="cox", event=X, terms=LINE.terms, strata=(WIDE, WIDE)),
    "only one level": with_regression(terms=(PlanTerm(variables=(variable("x", "a"),)),)),
    "200 coefficients": with_regression(terms=(PlanTerm(variables=(WIDE,) * 4),)),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_inconsistent_tree_is_refused(fault):
    check_plan(PLAN)
    with pytest.raises(PlanError, match=fault):
        check_plan(PLAN.model_copy(update=FAULTS[fault]))


def test_listed_values_count_towards_the_size():
    expressions = [Among(of=X.expression, values=tuple(range(998)))] * (MAX_NODES // 1000)
    assert checked_size(expressions) == MAX_NODES
    with pytest.raises(PlanError, match="parts"):
        checked_size([*expressions, X.expression])
