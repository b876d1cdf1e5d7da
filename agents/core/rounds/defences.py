"""Decide from a run's settings whether it defends itself against harmful updates.

A run whose settings choose no defence gets a coarse one: its rounds leave out *outliers*, which are updates with an
absurdly large norm.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.accumulators import StoringStrategy
from fedbus.agents.core.strategies.registry import built_in


def is_defended(config: RunConfig) -> bool:
    """Return whether a run limits the influence of one client, with a norm or with a built-in strategy."""
    if config.max_update_norm or config.clip_norm or config.learning.has_bounded_updates:
        return True
    strategy = built_in().get(config.strategy)
    if strategy is None:
        return False
    clips_to_median = strategy.CLIPS and bool(config.clip_to_median)
    # Robust strategies, such as the median and Krum, are recognised by the fact that they store every single update.
    return issubclass(strategy, StoringStrategy) or clips_to_median


def rejects_outliers(config: RunConfig) -> bool:
    """Return whether a round leaves out updates that are absurdly larger than its others.

    This guards against a broken client among many similar ones. It needs updates that are weights of a known scale.
    """
    if not config.population.has_similar_updates or config.learning.has_own_training or config.sends_sums:
        return False
    # An experiment with an attack measures only the defences that its operator chose.
    return config.attack is None and not is_defended(config)
