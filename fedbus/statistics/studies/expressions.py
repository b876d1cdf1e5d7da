"""Define the expressions of a plan, and compute them on a site's rows.

Every value is a float. A category is its index, a date the days since 1970, and a condition is 1 or 0. A missing value
is NaN, and follows R's rules for NA. An unfit value is infinite, and spreads to every result that depends on it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import pairwise
from typing import Annotated, Any, Literal, NamedTuple, Self, get_args

import numpy as np
from numpy.typing import NDArray
from pydantic import Field, FiniteFloat, model_validator

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.statistics.studies.limits import MAX_LEVELS, MAX_LISTED_VALUES, MAX_NAME, MAX_OPERANDS

UNFIT = np.inf
Mask = NDArray[np.bool]
Values = Annotated[tuple[FiniteFloat, ...], Field(min_length=1, max_length=MAX_LISTED_VALUES)]


@dataclass(frozen=True)
class Frame:
    """Rows of one site, by column. ``site`` is its index in ``StudyPlan.sites``."""

    columns: Mapping[str, Floats]
    rows: int
    site: int
    persons: Persons = EACH_ROW

    def __getitem__(self, is_kept: Mask) -> Frame:
        columns = {name: values[is_kept] for name, values in self.columns.items()}
        return Frame(columns, int(np.count_nonzero(is_kept)), self.site, self.persons[is_kept])


class Constant(Frozen):
    """The same number in each row."""

    node: Literal["constant"] = "constant"
    value: FiniteFloat


class Missing(Frozen):
    """A missing value in each row, as R's ``NA``."""

    node: Literal["missing"] = "missing"


class ColumnValue(Frozen):
    """The value in one of ``StudyPlan.columns``."""

    node: Literal["column"] = "column"
    name: str = Field(max_length=MAX_NAME)


class SiteIndex(Frozen):
    """The index of the row's site."""

    node: Literal["site"] = "site"


Arithmetic = Literal[
    "+", "-", "*", "/", "^", "log", "log2", "log10", "log1p", "exp", "sqrt", "abs", "floor", "pmin", "pmax"
]
Logic = Literal["==", "!=", "<", "<=", ">", ">=", "&", "|", "!", "is.na", "ifelse"]
FunctionName = Arithmetic | Logic


class Call(Frozen):
    """An operator or a function, under its name in R."""

    node: Literal["call"] = "call"
    function: FunctionName
    operands: tuple[Expression, ...] = Field(min_length=1, max_length=MAX_OPERANDS)

    @model_validator(mode="after")
    def _has_its_operands(self) -> Self:
        if FUNCTIONS[self.function].operands not in (None, len(self.operands)):
            raise ValueError(f"{self.function} takes another number of operands")
        return self


class Among(Frozen):
    """Whether a value is one of ``values``. As with R's ``%in%``, a missing value is not."""

    node: Literal["among"] = "among"
    of: Expression
    values: Values


class Groups(Frozen):
    """The index of the group that lists a value, which orders or merges levels. An unlisted value is unfit."""

    node: Literal["groups"] = "groups"
    of: Expression
    groups: tuple[Values, ...] = Field(min_length=1, max_length=MAX_LEVELS)


class Bands(Frozen):
    """The index of a number's interval, as in R's ``cut``. A number outside all intervals is unfit.

    Attributes:
        breaks: the limits in ascending order. None at an end means that there is no limit.
        is_right_closed: whether an interval contains its upper limit instead of its lower one.
        includes_ends: whether both outer limits belong to their intervals.
    """

    node: Literal["bands"] = "bands"
    of: Expression
    breaks: tuple[FiniteFloat | None, ...] = Field(min_length=2, max_length=MAX_LEVELS + 1)
    is_right_closed: bool = True
    includes_ends: bool = False

    @property
    def limits(self) -> list[float]:
        """The breaks, with infinity for an end without a limit."""
        first, *others = self.breaks
        lowest = -np.inf if first is None else first
        upper_limits = [np.inf if limit is None else limit for limit in others]
        return [lowest, *upper_limits]

    @model_validator(mode="after")
    def _ascends(self) -> Self:
        if any(low >= high for low, high in pairwise(self.limits)):
            raise ValueError("the breaks do not ascend")
        return self


Expression = Annotated[
    Constant | Missing | ColumnValue | SiteIndex | Call | Among | Groups | Bands, Field(discriminator="node")
]


def call(function: FunctionName, *operands: Expression | float) -> Call:
    """Return a call, in which numbers become constants."""
    nodes = (Constant(value=operand) if isinstance(operand, int | float) else operand for operand in operands)
    return Call(function=function, operands=tuple(nodes))


def operands_of(expression: Expression) -> tuple[Expression, ...]:
    """Return the expressions directly inside another one."""
    if isinstance(expression, Call):
        return expression.operands
    return (expression.of,) if isinstance(expression, Among | Groups | Bands) else ()


def is_condition(expression: Expression) -> bool:
    """Return whether an expression compares values, or joins other conditions."""
    if isinstance(expression, Call):
        return expression.function in get_args(Logic) and expression.function != "ifelse"
    return isinstance(expression, Among)


