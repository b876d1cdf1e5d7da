"""Choose the rows that a site uses in a fit without noise, and its remarks for the analyst.

A linear fit is exact or refused. Small cells stop it, unless the operator has approved them for this study, or the
site's minimum applies to the masked total, which does not cover outliers. Cells that do not fit stop it, unless the
schema counts them as missing. Cells that allow two readings stop an additive fit too.

Merging a rare exposure into the unexposed, or dropping the sites with few cases, would avoid these refusals. But it
would bias exactly the estimates that a study is about.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.small_cells import Mask
from fedbus.agents.core.schemas.fits import MAX_REMARKS, OBSTACLES, FitAnswer, Remark
from fedbus.data.findings import CODES, REPEATED_PERSONS, Finding
from fedbus.data.tables.questions import Ids
from fedbus.data.tables.schema import CategoryColumn, ContinuousLabel, NumberColumn, TableSchema, names_of
from fedbus.data.wording import listed, quoted
from fedbus.sites.examples.table_fit import CLASS_HINT, invalid_values_in_words
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.statistics.coded_labels import fitting_a_join
from fedbus.sites.statistics.fits.codes import named_codes
from fedbus.sites.statistics.fits.outliers import capped, outlier_cells, with_usual_label
from fedbus.sites.statistics.fits.outlines import outlines_of_fit
from fedbus.sites.statistics.fits.reading import ReadRows
from fedbus.sites.statistics.fits.rows import SiteRows, are_offered, exact_rows, guarded_rows
from fedbus.sites.statistics.fits.small_cells import small_cells
from fedbus.statistics.fits.clusters import clusters_of
from fedbus.statistics.fits.description import LONGEST_NAME
from fedbus.statistics.fits.formula import LABEL, Formula
from fedbus.statistics.fits.table_fit import TableFit

_NAME_THE_TABLE = "name the table itself, and not the prepared folder"


class Admission(NamedTuple):
    """A site's part in a fit.

    Attributes:
        for_scores: the rows behind its scores, also behind those of its model alone.
        guards_steps: whether each step's sums must come from at least ``--min-count`` of the site's persons.
        unlisted: the rows whose class the schema lacks, if only the masked total may tell of them.
        answer: what the coordinator learns.
        small_cells, invalid_values: sentences with exact counts, for the site's operator.
    """

    rows: SiteRows
    for_scores: SiteRows
    guards_steps: bool
    unlisted: int
    answer: FitAnswer
    small_cells: list[str]
    invalid_values: list[str]

    @property
    def is_refused(self) -> bool:
        """Whether the site sends no sums, because they would not be exact or would show small cells."""
        return any(remark.kind in OBSTACLES for remark in self.answer.remarks)


def admission_of(read: ReadRows, fit: TableFit, setup: SiteSetup, run: SiteRun) -> Admission:
    """Apply the site's rules to its rows.

    Raises:
        SiteProblemError: a linear model would get rounded or filled values, or an additive one lacks a frequent class.
    """
    assert run.dataset.table is not None
    if fit.is_for_estimates and not read.are_exact:
        message = f"{setup.data} has rounded labels or may have imputed values, so a linear model would not be exact"
        raise SiteProblemError("unfit_data", message, hint=_NAME_THE_TABLE)
    is_offered = are_offered(read, fit)
    cells = small_cells(read, is_offered, setup.min_count)
    outliers = outlier_cells(read.rows, is_offered, setup.min_count)
    own_minimum = 1 if run.has_approved_small_cells else setup.min_count
    is_shared = own_minimum > 1 and setup.shares_min_count_in(run.started.config)
    applies_rules = own_minimum > 1 and not is_shared

    changed = frozenset[int]()
    if not fit.is_for_estimates:
        read, changed = _without_outstanding_numbers(read, is_offered, own_minimum)
    if applies_rules and not fit.is_for_estimates:
        rows = guarded_rows(read, fit, own_minimum)
    else:
        rows = exact_rows(read, fit, own_minimum if applies_rules else 1)
    rows = rows._replace(merged=rows.merged | changed)
    for_scores = rows
    # Scores have no masks, so they must hide the small cells that the sums may have.
    if is_shared and not fit.is_for_estimates:
        for_scores = guarded_rows(read, fit, own_minimum)
    elif is_shared and cells:
        for_scores = rows._replace(held_out=rows.held_out[:0])

    stops = _stopping_variables(run.dataset.table)
    refuses_small_cells = applies_rules and fit.is_for_estimates
    remarks = [*dict.fromkeys([*_on_questions(read), *_on_codes(read, fit, setup, run)])]
    remarks += [cell.remark for cell in cells] if refuses_small_cells else []
    if fit.is_for_estimates and own_minimum > 1:
        remarks += [cell.remark for cell in outliers]
    remarks += _on_invalid_values(read, fit, stops, own_minimum, setup.min_count)
    remarks.sort(key=lambda remark: remark.kind not in OBSTACLES)
    has_clusters = fit.is_for_estimates and clusters_of(rows.used.persons) is not None
    remarks += _on_missing(read, setup.min_count) if fit.is_for_estimates else []
    # Only a site that sends sums outlines its rows. With a shared minimum, even its frequent codes are secret.
    is_refused = any(remark.kind in OBSTACLES for remark in remarks)
    has_outlines = fit.is_for_estimates and len(run.started.config.sites) > 1 and not (is_refused or is_shared)
    outlines, trends = outlines_of_fit(rows.used, setup, run) if has_outlines else ((), ())
    label_index = read.rows.formula.index_of(LABEL)
    counts_unlisted = fit.is_for_estimates and label_index in stops
    return Admission(
        rows=rows,
        for_scores=for_scores,
        guards_steps=applies_rules,
        unlisted=int(np.count_nonzero(is_offered & np.isnan(read.rows.labels))) if counts_unlisted else 0,
        answer=FitAnswer(
            min_count=setup.min_count,
            remarks=tuple(remarks[:MAX_REMARKS]),
            guards_label=is_shared,
            counts_persons=read.rows.persons.recur,
            stops_for_doubts=True,
            has_clusters=has_clusters,
            ids=_ids(read, run.dataset.table) if fit.is_for_estimates else None,
            outlines=outlines,
            trends=trends,
            labels=fitting_a_join(read.labels),
        ),
        small_cells=[cell.counts for cell in (*cells, *outliers)],
        invalid_values=[*(found.evidence for found in _code_findings(read, fit)), *_invalid_values_in_words(read)],
    )


def _without_outstanding_numbers(read: ReadRows, is_offered: Mask, min_count: int) -> tuple[ReadRows, frozenset[int]]:
    """Return the rows for an additive model, and the indices of the variables that have changed."""
    rows, with_outliers = capped(read.rows, is_offered, min_count)
    rows, of_label = with_usual_label(rows, is_offered, min_count)
    return read._replace(rows=rows), with_outliers | of_label


def _stopping_variables(schema: TableSchema) -> set[int]:
    """Return the indices of the variables whose invalid values the analyst has not declared to be missing."""
    choices: list[str] = []
    for column in schema.columns:
        choices += ["stop"] if isinstance(column, CategoryColumn) else [column.misfits] * len(names_of(column))
    choices += [schema.label.misfits] * (1 + len(schema.further_outcomes))
    return {index for index, choice in enumerate(choices) if choice == "stop"}


def _on_questions(read: ReadRows) -> Iterator[Remark]:
    for column, asked in read.questions:
        yield Remark(kind="misfits", column=column[:LONGEST_NAME], question=asked.question)


def _on_invalid_values(
    read: ReadRows, fit: TableFit, stops: set[int], own_minimum: int, min_count: int
) -> Iterator[Remark]:
    """Yield a remark for each column with cells that do not fit. An additive model counts them as missing values."""
    formula = read.rows.formula
    for index, invalid in read.invalid_values.items():
        variable = formula.variables[index]
        # Telling of a rare class that the schema lacks would confirm a guess. It counts as a small cell instead.
        fewest = own_minimum if variable.levels else 1
        cells = {cell: count for cell, count in invalid.cells.items() if invalid.persons[cell] >= fewest}
        if not cells:
            continue
        if variable.levels and index in stops and not fit.is_for_estimates and _trains_on_many(read, index, min_count):
            _check_classes(formula, [cell for cell in cells if invalid.persons[cell] >= min_count])
        rows = sum(cells.values())
        is_shown = min(rows, read.rows.persons.count(invalid.rows)) >= min_count
        yield Remark(
            kind="misfits" if fit.is_for_estimates and index in stops else "missing_misfits",
            column=variable.name[:LONGEST_NAME],
            rows=rows if is_shown else None,
        )


def _trains_on_many(read: ReadRows, index: int, min_count: int) -> bool:
    """Return whether the site's summary names an unlisted class. It only counts the training rows."""
    rows = np.flatnonzero(read.invalid_values[index].rows[: read.training])
    return bool(read.rows.persons[rows].counts(read.words[index][rows]).max(initial=0) >= min_count)


