"""Define the population of a website's visitors."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.kinds import FurtherUsers, Population
from fedbus.agents.core.schemas.visitors import place_name
from fedbus.visitors.further_places import FurtherPlaces
from fedbus.visitors.removals import round_before_removal
from fedbus.visitors.settings import term_conflicts, visitor_conflicts

if TYPE_CHECKING:
    from fedbus.agents.core.privacy.accounting import Terms
    from fedbus.agents.core.rounds.intents import PlanRound
    from fedbus.agents.core.rounds.state import RoundState
    from fedbus.agents.core.schemas.events import RunStarted
    from fedbus.agents.core.schemas.run_config import Conflict, RunConfig
    from fedbus.agents.core.schemas.run_dataset import RunDataset
    from fedbus.agents.core.strategies.registry import AnyStrategy
    from fedbus.bus.schemas.payload import Payload

UPDATES_PER_EXAMPLE = 2
"""Updates of a visitor in a round, for each example that it may send. The second is for a new label or a repetition."""


class Visitors(Population):
    """The run's users are places, which other people take in each round."""

    NAME = "visitors"
    noun = "visitors"
    keeps_examples = True
    takes_places = True
    keeps_coming = True
    shares_model = True
    size_setting = "visitors.places"
    hostile_warning = "One hostile visitor can spoil each sum that it is in. Only `sources.held_out` shows that."

    def sender_of(self, user: str, client: str) -> str:
        return client

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        return visitor_conflicts(config)

    def conflicts_with_terms(self, config: RunConfig, terms: Terms) -> Iterator[Conflict]:
        return term_conflicts(config, terms)

    def conflict_with_steps(self, config: RunConfig, strategy: AnyStrategy) -> Conflict:
        option = f"`strategy={config.strategy}`"
        reason = f"a run with visitors cannot have {option}: a visitor could report any number of steps"
        return reason, "use another one"

    def has_evaluations(self, config: RunConfig) -> bool:
        return config.has_held_out

    def real_users(self, config: RunConfig, dataset: RunDataset) -> tuple[str, ...]:
        return tuple(place.user for place in dataset.users)

    def name_in_round(self, user: str, number: int) -> str:
        return place_name(user, number)

    def further_users(self, config: RunConfig) -> FurtherUsers:
        return FurtherPlaces(config.users) if config.allows_revisions else FurtherUsers()

    def most_updates(self, config: RunConfig) -> int:
        return UPDATES_PER_EXAMPLE * config.images_per_user if config.allows_revisions else 1

    def adapt_round(self, config: RunConfig, intent: PlanRound) -> PlanRound:
        """Turn a round into a removal if its request names what to take out. That has no tasks, and no terms."""
        from fedbus.agents.core.rounds.privacy_budget import RoundTerms

        if not (config.allows_revisions and intent.started.without):
            return intent
        return replace(intent, users=(), quorum=1, terms=RoundTerms(), without=intent.started.without)

    def interrupted_round(self, config: RunConfig, data: Payload) -> int:
        return round_before_removal(data) if config.allows_revisions else 0

    def new_round(self, started: RunStarted, number: int) -> RoundState:
        from fedbus.visitors.removal_round import RoundWithRemovals
        from fedbus.visitors.visitor_round import VisitorRound

        config = started.config
        assert config.visitors is not None
        round_type = RoundWithRemovals if config.allows_revisions else VisitorRound
        return round_type(started.run, number, config.quorum, period_s=config.visitors.period_s or 0.0)
