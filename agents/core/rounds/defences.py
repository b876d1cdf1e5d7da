"""Decide from a run's settings whether it defends itself against harmful updates.

A run whose settings choose no defence leaves out *outliers*, by two rules. That of ``outliers.py`` is strict, and needs
several updates of which few are hostile. ``limits.outliers_among`` finds only absurd norms, but in up to half a round.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.outliers import OUTLIER_FACTOR, OutlierRule
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.accumulators import StoringStrategy, clips_closely
from fedbus.agents.core.strategies.registry import built_in, create_strategy

_FEWEST_SIMILAR = 5
"""Fewest updates that show what is usual, if all users train in the same way on similar data."""
_FEWEST_UNKNOWN = 10
"""The same for sites and own code. A few honest ones can differ by any factor."""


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


def withstands_one(config: RunConfig) -> bool:
    """Return whether a run's defence is tight enough for one hostile update in a round.

    A fixed limit of the norm does not count, because it can be of any size.
    """
    if config.sends_sums or config.strategy not in built_in():
        return False
    strategy = create_strategy(config.strategy, config.strategy_settings)
    if strategy.CLIPS and clips_closely(config.clip_to_median, config.round_updates):
        return True
    return isinstance(strategy, StoringStrategy) and strategy.withstands_one(config.round_updates)


def rejects_outliers(config: RunConfig) -> bool:
    """Return whether a round leaves out updates that are absurdly larger than its others.

    This guards against a broken client among many similar ones. It needs updates that are weights of a known scale.
    """
    if not _has_similar_updates(config) or config.sends_sums or is_defended(config):
        return False
    # An experiment in which many users attack measures the defence that its operator chose.
    return config.attack is None


def default_outlier_factor(config: RunConfig) -> float | None:
    """Return the ``outlier_factor`` of a new run, or None if its rounds cannot have that rule."""
    # Visitors have stricter limits of their own, and masks hide all norms.
    if config.sends_sums or config.population.keeps_coming or config.protection:
        return None
    return OUTLIER_FACTOR if config.round_updates >= _fewest_updates(config) else None


def outlier_rule(config: RunConfig, *, has_batch_norms: bool = False) -> OutlierRule | None:
    """Return the strict rule for a run's first round, or None if the run has none."""
    if not config.outlier_factor or config.sends_sums or is_defended(config):
        return None
    training = config.training
    return OutlierRule(
        factor=config.outlier_factor,
        fewest=_fewest_updates(config),
        decay=training.learning_rate_decay,
        counts_trained=bool(training.time_limit_s or training.stragglers),
        # Own code may ignore the learning rate, and running statistics always do.
        follows_rate=not (config.learning.has_own_training or has_batch_norms),
        earlier=config.earlier_norm or 0.0,
    )


def _has_similar_updates(config: RunConfig) -> bool:
    return config.population.has_similar_updates and not config.learning.has_own_training


def _fewest_updates(config: RunConfig) -> int:
    return _FEWEST_SIMILAR if _has_similar_updates(config) else _FEWEST_UNKNOWN
