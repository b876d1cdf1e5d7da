"""Find tables whose useful content does not reach the model, so that it has little to learn from.

The preparation leaves out free text and ids, and turns a date into one number. These checks notice when
that was the wrong guess. They compare the reasons in `Column.left_out`, which are texts that users see.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from fedbus.data.checks.advice import MAX_NAMED, finding, repeated
from fedbus.data.checks.survey import Column, Survey
from fedbus.data.findings import POOR_INPUTS, Finding
from fedbus.data.tables.columns import NAMELESS, NOT_CHOSEN, NOT_WANTED
from fedbus.data.tables.spellings import words_of
from fedbus.data.tables.useless_columns import (
    ID,
    PERSON_COLUMN,
    ROW_NUMBER,
    UNIQUE_WORDS,
    has_sentences,
    is_id,
    may_be_id,
)
from fedbus.data.wording import OTHER_DATA, listed

_LEAST_SHOWN = 0.01
"""Smallest share in a message. The estimate for a useless input can be negative."""
_WEAK = 0.15
"""If no input explains this share, sentences beside the inputs are probably what should be classified."""
_USELESS = 0.05
"""The same for short phrases. They may be names or addresses, so the limit is stricter."""
_PHRASE_BLANKS = 2
"""Mean number of blanks in a phrase. A person's name usually has one."""
_PHRASE_CELLS = 100
"""Distinct cells that are enough to estimate that mean."""
_MAX_VOTES = 20
"""Most distinct values of an input that may be another label of a text, or the number of annotators who chose one."""
_LEAD = 2
"""What the model lacks must explain this many times as much as its best input, or adding it would gain little."""
_STRONG_HOUR = 0.3
_STRONG_COLUMN = 0.5
"""Shares that the hour and a left-out column must explain. The column needs more, as it was left out for a reason."""
_MIN_DAYS = 7
"""Days that dates must span. Over fewer, the hour may only reflect a trend."""
_MAX_CATEGORIES = 50
"""Most distinct words or ids of a column that is proposed as an input. A schema keeps no more categories."""
_MIN_NEIGHBOURS = 50
"""Fewest pairs of rows on which a proposal rests. A mostly empty column can explain its few rows by chance."""


class _Measured(NamedTuple):
    """The inputs that are real measurements, as opposed to ids and dates.

    Attributes:
        best: the largest share of the label that one of them explains.
        weakness: a clause for messages that states how little they explain.
    """

    columns: list[Column]
    best: float
    weakness: str


def find_poor_inputs(survey: Survey, persons: Column | None) -> Iterator[Finding]:
    """Find what a model lacks. `persons` is the column that names persons, if there is one."""
    unused = [column for column in survey.columns if _is_left_out_by_guess(survey, column)]
    texts = [column for column in unused if has_sentences(column.content.cells)]
    if pairs := _pairs_of_sentences(survey, texts):
        yield pairs
    # Texts and images have no input columns. With `--column`, the user has chosen the inputs, so nothing was guessed.
    if not survey.inputs or survey.options.column:
        return
    measured = _measured_inputs(survey, persons)
    first_finding = (
        _unused_texts(survey, measured, texts, unused)
        or _only_ids_and_times(measured, unused)
        or _daily_rhythm(survey, measured)
        or _better_column(survey, measured, unused, persons)
    )
    if first_finding:
        yield first_finding


def _is_left_out_by_guess(survey: Survey, column: Column) -> bool:
    """Return whether fedbus has left a column out by itself, and not because of `--column` or `--without`."""
    return column.left_out not in ("", NOT_CHOSEN, NOT_WANTED) and column.name not in survey.options.without


def _measured_inputs(survey: Survey, persons: Column | None) -> _Measured:
    def is_measured(column: Column) -> bool:
        return not (column.is_date or column is persons or _has_ids(column))

    columns = [column for column in survey.inputs if is_measured(column)]
    best = max([_LEAST_SHOWN, *(column.explained for column in columns)])
    if columns:
        return _Measured(columns, best, f"no input explains more than {best:.0%} of {survey.label}")
    names = listed(column.name for column in survey.inputs)
    return _Measured(columns, best, f"only ids and times remain ({names})")


def _pairs_of_sentences(survey: Survey, texts: Sequence[Column]) -> Finding | None:
    """Find a task on two texts, such as premise and hypothesis, of which the model reads one.

    Evidence: the column of texts was guessed, and another column has sentences too.
    Limits: it misses a short second text, and is wrong if the second one is only a remark.
    """
    # Without `--text`, fedbus has guessed the column of the texts.
    training = survey.parts[0]
    is_text_guessed = training.vocabulary and not survey.options.text
    if not (texts and survey.origin and is_text_guessed):
        return None
    evidence = (
        f"a model reads only {survey.origin.subject} and not {texts[0].name}, because fedbus does not learn from "
        "pairs of sentences"
    )
    advice = f"join them as in {OTHER_DATA}, or choose one, as with"
    return finding("pairs", evidence, advice, "--text", texts[0].name, "--label", survey.label)


