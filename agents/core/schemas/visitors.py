"""Define the settings of a run with visitors.

Visitors are not known in advance, so a round names no users, and has places instead.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.setting import setting
from fedbus.bus.schemas.values import Frozen

NO_LAST_ROUND = 1_000_000
"""The ``rounds`` of a run that goes on until somebody cancels it. At a round a minute, they last about two years."""
MAX_PLACES = 1_000
"""Most visitors in a round."""
VISITOR_ROUNDS = 3
"""Most updates in which a page trains the same example. The privacy accounting relies on this limit."""
SURVIVED_FAILURES = frozenset({"too_few", "unusable_sum", "helper_missing", "helper_refused", "went_back"})
"""Codes of ``round.failed`` after which a run with visitors, or with rounds on request, drops the round and goes on.
Otherwise, a single hostile user could end the run, for example by spoiling a masked sum."""
NO_FORM = "the form starts runs whose data are on the server"
"""Why the dashboard's form for a new run lacks these settings."""


class VisitorSpec(Frozen):
    """How visitors fill a round."""

    places: int = setting(
        ...,
        "Learn from the visitors of a page, who keep their examples. Each round waits for this many. The run needs no "
        "data, and has no last round by default.",
        ge=1,
        le=MAX_PLACES,
        option="--visitors",
        is_main=True,
        why_no_form=NO_FORM,
    )
    per_address: int | None = setting(
        None,
        "Most visitors of a round at one network address. Raise it for a school or an office.",
        ge=1,
        le=MAX_PLACES,
        default_text="fewer than half of the quorum, but at least 1",
        option="--visitors-per-address",
        why_no_form=NO_FORM,
    )
    period_s: float | None = setting(
        None,
        "Seconds after which a round closes with its quorum of visitors.",
        gt=0,
        le=86_400,
        why_no_option="--period sets it",
    )
    has_held_out: bool = setting(
        False, "Whether the server evaluates each model.", why_no_option="the test data determine it"
    )


def place_name(user: str, number: int) -> str:
    """Return the user name for the task of the place ``user`` in round ``number``, such as ``place-1-r7``.

    Each round has new names, because other people take its places.
    """
    return f"{user}-r{number}"
