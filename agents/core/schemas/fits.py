"""The values that the events and the result of a fit contain.

``fedbus.statistics.fits`` explains the method and its terms. The type ``Loss`` is used here for any finite number.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal, get_args

from pydantic import Field

from fedbus.agents.core.schemas.results import Count, Loss
from fedbus.bus.schemas.payload import Document
from fedbus.bus.schemas.values import Frozen, Ref, optional
from fedbus.data.tables.label_meanings import DIGEST_LENGTH
from fedbus.data.tables.questions import WORDINGS, Ids, Question
from fedbus.data.tables.schema import FamilyName
from fedbus.data.wording import quoted

FitName = Literal["linear", "additive"]
FITS: tuple[FitName, ...] = get_args(FitName)
RunFit = Literal[FitName, "plan"]
PLAN: Final = "plan"
"""The fit that computes all analyses of a study's plan."""
SUMS = "sums"
"""Encoding of the updates of a fit without masks."""
MAX_COEFFICIENTS = 1_000
"""Most coefficients of a fit. An update grows with their square, and has 4 MB at this limit."""
MAX_SUMS = 4_000_000
"""Most integers in an update, which then has 32 MB. The limit also applies to the strategy ``class-sums``, where the
Gram matrix of BERT-base's features takes two thirds of it."""
MAX_FIT_CLASSES = 50
"""Most classes of a fit. The Hessian costs each user a matrix product for each pair of classes."""
MAX_STEPS = 10
"""Most steps of one attempt. Each step reveals more about a site's rows, so sites also enforce a limit themselves."""
MAX_ATTEMPTS = 4
"""Most times that a fit begins. It begins again whenever a site leaves, returns or changes its rows."""
MAX_FIT_ROUNDS = 1 + MAX_ATTEMPTS * MAX_STEPS
"""The setting ``rounds`` of a fit, which has ended by then. Its first round only describes the rows."""
MAX_ROWS_DESCRIPTION_BYTES = 300_000
"""Largest description of its own rows that a site adds to an event, which has at most 320 KiB."""
MIN_ROW_EPSILON = 0.1
MAX_ROW_EPSILON = 100.0
"""Limits of the ε for each row. A smaller ε drowns any table in noise, and a larger one guarantees nothing."""
CALIBRATION_GROUPS = 10
"""Most groups in the calibration of one class. Papers usually show tenths."""
CONCORDANCE = "concordance"
"""Name of the score of a survival model, Harrell's C."""

MAX_REMARKS = 60
"""Most remarks of one site, so that its join stays within the gateway's limit. Its own screen lists all."""
MAX_REMARKED_ANALYSES = 100
MAX_REMARKED_CODES = 20
MAX_CODED_LABELS = 500
"""Most columns with value labels in a join, and most labels of each."""
REMARKED_NAME = 50
"""Most characters of an analysis's name in a join."""
MAX_OUTLINES = 200
"""Most outlines in a join. Together they take less than half of it."""
MAX_TRENDS = 40
LARGEST_CODE = 9
"""Larger numbers that differ between sites are more likely their doses or years."""
WARNING = "Warning: "
"""Begins a note that readers must see before the estimates."""
ON_RULES = "The sites' rules"
"""Begins the warning about the sites' rules. In results of the commit 9026a199, it follows no ``WARNING``."""

