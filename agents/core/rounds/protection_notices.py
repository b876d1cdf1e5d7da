"""Judge a protected run before it starts: refuse one that cannot work, and tell the operator what the others promise.

The *promise* is the (ε, δ)-differential privacy for every user.

The texts name settings in backticks, which each command replaces by its own options.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.privacy.accounting import (
    LARGEST_USEFUL_EPSILON,
    Terms,
    epsilon_of,
    epsilon_together,
    noise_share,
    terms_of,
)
from fedbus.agents.core.privacy.masks import MAX_PARAMETERS, report_deviation
from fedbus.agents.core.rounds.kinds import population_of
from fedbus.agents.core.rounds.protected_settings import ProtectionConflictError, safe_delta
from fedbus.agents.core.rounds.unmasking import MAX_REPORT_DEVIATION
from fedbus.agents.core.schemas.protection import DEFAULT_DELTA, MAX_CLIP_NORM, OWN_HELPER, ProtectionSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of

MAX_NOISE_SHARE = 2.0
"""Above this ``noise_share``, a run would spend its users' budget for little or nothing, so it needs ``--force``.

In ``experiments/privacy.toml``, a share of 1.8 costs a fifth of what the model learns, and one of 2.7 two thirds."""


class NoiseTooStrongError(FedbusError):
    """The noise of differential privacy is much larger than all that the users can teach the model.

    Use more users, a model with fewer trainable parameters, or a larger `--epsilon`. `--force` starts the run anyway.
    """

    code = "noise_too_strong"


class Notice(NamedTuple):
    """A line about a run that is about to start. A warning names something that other settings can improve."""

    text: str
    is_warning: bool = False


def check_protected_start(config: RunConfig, parameters: int, *, max_upload: int = 0) -> None:
    """Check that a protected run with valid settings can work with its model. Plain runs pass.

    Args:
        parameters: the number of trainable parameters.
        max_upload: the gateway's limit of an update in bytes, if it is known.

    Raises:
        ProtectionConflictError: the run has too large a model or δ, or clipping that cannot adapt.
        NoiseTooStrongError: the model cannot learn, and the run is not forced.
    """
    if config.protection is None:
        return
    if parameters > MAX_PARAMETERS:
        raise ProtectionConflictError(
            f"the model has {parameters:,} trainable parameters, and a masked update at most {MAX_PARAMETERS:,}",
            hint="train only a part of it: fedbus artifacts build --train head, or --train lora:8",
        )
    size = encoded_size(config.encoding, parameters)
    if 0 < max_upload < size:
        raise ProtectionConflictError(
            f"a masked update has {size:,} bytes, and the gateway accepts at most {max_upload:,}",
            hint="train fewer parameters, or raise FEDBUS_GATEWAY_MAX_UPLOAD_BYTES",
        )
    share = noise_share(config, parameters)
    if share > MAX_NOISE_SHARE and not config.protection.force:
        raise NoiseTooStrongError(
            f"the model is unlikely to learn: {_noise_in_words(config, share)}",
            hint=f"use {_remedies(config, parameters, share)}; `protection.force=true` starts it anyway",
        )
    _check_terms(config, config.protection)


def _check_terms(config: RunConfig, spec: ProtectionSpec) -> None:
    """Refuse a δ that promises nothing, and adaptive clipping that the noise would keep from adapting."""
    terms = terms_of(config)
    if terms.epsilon is None:
        return
    if terms.delta * config.users >= 1:
        raise ProtectionConflictError(
            "a δ that is not below 1 / users allows revealing a user",
            hint=f"use `protection.delta={safe_delta(config):.0e}`",
        )
    # Adaptive clipping follows the share of unclipped updates, which has noise too. ``spread`` is that noise relative
    # to the most that is usable. It is inversely proportional to the number of updates in a round (``round_updates``).
    spread = report_deviation(config.round_updates, len(terms.helpers), terms.noise) / MAX_REPORT_DEVIATION
    if spec.adaptive_clipping and spread >= 1:
        needed_users = number_of(math.floor(config.round_updates * spread) + 1, "users", commas=False)
        raise ProtectionConflictError(
            f"under this noise, `protection.adaptive_clipping` needs {needed_users} in a round to move the norm",
            hint="omit it, and set `max_update_norm`",
        )


def protection_notices(config: RunConfig, *, is_simulated: bool, earlier: RunConfig | None = None) -> list[Notice]:
    """Return what a run promises, and its weaknesses. The run has passed ``check_protected_start``.

    Args:
        earlier: the config of the run from whose model this one starts.
    """
    if config.protection is None:
        was_protected = earlier is not None and earlier.protection is not None
        warning = Notice("The earlier run had secure aggregation. This one reveals every update.", is_warning=True)
        return [warning] if was_protected else []
    terms = terms_of(config)
    notices = [*_promise(config, terms)]
    if is_simulated:
        notices.append(Notice("Simulated privacy, no protection: masks and noise follow from the seed."))
    else:
        notices += _trust(config, terms)
    return notices + [Notice(text, is_warning=True) for text in _weaknesses(config, terms, earlier)]


def _promise(config: RunConfig, terms: Terms) -> Iterator[Notice]:
    """Yield what the run hides from the server."""
    helper_noun = "helper" if len(terms.helpers) == 1 else "helpers"
    helpers = f"{helper_noun} {', '.join(terms.helpers)}"
    norm = f"{config.clip_norm:g}"
    if config.protection and config.protection.adaptive_clipping:
        norm += " at first"
    # With ``sends_sums``, an update consists of sums over examples, so a user with more of them weighs more.
    population = population_of(config)
    has_own_scores = bool(population.scorers(config))
    if has_own_scores:
        weights = f"All {population.noun} weigh the same"
        if config.sends_sums:
            weights = f"{population.noun.capitalize()} weigh by their {config.learning.example_noun}"
        scores = "scores" if config.learning.has_scores else "remarks"
        yield Notice(f"{weights}. Their {scores}, summaries and numbers of examples are not hidden.")
    if has_own_scores or config.sends_sums:
        participants = population.noun if has_own_scores else "users"
        # Sums are never clipped. For other updates, ``MAX_CLIP_NORM`` stands for no clipping. A run with neither
        # clipping nor noise from its helpers only masks, and gets a shorter notice.
        is_unclipped = config.sends_sums or config.clip_norm == MAX_CLIP_NORM
        if terms.epsilon is None and is_unclipped:
            sums = f"Secure aggregation reveals only sums of at least {terms.min_users} {participants} ({helpers})."
            # With ``row_epsilon``, the sites add noise themselves, although the helpers add none.
            yield Notice(sums if config.row_epsilon else f"{sums} They have no noise, and can still reveal examples.")
            return
    yield Notice(
        f"Secure aggregation: updates are clipped to the norm {norm}, and summed over at least {terms.min_users} "
        f"users, with the noise {terms.noise:g} ({helpers})."
    )
    if terms.epsilon is None:
        yield Notice(
            "Without differential privacy there is no promise: the sum of a round can still reveal examples.",
            is_warning=True,
        )
        return
    yield Notice(
        f"A user takes part in at most {number_of(terms.max_participations, 'rounds')}: "
        f"ε = {terms.epsilon:g} and δ = {terms.delta:g} for the whole run."
    )


def _trust(config: RunConfig, terms: Terms) -> Iterator[Notice]:
    """Yield what a live run does not protect against."""
    if others := terms.outside_helpers:
        yield Notice(
            f"The operator cannot unmask an update alone if somebody else runs {' or '.join(others)}, the client pins "
            "that helper and runs honest code, and the other users are real."
        )
    else:
        yield Notice(
            "Updates are masked in logs and recordings. The operator can unmask them. To prevent that, add somebody "
            f"else's helper: name both {OWN_HELPER} and the other one in `protection.helpers`.",
            is_warning=True,
        )
    if not config.population.keeps_examples:
        yield Notice("The dataset's examples are on the server, so only those that people add in a browser are hidden.")
    if warning := population_of(config).hostile_warning:
        yield Notice(warning, is_warning=True)
    else:
        yield Notice("One hostile client can spoil a sum, so invite only people whom you know.")
    # A tab that replaces a simulated user's examples by its own trains on all of them.
    if config.population.keeps_examples and config.steps.select == "mismatched":
        yield Notice(
            "The time of a task reveals how many images were misclassified: use `training.train_on=all`.",
            is_warning=True,
        )


def _weaknesses(config: RunConfig, terms: Terms, earlier: RunConfig | None) -> Iterator[str]:
    """Yield the warnings about settings that weaken the promise or end the run early."""
    if not config.population.keeps_coming and (last := _last_round(config, terms)) < config.rounds:
        stragglers = config.training.stragglers
        drops_users = stragglers is not None and stragglers.drop
        # Without noise, with asynchronous rounds or with dropped stragglers, the last round is only an estimate.
        is_exact = terms.noise and config.asynchronous is None and not drops_users
        yield (
            f"The run will stop after {'' if is_exact else 'about '}round {last} of {config.rounds}, because its users "
            "may not take part more often."
        )
    if terms.epsilon is None:
        return
    if terms.epsilon > LARGEST_USEFUL_EPSILON:
        yield (
            f"An ε above {LARGEST_USEFUL_EPSILON:g} is too weak for a formal promise. `protection.epsilon` "
            "sets a smaller one."
        )
    elif terms.is_weak:
        # ε looks small only because of the run's large δ. ``is_weak`` uses the default δ, as clients do.
        judged = epsilon_of(terms.noise / terms.sensitivity, terms.max_participations, DEFAULT_DELTA)
        yield f"Clients judge ε at δ = {DEFAULT_DELTA:g}. There it is {judged:g}, too weak for a formal promise."
    # The run starts from the earlier run's model, so what that run has revealed adds to its own loss of privacy.
    if earlier is not None and earlier.protection is not None and terms_of(earlier).noise:
        total = epsilon_together(terms, terms_of(earlier))
        yield f"This run spends a new budget. With all rounds of the earlier run, the two have ε = {total:g} together."
    elif earlier is not None:
        yield "The promise does not cover what the earlier run and its models reveal without differential privacy."


def _last_round(config: RunConfig, terms: Terms) -> int:
    """Return the last round that has enough users with a budget, if every selected user takes part."""
    # Each user may be in ``max_participations`` rounds. The remainder gives one more if it is enough to unmask.
    full_rounds, users_left = divmod(config.users * terms.max_participations, config.round_updates)
    return full_rounds + 1 if users_left >= terms.min_users else full_rounds


def _useful_epsilon(config: RunConfig, share: float) -> int | None:
    """Return a whole ε with which the run can bear its noise, or None if it is too large for a promise."""
    terms = terms_of(config)
    # The noise share is proportional to the noise multiplier.
    bearable_noise = terms.noise / terms.sensitivity * MAX_NOISE_SHARE / share
    epsilon = epsilon_of(bearable_noise, terms.max_participations, terms.delta)
    return math.ceil(epsilon) if epsilon <= LARGEST_USEFUL_EPSILON else None


def _noise_in_words(config: RunConfig, share: float) -> str:
    text = f"the noise is {share:,.1f} times as large as all updates together can be"
    if _useful_epsilon(config, share) is None:
        return f"{text}, and with {number_of(config.users, 'users')} there is often no useful promise"
    return text


def _remedies(config: RunConfig, parameters: int, share: float) -> str:
    """Return the changes that each let the run bear its noise."""
    # The noise share falls in proportion to the users, and grows with the square root of the parameters.
    excess = share / MAX_NOISE_SHARE
    needed = max(math.ceil(config.users * excess), terms_of(config).min_users)
    users = number_of(needed, "users", commas=False)
    if config.population.keeps_coming:
        users += f" in a round (`{population_of(config).size_setting}`)"
    if config.asynchronous is not None and config.asynchronous.buffer:
        users += f" with `asynchronous.buffer={math.ceil(config.round_updates * excess)}`"
    remedies = [users]
    if (epsilon := _useful_epsilon(config, share)) is not None:
        has_noise = config.protection is not None and config.protection.noise is not None
        remedies.append(f"`protection.epsilon={epsilon}`{' without `protection.noise`' if has_noise else ''}")
    if fewer := math.floor(parameters / excess**2):
        remedies.append(f"a model with {fewer:,} trainable parameters instead of {parameters:,}")
    return ", or ".join(remedies)
