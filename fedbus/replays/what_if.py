"""Show what the models of a recorded run would have been with another aggregation, or without some users.

This needs no training: the recorded updates of each round are aggregated again, and the results are evaluated.

A round's updates were trained from the model of the round before, so they fit only that model. Each round therefore
starts from its recorded base model again. Only the strategy's server state, such as momentum, continues from round to
round.

The aggregator's own classes do the work, so unchanged settings give the recorded models.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.attacks.hostile_users import select_hostile
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.server_update import AggregatedModel
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.runtime.retention import first_kept_round
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.data.wording import some_of
from fedbus.replays.bundled_objects import examples_and_model
from fedbus.replays.evaluations import HeldOut
from fedbus.replays.recorded import Objects, find_model, find_object, recorded_start
from fedbus.replays.scoring import opened_held_out
from fedbus.result_tables.typed import ResultTable
from fedbus.runs.models import ModelUnknownError, listed

Progress = Callable[[int, int | None], object]
"""Takes the number of finished steps, and the number of all."""
RECORD_AGAIN_HINT = (
    "record the run again: fedbus record RUN -o FILE --include all, or fedbus simulate --record FILE --include all"
)


class UserUnknownError(FedbusError):
    """The recording has no update of this user, so there is none to leave out. The message names users who have one."""

    code = "user_unknown"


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
        """Return the ``run.started`` event that the recorded run would have had with this aggregation.

        Args:
            started: the recorded start.
            users: the names of all users, in the order of the dataset.

        Raises:
            SettingsConflictError: the strategy does not clip updates, or a setting changes how clients train.
            AttackError: the attack is impossible with these users.
            NoSingleUpdatesError, ProtectionConflictError: the run is protected, and its sums do not suffice.
            FedbusError: the strategy or one of its settings is unknown.
        """
        config = started.config
        # A solver's updates are derivatives at the recorded models, and hold for no other model.
        if config.learning.converges:
            raise SettingsConflictError(
                "the sums of a fit answer only the recorded models, so they cannot show another run",
                hint="start or simulate that run; it takes only a few rounds",
            )
        # A protected run masks its updates, so only their sum is known.
        features = {"leaving out users": self.without, "other clipping": self.clip_to_median, "an attack": self.attack}
        for feature, value in features.items():
            if value:
                protection_of(config).require_single_updates(feature)
        name = config.strategy if self.strategy is None else self.strategy
        if config.model_copy(update={"strategy": name}).learning != config.learning:
            raise SettingsConflictError(
                f"clients send other updates with {name} than with {config.strategy}: the recorded ones do not fit",
                hint="start or simulate a run with the other strategy",
            )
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
            changes["attack"] = attack
            attackers = select_hostile(attack, users) if attack else ()
        changed = config.model_copy(update=changes)
        # A strategy with a state for each user, such as SCAFFOLD, also changes the clients' steps.
        if changed.keeps_user_state != config.keeps_user_state:
            raise SettingsConflictError(
                f"clients train differently with {name} than with {config.strategy}: the recorded updates do not fit",
                hint="train again with the other strategy: fedbus fork",
            )
        check_settings(changed)
        return started.model_copy(update={"config": changed, "attackers": attackers})


def _check_attacks(*attacks: AttackSpec | None) -> None:
    """Refuse attacks that poison the training data. Only forged updates can be added or undone without training."""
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
        model: the model that the changed aggregation gives.
        users: the users whose updates it is made from.
        updates: their number, without those that are too large after a simulated attack.
        server_state: what the strategy keeps for the next round. The argument ``before`` is the previous round's state.
    """

    def __init__(self, published: ModelPublished, aggregation: RoundAggregation, objects: Objects, before: Any) -> None:
        self.published = published
        self._aggregation = aggregation
        self._objects = objects
        self._before = before
        self.users = tuple(aggregation.state.accepted())
        self.model, self.server_state, outliers = self._aggregate()
        self.updates = len(self.users) - outliers

    @property
    def is_recorded(self) -> bool:
        """Whether the model has the same bits as the recorded one."""
        return hashlib.sha256(self.model).hexdigest() == self.published.model.sha256

    def without(self, user: str) -> bytes:
        """Return the model that the round would have without the update of this user."""
        pending = self._aggregation.state.counted[user]
        # The update is taken out of the sum only within this block.
        with self._aggregation.without(pending, self._update_bytes(pending)):
            model, _, _ = self._aggregate()
            return model

    def _aggregate(self) -> tuple[bytes, Any, int]:
        """Add the updates that the sum still lacks. Return the model, the server state and the number of outliers."""
        aggregation = self._aggregation
        updates = [(pending, self._update_bytes(pending)) for pending in aggregation.wanted()]
        for error in aggregation.sum.add_all(updates).values():
            raise error
        base = aggregation.require_planned().base_model
        sums = [find_object(self._objects, ref) for ref in aggregation.sum.helper_sums or ()]
        earlier = [find_object(self._objects, ref) for ref in aggregation.earlier_objects]
        made = aggregation.made(find_object(self._objects, base), self._before, sums=sums, earlier=earlier)
        if made is None:
            # All updates have the weight 0, so nothing changes.
            return find_model(self._objects, base), self._before, 0
        state = None if made.server_state is None else bytes(made.server_state)
        return bytes(made.model), state, len(made.outliers) if isinstance(made, AggregatedModel) else 0

    def _update_bytes(self, pending: PendingUpdate) -> bytes:
        submitted = pending.update
        return find_object(self._objects, submitted.update)


