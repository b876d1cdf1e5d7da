"""Find the columns that a site has read wrongly without knowing it. An analysis that uses one has no result."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from fedbus.data.tables.spellings import word_key
from fedbus.data.wording import quoted, some_of
from fedbus.statistics.fits.site_readers import UPGRADE, Answers, guessing_sites, label_conflicts
from fedbus.statistics.studies.differences import differences_in, stopping
from fedbus.statistics.studies.plan import DeclaredColumn, StudyPlan
from fedbus.statistics.studies.reasons import SHOWN_SITES


def misread_columns(plan: StudyPlan, answers: Answers, warnings: Sequence[str] = ()) -> dict[str, str]:
    """Return the reason for each such column. ``warnings`` are those of the start."""
    reasons = label_conflicts(answers, in_plan=True)
    answered = [*filter(None, answers.values())]
    # The recordings of earlier versions have results despite these doubts.
    if all(answer.stops_for_doubts for answer in answered):
        doubts = differences_in(plan, answered, [column.name for column in plan.columns])
        reasons = {doubt.column: doubt.refusal(in_plan=True) for doubt in stopping(doubts, warnings)} | reasons
    if sites := some_of(guessing_sites(answers), SHOWN_SITES):
        for column in plan.columns:
            if _tells_spellings_apart(column, plan):
                reasons[column.name] = (
                    f"The earlier version of fedbus at {sites} merges the categories of {quoted(column.name)} that "
                    f"differ only in case. To upgrade, see {UPGRADE}."
                )
    return reasons


def _tells_spellings_apart(column: DeclaredColumn, plan: StudyPlan) -> bool:
    names = plan.names_of_codes(column.name)
    meanings = defaultdict[str, set[str | None]](set)
    for code in column.categories:
        meanings[word_key(code)].add(names.get(code, code))
    for word in column.missing:
        meanings[word_key(str(word))].add(None)
    return any(len(of_word) > 1 for of_word in meanings.values())
