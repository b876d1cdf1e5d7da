"""Find survival data that were prepared as an ordinary regression or classification.

Such a table has a time, and a column that says whether the event happened then or the observation merely ended
(censoring). Either of the two may have been chosen as the label.
"""

from __future__ import annotations

import re

import numpy as np

from fedbus.data.checks.advice import finding
from fedbus.data.checks.survey import Numbers, Survey
from fedbus.data.findings import Finding
from fedbus.data.tables.spellings import words_of
from fedbus.data.wording import OTHER_DATA

_DURATION = re.compile(r"t\d?|stop|.*(time|\b(durations?|surv\w*|follow ?up|tenure|days|weeks?|months))\b.*")
"""Usual names of the time, such as t2 or "follow up", after `words_of` has turned them into words in lower case."""
_EVENT = re.compile(
    r"e|d\d?|os|(\w* )?(fu)?stat(us)?|.*\b(events?|cens|censor\w*|dea(d|th)|died|observed|delta|relapsed?)\b.*"
)
"""Usual names of the event, such as d1, os (overall survival), fustat (follow-up status) or "vital status"."""
_FEW_TIMES = 5
"""A survival time has more distinct values than this. Fewer are more likely visits or stages."""
_MAX_EVENT_VALUES = 3
"""Most values of an event: censored, happened, and one competing event."""
_USUAL_TERMS = 5
"""This many values, such as 12, 24, 36, 48 and 60 months, make up most of a duration that was agreed in advance."""
_SIMILAR_SHARES = 0.25
"""Largest difference between two classes in their shares of rows up to any term (Kolmogorov's distance)."""


def survival_finding(survey: Survey) -> Finding | None:
    """Return a finding if the label seems to be a survival time or its event."""
    # If the schema names an event, the examples are already read as survival data.
    origin = survey.origin
    if origin is None or not origin.label or (survey.schema and survey.schema.event):
        return None
    name = words_of(survey.label)
    may_be_time = _DURATION.fullmatch(name) and len(survey.classes) > _FEW_TIMES
    if may_be_time and origin.contents[survey.label].kind == "number":
        return _censored_label(survey)
    if _EVENT.fullmatch(name) and len(survey.classes) <= _MAX_EVENT_VALUES:
        return _time_among_inputs(survey)
    return None


def _censored_label(survey: Survey) -> Finding | None:
    """Find the event beside a label that is named like a time.

    Evidence: a column with few values is named like an event.
    Limits: it misses events with other names, such as "arrest", and is wrong about "marital status".
    """
    for column in survey.columns:
        if 2 <= column.distinct <= _MAX_EVENT_VALUES and _EVENT.fullmatch(words_of(column.name)):
            if _is_agreed_term(survey.labels, column.values):
                continue
            evidence = (
                f"{survey.label} seems to be a survival time, of which {column.name} tells whether it is censored"
            )
            advice = f"a regression does not learn censored times; for Cox's model and other ways, see {OTHER_DATA}"
            return finding("survival", evidence, advice)
    return None


def _time_among_inputs(survey: Survey) -> Finding | None:
    """Find the time beside a label that is named like an event. A short time gives the event away.

    Evidence: an input with many values is named like a duration, and is no agreed term.
    Limits: it is wrong about a duration that is known in advance and has no usual values.
    """
    for column in survey.inputs:
        if _DURATION.fullmatch(words_of(column.name)) and column.distinct > _FEW_TIMES and not column.is_date:
            if _is_agreed_term(column.values, survey.labels):
                continue
            evidence = (
                f"{column.name} seems to be the survival time until {survey.label}, which is known only afterwards"
            )
            advice = f"for censored times, see {OTHER_DATA}, or add"
            return finding("survival", evidence, advice, "--without", column.name)
    return None


def _is_agreed_term(times: Numbers, events: Numbers) -> bool:
    """Return whether a duration has a few usual values whatever its outcome, as the term of a loan has.

    Events happen at any time. If they are only noticed at a few visits, they still come before the end of follow-up.
    """
    is_filled = np.isfinite(times) & np.isfinite(events)
    _, terms, counts = np.unique(times[is_filled], return_inverse=True, return_counts=True)
    if 2 * np.sort(counts)[-_USUAL_TERMS:].sum() <= counts.sum():
        return False
    events = events[is_filled]
    by_class = [np.bincount(terms[events == event], minlength=len(counts)) for event in np.unique(events)]
    shares = [rows.cumsum() / rows.sum() for rows in by_class]
    return bool(np.ptp(shares, axis=0).max() < _SIMILAR_SHARES)
