"""Each guard of a site on a few rows, at the edge of its minimum, and when it is asked a second time."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.data.dataset import ExampleEntry
from fedbus.data.examples import Examples
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.sites.reading import open_source
from fedbus.sites.examples.min_count import guarded
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.statistics.fits.guards import StepRecord, check_total, step_objection
from fedbus.sites.statistics.fits.outliers import capped, outlier_cells, with_usual_label
from fedbus.sites.statistics.fits.rare import merge_rare_values, with_grouped_numbers
from fedbus.sites.statistics.fits.reading import ReadRows
from fedbus.sites.statistics.fits.small_cells import small_cells
from fedbus.sites.statistics.released_subsets import AskedNumber, AskedRows, EarlierSet, ReleasedSubsets
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.likelihoods.row_support import Support
from tests.support.builders import config, run_started
from tests.unit.agents.core.privacy.protected_run import ASYNCHRONOUS, ProtectedRun, protected_config

MINIMUM = 4
SETUP = SiteSetup(Path("rows.csv"), min_count=MINIMUM)
DOSE, COST = Variable(name="dose"), Variable(name="cost")
ROW = np.arange(60)
NAN = np.nan


def run_in(folder: Path, users: int = 3) -> SiteRun:
    dataset = RunDataset.model_construct(classes=("a", "b", "c"), table=None)
    return SiteRun("lyon", run_started(config(users=users)), dataset, None, folder, None)


def test_steps_count_once_in_each_attempt_and_outlast_a_restart(tmp_path: Path) -> None:
    def restarted() -> StepRecord:
        return StepRecord(run_in(tmp_path), most=2)

    for step, attempt in ((b"a", 1), (b"b", 1), (b"a", 1), (b"c", 2), (b"d", 2)):
        restarted().count(step, attempt)
    for attempt in (1, 2):
        with pytest.raises(SiteProblemError):
            restarted().count(b"e", attempt)
    assert not restarted().has_refused
    restarted().note_refusal()
    assert restarted().has_refused


@pytest.mark.parametrize(
    ("weighted", "extreme", "minimum", "guards_weights", "objects"),
    [
        (4, 3, 4, True, False),
        (3, 0, 4, True, True),
        (3, 0, 4, False, False),
        (4, 4, 4, False, True),
        (0, 9, 1, True, False),
    ],
)
def test_a_step_needs_weights_on_the_minimum_and_fewer_extreme_rows(
    weighted, extreme, minimum, guards_weights, objects
) -> None:
    support = Support()
    support.add(0.25 * (weighted > ROW[None]), 40.0 * (extreme > ROW[None]))
    assert bool(step_objection(support, minimum, guards_weights=guards_weights)) == objects


def test_sums_under_a_shared_minimum_go_only_into_one_total_of_all_sites() -> None:
    def spec_with(**settings: object) -> TaskSpec:
        run = ProtectedRun(protected_config(**settings))
        return run.spec_of(run.tasks(1)[0])

    of_three = spec_with(min_users=3)
    check_total(run_in(Path()), of_three)
    for sites, spec, attempt in (
        (4, of_three, 1),
        (3, of_three, 2),
        (2, spec_with(min_users=2), 1),
        (3, spec_with(more=ASYNCHRONOUS), 1),
        (3, of_three.model_copy(update={"protection": None}), 1),
    ):
        with pytest.raises(SiteProblemError):
            check_total(run_in(Path(), sites), spec, attempt)


def rows_of(values: list | np.ndarray, variable: Variable = DOSE, persons: Persons = EACH_ROW) -> Rows:
    """Return rows whose input and label both have these values."""
    return Rows(Formula(inputs=(variable,), label=COST), np.array([values, values], float), persons)


@pytest.mark.parametrize(
    ("training", "merged", "held_out"),
    [
        ([1, 2, 3, 4, NAN, NAN, NAN, NAN], None, [9, NAN]),
        ([1, 2, 3, 4, NAN, NAN, NAN], [1, 2, 3, 4, 3, 3, 3], [9, 3]),
        ([1, 2, 3, 4], None, [9, 3]),
        ([1, 2, 3, NAN, NAN, NAN, NAN], [NAN] * 7, [NAN, NAN]),
        ([NAN] * 4, None, [NAN, NAN]),
    ],
)
def test_an_additive_model_gets_no_rare_group_of_missing_or_filled_numbers(training, merged, held_out) -> None:
    given = rows_of(training)
    result = merge_rare_values(given, rows_of([9, NAN]), MINIMUM)
    np.testing.assert_equal(result.training.columns, [merged or training, training])
    np.testing.assert_equal(result.held_out.columns[0], held_out)
    np.testing.assert_equal(given.columns[0], training)
    assert result.changed == ({0} if merged else set())


def test_an_additive_model_gets_no_rare_category_or_rare_number_among_few() -> None:
    ward = Variable(name="ward", levels=("a", "b", "c", "other"))
    training = rows_of(np.repeat([0, 1, 2, 3], [4, 3, 6, 5]), ward)
    result = merge_rare_values(training, rows_of([0, 1, 2, NAN], ward), MINIMUM)
    assert np.bincount(result.training.columns[0].astype(int)).tolist() == [4, 0, 6, 8]
    assert (result.held_out.columns[0].tolist(), result.changed) == ([0, 3, 2, 3], {0})
    assert result.merges[0].is_rare.tolist() == [False, True, False, True, False]
    np.testing.assert_equal(with_grouped_numbers(training, training, MINIMUM).columns, training.columns)

    scored = rows_of([0, 1, NAN])
    for distinct, grouped in ((20, [2, 2, NAN]), (21, [0, 1, NAN])):
        np.testing.assert_equal(with_grouped_numbers(scored, rows_of(ROW[:distinct]), MINIMUM).columns[0], grouped)


@pytest.mark.parametrize(("far", "rows_of_each", "is_small"), [(3, 1, True), (4, 1, False), (6, 2, True)])
def test_the_far_or_unusual_numbers_of_a_few_persons_are_taken_out(far: int, rows_of_each: int, is_small: bool) -> None:
    persons = Persons(ROW // 2, most_rows=2) if rows_of_each > 1 else EACH_ROW
    # The last row is not offered, so it neither counts nor changes.
    is_offered = ROW < 59
    is_far = (far > ROW) | ~is_offered
    rows = rows_of(np.where(is_far, 1e7 * (-1) ** ROW, ROW), persons=persons)
    copy, changed = capped(rows, is_offered, MINIMUM)
    expected = np.where(is_offered & is_small, rows.columns.clip(far, 58), rows.columns)
    assert (copy.columns.tolist(), changed) == (expected.tolist(), {0, 1} if is_small else set())
    assert [cell.remark.column for cell in outlier_cells(rows, is_offered, MINIMUM)] == ["dose", "cost"] * is_small

    rows = rows_of(5 + is_far, persons=persons)
    copy, changed = with_usual_label(rows, is_offered, MINIMUM)
    labels = np.where(is_offered & is_small, 5, rows.labels)
    assert (copy.columns.tolist(), changed) == ([rows.columns[0].tolist(), labels.tolist()], {1} if is_small else set())


def cells_of(*, wards: dict[int, int] | None = None, listed: int = 2, classes=(30, 30), doses=ROW) -> list[tuple]:
    """Return the small cells of 60 rows. `wards` has the rows of each word, and the schema lists the first words."""
    wards = wards or {0: 30, 1: 30}
    words, labels = np.repeat([*wards], [*wards.values()]), np.repeat(range(len(classes)), classes)
    ward = Variable(name="ward", levels=(*"abcd"[:listed], "other"))
    formula = Formula(inputs=(ward, DOSE), label=Variable(name="ill", levels=("no", "yes")))
    rows = Rows(formula, np.array([np.minimum(words, listed), doses, np.where(labels < 2, labels, NAN)]))
    cells = small_cells(ReadRows(rows, 60, {0: words, 2: labels}, {}, ()), ROW < 60, MINIMUM)
    return [(cell.remark.kind, cell.remark.column) for cell in cells]


@pytest.mark.parametrize(
    ("rows", "cells"),
    [
        ({"wards": {0: 56, 1: 4}, "classes": (4, 56), "doses": ROW < 4}, []),
        ({"wards": {0: 57, 1: 3}}, [("rare_values", "ward")]),
        ({"doses": ROW < 3}, [("rare_values", "dose")]),
        ({"doses": np.where(ROW < 30, ROW < 3, NAN)}, [("rare_values", "dose")]),
        ({"doses": ROW * 0}, []),
        ({"classes": (3, 57)}, [("rare_class", "ill")]),
        ({"classes": (60,)}, [("rare_class", "ill")]),
        ({"classes": (30, 27, 3)}, [("rare_class", "ill")]),
        # Eight rows have a class of the schema, which is enough for two parameters.
        ({"classes": (4, 4, 52)}, []),
        ({"classes": (4, 4, 52), "wards": {0: 4, 1: 56}}, [("few_rows", "")]),
        # Rare words can hide in "other", unless the schema has a category that is no frequent word here.
        ({"wards": {0: 28, 1: 28, 3: 2, 4: 2}}, []),
        ({"wards": {0: 28, 1: 28, 2: 2, 4: 2}, "listed": 3}, [("rare_values", "ward")]),
        ({"wards": {0: 28, 1: 28, 3: 2, 4: 2}, "listed": 3}, [("rare_values", "ward")]),
        ({"listed": 3}, []),
        ({"wards": {3: 2, 4: 2, 0: 56}, "listed": 1, "classes": (4, 4, 52)}, [("few_rows", "")]),
    ],
)
def test_a_fit_has_a_small_cell_below_the_minimum_whether_or_not_the_schema_guesses_a_word(rows, cells) -> None:
    assert cells_of(**rows) == cells


@pytest.mark.parametrize(
    ("training", "held_out", "code", "trained", "scored"),
    [
        ("aaaabbbb", "ab", None, "aaaabbbb", "ab"),
        ("aaaa", "a", None, "aaaa", "a"),
        ("aaaabbb", "ab", None, "aaaaaaa", "aa"),
        # A class that the run lacks is replaced too. One with enough held-out examples is still scored.
        ("ccccbz", "bbbbaaaz", None, "cccccc", "bbbbbbbb"),
        ("abbz", "acz", "study.py", "abba", "aca"),
        ("ab", "c", "study.py", "ab", "c"),
    ],
)
def test_examples_of_rare_classes_are_replaced_by_as_many_copies(training, held_out, code, trained, scored) -> None:
    def examples(labels: str) -> Examples:
        entries = [ExampleEntry(id=str(row), source="", label=label) for row, label in enumerate(labels)]
        return Examples(np.float32([[ord(label)] for label in labels]), entries)

    result = guarded([examples(training), examples(held_out)], replace(SETUP, code=code), run_in(Path()), [].append)
    assert result.has_full_class
    for part, expected in ((result.training, trained), (result.held_out, scored)):
        assert "".join("abc"[label] for label in part.labels) == expected
        assert part.examples.ravel().tolist() == [*map(ord, expected)]


def record_of(folder: Path, rows: np.ndarray = ROW, *, has_persons=False, plan="", column="dose") -> ReleasedSubsets:
    """Return the record as a run sees it whose table has these rows. A person has two of them."""
    table = pd.DataFrame({column: np.sin(rows), "ill": rows % 2})
    if has_persons:
        table["patient_id"] = 500 + rows // 2
    table.to_csv(folder / "rows.csv", index=False)
    with open_source(folder / "rows.csv", None, (), [].append) as source:
        return ReleasedSubsets(folder, SETUP, source, plan)


def asked(mask: np.ndarray, question: str = "later", column: str = "dose", **fields: object) -> AskedRows:
    return AskedRows(question, frozenset({column}), mask, **fields)


def test_a_set_is_close_to_an_earlier_one_unless_it_repeats_an_answered_question(tmp_path: Path) -> None:
    record_of(tmp_path).remember("first", [asked(ROW < 20, "a", undecided=ROW == 19)])
    record_of(tmp_path).remember("second", [asked(ROW < 40, "b"), asked(ROW < 41, "c")])
    sets = {
        "equal": asked(ROW < 20),
        "three more": asked(ROW < 23),
        "four more": asked(ROW < 24),
        "one exchanged": asked((ROW > 0) & (ROW < 21)),
        "two exchanged": asked((ROW > 1) & (ROW < 22)),
        "other column": asked(ROW < 21, column="ill"),
        "undecided then": asked(ROW < 19),
        "undecided now": asked(ROW < 21, undecided=ROW == 20),
        "repeated": asked(ROW < 40, "b"),
        "repeated with masks": asked(ROW < 40, unmasked_question="b"),
        "other question": asked(ROW < 40),
        "same question": asked(ROW < 21, "a"),
    }
    assert record_of(tmp_path).close_to(sets) == {
        "three more": EarlierSet("first", 3),
        "one exchanged": EarlierSet("first", 2),
        "other question": EarlierSet("second", 1),
        "same question": EarlierSet("first", 1),
    }
    assert record_of(tmp_path).questions() == {"a", "b", "c"}


@pytest.mark.parametrize(("lost", "gained", "persons"), [(0, 6, 3), (0, 7, None), (5, 0, 3), (7, 0, None)])
def test_an_earlier_set_is_compared_by_persons_also_after_rows_have_gone(tmp_path, lost, gained, persons) -> None:
    record_of(tmp_path, has_persons=True).remember("first", [asked(ROW < 20, "a")])
    rows = ROW[lost:][::-1]
    close = record_of(tmp_path, rows, has_persons=True).close_to({"set": asked(rows < 20 + gained)})
    assert close == ({"set": EarlierSet("first", persons)} if persons else {})


def test_equal_rows_are_paired_one_by_one_with_those_of_an_earlier_number(tmp_path: Path) -> None:
    def number(changed: int) -> AskedNumber:
        return AskedNumber(asked(ROW < 60, str(changed)), ROW / 8 + (changed > ROW), [ROW < 60])

    record_of(tmp_path, ROW // 2).remember("first", [number(0).rows], [number(0)])
    assert record_of(tmp_path, ROW // 2).numbers_close_to({"x": number(3)}) == {"x": EarlierSet("first", 3)}


def test_a_table_that_has_lost_its_columns_is_compared_by_the_sizes_of_its_sets(tmp_path: Path) -> None:
    record_of(tmp_path).remember("first", [asked(ROW < 20, "a")])
    record = record_of(tmp_path, column="renamed")
    assert record.close_to({size: asked(size > ROW) for size in (16, 17, 20, 23, 24)}).keys() == {17, 23}


@pytest.mark.parametrize(
    ("first", "later", "rows", "is_compared"),
    [("p", "p", ROW, False), ("p", "q", ROW, True), ("", "", ROW, True), ("p", "p", ROW[:50], True)],
)
def test_only_the_same_shared_plan_on_the_same_rows_is_left_to_the_total(tmp_path, first, later, rows, is_compared):
    earlier = asked(ROW < 20, "a")
    record_of(tmp_path, plan=first).remember("first", [earlier], [AskedNumber(earlier, ROW / 8, [ROW < 20])])
    record = record_of(tmp_path, rows, plan=later)
    assert record.has_other_studies() == bool(record.close_to({"set": asked(rows < 21)})) == is_compared
    number = AskedNumber(asked(rows < 20), rows / 8 + (rows < 1), [rows < 20])
    assert bool(record.numbers_close_to({"number": number})) == is_compared
    record.remember("later", [number.rows])
    assert record.has_other_studies() == is_compared


def test_a_number_is_close_to_an_earlier_one_if_a_few_persons_of_a_cell_differ(tmp_path: Path) -> None:
    def number(changed: int, cell: np.ndarray = ROW < 40, **fields: str) -> AskedNumber:
        return AskedNumber(asked(ROW < 40, **fields), ROW / 8 + (changed > ROW), [cell])

    numbers = [number(0, question="a"), number(20, question="b"), number(21, question="c")]
    record_of(tmp_path).remember("first", [each.rows for each in numbers], numbers)
    later = {
        "equal": number(0),
        "three": number(3),
        "four": number(4),
        "three of a cell": number(9, (ROW > 5) & (ROW < 20)),
        "other column": number(3, column="ill"),
        "other rows": number(3, ROW < 41),
        "repeated": number(20, question="b"),
        "other question": number(20),
        "same question": number(1, question="a"),
    }
    close = {name: earlier.persons for name, earlier in record_of(tmp_path).numbers_close_to(later).items()}
    assert close == {"three": 3, "three of a cell": 3, "other question": 1, "same question": 1}
