"""Show what the models of a recorded run would have been with another aggregation, or without some users.

This needs no training: the recorded updates of each round are aggregated again, and the results are evaluated.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.runtime.run_control.bundled_objects import examples_and_model
from fedbus.agents.runtime.run_control.run_lookup import ModelUnknownError, listed
from fedbus.agents.tools.analysis.replay import HeldOut, find_object
from fedbus.agents.tools.analysis.replay.other_rules import OtherAggregation, aggregate_again
from fedbus.agents.tools.analysis.replay.outcome import parameters_of
from fedbus.agents.tools.analysis.replay_evaluation import opened_held_out
from fedbus.agents.tools.analysis.tables import ResultTable
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.recording.files import Recording
from fedbus.data.files import some_of

Progress = Callable[[int, int | None], object]
"""Takes the number of finished steps, and the number of all."""
RECORD_AGAIN = (
    "record the run again: fedbus record RUN -o FILE --include all, or fedbus simulate --record FILE --include all"
)


class UserUnknownError(FedbusError):
    """The recording has no update of this user."""

    code = "user_unknown"


class OtherRound(NamedTuple):
    """The recorded model of a round, and the model that another aggregation makes from the same updates.

    If the run estimates a quantity, the accuracies are R². ``updates`` counts the updates in the other model.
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
        ObjectMissingError: the recording has no updates, or its run has not started.
    """

    def __init__(self, recording: Recording) -> None:
        started = next(
            (stored.event.data for stored in recording.events if isinstance(stored.event.data, RunStarted)), None
        )
        if started is None:
            raise ObjectMissingError("the recording has no run.started event")
        if recording.include == "summary":
            raise ObjectMissingError("the recording has no updates", hint=RECORD_AGAIN)
        self.started = started
        self._events = recording.events
        self._dataset = RunDataset.model_validate_json(find_object(recording.objects, started.dataset))
        self._objects = {**recording.objects, **examples_and_model(started, recording.objects)}
        payloads = [stored.event.data for stored in recording.events]
        self._users = {data.user for data in payloads if isinstance(data, UpdateSubmitted)}
        self.rounds = tuple(data.round for data in payloads if isinstance(data, ModelPublished))

    def start_of(self, other: OtherAggregation) -> RunStarted:
        """Return the start of the run with another aggregation.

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
        changed, rows = self.start_of(other), []
        progress(0, len(self.rounds))
        with self._evaluation() as evaluate:
            for aggregated in aggregate_again(self._events, self._objects, changed, without=other.without):
                recorded = evaluate(parameters_of(self._objects, aggregated.published.model)).score
                score = recorded if aggregated.is_recorded else evaluate(aggregated.model).score
                rows.append(
                    OtherRound(
                        aggregated.published.round,
                        recorded.value,
                        score.value,
                        recorded.loss,
                        score.loss,
                        len(aggregated.users),
                    )
                )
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
            FedbusError: see ``by_round``.
        """
        changed = self.start_of(other)
        if number not in (None, *self.rounds) or not self.rounds:
            raise ModelUnknownError(
                f"the recording has no model of {'any round' if number is None else f'round {number}'}",
                hint=f"choose one of {listed(self.rounds).partition(', ')[2]}" if self.rounds else "",
            )
        chosen = self.rounds[-1] if number is None else number
        aggregations = aggregate_again(self._events, self._objects, changed, without=other.without)
        aggregated = next(aggregated for aggregated in aggregations if aggregated.published.round == chosen)
        rows = []
        progress(0, len(aggregated.users))
        with self._evaluation() as evaluate:
            whole = evaluate(aggregated.model).score
            for user in aggregated.users:
                score = evaluate(aggregated.without(user)).score
                changes = (whole.value - score.value, whole.loss - score.loss)
                rows.append(Influence(chosen, user, score.value, score.loss, *changes))
                progress(len(rows), len(aggregated.users))
        return sorted(rows, key=lambda row: (row.loss_change, row.user))

    @contextlib.contextmanager
    def _evaluation(self) -> Iterator[HeldOut]:
        try:
            with opened_held_out(self.started, self._objects) as evaluate:
                yield evaluate
        except ObjectMissingError as error:
            raise ObjectMissingError(
                "the recording has no held-out examples, or lacks files of the model", hint=RECORD_AGAIN
            ) from error

    def table(self, rows: Sequence[OtherRound] | Sequence[Influence], kind: type[tuple[Any, ...]]) -> ResultTable:
        """Return rows of the type ``kind`` as a table. Columns with R² are named after it."""
        key = metric_of(self.started.config.kind).key
        types = {"round": int, "updates": int, "user": str}
        names: tuple[str, ...] = kind._fields  # type: ignore[attr-defined]
        return ResultTable({name.replace("accuracy", key): types.get(name, float) for name in names}, rows)
