"""Add the sites' remarks on their rows to a fit's result.

All sites get the result, so a note on data counts the sites instead of naming them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from fedbus.agents.core.schemas.fits import ON_RULES, WARNING, FitAnswer, FitResult, Remark
from fedbus.data.wording import number_of, quoted, some_of
from fedbus.statistics.fits.model import TableModel

NOT_ADJUSTED = "not adjusted for the {site}"
_SHOWN_NAMES = 20


def with_site_notes(result: FitResult, answers: Mapping[str, FitAnswer | None]) -> FitResult:
    """Return the result with a note on any invalid values, and all warnings first."""
    remarks = [remark for answer in filter(None, answers.values()) for remark in answer.remarks]
    notes = sorted(result.notes, key=lambda note: not note.startswith(WARNING))
    invalid_values = [remark for remark in remarks if remark.kind == "missing_misfits"]
    if invalid_values:
        notes.append(f"Values that are invalid under the schema count as missing: {remarked_columns(invalid_values)}.")
    return result.model_copy(update={"notes": tuple(notes)})


def with_warnings(result: FitResult, warnings: Iterable[str]) -> FitResult:
    """Return the result with further warnings. Only the one about the sites' rules stays ahead of them."""
    notes = [*(WARNING + warning for warning in warnings), *result.notes]
    notes.sort(key=lambda note: not note.startswith(WARNING + ON_RULES))
    return result.model_copy(update={"notes": tuple(notes)})


def with_title_for_sites(result: FitResult, model: TableModel) -> FitResult:
    """Return the result of several sites with a title that says so if a linear model ignores the site."""
    basis = model.basis
    # A model without an intercept is stratified by site.
    if model.fit != "linear" or basis is None or basis.has_site_intercepts or not basis.has_intercept:
        return result
    return result.model_copy(update={"title": f"{result.title}, {NOT_ADJUSTED.format(site=model.site_noun)}"})


def remarked_columns(remarks: list[Remark]) -> str:
    """List the columns, each with its number of sites, and with its rows if the sites have counted them."""
    by_column = defaultdict[str, list[Remark]](list)
    for remark in remarks:
        by_column[remark.column].append(remark)
    texts = []
    for column, of_column in by_column.items():
        where = f"at {number_of(len(of_column), 'sites')}"
        rows = sum(remark.rows or 0 for remark in of_column)
        if rows:
            are_all_counted = all(remark.rows for remark in of_column)
            where = f"{'' if are_all_counted else 'over '}{number_of(rows, 'rows')} {where}"
        texts.append(f"{quoted(column)} ({where})" if column else f"a column {where}")
    return some_of(texts, _SHOWN_NAMES)
