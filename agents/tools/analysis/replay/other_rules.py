"""Aggregate recorded updates with other rules: another strategy, other settings, or without some users.

A round's updates were trained from the model of the round before, so they fit only that model. Each round therefore
starts from its recorded base model again. Only the strategy's server state, such as momentum, continues from round to
round.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.attacks.hostile_users import select_hostile
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.rounds.state import PendingUpdate
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.tools.analysis.replay.outcome import Objects, find_object, parameters_of
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.schemas.envelope import Stored

Model = NDArray[np.float32]
"""Trainable parameters, float32 [n]."""


@dataclass(frozen=True)
class OtherAggregation:
    """How to aggregate the updates of a recorded run. The defaults are those of the run.

    Attributes:
        strategy: name of the strategy.
        settings: settings of the strategy that differ from the run's, or from the defaults of another strategy.
        clip_to_median: multiple of the median norm to which updates are clipped, or 0 for no clipping.
        attack: an attack that forges updates, or ``none`` to aggregate the updates as they were trained.
        without: users whose updates are left out.
    """

    strategy: str | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)
    clip_to_median: float | None = None
    attack: AttackSpec | Literal["none"] | None = None
    without: Collection[str] = ()

    def start_of(self, started: RunStarted, users: Sequence[str]) -> RunStarted:
        """Return the start of a run with the same clients and this aggregation.

        Args:
            started: the recorded start.
            users: the names of all users, in the order of the dataset.

        Raises:
            SettingsConflictError: the strategy does not clip updates, or a setting changes how clients train.
            AttackError: the attack is impossible with these users.
            FedbusError: the strategy or one of its settings is unknown.
        """
        config = started.config
        name = config.strategy if self.strategy is None else self.strategy
        kept = config.strategy_settings if name == config.strategy else {}
        strategy = create_strategy(name, {**kept, **self.settings})
        changes: dict[str, Any] = {"strategy": name, "strategy_settings": strategy.model_dump()}
        if self.clip_to_median is not None:
            if self.clip_to_median and not strategy.CLIPS:
                raise SettingsConflictError(
                    f"strategy {name} does not clip updates to their median norm", hint="leave out --clip-to-median"
                )
            changes["clip_to_median"] = self.clip_to_median or None
        attackers = started.attackers
        if self.attack is not None:
            attack = None if self.attack == "none" else self.attack
            _check_attacks(config.attack, attack)
            changes["attack"], attackers = attack, select_hostile(attack, users) if attack else ()
        changed = config.model_copy(update=changes)
        if changed.keeps_user_state != config.keeps_user_state:
            raise SettingsConflictError(
                f"clients train differently with {name} than with {config.strategy}: the recorded updates do not fit",
                hint="train again with the other strategy: fedbus fork",
            )
        check_settings(changed)
        return started.model_copy(update={"config": changed, "attackers": attackers})


def _check_attacks(*attacks: AttackSpec | None) -> None:
    for attack in attacks:
        if attack is not None and not attack.changes_updates:
            raise SettingsConflictError(
                f"{attack.kind} changes the data that clients train on, and recorded updates are already trained",
                hint="train again with the other attack: fedbus fork",
            )


class AggregatedRound:
    """A recorded round whose updates were aggregated again.

    Attributes:
        published: the event with the recorded model.
        model: the model according to the other rules.
        users: the users whose updates it is made from.
    """

    def __init__(self, published: ModelPublished, aggregation: _Aggregation, objects: Objects, before: Any) -> None:
        self.published = published
        self._aggregation, self._objects, self._before = aggregation, objects, before
        self.users = tuple(aggregation.state.accepted())
        self.model, self.server_state = self._made()

    @property
    def is_recorded(self) -> bool:
        """Whether the model has the same bits as the recorded one."""
        return hashlib.sha256(self.model.astype("<f4", copy=False).data).hexdigest() == self.published.model.sha256

    def without(self, user: str) -> Model:
        """Return the model that the round would have without the update of this user."""
        aggregation = self._aggregation
        pending = aggregation.state.counted[user]
        aggregation.leave_out(pending, self._update(pending))
        model, _ = self._made()
        aggregation.take_back(pending)
        return model

    def _made(self) -> tuple[Model, Any]:
        aggregation = self._aggregation
        updates = [(pending, self._update(pending)) for pending in aggregation.wanted()]
        for _, error in aggregation.add_all(updates):
            raise error
        base = aggregation.required_plan().base_model
        made = aggregation.made(find_object(self._objects, base), self._before)
        if made is None:
            return parameters_of(self._objects, base), self._before
        return made.model, None if made.server_state is None else made.server_state.tobytes()

    def _update(self, pending: PendingUpdate) -> bytes:
        return find_object(self._objects, pending.update.update)


def aggregate_again(
    events: Sequence[Stored], objects: Objects, changed: RunStarted, *, without: Collection[str] = ()
) -> Iterator[AggregatedRound]:
    """Yield each recorded round with a model, after its updates were aggregated with other settings.

    Use a round before the next one is requested, which frees its updates.

    Args:
        events: the events of one run, in stream order.
        objects: bytes by SHA-256, with all models and updates.
        changed: the start of the run with another aggregation, see ``OtherAggregation``.
        without: users whose updates are left out of all rounds.

    Raises:
        ObjectMissingError: a model or update is missing.
        FedbusError: the strategy cannot aggregate the updates of a round.
    """
    started = next((stored.event.data for stored in events if isinstance(stored.event.data, RunStarted)), None)
    if not isinstance(started, RunStarted):
        raise ObjectMissingError("the recording has no run.started event")
    is_same_strategy = changed.config.strategy == started.config.strategy
    router, rounds = RoundRouter(changed.config), dict[int, _Aggregation]()
    newest, state = started.base_model.sha256, None
    for stored in events:
        data = stored.event.data
        if isinstance(data, ModelPublished) and data.round in rounds:
            aggregation = rounds.pop(data.round)
            plan = aggregation.required_plan()
            if plan.base_model.sha256 != newest:
                # The operator chose another base model, which the server state does not fit.
                state = None
            elif data.round == 1 and is_same_strategy and plan.server_state is not None:
                state = find_object(objects, plan.server_state)
            aggregated = AggregatedRound(data, aggregation, objects, state)
            yield aggregated
            newest, state = data.model.sha256, aggregated.server_state
            aggregation.release()
        for number, event in router.deliveries(stored):
            if isinstance(event.event.data, ModelPublished):
                continue
            if isinstance(event.event.data, UpdateSubmitted) and event.event.data.user in without:
                continue
            if number not in rounds:
                rounds[number] = _Aggregation(changed, number)
            rounds[number].fold(event)


class _Aggregation(RoundAggregation):
    """The aggregation of a closed round, from which single updates can be left out for a while."""

    def leave_out(self, pending: PendingUpdate, data: bytes) -> None:
        """Leave out an update. A mean subtracts it, so the others need not be added again."""
        del self.state.counted[pending.update.user]
        if type(self._accumulator) is RunningMean and pending.sequence in self._added:
            parts = self._parts(pending, data, self._added.pop(pending.sequence))
            self._accumulator.remove(parts, pending.weight)
        self._forget_limit()

    def take_back(self, pending: PendingUpdate) -> None:
        """Let an update count again that was left out."""
        self.state.counted[pending.update.user] = pending
        self._forget_limit()

    def _forget_limit(self) -> None:
        """Compute the norm limit again when it is needed, because the median norm depends on all updates."""
        vars(self).pop("limit", None)
