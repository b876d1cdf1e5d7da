"""Give expressions the types that sites do not know, and convert between these types."""

from __future__ import annotations

import unicodedata
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import date
from typing import Literal, NamedTuple, Protocol

from fedbus.data.sites.sums import number_in
from fedbus.data.tables.marks import NO_CELLS, YES_CELLS, is_missing
from fedbus.data.tables.spellings import word_key
from fedbus.data.wording import listed, quoted, short
from fedbus.statistics.plans.mistakes import MistakeError, nearest
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.studies.expressions import Call, Constant, Expression, FunctionName, Groups, Missing, call

Code = str | float
_EPOCH = date(1970, 1, 1)


class Category(NamedTuple):
    """The rows in which a factor's expression has the value ``stored``."""

    stored: int
    code: str
    name: str


@dataclass(frozen=True)
class Value:
    """An expression with its type. A condition has the categories FALSE and TRUE, and a text is its own only category.

    Attributes:
        text: how the plan writes it.
        categories: in the order of their levels.
        numbers: the few values of a number, as far as they are known.
        is_flag: whether a number seems to be only 0 or 1.
        is_varied: whether a number is known to have more than two values.
    """

    kind: Literal["number", "date", "condition", "factor", "text"]
    expression: Expression
    text: str = ""
    label: str = ""
    categories: tuple[Category, ...] = ()
    numbers: tuple[float, ...] = ()
    is_flag: bool = False
    is_varied: bool = False

    @property
    def levels(self) -> tuple[str, ...]:
        """The distinct names of its categories."""
        return tuple(dict.fromkeys(category.name for category in self.categories))

    @property
    def codes(self) -> list[str]:
        """The code of each category."""
        return [category.code for category in self.categories]

    @property
    def is_missing(self) -> bool:
        """Whether it is the literal NA."""
        return isinstance(self.expression, Missing)

    @property
    def numeric_codes(self) -> list[float]:
        """The number that each category stands for, with 1 for yes. It is empty if there are other words."""
        if are_yes_and_no(self.codes):
            return [float(bool(truth_of(code))) for code in self.codes]
        numbers = [number for number in map(number_in, self.codes) if number is not None]
        return numbers if len(numbers) == len(self.categories) else []

    def matching(self, code: Code) -> list[Category]:
        """Return the categories that a literal means: a text by their name or else their code, a number by code."""
        if named := [category for category in self.categories if category.name == code]:
            return named
        word = code_text(code)
        if spelt := [category for category in self.categories if category.code == code]:
            return spelt
        if are_yes_and_no(self.codes):
            return [category for category in self.categories if truth_of(category.code) == truth_of(word)]
        if self.numeric_codes:
            return [category for category in self.categories if number_in(category.code) == number_in(word)]
        similar = [category for category in self.categories if word_key(category.code) == word_key(word)]
        # Beside AA and aa, "aA" means neither.
        return similar if len({category.name for category in similar}) == 1 else []

    def find(self, code: Code) -> list[Category]:
        """Return the categories that a literal means, or raise MistakeError."""
        if categories := self.matching(code):
            return categories
        word = code_text(code)
        advice = nearest(word, [*self.codes, *self.levels])
        if is_missing(word):
            advice = "; it counts as a missing value, unless you list it in the column's categories"
        raise MistakeError(f"{short(self.text)} has no category {quoted(word)} in [variables] or the summaries{advice}")

    def indices(self) -> Expression:
        """Return the index of each row's level."""
        groups = [tuple(stored for stored, _, name in self.categories if name == level) for level in self.levels]
        if groups == [(index,) for index in range(len(groups))]:
            return self.expression
        return Groups(of=self.expression, groups=tuple(groups))

    def is_one_of(self, categories: Sequence[Category]) -> Expression:
        """Return whether a row has one of these categories. Unlike with ``%in%``, a missing value stays missing."""
        return joined("|", [call("==", self.expression, category.stored) for category in categories])

    def recoded(self, numbers: Sequence[float]) -> Expression:
        """Return the number that is given for each row's category."""
        pairs = list(zip(self.categories, numbers, strict=True))
        if all(category.stored == number for category, number in pairs):
            return self.expression
        return joined("+", [call("*", number, self.is_one_of([category])) for category, number in pairs])

    def as_number(self) -> Expression:
        """Return it for arithmetic. A category counts as its code, and never as its index."""
        name = short(self.text)
        if self.kind == "number":
            return self.expression
        if self.kind == "date":
            raise MistakeError(f'{name} is a date; for days, subtract another, as in {name} - as.Date("2020-01-01")')
        if self.kind == "text":
            raise MistakeError(f"{name} is a text, but a number must come here; put a column's name into backticks")
        if not self.numeric_codes:
            raise MistakeError(
                f"{name} has the categories {listed(self.levels)}, which are not numbers; choose some with == or "
                '%in%, or declare a measurement or a labelled code with type = "number"'
            )
        return self.recoded(self.numeric_codes)

    def as_condition(self) -> Expression:
        """Return it as 1 for true and 0 for false."""
        if are_yes_and_no(self.codes):
            (yes,) = self.matching(1.0)
            return self.expression if yes.stored == 1 else self.is_one_of([yes])
        if self.is_flag:
            # A code that the summaries hide must not count as true.
            return Groups(of=self.expression, groups=((0,), (1,)))
        example = f'== "{self.levels[-1]}"' if self.levels else "> 0"
        raise MistakeError(f"{short(self.text)} is not a condition; compare it, as in {short(self.text)} {example}")

    def as_days(self) -> Expression:
        """Return a date, or a text that names one, as the days since 1970."""
        if self.kind == "date" or self.is_missing:
            return self.expression
        if self.kind == "text":
            return Constant(value=days_in_text(self.codes[0]))
        raise MistakeError(f'{short(self.text)} is not a date; write "2020-12-31" in quotes, or declare type = "date"')