RemarkKind = Literal[
    "rare_values",
    "rare_class",
    "few_events",
    "few_rows",
    "misfits",
    "missing_misfits",
    "mostly_gaps",
    "codes",
    "repeated",
    "small_cells",
    "rare_words",
    "close_subsets",
    "earlier_subsets",
    "missing_column",
    "unfit",
    "kept_scores",
    "may_be_unlisted",
    "outliers",
]
OBSTACLES: dict[RemarkKind, str] = {
    "rare_values": "{column} has a value with fewer than {minimum} complete rows",
    "rare_class": "{column} has a class with fewer than {minimum} complete rows",
    "few_events": "{column} has fewer than {minimum} events among the complete rows",
    "few_rows": "the complete rows are too few for a minimum of {minimum}, or for so many coefficients",
    "outliers": "{column} has fewer than {minimum} numbers that are far beyond all others",
    "misfits": "{column} has values that are invalid under the schema",
    "small_cells": "{column} has a group of fewer than {minimum} rows",
    "rare_words": "{column} has a word with fewer than {minimum} rows",
    "close_subsets": "a set of rows differs by fewer than {minimum} from one of {column}",
    "earlier_subsets": "a set of rows may differ by fewer than {minimum} from one of an earlier study",
    "missing_column": "the column {column} is missing or withheld",
    "unfit": "{column} has values that are undefined, or invalid under the analysis plan",
    "kept_scores": "--keep-scores rules out validations",
}
"""The remarks that stop a linear fit, or some analyses of a plan, in words."""
PERSON_OBSTACLES: dict[RemarkKind, str] = {
    "rare_values": "{column} has a value that fewer than {minimum} persons have in the complete rows",
    "rare_class": "{column} has a class that fewer than {minimum} persons have in the complete rows",
    "few_events": "{column} has events of fewer than {minimum} persons in the complete rows",
    "few_rows": "the complete rows have too few persons for a minimum of {minimum}, or for so many coefficients",
    "outliers": "{column} has numbers of fewer than {minimum} persons that are far beyond all others",
    "small_cells": "{column} has a group of fewer than {minimum} persons",
    "rare_words": "{column} has a word that fewer than {minimum} persons have",
    "close_subsets": "a set of rows differs by fewer than {minimum} persons from one of {column}",
    "earlier_subsets": "a set of rows may differ by fewer than {minimum} persons from one of an earlier study",
}
"""The words for a site at which persons have several rows."""
BEYOND_APPROVAL: frozenset[RemarkKind] = frozenset({"misfits", "missing_column", "unfit", "kept_scores"})
"""The obstacles that remain if the operator approves the small cells."""
BEYOND_TOTAL: frozenset[RemarkKind] = frozenset({"earlier_subsets", "outliers"})
"""The small cells that a masked total has no counts for, so that they remain with a shared minimum."""
PLAN_ADVICE: dict[RemarkKind, str] = {
    "outliers": "if such a number means 'missing', declare that under [variables], or exclude its rows with 'where'",
    "small_cells": "for fewer small cells, merge levels, leave the variable out, or give a curve a larger 'every'",
    "rare_words": "a plan cannot merge a site's rare words without its approval, but the site can, with --map",
    "close_subsets": "give close analyses the same rows, for example with !is.na(COLUMN) in the plan's 'where'",
    "earlier_subsets": "put related analyses into one plan, because a site compares each plan with its earlier ones",
    "missing_column": "a site renames a column with --map, and releases one that looks like an id with --allow. "
    "In a rehearsal, rename it in the files",
    "unfit": "the site's log names the invalid values. Under [variables], add valid ones to their column's "
    "'categories' or 'range', and codes to 'missing'. Exclude undefined ones, such as log(0), with 'where'. The site "
    "can correct a misspelling with --map",
}
"""What the analyst can change about the obstacles of a plan."""


class CalibrationGroup(Frozen):
    """Test rows with similar predictions."""

    outcome: Count = Field(
        lt=MAX_FIT_CLASSES, description="index of the predicted class; 0 for a continuous outcome or a survival time"
    )
    rows: Count = Field(ge=1, description="number of the rows")
    predicted: Loss = Field(description="their mean predicted probability or outcome")
    observed: Loss = Field(description="their share with the class or with the event, or their mean outcome")


Calibration = Annotated[tuple[CalibrationGroup, ...], Field(max_length=CALIBRATION_GROUPS * MAX_FIT_CLASSES)]


class Characteristic(Frozen):
    """One line of the table that describes the rows of a fit."""

    column: str = Field(max_length=200, description="name of the column")
    level: str = optional("", "the category that the line counts; empty for a number", max_length=200)
    rows: Count = Field(description="rows with this category, or with a number")
    mean: Loss | None = optional(None, "mean of the numbers")
    deviation: Loss | None = optional(None, "their standard deviation")


class RowsDescription(Frozen):
    """The rows that a fit has used, at one site or at all."""

    rows: Count = Field(description="number of the rows")
    incomplete: Count = Field(description="further rows that are left out because of a missing value")
    lines: tuple[Characteristic, ...] = Field(
        max_length=3 * MAX_COEFFICIENTS, description="the label, then the covariates"
    )


