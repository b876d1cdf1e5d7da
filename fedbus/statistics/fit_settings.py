"""Apply the rules for the settings of a fit.

Nothing is trained or averaged, so most settings of a run have no meaning for a fit.
"""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.rounds.protected_settings import shared_minimum_conflicts
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.fits import MAX_FIT_ROUNDS
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM
from fedbus.agents.core.schemas.run_config import LEARNING_RATE, Conflict, RunConfig
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.core.schemas.setting_tables import flat
from fedbus.artifacts.task_type_names import STUDY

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
FIXED = Draft().changed(
    fields.ROUNDS.to(MAX_FIT_ROUNDS), fields.LEARNING_RATE.to(LEARNING_RATE), fields.TRAIN_ON.to("all")
)
"""The values that fedbus sets for every fit, so they are no conflict. The other settings keep their defaults."""
_DERIVED = ("training.augmentation", "training.batch_size")
"""Prefixes of the settings that fedbus fills in for every run. Their values do not show that the operator set them."""


def fit_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that would make a fit wrong, or would have no effect."""
    if config.is_study:
        yield from _plan_conflicts(config)
    if config.row_epsilon and not (config.fit and config.sites):
        yield (
            "`row_epsilon` is for the linear and the additive model at sites",
            "add `sites` and `sources.model=additive`",
        )
    yield from shared_minimum_conflicts(config)
    if config.fit is None:
        return
    model = f"the {config.fit_in_words}"
    for key, is_set in {
        # The setting ``masked`` fills in MAX_CLIP_NORM to mean no clipping.
        "`max_update_norm`": config.max_update_norm not in (None, MAX_CLIP_NORM),
        "`sources.code`": config.code_digest,
        "`visitors.places`": config.visitors,
        # Flipped labels change only the rows. The other attacks need trained updates or images.
        "`attack`": config.attack and config.attack.kind != "label-flip",
        "`held_back`": config.held_back,
    }.items():
        if is_set:
            yield f"{model} cannot have {key}", "leave it out"
    fixed = dict(flat(FIXED.as_tables()))
    chosen = config.model_dump(include=set(OF_AVERAGING) - {"strategy_settings"}, exclude_defaults=True)
    for path, value in flat(chosen):
        if value != fixed.get(path) and not path.startswith(_DERIVED):
            yield f"{model} comes from sums, so `{all_settings()[path].key}` has no effect", "leave it out"


def _plan_conflicts(config: RunConfig) -> Iterator[Conflict]:
    if not config.sites or config.kind != STUDY:
        yield f"an analysis plan needs sites and the task type {STUDY}", "start it with `sites` and `sources.plan`"
    if config.quorum.fraction < 1:
        yield "a plan never goes on without a site, so it cannot have `quorum.fraction`", "choose its `sites` instead"
    if config.row_epsilon or config.share_noise or (config.protection and config.protection.noise != 0):
        yield "a plan is exact, so it cannot have noise", "use only `masked`, or `sources.model=linear` for noise"
    if config.best_by != DEFAULT_CRITERION:
        yield "a plan has no scores, so `best_by` has no effect", "leave it out"