def _unused_texts(
    survey: Survey, measured: _Measured, texts: Sequence[Column], unused: Sequence[Column]
) -> Finding | None:
    """Find a table of texts that was read as a table of numbers.

    Evidence: texts are left out, and the inputs are weak or all have few values, as votes on the label do.
    Limits: it does not test whether the texts are useful, so it is wrong about a questionnaire with remarks.
    """
    if not texts and measured.best < _USELESS:
        texts = [column for column in unused if _has_phrases(column)]
    if not texts:
        return None
    if measured.best < _WEAK:
        weakness = measured.weakness
    elif all(column.distinct <= _MAX_VOTES for column in measured.columns):
        names = listed(column.name for column in survey.inputs)
        weakness = f"the inputs may be further labels or votes on them ({names})"
    else:
        return None
    evidence = f"the texts of {texts[0].name} are left out, and {weakness}"
    return finding(POOR_INPUTS, evidence, "to classify them, add", "--text", texts[0].name, "--label", survey.label)


def _only_ids_and_times(measured: _Measured, unused: Sequence[Column]) -> Finding | None:
    """Find ratings or a bare time series, which need another kind of model.

    Evidence: every input is a date or an id.
    Limits: it knows ids mainly by their names, and one further input of any kind hides the fault.
    """
    if measured.columns:
        return None
    has_items = any(column.left_out == ID for column in unused)
    task = "ratings of items by users" if has_items else "values to forecast from earlier ones"
    return finding(POOR_INPUTS, f"{measured.weakness} as inputs", f"if these are {task}, see {OTHER_DATA}")


def _daily_rhythm(survey: Survey, measured: _Measured) -> Finding | None:
    """Find a label that follows the hour of the day, which a model cannot read from a date as one number.

    Evidence: the hour of a date explains far more than any measured input.
    Limits: it misses weekly and yearly rhythms, and does not look at Unix times.
    """
    for column in survey.inputs:
        if column.content.kind != "date" or not column.distinct or np.ptp(column.tally.values) <= _MIN_DAYS:
            continue
        # Dates are counted in days. The copy of the column computes its own share.
        fraction_of_day = np.nan_to_num(column.values, posinf=0) % 1
        hour = replace(column, values=np.rint(fraction_of_day * 24))
        if hour.explained > max(_STRONG_HOUR, _LEAD * measured.best):
            evidence = (
                f"the hour of {column.name} explains {hour.explained:.0%}, but a date is one number, and "
                f"{measured.weakness}"
            )
            return finding(POOR_INPUTS, evidence, f"add columns for hour and weekday, as in {OTHER_DATA}")
    return None


def _better_column(
    survey: Survey, measured: _Measured, unused: Sequence[Column], persons: Column | None
) -> Finding | None:
    """Find a useful column that was left out, for example because it is named like an id.

    Evidence: in the rows that have it, it explains far more than any measured input.
    Limits: the column may be a leak, and inputs that are useful only together seem weaker than they are.
    """
    least = max(_STRONG_COLUMN, _LEAD * measured.best)
    strong = [column for column in unused if column.explained > least]
    candidates = [column for column in strong if _could_be_input(column, persons)]
    if not candidates:
        return None
    best = max(candidates, key=lambda column: column.explained)
    evidence = f"{best.name} is left out ({best.left_out}) and explains {best.explained:.0%}, while {measured.weakness}"
    # --column replaces the guessed inputs, so the advice must repeat them.
    names = [best.name, *(column.name for column in survey.schema.columns)] if survey.schema else []
    if len(names) > MAX_NAMED:
        return finding(POOR_INPUTS, evidence, "to use it, name it and each other input with --column")
    return finding(POOR_INPUTS, evidence, "to use it, add", *repeated("--column", names))


def _could_be_input(column: Column, persons: Column | None) -> bool:
    """Return whether a left-out column has enough filled rows, and has categories or measured numbers."""
    if column is persons or column.is_time or len(column.neighbours.all) < _MIN_NEIGHBOURS:
        return False
    if column.distinct <= _MAX_CATEGORIES:
        return True
    # Ids and row numbers explain the label of any file that is sorted by it.
    return column.content.kind == "number" and not _has_ids(column) and column.left_out != ROW_NUMBER


def _has_ids(column: Column) -> bool:
    """Return whether a column names rows, things or persons, mainly by its own name."""
    name = column.name
    if words_of(name) in ("idx", "index", "item", "timestamp") or column.left_out == NAMELESS:
        return True
    return bool(PERSON_COLUMN.fullmatch(name)) or is_id(name, column.content) or may_be_id(name, column.content)


def _has_phrases(column: Column) -> bool:
    """Return whether a column has texts that are too short to count as sentences, such as headlines."""
    if column.left_out != UNIQUE_WORDS:
        return False
    cells = column.content.cells.values[:_PHRASE_CELLS] if column.content.cells else ()
    return sum(str(cell).count(" ") for cell in cells) >= _PHRASE_BLANKS * len(cells)
