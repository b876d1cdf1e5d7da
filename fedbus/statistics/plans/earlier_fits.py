"""Read the ``coefficients.csv`` of a plan or of ``--model linear``, and check that it models the same outcome."""

from __future__ import annotations

import csv
import io
import math
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.data.encodings import decode, read_limited
from fedbus.data.wording import quoted
from fedbus.statistics.plans.formulas import ModelFormula
from fedbus.statistics.plans.mistakes import MistakeError, each, nearest
from fedbus.statistics.plans.predictors import GivenCoefficient, level_named
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.plans.values import Value, are_yes_and_no, truth_of
from fedbus.statistics.studies.expressions import columns_of
from fedbus.statistics.studies.models.design import INTERCEPT

Row = Mapping[str, str]
_OF_A_PLAN = {"model", "name", "reference", "estimate", "outcome", "family"}
_OF_A_LINEAR_FIT = {"outcome", "column", "level", "reference", "unit", "estimate"}
_FAMILIES_BY_RATIO = {"odds_ratio": "binomial", "hazard_ratio": "cox"}
_SPREADSHEET_GUARD = re.compile(r"^'(?=[-+=@])")
_COPY_THEM = "if you mean that, write the coefficients into the analysis plan"


def read_coefficients(path: Path, model: str | None, formula: ModelFormula, scope: Scope) -> list[GivenCoefficient]:
    """Return the coefficients of an earlier fit. ``model`` chooses among those of a plan."""
    rows = _read_rows(path)
    header = {*rows[0]} if rows else set()
    if header >= _OF_A_PLAN:
        rows = _of_model(rows, model)
        _pass_on_warnings(rows[0].get("notes"), formula, scope)
        _check_same("family", rows[0]["family"], formula.regression.family)
        if _in_one_spelling(rows[0]["outcome"]) != _in_one_spelling(formula.regression.modelled):
            _check_same("outcome", rows[0]["outcome"], formula.regression.modelled)
        if formula.regression.family != "cox" and all(row["name"] != INTERCEPT for row in rows):
            raise MistakeError("the earlier fit has no common intercept, so it predicts nothing; fit it without + site")
        return [GivenCoefficient(row["name"], _estimate(row), row["reference"]) for row in rows]
    if not header >= _OF_A_LINEAR_FIT:
        raise MistakeError(f"{path} is not a coefficients.csv as fedbus report writes it; write the report again")
    if model is not None:
        raise MistakeError(f"{path} has only one model; delete the key model")
    _check_linear_outcome(rows, formula, scope)
    _pass_on_warnings(rows[0].get("warning"), formula, scope)
    return each(lambda row: _of_linear_fit(row, formula, scope), rows)


def _pass_on_warnings(warnings: str | None, formula: ModelFormula, scope: Scope) -> None:
    # The text itself stays in the file, because it is about the sites of another study.
    if warnings:
        scope.note(f"the given coefficients for {formula.regression.modelled} have warnings or notes in their file")


def _read_rows(path: Path) -> list[Row]:
    try:
        if not path.is_file():
            raise MistakeError(f"there is no file {path}; a relative path begins in the plan's folder")
        lines = filter(None, csv.reader(io.StringIO(decode(read_limited(path)).text)))
        header = next(lines, [])
        cells = [[_SPREADSHEET_GUARD.sub("", cell) for cell in line] for line in lines]
    except (OSError, ValueError, csv.Error) as error:
        raise MistakeError(f"{path} cannot be read: {error}") from None
    if any(len(line) != len(header) for line in cells):
        return []
    return [dict(zip(header, line, strict=True)) for line in cells]


def _of_model(rows: Sequence[Row], model: str | None) -> list[Row]:
    models = list(dict.fromkeys(row["model"] for row in rows))
    if model is None and len(models) > 1:
        raise MistakeError(f'the file has several models, so add model = "NAME"{nearest("", models)}')
    if model is not None and model not in models:
        raise MistakeError(f"the file has no model {quoted(model)}{nearest(model, models)}")
    return [row for row in rows if model in (None, row["model"])]


def _estimate(row: Row) -> float:
    try:
        estimate = float(row["estimate"])
    except ValueError:
        estimate = math.nan
    if not math.isfinite(estimate):
        raise MistakeError(f"the file has the estimate {quoted(row['estimate'])}, which is not a number")
    return estimate


def _in_one_spelling(modelled: str) -> tuple[str, object]:
    """Return the same for died=1 and died=yes."""
    name, _, level = modelled.rpartition("=")
    truth = truth_of(level) if name else None
    return name, level if truth is None else truth


def _check_same(subject: str, earlier: str, planned: str) -> None:
    if earlier != planned:
        raise MistakeError(f"the earlier fit has the {subject} {earlier!r}, but this has {planned!r}; {_COPY_THEM}")


def _check_linear_outcome(rows: Sequence[Row], formula: ModelFormula, scope: Scope) -> None:
    """Compare what such a file tells: the modelled class, or else the name of the outcome or the time."""
    regression = formula.regression
    family = next((family for ratio, family in _FAMILIES_BY_RATIO.items() if ratio in rows[0]), "gaussian")
    _check_same("family", family, regression.family)
    _check_same("offset", "", regression.offset.text if regression.offset else "")
    earlier, *others = {row["outcome"] for row in rows}
    if others:
        raise MistakeError("the earlier fit has more than two classes; fit one of them against the rest")
    if family != "binomial":
        _check_same("outcome", earlier, regression.outcome.text.strip("`"))
    elif not _models_class(earlier, formula, scope):
        _check_same("outcome", earlier, regression.modelled)
    if family != "gaussian":
        scope.note(
            f"the file of a linear fit does not name its event's column; check that it models {regression.modelled}"
        )


def _models_class(word: str, formula: ModelFormula, scope: Scope) -> bool:
    node = formula.left_side
    if node.joins("=="):
        return node.operands[1].word == word
    value = scope.value(node)
    if node.kind != "name" or value.kind == "condition":
        # Its TRUE can stand for either class.
        return False
    return level_named(value, word) == value.levels[1] if value.categories else bool(truth_of(word))


def _of_linear_fit(row: Row, formula: ModelFormula, scope: Scope) -> GivenCoefficient:
    column, level, reference = row["column"], row["level"], row["reference"]
    if column == INTERCEPT.lower():
        return GivenCoefficient(INTERCEPT, _estimate(row))
    value = _input_named(column, formula)
    if value.kind == "date":
        raise MistakeError(
            f"the earlier fit counts {column} in {row['unit']}; subtract that date, and copy the numbers"
        )
    if value.categories:
        return GivenCoefficient(value.text + level, _estimate(row), reference)
    if level and not (are_yes_and_no([level, reference]) and truth_of(level)):
        raise MistakeError(f"the earlier fit has categories of {column}; declare them in [variables]")
    for name in columns_of(value.expression):
        if row["unit"] and (unit := scope.declared_column(name).unit):
            _check_same("unit", row["unit"], unit)
    return GivenCoefficient(value.text, _estimate(row))


def _input_named(column: str, formula: ModelFormula) -> Value:
    for text, value in formula.values.items():
        if text.replace("`", "") in (column, f"factor({column})", f"as.factor({column})"):
            return value
    raise MistakeError(f"the earlier fit has the column {quoted(column)}; add it to the formula as a plain term")
