"""Apply the rules for the settings of a protected run: which ones conflict, and which ones a later run keeps."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.rounds.privacy_budget import largest_clip_norm
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.fields import field, field_in
from fedbus.agents.core.schemas.protection import (
    DEFAULT_MIN_USERS,
    DEFAULT_NOISE,
    FEWEST_MASKED_SITES,
    MAX_NOISE,
    MIN_CLIP_NORM,
    ProtectionSpec,
)
from fedbus.agents.core.schemas.run_config import Conflict, RunConfig
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.strategies.strategy import attributed_to_strategy
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of

PROTECTION = field(lambda run: run.protection)
_ENABLED = field_in(PROTECTION, lambda table: table.enabled)
_EPSILON = field_in(PROTECTION, lambda table: table.epsilon)
_NOISE = field_in(PROTECTION, lambda table: table.noise)


class ProtectionConflictError(FedbusError):
    """A setting cannot work in a protected run. The message gives the reason.

    The server of such a run has only the sum of a round, and everything that needs single updates is impossible.
    """

    code = "protection_conflict"


def check_protection(config: RunConfig, *, knows_users: bool = True) -> None:
    """Check that the settings of a protected run fit together. Plain runs pass.

    Args:
        knows_users: whether the number of users is final. It is not before the data are read.

    Raises:
        ProtectionConflictError: they do not.
    """
    if (spec := config.protection) is None:
        return
    checks = [_inexact_sums, _needs_single_updates, _asynchronous_conflicts]
    if knows_users:
        checks += [_too_few_updates, _impossible_terms, _impossible_norm]
    for conflicts in checks:
        # Only the first conflict is reported.
        for reason, hint in conflicts(config, spec):
            raise ProtectionConflictError(reason, hint=hint)


def with_changed_protection(earlier: Draft, changes: Draft) -> Draft:
    """Return an earlier run's settings with changes, which can switch its protection off or give it another ε.

    A user can write ``protection`` as a table, or just as true or false.
    """
    if not earlier.is_on(PROTECTION):
        return earlier.changed(changes)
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


def with_all_sites_in_each_total(config: RunConfig) -> RunConfig:
    """Return the config whose helpers unmask only totals of all sites, if these share their minimum.

    The difference between a total with a site and one without it would be that site's small cells.
    """
    protection = config.protection
    if config.share_min_count is None or protection is None or protection.min_users >= len(config.sites):
        return config
    return config.model_copy(update={"protection": protection.model_copy(update={"min_users": len(config.sites)})})


def shared_minimum_conflicts(config: RunConfig) -> Iterator[Conflict]:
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


def _inexact_sums(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    """Yield the conflicts of models that are solved from sums, which must be exact."""
    if config.has_class_sums and (spec.noise != 0 or spec.adaptive_clipping):
        yield (
            "class sums cannot have noise or clipping: noise would drown the few answers of a round",
            "use `masked`, or another strategy",
        )
    if config.fit is None:
        return
    if spec.noise != 0 or spec.adaptive_clipping:
        yield f"the {config.fit_in_words} cannot have noise or clipping from helpers", "use `masked` or `row_epsilon`"
    if spec.max_participations:
        yield f"the {config.fit_in_words} needs everybody in every round", "omit `protection.max_participations`"


def _needs_single_updates(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    """Yield the conflicts of methods that need to know something about each user."""
    training = config.training
    strategy = create_strategy(config.strategy, config.strategy_settings)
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
    if not config.population.takes_places:
        hint += " or a larger `fraction`; a smaller `protection.min_users` hides each update among fewer"
    yield f"a round has {number_of(updates, 'updates')}, and helpers reveal no sum of fewer than {spec.min_users}", hint


def _way_to_more_updates(config: RunConfig) -> str:
    """Name the setting that limits a round's updates."""
    if config.asynchronous and config.asynchronous.buffer:
        return "a larger `asynchronous.buffer`"
    if config.sites:
        return "more `sites`"
    if config.population.takes_places:
        return "more `visitors.places`"
    return "more `users`"


def _impossible_terms(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    terms = terms_of(config)
    if terms.max_participations == 0:
        yield (
            f"with `protection.noise={terms.noise:g}`, one round spends more than "
            f"`protection.epsilon={spec.epsilon:g}`",
            "omit `protection.noise`",
        )
    # The browsers of visitors enforce minimum terms themselves, and would refuse a run with weaker ones.
    if config.visitors and config.has_class_sums:
        # Class sums have no noise, so only the size of a sum is checked.
        if terms.min_users < DEFAULT_MIN_USERS:
            yield f"browsers mask only for sums of at least {DEFAULT_MIN_USERS} visitors", "omit `protection.min_users`"
    elif config.visitors and (terms.noise < DEFAULT_NOISE or terms.min_users < DEFAULT_MIN_USERS):
        yield (
            f"browsers train own examples only with a noise of at least {DEFAULT_NOISE}, and for sums of at least "
            f"{DEFAULT_MIN_USERS} visitors",
            f"use `visitors.places={DEFAULT_MIN_USERS}` or more with `protection.epsilon=8`; in a plain run, "
            "`quorum.fraction` sets the fewest visitors of a round",
        )
    if terms.noise > MAX_NOISE:
        yield f"this budget needs a noise above {MAX_NOISE:,.0f}", "use a larger `protection.epsilon` or fewer `rounds`"


def _impossible_norm(config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
    """Yield a conflict if the clipping norm is too small for fixed point, or so large that a sum could overflow."""
    assert config.clip_norm is not None
    largest = largest_clip_norm(config)
    if not MIN_CLIP_NORM <= config.clip_norm <= largest:
        yield (
            f"the sums of this run have no room for updates of the norm {config.clip_norm:g}",
            f"use a `max_update_norm` from {MIN_CLIP_NORM:g} to {int(largest):,}",
        )
