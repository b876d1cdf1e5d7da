"""Expand the right side of a formula into terms, in the order of R's ``terms`` (Chambers and Hastie 1992)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from fedbus.statistics.plans.mistakes import MistakeError, each, located
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.studies.limits import MAX_INTERACTION, MAX_TERMS

Term = frozenset[str]
"""The texts of the variables that a term multiplies."""
_OPERATORS = ("+", "-", "*", "/", ":", "^")
_HAS_INTERCEPT = "a model always has its intercept; delete -1 or 0, and choose a reference with relevel()"


class Expansion:
    """The terms of a formula, and its ``variables`` by their texts, in the order in which it first names them."""

    def __init__(self, right_side: Node) -> None:
        self.variables: dict[str, Node] = {}
        self.terms = sorted(self._expanded(right_side), key=len)

    def nodes_of(self, term: Term) -> list[Node]:
        """Return the variables of a term in the order of its name."""
        return [node for text, node in self.variables.items() if text in term]

    def needs_reference(self, term: Term, factor: str) -> bool:
        """Return whether a factor's first level gets a column, because no earlier term covers the rest of this one."""
        rest = term - {factor}
        earlier_terms = self.terms[: self.terms.index(term)]
        return bool(rest) and not any(rest <= earlier for earlier in earlier_terms)

    def _expanded(self, node: Node) -> list[Term]:
        with located(node.place):
            if node.kind == "brackets" or (node.kind, node.word) == ("prefix", "+"):
                return self._expanded(node.operands[0])
            if node.text == "1":
                return []
            if node.joins("^"):
                return self._power(node)
            if node.joins(*_OPERATORS):
                terms, *others = each(self._expanded, node.operands)
                for (operator, operand), other in zip(node.tagged[1:], others, strict=True):
                    with located(operand.place):
                        terms = _joined(operator, terms, other)
                return terms
            _check_variable(node)
            self.variables.setdefault(node.text, node)
            return [frozenset([node.text])]

    def _power(self, node: Node) -> list[Term]:
        base, exponent = node.operands
        terms = self._expanded(base)
        if len(terms) < 2 or not exponent.text.isdecimal() or int(exponent.text) < 1:
            # R would silently read age^2 as age.
            raise MistakeError(f"in a formula, ^ crosses terms, as in (a + b)^2; for a power, write I({node.text})")
        crossed = terms
        for _ in range(min(int(exponent.text) - 1, MAX_INTERACTION)):
            crossed = _joined(":", terms, crossed)
        return crossed


def _joined(operator: str, left: Sequence[Term], right: Sequence[Term]) -> list[Term]:
    if operator == "+":
        return _limited([*left, *right])
    if operator == "-":
        if not right:
            raise MistakeError(_HAS_INTERCEPT)
        if not {*left} & {*right}:
            raise MistakeError("in a formula, - removes a term, but this one is not there; to subtract, write I(a - b)")
        return [term for term in left if term not in right]
    if not (left and right):
        raise MistakeError("1 cannot be part of an interaction; put arithmetic into I(), as in I(1/x)")
    if operator == "/":
        return _limited([*left, *(term.union(*left) for term in right)])
    products = [first | second for first in left for second in right]
    return _limited(products if operator == ":" else [*left, *right, *products])


def _limited(terms: Iterable[Term]) -> list[Term]:
    """Return each term once. Checking the limits after every operator keeps products from exploding."""
    distinct = list(dict.fromkeys(terms))
    if any(len(term) > MAX_INTERACTION for term in distinct):
        raise MistakeError(f"an interaction has more than {MAX_INTERACTION} variables; for pairs, write (a + b + c)^2")
    if len(distinct) > MAX_TERMS:
        raise MistakeError(f"the formula has more than {MAX_TERMS} terms; leave some out")
    return distinct


def _check_variable(node: Node) -> None:
    if node.text in ("0", "-1"):
        raise MistakeError(_HAS_INTERCEPT)
    if node.text == ".":
        raise MistakeError("the dot for all other columns is not supported; name each of them")
    if node.kind == "number" or (node.kind, node.word) == ("prefix", "-"):
        raise MistakeError("this is not a term; put arithmetic into I(), as in I(age/10)")
    if node.joins("|"):
        raise MistakeError(
            "mixed models are not supported; write + site for an intercept at each site, + cluster(id) for several "
            "rows of a patient, or I(a | b) for a condition"
        )
    # R reads sex + age > 70 as the single term (sex + age) > 70, which nobody means.
    if node.joins("%in%", "&") or _swallows_terms(node):
        raise MistakeError("put a condition into I(), as in sex + I(age > 70); for nested terms, write a/b")


def _swallows_terms(node: Node) -> bool:
    return node.kind in ("chain", "prefix") and (node.joins(*_OPERATORS) or any(map(_swallows_terms, node.operands)))