def aggregate_again(
    events: Sequence[Stored], objects: Objects, changed: RunStarted, *, without: Collection[str] = ()
) -> Iterator[AggregatedRound]:
    """Yield each recorded round with a model, after its updates were aggregated with other settings.

    Finish using a round before advancing the iterator, because advancing frees that round's updates.

    Args:
        events: the events of one run, in stream order.
        objects: bytes by SHA-256, with all models and updates.
        changed: the start of the run with another aggregation, see ``OtherAggregation``.
        without: users whose updates are left out of all rounds.

    Raises:
        ObjectMissingError: a model or update is missing.
        FedbusError: the strategy cannot aggregate the updates of a round.
    """
    started = recorded_start(events)
    is_same_strategy = changed.config.strategy == started.config.strategy
    run = RunAggregation(changed)
    # A run without a last round deletes the updates of its old rounds.
    first = first_kept_round(started, events)
    previous_model = ""
    """The digest of the previous round's recorded model. It is empty until a round has been recomputed."""
    state = None
    other_sums: dict[Ref | None, bytes] = {}
    """With class sums, the server state is their running total. This maps each recorded one to the recomputed one."""
    for stored in events:
        data = stored.event.data
        # Until its recorded model appears, a round only collects events, at the end of this loop's body. It then knows
        # which updates count, and is recomputed. It gets the previous round's ``state``, except in three cases.
        if isinstance(data, ModelPublished) and data.round in run.rounds and data.round >= first:
            aggregation = run.rounds[data.round]
            run.drop(data.round)
            planned = aggregation.require_planned()
            if started.config.learning.accumulates and planned.server_state is not None:
                # The operator can go back to any earlier model, so follow the state that ``round.planned`` names.
                state = other_sums.get(planned.server_state) or find_object(objects, planned.server_state)
            elif not previous_model and is_same_strategy and planned.server_state is not None:
                # The first recomputed round takes over the recorded state, which only the same strategy can use.
                state = find_object(objects, planned.server_state)
            elif planned.base_model.sha256 != previous_model:
                # The operator chose another base model, which the server state does not fit.
                state = None
            aggregated = AggregatedRound(data, aggregation, objects, state)
            yield aggregated
            previous_model = data.model.sha256
            state = aggregated.server_state
            if started.config.learning.accumulates:
                other_sums[data.server_state] = aggregated.server_state
            aggregation.release()
        # Pass the event on to the rounds that it concerns, unless it is an update to leave out.
        for aggregation, event in run.deliveries(stored):
            if senders(started, event.event.data).isdisjoint(without):
                aggregation.fold(event)


def senders(started: RunStarted, data: Payload) -> set[str]:
    """Return the names by which ``without`` can select an update. Other events have none.

    Visitors of a website take turns as the same user, so in such a run the client's name selects an update too.
    """
    if not isinstance(data, UpdateSubmitted):
        return set()
    return {data.user, started.config.population.sender_of(data.user, data.client)}


class OtherRound(NamedTuple):
    """The recorded model of a round, and the model that another aggregation makes from the same updates.

    For a regression, the accuracies are R². ``updates`` counts the updates in the other model.
    """

    round: int
    recorded_accuracy: float
    accuracy: float
    recorded_loss: float
    loss: float
    updates: int


class Influence(NamedTuple):
    """How one user's update changes the model of its round.

    ``accuracy`` and ``loss`` are those of the model without the update. The changes are the differences that the update
    makes: it improves the model if ``accuracy_change`` is positive, or ``loss_change`` negative.
    """

    round: int
    user: str
    accuracy: float
    loss: float
    accuracy_change: float
    loss_change: float


