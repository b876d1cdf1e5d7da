"""Replace R's names of derived groups, such as "(60,75]" and "TRUE", with words for readers.

Plans, results and CSV files keep R's names, because programs and validations match them.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, product

from fedbus.statistics.studies.expressions import Bands, Call, Constant, Expression, Groups
from fedbus.statistics.studies.models.design import term_name
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CurvesEntry,
    Entry,
    ModelEntry,
    PlanTerm,
    PlanVariable,
    SiteEffectsEntry,
)
from fedbus.statistics.studies.results import AnalysisResult, RefusedResult, StudyResult
from fedbus.statistics.studies.results.comparisons import SiteEffectsResult
from fedbus.statistics.studies.results.descriptions import BaselineResult, CurvesResult
from fedbus.statistics.studies.results.models import ModelResult

_Names = dict[str, str]
_TRUTH = {"FALSE": "no", "TRUE": "yes"}
_INTERVAL = re.compile(r"[(\[] ?(-?Inf|[-+.\de]+), ?(Inf|[-+.\de]+)[)\]]")
_AND = " and "


def with_readable_names(study: StudyResult) -> StudyResult:
    """Return a study whose results name their groups in words. Its plan is unchanged."""
    return study.model_copy(update={"results": tuple(map(_renamed, study.plan.entries, study.results, strict=False))})


def level_names(variable: PlanVariable) -> _Names:
    """Return the words for each level of a variable. Those that the plan itself has named stay."""
    return _level_names(variable.expression, variable.levels)


def group_names(by: PlanVariable | None) -> _Names:
    """Return the words for the groups that have R's names. They stand alone, so each names its variable."""
    if by is None:
        return {}
    if combined := _combined_names(by.expression, by.label, by.levels):
        return combined
    return {level: f"{by.label}: {name}" for level, name in level_names(by).items() if name != level}


def _level_names(expression: Expression, levels: Sequence[str]) -> _Names:
    if {*levels} == _TRUTH.keys():
        return dict(_TRUTH)
    names = dict(zip(levels, levels, strict=True))
    order: Sequence[float] = range(len(levels))
    # relevel() and factor() put the bands into another order.
    while isinstance(expression, Groups) and all(len(group) == 1 for group in expression.groups):
        if not all(index in range(len(expression.groups)) for index in order):
            return names
        order = [expression.groups[int(index)][0] for index in order]
        expression = expression.of
    if isinstance(expression, Bands) and all(map(_INTERVAL.fullmatch, levels)):
        by_index: dict[float, str] = dict(enumerate(_band_names(expression)))
        names = {level: by_index.get(index, level) for level, index in zip(levels, order, strict=True)}
    return names


def _band_names(bands: Bands) -> Iterator[str]:
    """Yield words from the exact limits, of which R's names have only three digits."""
    limits = bands.limits
    for low, high in pairwise(limits):
        has_low = not bands.is_right_closed or (bands.includes_ends and low == limits[0])
        has_high = bands.is_right_closed or (bands.includes_ends and high == limits[-1])
        start, end = (f"{limit:,.15g}".replace("-", "\N{MINUS SIGN}") for limit in (low, high))
        if math.isinf(low) and math.isinf(high):
            yield "any value"
        elif math.isinf(low):
            yield f"{end} or less" if has_high else f"under {end}"
        elif math.isinf(high):
            yield f"{start} or more" if has_low else f"over {start}"
        else:
            yield f"{'' if has_low else 'over '}{start} to {'' if has_high else 'under '}{end}"


