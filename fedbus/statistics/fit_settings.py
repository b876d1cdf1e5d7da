"""Apply the rules for the settings of a fit.

Nothing is trained or averaged, so most settings of a run have no meaning for a fit.
"""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.fits import MAX_FIT_ROUNDS
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES, MAX_CLIP_NORM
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


def plan_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the settings that only an analysis plan cannot have."""
    if not config.sites or config.kind != STUDY:
        yield f"an analysis plan needs sites and the task type {STUDY}", "start it with `sites` and `sources.plan`"
    if config.quorum.fraction < 1:
        yield "a plan never goes on without a site, so it cannot have `quorum.fraction`", "choose its `sites` instead"
    if config.row_epsilon or config.share_noise or (config.protection and config.protection.noise != 0):
        yield "a plan is exact, so it cannot have noise", "use only `masked`, or `sources.model=linear` for noise"
    if config.best_by != DEFAULT_CRITERION:
        yield "a plan has no scores, so `best_by` has no effect", "leave it out"


def privacy_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the conflicts of the settings that protect the rows of sites, whether the run is a fit or not."""
    if config.row_epsilon and not (config.fit and config.sites):
        yield (
            "`row_epsilon` is for the linear and the additive model at sites",
            "add `sites` and `sources.model=additive`",
        )
    yield from _shared_minimum_conflicts(config)


def with_all_sites_in_each_total(config: RunConfig) -> RunConfig:
    """Return the config whose helpers unmask only totals of all sites, if these share their minimum.

    The difference between a total with a site and one without it would be that site's small cells.
    """
    protection = config.protection
    if config.share_min_count is None or protection is None or protection.min_users >= len(config.sites):
        return config
    return config.model_copy(update={"protection": protection.model_copy(update={"min_users": len(config.sites)})})


def _shared_minimum_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy if the masks cannot hide the small cells of sites that share their minimum."""
    if config.share_min_count is None:
        return
    if not (config.fit and config.sites and config.protection):
        yield (
            "`share_min_count` is for a masked plan, linear or additive model at sites",
            "add `masked`, or leave it out",
        )
    elif config.row_epsilon:
        yield "a fit with noise has no minimum to share", "leave `share_min_count` out"
    elif config.quorum.fraction < 1:
        yield "with `share_min_count`, each total needs all sites", "leave `quorum.fraction` out"
    elif len(config.sites) >= FEWEST_MASKED_SITES and config.protection.min_users != len(config.sites):
        yield (
            f"this fit needs the total of {config.protection.min_users} sites and has {len(config.sites)}. With "
            "`share_min_count`, it never starts again with fewer, because the difference would show their small cells",
            "use all the sites",
        )