class WhatIf:
    """A recording whose updates can be aggregated again.

    Raises:
        ObjectMissingError: the recording has no updates or held-out examples, or its run has not started.
        DataAtSitesError: sites keep the held-out examples, so no other model can be evaluated.
    """

    def __init__(self, recording: RecordingContent) -> None:
        started = recorded_start(recording.events)
        self._dataset = RunDataset.model_validate_json(find_object(recording.objects, started.dataset))
        if not contents_of(started).evaluations:
            raise ObjectMissingError(
                "the run has no test examples that could measure other models", hint="start a run with --held-out"
            )
        # This raises DataAtSitesError unless the server has the examples.
        on_server(self._dataset.held_out)
        if recording.include == "summary":
            raise ObjectMissingError("the recording has no updates", hint=RECORD_AGAIN_HINT)
        self.started = started
        self._events = recording.events
        # A recording can omit the examples and model files that are bundled with fedbus.
        self._objects = {**recording.objects, **examples_and_model(started, recording.objects)}
        self.first_round = first = first_kept_round(started, recording.events)
        payloads = [stored.event.data for stored in recording.events if getattr(stored.event.data, "round", 0) >= first]
        self._users = {name for data in payloads for name in senders(started, data)}
        self.rounds = tuple(data.round for data in payloads if isinstance(data, ModelPublished))

    def start_of(self, other: OtherAggregation) -> RunStarted:
        """Return the ``run.started`` event that the run would have had with another aggregation.

        Raises:
            UserUnknownError: the recording has no update of a user to leave out.
            FedbusError: see ``OtherAggregation.start_of``.
        """
        if unknown := sorted(set(other.without) - self._users):
            raise UserUnknownError(
                f"the recording has no update of {unknown[0]}", hint=f"it has those of {some_of(sorted(self._users))}"
            )
        return other.start_of(self.started, [user.user for user in self._dataset.users])

    def by_round(self, other: OtherAggregation, progress: Progress = lambda done, total: None) -> list[OtherRound]:
        """Return for each round the scores of the recorded model, and of the model with another aggregation.

        Raises:
            FedbusError: see ``start_of``; or the recording has no held-out examples, or the strategy fails.
        """
        changed = self.start_of(other)
        rows = []
        progress(0, len(self.rounds))
        with self._evaluation() as evaluate:
            for aggregated in aggregate_again(self._events, self._objects, changed, without=other.without):
                recorded = evaluate(find_model(self._objects, aggregated.published.model)).score
                score = recorded if aggregated.is_recorded else evaluate(aggregated.model).score
                old, old_loss = recorded.value_and_loss
                new, loss = score.value_and_loss
                rows.append(OtherRound(aggregated.published.round, old, new, old_loss, loss, aggregated.updates))
                progress(len(rows), len(self.rounds))
        return rows

    def by_user(
        self, number: int | None, other: OtherAggregation, progress: Progress = lambda done, total: None
    ) -> list[Influence]:
        """Return the influence of each user on the model of a round. The most helpful update comes first.

        Args:
            number: the round. Default: the last one with a model.

        Raises:
            ModelUnknownError: the recording has no model of this round.
            NoSingleUpdatesError: the run is protected.
            FedbusError: see ``by_round``.
        """
        protection_of(self.started.config).require_single_updates("the influence of a user")
        changed = self.start_of(other)
        if number not in (None, *self.rounds) or not self.rounds:
            wanted = "any round" if number is None else f"round {number}"
            # ``listed`` returns the models with commas, the base model first. Cut that off, because it has no updates.
            hint = f"choose one of {listed(self.rounds).partition(', ')[2]}" if self.rounds else ""
            raise ModelUnknownError(f"the recording has no model of {wanted}", hint=hint)
        chosen = self.rounds[-1] if number is None else number
        aggregations = aggregate_again(self._events, self._objects, changed, without=other.without)
        aggregated = next(aggregated for aggregated in aggregations if aggregated.published.round == chosen)
        rows = []
        progress(0, len(aggregated.users))
        with self._evaluation() as evaluate:
            whole, whole_loss = evaluate(aggregated.model).score.value_and_loss
            for user in aggregated.users:
                value, loss = evaluate(aggregated.without(user)).score.value_and_loss
                rows.append(Influence(chosen, user, value, loss, whole - value, whole_loss - loss))
                progress(len(rows), len(aggregated.users))
        return sorted(rows, key=lambda row: (row.loss_change, row.user))

    @contextlib.contextmanager
    def _evaluation(self) -> Iterator[HeldOut]:
        """Yield a function that scores a model on the run's held-out examples."""
        try:
            with opened_held_out(self.started, self._objects, self._events) as evaluate:
                yield evaluate
        except ObjectMissingError as error:
            raise ObjectMissingError(
                "the recording has no test examples, or lacks files of the model", hint=RECORD_AGAIN_HINT
            ) from error

    def table(self, rows: Sequence[OtherRound] | Sequence[Influence], kind: type[tuple[Any, ...]]) -> ResultTable:
        """Return rows of the type ``kind`` as a table. For a regression, "r2" replaces "accuracy" in the headings."""
        key = metric_of(self.started.config.kind).key
        types = {"round": int, "updates": int, "user": str}
        names: tuple[str, ...] = kind._fields  # type: ignore[attr-defined]
        return ResultTable({name.replace("accuracy", key): types.get(name, float) for name in names}, rows)
