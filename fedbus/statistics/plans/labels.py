"""Word a derived variable for readers, with the labels of the variables that it uses."""

from __future__ import annotations

from collections.abc import Callable

from fedbus.statistics.plans.literals import codes_in
from fedbus.statistics.plans.mistakes import MistakeError
from fedbus.statistics.plans.syntax import COMPARISONS, Node
from fedbus.statistics.plans.values import Value, code_text
from fedbus.statistics.studies.limits import MAX_TEXT

_KEEP_LABEL = ("I", "factor", "as.factor", "relevel", "cut", "as.numeric", "as.Date")
"""These functions change how their first argument is coded, and not what it measures."""
_WORDS = {"==": "=", "!=": "≠", "<=": "≤", ">=": "≥", "&": "and", "|": "or", "*": "×", "-": "−"}
_POWERS = {"2": "²", "3": "³"}


class Labeller:
    """Words expressions that have a value. ``named`` returns the value of a variable's name."""

    def __init__(self, named: Callable[[Node], Value]) -> None:
        self._named = named

    def label(self, node: Node) -> str:
        """Return a label such as "Age ≥ 75" for ``I(age >= 75)``. It is empty if it would be too long for a plan."""
        label = self._words(_inside(node))
        return label if len(label) <= MAX_TEXT else ""

    def _words(self, node: Node) -> str:
        match node.kind:
            case "name":
                return self._named(node).label
            case "text":
                return node.word
            case "brackets":
                return f"({self._words(node.operands[0])})"
            case "prefix":
                return self._prefixed(node.word, node.operands[0])
            case "chain":
                return self._chained(node)
            case "call":
                return self._called(node)
        return node.text

    def _prefixed(self, sign: str, operand: Node) -> str:
        if sign != "!":
            return _WORDS.get(sign, sign) + self._words(operand)
        if operand.calls("is.na"):
            return f"{self._words(operand.operands[0])} known"
        words = self._words(operand)
        return f"not ({words})" if operand.kind == "chain" else f"not {words}"

    def _chained(self, node: Node) -> str:
        left, *others = node.operands
        if len(others) == 1 and node.joins("==", "!=", "%in%") and (names := self._values(left, others[0])):
            return f"{self._words(left)} {'≠' if node.word == '!=' else '='} {' or '.join(names)}"
        if len(others) == 1 and node.joins("^") and others[0].text in _POWERS:
            return self._in_arithmetic(left) + _POWERS[others[0].text]
        words = self._words if node.joins("&", "|", *COMPARISONS) else self._in_arithmetic
        parts = []
        for operator, operand in node.tagged:
            # Readers do not know that "and" binds more tightly than "or".
            is_grouped = node.joins("&", "|") and operand.joins("&", "%in%")
            parts += [_WORDS.get(operator, operator), f"({words(operand)})" if is_grouped else words(operand)]
        return " ".join(filter(None, parts))

    def _values(self, variable: Node, literals: Node) -> list[str]:
        """Return the printed names of the values with which a variable is compared, or none if these are computed."""
        try:
            codes = codes_in(literals)
        except MistakeError:
            return []
        value = self._named(variable) if variable.kind == "name" else None
        names = []
        for code in codes:
            categories = value.matching(code) if value and value.categories else []
            # A merged category has more codes than this one, so its name would claim too much.
            is_whole = categories and value and len(value.matching(categories[0].name)) == len(categories)
            names.append(categories[0].name if is_whole else code_text(code))
        return list(dict.fromkeys(names))

    def _in_arithmetic(self, node: Node) -> str:
        words = self._words(node)
        return f"({words})" if " " in words and node.kind in ("name", "call") else words

    def _called(self, node: Node) -> str:
        if node.calls(*_KEEP_LABEL):
            inside = _inside(node)
            return f"({self._words(inside)})" if inside.kind == "chain" else self._words(inside)
        if node.calls("is.na"):
            return f"{self._words(node.operands[0])} missing"
        if node.calls("ifelse"):
            return self._chosen(node)
        arguments = (f"{tag} = {self._words(operand)}" if tag else self._words(operand) for tag, operand in node.tagged)
        return f"{node.word}({', '.join(arguments)})"

    def _chosen(self, node: Node) -> str:
        arguments = node.arguments("test", "yes", "no")
        test, yes, no = arguments["test"], arguments["yes"], arguments["no"]
        if (yes.text, no.text) in (("1", "0"), ("TRUE", "FALSE")):
            return self._words(_inside(test))
        variables = (self._named(Node("name", name, node.place)) for name in node.names())
        labels = dict.fromkeys(variable.label for variable in variables if variable.label)
        if labels and "text" in (yes.kind, no.kind):
            return f"{' and '.join(labels)} (grouped)"
        return f"{self._words(yes)} if {self._words(test)}, else {self._words(no)}"


def _inside(node: Node) -> Node:
    """Return what a node measures, without the brackets and the functions that only code it."""
    while node.kind == "brackets" or node.calls(*_KEEP_LABEL):
        # Only the first argument of these functions can be a variable, and R calls it x.
        node = node.operands[next((node.tags.index(tag) for tag in ("x", "") if tag in node.tags), 0)]
    return node