class Resolver(Protocol):
    """The part of a ``Scope`` with which operators and functions read their operands."""

    def has(self, name: str) -> bool:
        """Return whether a variable exists."""

    def value(self, node: Node) -> Value:
        """Return the value of an operand."""

    def without_categories(self, node: Node) -> Value:
        """Return the value of an operand whose categories do not matter."""

    def rely_on_shown_values(self, value: Value) -> None:
        """Accept a number's known values as all its levels, or raise MistakeError."""


def joined(function: FunctionName, operands: Sequence[Expression]) -> Expression:
    """Return the call of a function such as + on one or more operands. A long sum stays a single call."""
    first, *others = operands
    if isinstance(first, Call) and first.function == function:
        return call(function, *first.operands, *others)
    return call(function, *operands) if others else first


def categories_named(names: Iterable[str]) -> tuple[Category, ...]:
    """Return the categories of an expression that indexes these names."""
    return tuple(Category(index, name, name) for index, name in enumerate(names))


def condition(expression: Expression) -> Value:
    """Return the value of an expression that is true or false."""
    return Value("condition", expression, categories=categories_named(["FALSE", "TRUE"]))


def constant(number: float) -> Value:
    """Return the value of a literal number."""
    return Value("number", Constant(value=number), numbers=(number,), is_flag=number in (0, 1))


def code_text(code: Code) -> str:
    """Return a code as a cell has it."""
    return code if isinstance(code, str) else f"{code:.15g}"


def truth_of(word: str) -> bool | None:
    """Return whether a word means yes or no, or None if it means neither."""
    key = word_key(word)
    return key in YES_CELLS if key in YES_CELLS | NO_CELLS else None


def are_yes_and_no(codes: Collection[str]) -> bool:
    """Return whether there is just one code for yes and one for no."""
    return len(codes) == 2 and {*map(truth_of, codes)} == {False, True}


def days_of(day: date) -> float:
    """Return a date as sites compute with it."""
    return float(day.toordinal() - _EPOCH.toordinal())


def days_in_text(text: str) -> float:
    """Return the days of a date in a formula, or raise MistakeError."""
    try:
        return days_of(date.fromisoformat(text))
    except ValueError:
        raise MistakeError(f'{quoted(text)} is not a date such as "2020-12-31"') from None


def sorted_as_in_r(words: Collection[str]) -> list[str]:
    """Sort numbers by size, and other words as R does in an English locale."""
    if None not in map(number_in, words):
        return sorted(words, key=lambda word: number_in(word) or 0)
    return sorted(words, key=_collation_key)


_SIGNS = " _-,;:!?.'\"()[]{}@*/\\&#%`^+<=>|~$"
"""The signs of ASCII in the order of Unicode's collation. They precede other signs, digits and letters."""


def _collation_key(word: str) -> tuple[object, ...]:
    accented = unicodedata.normalize("NFD", word.casefold())
    bare = [sign for sign in accented if not unicodedata.combining(sign)]
    ranks = [(sign.isalnum(), sign not in _SIGNS, _SIGNS.find(sign), sign) for sign in bare]
    return ranks, accented, word.swapcase()
