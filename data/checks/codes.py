"""Find codes for missing values among numbers, such as -9, 999, or a blood pressure of 0."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.data.checks.advice import MAX_NAMED, finding, repeated
from fedbus.data.checks.far_codes import far_codes, may_be_code
from fedbus.data.checks.survey import Column, Numbers, Survey
from fedbus.data.findings import CODES, Finding
from fedbus.data.tables.missing_codes import ONE_DEVIATION, code_text, outer_codes
from fedbus.data.tables.schema import ContinuousLabel, NumberColumn
from fedbus.data.wording import listed, number_of

_LARGEST_PLAUSIBLE = 99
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
    low, _, high = np.quantile(numbers, ONE_DEVIATION).tolist()
    # A few rows do not show the usual range, so that a real 9 or 99 would stand out among them.
    usual = low, max(high, _LARGEST_PLAUSIBLE)
    return sorted({*outer_codes(values, counts, len(numbers), set()), *far_codes(values, counts, usual)})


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
    texts = [*map(code_text, codes)]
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
        f"{column.name} is {code_text(example.value)} in {example.share:.0%} of the examples, and otherwise "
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
            texts.append(f"{name}={code_text(value)}")
        else:
            texts.append(f"{value:.7g}")
    return list(dict.fromkeys(texts))[:MAX_NAMED]


def _codes_in(column: Column, confirmed: set[float]) -> Iterator[_Code]:
    for value in outer_codes(*column.tally, len(column.survey.sample), confirmed):
        yield _Code(column, value)
