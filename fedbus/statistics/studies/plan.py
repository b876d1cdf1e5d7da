"""Define a study's plan as sites get it, after its formulas are parsed and its names are resolved.

Each ``text``, ``label`` and level is only for printing results. The coordinator chooses them freely, so a site words
its approval from the expressions.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Annotated, Literal

from pydantic import Field, FiniteFloat, NonNegativeInt, TypeAdapter, ValidationError

from fedbus.bus.schemas.values import Frozen, optional
from fedbus.data.tables.marks import YES_CELLS
from fedbus.data.tables.spellings import word_key
from fedbus.statistics.studies import limits
from fedbus.statistics.studies.expressions import Expression, columns_of

Name = Annotated[str, Field(max_length=limits.MAX_NAME)]
Text = Annotated[str, Field(max_length=limits.MAX_TEXT)]
Names = Annotated[tuple[Name, ...], Field(max_length=limits.MAX_LEVELS)]
Duration = Annotated[FiniteFloat, Field(gt=0)]
Accepted = Literal["codes", "differences", "single_rows"]
ModelFamily = Literal["gaussian", "binomial", "poisson", "cox"]
_NAMES_OF_CODES = TypeAdapter(dict[str, str])


class DeclaredColumn(Frozen):
    """How each site reads a column.

    Attributes:
        type: an "id" gets an index for each distinct cell, and can only be a model's ``cluster``.
        missing: the numbers and words that stand for a missing value.
        misfits: whether a cell of another type, category or range is unfit or counts as missing.
        merges_spellings: whether words that differ only in case are one category, even where a site would ask.
        bounds: whether a cell such as <0.5 counts as its limit.
        accept: the doubts that the analyst has found to be unfounded.
    """

    name: Name
    type: Literal["number", "yes-no", "date", "category", "id"]
    categories: Names = ()
    low: FiniteFloat | None = None
    high: FiniteFloat | None = None
    unit: Name = ""
    missing: tuple[FiniteFloat | Name, ...] = Field(default=(), max_length=limits.MAX_LISTED_VALUES)
    misfits: Literal["stop", "missing"] = "stop"
    merges_spellings: bool = optional(False, "true if words that differ only in case are one category")
    bounds: bool = optional(False, "true if a cell such as <0.5 counts as its limit")
    accept: tuple[Accepted, ...] = optional((), "far numbers that are real, or real differences between the sites")

    @property
    def only_tells_gaps(self) -> bool:
        """Whether all its words have the same value, which is enough for ``is.na``."""
        return self.type == "category" and not self.categories


class PlanVariable(Frozen):
    """An expression with its ``text`` as R prints it. A factor's values index ``levels``, and 0 is the reference."""

    text: Text
    label: Text
    expression: Expression
    levels: Names = ()


Criteria = Annotated[tuple[PlanVariable, ...], Field(max_length=limits.MAX_CRITERIA)]


class PlanTerm(Frozen):
    """One variable, or the interaction of several.

    ``with_reference`` has the indices of the factors whose first level gets a column too. By R's rule, these are the
    factors without which the rest of the term is not in the formula.
    """

    variables: tuple[PlanVariable, ...] = Field(min_length=1, max_length=limits.MAX_INTERACTION)
    with_reference: tuple[NonNegativeInt, ...] = ()


class Regression(Frozen):
    """A formula with its family. It has an intercept, or one for each site, or Cox's baseline for each site.

    Attributes:
        outcome: a number, a factor with two levels, a count, or a time.
        event: for Cox's model, 1 if the time has ended in the event, and otherwise 0.
        strata: factors that divide each site's baseline hazard further.
        cluster: the column whose equal cells mark the rows of one patient.
    """

    text: Text
    family: ModelFamily
    outcome: PlanVariable
    event: PlanVariable | None = None
    terms: tuple[PlanTerm, ...] = Field(default=(), max_length=limits.MAX_TERMS)
    offset: PlanVariable | None = None
    has_site_intercepts: bool = False
    strata: tuple[PlanVariable, ...] = Field(default=(), max_length=limits.MAX_INTERACTION)
    cluster: Name | None = None

    @property
    def modelled(self) -> str:
        """What its coefficients predict, such as "died=yes". A validation compares this with an earlier fit's."""
        outcome = self.event or self.outcome
        text = f"{outcome.text}={outcome.levels[-1]}" if outcome.levels else outcome.text
        return f"{text} with the offset {self.offset.text}" if self.offset else text


class _Entry(Frozen):
    """An analysis. ``name`` is its place in the file, such as "models.older", and ``where`` adds to the plan's."""

    name: Name
    label: Text = ""
    where: Criteria = ()


class FlowEntry(_Entry):
    """The rows that are left after each of the plan's criteria."""

    kind: Literal["flow"] = "flow"


class BaselineEntry(_Entry):
    """The table of the patients, for each level of ``by``."""

    kind: Literal["baseline"] = "baseline"
    by: PlanVariable | None = None
    variables: tuple[PlanVariable, ...] = Field(min_length=1, max_length=limits.MAX_TERMS)
    rows: Literal["first", "all"] | None = optional(None, "which of a person's selected rows count")


