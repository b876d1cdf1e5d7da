"""Say before a fit at sites which value it is about, and which rows it uses."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress

from pydantic import ValidationError

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.bus.interface import Objects
from fedbus.data.class_names import as_classes
from fedbus.data.sites.summary import Summary
from fedbus.data.tables.marks import YES
from fedbus.data.tables.spellings import folded
from fedbus.data.wording import number_of, one_line
from fedbus.preparing.statistics.site_budgets import base_model_of
from fedbus.requests.resolving import PreparedRun
from fedbus.statistics.fits.families import family_of
from fedbus.statistics.fits.formula import Formula
from fedbus.statistics.fits.model import read_model


async def outcome_notices(run: PreparedRun, states: Sequence[SiteState], objects: Objects) -> list[Notice]:
    """Return the notices for a fit, with how often the modelled value occurs in the sites' summaries."""
    base_model = await base_model_of(run, objects)
    if not base_model:
        return []
    summaries = []
    for ref in filter(None, (state.summary for state in states if not state.budget)):
        with suppress(ValidationError):
            summaries.append(Summary.model_validate_json(await objects.get(ref)))
    sentences = [_on_outcome(read_model(base_model).formula, summaries)]
    if run.config.uses_all_rows:
        sentences.append("It uses all complete rows, also those that sites hold out or pass as --held-out.")
    return [Notice(one_line(sentence)) for sentence in sentences]


def _on_outcome(formula: Formula, summaries: Sequence[Summary]) -> str:
    label = formula.label
    family = family_of(formula)
    event = formula.outcomes[family.role_of_events] if family.role_of_events else None
    frequency = ""
    if event and event.is_yes_no:
        frequency = _frequency(event.name, summaries, lambda word: word == "1" or word.lower() in YES)
    elif len(label.levels) == 2:
        _, modelled = label.levels
        frequency = _frequency(label.name, summaries, lambda word: as_classes([word], label.levels) == [modelled])
    return f"The fit {family.titles(formula).aim}{frequency}."


def _frequency(name: str, summaries: Sequence[Summary], is_modelled: Callable[[str], bool]) -> str:
    """Return a clause with a lower limit, because a summary hides rare values. Return "" without a summary."""
    all_columns = [column for summary in summaries for column in summary.columns]
    columns = [column for column in all_columns if folded(column.name) == folded(name)]
    filled = sum(column.count for column in columns)
    if not filled:
        return ""
    counts = [pair for column in columns for pair in (column.frequent or {}).items()]
    shown = sum(count for word, count in counts if is_modelled(word))
    if not shown:
        return ", which is too rare for any site's summary"
    return f", which the summaries show in at least {shown:,} of {number_of(filled, 'rows')} ({shown / filled:.1%})"
