"""Tell the analyst and the operator what a site has found for a plan. Only the operator learns cells and counts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import islice

from fedbus.agents.core.schemas.fits import (
    BEYOND_APPROVAL,
    MAX_OUTLINES,
    MAX_REMARKS,
    MAX_TRENDS,
    OBSTACLES,
    REMARKED_NAME,
    FitAnswer,
    Remark,
)
from fedbus.data.wording import quoted, short
from fedbus.sites.participant import OwnCells
from fedbus.sites.statistics.coded_labels import fitting_a_join
from fedbus.sites.statistics.studies.admission import StudyAdmission
from fedbus.sites.statistics.studies.numbering import numbered
from fedbus.sites.statistics.studies.outlines import outlines_of, trends_in_plan
from fedbus.statistics.fits.clusters import clusters_of
from fedbus.statistics.fits.description import LONGEST_NAME
from fedbus.statistics.studies.plan import BaselineEntry, CalibrationEntry, CurvesEntry

MAX_ANSWER_BYTES = 60_000
"""The gateway takes a join of 64 KiB."""
_FURTHER = "…"
"""Stands for the columns of the remarks that had to be merged."""
_MAP_FIRST = (
    'to correct a few cells, join again with --map "COLUMN:OLD=NEW". If you edit them in the file, the site holds '
    "back its data, because answers before and after the edit would reveal these rows"
)


def answer_of(admission: StudyAdmission) -> FitAnswer:
    """Return the site's remarks. If they are too many, the last ones lose their columns, but never their analyses."""
    found = sorted(_remarks(admission), key=lambda pair: pair[0].kind not in OBSTACLES)
    names = tuple(short(entry.name, REMARKED_NAME) for entry in admission.plan.entries) if admission.waits else ()
    in_full = [*dict.fromkeys(remark for remark, _ in found)][:MAX_REMARKS]
    outlines = tuple(islice(outlines_of(admission), MAX_OUTLINES))
    trends = tuple(islice(trends_in_plan(admission, outlines), MAX_TRENDS))
    is_settled = any("single_rows" in column.accept for column in admission.plan.columns)
    ids = None if is_settled else admission.read.source.ids
    while True:
        kept = {*in_full}
        indices = defaultdict[Remark, set[int]](set)
        for remark, index in found:
            indices[remark if remark in kept else Remark(kind=remark.kind, column=_FURTHER)].add(index)
        remarks = [remark.model_copy(update={"analyses": tuple(sorted(indices[remark]))}) for remark in indices]
        answer = FitAnswer(
            min_count=admission.setup.min_count,
            remarks=tuple(remarks[:MAX_REMARKS]),
            analyses=names,
            outlines=outlines,
            trends=trends,
            has_approved_small_cells=admission.run.has_approved_small_cells,
            stops_for_doubts=True,
            counts_persons=admission.read.frame.persons.recur,
            ids=ids,
            labels=fitting_a_join(admission.read.labels),
        )
        if len(remarks) <= MAX_REMARKS and len(answer.model_dump_json().encode()) <= MAX_ANSWER_BYTES:
            return answer
        in_full.pop()


def _remarks(admission: StudyAdmission) -> Iterator[tuple[Remark, int]]:
    """Yield each remark with the index of an analysis that it concerns."""
    read = admission.read
    guessed = set() if admission.run.has_approved_small_cells else {*read.guessed}
    doubts = [fact for fact in read.facts if fact.kind not in OBSTACLES and fact.column not in guessed]
    with_repeats = {*_with_repeated_persons(admission)}
    for index, judged in enumerate(admission.judged):
        for obstacle in judged.holding:
            column = short(obstacle.subject, LONGEST_NAME)
            yield Remark(kind=obstacle.kind, column=column, question=obstacle.question, codes=obstacle.codes), index
        if judged.holding:
            # Missing values are the usual cause of small cells. Other doubts matter only for a result.
            concerning = [fact for fact in doubts if fact.kind == "mostly_gaps"]
        else:
            concerning = doubts
            for column in sorted(guessed.intersection(judged.columns)):
                yield Remark(kind="may_be_unlisted", column=column), index
            if index in with_repeats:
                yield Remark(kind="repeated"), index
        for fact in concerning:
            if fact.column in judged.columns:
                rows = fact.rows if fact.persons >= max(1, admission.setup.min_count) else None
                yield Remark(kind=fact.kind, column=fact.column, rows=rows), index


def _with_repeated_persons(admission: StudyAdmission) -> Iterator[int]:
    """Yield the tables, curves and plots in which a person has several rows. A criterion can leave only one."""
    persons = admission.read.frame.persons
    if clusters_of(persons) is None:
        return
    used = {subset.analysis: rows.mask for subset, rows in admission.masks.items() if not subset.phrase}
    for index, entry in enumerate(admission.plan.entries):
        # All other analyses cluster their errors, and the plot of a validation with a cluster has its own note.
        is_plot = isinstance(entry, CalibrationEntry) and entry.regression.cluster is None
        is_open_table = isinstance(entry, BaselineEntry) and entry.rows is None
        if not (is_plot or is_open_table or isinstance(entry, CurvesEntry)):
            continue
        has_guess = not admission.read.guessed.keys().isdisjoint(admission.judged[index].columns)
        if has_guess and not admission.run.has_approved_small_cells:
            # Its rows depend on the guess, so the whole table decides.
            yield index
        elif index in used and clusters_of(persons[used[index]]) is not None:
            yield index


def own_cells_of(admission: StudyAdmission) -> OwnCells:
    """Return the sentences for the approval screen, each once with all its analyses."""
    small = []
    others = []
    for index, judged in enumerate(admission.judged):
        others += [(f"refused, because {obstacle.sentence}", index) for obstacle in judged.lasting]
        to_decide = judged.unapproved if admission.is_shared else judged.found
        small += [(obstacle.sentence, index) for obstacle in to_decide if obstacle.kind not in BEYOND_APPROVAL]
        if admission.is_judged_in_total(index) and judged.found and not judged.lasting:
            others.append(("small cells or nearly equal sets of rows here go into the masked total", index))
    column = quoted(admission.read.frame.persons.column)
    sentence = f"values of {column} recur, so a person counts several times"
    others += [(sentence, index) for index in _with_repeated_persons(admission)]
    facts = [fact.sentence for fact in admission.read.facts]
    if any(fact.kind == "unfit" for fact in admission.read.facts):
        facts.append(_MAP_FIRST)
    at_stake = [index for index, judged in enumerate(admission.judged) if judged.unapproved and not judged.lasting]
    return OwnCells(_by_analyses(small), [*facts, *_by_analyses(others)], numbered(at_stake) if at_stake else "")


def _by_analyses(sentences: Iterable[tuple[str, int]]) -> list[str]:
    indices = defaultdict(list)
    for sentence, index in sentences:
        indices[sentence].append(index)
    grouped = defaultdict(list)
    for sentence, of_sentence in indices.items():
        grouped[numbered(of_sentence)].append(sentence)
    return [f"{analyses}: {'; '.join(of_group)}" for analyses, of_group in grouped.items()]
