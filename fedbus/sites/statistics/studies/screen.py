"""Check the plan that a run asks for, and describe it for the site's operator. Neither reads the site's data."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping

from fedbus.agents.core.views.contents import contents_of
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup, parsing
from fedbus.sites.statistics.studies.numbering import numbered
from fedbus.sites.statistics.studies.plain_words import PlainWords, cell_in_words, name_in_words, number_in_words
from fedbus.statistics.studies.expressions import ColumnValue
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.model import StudyModel, read_study
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CalibrationEntry,
    CurvesEntry,
    DeclaredColumn,
    Entry,
    FlowEntry,
    ModelEntry,
    ModelFamily,
    PlanTerm,
    PlanVariable,
    Regression,
    SiteEffectsEntry,
    StudyPlan,
    ValidationEntry,
)
from fedbus.statistics.studies.registry import analysis_of

_TYPES = {
    "number": "numbers",
    "yes-no": "yes or no",
    "date": "dates",
    "category": "any word",
    "id": "only groups the rows, and never leaves",
}
_FAMILIES: dict[ModelFamily, str] = {"gaussian": "linear", "binomial": "logistic", "poisson": "Poisson", "cox": "Cox"}
_OUTLINES = "sends to compare codes and units, for each column of numbers: its frequent codes, such as 0/1 or 1/2"
_UNMASKED_OUTLINES = (
    "; whether one value has most or nearly all rows, and which code; the median, within a factor of 2; for an outcome "
    "with two codes, the signs of its clear correlations"
)


def checked_study(content: bytes) -> StudyModel:
    """Parse a model of the coordinator. Raise SiteProblemError or PlanError if it is invalid."""
    with parsing("the analysis plan is invalid"):
        return read_study(content)


def requested_study(run: SiteRun) -> StudyModel:
    """Return the base model, which the approval's digest covers. Raise SiteProblemError if it contradicts the run."""
    base = checked_study(run.file_of(run.manifest.files[TRAINABLE].ref).read_bytes())
    has_same_sites = base.plan.sites == tuple(run.started.config.sites) and run.site in base.plan.sites
    if not has_same_sites or base.plan.is_masked != bool(contents_of(run.started).helpers):
        message = "the analysis plan differs from its run in sites or secure aggregation"
        raise SiteProblemError("unapproved", message, hint="ask the coordinator why")
    return base


def is_kept_back(entry: Entry, setup: SiteSetup) -> bool:
    """Return whether ``--keep-scores`` rules an analysis out."""
    return setup.keeps_scores and isinstance(entry, ValidationEntry | CalibrationEntry)


def plan_lines(plan: StudyPlan) -> Iterator[str]:
    """Yield a line for the title, the columns, the rows, and each analysis."""
    if plan.title:
        yield f"title, in the coordinator's words: {plan.title!r}"
    names_by_reading = defaultdict(list)
    for column in plan.columns:
        names_by_reading[", ".join(_reading_of(column))].append(name_in_words(column.name))
    yield "columns: " + "; ".join(f"{', '.join(names)} ({reading})" for reading, names in names_by_reading.items())
    words = _EntryWords(plan)
    yield f"rows: all, also the test rows{words.where(plan.where)}"
    for index, entry in enumerate(plan.entries):
        yield f"{numbered([index])}, {name_in_words(entry.name)}: {words.entry(entry)}{words.where(entry.where)}"


def sent_lines(plan: StudyPlan, setup: SiteSetup) -> Iterator[str]:
    """Yield what leaves for each analysis, and who sees it."""
    yield (
        "sends on joining: which analyses it refuses, why, and for which column; which columns are mostly empty, seem "
        "to have a code such as 999, or have cells that do not fit (how many, unless few); whether persons recur; "
        "which columns allow two readings; the code and a digest of each frequent value label"
    )
    yield _OUTLINES if plan.is_masked else _OUTLINES + _UNMASKED_OUTLINES
    reworded = PlainWords(plan).reworded_plan()
    releases_by_kind = defaultdict[str, dict[int, str]](dict)
    for index, entry in enumerate(reworded.entries):
        release = "nothing (--keep-scores)" if is_kept_back(entry, setup) else analysis_of(entry, reworded).releases
        releases_by_kind[entry.kind][index] = release
    for releases in releases_by_kind.values():
        yield f"sends for {numbered(releases)}: {'; '.join(_each_clause_once(releases))}"
    yield (
        "small counts that can still follow: how many rows an analysis leaves out, from its counts of complete and "
        "incomplete rows, beside those of another analysis or study, or of the summary if the site has sent it"
    )
    yield f"rounds: at most {MAX_STUDY_ROUNDS}; the site runs no code from the coordinator"
    readers = "results: the coordinator and every site of the study get them, and the totals of each round"
    by_site = [index for index, entry in enumerate(plan.entries) if isinstance(entry, SiteEffectsEntry)]
    if by_site and not plan.is_masked:
        readers += f"; for {numbered(by_site)}, they all see this site's own estimates under its name"
    yield readers
    yield (
        f"stored: the coordinator keeps this site's {'masked ' if plan.is_masked else ''}sums until the run is "
        "deleted. Anyone with access to its server or backups, or with an 'admin' token, can read them"
    )


