"""The schema of a table: which columns an example has, how their cells become numbers, and what the label is.

`fedbus data prepare` writes the schema of a new dataset. Every other file of the same kind of data is read with it: the
held-out table, the tables of sites, a row that someone types into the dashboard, and the input of the exported
model. So equal cells always become equal numbers.
"""

from __future__ import annotations

from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from fedbus.bus.formats import StoredFormat
from fedbus.bus.schemas.values import ClassName, Frozen
from fedbus.data.tables.questions import Acceptable

MAX_CATEGORIES = 50
"""Largest number of categories of a column. Each becomes a value of the example; rarer ones share the value "other"."""
SPREAD = 2
"""Standard deviations between the mean and `low` or `high` in a schema that was merged from the summaries of sites.

Sites do not reveal their true smallest and largest numbers, because each of these belongs to a single row.
"""
OTHER = "other"
"""Name of the value that stands for all categories that the schema does not list.

If a category has this name itself, the value is called "any other".
"""
Unit = Annotated[str, Field(exclude_if=lambda unit: not unit)]
"""The unit in the cells of a column of numbers, or an empty text if they have none."""
Misfits = Annotated[Literal["stop", "missing"], Field(exclude_if=lambda choice: choice == "stop")]
"""The analyst's choice for filled cells that do not fit their column, such as `<5` among numbers, or an unlisted class.

A linear fit stops for them, unless they count as "missing". The choice of a survival label also covers its event.
"""
HasFlag = Annotated[bool, Field(exclude_if=bool)]
"""Whether a network gets a flag for a column's missing values. It cannot learn one if no training row has any."""
Bounds = Annotated[bool, Field(exclude_if=lambda are_read: not are_read)]
"""Whether a model for predictions reads `<5` as 5. The models of stored schemas have learned it as a missing value."""
HasBounds = Annotated[bool, Field(exclude_if=lambda has_any: not has_any)]
"""Whether the rows of a prepared dataset had such cells, which an exact regression can no longer tell from numbers."""
Accept = Annotated[tuple[Acceptable, ...], Field(exclude_if=lambda questions: not questions)]
"""The questions of sites for which the analyst accepts the usual reading, such as a dash for a missing value."""
FamilyName = Literal["classes", "quantity", "survival"]
"""What a fit predicts: a class, a number, or the time until an event."""
EVENT = "event"
"""The role of the column that is 1 if a survival time has ended in the event, and 0 if it is censored."""


class Scaling(Frozen):
    """Mean and standard deviation of each value of a vector. A standardised value is (value - mean) / deviation.

    `columns` has the names of the values, if known.
    """

    mean: tuple[float, ...]
    deviation: tuple[Annotated[float, Field(gt=0)], ...]
    columns: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)

    @model_validator(mode="after")
    def _has_equal_lengths(self) -> Self:
        if len(self.mean) != len(self.deviation) or (self.columns and len(self.columns) != len(self.mean)):
            raise ValueError("mean, deviation and columns have different lengths")
        return self


class NumberColumn(Frozen):
    """A column of numbers. `low` and `high` are the smallest and largest number in the rows that made the schema.

    `gap` replaces missing numbers. Stored schemas may lack it, and `with_gaps` adds it. `width` is the number of values
    in each row. It is 1 except for arrays from NPZ files. Cells may have `unit` before or behind the number, as in
    `80 MB`, but no other unit. `gap_codes` are numbers that stand for a missing one.
    """

    type: Literal["number"] = "number"
    name: str
    low: float
    high: float
    gap: float | None = None
    flag: HasFlag = True
    width: Annotated[int, Field(ge=1, exclude_if=lambda width: width == 1)] = 1
    unit: Unit = ""
    gap_codes: tuple[float, ...] = Field(default=(), exclude_if=lambda codes: not codes)
    bounds: Bounds = False
    has_bounds: HasBounds = False
    misfits: Misfits = "stop"
    accept: Accept = ()

    @property
    def is_around_mean(self) -> bool:
        """Whether the range reaches `SPREAD` deviations to each side of the mean, as in the schemas of sites."""
        return self.gap is not None and abs(self.low + self.high - 2 * self.gap) < 1e-9 * (self.high - self.low)


class YesNoColumn(Frozen):
    """A column with two opposite words, such as yes and no, or true and false. They become 1 and 0.

    `gap` replaces missing words, as in `NumberColumn`.
    """

    type: Literal["yes-no"] = "yes-no"
    name: str
    gap: float | None = None
    flag: HasFlag = True
    misfits: Misfits = "stop"
    accept: Accept = ()


class DateColumn(Frozen):
    """A column of dates. A date becomes the number of days since `first`, with the time as a fraction.

    `first` is the earliest date in the rows that made the schema, such as 2024-05-31. `gap` is a number of days that
    replaces missing dates, as in `NumberColumn`. A two-digit year lies in the 100 years that end with `last`.
    """

    type: Literal["date"] = "date"
    name: str
    first: Annotated[str, Field(pattern=r"^-?[0-9]{4,6}-[0-9]{2}-[0-9]{2}$")]
    last: Annotated[str, Field(pattern=r"^([0-9]{4}-[0-9]{2}-[0-9]{2})?$", exclude_if=lambda day: not day)] = ""
    gap: float | None = None
    flag: HasFlag = True
    misfits: Misfits = "stop"
    accept: Accept = ()


