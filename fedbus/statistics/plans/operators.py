"""Apply R's operators to numbers, dates, conditions and categories."""

from __future__ import annotations

from dataclasses import replace
from itertools import compress
from typing import cast

import numpy as np

from fedbus.data.sites.sums import number_in
from fedbus.data.tables.spellings import spelling, word_key
from fedbus.data.wording import listed, short
from fedbus.statistics.plans.literals import codes_in, numbers_at
from fedbus.statistics.plans.mistakes import MistakeError, each, located
from fedbus.statistics.plans.syntax import COMPARISONS, Node
from fedbus.statistics.plans.values import Resolver, Value, code_text, condition, constant, days_in_text, joined
from fedbus.statistics.studies.expressions import FUNCTIONS, Among, Constant, Expression, FunctionName, call

_MIRRORED: dict[FunctionName, FunctionName] = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}


def prefixed(node: Node, scope: Resolver) -> Value:
    """Return the value of ``!x``, ``-x`` or ``+x``."""
    value = scope.value(node.operands[0])
    if node.word == "!":
        return condition(call("!", value.as_condition()))
    number = value.as_number()
    if node.word == "+":
        return computed(number, value)
    return constant(-number.value) if isinstance(number, Constant) else computed(call("*", -1, number), value)


def chained(node: Node, scope: Resolver) -> Value:
    """Return the value of operands that operators join."""
    if node.joins("~"):
        raise MistakeError("~ belongs only between a formula's outcome and its terms")
    if node.joins(":"):
        raise MistakeError("here, a list such as 1:3 can only follow %in%; to multiply, write *")
    if node.joins("%in%"):
        return _among(node, scope)
    if node.joins(*COMPARISONS):
        return _comparison(node, scope)
    values = each(scope.value, node.operands)
    operators = cast("tuple[FunctionName, ...]", node.tags[1:])
    if node.joins("&", "|"):
        return condition(joined(operators[0], each(Value.as_condition, values)))
    result = values[0]
    for operator, value in zip(operators, values[1:], strict=True):
        result = replace(_arithmetic(operator, result, value), text=f"{result.text} {operator} {value.text}")
    return result


def computed(expression: Expression, *operands: Value) -> Value:
    """Return a number that follows from these operands."""
    return Value("number", expression, is_varied=any(operand.is_varied for operand in operands))


def _arithmetic(operator: FunctionName, left: Value, right: Value) -> Value:
    if operator == "-" and {left.kind, right.kind} in ({"date"}, {"date", "text"}):
        return computed(call("-", left.as_days(), right.as_days()), left, right)
    if operator == "+" and right.kind == "date":
        left, right = right, left
    if operator in ("+", "-") and left.kind == "date":
        return Value("date", call(operator, left.expression, right.as_number()), is_varied=left.is_varied)
    numbers = [left.as_number(), right.as_number()]
    return computed(joined(operator, numbers) if operator in ("+", "*") else call(operator, *numbers), left, right)


def _among(node: Node, scope: Resolver) -> Value:
    if len(node.operands) > 2:
        raise MistakeError("%in% cannot be chained; join conditions with &")
    subject, choices = node.operands
    value = scope.value(subject)
    numbers: list[float]
    with located(choices.place):
        if value.categories:
            numbers = [category.stored for found in each(value.find, codes_in(choices)) for category in found]
        elif value.kind == "date":
            texts = choices.only_argument() if choices.calls("as.Date") else choices
            numbers = [days_in_text(code_text(code)) for code in codes_in(texts)]
        else:
            numbers = numbers_at(choices)
    return condition(Among(of=value.expression, values=tuple(numbers)))


def _comparison(node: Node, scope: Resolver) -> Value:
    first, second = node.operands
    if second.kind == "name" and not scope.has(second.word):
        subject = scope.value(first)
        if subject.kind == "factor" and second.word in (*subject.codes, *subject.levels):
            raise MistakeError(f'a category needs quotes; write "{second.word}"', second.place)
        left, right = subject, scope.value(second)
    else:
        left, right = each(scope.value, node.operands)
    operator = cast("FunctionName", node.word)
    if isinstance(left.expression, Constant) and not isinstance(right.expression, Constant):
        return condition(_compared(_MIRRORED.get(operator, operator), right, left))
    with located(second.place):
        return condition(_compared(operator, left, right))


def _compared(operator: FunctionName, left: Value, right: Value) -> Expression:
    """Return a comparison, in which a literal is on the right."""
    if left.is_missing or right.is_missing:
        raise MistakeError("a comparison with NA is never true; write is.na(x) or !is.na(x)")
    if "date" in (left.kind, right.kind):
        return call(operator, left.as_days(), right.as_days())
    is_equality = operator in ("==", "!=")
    if left.kind == "text":
        raise MistakeError(f"{short(left.text)} is a text; write a column's name without quotes, or in backticks")
    if left.categories and isinstance(right.expression, Constant):
        if is_equality:
            found = left.find(right.codes[0] if right.kind == "text" else right.expression.value)
            if len(found) == 1:
                return call(operator, left.expression, found[0].stored)
            return left.is_one_of(found) if operator == "==" else call("!", left.is_one_of(found))
        if left.numeric_codes and right.kind == "number":
            return _by_size_of_code(operator, left, right.expression.value)
    if is_equality and left.categories and right.categories and not (left.numeric_codes and right.numeric_codes):
        return call(operator, *_with_shared_numbers(left, right))
    if right.kind == "text" and left.kind == "number":
        if (number := number_in(right.codes[0])) is None or "," in right.codes[0]:
            raise MistakeError(f"{short(left.text)} has numbers; compare it with one, or declare its categories")
        right = constant(number)
    return call(operator, left.as_number(), right.as_number())


def _by_size_of_code(operator: FunctionName, factor: Value, limit: float) -> Expression:
    """Name the categories whose codes pass, so that a site's operator can read the condition."""
    codes = np.array(factor.numeric_codes)
    passing = list(compress(factor.categories, FUNCTIONS[operator].compute(codes, np.full_like(codes, limit))))
    if not passing:
        raise MistakeError(f"this is never true, because {short(factor.text)} has the codes {listed(factor.codes)}")
    return factor.is_one_of(passing)


def _with_shared_numbers(left: Value, right: Value) -> list[Expression]:
    """Return two factors as numbers that are equal where their levels have the same name."""
    does_case_matter = any(len({*map(word_key, value.levels)}) < len(value.levels) for value in (left, right))
    key_of = spelling if does_case_matter else word_key
    keys = [*map(key_of, left.levels)]
    other_keys = [*map(key_of, right.levels)]
    if {*keys}.isdisjoint(other_keys):
        raise MistakeError(f"{short(left.text)} and {short(right.text)} share no category; give theirs the same names")
    keys += other_keys
    return [value.recoded([keys.index(key_of(name)) for _, _, name in value.categories]) for value in (left, right)]
