"""Check which rows of a regression are small cells."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from fedbus.data.person_counts import Persons
from fedbus.statistics.studies.expressions import Call
from fedbus.statistics.studies.models.counts import RegressionCounts
from fedbus.statistics.studies.models.likelihoods import Likelihood
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.plan import PlanTerm, PlanVariable
from tests.support.analyses import frames_of
from tests.unit.statistics.studies.models.made_up import column, entry_of, patients

TABLE = patients()
ROW = TABLE.index


def small(tables, *terms, family="binomial", **options):
    regression = entry_of(family, *terms, **options).regression
    counts = RegressionCounts(regression)
    total = sum(counts.of(RegressionRows(regression, (), frame)) for frame in frames_of(tables))
    return dict(counts.small_cells(total, 10))


def of_age(function):
    expression = Call(function=function, operands=[column("age").expression])
    return PlanTerm(variables=[PlanVariable(text=f"{function}(age)", label="", expression=expression)])


@pytest.mark.parametrize("name", ["sex", "age", "ill"])
def test_a_value_needs_the_minimum_of_rows_or_of_patients(name):
    assert list(small([TABLE.assign(**{name: ROW < 9})], "sex", "age")) == [name]
    assert list(small([TABLE.assign(**{name: ROW >= 9})], "sex", "age")) == [name]
    assert not small([TABLE.assign(**{name: ROW < 10})], "sex", "age")
    assert "9 patients" in small([TABLE.assign(**{name: ROW < 27})], "sex", "age", cluster="id")[name]


def test_a_total_has_its_own_small_cells():
    assert not small([TABLE.assign(sex=ROW < 5)] * 2, "sex")
    assert list(small([TABLE.assign(age=0), TABLE[:3].assign(age=1)], "age")) == ["age"]


def test_no_rows_are_too_few_but_an_empty_level_is_not():
    assert small([TABLE[:0]], "arm", "age") == {"": "0 usable rows, and the rules need 20"}
    assert not small([TABLE[TABLE.arm > 0]], "arm")


@pytest.mark.parametrize(("first", "second"), [("arm", "sex"), ("arm", "age"), ("exposure", "age")])
def test_an_interaction_has_small_cells_also_at_its_reference(first, second):
    table = TABLE.assign(**{first: ROW < 300, second: ROW > 302})

    assert list(small([table], first, second, f"{first}:{second}")) == [f"{first}:{second}"]


def test_a_formula_must_not_let_a_few_rows_dominate():
    table = TABLE.assign(age=np.where(ROW == 0, 110, TABLE.age))

    assert list(small([table, TABLE], of_age("log"))) == []
    assert list(small([table], of_age("exp"))) == ["exp(age)"]
    assert list(small([table], family="poisson", offset=column("age"))) == ["age"]


def test_the_support_of_a_step_counts_patients():
    rows = RegressionRows(entry_of("binomial", cluster="id").regression, (), *frames_of([TABLE]))

    assert Likelihood(rows).at(np.ones((1, 600)), np.zeros(1)).support().effective_rows == pytest.approx(200)


@pytest.mark.parametrize(
    ("family", "terms", "needed"),
    [
        ("binomial", ["age"], 20),
        ("binomial", ["arm", "sex", "age", "arm:age"], 21),
        ("cox", ["arm", "age", "arm:age", "arm:sex", "sex"], 24),
    ],
)
def test_a_model_needs_twice_the_minimum_and_three_rows_for_each_coefficient(family, terms, needed):
    assert ["" in small([TABLE[:rows]], *terms, family=family) for rows in (needed - 1, needed)] == [True, False]


@pytest.mark.parametrize(
    ("family", "change", "options", "subjects"),
    [
        ("gaussian", {"weight": ROW < 9}, {}, ["weight"]),
        ("gaussian", {"ill": 0}, {}, []),
        ("poisson", {"visits": 50 * (ROW < 9)}, {}, ["visits"]),
        ("cox", {"ill": ROW < 9}, {}, ["ill"]),
        ("cox", {"ill": ROW >= 9}, {}, []),
        ("cox", {"days": 1 + (ROW < 9)}, {}, ["days"]),
        ("cox", {"sex": ROW < 9}, {"strata": [column("sex")]}, ["sex"]),
        ("binomial", {"ill": ROW >= 10}, {}, []),
        ("binomial", {"ill": 0}, {}, ["ill"]),
        ("binomial", {"exposure": ROW < 9}, {"offset": column("exposure")}, ["exposure"]),
    ],
)
def test_outcome_strata_and_offset_have_the_small_cells_of_their_family(family, change, options, subjects):
    assert list(small([TABLE.assign(**change)], "age", family=family, **options)) == subjects


FEW = pd.DataFrame(
    {
        "arm": [0, 0, 1, 1, 2, 2, 2, 0],
        "sex": [0, 1, 0, 1, 1, 1, np.nan, np.nan],
        "ill": [1, 0, 0, 1, 1, 0, 1, 1],
        "age": np.arange(8),
        "exposure": [0, 0, 0, 0, 1, 1, 1, 1],
        "adult": [0, 1, 1, 1, 1, 1, 1, 0],
        "id": [7, 7, 7, 7, 8, 8, 9, 9],
    }
)


def test_a_number_is_summed_within_each_level_each_cell_of_an_interaction_and_each_side_of_a_flag():
    regression = entry_of("binomial", "age", "exposure", "arm:sex").regression
    rows = RegressionRows(regression, [column("adult")], *frames_of([FEW]))
    cells = ["".join(map(str, np.flatnonzero(mask))) for mask in rows.cells_of(column("age")).values()]
    of_levels, of_interaction, of_flags = (
        ["1", "23", "45", "2", "1345"],
        ["", "1", "2", "3", "", "45"],
        ["123", "45", "125", "34"],
    )
    assert cells == ["12345", *of_levels, *of_interaction, *of_flags]
    assert [len(rows.cells_of(column(name))) for name in ("arm", "ill")] == [1, 1]
    assert rows.incomplete == 1


@pytest.mark.parametrize(("persons", "counts"), [(range(8), (3, 2)), ([0] * 6 + [1] * 2, (2, 1))])
def test_a_minimum_counts_the_persons_or_the_clusters_whichever_are_fewer(persons, counts):
    frame = replace(frames_of([FEW])[0], persons=Persons(np.array(persons), most_rows=6))
    rows = RegressionRows(entry_of("binomial", "age", cluster="id").regression, (), frame)
    assert (rows.persons_in(), rows.persons_in(np.arange(5))) == counts
