"""Apply the rules for the settings of a run with class sums.

Users with many examples, such as sites, send the Gram matrix of their features with the sums. Visitors have only a few
examples each, and do not.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.rounds.protected_settings import with_one_participation
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS, MAX_LISTED_CLASSES
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.fits import MAX_SUMS
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM
from fedbus.agents.core.schemas.run_config import DEFAULT_BATCH_SIZE, Conflict, RunConfig, TrainingSpec
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.class_sums.linear_head import MAX_FEATURES, linear_head_of
from fedbus.class_sums.taught import TaughtSums

OPTION = f"`strategy={CLASS_SUMS}`"
MAX_STANDING_SUMS = 200_000_000
"""Most values in the latest updates of all sites, which the aggregator reads for each model. They take 1.6 GB."""
ROUNDS_ON_REQUEST = 2_000
"""The default of ``rounds`` if sites label their own photos. Each time that an owner sends takes one."""
_MOST_LIKE_SITES = 20
"""Up to this many simulated users send Gram matrices as sites do, if each has more examples than a visitor."""
_MOST_EXAMPLES_OF_A_VISITOR = 20
"""The default of ``examples_per_user``, which is the limit of a visitor."""


class NoLinearHeadError(FedbusError):
    """Class sums need a model that trains only a linear head for classes, and the head must not be too large.

    Name a pretrained encoder with `--model`, or build one with `fedbus artifacts build --train head`.
    """

    code = "no_linear_head"


def with_one_pass(config: RunConfig) -> RunConfig:
    """Return the config in which each example is read once, and nothing is trained.

    It ignores the other settings of the training, because an experiment gives the same ones to all its strategies.
    """
    training = TrainingSpec(
        select="all", augmentations=0, batch_size=DEFAULT_BATCH_SIZE, augmentation=config.training.augmentation
    )
    config = config.model_copy(update={"training": training})
    if config.population.keeps_coming:
        # New visitors keep bringing new examples, so the number of rounds needs no limit.
        return config
    if config.teaches_sites:
        return _with_rounds_on_request(config)
    rounds = _rounds_for_all(config)
    if "rounds" in config.model_fields_set:
        rounds = min(rounds, config.rounds)
    return with_one_participation(config.model_copy(update={"rounds": rounds}))


def _with_rounds_on_request(config: RunConfig) -> RunConfig:
    """Return the config with many rounds, each of which needs the update of only one site."""
    if "rounds" not in config.model_fields_set:
        config = config.model_copy(update={"rounds": ROUNDS_ON_REQUEST})
    if "fraction" not in config.quorum.model_fields_set:
        quorum = config.quorum.model_copy(update={"fraction": 1 / config.users})
        config = config.model_copy(update={"quorum": quorum})
    return config


def _rounds_for_all(config: RunConfig) -> int:
    """Return the number of rounds after which each user has been selected once."""
    return math.ceil(config.users / max(1, config.selected_users))


def class_sum_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the reason and the remedy for each setting that cannot work with class sums."""
    bounded = "each example has the length 1"
    once = "each example counts once"
    has_fixed_examples = not config.visitors and not config.teaches_sites
    for key, is_set, why in (
        ("`sources.code`", config.code_digest, "nothing is trained"),
        # ``MAX_CLIP_NORM`` is so large that it stands for no clipping.
        ("`max_update_norm`", config.max_update_norm not in (None, MAX_CLIP_NORM), bounded),
        ("`clip_to_median`", config.clip_to_median, bounded),
        ("`equal_weights`", config.equal_weights, once),
        ("`asynchronous.buffer` or stale updates", config.asynchronous, once),
        ("`fraction` at sites", config.sites and config.fraction < 1, "each round asks all sites"),
        ("this `attack`", config.attack and config.attack.changes_updates, "it forges changes of weights"),
        ("further `rounds`", has_fixed_examples and config.rounds > _rounds_for_all(config), once),
        ("`stop_after` or `stop_at`", config.teaches_sites and config.has_stop_rule, "its rounds come on request"),
        ("`best_by`", config.teaches_sites and config.best_by != DEFAULT_CRITERION, "its newest model is the result"),
    ):
        if is_set:
            yield f"`strategy={config.strategy}` cannot have {key}: {why}", "leave it out"


def sums_in_update(config: RunConfig, shape: HeadShape) -> int:
    """Return the number of values in an update, which depends on whether it includes a Gram matrix.

    With many users, the server estimates the features' covariance from the users' class means, and needs no matrix.
    """
    if config.teaches_sites:
        return TaughtSums.size(shape)
    has_many_examples = config.images_per_user > _MOST_EXAMPLES_OF_A_VISITOR
    # A run with a labeller is for a good model, and does not rehearse one with visitors.
    is_like_sites = config.users <= _MOST_LIKE_SITES and (has_many_examples or weighs_labels(config))
    with_gram = bool(config.sites) or (is_like_sites and not config.visitors)
    return shape.sums(with_gram=with_gram)


def head_shape(config: RunConfig, manifest: ArtifactManifest) -> HeadShape:
    """Return the shape of a model's head. Raise NoLinearHeadError if the run cannot solve for it."""
    option = f"`strategy={config.strategy}`"
    shape = linear_head_of(manifest)
    if shape is None:
        raise NoLinearHeadError(
            f"{option} needs a frozen backbone with a linear head, and {manifest.name} is another model",
            hint="use `sources.model=sentence-transformers/all-MiniLM-L6-v2` for texts, or "
            "`sources.model=facebook/dinov2-small` for photos",
        )
    if shape.features > MAX_FEATURES or sums_in_update(config, shape) > MAX_SUMS:
        raise NoLinearHeadError(
            f"{manifest.name} has {shape.features:,} features and {shape.classes:,} classes; {option} takes up to "
            f"{MAX_FEATURES:,} features, and {MAX_SUMS:,} values in an update",
            hint="use a smaller encoder, or fewer classes",
        )
    if config.teaches_sites and (shape.classes > MAX_LISTED_CLASSES or _all_sums(config, shape) > MAX_STANDING_SUMS):
        raise NoLinearHeadError(
            f"the run has {shape.classes:,} classes, and its sites would send {_all_sums(config, shape):,} values; "
            f"the limits are {MAX_LISTED_CLASSES:,} and {MAX_STANDING_SUMS:,}",
            hint="use fewer classes or sites, or a smaller encoder",
        )
    return shape


def _all_sums(config: RunConfig, shape: HeadShape) -> int:
    return config.users * sums_in_update(config, shape)
