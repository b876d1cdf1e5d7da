"""What a site's minimum or noise leaves of its values, on both sides of each limit."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from statistics import NormalDist

import numpy as np
import pandas as pd
import pytest

from fedbus.data.errors import TableError
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.data.sites.noisy_summary import Noise, noisy_summary
from fedbus.data.sites.ranked import Ranked
from fedbus.data.sites.rare_values import merge_rare_inputs, merge_rare_targets, without_outliers
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.summary import ColumnSummary, Summary, Sums, summarise
from fedbus.data.tables.data_frames import table_of_frame
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, ContinuousLabel, NumberColumn, Scaling, TableSchema

MINIMUM = 4
LABEL = ClassLabel(name="ill", classes=("0", "1"))
NO_NOISE = Noise(lambda counts: counts, deviation=0, delta=1e-3)


def repeated(counts: dict) -> list:
    return [value for value, count in counts.items() for _ in range(count)]


@pytest.mark.parametrize("seed", range(8))
def test_each_way_to_count_persons_agrees_and_no_group_has_too_few(seed: int) -> None:
    random = np.random.default_rng(seed)
    indices = np.where(random.random(40) < seed / 8, UNKNOWN, random.integers(0, 12, 40))
    persons, codes = Persons(indices, most_rows=3), random.integers(0, 9, 40)

    def count(rows: np.ndarray | slice) -> int:
        chosen = indices[rows].tolist()
        return max(len({*chosen} - {UNKNOWN}), math.ceil(chosen.count(UNKNOWN) / 3))

    expected = [count(codes == code) for code in range(10)]
    assert persons.counts(codes, 10).tolist() == [persons.count(codes == code) for code in range(10)] == expected
    for start in range(40):
        ends = [end for end in range(start, 41) if count(slice(start, end)) >= MINIMUM]
        assert persons.end_of_group(start, MINIMUM) == min(ends, default=41)
    grouped = Ranked.of(codes * 1.0, MINIMUM, persons).grouped(codes * 1.0)
    assert min(count(grouped == value) for value in grouped) >= MINIMUM


def test_numbers_become_the_medians_of_the_smallest_groups_that_have_the_minimum() -> None:
    ranked = Ranked.of(np.array([8, 1, 2, 3, 4, 5, 6, 6, 6, 6, 7, 9, 10, 11.0]), MINIMUM)
    assert ranked.grouped(np.arange(13.0)).tolist() == repeated({3: 5, 6: 2, 9: 6})
    assert (ranked.core, ranked.median) == ((4, 8), 6)
    assert ranked.within_reach(0.5).tolist() == [2, 3, 4, 5, 6, 6, 6, 6, 7, 8, 9, 10]
    assert Ranked.of(np.array([1, 5, 2.0]), MINIMUM).grouped(np.array([0, 9.0])).tolist() == [2, 2]


def merged(column, training: list, held_out: list, scaling: Scaling | None = None) -> list[list]:
    """Return both parts after the merge. A scaling is applied before it, and undone afterwards."""
    mean, deviation = (np.array(scaling.mean), np.array(scaling.deviation)) if scaling else (0, 1)
    parts = [np.float32((np.reshape(part, (len(part), -1)) - mean) / deviation) for part in (training, held_out)]
    before = parts[0].copy()
    names = merge_rare_inputs(parts, TableSchema(columns=(column,), label=LABEL), scaling, MINIMUM, EACH_ROW)
    assert names == ([] if np.array_equal(before, parts[0]) else [column.name])
    return [(part * deviation + mean).squeeze().tolist() for part in parts]


@pytest.mark.parametrize(
    ("counts", "targets"),
    [
        # The categories are a, b and c, then "other" (o), and the empty cell (-).
        ((4, 5, 4, 4, 4), "abco-"),
        ((4, 5, 3, 1, 4), "aboo-"),
        ((4, 5, 2, 1, 4), "abbb-"),
        ((4, 5, 2, 0, 2), "abooo"),
        ((4, 5, 1, 6, 0), "abooo"),
        ((1, 2, 0, 0, 0), "ooooo"),
    ],
)
def test_rare_categories_join_the_others_or_else_the_most_frequent_one(counts: tuple[int, ...], targets: str) -> None:
    one_hot = np.eye(5, 4)
    expected = one_hot[["abco-".index(target) for target in targets]]
    scaling = Scaling(mean=(0.5, 0.25, 0, 2), deviation=(0.5, 2, 4, 1))
    column = CategoryColumn(name="ward", categories=("a", "b", "c"))
    training, held_out = merged(column, one_hot.repeat(counts, axis=0), one_hot, scaling)
    assert (training, held_out) == (expected.repeat(counts, axis=0).tolist(), expected.tolist())


@pytest.mark.parametrize(
    ("filled", "missing", "gap", "codes", "in_training", "in_held_out"),
    [
        ({1: 4, 3: 5}, 4, 2, (), 2, [1, 2]),
        ({1: 4, 3: 5}, 3, 2, (), 3, [1, 2]),
        ({1: 4, 3: 5}, 3, 2, (-9,), 3, [1, 3]),
        ({1: 4, 3: 5}, 3, 0, (), 3, [1, 3]),
        ({1: 4, 3: 5}, 3, 7, (), 3, [1, 3]),
        ({1: 4}, 4, 2, (), 2, [1, 2]),
        ({1: 3}, 4, 2, (), 2, [2, 2]),
    ],
)
def test_neither_empty_nor_filled_cells_stay_a_rare_group(filled, missing, gap, codes, in_training, in_held_out):
    column = NumberColumn(name="dose", low=1, high=3, gap=gap, gap_codes=codes)
    numbers = repeated(filled)
    training, held_out = merged(column, numbers + [gap] * missing, [1, gap], Scaling(mean=(5,), deviation=(2,)))
    kept = numbers if len(numbers) >= MINIMUM else [gap] * len(numbers)
    assert (training, held_out) == (kept + [in_training] * missing, in_held_out)


def test_a_measurement_loses_only_distant_outliers_unless_its_scaling_is_a_threshold() -> None:
    column = NumberColumn(name="age", low=0, high=1)
    # The core is from 11 to 31, so an input may lie between -9 and 51.
    usual = [-9, 10, *range(11, 32), 32, 51]
    numbers = [-10, *usual, 52]

    def with_scaling(mean: float, deviation: float) -> list[list]:
        return merged(column, numbers, [-50, -9, 21.5, 51, 90], Scaling(mean=(mean,), deviation=(deviation,)))

    for mean, deviation in ((11, 2), (31, 8)):
        assert with_scaling(mean, deviation) == [[-9, *usual, 51], [-9, -9, 21.5, 51, 51]]
    for mean, deviation in ((10, 2), (32, 2), (21, 1)):
        assert with_scaling(mean, deviation)[0] == repeated({10: 4, 14: 4, 18: 4, 22: 4, 26: 4, 30: 7})


@pytest.mark.parametrize(
    ("distinct", "rows_of_each", "is_kept"), [(20, 1, False), (21, 1, True), (21, 3, False), (24, 3, True)]
)
def test_few_numbers_or_those_of_few_persons_are_grouped(distinct: int, rows_of_each: int, is_kept: bool) -> None:
    numbers = np.linspace(-1, 1, distinct, dtype=np.float32)
    # The second input checks that each column has its own position.
    rows = np.stack([np.zeros_like(numbers), numbers], axis=1)
    columns = tuple(NumberColumn(name=name, low=0, high=1) for name in ("age", "dose"))
    persons = Persons(np.arange(distinct) // rows_of_each, most_rows=rows_of_each)
    merge_rare_inputs([rows], TableSchema(columns=columns, label=LABEL), None, MINIMUM, persons)
    assert (len({*rows[:, 1]}) > distinct // MINIMUM) == is_kept


def test_a_target_may_lie_three_widths_outside_its_core() -> None:
    levels = (-50, -49, 10, *range(11, 32), 32, 91, 92)
    label = ContinuousLabel(name="cost", low=5, high=37, levels=levels)
    rows = np.arange(len(levels))[::-1]
    assert merge_rare_targets(rows, label, MINIMUM, EACH_ROW).tolist() == rows.clip(1, len(levels) - 2).tolist()
    narrow = label.model_copy(update={"low": 18, "high": 24})
    assert len({*merge_rare_targets(rows, narrow, MINIMUM, EACH_ROW)}) == len(levels) // MINIMUM
    assert without_outliers(np.array([np.nan, *levels]), MINIMUM).tolist() == [*levels[1:-1]]


def summary_of(tmp_path: Path, cells: list, **further: list) -> Summary:
    """Return the summary of rows that are all for training."""
    path = tmp_path / "rows.csv"
    pd.DataFrame({"dose": cells, "ill": np.arange(len(cells)) % 2, **further}).to_csv(path, index=False)
    with open_source(path, path, (), lambda sentence: None) as source:
        return summarise(source, MINIMUM)


def column_of(tmp_path: Path, cells: list, **further: list) -> ColumnSummary:
    return summary_of(tmp_path, cells, **further).columns[0]


@pytest.mark.parametrize(
    ("counts", "frequent", "summed"),
    [
        ({2: 4, 3: 9}, {2: 4, 3: 9}, {2: 4, 3: 9}),
        # The rows of four persons stay unaccounted for, however many of them are rare.
        ({2: 4, 3: 9, 7: 1}, {2: 4, 3: 6}, {2: 4, 3: 6}),
        ({2: 4, 3: 9, 7: 3}, {2: 4, 3: 8}, {2: 4, 3: 8}),
        ({2: 4, 3: 9, 7: 3, 8: 1}, {2: 4, 3: 9}, {2: 4, 3: 9, 7: 3, 8: 1}),
        ({3: 7, 7: 1}, {3: 4}, {3: 4}),
        ({3: 6, 7: 1}, {3: 3}, {}),
        # Two sums would determine two exceptions, but not three.
        ({2: 1, 3: 1, 7: 2}, {}, {}),
        ({2: 1, 3: 1, 5: 1, 7: 2}, {}, {2: 1, 3: 1, 5: 1, 7: 2}),
        ({2: 1, 3: 1, 7: 1}, None, None),
    ],
)
def test_subtracting_what_a_summary_lists_leaves_no_rare_value(tmp_path: Path, counts, frequent, summed) -> None:
    column = column_of(tmp_path, [*repeated(counts), None, None])
    assert (column.count, column.gaps) == (sum(counts.values()), 2)
    assert column.frequent == (frequent and {str(value): count for value, count in frequent.items()})
    numbers = np.array(repeated(summed or {}))
    sums = Sums(summed=len(numbers), sum=numbers.sum(), sum_of_squares=numbers @ numbers)
    assert column.sums == (() if summed is None else (sums,))


@pytest.mark.parametrize(("invalid", "gaps"), [(1, 2), (3, 4), (4, 2)])
def test_rare_invalid_cells_count_as_missing_except_for_one(tmp_path: Path, invalid: int, gaps: int) -> None:
    column = column_of(tmp_path, [*np.arange(200) / 4, None, None, *["<5"] * invalid])
    assert (column.count, column.gaps) == (200, gaps)


@pytest.mark.parametrize(
    ("others", "frequent", "summed"),
    [([7] * 3, {"3": 15}, 15), ([7] * 4, {"3": 18, "7": 12}, 30), ([5, 7, 7, 8], {"3": 18}, 30)],
)
def test_a_summary_lists_and_sums_the_rows_of_enough_persons(tmp_path: Path, others, frequent, summed) -> None:
    # Each person has three rows.
    doses = np.repeat([3] * 6 + others, 3)
    column = column_of(tmp_path, doses, patient_id=500 + np.arange(len(doses)) // 3)
    assert (column.frequent, column.sums[0].summed, column.sums[0].sum) == (frequent, summed, doses[:summed].sum())


@pytest.mark.parametrize(("persons", "are_few"), [(3, True), (4, False)])
def test_the_measurements_of_too_few_persons_are_in_no_sum(tmp_path: Path, persons: int, are_few: bool) -> None:
    measured, ids = np.arange(1, 10 * persons + 1) / 4, 500 + np.arange(100) // 10
    alone = summary_of(tmp_path, measured, patient_id=ids[: len(measured)])
    assert alone.has_few_persons == (alone.columns[0].sums == ()) == are_few
    # The other persons have the dose 0, which the coordinator can guess.
    (sums,) = column_of(tmp_path, np.pad(measured, (0, 100 - len(measured))), patient_id=ids).sums
    assert sums.sum == (0 if are_few else measured.sum())


@pytest.mark.parametrize(("coded", "gaps"), [(3, 0), (4, 4)])
def test_a_code_counts_as_missing_only_if_the_minimum_of_rows_has_it(tmp_path: Path, coded: int, gaps: int) -> None:
    measured = 20 + np.arange(200) / 4
    column = column_of(tmp_path, [*measured, *[999] * coded])
    assert (column.gaps, column.sums[0].sum) == (gaps, measured.sum() + 999 * (coded - gaps))


def test_a_value_that_only_a_held_out_row_has_is_hidden_like_a_rare_one(tmp_path: Path) -> None:
    path = tmp_path / "rows.csv"

    def unaccounted(rare_row: int | None) -> int:
        rows = np.arange(60)
        pd.DataFrame({"dose": np.where(rows == rare_row, 7, rows % 2), "age": np.sin(rows)}).to_csv(path, index=False)
        with open_source(path, None, (), lambda sentence: None) as source:
            column = summarise(source, MINIMUM).columns[0]
        return column.count - sum(column.frequent.values())

    assert (unaccounted(None), {*map(unaccounted, range(12))}) == (0, {MINIMUM})


@pytest.mark.parametrize(
    ("names", "is_refused"),
    [
        (["age", "sex", "2024"], False),
        (["age", "2023", "2024"], True),
        (["2022", "2023", "2024"], False),
        (["2022", "2023", "2025"], True),
        (["age", "x1"], False),
        *((["age", cell], True) for cell in ("Unknown", "3 May 2024", "80 kg", "north")),
        (["age", "sex", "x" * 200], False),
        (["age", "sex", "x" * 201], True),
    ],
)
def test_a_header_that_may_be_a_row_leaves_in_no_summary(names: list[str], is_refused: bool) -> None:
    table = table_of_frame(pd.DataFrame({name: ["north", "south"] for name in names}))
    with pytest.raises(TableError) if is_refused else nullcontext():
        noisy_summary(table, Notation(), NO_NOISE, withheld=())


@pytest.mark.parametrize(
    ("counts", "kind", "unit"),
    [
        ({"north": 9}, "number", ""),
        ({"north": 10}, "words", ""),
        ({"5": 9, "north": 3}, "words", ""),
        ({"5": 12, "north": 12}, "number", ""),
        ({"5": 12, "north": 13}, "words", ""),
        ({"5 kg": 6, "7 kg": 6, "north": 12}, "number", "kg"),
        ({"5 kg": 6, "7 kg": 6, "north": 13}, "words", ""),
        ({"yes": 10, "north": 1}, "yes-no", ""),
        ({"2024-05-03": 10, "north": 1}, "date", ""),
    ],
)
def test_ten_cells_and_half_of_all_decide_the_type_of_a_noisy_column(counts: dict, kind: str, unit: str) -> None:
    table = table_of_frame(pd.DataFrame({"dose": repeated(counts)}))
    (column,) = noisy_summary(table, Notation(), NO_NOISE, withheld=()).columns
    assert (column.type, column.unit) == (kind, unit)


def with_noise(wards: list[str], add: Callable[[np.ndarray], np.ndarray]) -> Summary:
    rows = pd.DataFrame({"ward": wards, "dose": 2, "name": "Ada"})
    return noisy_summary(table_of_frame(rows), Notation(), Noise(add, deviation=5, delta=1e-3), withheld=["name"])


def test_a_row_moves_all_counts_of_a_noisy_summary_by_one_together() -> None:
    def counts(rows: int) -> np.ndarray:
        given = []
        with_noise(["north"] * rows, lambda counts: given.append(counts) or counts)
        return np.concatenate(given)

    assert np.linalg.norm(counts(31) - counts(30)) == pytest.approx(1)


def test_a_noisy_summary_states_its_noise_and_names_a_word_only_above_the_threshold() -> None:
    # The words get three fifths of the budget, the numbers one fifth, and the number of rows one fifth.
    of_words, of_numbers = 5 / math.sqrt(3 / 5), 5 / math.sqrt(1 / 5)
    threshold = NormalDist(1, of_words).inv_cdf(1 - 1e-3 * 3 / 5)
    enough = math.ceil(threshold - of_words)
    # Each count gets one deviation as its noise.
    summary = with_noise(["north"] * enough + ["south"] * (enough - 1), lambda counts: counts + 5)
    name, ward, dose = summary.columns
    assert name == ColumnSummary(name="name", type="id")
    assert (ward.noise, dose.noise) == pytest.approx((of_words, of_numbers), abs=0.01)
    assert ward.frequent == {"north": round(enough + of_words)}
    rows = round(2 * enough - 1 + of_numbers)
    assert (summary.training_examples, *dose.magnitudes[1:3]) == (rows, round(of_numbers), rows)
