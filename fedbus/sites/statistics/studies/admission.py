"""Decide which analyses of a plan a site answers.

The site finds the same obstacles whatever the operator has decided, so that the screen shows what ``--small-cells``
would release. Until then, a guessed word stops an analysis, which so has no bearing on the others either.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import is_small
from fedbus.agents.core.schemas.fits import BEYOND_APPROVAL, BEYOND_TOTAL, RemarkKind
from fedbus.data.questions.column import OpenQuestion
from fedbus.data.tables.questions import Question
from fedbus.data.tables.spellings import folded
from fedbus.data.wording import short
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.sites.statistics.fits.codes import named_codes
from fedbus.sites.statistics.fits.guards import step_objection
from fedbus.sites.statistics.released_subsets import AskedNumber, AskedRows, ReleasedSubsets
from fedbus.sites.statistics.studies.numbering import numbered
from fedbus.sites.statistics.studies.plain_words import PlainWords, name_in_words
from fedbus.sites.statistics.studies.reading import ReadFrame
from fedbus.sites.statistics.studies.screen import is_kept_back
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.studies.analysis import Part
from fedbus.statistics.studies.descriptions.baseline import with_value_of
from fedbus.statistics.studies.expressions import ColumnValue, columns_of
from fedbus.statistics.studies.far_codes import takes_for_value
from fedbus.statistics.studies.model import StudyModel
from fedbus.statistics.studies.plan import ModelEntry, PlanVariable, ValidationEntry, columns_used, variables_of
from fedbus.statistics.studies.refusals import WRONG_NUMBERS, AnalysisRefusedError
from fedbus.statistics.studies.registry import AnyAnalysis, analysis_of
from fedbus.statistics.studies.singled_out import (
    WITH_OTHER_CRITERIA,
    Inspection,
    SingledOut,
    comparisons,
    inspections_of,
)
from fedbus.statistics.studies.subsets import SiteSubsets, Subset, masks_of, number_behind

_SHOWN_VARIABLE = 80
_ROUNDS_TO_FIRST_STEP = 2
_OF_FEW = ("small_cells", "outliers", "few_rows")


class Obstacle(NamedTuple):
    """The analyst may learn ``kind`` and ``subject``. Only the operator sees ``sentence``."""

    kind: RemarkKind
    subject: str
    sentence: str
    question: Question | None = None
    codes: tuple[float, ...] = ()


@dataclass
class Judged:
    """An analysis at this site.

    Attributes:
        found: all its obstacles.
        unapproved: those that stop it without ``--small-cells``, as far as the analyst may learn them.
        holding: those that stop it under the present decision.
        singles_out: whether one of its expressions sets a few persons apart.
    """

    columns: list[str]
    found: list[Obstacle] = field(default_factory=list)
    unapproved: list[Obstacle] = field(default_factory=list)
    holding: list[Obstacle] = field(default_factory=list)
    singles_out: bool = False

    @property
    def lasting(self) -> list[Obstacle]:
        """The obstacles that no approval lifts."""
        return [obstacle for obstacle in self.found if obstacle.kind in BEYOND_APPROVAL]


class StudyAdmission:
    """A site's part in a plan.

    Attributes:
        is_shared: whether the minimum applies to the total of all sites instead.
        applies_rules: whether the site's own minimum applies.
        masks: the sets of rows that the analyses have here.
        parts: one for each analysis, or None if the site refuses it.
    """

    def __init__(self, base: StudyModel, read: ReadFrame, setup: SiteSetup, run: SiteRun) -> None:
        self.plan = base.plan
        self.read = read
        self.setup = setup
        self.run = run
        self.is_shared = setup.shares_min_count_in(run.started.config)
        self.applies_rules = not (self.is_shared or run.has_approved_small_cells)
        self.judged = [Judged(columns_used(entry, self.plan)) for entry in self.plan.entries]
        self._asked = base.analyses
        self._persons = read.frame.persons
        self._words = PlainWords(self.plan)
        reworded = self._words.reworded_plan()
        self._reworded = [analysis_of(entry, reworded) for entry in reworded.entries]
        self._released: set[int] = set()
        self._record = None
        if run.site_folder:
            shared_plan = hashlib.sha256(base.plan_json).hexdigest() if self.is_shared else ""
            self._record = ReleasedSubsets(run.site_folder, setup, read.source, shared_plan)

        # The site judges in its own words. Texts of the coordinator could mislead the operator, or hide a set.
        judged_parts = [self._judge_alone(index) for index in range(len(self.judged))]
        masks = masks_of(self._reworded, judged_parts, with_branches=True)
        self._inspections = inspections_of(self._reworded, judged_parts)
        self.masks = {subset: rows for subset, rows in masks.items() if rows.mask.any()}
        self._compare_with_earlier_studies()
        self._compare_within_plan()
        self._compare_numbers()
        self.parts: list[Part[Any] | None] = []
        for index, judged in enumerate(self.judged):
            judged.unapproved = self._without_approval(index)
            judged.holding = judged.lasting if run.has_approved_small_cells else judged.unapproved
            is_answered = judged_parts[index] is not None and not judged.holding
            self.parts.append(self._asked[index].part_of(read.frame) if is_answered else None)

    @property
    def waits(self) -> bool:
        """Whether the operator has yet to choose between the small cells and the refusal of their analyses."""
        is_rehearsal = self.run.site_folder is None
        if self.run.is_approved or is_rehearsal:
            return False
        return any(obstacle.kind not in BEYOND_APPROVAL for judged in self.judged for obstacle in judged.holding)

    def is_judged_in_total(self, index: int) -> bool:
        """Return whether the total has an analysis's counts. If it lacks some, the site applies its own minimum."""
        if not self.is_shared or self.plan.shares_conditions:
            return self.is_shared
        inspection = self._inspections[index]
        return not (self.judged[index].singles_out or (inspection and any(inspection.branches())))

    def release(self, indices: Collection[int]) -> set[int]:
        """Record the sets of analyses before their first sums leave. Return those that the site refuses after all.

        Another run can have released a close set since the site joined this one.
        """
        new = {index for index in indices if self.parts[index] is not None} - self._released
        if self._record is None or not new:
            return set()
        refused = set()
        if not self.run.has_approved_small_cells:
            refused = {subset.analysis for subset in self._record.close_to(self._rows_of(new))}
            refused |= {index for index, _ in self._record.numbers_close_to(self._numbers_of(new))}
        for index in refused:
            self.parts[index] = None
        sets, numbers = self._rows_of(new - refused), self._numbers_of(new - refused)
        self._record.remember(self.run.started.run, [*sets.values()], [*numbers.values()])
        self._released |= new
        return refused

    def _judge_alone(self, index: int) -> Part[Any] | None:
        """Note the obstacles that an analysis has by itself. Return its part, unless no approval could allow it."""
        self.run.check()
        judged = self.judged[index]
        analysis = self._reworded[index]
        if is_kept_back(analysis.entry, self.setup):
            judged.found.append(Obstacle("kept_scores", "", "--keep-scores rules out validations"))
        for fact in filter(None, map(self.read.unusable.get, judged.columns)):
            judged.found.append(Obstacle(fact.kind, fact.column, fact.sentence, fact.question))
        if judged.found:
            return None
        for fact in filter(None, map(self.read.guessed.get, judged.columns)):
            judged.found.append(Obstacle(fact.kind, fact.column, f"{name_in_words(fact.column)}: {fact.sentence}"))
        # Whether a site asks can depend on a guessed word, so the questions come after those.
        for column in judged.columns:
            for asked in self.read.questions[column]:
                judged.found.append(Obstacle("unfit", column, asked.in_words(column), asked.question))
            judged.found += self._far_codes(index, column)
        if judged.lasting:
            return None
        try:
            part = analysis.part_of(self.read.frame)
        except AnalysisRefusedError as error:
            subject = error.refusal.subject
            reason = analysis.reasons.get(error.refusal.kind, "{subject} has values that are undefined or do not fit")
            sentence = reason.format(subject=short(subject, _SHOWN_VARIABLE))
            judged.found += self._unfit(index, subject, sentence)
            return None
        if self.setup.min_count > 1:
            counts = part.counts()
            judged.found += self._small_cells(index, counts)
            judged.found += self._outliers(index, part)
            if counts.any():
                self._note_small(index, Inspection(analysis, part).counts())
            may_step = not judged.found and any(mask.any() for mask in part.subsets().values())
            if may_step and (objection := _first_step_objection(analysis, part, self.setup.min_count)):
                judged.found.append(Obstacle("few_rows", "", objection))
        return part

    def _far_codes(self, index: int, name: str) -> Iterator[Obstacle]:
        """Ask about the numbers of a column that may stand for a missing value, if the analysis computes with them."""
        entry = self.plan.entries[index]
        found = [code for code in self.read.codes.get(name, ()) if takes_for_value(entry, self.plan, name, code)]
        if not found:
            return
        column = next(column for column in self.plan.columns if column.name == name)
        declared = [code for code in column.missing if not isinstance(code, str)]
        codes = named_codes(found, declared, self.read.frame.columns[name], self._persons, self.setup, self.run)
        sentence = OpenQuestion("codes", [f"{code:.10g}" for code in found]).in_words(name)
        yield Obstacle("unfit", name, sentence, "codes", codes)

    def _unfit(self, index: int, subject: str, sentence: str) -> list[Obstacle]:
        """Name a variable, and its columns that have cells that do not fit. The analyst has to declare those."""
        analysis = self._reworded[index]
        variables = [*analysis.plan.where, *variables_of(analysis.entry)]
        expressions = [variable.expression for variable in variables if variable.text == subject]
        columns = columns_of(*expressions)
        facts = [fact for fact in self.read.facts if fact.kind == "unfit" and fact.column in columns]
        of_columns = [
            Obstacle("unfit", fact.column, f"{name_in_words(fact.column)} has invalid values", fact.question)
            for fact in facts
        ]
        if any(fact.question for fact in facts):
            return of_columns
        of_variable = Obstacle("unfit", self._as_asked(index, subject), sentence)
        is_plain = all(isinstance(expression, ColumnValue) for expression in expressions)
        return [of_variable] if is_plain else [of_variable, *of_columns]

    def _small_cells(self, index: int, counts: Floats) -> Iterator[Obstacle]:
        if not counts.any():
            return
        asked = self._asked[index]
        # Two terms of the analyst, such as x and I(x), can be one in the site's words.
        as_asked = asked.small_cells(counts, self.setup.min_count) if asked.counts_length == len(counts) else iter(())
        for cell in self._reworded[index].small_cells(counts, self.setup.min_count, self._persons.noun):
            subject = next(as_asked, cell).subject
            if cell.subject:
                heading = (
                    "" if cell.counts.startswith(f"{cell.subject} =") else f"{short(cell.subject, _SHOWN_VARIABLE)}: "
                )
                yield Obstacle("small_cells", subject, heading + cell.counts)
            else:
                yield Obstacle("few_rows", "", cell.counts)

    def _note_small(self, index: int, counts: Iterable[SingledOut]) -> None:
        """Note the first small count of each variable, unless the operator reads of its few rows anyway."""
        judged = self.judged[index]
        for counted in counts:
            self.run.check()
            if not is_small(counted.persons, self.setup.min_count):
                continue
            judged.singles_out = True
            subject = self._as_asked(index, counted.variable.text)
            known = {obstacle.subject for obstacle in judged.found if obstacle.kind in _OF_FEW}
            is_told = bool(known) if counted.words == WITH_OTHER_CRITERIA else not known.isdisjoint({subject, ""})
            if counted.dominate and self.is_shared:
                # The tiny differences at other sites would hide nobody in the total.
                if not any(obstacle[:2] == ("outliers", subject) for obstacle in judged.found):
                    judged.found.append(Obstacle("outliers", subject, self._in_words(counted)))
            elif not is_told:
                judged.found.append(Obstacle("small_cells", subject, self._in_words(counted)))

    def _in_words(self, counted: SingledOut) -> str:
        part, other = (
            short(self._words.operand(node), _SHOWN_VARIABLE) if node else "" for node in (counted.node, counted.other)
        )
        sentence = f"{part} {counted.words.format(other)} only {self._persons.in_words(counted.persons)}"
        if cell := counted.cell.removeprefix(with_value_of(counted.variable)).strip():
            sentence += f" ({short(cell, _SHOWN_VARIABLE)})"
        if counted.node == counted.variable.expression:
            return sentence
        return f"in {short(counted.variable.text, _SHOWN_VARIABLE)}, {sentence}"

    def _outliers(self, index: int, part: Part[Any]) -> Iterator[Obstacle]:
        for cell in part.outliers(self.setup.min_count):
            sentence = f"{short(cell.subject, _SHOWN_VARIABLE)}: {cell.counts}"
            yield Obstacle("outliers", self._as_asked(index, cell.subject), sentence)

    def _as_asked(self, index: int, text: str) -> str:
        """Return the analyst's text for a variable in the site's words."""
        analyses = self._reworded[index], self._asked[index]
        reworded, asked = ([*analysis.plan.where, *variables_of(analysis.entry)] for analysis in analyses)
        return next((theirs.text for ours, theirs in zip(reworded, asked, strict=True) if ours.text == text), text)

    def _question(self, index: int, *, is_masked: bool) -> str:
        """Return a digest of all that decides an analysis's sums, and among which sites' sums they are hidden."""
        analysis = self._reworded[index]
        declared = {column.name: column for column in self.plan.columns}
        question = analysis.plan.model_copy(
            update={
                "title": "",
                "shares_conditions": False,
                "definitions": tuple(self.plan.derived),
                "is_masked": is_masked,
                "sites": self.plan.sites if is_masked else (),
                "columns": tuple(
                    declared[name].model_copy(update={"accept": ()}) for name in self.judged[index].columns
                ),
                "entries": (analysis.entry.model_copy(update={"name": "", "label": ""}),),
            }
        )
        return hashlib.sha256(question.model_dump_json().encode()).hexdigest()

    def _rows_of(self, indices: Collection[int]) -> dict[Subset, AskedRows]:
        questions = {index: self._question(index, is_masked=self.plan.is_masked) for index in indices}
        unmasked = {index: self._question(index, is_masked=False) for index in indices}
        return {
            subset: AskedRows(
                questions[subset.analysis], subset.columns, rows.mask, unmasked[subset.analysis], rows.undecided
            )
            for subset, rows in self.masks.items()
            if subset.analysis in questions
        }

    def _numbers_of(self, indices: Collection[int]) -> dict[tuple[int, PlanVariable], AskedNumber]:
        numbers = {}
        for index in indices:
            inspection = self._inspections[index]
            for computed in inspection.computed() if inspection else ():
                question = self._question(index, is_masked=self.plan.is_masked)
                columns = frozenset(map(folded, columns_of(computed.variable.expression)))
                rows = AskedRows(question, columns, computed.is_covered, self._question(index, is_masked=False))
                numbers[index, computed.variable] = AskedNumber(rows, computed.values, [*computed.cells.values()])
        return numbers

    def _compare_with_earlier_studies(self) -> None:
        if self._record is None:
            return
        sentences: dict[int, str] = {}
        for subset, earlier in self._record.close_to(self._rows_of(range(len(self.judged)))).items():
            other = f"rows that went into the study {earlier.run}"
            sentences.setdefault(subset.analysis, self._difference_in_words(subset, earlier.persons, other))
        numbers = self._numbers_of(range(len(self.judged))) if self._record.has_other_studies() else {}
        for (index, variable), earlier in self._record.numbers_close_to(numbers).items():
            apart = (
                f"differs in only {self._persons.in_words(earlier.persons)} from a number of the study {earlier.run}"
            )
            sentences.setdefault(index, f"{short(variable.text, _SHOWN_VARIABLE)} {apart}")
        for index, sentence in sentences.items():
            self.judged[index].found.append(Obstacle("earlier_subsets", "", sentence))

    def _compare_within_plan(self) -> None:
        minimum = self.setup.min_count
        subsets = SiteSubsets(self.masks, minimum, self._persons)
        # Two small cells are usually close too, which the operator need not read.
        of_many = {subset: rows for subset, rows in self.masks.items() if not self._is_small_cell(subset)}
        large = SiteSubsets(of_many, minimum, self._persons)
        admitted: list[int] = []
        for index, judged in enumerate(self.judged):
            self.run.check()
            # An analysis that is stopped anyway blocks no other. Approving it would also release its pairs with those.
            is_stopped = bool(judged.found)
            if is_stopped:
                pair = large.close_pair(index, range(len(self.judged)))
            else:
                pair = subsets.close_pair(index, admitted)
            if pair:
                other = f"{_rows_in_words(pair.other)} of {numbered([pair.other.analysis])}"
                sentence = self._difference_in_words(pair.own, pair.persons, other)
                if not is_stopped and (number := number_behind(pair.own, pair.other)):
                    judged.found.append(Obstacle("small_cells", self._as_asked(index, number), sentence))
                else:
                    name = "" if is_stopped else self.plan.entries[pair.other.analysis].name
                    judged.found.append(Obstacle("close_subsets", name, sentence))
            if not judged.found:
                admitted.append(index)

    def _is_small_cell(self, subset: Subset) -> bool:
        """Return whether a set has few persons, or is a branch of a number that has a small cell."""
        if self._persons.count(self.masks[subset].mask) < self.setup.min_count:
            return True
        small = [obstacle.subject for obstacle in self.judged[subset.analysis].found if obstacle.kind == "small_cells"]
        return bool(subset.number) and self._as_asked(subset.analysis, subset.number) in small

    def _compare_numbers(self) -> None:
        # Whether a guess is right must not show in another analysis.
        inspections = [
            None if any(obstacle.kind == "rare_words" for obstacle in judged.found) else inspection
            for judged, inspection in zip(self.judged, self._inspections, strict=True)
        ]
        are_close = [any(obstacle.kind == "close_subsets" for obstacle in judged.found) for judged in self.judged]
        for index, counted in comparisons(inspections, self._reworded, self.read.frame):
            if self.is_shared or not are_close[index]:
                self._note_small(index, [counted])

    def _difference_in_words(self, own: Subset, persons: int, other: str) -> str:
        return f"only {self._persons.in_words(persons)} apart: {_rows_in_words(own)} here, and {other}"

    def _without_approval(self, index: int) -> list[Obstacle]:
        found = self.judged[index].found
        # Any other obstacle could depend on whether the guess is right, so the analyst must not learn of it.
        guesses = [obstacle for obstacle in found if obstacle.kind == "rare_words"]
        if guesses:
            return self._guess_in_total(index) if self.is_shared else guesses
        if self.is_judged_in_total(index):
            # The total has no counts of earlier studies, and all other sites may have the same rows as then.
            return [obstacle for obstacle in found if obstacle.kind in BEYOND_APPROVAL | BEYOND_TOTAL]
        # The pair of an analysis that is stopped anyway has no subject, because its partner may have a guessed word.
        return [obstacle for obstacle in found if obstacle.subject or obstacle.kind != "close_subsets"]

    def _guess_in_total(self, index: int) -> list[Obstacle]:
        """Take the sets of an analysis with a guessed word for close to any earlier study, unless it repeats one."""
        record = self._record
        questions = {self._question(index, is_masked=is_masked) for is_masked in (self.plan.is_masked, False)}
        if record and record.has_other_studies() and questions.isdisjoint(record.questions()):
            return [Obstacle("earlier_subsets", "", "rare words may set these rows apart from an earlier study's")]
        return []


def _rows_in_words(subset: Subset) -> str:
    if subset.number:
        return f"the rows on one side of a limit in {short(subset.number, _SHOWN_VARIABLE)}"
    return f"the rows ({short(subset.phrase, _SHOWN_VARIABLE)})" if subset.phrase else "the rows"


def _first_step_objection(analysis: AnyAnalysis, part: Part[Any], min_count: int) -> str:
    """Return why the site would refuse the first step. Only an offset or a given score weighs its rows unequally."""
    entry = analysis.entry
    if not (isinstance(entry, ValidationEntry) or (isinstance(entry, ModelEntry) and entry.regression.offset)):
        return ""
    supports: list[Support] = []
    state = analysis.state_type()
    with contextlib.suppress(AnalysisRefusedError, *WRONG_NUMBERS):
        for _ in range(_ROUNDS_TO_FIRST_STEP):
            if analysis.sums_length(state):
                state = analysis.advanced(state, part.sums(state, supports.append))
    objections = (step_objection(support, min_count, guards_weights=True) for support in supports)
    return next(filter(None, objections), "")