def nodes_of(expression: Expression) -> Iterator[Expression]:
    """Yield an expression and all that it contains."""
    yield expression
    for operand in operands_of(expression):
        yield from nodes_of(operand)


def columns_of(*expressions: Expression) -> list[str]:
    """Return the names of the columns that expressions read, each once."""
    nodes = (node for expression in expressions for node in nodes_of(expression))
    return list(dict.fromkeys(node.name for node in nodes if isinstance(node, ColumnValue)))


def values_of(expression: Expression, frame: Frame) -> Floats:
    """Return an expression's value in each row. The result can be the frame's own array."""
    return values_from(expression, [values_of(operand, frame) for operand in operands_of(expression)], frame)


def values_from(expression: Expression, operands: Sequence[Floats], frame: Frame) -> Floats:
    """Return an expression's value in each row, if its operands have these values."""
    match expression:
        case Constant():
            return np.full(frame.rows, expression.value)
        case Missing():
            return np.full(frame.rows, np.nan)
        case ColumnValue():
            return frame.columns[expression.name]
        case SiteIndex():
            return np.full(frame.rows, float(frame.site))
        case Call():
            return FUNCTIONS[expression.function].compute(*operands)
        case Among():
            return np.where(np.isinf(operands[0]), UNFIT, np.isin(operands[0], expression.values))
        case Groups():
            are_listed = [np.isin(operands[0], group) for group in expression.groups]
            return _marked(np.select(are_listed, list(range(len(are_listed))), UNFIT), *operands)
        case Bands():
            return _marked(_band_indices(expression, *operands), *operands)


def are_true(values: Floats) -> Mask:
    """Return where a condition holds. It does not where it is missing."""
    return np.asarray(~np.isnan(values) & (values != 0))


def _band_indices(bands: Bands, numbers: Floats) -> Floats:
    limits = bands.limits
    last = len(limits) - 2
    indices = np.digitize(numbers, limits, right=bands.is_right_closed) - 1
    if bands.includes_ends:
        indices[numbers == limits[0]] = 0
        indices[numbers == limits[-1]] = last
    return np.where((indices >= 0) & (indices <= last), indices, UNFIT)


def _marked(result: NDArray[Any], *operands: Floats) -> Floats:
    """Make a result missing where an operand is missing, and otherwise unfit where it or an operand is not finite."""
    is_unfit = ~np.isfinite(result) | np.isinf(operands).any(axis=0)
    is_missing = np.isnan(operands).any(axis=0)
    return np.where(is_missing, np.nan, np.where(is_unfit, UNFIT, result))


class Function(NamedTuple):
    """A function of whole columns. ``operands`` is None if it takes any number of them."""

    compute: Callable[..., Floats]
    operands: int | None


def _plain(ufunc: np.ufunc, *, chains: bool = False) -> Function:
    """Return a function whose result depends on all its operands."""

    def compute(*operands: Floats) -> Floats:
        with np.errstate(all="ignore"):
            return _marked(reduce(ufunc, operands) if chains else ufunc(*operands), *operands)

    return Function(compute, None if chains else ufunc.nin)


def _connective(*, decided_by: bool) -> Function:
    """Return "and", which one false operand decides whatever the others are, or "or", which a true one decides."""

    def compute(*operands: Floats) -> Floats:
        values = np.array(operands)
        decides = np.isfinite(values) & ((values != 0) == decided_by)
        cases = [case.any(axis=0) for case in (decides, np.isinf(values), np.isnan(values))]
        return np.select(cases, [float(decided_by), UNFIT, np.nan], float(not decided_by))

    return Function(compute, None)


def _is_missing(values: Floats) -> Floats:
    return np.where(np.isinf(values), UNFIT, np.isnan(values))


def _chosen(condition: Floats, if_true: Floats, if_false: Floats) -> Floats:
    return np.where(np.isfinite(condition), np.where(condition != 0, if_true, if_false), condition)


FUNCTIONS: dict[FunctionName, Function] = {
    "+": _plain(np.add, chains=True),
    "-": _plain(np.subtract),
    "*": _plain(np.multiply, chains=True),
    "/": _plain(np.divide),
    "^": _plain(np.power),
    "log": _plain(np.log),
    "log2": _plain(np.log2),
    "log10": _plain(np.log10),
    "log1p": _plain(np.log1p),
    "exp": _plain(np.exp),
    "sqrt": _plain(np.sqrt),
    "abs": _plain(np.abs),
    "floor": _plain(np.floor),
    "pmin": _plain(np.minimum, chains=True),
    "pmax": _plain(np.maximum, chains=True),
    "==": _plain(np.equal),
    "!=": _plain(np.not_equal),
    "<": _plain(np.less),
    "<=": _plain(np.less_equal),
    ">": _plain(np.greater),
    ">=": _plain(np.greater_equal),
    "!": _plain(np.logical_not),
    "&": _connective(decided_by=False),
    "|": _connective(decided_by=True),
    "is.na": Function(_is_missing, 1),
    "ifelse": Function(_chosen, 3),
}
