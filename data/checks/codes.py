"""Find codes for missing values among numbers, such as -9, 999, or a blood pressure of 0."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from fedbus.data.checks.advice import MAX_NAMED, finding, repeated
from fedbus.data.checks.far_codes import far_codes, is_usual_code, may_be_code
from fedbus.data.checks.survey import Column, Indices, Numbers, Survey
from fedbus.data.findings import CODES, Finding
from fedbus.data.tables.schema import ContinuousLabel, NumberColumn
from fedbus.data.tables.table import as_text
from fedbus.data.wording import listed, number_of

_MAX_ADJACENT_CODES = 3
"""Most codes at one end of a column, such as 97 for "refused", 98 for "unknown" and 99 for "no answer"."""
_MIN_ROWS_PER_CODE = 3
_RAREST_ONE_IN = 100
"""A code must occur in at least 3 rows, and in one row of 100. Rarer values are taken for outliers."""
_MANY_VALUES = 15
"""Fewest distinct other values that show a measurement. A short scale can have uneven steps."""
_MAX_SHARE = 0.5
"""An arbitrary number in more of the rows than this is the column's usual value, and not a code."""
_MAX_ZERO_SHARE = 0.4
"""The same limit for 0. It is lower, because a frequent 0 is often a real amount."""
_MAX_CONFIRMED_ZERO_SHARE = 0.6
"""The limit for 0 if it is already known to be a code in another column."""
_ONE_DEVIATION = np.array([0.16, 0.5, 0.84])
"""Quantiles of the median and of one standard deviation to each side, which outliers do not move."""
_ZERO_DEVIATIONS = 4
"""Deviations between 0 and the median from which 0 is implausible as a measurement."""
_ZERO_STEPS = 4
_USUAL_CODE_STEPS = 3
_NEGATIVE_STEPS = 2
"""Least distance of a 0, a usual code and a negative code from the other values, in multiples of the step between
those values. The likelier a number is to be real, the further away it has to be."""
_SPIKE = 5
"""A negative number that continues the scale is a code if it is this many times as frequent as the next value."""
_USUAL_CODE_PARTS = 3
"""A usual code lies more than a third of the other values' range away from them, so that an age of 99 is not a code."""
_FAR_RANGES = 2
"""Any other number lies this many ranges away, because its distance is the only evidence."""
_LARGEST_PLAUSIBLE = 99
_SAMPLED_ROWS = 20_000
_FEW_CODES = 3
"""Up to this many codes are advised with their columns. With more, `--gap-code -9` for all columns is shorter."""


class _Code(NamedTuple):
    column: Column
    value: float

    @property
    def share(self) -> float:
        """Share of all examples that have this code."""
        return float(np.mean(self.column.values == self.value))


def find_codes(survey: Survey) -> Iterator[Finding]:
    """Yield at most one finding, on the codes in all numeric inputs and in a regression target.

    Evidence: a frequent value lies far outside the other values of its column. A value that is clearly a code in one
    column needs less evidence in the others.
    Limits: it misses codes within or near the range, such as 9 on a scale to 7. It is wrong about a real 0 or a real
    cap that lies far from all other values.
    """
    columns = _numeric_inputs(survey)
    if survey.is_continuous and survey.origin:
        # A regression target can contain codes too, so it is wrapped like an input.
        columns.append(Column(survey, survey.label, survey.origin.contents[survey.label], survey.labels, left_out=""))
    clear_codes, codes = _frequent_codes(columns)
    if not codes:
        return
    options = repeated("--gap-code", _option_values(codes, columns, survey.label))
    # Codes among the inputs weaken a model, but only codes in the label falsify its score.
    is_in_label = any(code.column.name == survey.label for code in codes)
    evidence = _evidence(codes, clear_codes)
    yield finding(CODES, evidence, "if that means a missing value, add", *options, doubtful=is_in_label)


def find_codes_by_column(survey: Survey) -> Iterator[Finding]:
    """Yield a finding for each column of a site's table with codes that its schema does not declare.

    Besides the frequent codes of `find_codes`, it reports those of `far_codes`, even in a single row.
    """
    assert survey.schema is not None
    described = {column.name: column for column in (*survey.schema.columns, survey.schema.label)}
    columns = _numeric_inputs(survey)
    # The examples have a regression target only in rounded form, so its cells are read like those of an input.
    label = survey.column(survey.schema.label.name)
    if label and label.content.kind == "number":
        columns.append(label)
    _, frequent_codes = _frequent_codes(columns)
    for column in columns:
        name = column.name.rpartition("[")[0] if column.is_in_array else column.name
        entry = described[name]
        if not isinstance(entry, NumberColumn | ContinuousLabel) or "codes" in entry.accept:
            # The schema lists the values of categories and classes, so a code among them is intended.
            continue
        declared = entry.gap_codes
        codes = {code.value for code in frequent_codes if code.column is column}
        codes |= {*_far_codes_in(column, declared, (entry.low, entry.high))}
        if undeclared := sorted(codes.difference(declared)):
            yield _code_in_schema(entry, column, undeclared)


