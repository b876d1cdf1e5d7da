"""Name the settings that a fit has, and those that it cannot have."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from fedbus.agents.core.rounds.protected_settings import Conflict
from fedbus.agents.core.schemas.fits import MAX_FIT_ROUNDS
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM
from fedbus.agents.core.schemas.run_config import LEARNING_RATE, RunConfig
from fedbus.agents.core.schemas.setting_list import all_settings, flat

OF_AVERAGING = (
    "rounds",
    "fraction",
    "training",
    "strategy",
    "strategy_settings",
    "over_norm",
    "clip_to_median",
    "asynchronous",
    "equal_weights",
    "stop_after",
    "stop_at",
)
"""Settings that steer how weights are trained and averaged. A fit has nothing of the kind to steer."""
FIXED: dict[str, Any] = {"rounds": MAX_FIT_ROUNDS, "training": {"learning_rate": LEARNING_RATE, "select": "all"}}
"""The values that every fit has for some of these settings. The others keep their defaults."""
_DERIVED = ("training.augmentation", "training.batch_size")
"""The beginnings of the paths that fedbus fills in for every run."""


def fit_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that would make a fit wrong, or would have no effect."""
    if config.row_epsilon and not (config.fit and config.sites):
        yield (
            "`row_epsilon` is for the linear and the additive model at sites",
            "add `sites` and `sources.model=additive`",
        )
    if config.fit is None:
        return
    model = f"the {config.fit} model"
    for key, is_set in {
        "`max_update_norm`": config.max_update_norm not in (None, MAX_CLIP_NORM),
        "`sources.code`": config.code_digest,
        "`visitors.places`": config.visitors,
        "`attack`": config.attack and config.attack.kind != "label-flip",
        "`held_back`": config.held_back,
    }.items():
        if is_set:
            yield f"{model} cannot have {key}", "leave it out"
    fixed = dict(flat(FIXED))
    for path, value in flat(
        config.model_dump(include=set(OF_AVERAGING) - {"strategy_settings"}, exclude_defaults=True)
    ):
        if value != fixed.get(path) and not path.startswith(_DERIVED):
            yield f"{model} comes from sums, so `{all_settings()[path].key}` has no effect", "leave it out"