class Remark(Frozen):
    """A site's remark on its rows, for the analyst. It quotes no rare cell."""

    kind: RemarkKind = Field(
        description="rare_values, rare_class, few_events, few_rows, outliers: small cells; "
        "misfits: invalid values; "
        "missing_misfits: those that count as missing; mostly_gaps: most rows lack a value; codes: in earlier runs, "
        "a number that seems to mean missing; "
        "repeated: persons with several rows. Only for a plan: small_cells, rare_words: small "
        "cells; close_subsets, earlier_subsets: nearly equal sets of rows; missing_column, unfit, kept_scores: other "
        "refusals; may_be_unlisted: rare words, which the plan may lack"
    )
    column: str = optional("", "the column, variable or other analysis that it concerns", max_length=200)
    rows: Count | None = optional(None, "the rows with cells that do not fit, unless they are below the minimum")
    analyses: tuple[Annotated[int, Field(ge=0, lt=MAX_REMARKED_ANALYSES)], ...] = optional(
        (), "the indices of the plan's analyses that it concerns", max_length=MAX_REMARKED_ANALYSES
    )
    question: Question | None = optional(None, "with misfits or unfit: why the cells allow two readings")
    codes: tuple[Loss, ...] = optional(
        (), "with the question codes: those that at least the minimum of persons have", max_length=MAX_REMARKED_CODES
    )

    def cause(self, minimum: int, *, counts_persons: bool = False) -> str:
        """Return an obstacle in words."""
        obstacles = OBSTACLES | PERSON_OBSTACLES if counts_persons else OBSTACLES
        cause = WORDINGS[self.question].cause if self.question else obstacles[self.kind]
        return cause.format(column=quoted(self.column), minimum=minimum)

    def answer(self, *, in_plan: bool) -> str:
        """Return how the analyst settles the question, or an empty text if there is none."""
        return WORDINGS[self.question].answer(self.column, self.codes, in_plan=in_plan) if self.question else ""


def answers_to(remarks: Iterable[Remark], *, in_plan: bool) -> list[str]:
    """Return one answer to each question about a column, with the codes of all sites."""
    merged: dict[tuple[str, Question], Remark] = {}
    for remark in remarks:
        if remark.question:
            earlier = merged.get((remark.column, remark.question), remark)
            codes = tuple(sorted({*earlier.codes, *remark.codes}))
            merged[remark.column, remark.question] = remark.model_copy(update={"codes": codes})
    return [*dict.fromkeys(remark.answer(in_plan=in_plan) for remark in merged.values())]


class CodedLabels(Frozen):
    """The frequent value labels of a column whose rows a site reads by their codes."""

    column: str = Field(max_length=200, description="its name")
    values: dict[Annotated[str, Field(max_length=DIGEST_LENGTH)], Loss] = Field(
        max_length=MAX_CODED_LABELS, description="by the start of a label's SHA-256: its number, or category's index"
    )


Code = Annotated[int, Field(ge=-LARGEST_CODE, le=LARGEST_CODE)]


class ColumnOutline(Frozen):
    """Enough about a site's column to notice other codes or units. Under masks, it has only the codes."""

    column: int = Field(ge=0, lt=10_000, description="index among the plan's columns, or the fit's variables")
    codes: tuple[Code, ...] = optional((), "its frequent values, if all are small", max_length=2 * LARGEST_CODE + 1)
    spread: Literal["constant", "uneven", "even"] | None = optional(
        None, "whether one value has nearly all rows, three quarters, or fewer"
    )
    usual: Code | None = optional(None, "the usual one of two uneven codes")
    size: int | None = optional(None, "log2 of the median, rounded down", ge=-2_000, le=2_000)


class Trend(Frozen):
    """A clear correlation at a site between an outcome with two codes and another column of its model."""

    outcome: int = Field(ge=0, lt=10_000, description="index as in an outline")
    column: int = Field(ge=0, lt=10_000, description="index as in an outline")
    rises: bool = Field(description="true if the correlation is positive")