def codes_among(numbers: Numbers) -> list[float]:
    """Return the frequent and the far codes among finite numbers that no schema describes."""
    if not len(numbers):
        return []
    values, counts = np.unique(numbers, return_counts=True)
    low, _, high = np.quantile(numbers, _ONE_DEVIATION).tolist()
    # A few rows do not show the usual range, so that a real 9 or 99 would stand out among them.
    usual = low, max(high, _LARGEST_PLAUSIBLE)
    return sorted({*_outer_codes(values, counts, len(numbers), set()), *far_codes(values, counts, usual)})


def clear_codes_among(numbers: Numbers) -> tuple[float, ...]:
    """Return the frequent codes that need no question, because they are customary and far from all other values.

    A column that they would leave mostly empty has none: such a number is its usual value.
    """
    sample = numbers[:: len(numbers) // _SAMPLED_ROWS + 1].astype(np.float64)
    filled = sample[~np.isnan(sample)]
    if not len(filled) or not (_is_customary(float(filled.min())) or _is_customary(float(filled.max()))):
        return ()
    values, counts = np.unique(filled, return_counts=True)
    codes = [*filter(_is_customary, _outer_codes(values, counts, len(filled), set()))]
    other_rows = counts[~np.isin(values, codes)].sum()
    return tuple(float(_text(code)) for code in sorted(codes)) if other_rows > _MAX_SHARE * len(sample) else ()


def _is_customary(value: float) -> bool:
    # -1 often means "never".
    return is_usual_code(value) or value in (-7, -8, -9)


def _far_codes_in(column: Column, declared: Sequence[float], usual: tuple[float, float]) -> list[float]:
    """Return the `far_codes` in all rows of a column. Its sample would miss a rare one."""
    numbers = _in_all_rows(column)
    numbers = numbers[np.isfinite(numbers) & ~np.isin(numbers, declared)]
    # Counting the values of a long column is slow, and its two ends rule out most columns.
    if not len(numbers) or not (may_be_code(float(numbers.max())) or may_be_code(float(numbers.min()))):
        return []
    return far_codes(*np.unique(numbers, return_counts=True), usual)


def _in_all_rows(column: Column) -> Numbers:
    """Return the numbers of a column in all rows of the site's tables. The examples of a long table are only some."""
    if column.is_in_array:
        return column.values
    tables = {id(part.origin.contents): part.origin.contents for part in column.survey.parts if part.origin}
    return np.concatenate([contents[column.name].numbers for contents in tables.values()], dtype=float)


def _code_in_schema(entry: NumberColumn | ContinuousLabel, column: Column, codes: Sequence[float]) -> Finding:
    rows = int(np.count_nonzero(np.isin(_in_all_rows(column), codes)))
    texts = [*map(_text, codes)]
    evidence = f"{column.name} is {' or '.join(texts)} in {number_of(rows, 'rows')}, far from its other values"
    is_label = isinstance(entry, ContinuousLabel)
    way = f'ask the coordinator to add "gap_codes": [{", ".join(texts)}] to this column in schema.json'
    found = finding(CODES, evidence, f"if that means a missing value, {way}", doubtful=is_label)
    return found.model_copy(update={"column": entry.name, "codes": tuple(map(float, texts))})


def _numeric_inputs(survey: Survey) -> list[Column]:
    return [column for column in survey.inputs if column.content.kind == "number" and not column.is_date]


def _frequent_codes(columns: Sequence[Column]) -> tuple[list[_Code], list[_Code]]:
    """Return the codes that each column shows by itself, and all codes after a second, more lenient look for those."""
    clear_codes = [code for column in columns for code in _codes_in(column, confirmed=set())]
    if not clear_codes:
        return [], []
    confirmed = {code.value for code in clear_codes}
    return clear_codes, [code for column in columns for code in _codes_in(column, confirmed)]


def _evidence(codes: Sequence[_Code], clear_codes: Sequence[_Code]) -> str:
    """Describe the most frequent code among the columns that the first pass has found, and name the other columns."""
    clear_columns = {code.column for code in clear_codes}
    candidates = [code for code in codes if code.column in clear_columns]
    example = max(candidates, key=lambda code: code.share)
    column = example.column
    missing = [np.inf, *(code.value for code in clear_codes)]
    rest = column.values[~np.isin(column.values, missing)]
    evidence = (
        f"{column.name} is {_text(example.value)} in {example.share:.0%} of the examples, and otherwise "
        f"{rest.min():g} to {rest.max():g}"
    )
    others = dict.fromkeys(code.column.name for code in codes if code.column is not column)
    if others:
        evidence += f" (likewise {listed(others)})"
    return evidence


def _option_values(codes: Sequence[_Code], columns: Sequence[Column], label: str) -> list[str]:
    """Return the values for `--gap-code`. One without a column applies to all inputs, but not to the label."""

    def is_always_code(value: float) -> bool:
        return all(_Code(column, value) in codes for column in columns if value in column.tally.values)

    texts = []
    for column, value in codes:
        # A column of arrays is checked element by element. The option names the whole column, so x[3] becomes x.
        name = column.name.rpartition("[")[0] if column.is_in_array else column.name
        # A bare 0 is never advised, because it is a real value in too many columns.
        needs_column = len(codes) <= _FEW_CODES or value == 0 or name == label
        if needs_column or not is_always_code(value):
            texts.append(f"{name}={_text(value)}")
        else:
            texts.append(f"{value:.7g}")
    return list(dict.fromkeys(texts))[:MAX_NAMED]


def _text(code: float) -> str:
    """Return a code as it was written, also if it was stored as float32."""
    was_float32 = not code.is_integer() and float(np.float32(code)) == code
    return str(as_text(np.float32(code) if was_float32 else code))


def _codes_in(column: Column, confirmed: set[float]) -> Iterator[_Code]:
    for value in _outer_codes(*column.tally, len(column.survey.sample), confirmed):
        yield _Code(column, value)


def _outer_codes(values: Numbers, counts: Indices, all_rows: int, confirmed: set[float]) -> Iterator[float]:
    """Yield the codes among a column's smallest values, then among its largest. `confirmed` are codes elsewhere."""
    for is_low in (True, False):
        # Try the outermost three values together, then two, then one. Two others must remain, to measure their step.
        for size in range(_MAX_ADJACENT_CODES, 0, -1):
            if len(values) - size < 2:
                continue
            suspects = values[:size].tolist()
            rows = int(counts[:size].sum())
            is_confirmed = confirmed.issuperset(suspects)
            fewest_rows = max(_MIN_ROWS_PER_CODE * size, all_rows / _RAREST_ONE_IN)
            if rows < fewest_rows and not is_confirmed:
                continue
            end = _End(suspects, rows, values[size:], counts[size:], is_low, is_confirmed)
            if end.has_codes():
                yield from suspects
                values = end.rest
                counts = end.rest_counts
        # Bring the largest values to the front, to judge the other end.
        values = values[::-1]
        counts = counts[::-1]


@dataclass
class _End:
    """The outermost values at one end of a column.

    Attributes:
        suspects: the values that may be codes, the outermost first.
        rows: the number of sampled rows that have one of them.
        rest, rest_counts: the other distinct values, the nearest first, and the rows of each.
        is_low: whether the suspects are the smallest values.
        is_confirmed: whether all suspects are clearly codes in some column.
    """

    suspects: list[float]
    rows: int
    rest: Numbers
    rest_counts: Indices
    is_low: bool
    is_confirmed: bool

    def __post_init__(self) -> None:
        self.distance = abs(self.rest[0] - self.suspects[-1])
        self.rest_range = abs(self.rest[-1] - self.rest[0])
        self.share = self.rows / (self.rows + self.rest_counts.sum())
        self.is_single_beside_many = len(self.suspects) == 1 and len(self.rest) >= _MANY_VALUES

    def has_codes(self) -> bool:
        """Return whether the suspects are codes. One of the four rules below applies, and may accept them as such."""
        if self.is_low and self.suspects == [0]:
            return self._is_impossible_zero()
        if self.is_low and self.suspects[-1] < 0 <= self.rest[0]:
            return self._are_negative_codes()
        if self.is_confirmed or all(map(is_usual_code, self.suspects)):
            return self._are_usual_codes()
        return self._is_distant_code()

    def _is_impossible_zero(self) -> bool:
        """Accept 0 below a narrow bell of measurements, but not below amounts that spread widely."""
        if not self.is_single_beside_many or self.distance <= _ZERO_STEPS * np.median(np.diff(self.rest)):
            return False
        if self.is_confirmed:
            return bool(self.share < _MAX_CONFIRMED_ZERO_SHARE)
        ranks = _ONE_DEVIATION * self.rest_counts.sum()
        low, median, high = self.rest[np.searchsorted(self.rest_counts.cumsum(), ranks)]
        deviation = (high - low) / 2
        is_far = median > _ZERO_DEVIATIONS * deviation and self.distance > deviation
        return bool(is_far and self.share < _MAX_ZERO_SHARE)

    def _are_negative_codes(self) -> bool:
        """Accept a column's only negative numbers, unless they merely begin a scale such as -1, 0, 1."""
        is_apart = self.distance > _NEGATIVE_STEPS * (self.rest[1] - self.rest[0])
        is_spike = self.is_single_beside_many and self.rows > _SPIKE * self.rest_counts[0]
        if not (is_apart or is_spike):
            return False
        if all(value.is_integer() for value in self.suspects):
            return True
        # A negative fraction needs more evidence, because standardising turns a column's many real zeros into one.
        return bool(self.distance > self.rest_range and self.share < _MAX_SHARE)

    def _are_usual_codes(self) -> bool:
        """Accept numbers such as 99, unless the other values come close to them."""
        mean_step = np.abs(np.diff(self.rest)).mean()
        return bool(self.distance > max(self.rest_range / _USUAL_CODE_PARTS, _USUAL_CODE_STEPS * mean_step))

    def _is_distant_code(self) -> bool:
        """Accept any single number, such as 65535, that is very far from a measurement."""
        is_far = self.distance > _FAR_RANGES * self.rest_range
        return bool(self.is_single_beside_many and is_far and self.share < _MAX_SHARE)
