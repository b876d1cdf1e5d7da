"""Read the left side of a formula, and settle its family."""

from __future__ import annotations

from typing import NamedTuple, get_args

from fedbus.data.tables.outcome_words import may_name_opposite_of_event, names_opposite_of_event, reference_first
from fedbus.data.wording import listed, quoted
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, located, nearest
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.plans.values import Value, are_yes_and_no, code_text
from fedbus.statistics.studies.plan import ModelFamily, PlanVariable

_FAMILIES: dict[str, ModelFamily] = {family: family for family in get_args(ModelFamily)}
_OTHER_WORDS = {"logistic": "binomial", "logit": "binomial", "linear": "gaussian", "normal": "gaussian"}


class Outcome(NamedTuple):
    """A formula's outcome. With an event, ``variable`` is the time."""

    family: ModelFamily
    variable: PlanVariable
    event: PlanVariable | None = None


def read_outcome(node: Node, family_name: str | None, section: Place, scope: Scope) -> Outcome:
    """Return the outcome of a model. Without a family, it must be a time to an event, or clearly a measurement."""
    is_survival = node.calls("Surv")
    with Mistakes() as mistakes:
        with mistakes.at(section / "family"):
            family = None if family_name is None else _family_named(family_name, is_survival=is_survival)
        with mistakes.at():
            if is_survival:
                return Outcome("cox", *read_survival(node, scope))
            value = scope.value(node)
    with located(node.place):
        if family == "binomial":
            return Outcome(family, _two_valued(value, scope))
        if family is None and not value.is_varied:
            raise MistakeError(
                f'say how to model {value.text}: add family = "binomial" for two values, "poisson" for counts, or '
                '"gaussian" for least squares'
            )
        return Outcome(family or "gaussian", scope.variable(value, value.as_number()))


def read_survival(node: Node, scope: Scope) -> tuple[PlanVariable, PlanVariable]:
    """Return the time and the event of ``Surv(time, event)``."""
    if not node.calls("Surv") or len(node.operands) < 2:
        raise MistakeError("the outcome must be Surv(time, event)", node.place)
    if len(node.operands) > 2:
        message = "late entry and intervals are not supported; write Surv(time, event), with a time that starts at 0"
        raise MistakeError(message, node.place)
    arguments = node.arguments("time", "event")
    with Mistakes() as mistakes:
        with mistakes.at(arguments["time"].place):
            duration = scope.value(arguments["time"])
            time = scope.variable(duration, duration.as_number())
        with mistakes.at(arguments["event"].place):
            event = _event(arguments["event"], scope)
    return time, event


def _family_named(name: str, *, is_survival: bool) -> ModelFamily:
    key = name.strip().lower().removesuffix("()")
    if key not in _FAMILIES:
        raise MistakeError(f"there is no family {quoted(name)}{nearest(_OTHER_WORDS.get(key, key), _FAMILIES)}")
    if is_survival and key != "cox":
        raise MistakeError("Surv(time, event) means Cox's model; delete the family")
    if key == "cox" and not is_survival:
        raise MistakeError("Cox's model needs the outcome Surv(time, event)")
    return _FAMILIES[key]


def _two_valued(value: Value, scope: Scope) -> PlanVariable:
    if not value.categories:
        return _zero_or_one(value, scope)
    levels = value.levels
    if len(levels) != 2:
        raise MistakeError(
            f"a binomial outcome has two values, but {value.text} has {listed(levels)}; declare two categories, or "
            f'name the one to model, as in {value.text} == "{levels[-1]}"'
        )
    if reference_first(levels) != levels or value.numeric_codes == [1, 0]:
        scope.note(
            f"{value.text} = {levels[1]} is modelled, because it is the second category; for {levels[0]}, write "
            f'{value.text} == "{levels[0]}"'
        )
    return scope.variable(value, value.indices(), levels)


def _zero_or_one(value: Value, scope: Scope) -> PlanVariable:
    """Give a number two levels, so that sites refuse any other value than 0 and 1."""
    number = value.as_number()
    if value.is_varied or not {*value.numbers} <= {0, 1}:
        shown = listed(map(code_text, value.numbers)) or "many values"
        example = f"== {code_text(value.numbers[-1])}" if value.numbers else "> 0"
        raise MistakeError(f"{value.text} has {shown}, not just 0 and 1; name the event, as in {value.text} {example}")
    return scope.variable(value, number, ("0", "1"))


def _event(node: Node, scope: Scope) -> PlanVariable:
    value = scope.value(node)
    name = value.text
    if value.categories and not (are_yes_and_no(value.codes) and len(value.levels) == 2):
        raise MistakeError(f'{name} has {listed(value.levels)}; name the event, as in {name} == "{value.levels[-1]}"')
    if node.kind == "name" and names_opposite_of_event(node.word):
        raise MistakeError(f"the name {name} says that 1 is no event; name the event, as in {name} == 0")
    if node.kind == "name" and may_name_opposite_of_event(node.word):
        scope.note(f"1 or yes in {name} counts as the event; if it marks censored rows, write {name} == 0")
    if not value.categories:
        return _zero_or_one(value, scope)
    # Yes is the event even if it is declared as the reference.
    no, yes = (value.find(truth)[0].name for truth in (0.0, 1.0))
    if reference_first([no, yes]) != (no, yes):
        raise MistakeError(f'1 in {name} means {yes}; name the event, as in {name} == "{no}"')
    return scope.variable(value, value.as_condition(), (no, yes))
