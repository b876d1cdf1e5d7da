"""Make factors as R's functions do, with the same names for their levels."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from itertools import pairwise, product

from fedbus.data.wording import number_of, short
from fedbus.statistics.plans.literals import codes_in, is_switched_on, number_at, numbers_at
from fedbus.statistics.plans.mistakes import MistakeError, each, located
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.plans.values import Category, Resolver, Value, categories_named, code_text, sorted_as_in_r
from fedbus.statistics.studies.expressions import Bands, Constant, Expression, Groups, call
from fedbus.statistics.studies.limits import MAX_LEVELS

_LABEL_DIGITS = 3
_MOST_DIGITS = 17
"""R prints breaks with the fewest digits from three on that tell them apart. This many always do."""


def as_factor(value: Value, scope: Resolver) -> Value:
    """Return a value with levels. Those of a number are the values that the summaries show."""
    if value.categories:
        return value
    if value.is_flag:
        return _of_numbers(value, [0, 1])
    if not value.numbers:
        raise MistakeError(
            f"the summaries do not list the values of {short(value.text)}; declare its categories, or write "
            "factor(x, levels = c(1, 2, 3)) or cut(x, c(0, 60, Inf))"
        )
    scope.rely_on_shown_values(value)
    return _of_numbers(value, value.numbers)


def factor(node: Node, scope: Resolver) -> Value:
    """Return ``factor(x, levels, labels)``. Where R makes an unlisted value missing, it is unfit here."""
    arguments = node.arguments("x", optional=["levels", "labels"])
    value = scope.value(arguments["x"])
    if levels := arguments.get("levels"):
        with located(levels.place):
            value = _of_categories(value, levels) if value.categories else _of_numbers(value, numbers_at(levels))
    value = as_factor(value, scope)
    if labels := arguments.get("labels"):
        return _with_levels(value, value.indices(), _labels(labels, len(value.levels)))
    return value


def relevel(node: Node, scope: Resolver) -> Value:
    """Return ``relevel(x, ref)``."""
    arguments = node.arguments("x", "ref")
    value = as_factor(scope.value(arguments["x"]), scope)
    with located(arguments["ref"].place):
        if arguments["ref"].kind != "text":
            raise MistakeError("write the reference in quotes, because R takes a number for a position")
        reference = value.find(arguments["ref"].word)[0].name
    return replace(value, categories=tuple(sorted(value.categories, key=lambda category: category.name != reference)))


def cut(node: Node, scope: Resolver) -> Value:
    """Return ``cut(x, breaks)``. Where R makes a number outside the breaks missing, it is unfit here."""
    arguments = node.arguments("x", "breaks", optional=["labels", "include.lowest", "right", "dig.lab"])
    value = scope.value(arguments["x"])
    number = value.as_number()
    breaks = sorted(numbers_at(arguments["breaks"]))
    if len(breaks) < 2 or len({*breaks}) < len(breaks):
        raise MistakeError("list each limit of the bands once, as in c(0, 60, 75, Inf)", arguments["breaks"].place)
    bands = Bands(
        of=number,
        breaks=tuple(None if math.isinf(limit) else limit for limit in breaks),
        is_right_closed=is_switched_on(arguments.get("right"), default=True),
        includes_ends=is_switched_on(arguments.get("include.lowest"), default=False),
    )
    if labels := arguments.get("labels"):
        return _with_levels(value, bands, _labels(labels, len(breaks) - 1))
    digits = number_at(arguments["dig.lab"]) if "dig.lab" in arguments else _LABEL_DIGITS
    return _with_levels(value, bands, _interval_names(bands, int(min(max(digits, 1), _MOST_DIGITS))))


def chosen_category(test: Expression, yes: Value, no: Value) -> Value:
    """Return ``ifelse`` of texts or factors, with sorted levels."""
    categories: list[Category] = []
    branches: list[Expression] = []
    # The categories of the second branch keep their numbers, so that a long cascade needs no arithmetic.
    for branch in (no, yes):
        if not (branch.categories or branch.is_missing):
            raise MistakeError("both results of ifelse() must be numbers, or both must be categories")
        shift = len(categories)
        categories += [category._replace(stored=category.stored + shift) for category in branch.categories]
        if branch.kind == "text":
            branches.append(Constant(value=shift))
        elif shift and branch.categories:
            branches.append(call("+", branch.expression, shift))
        else:
            branches.append(branch.expression)
    if len(categories) > MAX_LEVELS:
        raise MistakeError(f"this has more than {MAX_LEVELS} categories")
    if not (yes.is_missing or no.is_missing):
        levels = sorted_as_in_r([*yes.levels, *no.levels])
        categories.sort(key=lambda category: levels.index(category.name))
    return Value("factor", call("ifelse", test, *reversed(branches)), categories=tuple(categories))


def crossed(factors: Sequence[Value]) -> Value:
    """Return one factor for all combinations of several, in the order and with the names of R's ``survfit``."""
    first, *others = factors
    if not others:
        return first
    if math.prod(len(value.levels) for value in factors) > MAX_LEVELS:
        raise MistakeError(f"these variables have more than {MAX_LEVELS} combinations; leave one out")
    indices = first.indices()
    for other in others:
        indices = call("+", call("*", indices, len(other.levels)), other.indices())
    labels = [value.label or value.text for value in factors]
    names = [[f"{label}={level}" for level in value.levels] for label, value in zip(labels, factors, strict=True)]
    text = " + ".join(value.text for value in factors)
    return Value("factor", indices, text, " and ".join(labels), categories_named(map(", ".join, product(*names))))


def _with_levels(source: Value, indices: Expression, names: Sequence[str]) -> Value:
    return Value("factor", indices, source.text, source.label, categories_named(names))


def _of_numbers(value: Value, numbers: Sequence[float]) -> Value:
    indices = _one_group_each(value.as_number(), numbers)
    return _with_levels(value, indices, [code_text(number) for number in numbers])


def _of_categories(value: Value, levels: Node) -> Value:
    kept = [category for found in each(value.find, codes_in(levels)) for category in found]
    indices = _one_group_each(value.expression, [category.stored for category in kept])
    categories = tuple(category._replace(stored=index) for index, category in enumerate(kept))
    return Value("factor", indices, value.text, value.label, categories)


def _one_group_each(expression: Expression, numbers: Sequence[float]) -> Groups:
    if len({*numbers}) < len(numbers):
        raise MistakeError("a level is listed twice")
    return Groups(of=expression, groups=tuple((number,) for number in numbers))


def _labels(node: Node, count: int) -> list[str]:
    labels = [code_text(code) for code in codes_in(node)]
    if len(labels) != count or not all(labels):
        raise MistakeError(f"this must list {number_of(count, 'labels')}, one for each level", node.place)
    return labels


def _interval_names(bands: Bands, fewest_digits: int) -> list[str]:
    # R pads Inf to the width of -Inf.
    infinity = " Inf" if bands.breaks[0] is None else "Inf"
    endless = {-math.inf: "-Inf", math.inf: infinity}
    for digits in range(fewest_digits, _MOST_DIGITS + 1):
        limits = [endless.get(limit, f"{limit:.{digits}g}") for limit in bands.limits]
        if len({*limits}) == len(limits):
            break
    opening, closing = ("(", "]") if bands.is_right_closed else ("[", ")")
    names = [f"{opening}{low},{high}{closing}" for low, high in pairwise(limits)]
    if bands.includes_ends:
        names[0] = "[" + names[0][1:]
        names[-1] = names[-1][:-1] + "]"
    return names
