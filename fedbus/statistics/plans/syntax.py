"""Parse a formula or an expression with R's precedence, and print it as R does, which gives the coefficients' names.

The package formulaic cannot be used: its version 1.2.2 runs code from a formula even while it only parses.
"""

from __future__ import annotations

import json
import math
import re
import unicodedata
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NamedTuple

import numpy as np

from fedbus.data.wording import quoted
from fedbus.statistics.plans.mistakes import MistakeError, Place, nearest
from fedbus.statistics.studies.limits import MAX_NESTING, MAX_TEXT

SITE = "site"
COMPARISONS = ("==", "!=", "<", "<=", ">", ">=")
_BY_PRECEDENCE = (("~",), ("|",), ("&",), COMPARISONS, ("+", "-"), ("*", "/"), ("%in%",), (":",), ("^",))
_RANKS = {operator: rank for rank, operators in enumerate(_BY_PRECEDENCE) for operator in operators}
_PREFIX_RANKS = {"!": _RANKS["=="], "-": _RANKS["^"], "+": _RANKS["^"]}
"""The weakest operator that still belongs to the operand of each prefix."""
_WITHOUT_BLANKS = ("/", ":", "^")
_PRINTED_DIGITS = 15
_RESERVED = (SITE, "TRUE", "FALSE", "NA", "Inf")
"""Words that name a column only in backticks."""
_MARKS = "".join(sign for sign in map(chr, range(0x300, 0x2000)) if unicodedata.category(sign).startswith("M"))
"""Accents, and the vowel signs of scripts such as Thai, which are not letters to a regular expression."""
_NAME = rf"(?:[^\W\d]|\.)[\w.{_MARKS}]*"
_TOKEN = re.compile(
    r"(?P<number>(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?L?)"
    rf"|(?P<name>{_NAME}|`[^`]+`)"
    r"""|(?P<text>"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')"""
    r"|(?P<comment>#.*)"
    r"|(?P<sign>%\w*%|[=!<>]=|=[<>]|<>|&&|\|\||\*\*|::|\S)"
)
_INSTEAD = {
    **dict.fromkeys(("and", "&&"), "write &"),
    **dict.fromkeys(("or", "||"), "write |"),
    **dict.fromkeys(("<>", "≠"), "write !="),
    **dict.fromkeys(("=>", "≥"), "write >="),
    **dict.fromkeys(("=<", "≤"), "write <="),
    **dict.fromkeys("“”„‘’", "write straight quotes"),
    **dict.fromkeys("\"'`", "close the quotes"),
    **dict.fromkeys("−–", "write -"),
    **dict.fromkeys(("$", "::"), "write only the name after it"),
    "=": "write == to compare",
    "**": "write ^",
    "not": "write !",
    "in": "write x %in% c(1, 2)",
    "[": "write a list as c(1, 2)",
    "is": "write is.na(x) or !is.na(x)",
    "~": "a formula reads outcome ~ terms",
    ",": "write decimals with a point, and join conditions with &",
}
_TOO_DEEP = f"this is nested more than {MAX_NESTING} levels deep"


@dataclass(frozen=True)
class Node:
    """A part of a parsed text. A chain joins operands with operators of one precedence, so long sums stay flat.

    Attributes:
        word: the literal, name, function or prefix, or a chain's first operator.
        tags: for each operand, the operator before it in a chain, or its keyword in a call, or "".
    """

    kind: Literal["number", "text", "name", "reserved", "call", "prefix", "chain", "brackets"]
    word: str
    place: Place
    operands: tuple[Node, ...] = ()
    tags: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        if self.depth > MAX_NESTING:
            raise MistakeError(_TOO_DEEP, self.place)

    @cached_property
    def depth(self) -> int:
        """The number of its levels."""
        return 1 + max((operand.depth for operand in self.operands), default=0)

    @property
    def tagged(self) -> list[tuple[str, Node]]:
        """The operands of a call or a chain, each after its tag."""
        return list(zip(self.tags, self.operands, strict=True))

    @cached_property
    def text(self) -> str:
        """The node as R's ``deparse`` prints it."""
        match self.kind:
            case "number":
                return _number_text(float(self.word))
            case "text":
                return json.dumps(self.word, ensure_ascii=False)
            case "name" if self.word in _RESERVED or not re.fullmatch(_NAME, self.word):
                return f"`{self.word}`"
            case "call":
                arguments = (f"{tag} = {node.text}" if tag else node.text for tag, node in self.tagged)
                return f"{self.word}({', '.join(arguments)})"
            case "prefix":
                return self.word + self.operands[0].text
            case "brackets":
                return f"({self.operands[0].text})"
            case "chain":
                return "".join(_spaced(tag) + node.text for tag, node in self.tagged)
        return self.word

    def calls(self, *functions: str) -> bool:
        """Return whether it is a call of one of these functions."""
        return self.kind == "call" and self.word in functions

    def joins(self, *operators: str) -> bool:
        """Return whether it is a chain that begins with one of these operators."""
        return self.kind == "chain" and self.word in operators

    def names(self) -> Iterator[str]:
        """Yield the names of the variables in it."""
        if self.kind == "name":
            yield self.word
        for operand in self.operands:
            yield from operand.names()

    def arguments(self, *required: str, optional: Sequence[str] = ()) -> dict[str, Node]:
        """Return a call's arguments by name. As in R, those without a keyword fill the names that are left."""
        names = [*required, *optional]
        for tag, node in self.tagged:
            if tag and tag not in names:
                advice = nearest(tag, names) if optional else "; write == to compare"
                raise MistakeError(f"{self.word}() has no argument {quoted(tag)}{advice}", node.place)
        free_names = (name for name in names if name not in self.tags)
        arguments = {tag or next(free_names, ""): node for tag, node in self.tagged}
        if len(arguments) < len(self.operands) or not {*required} <= arguments.keys() <= {*names}:
            raise MistakeError(f"the arguments must be {self.word}({', '.join(names)})", self.place)
        return arguments

    def only_argument(self) -> Node:
        """Return the argument of a call that takes one."""
        return self.arguments("x")["x"]


