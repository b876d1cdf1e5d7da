"""Combine the settings of an earlier run with the changes for a new run that is modelled on it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fedbus.agents.core.rounds.outliers import OUTLIER_FACTOR
from fedbus.agents.core.rounds.protected_settings import with_changed_protection
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import RunConfig, default_decay
from fedbus.agents.core.schemas.setting_tables import Settings


def merge_settings(earlier: RunConfig, changes: Draft) -> Draft:
    """Return a run's settings with these changes, in which ``None`` stands for the default.

    Settings that depend on a changed one get their defaults again.
    """
    kept = Draft(earlier.model_dump(mode="json"))
    if fields.TRAIN_ON in changes and changes.get(fields.TRAIN_ON) != earlier.steps.select:
        # The earlier run trained on other examples: on all, or only on misclassified ones. That selection decides
        # whether augmented copies or a batch size apply.
        kept = kept.without(fields.TRAIN_ON, fields.AUGMENTED_COPIES, fields.BATCH_SIZE)
    if fields.STRATEGY in changes and changes.get(fields.STRATEGY) != earlier.strategy:
        kept = kept.without(fields.STRATEGY_SETTINGS)
    if fields.ROUNDS in changes and _has_default_decay(earlier):
        kept = kept.without(fields.LEARNING_RATE_DECAY)
    if fields.SOURCES in changes:
        # The default depends on the data: only in the bundled sample, some labels are replaced by wrong ones.
        kept = kept.without(fields.LABEL_NOISE)
    if earlier.labelling.provider == "model" and changes.written(fields.LABELLER) not in (None, "model"):
        # The earlier labeller was an image classifier, whose name means nothing to another kind of labeller.
        kept = kept.without(fields.LABEL_MODEL)
    # This applies all changes. It also drops the earlier privacy noise if the changes set another ε.
    merged = with_changed_protection(kept, changes)
    return Draft(_without_none(merged.as_tables()))


def without_derived(config: RunConfig, settings: Settings) -> dict[str, Any]:
    """Return a dump of the config without the values that follow from other settings, and that nobody has chosen."""
    derived = [fields.EARLIER_NORM]
    if _has_default_decay(config):
        derived.append(fields.LEARNING_RATE_DECAY)
    if config.outlier_factor == OUTLIER_FACTOR:
        derived.append(fields.OUTLIER_FACTOR)
    return Draft(settings).without(*derived).as_tables()


def _has_default_decay(config: RunConfig) -> bool:
    return config.training.learning_rate_decay == default_decay(config.rounds)


def _without_none(table: Settings) -> dict[str, Any]:
    """Remove every None from nested tables, so that these settings get their defaults."""
    values = {name: value for name, value in table.items() if value is not None}
    return {name: _without_none(value) if isinstance(value, Mapping) else value for name, value in values.items()}
