"""Stop a fit if a site may have persons with several rows, but cannot tell them apart for clustered errors."""

from __future__ import annotations

from collections.abc import Mapping

from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.wording import some_of

_SHOWN_SITES = 5


def missing_ids(answers: Mapping[str, FitAnswer], outcome: str, *, is_clustered: bool, in_plan: bool) -> str:
    """Return the refusal, or an empty text. The analyst settles the doubt at the column ``outcome``.

    ``is_clustered`` says that persons recur at some site, which makes them likely at the others.
    """
    doubtful = {"guessed"}
    if is_clustered:
        doubtful.add("none")
        # Beside the others' `patient_id`, a mere `id` may number the visits.
        if not any(answer.counts_persons and answer.ids == "plain" for answer in answers.values()):
            doubtful.add("plain")
    without_repeats = {site: answer.ids for site, answer in answers.items() if not answer.counts_persons}
    sites = sorted(site for site, ids in without_repeats.items() if ids in doubtful)
    return WORDINGS["single_rows"].in_full(outcome, some_of(sites, _SHOWN_SITES), in_plan=in_plan) if sites else ""