class FitAnswer(Frozen):
    """A site's answer to a fit. With noise, it is empty."""

    min_count: Count = Field(description="the site's --min-count")
    remarks: tuple[Remark, ...] = Field(default=(), max_length=MAX_REMARKS, description="those that stop it come first")
    analyses: tuple[Annotated[str, Field(max_length=REMARKED_NAME)], ...] = optional(
        (), "while the site waits: the names of the plan's analyses", max_length=MAX_REMARKED_ANALYSES
    )
    has_approved_small_cells: bool = optional(False, "for a plan: true if its operator has approved small cells")
    outlines: tuple[ColumnOutline, ...] = optional(
        (), "for a plan or a linear model: its columns", max_length=MAX_OUTLINES
    )
    trends: tuple[Trend, ...] = optional((), "to notice reversed outcomes; none under masks", max_length=MAX_TRENDS)
    guards_label: bool = optional(False, "with a shared minimum: true if the total's label must not be nearly constant")
    counts_persons: bool = optional(False, "true if its persons have several rows, so that its minimum counts them")
    asks: bool = optional(False, "only in stored events: true if the site did not guess at unclear cells")
    stops_for_doubts: bool = optional(False, "true unless its version only warns of doubts, and shares the intercept")
    has_clusters: bool = optional(False, "true if so many rows repeat a person that a linear fit clusters its errors")
    ids: Ids | None = optional(
        None, "its column of persons: named as such, a plain id, guessed, or none; null if the study has settled that"
    )
    labels: tuple[CodedLabels, ...] = optional((), "for comparing the sites' codes", max_length=MAX_CODED_LABELS)


NOISY_ANSWER = FitAnswer(min_count=0)


class Effect(Frozen):
    """An estimate in the units of its column: a change of the log-odds, the target or the log-hazard."""

    kind: Literal["intercept", "slope", "level", "knot"] = Field(
        description="slope: for one unit more; level: of a category or a missing value; knot: of a point on a curve"
    )
    outcome: str = Field(description="the class that is compared with the first one, or else the label")
    column: str = Field(description="name of the column; empty for the intercept")
    level: str = Field(description="the category, or the number at a knot")
    reference: str = Field(description="what the level is compared with")
    unit: str = Field(description="unit of the column, if it is known")
    usual_step: float = Field(description="a power of ten near the standard deviation of a slope's column; else 1")
    estimate: float
    standard_error: float
    low: float = Field(description="lower limit of the 95 % interval")
    high: float = Field(description="upper limit of the 95 % interval")
    p_value: float | None = Field(description="two-sided Wald test; null for an estimate that a penalty has shrunk")


class FitResult(Frozen):
    """The estimates of a converged fit, and what its report says about them."""

    title: str = Field(description="name of the model and of its label")
    method: str = Field(description="sentences for the methods of a paper")
    family: FamilyName
    classes: tuple[str, ...] = Field(description="the classes; the first one is the reference")
    ratio: str = Field(
        description="name of the exponential of an effect, such as odds ratio; empty for a continuous outcome"
    )
    predicts: str = Field(description="what the calibration compares")
    description: RowsDescription
    effects: tuple[Effect, ...]
    notes: tuple[str, ...] = Field(description="sentences on why the result differs from that of all pooled rows")

    @property
    def warnings(self) -> list[str]:
        """The notes that every output shows before the estimates."""
        return [note.removeprefix(WARNING) for note in self.notes if note.startswith((WARNING, ON_RULES))]

    @property
    def other_notes(self) -> list[str]:
        """The notes other than the warnings."""
        return [note for note in self.notes if not note.startswith((WARNING, ON_RULES))]

    def numbers(self) -> tuple[RowsDescription, list[tuple[float, float]]]:
        """Return what a replay compares. Words vary between versions, and the last digits of p between machines."""
        return self.description, [(effect.estimate, effect.standard_error) for effect in self.effects]


class StudyEnd(Frozen):
    """The outcome of a plan."""

    result: Ref = Field(description="JSON object (StudyResult): the result or the refusal of each analysis")
    whole: Ref | None = optional(
        None, "only in some stored events: the complete result, while `result` lacks some figures"
    )
    analyses: Count = Field(description="number of the plan's analyses")
    refused: Count = Field(description="those without a result. If all are refused, the run fails")


class FitProgress(Frozen):
    """What a fit needs after a model, or its result."""

    sums: int = Field(ge=0, le=MAX_SUMS, description="integers in each update of the next round; 0 after the last")
    result: Annotated[Ref | None, Document(FitResult)] = optional(
        None, "JSON object (FitResult): set once the fit has converged"
    )
    begins_again: bool = optional(False, "true if the rows have changed, so that the earlier steps are void")
    study: StudyEnd | None = optional(None, "set in place of result, once all analyses of a plan have ended")

    @property
    def any_result(self) -> Ref | None:
        """The result of a fit or of a study."""
        return (self.study.whole or self.study.result) if self.study else self.result
