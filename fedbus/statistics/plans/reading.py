"""Read a plan's file, and report all its mistakes before any site is asked."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.data.sites.summary import Summary
from fedbus.data.toml_text import decode_toml, parse_toml
from fedbus.data.wording import Note, listed
from fedbus.statistics.plans.comparison import SiteComparison, details_of, unsettled_in_plan
from fedbus.statistics.plans.entries import EntryReader
from fedbus.statistics.plans.formulas import check_varies
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, located, plan_error
from fedbus.statistics.plans.plan_file import (
    AnalysisSection,
    BaselineSection,
    CurvesSection,
    ModelSection,
    PlanFile,
    ValidationSection,
    Where,
    read_section,
)
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.studies.doubts import ColumnDoubt, names_in_words
from fedbus.statistics.studies.limits import MAX_ANALYSES, MAX_CRITERIA
from fedbus.statistics.studies.plan import Entry, FlowEntry, PlanVariable, StudyPlan, columns_used
from fedbus.statistics.studies.plan_checks import NAME_PART, PlanError, check_entry, check_plan

MAX_PLAN_BYTES = 256 << 10
_ANALYSES: dict[str, tuple[type[AnalysisSection], Callable[[EntryReader, Any], Iterator[Entry]]]] = {
    "baseline": (BaselineSection, EntryReader.baseline),
    "models": (ModelSection, EntryReader.model),
    "curves": (CurvesSection, EntryReader.curves),
    "validations": (ValidationSection, EntryReader.validation),
}
_TOML_HINT = (
    """put texts, and keys with signs or accents, into straight quotes, as in where = 'arm == "B"'; """
    "give each variable only one line, with all its keys"
)


class CheckedPlan(NamedTuple):
    """A plan, the ``doubts`` about the sites' columns, and ``notes`` on the plan itself, which quote no summary."""

    plan: StudyPlan
    doubts: list[ColumnDoubt]
    notes: list[str]


def checked_plan(
    path: Path, summaries: Mapping[str, Summary], sites: Sequence[str], *, is_masked: bool, note: Note
) -> CheckedPlan:
    """Return the plan for these sites with all that is doubtful about it, or raise PlanError.

    ``summaries`` can lack any site. ``note`` gets each doubt and note, with the sites' names and figures.
    """
    source, content = _read_file(path)
    summaries = {site: summaries[site] for site in sites if site in summaries}
    others = [site for site, summary in summaries.items() if summary.data != "table"]
    if others:
        raise PlanError(
            f"an analysis plan needs a table, but there is none at {listed(others)}", hint="leave these sites out"
        )
    notes: list[str] = []
    scope = Scope(summaries, sites, is_masked=is_masked, note=notes.append)
    try:
        with located(Place()):
            plan = _plan_of(content, scope, path.parent)
    except MistakeError as error:
        raise plan_error(error, path, source) from None
    used = {column.name for column in plan.columns}
    if uncertain := [name for name in scope.with_uncertain_levels() if name in used]:
        notes.append(
            f"the summaries may hide rare categories of {names_in_words(uncertain)}; an analysis that meets one is "
            "refused, so list the categories in [variables]"
        )
    doubts = SiteComparison(summaries, sites).doubts(plan.columns, scope.category_names(), has_outlines=not is_masked)
    doubts = unsettled_in_plan(doubts)
    checked = CheckedPlan(plan, doubts, [*dict.fromkeys(notes)])
    for sentence in (*checked.notes, *details_of(doubts)):
        note(sentence)
    return checked


def _read_file(path: Path) -> tuple[str, dict[str, Any]]:
    try:
        with path.open("rb") as stream:
            content = stream.read(MAX_PLAN_BYTES + 1)
        if len(content) > MAX_PLAN_BYTES:
            raise PlanError(f"{path} has more than {MAX_PLAN_BYTES >> 10} KiB", hint="divide it into several plans")
        source = decode_toml(content)
        return source, parse_toml(source)
    except OSError as error:
        raise PlanError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError as error:
        raise PlanError(f"{path} is not a valid TOML file: {error}", hint=_TOML_HINT) from None


def _plan_of(content: Mapping[str, Any], scope: Scope, folder: Path) -> StudyPlan:
    with Mistakes() as mistakes, mistakes.at():
        file = read_section(PlanFile, content, Place(), mistakes)
        scope.declare(file.variables, mistakes)
        where = _criteria(file.where, Place() / "where", scope, mistakes)
        entries: list[Entry] = [FlowEntry(name="flow")] if where else []
        for place, table in _analyses(file):
            with mistakes.at(place):
                entries += _entries(EntryReader(place, scope, folder), table, mistakes)
            if len(entries) > MAX_ANALYSES:
                raise MistakeError(f"the analysis plan has more than {MAX_ANALYSES} analyses; divide it", place)
    if not entries:
        raise MistakeError("there is no analysis; add [baseline], [models.NAME], [curves.NAME] or [validations.NAME]")
    draft = StudyPlan(
        title=file.title,
        sites=scope.sites,
        is_masked=scope.is_masked,
        columns=(),
        where=where,
        entries=tuple(entries),
    )
    # Sites are asked only for the columns that an analysis uses.
    names = dict.fromkeys(name for entry in entries for name in columns_used(entry, draft))
    columns = [*map(scope.declared_column, names)]
    definitions = [*scope.definitions.items(), *scope.names_of_codes(names)]
    plan = StudyPlan.model_validate({**dict(draft), "columns": columns, "definitions": definitions})
    check_plan(plan)
    return plan


def _analyses(file: PlanFile) -> Iterator[tuple[Place, object]]:
    if file.baseline is not None:
        yield Place() / "baseline", file.baseline
    for kind, tables in {"models": file.models, "curves": file.curves, "validations": file.validations}.items():
        for name, table in tables.items():
            yield Place((kind, name)), table


def _entries(reader: EntryReader, table: object, mistakes: Mistakes) -> list[Entry]:
    place = reader.place
    if not NAME_PART.fullmatch(place.key[-1]):
        mistakes.add("a name can have up to 50 letters, digits, _ and -; put other words into its label", place)
    kind, read = _ANALYSES[place.key[0]]
    section = read_section(kind, table, place, mistakes)
    where = _criteria(section.where, place / "where", reader.scope, mistakes)
    entries = [entry.model_copy(update={"label": section.label, "where": where}) for entry in read(reader, section)]
    for entry in entries:
        check_entry(entry)
    return entries


def _criteria(where: Where, place: Place, scope: Scope, mistakes: Mistakes) -> tuple[PlanVariable, ...]:
    if len(where) > MAX_CRITERIA:
        raise MistakeError(f"there are more than {MAX_CRITERIA} criteria; join some with &", place)
    criteria = []
    labelled = where.items() if isinstance(where, dict) else [("", text) for text in where]
    for label, text in labelled:
        own_place = (place / label if label else place)._replace(text=text)
        with mistakes.at(own_place):
            node = scope.parse(text, own_place)
            value = scope.value(node)
            # The table of the flow names a criterion as the plan writes it.
            own_label = value.label if node.kind == "name" else ""
            criterion = scope.variable(replace(value, label=label or own_label), value.as_condition())
            check_varies(criterion.text, criterion.expression)
            criteria.append(criterion)
    return tuple(criteria)
