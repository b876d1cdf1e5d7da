"""Choose the bucket for each object of a run, which decides the logins that can read it."""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.buckets import SHARED, SITE_RESULTS, UPDATES


def bucket_of_updates(config: RunConfig) -> str:
    """Return the bucket of the users' updates and states, and of the aggregators' partial sums."""
    return UPDATES if config.population.keeps_examples else SHARED


def bucket_of_models(config: RunConfig) -> str:
    """Return the bucket of the rounds' models and results. Those of sites can contain each site's counts."""
    return SITE_RESULTS if config.sites else SHARED


def bucket_of_server_state(config: RunConfig) -> str:
    """Return the bucket of what the aggregator keeps between rounds."""
    return UPDATES if config.learning.has_secret_state else bucket_of_updates(config)