class ModelEntry(_Entry):
    """A regression, with a crude estimate beside each adjusted one."""

    kind: Literal["model"] = "model"
    regression: Regression


class SiteEffectsEntry(_Entry):
    """The effects of the term with the index ``term``, if each site fits the regression alone."""

    kind: Literal["site_effects"] = "site_effects"
    regression: Regression
    term: NonNegativeInt


class CurvesEntry(_Entry):
    """Survival at the multiples of ``every``, for each level of ``by``. Follow-up is censored at ``until``."""

    kind: Literal["curves"] = "curves"
    time: PlanVariable
    event: PlanVariable
    by: PlanVariable | None = None
    every: Duration
    until: Duration | None = None
    rows: Literal["first"] | None = optional(None, "which of a person's selected rows in a group count")


class ValidationEntry(_Entry):
    """The scores of given coefficients. The regression's only term is their linear predictor, without the offset."""

    kind: Literal["validation"] = "validation"
    regression: Regression
    coefficients: tuple[tuple[Text, FiniteFloat], ...] = Field(default=(), max_length=limits.MAX_MODEL_COEFFICIENTS + 1)
    """Their names and values, for printing."""


class CalibrationEntry(_Entry):
    """A validation's calibration plot. It is a separate analysis, so that its small cells do not cost the scores."""

    kind: Literal["calibration"] = "calibration"
    regression: Regression


RegressionEntry = ModelEntry | SiteEffectsEntry | ValidationEntry | CalibrationEntry
Entry = Annotated[
    FlowEntry | BaselineEntry | ModelEntry | SiteEffectsEntry | CurvesEntry | ValidationEntry | CalibrationEntry,
    Field(discriminator="kind"),
]


class StudyPlan(Frozen):
    """All that a study computes. ``sites`` and ``is_masked`` repeat the run's settings, on which analyses depend."""

    title: Text = ""
    sites: tuple[Name, ...]
    is_masked: bool = False
    columns: tuple[DeclaredColumn, ...] = Field(max_length=limits.MAX_COLUMNS)
    where: Criteria = ()
    entries: tuple[Entry, ...] = Field(min_length=1, max_length=limits.MAX_ANALYSES)
    shares_conditions: bool = optional(False, "whether the total of a shared minimum has the counts of conditions")
    definitions: tuple[tuple[Name, Text], ...] = Field(default=(), max_length=limits.MAX_COLUMNS)
    """The name and the text of each derived variable, for printing.

    A column whose codes have names is here too, with these names as a JSON object. Stored plans have them here, and
    approvals name a plan by its digest.
    """

    @property
    def derived(self) -> list[tuple[str, str]]:
        """The definitions of the derived variables."""
        columns = {column.name for column in self.columns}
        return [(name, text) for name, text in self.definitions if name not in columns]

    def names_of_values(self, column: DeclaredColumn) -> dict[float, str]:
        """Return the names of a column's codes by the values as which a site reads them."""
        names = self.names_of_codes(column.name)
        if column.type == "yes-no":
            return {float(word_key(code) in YES_CELLS): name for code, name in names.items()}
        return {float(index): names[code] for index, code in enumerate(column.categories) if code in names}

    def names_of_codes(self, column: str) -> dict[str, str]:
        """Return the name that the plan gives each code of a column, if it gives any."""
        with suppress(KeyError, ValidationError):
            return _NAMES_OF_CODES.validate_json(dict(self.definitions)[column])
        return {}


def variables_of(entry: Entry) -> list[PlanVariable]:
    """Return all variables of an entry, with its own criteria but not the plan's."""
    variables: list[PlanVariable | None] = [*entry.where]
    if isinstance(entry, BaselineEntry):
        variables += [entry.by, *entry.variables]
    elif isinstance(entry, CurvesEntry):
        variables += [entry.time, entry.event, entry.by]
    elif regression := regression_of(entry):
        inputs = [variable for term in regression.terms for variable in term.variables]
        variables += [regression.outcome, regression.event, *inputs, regression.offset, *regression.strata]
    return [variable for variable in variables if variable]


def analysed_in(entry: Entry) -> list[PlanVariable]:
    """Return the variables of an entry without its criteria."""
    return variables_of(entry)[len(entry.where) :]


def columns_analysed(plan: StudyPlan, criteria: Sequence[PlanVariable]) -> list[str]:
    """Return the columns of some criteria that the plan also analyses."""
    analysed = columns_of(*(variable.expression for entry in plan.entries for variable in analysed_in(entry)))
    named = columns_of(*(criterion.expression for criterion in criteria))
    return [name for name in named if name in analysed]


def columns_used(entry: Entry, plan: StudyPlan) -> list[str]:
    """Return the names of all columns on which an entry depends, each once."""
    names = columns_of(*(variable.expression for variable in (*plan.where, *variables_of(entry))))
    regression = regression_of(entry)
    if regression and regression.cluster is not None and regression.cluster not in names:
        names.append(regression.cluster)
    return names


def regression_of(entry: Entry) -> Regression | None:
    """Return an entry's regression, or None if the entry only describes rows."""
    return None if isinstance(entry, FlowEntry | BaselineEntry | CurvesEntry) else entry.regression
