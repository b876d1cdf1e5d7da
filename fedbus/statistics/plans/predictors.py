"""Build the linear predictor that a validation scores. Each column of the design must get exactly one coefficient."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from fedbus.data.wording import quoted, some_of
from fedbus.statistics.plans.formulas import ModelFormula
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, nearest
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.plans.values import Value, joined
from fedbus.statistics.studies.expressions import Constant, Expression, Groups, call
from fedbus.statistics.studies.limits import MAX_MODEL_COEFFICIENTS
from fedbus.statistics.studies.models.design import INTERCEPT, DesignColumn, UsedLevels, design_columns, factors_of
from fedbus.statistics.studies.plan import PlanTerm, Regression


class GivenCoefficient(NamedTuple):
    """A coefficient under its name in R. Only an earlier fit's file tells its ``reference``."""

    name: str
    estimate: float
    reference: str | None = None


def with_predictor(formula: ModelFormula, given: Sequence[GivenCoefficient], place: Place, scope: Scope) -> Regression:
    """Return the regression whose only term is the linear predictor. ``place`` is that of the coefficients."""
    regression = formula.regression
    used = _fewer_levels(formula, given)
    design = design_columns(regression.terms, used)
    columns = {column.name: column for column in design}
    if len(columns) < len(design):
        raise MistakeError("two coefficients of the formula have the same name; rename a category")
    names = [*columns] if regression.family == "cox" else [INTERCEPT, *columns]
    if len(given) > len(names) + MAX_MODEL_COEFFICIENTS:
        raise MistakeError(f"the formula has only {len(names)} coefficients, but {len(given):,} are given")
    estimates: dict[str, float] = {}
    with Mistakes() as mistakes:
        for coefficient in given:
            with mistakes.at(place / coefficient.name):
                name = _name_in_design(coefficient.name, names, formula)
                if name in estimates:
                    raise MistakeError(f"{quoted(name)} has two coefficients")
                estimates[name] = coefficient.estimate
                if name in columns and coefficient.reference is not None:
                    _check_reference(columns[name], coefficient.reference, formula)
        lacking = [repr(name) for name in names if name not in estimates]
        if lacking:
            advice = "give each one, and declare the categories with the original model's reference first"
            mistakes.add(f"there is no coefficient for {some_of(lacking)}; {advice}", place)
    summands: list[Expression] = [Constant(value=estimates.get(INTERCEPT, 0))]
    summands += [
        call("*", estimates[column.name], *(coding.expression for coding in column.codings)) for column in design
    ]
    for factor, levels in used.items():
        # This is 0 for these levels, and unfit for the others, which would otherwise count as the reference.
        summands.append(Groups(of=factor.expression, groups=(tuple(levels),)))
        others = some_of([quoted(level) for index, level in enumerate(factor.levels) if index not in levels])
        scope.note(f"the earlier fit has no {factor.text} = {others}; its validation's 'where' must exclude such rows")
    total = joined("+", summands)
    predictor = scope.variable(Value("number", total, "linear predictor"), total)
    return regression.model_copy(update={"terms": (PlanTerm(variables=(predictor,)),)})


def _fewer_levels(formula: ModelFormula, given: Sequence[GivenCoefficient]) -> UsedLevels:
    """Return the levels that an earlier fit names, for the factors that have more in this plan."""
    references = {
        _bare(name): coefficient.reference for coefficient in given for name in _spellings(coefficient.name, formula)
    }
    terms = formula.regression.terms
    named = {factor: set[str | None]() for factor in factors_of(*terms)}
    for column in design_columns(terms):
        reference = references.get(_bare(column.name))
        if reference is None:
            continue
        codings = [coding for coding in column.codings if coding.level is not None]
        for coding in codings:
            named[coding.variable].add(coding.named(coding.level))
        compared = [coding.variable for coding in codings if coding.reference is not None]
        for factor, word in zip(compared, reference.split(", ", len(compared) - 1), strict=False):
            named[factor].add(level_named(formula.values[factor.text], word))
    used = {factor: sorted(map(factor.levels.index, filter(None, names))) for factor, names in named.items()}
    return {factor: levels for factor, levels in used.items() if 1 < len(levels) < len(factor.levels)}


def level_named(value: Value, word: str) -> str | None:
    """Return the level that a word names in any spelling, such as "yes" for Y. It must name all of it."""
    found = value.matching(word)
    if not found:
        return None
    level = found[0].name
    return level if found == value.matching(level) else None


def _name_in_design(given: str, names: Sequence[str], formula: ModelFormula) -> str:
    if given in names:
        return given
    spellings = {*map(_bare, _spellings(given, formula))}
    matches = [name for name in names if _bare(name) in spellings]
    if len(matches) == 1:
        return matches[0]
    raise MistakeError(f"the formula has no coefficient {quoted(given)}{nearest(given, names)}")


def _spellings(given: str, formula: ModelFormula) -> Iterator[str]:
    yield given
    if ":" in given:
        # Each level of an interaction can have another spelling. The last one is the plan's.
        yield ":".join([*_spellings(part, formula)][-1] for part in given.split(":"))
    for text, value in formula.values.items():
        if given.startswith(text) and (level := level_named(value, given.removeprefix(text))):
            yield text + level


def _bare(name: str) -> str:
    return "".join(name.split()).replace("`", "").replace("'", '"')


def _check_reference(column: DesignColumn, reference: str, formula: ModelFormula) -> None:
    factors = [formula.values[coding.variable.text] for coding in column.codings if coding.reference is not None]
    words = reference.split(", ", len(factors) - 1)
    levels = [level_named(factor, word) or word for factor, word in zip(factors, words, strict=False)]
    is_respelt = bool(factors) and ", ".join(levels) == column.reference
    if reference != column.reference and not is_respelt:
        raise MistakeError(
            f"the earlier fit compares {column.name} with {quoted(reference)}, but this plan with "
            f"{quoted(column.reference)}; declare the same categories, with the same one first"
        )
