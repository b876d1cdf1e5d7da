"""Complete the settings of a run with visitors, and name those that cannot work in it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from fedbus.agents.core.rounds.protected_settings import Conflict
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.run_config import FEDNOVA, QuorumSpec, RunConfig
from fedbus.agents.core.schemas.setting_list import Settings, tables_merged

PERIOD_QUORUM = 2
"""Fewest visitors with whom a period ends by default. The model of a single one shows its update to everybody."""


def with_places(settings: Settings, earlier: RunConfig | None = None) -> dict[str, Any]:
    """Return settings, or changes to an ``earlier`` run, with a user for each place and with the visitors' period."""
    result, table = dict(settings), settings.get("visitors", {})
    before = earlier.visitors.places if earlier and earlier.visitors else None
    if not isinstance(table, Mapping) or type(places := table.get("places", before)) is not int or places < 1:
        return result
    if isinstance(period := result.get("asynchronous"), Mapping) and period.keys() == {"period_s"}:
        result["visitors"] = table = {**table, **result.pop("asynchronous")}
    quorum = {"quorum": {"fraction": min(1.0, PERIOD_QUORUM / places)}} if table.get("period_s") else {}
    return tables_merged({"users": places, **quorum}, result)


def visitor_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that cannot work with visitors."""
    if config.visitors is None:
        return
    training, quorum, usual = config.training, config.quorum, QuorumSpec()
    waits, simulated = "a round waits as long as it takes", "it is an experiment with simulated users"
    places, labels = "`visitors.places` is the size of a round", "visitors label their own examples"
    for key, is_set, why in (
        ("`sites`", config.sites, "sites and visitors need separate runs"),
        ("`users`", config.users != config.visitors.places, places),
        ("`fraction`", config.fraction < 1, places),
        ("`asynchronous.buffer` or stale updates", config.asynchronous, places),
        ("`quorum.extensions`", quorum.extensions != usual.extensions, waits),
        ("`attack`", config.attack, simulated),
        ("`training.stragglers.fraction`", training.stragglers, simulated),
        ("`held_back`", config.held_back, simulated),
        ("`labelling.provider`", config.labelling.provider != "truth", labels),
        ("`labelling.error_rate`", config.labelling.error_rate, labels),
        ("personal models or `strategy=scaffold`", config.keeps_user_state, "the server keeps nothing for a visitor"),
        ("`strategy=fednova`", config.strategy == FEDNOVA, "a visitor could report any number of steps"),
    ):
        if is_set:
            yield f"a run with visitors cannot have {key}: {why}", "leave it out"
    if not config.has_held_out and (config.has_stop_rule or config.best_by != DEFAULT_CRITERION):
        yield "stopping early and `best_by` need scores that visitors cannot falsify", "add `sources.held_out`"
