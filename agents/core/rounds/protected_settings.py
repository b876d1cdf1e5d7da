"""Apply the rules for the settings of a protected run: which ones conflict, and which ones a later run keeps."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.rounds.kinds import learning_of, population_of
from fedbus.agents.core.rounds.privacy_budget import largest_clip_norm
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.fields import field, field_in
from fedbus.agents.core.schemas.protection import (
    DEFAULT_EPSILON,
    DEFAULT_NOISE,
    MAX_NOISE,
    MIN_CLIP_NORM,
    ProtectionSpec,
)
from fedbus.agents.core.schemas.run_config import Conflict, RunConfig
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.agents.core.strategies.strategy import attributed_to_strategy
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of

PROTECTION = field(lambda run: run.protection)
_ENABLED = field_in(PROTECTION, lambda table: table.enabled)
_EPSILON = field_in(PROTECTION, lambda table: table.epsilon)
_NOISE = field_in(PROTECTION, lambda table: table.noise)


class ProtectionConflictError(FedbusError):
    """A setting cannot work with secure aggregation. The message gives the reason.

    The server then has only the sum of a round, and everything that needs single updates is impossible.
    """

    code = "protection_conflict"


def check_protection(config: RunConfig, strategy: AnyStrategy, *, knows_users: bool = True) -> None:
    """Check that the settings of a protected run fit together. Plain runs pass.

    Args:
        knows_users: whether the number of users is final. It is not before the data are read.

    Raises:
        ProtectionConflictError: for the first conflict.
    """
    if config.protection is not None:
        for reason, hint in _conflicts(config, config.protection, strategy, knows_users):
            raise ProtectionConflictError(reason, hint=hint)


def _conflicts(config: RunConfig, spec: ProtectionSpec, strategy: AnyStrategy, knows_users: bool) -> Iterator[Conflict]:
    yield from learning_of(config).conflicts_with_protection(config, spec)
    yield from _needs_single_updates(config, strategy)
    yield from _asynchronous_conflicts(config, spec)
    if knows_users:
        yield from _too_few_updates(config, spec)
        yield from _impossible_terms(config, spec)
        yield from _impossible_norm(config)


def with_protected_defaults(config: RunConfig) -> RunConfig:
    """Return the config of a new run with the values that its protection needs, for the settings that it lacks."""
    spec = config.protection
    if spec is None:
        return config
    if spec.epsilon is None and spec.noise is None:
        spec = spec.model_copy(update={"epsilon": DEFAULT_EPSILON})
    if "delta" not in spec.model_fields_set and spec.delta * config.users >= 1:
        spec = spec.model_copy(update={"delta": safe_delta(config)})
    asynchronous = config.asynchronous
    if asynchronous and "staleness_exponent" not in asynchronous.model_fields_set:
        asynchronous = asynchronous.model_copy(update={"staleness_exponent": 0.0})
    return config.model_copy(update={"protection": spec, "asynchronous": asynchronous})


def safe_delta(config: RunConfig) -> float:
    """Return a δ well below 1 / users. A larger one would allow a run to reveal one user entirely."""
    return 0.1 / config.users


def with_changed_protection(earlier: Draft, changes: Draft) -> Draft:
    """Return an earlier run's settings with changes, which can switch its protection off or give it another ε.

    A user can write ``protection`` as a table, or just as true or false.
    """
    if not earlier.is_on(PROTECTION):
        return earlier.changed(changes)
    if earlier.get(_EPSILON) is None and earlier.get(_NOISE) is None:
        # A stored run keeps its noise, instead of getting the default budget of new runs.
        earlier = earlier.changed(_NOISE.to(DEFAULT_NOISE))
    if changes.written(PROTECTION) is True:
        # As a table, the change is merged with the earlier settings of the protection instead of replacing them.
        changes = changes.changed(_ENABLED.to(True))
    if changes.written(_ENABLED) is False:
        earlier = earlier.without(PROTECTION)
    elif changes.written(_EPSILON) not in (None, earlier.get(_EPSILON)):
        # The earlier noise is dropped, so that it is computed anew from the changed budget.
        earlier = earlier.without(_NOISE)
    return earlier.changed(changes)


def with_same_noise(config: RunConfig, changes: Draft) -> RunConfig:
    """Return the config with its noise written out, so that a fork with only the remaining rounds keeps that noise.

    If the fork's noise were computed anew, the fewer rounds would spend the whole ε again. The config is returned
    unchanged if ``changes`` touch a setting that can affect the noise.
    """
    change = changes.written(PROTECTION) if PROTECTION in changes else {}
    # These three settings have no effect on the noise.
    is_kept = isinstance(change, Mapping) and change.keys() <= {"helpers", "helper_wait_s", "force"}
    if config.protection is None or not is_kept:
        return config
    # ``force`` skips the check for too much noise, which the original run has passed.
    kept = config.protection.model_copy(update={"noise": terms_of(config).noise, "force": True})
    return config.model_copy(update={"protection": kept})


def has_same_protection(first: RunConfig, second: RunConfig) -> bool:
    """Return whether two runs have the same masks, helpers and noise of helpers."""
    return first.protection == second.protection


def fewest_users(config: RunConfig) -> int:
    """Return how many users a run with the same protection needs."""
    return config.protection.min_users if config.protection else 1


def with_one_participation(config: RunConfig) -> RunConfig:
    """Return the config in which the helpers of a protected run count each user only once."""
    if config.protection is None:
        return config
    return config.model_copy(update={"protection": config.protection.model_copy(update={"max_participations": 1})})


def _needs_single_updates(config: RunConfig, strategy: AnyStrategy) -> Iterator[Conflict]:
    """Yield the conflicts of methods that need to know something about each user."""
    training = config.training
    # A strategy needs only the sum if it accumulates a plain mean. An accumulator for one parameter shows the type.
    with attributed_to_strategy(config.strategy, "new_accumulator"):
        accumulator = strategy.new_accumulator(1)
    if type(accumulator) is not RunningMean:
        other = "use `strategy=fedavg`, anchored, fedavgm, fedadagrad, fedadam or fedyogi"
        yield f"`strategy={config.strategy}` {strategy.WHY_NO_MASKS}", other
    if training.has_personal_models:
        option = "`training.personal`" if training.personal else "`training.ditto`"
        yield f"{option} keeps each user's personal model on the server, where no mask hides it", f"omit {option}"
    if config.clip_to_median is not None:
        yield (
            "`clip_to_median` needs the norm of each update, and in a protected run nobody sees it",
            "use `max_update_norm`, to which clients clip, and perhaps `protection.adaptive_clipping`",
        )
    if config.held_back:
        yield "`held_back` needs the predictions of each user, and a protected run hides them", "omit `held_back`"
    if training.encoding != "float32":
        yield (
            f"a mask hides every bit of an update, so `training.encoding={training.encoding}` cannot leave any out",
            "omit it",
        )
    if config.attack is not None and config.attack.changes_updates:
        yield (
            f"the attack {config.attack.kind} replaces single updates, and a protected run has only their sum",
            "use the attack label-flip or backdoor",
        )


def _asynchronous_conflicts(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    if config.asynchronous is None:
        return
    if config.asynchronous.staleness_exponent:
        yield "the server cannot scale down a masked update that is stale", "pass `asynchronous.staleness_exponent=0`"
    if spec.adaptive_clipping:
        yield "all updates of a sum need the same largest norm, also stale ones", "omit `protection.adaptive_clipping`"


def _too_few_updates(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    """Yield a conflict if a round, without its dropped stragglers, has fewer updates than the helpers require."""
    updates = config.round_updates
    stragglers = config.training.stragglers
    if stragglers is not None and stragglers.drop:
        # The number of stragglers is rounded half up.
        dropped = int(stragglers.fraction * config.selected_users + 0.5)
        updates = min(updates, config.selected_users - dropped)
    if updates >= spec.min_users:
        return
    hint = f"use {_way_to_more_updates(config)}"
    if not config.population.keeps_coming:
        hint += " or a larger `fraction`; a smaller `protection.min_users` hides each update among fewer"
    yield f"a round has {number_of(updates, 'updates')}, and helpers reveal no sum of fewer than {spec.min_users}", hint


def _way_to_more_updates(config: RunConfig) -> str:
    """Name the setting that limits a round's updates."""
    if config.asynchronous and config.asynchronous.buffer:
        return "a larger `asynchronous.buffer`"
    return f"more `{population_of(config).size_setting}`"


def _impossible_terms(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    terms = terms_of(config)
    if terms.max_participations == 0:
        yield (
            f"with `protection.noise={terms.noise:g}`, one round spends more than "
            f"`protection.epsilon={spec.epsilon:g}`",
            "omit `protection.noise`",
        )
    yield from population_of(config).conflicts_with_terms(config, terms)
    if terms.noise > MAX_NOISE:
        yield f"this budget needs a noise above {MAX_NOISE:,.0f}", "use a larger `protection.epsilon` or fewer `rounds`"


def _impossible_norm(config: RunConfig) -> Iterator[Conflict]:
    """Yield a conflict if the clipping norm is too small for fixed point, or so large that a sum could overflow."""
    assert config.clip_norm is not None
    largest = largest_clip_norm(config)
    if not MIN_CLIP_NORM <= config.clip_norm <= largest:
        yield (
            f"the sums of this run have no room for updates of the norm {config.clip_norm:g}",
            f"use a `max_update_norm` from {MIN_CLIP_NORM:g} to {int(largest):,}",
        )
