"""Translate literals and the allowed functions of R, and say what to write instead of other functions."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import cast

from fedbus.data.wording import quoted
from fedbus.statistics.plans import factors
from fedbus.statistics.plans.literals import number_at
from fedbus.statistics.plans.mistakes import MistakeError, each, nearest
from fedbus.statistics.plans.operators import chained, computed, prefixed
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.plans.values import Resolver, Value, categories_named, condition, constant
from fedbus.statistics.studies.expressions import Constant, FunctionName, Missing, call

ROLES = ("offset", "strata", "cluster")
"""The functions that give a term of a formula another role."""
_DAYS_BY_UNIT = {'"days"': 1, '"weeks"': 7}
_INSTEAD = {
    **dict.fromkeys(
        ("s", "te", "ns", "bs", "rcs", "pspline"),
        "write bands as cut(x, c(0, 60, Inf)), a curve as x + I(x^2), or a bend as x + pmax(x - 60, 0)",
    ),
    **dict.fromkeys(("scale", "mean", "median", "sd", "quantile"), "write the numbers out, as in I((age - 65)/10)"),
    **dict.fromkeys(("ordered", "as.ordered", "as.character", "C"), "write factor(x)"),
    **dict.fromkeys(("c", "seq"), "write x %in% c(1, 2)"),
    **dict.fromkeys(("if_else", "case_when"), "write ifelse(condition, a, b)"),
    **dict.fromkeys(ROLES, "add it to a model's formula as a term of its own"),
    "Surv": "it can only be the outcome of a formula",
    "poly": "write x + I(x^2)",
    "cbind": "give each patient a row, or model a count with the family poisson and offset(log(n))",
    "frailty": "write + cluster(id); Cox's model is always stratified by site",
    "tt": "write strata(x) for a factor whose hazards are not proportional",
    "interaction": "write a:b in a model, or a + b for curves",
    "as.integer": "write as.numeric(x) or floor(x)",
    "round": "write floor(x + 0.5)",
    "min": "write pmin(a, b)",
    "max": "write pmax(a, b)",
    "ln": "write log(x)",
    "not": "write !",
    "between": "write x >= a & x <= b",
    "complete.cases": "write !is.na(a) & !is.na(b)",
}


def value_of(node: Node, scope: Resolver) -> Value:
    """Return the value of any node but a variable's name."""
    match node.kind:
        case "number":
            return constant(number_at(node))
        case "text":
            return Value("text", Constant(value=0), categories=categories_named([node.word]))
        case "reserved" if node.word == "NA":
            return Value("number", Missing())
        case "reserved" if node.word == "Inf":
            raise MistakeError("Inf can only be a limit in cut()")
        case "reserved":
            return condition(Constant(value=number_at(node)))
        case "brackets":
            return scope.value(node.operands[0])
        case "prefix":
            return prefixed(node, scope)
        case "chain":
            return chained(node, scope)
    if node.word in _INSTEAD:
        raise MistakeError(f"{node.word}() is not supported here; {_INSTEAD[node.word]}")
    if node.word not in _FUNCTIONS:
        advice = nearest(node.word, [*_FUNCTIONS, *ROLES, "Surv"])
        raise MistakeError(f"there is no function {quoted(node.word)}{advice}")
    return _FUNCTIONS[node.word](node, scope)


def _argument(node: Node, scope: Resolver) -> Value:
    return scope.value(node.only_argument())


def _of_number(node: Node, scope: Resolver) -> Value:
    value = _argument(node, scope)
    return computed(call(cast("FunctionName", node.word), value.as_number()), value)


def _log(node: Node, scope: Resolver) -> Value:
    arguments = node.arguments("x", optional=["base"])
    value = scope.value(arguments["x"])
    logarithm = call("log", value.as_number())
    if base := arguments.get("base"):
        logarithm = call("/", logarithm, call("log", scope.value(base).as_number()))
    return computed(logarithm, value)


def _extreme(node: Node, scope: Resolver) -> Value:
    if any(node.tags) or len(node.operands) < 2:
        raise MistakeError(f"write {node.word}(a, b); to skip a missing value, use ifelse(is.na(a), b, …)")
    function = cast("FunctionName", node.word)
    values = each(scope.value, node.operands)
    if any(value.kind == "date" for value in values):
        return Value("date", call(function, *each(Value.as_days, values)), is_varied=True)
    # pmin(visits, 1) has only two values, however many visits there are.
    return Value("number", call(function, *each(Value.as_number, values)))


def _is_missing(node: Node, scope: Resolver) -> Value:
    return condition(call("is.na", scope.without_categories(node.only_argument()).expression))


def _chosen(node: Node, scope: Resolver) -> Value:
    arguments = node.arguments("test", "yes", "no")
    question, yes, no = each(scope.value, [arguments["test"], arguments["yes"], arguments["no"]])
    test = question.as_condition()
    filled = [branch for branch in (yes, no) if not branch.is_missing]
    kinds = {branch.kind for branch in filled}
    if "date" in kinds:
        return Value("date", call("ifelse", test, yes.as_days(), no.as_days()), is_varied=True)
    if "text" in kinds or kinds == {"factor"}:
        return factors.chosen_category(test, yes, no)
    expression = call("ifelse", test, yes.as_number(), no.as_number())
    if kinds == {"condition"}:
        return condition(expression)
    value = replace(computed(expression, yes, no), is_flag=all(branch.is_flag for branch in filled))
    if all(branch.numbers for branch in filled):
        return replace(value, numbers=tuple(sorted({*yes.numbers, *no.numbers})))
    return value


def _as_numeric(node: Node, scope: Resolver) -> Value:
    value = _argument(node, scope)
    if not value.categories:
        return replace(value, kind="number")
    numbers = tuple(sorted({*value.numeric_codes}))
    is_varied = len(numbers) > 2
    return Value(
        "number", value.as_number(), label=value.label, numbers=numbers, is_flag=numbers == (0, 1), is_varied=is_varied
    )


def _as_date(node: Node, scope: Resolver) -> Value:
    if len(node.operands) > 1:
        raise MistakeError("delete the format, because each site recognises that of its dates")
    value = _argument(node, scope)
    days = value.as_days()
    # A cell can have a time of day.
    whole_days = days if isinstance(days, Constant) else call("floor", days)
    return Value("date", whole_days, label=value.label, is_varied=value.is_varied)


def _time_between(node: Node, scope: Resolver) -> Value:
    arguments = node.arguments("time1", "time2", optional=["units"])
    end, start = each(scope.value, [arguments["time1"], arguments["time2"]])
    unit = _DAYS_BY_UNIT.get(arguments["units"].text) if "units" in arguments else 1
    if unit is None:
        raise MistakeError('the units must be "days" or "weeks"; for years, write (end - start)/365.25')
    days = call("-", end.as_days(), start.as_days())
    return computed(days if unit == 1 else call("/", days, unit), end, start)


_FUNCTIONS: dict[str, Callable[[Node, Resolver], Value]] = {
    "I": _argument,
    "log": _log,
    "cut": factors.cut,
    "factor": factors.factor,
    "relevel": factors.relevel,
    "ifelse": _chosen,
    "is.na": _is_missing,
    **dict.fromkeys(("sqrt", "exp", "abs", "floor", "log2", "log10", "log1p"), _of_number),
    **dict.fromkeys(("pmin", "pmax"), _extreme),
    "as.factor": factors.factor,
    "as.numeric": _as_numeric,
    "as.Date": _as_date,
    "difftime": _time_between,
}
