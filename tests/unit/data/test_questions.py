"""Each question about a column's reading is asked for its cells, and not for their nearest harmless neighbours."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest

from fedbus.data.questions.asking import answers_in_schema, open_questions
from fedbus.data.questions.column import Answers, AskedColumn
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, DateColumn, NumberColumn, YesNoColumn
from fedbus.data.tables.single_cells import Declared, read_column
from fedbus.data.tables.table import Table

NUMBER = NumberColumn(name="x", low=0, high=1)
DATE = DateColumn(name="x", first="2000-01-01")
DATE_UNTIL = DateColumn(name="x", first="2000-01-01", last="2030-12-31")
YES_NO = YesNoColumn(name="x")
UNSETTLED = Answers()
DAYS_TO_1920 = -(50 * 365 + 13)


def _asked(
    declared: Declared, cells: Sequence[str], answers: Answers = UNSETTLED, *, fewest: int = 1, **others: Sequence[str]
) -> dict[str, list[str]]:
    table = Table("rows.csv", {name: np.array(column, object) for name, column in {"x": cells, **others}.items()})
    read = read_column(declared, table, Notation())
    column = AskedColumn(declared, table, Notation(), read, read.values, answers, fewest)
    return {question: [*evidence] for question, evidence in open_questions(column)}


def _categories(*names: str) -> CategoryColumn:
    return CategoryColumn(name="x", categories=names)


@pytest.mark.parametrize(
    ("cells", "answers", "expected"),
    [
        ("1,234 99 1000", {}, {"thousands": ["1,234"]}),
        ("1,234 100", {}, {}),
        ("1,234 1,234,567", {}, {}),
        ("1,234 2,500", {"low": 1.234}, {"thousands": ["1,234", "2,500"]}),
        ("1,234 2,500", {"low": 1.3}, {}),
        ("1,234 2,500", {"high": 9_000}, {}),
        ("1,234 2,500", {"accepted": ["thousands"]}, {}),
        ("2- 3 -4", {}, {"minus": ["2-"]}),
        ("2- 3 -4", {"low": -9}, {}),
        ("€5 €6 $7", {}, {"mixed": ["€5", "$7"]}),
        ("€5 6EUR 7", {}, {}),
        ("50% 0.25 1", {}, {"mixed": ["50%"]}),
        ("50% 0.25 1.5", {}, {}),
        ("50% 0 1", {}, {}),
        ("- 5 7", {}, {"dashes": ["-"]}),
        ("- 0 7", {}, {}),
        ("- 5 7", {"low": 1}, {}),
        ("- -5 -7", {"high": -1}, {}),
        ("- 5 7", {"low": 0, "missing": ["nil"]}, {"dashes": ["-"]}),
        ("- 5 7", {"missing": ["-"]}, {}),
        ("- " + " ".join(map(str, range(50, 60))), {}, {"dashes": ["-"]}),
        ("- " + " ".join(map(str, range(50, 61))), {}, {}),
        ("- " + " ".join(map(str, range(3, 14))), {}, {"dashes": ["-"]}),
        ("nil 0 7", {}, {"none": ["nil"]}),
        ("None 0 7", {}, {}),
        ("NA 5 7", {}, {}),
    ],
)
def test_signs_and_marks_among_numbers(cells: str, answers: dict, expected: dict[str, list[str]]) -> None:
    assert _asked(NUMBER, cells.split(), Answers(**answers)) == expected


@pytest.mark.parametrize(
    ("words", "mark", "question"),
    [
        ("mild severe", "-", "dashes"),
        ("never often", "-", None),
        ("never present", "-", "dashes"),
        ("male female", "-", None),
        ("mild severe", "NA", None),
        ("EU APAC", "NA", "NA"),
        ("EU APAC", "NaN", None),
        *((words, "NA", None) for words in ("AG CT", "II IV", "AB O", "NO YES")),
        ("mild severe", "Na", "NA"),
        ("wild mutated", "null", "NA"),
        ("mutated", "null", "NA"),
        ("mild severe", "null", None),
        ("wild absent", "null", None),
    ],
)
def test_a_mark_among_words_may_be_a_category(words: str, mark: str, question: str | None) -> None:
    assert _asked(_categories(*words.split()), [*words.split(), mark]) == ({question: [mark]} if question else {})


@pytest.mark.parametrize(
    ("names", "cells", "questions"),
    [
        ("AA", "Aa Aa", ["spellings"]),
        ("AA", "AA AA", []),
        ("yes", "yes YES yes YES", []),
        ("250 401.1", "250 250.0", ["spellings"]),
        ("250 401", "250 250.0", []),
        ("25 401.1", "25 25.0", []),
        ("Z\ufffdrich", "Z\ufffdrich Z\ufffdrich", ["damaged"]),
    ],
)
def test_spellings_raise_a_question_only_with_enough_rows(names: str, cells: str, questions: list[str]) -> None:
    declared, rows = _categories(*names.split()), cells.split()
    assert [*_asked(declared, rows, fewest=len(rows))] == questions
    assert _asked(declared, rows, fewest=len(rows) + 1) == {}


def _daily(pattern: str, count: int) -> list[str]:
    return [pattern.format(day) for day in range(1, count + 1)]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["1900-01-01", "1900-01-02", "1754-01-01", "1753-12-31"], {"placeholders": ["1753-12-31", "1900-01-01"]}),
        (_daily("2020-03-{:02} 23:00", 10), {"zones": ["23:00 UTC"]}),
        (_daily("2020-03-{:02} 23:00", 9), {}),
        (_daily("2020-03-{:02} 12:00", 10), {}),
        (_daily("2020-03-{:02} 23:10", 10), {}),
        ([*_daily("2020-03-{:02} 23:00", 9), "2020-06-01 22:00"], {"zones": ["22:00 UTC", "23:00 UTC"]}),
        ([*_daily("2020-03-{:02} 23:00", 9), "2020-06-01 21:00"], {}),
        (["03/04/25", "03/05/2025"], {"years": ["03/04/25"]}),
        (["03/04/2020", "13/04/2020", "04/13/2020"], {"mixed": ["13/04/2020"]}),
        (["04/04/2020", "13/04/2020", "04/13/2020"], {}),
        (["03.04.2020", "13.04.2020"], {}),
        ([*_daily("2020-03-{:02}", 10), "03/13/2020"], {"mixed": ["2020-03-01", "03/13/2020"]}),
        ([*_daily("2020-03-{:02}", 9), "03/13/2020"], {}),
        ([*_daily("2020-03-{:02}", 13), "03/13/2020"], {}),
        ([*_daily("2020-03-{:02}", 10), "03/12/2020"], {}),
    ],
)
def test_placeholders_zones_and_orders_of_dates(cells: list[str], expected: dict[str, list[str]]) -> None:
    assert _asked(DATE, cells) == expected


def test_a_range_of_dates_settles_placeholders_and_all_centuries_that_it_excludes() -> None:
    assert _asked(DATE, ["1900-01-01"], Answers(high=0)) == {}
    assert _asked(DATE_UNTIL, ["01/01/20", "12/31/19"]) == {}
    assert _asked(DATE_UNTIL, ["01/01/20", "12/31/19"], Answers(low=DAYS_TO_1920)) == {"years": ["01/01/20"]}
    assert [[*_asked(DATE_UNTIL, _daily("11/03/{:02}", count))] for count in (14, 15)] == [[], ["mixed"]]


def test_a_repeated_header_matters_only_above_other_cells() -> None:
    assert [[*_asked(NUMBER, ["1", "2"], **{"x (2)": ["1", last]})] for last in "23"] == [[], ["header"]]


def test_a_schema_settles_marks_by_counting_misfits_as_missing() -> None:
    variants = [{}, {"misfits": "missing"}, {"accept": ("dashes",)}, {"accept": ("none",)}]
    columns = [YES_NO.model_copy(update=variant) for variant in variants]
    assert [bool(_asked(column, ["yes", "-"], answers_in_schema(column))) for column in columns] == [
        True,
        False,
        False,
        True,
    ]