def _check_classes(formula: Formula, unknown: list[str]) -> None:
    if unknown:
        classes = listed(formula.label.levels, 20)
        message = f"this site has the class {listed(map(quoted, sorted(unknown)))}, and the run only {classes}"
        raise SiteProblemError("unknown_class", message, hint=CLASS_HINT)


def _code_findings(read: ReadRows, fit: TableFit) -> list[Finding]:
    """Return the codes for missing values that make estimates wrong. Curves bend around a code in an input."""
    label = read.rows.formula.label.name
    findings = [found for found in read.findings if found.kind == CODES]
    return findings if fit.is_for_estimates else [found for found in findings if found.column == label]


def _on_codes(read: ReadRows, fit: TableFit, setup: SiteSetup, run: SiteRun) -> Iterator[Remark]:
    schema = run.dataset.table
    assert schema is not None
    entries = {entry.name: entry for entry in (*schema.columns, schema.label)}
    for finding in _code_findings(read, fit):
        entry = entries.get(finding.column)
        if not isinstance(entry, NumberColumn | ContinuousLabel):
            message = f"{setup.data} may have codes for missing values: {finding.evidence}"
            raise SiteProblemError("unfit_data", message, hint=_NAME_THE_TABLE)
        names = names_of(entry) if isinstance(entry, NumberColumn) else (entry.name,)
        codes: set[float] = set()
        for variable, values in zip(read.rows.formula.variables, read.rows.columns, strict=True):
            if variable.name in names:
                codes.update(named_codes(finding.codes, entry.gap_codes, values, read.rows.persons, setup, run))
        yield Remark(kind="misfits", column=entry.name[:LONGEST_NAME], question="codes", codes=tuple(sorted(codes)))


def _ids(read: ReadRows, schema: TableSchema) -> Ids | None:
    """Return how well the site names its persons, unless the schema has settled that."""
    if "single_rows" in schema.label.accept:
        return None
    is_suspected = any(finding.kind == REPEATED_PERSONS for finding in read.findings)
    return "guessed" if is_suspected and not read.rows.persons.recur else read.ids


def _on_missing(read: ReadRows, min_count: int) -> Iterator[Remark]:
    """Yield the inputs whose missing values remove most rows. The few complete rows then have many small cells."""
    for variable, values in zip(read.rows.formula.inputs, read.rows.columns, strict=False):
        is_missing = np.isnan(values)
        if 2 * np.count_nonzero(is_missing) > len(values) and read.rows.persons.count(is_missing) >= min_count:
            yield Remark(kind="mostly_gaps", column=variable.name[:LONGEST_NAME])


def _invalid_values_in_words(read: ReadRows) -> Iterator[str]:
    yield from (asked.in_words(column) for column, asked in read.questions)
    for index, invalid in read.invalid_values.items():
        yield invalid_values_in_words(read.rows.formula.variables[index].name, invalid.cells, invalid.location)