def _each_clause_once(releases: Mapping[int, str]) -> Iterator[str]:
    """Yield the clauses of similar analyses. One that only some of them have names these."""
    indices_by_clause = defaultdict(list)
    for index, release in releases.items():
        for clause in release.split("; "):
            indices_by_clause[clause].append(index)
    for clause, indices in indices_by_clause.items():
        yield clause if len(indices) == len(releases) else f"{clause} ({numbered(indices)})"


def _reading_of(column: DeclaredColumn) -> Iterator[str]:
    """Yield each word and limit that decides how a column is read, because any of them could single out a person."""
    yield " / ".join(map(repr, column.categories)) or _TYPES[column.type]
    if column.unit:
        yield f"in {column.unit!r}"
    if column.low is not None:
        yield f"at least {cell_in_words(column.low, column)}"
    if column.high is not None:
        yield f"at most {cell_in_words(column.high, column)}"
    if column.bounds:
        yield "a cell such as <5 counts as 5"
    if column.merges_spellings:
        yield "in any case"
    missing = [repr(code) if isinstance(code, str) else number_in_words(code) for code in column.missing]
    if column.misfits == "missing":
        missing.append("anything else")
    if missing:
        yield f"{' or '.join(missing)} counts as missing"


class _EntryWords(PlainWords):
    def where(self, criteria: tuple[PlanVariable, ...]) -> str:
        conditions = ", and if ".join(self.of(criterion.expression) for criterion in criteria)
        return f"; only if {conditions}" if criteria else ""

    def entry(self, entry: Entry) -> str:
        match entry:
            case FlowEntry():
                return "how many rows meet these conditions"
            case BaselineEntry():
                return f"a table of {self._list(*entry.variables)}{self._by(entry.by)}{self._rows(entry)}"
            case CurvesEntry():
                until = f" up to {number_in_words(entry.until)}" if entry.until else ""
                grid = f"in steps of {number_in_words(entry.every)}{until}"
                outcome = self._outcome(entry.time, entry.event)
                return f"survival curves of {outcome}{self._by(entry.by)}, {grid}{self._rows(entry)}"
            case ModelEntry():
                return self._regression(entry.regression)
            case SiteEffectsEntry():
                term = self._term(entry.regression.terms[entry.term])
                return f"each site's own effect of {term} in {self._regression(entry.regression)}"
            case ValidationEntry():
                return f"the accuracy of {self._regression(entry.regression)}"
            case CalibrationEntry():
                return f"predicted beside observed risks of {self._validated(entry.regression)}"

    def _validated(self, regression: Regression) -> str:
        for index, entry in enumerate(self._plan.entries):
            if isinstance(entry, ValidationEntry) and entry.regression == regression:
                return f"the model in {numbered([index])}"
        return self._regression(regression)

    def _regression(self, regression: Regression) -> str:
        terms = [*map(self._term, regression.terms)]
        if regression.has_site_intercepts:
            terms.append("the site")
        outcome = self._outcome(regression.outcome, regression.event)
        inputs = ", ".join(terms) or "no other column"
        text = f"a {_FAMILIES[regression.family]} model of {outcome}, explained by {inputs}"
        if regression.offset:
            text += f", with the offset {self._list(regression.offset)}"
        if regression.strata:
            text += f", within each group of {self._list(*regression.strata)}"
        if regression.cluster is not None:
            text += f", with rows grouped by {name_in_words(regression.cluster)}"
        return text

    def _outcome(self, outcome: PlanVariable, event: PlanVariable | None) -> str:
        return f"{self._list(outcome)} until the event {self._list(event)}" if event else self._list(outcome)

    def _term(self, term: PlanTerm) -> str:
        return " with ".join(map(self._list, term.variables))

    def _rows(self, entry: BaselineEntry | CurvesEntry) -> str:
        return ", with each person's first row" if entry.rows == "first" else ""

    def _by(self, variable: PlanVariable | None) -> str:
        return f", by {self._list(variable)}" if variable else ""

    def _list(self, *variables: PlanVariable) -> str:
        parts = (variable.expression for variable in variables)
        return ", ".join(repr(part.name) if isinstance(part, ColumnValue) else self.operand(part) for part in parts)