class CategoryColumn(Frozen):
    """A column of words. It becomes one value for each of `categories`, and a last one for all other words.

    The value of the row's category is 1, and the others are 0. All are 0 if the cell is empty.
    """

    type: Literal["category"] = "category"
    name: str
    categories: tuple[str, ...]
    accept: Accept = ()


Column = Annotated[NumberColumn | YesNoColumn | DateColumn | CategoryColumn, Field(discriminator="type")]


class LeftOutColumn(Frozen):
    """A column that is not part of an example, with the reason."""

    name: str
    reason: str


class ClassLabel(Frozen):
    """The column `name` has the class of each row."""

    type: Literal["classes"] = "classes"
    name: str
    classes: tuple[ClassName, ...]
    misfits: Misfits = "stop"
    accept: Accept = ()


class ContinuousLabel(Frozen):
    """The column `name` has a regression target, such as a price, which a model estimates.

    `levels` are the targets that the dataset distinguishes, in ascending order. The label of a row is the nearest
    one. `low` and `high` are the smallest and largest target. `unit` is the unit in the cells, if they have one.

    With `event`, the target is a survival time. That column says whether the event has happened at this time.
    """

    type: Literal["quantity"] = "quantity"
    name: str
    low: float
    high: float
    event: str = Field(default="", exclude_if=lambda name: not name)
    levels: tuple[float, ...]
    unit: Unit = ""
    gap_codes: tuple[float, ...] = Field(default=(), exclude_if=lambda codes: not codes)
    bounds: Bounds = False
    has_bounds: HasBounds = False
    misfits: Misfits = "stop"
    accept: Accept = ()


SCHEMA_FORMAT = StoredFormat("the schema", 1)
"""The format of `schema.json`, also for photos and texts. A handwritten one may lack its `version`."""


class TableSchema(Frozen):
    """The schema of a table.

    Attributes:
        columns: the columns of an example, in order.
        label: the label column.
        user: name of the column with the user of each row, if there is one.
        left_out: all other columns of the table.
        decimal: decimal sign of the numbers in the table. It decides for tables in which `1.234` may be 1234 or 1.234.
        day_first: whether 05/01/2024 is the 5th of January. It decides for tables in which no date shows it.
    """

    version: Literal[1] = 1
    columns: tuple[Column, ...]
    label: Annotated[ClassLabel | ContinuousLabel, Field(discriminator="type")]
    user: str | None = None
    left_out: tuple[LeftOutColumn, ...] = ()
    decimal: Literal[".", ","] = "."
    day_first: bool = False

    @property
    def event(self) -> str:
        """The column with the events if the label is a survival time, or else an empty text."""
        return self.label.event if isinstance(self.label, ContinuousLabel) else ""

    @property
    def family(self) -> FamilyName:
        """The family of regression that the label demands."""
        return "survival" if self.event else self.label.type

    @property
    def further_outcomes(self) -> dict[str, Column]:
        """The columns that belong to the label, by their role in its family."""
        if not self.event:
            return {}
        return {EVENT: YesNoColumn(name=self.event, misfits=self.label.misfits, accept=self.label.accept)}

    @property
    def bounded(self) -> list[str]:
        """The names of the columns that had cells such as `<5` in a prepared dataset."""
        numbers = (entry for entry in (*self.columns, self.label) if isinstance(entry, NumberColumn | ContinuousLabel))
        return [entry.name for entry in numbers if entry.has_bounds]

    @property
    def value_names(self) -> tuple[str, ...]:
        """Names of an example's values, in order, such as `age`, `job=nurse` and `job=other`."""
        return tuple(name for column in self.columns for name in names_of(column))


class SchemaFile(TableSchema):
    """Content of `schema.json`: the schema of a table, and how the values of its examples were standardised.

    With it, further tables are prepared like the first, without its rows.
    """

    scaling: Scaling | None = None

    @property
    def table(self) -> TableSchema:
        """The schema alone."""
        return TableSchema(**{name: getattr(self, name) for name in TableSchema.model_fields})

    def to_json(self) -> bytes:
        """Return the content of the file, which people may read and edit."""
        return self.model_dump_json(indent=1).encode() + b"\n"


def schema_file(table: TableSchema, scaling: Scaling | None) -> SchemaFile:
    """Return the content of `schema.json` for a table whose values were standardised, if `scaling` is given."""
    return SchemaFile(**{name: getattr(table, name) for name in TableSchema.model_fields}, scaling=scaling)


def names_of(column: Column) -> tuple[str, ...]:
    """Return a name for each value that a column adds to an example."""
    match column:
        case CategoryColumn(categories=categories):
            others = OTHER
            while others in categories:
                others = f"any {others}"
            return tuple(f"{column.name}={category}" for category in (*categories, others))
        case NumberColumn(width=width) if width > 1:
            return tuple(f"{column.name}[{index}]" for index in range(width))
        case _:
            return (column.name,)
