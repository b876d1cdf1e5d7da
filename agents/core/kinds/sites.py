"""Define the population of sites: a few invited organisations that keep their examples.

A round gives a task to each selected site, whether it has joined or not. So a plan does not depend on timing, and a
site that reads its data slowly does not miss the first round.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.kinds import Population
from fedbus.agents.core.schemas.run_config import Conflict, QuorumSpec, RunConfig

if TYPE_CHECKING:
    from fedbus.agents.core.rounds.state import RoundState
    from fedbus.agents.core.schemas.events import RunStarted
    from fedbus.agents.core.schemas.run_dataset import RunDataset


class Sites(Population):
    """Each site is one user. Their honest updates can differ by any factor, and they send their scores separately."""

    NAME = "sites"
    noun = "sites"
    keeps_examples = True
    has_similar_updates = False
    reports_scores = False
    data_argument = "schema.json"
    size_setting = "sites"

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        training = config.training
        quorum = config.quorum
        labelling = config.labelling
        waits = "a round waits for every connected site"
        simulated = "it is an experiment with simulated users"
        labels = "sites have their own labels"
        has_other_labeller = labelling.provider != "truth" and not config.teaches_sites
        shared = "all sites score and export the shared model"
        for key, is_set, why in (
            ("`users`", config.users != len(set(config.sites)), "each site is one user"),
            ("`asynchronous.buffer` or `asynchronous.period_s`", config.asynchronous, waits),
            ("`quorum.grace_s`", quorum.grace_s, waits),
            ("`quorum.extensions`", quorum.extensions != QuorumSpec().extensions, waits),
            ("`attack`", config.attack, simulated),
            ("`training.stragglers.fraction`", training.stragglers, simulated),
            ("`held_back`", config.held_back, "each site holds out examples itself"),
            ("`labelling.provider`", has_other_labeller, labels),
            ("`labelling.error_rate`", labelling.error_rate and not config.teaches_sites, labels),
            ("`training.personal`", training.personal, shared),
            ("`training.ditto`", training.ditto, shared),
        ):
            if is_set:
                yield f"a run at sites cannot have {key}: {why}", "leave it out"

    def conflicts_elsewhere(self, config: RunConfig) -> Iterator[Conflict]:
        if config.skip_alone:
            yield "`skip_alone` is only for runs at sites", "add `sites`, or leave it out"

    def scorers(self, config: RunConfig) -> tuple[str, ...]:
        return config.sites

    def real_users(self, config: RunConfig, dataset: RunDataset) -> tuple[str, ...]:
        return config.sites

    def new_round(self, started: RunStarted, number: int) -> RoundState:
        """Return a round without a deadline, because no other client can train on a site's data."""
        if started.config.teaches_sites:
            from fedbus.agents.core.rounds.standing_updates import StandingRound

            return StandingRound(started.run, number, started.config.quorum)
        return replace(super().new_round(started, number), waits_for_all=True)
