"""Apply the rules for the settings of a run with visitors.

Visitors have no names, so a round has a number of places, which count as the run's users. A *period* closes a round
after some time, although places are still free.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.protection import DEFAULT_MIN_USERS, DEFAULT_NOISE
from fedbus.agents.core.schemas.run_config import Conflict, QuorumSpec, RunConfig

if TYPE_CHECKING:
    from fedbus.agents.core.privacy.accounting import Terms

PERIOD_QUORUM = 2
"""Fewest visitors with whom a period closes a round by default. With only one, anybody could compute that visitor's
update from two consecutive models."""


def with_places(draft: Draft, earlier: RunConfig | None = None) -> Draft:
    """Return the draft with the defaults that follow from its places: the number of users, and a period's quorum.

    With ``earlier``, the draft contains only the changes to that run. A draft without visitors is returned unchanged.
    """
    places = _places(draft, earlier)
    if places is None:
        return draft
    if fields.ASYNCHRONOUS_PERIOD in draft and len(draft.table(fields.ASYNCHRONOUS)) == 1:
        # The option --period always sets ``asynchronous.period_s``. If that is the only asynchronous setting, the
        # user means the period of the visitors.
        draft = draft.moved(fields.ASYNCHRONOUS_PERIOD, fields.VISITOR_PERIOD).without(fields.ASYNCHRONOUS)
    if draft.is_on(fields.VISITOR_PERIOD):
        draft = draft.with_defaults(fields.QUORUM_FRACTION.to(min(1.0, PERIOD_QUORUM / places)))
    return draft.with_defaults(fields.USERS.to(places))


def _places(draft: Draft, earlier: RunConfig | None) -> int | None:
    """Return the number of places, or None if the run has none or they are not a positive whole number."""
    if fields.PLACES in draft:
        places = draft.written(fields.PLACES)
        return places if type(places) is int and places >= 1 else None
    # The earlier run's places stay, unless the draft replaces the whole table ``visitors``, for example with None.
    replaces_table = fields.VISITORS in draft and not isinstance(draft.written(fields.VISITORS), Mapping)
    if earlier and earlier.visitors and not replaces_table:
        return earlier.visitors.places
    return None


def visitor_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that cannot work with visitors."""
    assert config.visitors is not None
    waits = "a round waits as long as it takes"
    simulated = "it is an experiment with simulated users"
    places = "`visitors.places` is the size of a round"
    labels = "visitors label their own examples"
    for key, is_set, why in (
        ("`sites`", config.sites, "sites and visitors need separate runs"),
        ("`users`", config.users != config.visitors.places, places),
        ("`fraction`", config.fraction < 1, places),
        ("`asynchronous.buffer` or stale updates", config.asynchronous, places),
        ("`quorum.extensions`", config.quorum.extensions != QuorumSpec().extensions, waits),
        ("`attack`", config.attack, simulated),
        ("`training.stragglers.fraction`", config.training.stragglers, simulated),
        ("`held_back`", config.held_back, simulated),
        ("`labelling.provider`", config.labelling.provider != "truth", labels),
        ("`labelling.error_rate`", config.labelling.error_rate, labels),
        ("personal models or `strategy=scaffold`", config.keeps_user_state, "the server keeps nothing for a visitor"),
    ):
        if is_set:
            yield f"a run with visitors cannot have {key}: {why}", "leave it out"
    if not config.has_held_out and (config.has_stop_rule or config.best_by != DEFAULT_CRITERION):
        yield "stopping early and `best_by` need scores that visitors cannot falsify", "add `sources.held_out`"


def term_conflicts(config: RunConfig, terms: Terms) -> Iterator[Conflict]:
    """Yield a conflict if the privacy terms are weaker than those that the visitors' browsers enforce themselves."""
    has_enough_users = terms.min_users >= DEFAULT_MIN_USERS
    if config.sends_sums:
        # Exact sums have no noise, so only their size is checked.
        if not has_enough_users:
            yield f"browsers mask only for sums of at least {DEFAULT_MIN_USERS} visitors", "omit `protection.min_users`"
    elif terms.noise < DEFAULT_NOISE or not has_enough_users:
        yield (
            f"browsers train own examples only with a noise of at least {DEFAULT_NOISE}, and for sums of at least "
            f"{DEFAULT_MIN_USERS} visitors",
            f"use `visitors.places={DEFAULT_MIN_USERS}` or more with `protection.epsilon=8`; in a plain run, "
            "`quorum.fraction` sets the fewest visitors of a round",
        )