def _combined_names(expression: Expression, label: str, levels: Sequence[str]) -> _Names:
    """Return words for the groups of ``factors.crossed``, such as "arm=A, sex=F", or none for any other factor."""
    match expression:
        case Call(function="+", operands=(Call(function="*", operands=(first, Constant())), last)):
            pass
        case _:
            return {}
    words = label.split(_AND)
    # A label can contain "and" itself.
    for count in range(1, len(words)):
        first_label, last_label = _AND.join(words[:count]), _AND.join(words[count:])
        parts = [level.rpartition(f", {last_label}=") for level in levels]
        if all(separator for _, separator, _ in parts):
            firsts, _, lasts = (list(dict.fromkeys(column)) for column in zip(*parts, strict=True))
            of_first = _combined_names(first, first_label, firsts) or _labelled(first, first_label, firsts)
            of_last = _labelled(last, last_label, lasts)
            return {level: f"{of_first[a]}; {of_last[b]}" for level, (a, _, b) in zip(levels, parts, strict=True)}
    return {}


def _labelled(expression: Expression, label: str, parts: Sequence[str]) -> _Names:
    levels = [part.removeprefix(f"{label}=") for part in parts]
    names = _level_names(expression, levels)
    return {part: f"{label}: {names[level]}" for part, level in zip(parts, levels, strict=True)}


def _cell_names(variables: Sequence[PlanVariable]) -> _Names:
    """Return the words for each combination of the factors' levels, as a coefficient lists them."""
    factors = [level_names(variable) for variable in variables if variable.levels]
    cells = product(*(names.items() for names in factors))
    return {", ".join(level for level, _ in cell): ", ".join(name for _, name in cell) for cell in cells}


def _contrast_names(term: PlanTerm) -> _Names:
    """Return the words for the levels and the references of a term's coefficients."""
    compared = [variable for index, variable in enumerate(term.variables) if index not in term.with_reference]
    return _cell_names(compared) | _cell_names(term.variables)


def _renamed(entry: Entry, result: AnalysisResult | RefusedResult) -> AnalysisResult | RefusedResult:
    match entry, result:
        case BaselineEntry(), BaselineResult():
            return _renamed_baseline(entry, result)
        case CurvesEntry(), CurvesResult():
            groups = group_names(entry.by)
            curves = [curve.model_copy(update={"group": _name(groups, curve.group)}) for curve in result.curves]
            return result.model_copy(update={"curves": tuple(curves)})
        case ModelEntry(), ModelResult():
            return _renamed_model(entry, result)
        case SiteEffectsEntry(), SiteEffectsResult():
            names = _contrast_names(entry.regression.terms[entry.term])
            effects = [one.model_copy(update={"label": _renamed_contrast(one.label, names)}) for one in result.effects]
            return result.model_copy(update={"effects": tuple(effects)})
    return result


def _renamed_baseline(entry: BaselineEntry, result: BaselineResult) -> BaselineResult:
    groups = group_names(entry.by)
    levels = {variable.text: level_names(variable) for variable in entry.variables}
    lines = [one.model_copy(update={"level": _name(levels.get(one.variable, {}), one.level)}) for one in result.lines]
    renamed = tuple(_name(groups, group) for group in result.groups)
    return result.model_copy(update={"groups": renamed, "lines": tuple(lines)})


def _renamed_model(entry: ModelEntry, result: ModelResult) -> ModelResult:
    terms = entry.regression.terms
    by_term = {term_name(term): _contrast_names(term) for term in terms}
    by_variable = {variable.text: level_names(variable) for term in terms for variable in term.variables}
    coefficients = []
    for coefficient in result.coefficients:
        names = by_term.get(coefficient.term, {})
        renamed = {"level": _name(names, coefficient.level), "reference": _name(names, coefficient.reference)}
        coefficients.append(coefficient.model_copy(update=renamed))
    levels = [one.model_copy(update={"level": _name(by_variable[one.variable], one.level)}) for one in result.levels]
    return result.model_copy(update={"coefficients": tuple(coefficients), "levels": tuple(levels)})


def _renamed_contrast(label: str, names: Mapping[str, str]) -> str:
    """Rename the levels in a label such as "Age: (60,75] vs (0,60]"."""
    term, separator, contrast = label.rpartition(": ")
    return term + separator + " vs ".join(_name(names, level) for level in contrast.split(" vs "))


def _name(names: Mapping[str, str], level: str) -> str:
    return names.get(level, level)