def _spaced(operator: str) -> str:
    return operator if operator in ("", *_WITHOUT_BLANKS) else f" {operator} "


def _number_text(number: float) -> str:
    """Return a number as R prints it, with an exponent only if that is shorter."""
    rounded = float(f"{number:.{_PRINTED_DIGITS}g}")
    return min(np.format_float_positional(rounded, trim="-"), np.format_float_scientific(rounded, trim="-"), key=len)


def parse(text: str, place: Place) -> Node:
    """Return the tree of the text at this place. Raise MistakeError at its first mistake."""
    if len(text) > MAX_TEXT:
        raise MistakeError(f"this text has more than {MAX_TEXT:,} characters", place)
    return _Parser(text, place).whole()


class _Token(NamedTuple):
    kind: str | None
    word: str
    place: Place


class _Parser:
    """Parses by precedence climbing."""

    def __init__(self, text: str, place: Place) -> None:
        matches = (match for match in _TOKEN.finditer(text) if match.lastgroup != "comment")
        self._tokens = [_Token(match.lastgroup, match[0], Place(place.key, text, match.start())) for match in matches]
        self._tokens.append(_Token("end", "", Place(place.key, text, len(text.rstrip()))))
        self._index = 0

    def whole(self) -> Node:
        node = self._expression(0, depth=1)
        if self._next.kind != "end":
            raise self._unexpected("an operator")
        return node

    @property
    def _next(self) -> _Token:
        return self._tokens[self._index]

    def _take(self) -> _Token:
        self._index += 1
        return self._tokens[self._index - 1]

    def _expect(self, sign: str, wanted: str) -> None:
        if self._next.word != sign:
            raise self._unexpected(wanted)
        self._take()

    def _unexpected(self, wanted: str) -> MistakeError:
        kind, word, place = self._next
        if kind == "end":
            return MistakeError(f"{wanted} is missing at the end", place)
        advice = f"{wanted} must come here"
        if self._tokens[self._index - 1].word.lower() == "not":
            advice = "write ! for not"
        elif kind == "name":
            advice += ", and a name with blanks or signs needs backticks"
        return MistakeError(f"{quoted(word)} is unexpected; {_INSTEAD.get(word.lower(), advice)}", place)

    def _expression(self, weakest: int, depth: int) -> Node:
        """Parse as far as the operators have at least the rank ``weakest``."""
        if depth > MAX_NESTING:
            raise MistakeError(_TOO_DEEP, self._next.place)
        node = self._operand(depth + 1)
        while (rank := _RANKS.get(self._next.word, -1)) >= weakest:
            first = self._next
            operands = [node]
            operators = [""]
            while _RANKS.get(self._next.word) == rank:
                if first.word in COMPARISONS and len(operands) > 1:
                    raise MistakeError("comparisons cannot be chained; write a < b & b < c", self._next.place)
                operators.append(self._take().word)
                # Only powers group from the right.
                operands.append(self._expression(rank if first.word == "^" else rank + 1, depth + 1))
            node = Node("chain", first.word, first.place, tuple(operands), tuple(operators))
        return node

    def _operand(self, depth: int) -> Node:
        if self._next.kind in ("sign", "end") and self._next.word not in ("(", *_PREFIX_RANKS):
            raise self._unexpected("a name or a value")
        kind, word, place = self._take()
        if kind == "number":
            word = word.removesuffix("L")
            if math.isinf(float(word)):
                raise MistakeError("this number is too large", place)
            return Node("number", word, place)
        if kind == "text":
            return Node("text", re.sub(r"""\\(["'\\])""", r"\1", word[1:-1]), place)
        if word in _PREFIX_RANKS:
            return Node("prefix", word, place, (self._expression(_PREFIX_RANKS[word], depth),))
        if word == "(":
            inner = self._expression(0, depth)
            self._expect(")", "a closing bracket")
            return Node("brackets", word, place, (inner,))
        if self._next.word == "(":
            return self._call(word, place, depth)
        return Node("reserved" if word in _RESERVED else "name", word.strip("`"), place)

    def _call(self, function: str, place: Place, depth: int) -> Node:
        self._take()
        operands: list[Node] = []
        keywords = []
        while self._next.word != ")":
            if operands:
                self._expect(",", "a comma or a closing bracket")
            keyword = ""
            if self._next.kind == "name" and self._tokens[self._index + 1].word == "=":
                keyword = self._take().word
                self._take()
            keywords.append(keyword)
            operands.append(self._expression(0, depth))
        self._take()
        return Node("call", function, place, tuple(operands), tuple(keywords))
