"""Replay the dispatcher, which starts and plans rounds, assigns their tasks, and ends the run.

In each round, the order is: the request (``RoundStarted``), ``round.planned``, and a task for each user.
"""

from __future__ import annotations

from pydantic import ValidationError

from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.schemas.events import (
    DISPATCHER,
    ImagesLabelled,
    OpenRunsCheckpoint,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    TaskDropped,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.replays import earlier_rules
from fedbus.replays.dry_run import DryRun
from fedbus.replays.outcome import EventOrReason, Replay
from fedbus.replays.recorded import Objects
from fedbus.replays.recorded_store import RecordedStore


class DispatcherReplay:
    """Repeats the dispatcher's decisions with the recorded events.

    Attributes:
        state: the dispatcher's state of the run.
    """

    def __init__(self, started: RunStarted, objects: Objects) -> None:
        self.state = RunState(started)
        self._objects = objects
        self._driver = DryRun(RecordedStore(objects))
        self._tasks: dict[tuple[int, str], TaskAssigned] = {}
        """The tasks that the dispatcher would have assigned so far, by round and user."""

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Apply the next event to ``state``. If the dispatcher published it, first repeat and compare its decision."""
        data = stored.event.data
        expected: EventOrReason = data
        if isinstance(data, RoundFailed) and data.code == "went_back":
            # The dispatcher ends a round with this code if the operator has requested the next one from an earlier
            # model, or ``without`` some contributions. Check only that such a request exists, because this round's
            # model can arrive while the dispatcher decides.
            following = self.state.rounds.get(data.round + 1)
            request = following.started if following else None
            if not (request and (request.base_model or request.without)):
                expected = "it failed with went_back, but nobody has asked for an earlier model"
            outcome.expect(stored, "dispatcher", f"the failure of round {data.round}", expected)
        elif self._is_own(data) and not _is_foreign_command(stored):
            expected = self._task(data) if isinstance(data, TaskAssigned) else self._expected(stored, outcome)
            outcome.expect(stored, "dispatcher", f"the event {data.TYPE}", expected)
        elif isinstance(data, RunFinished) and data.final_model is not None:
            # An operator has cancelled the run. Its final model must be the one from which a next round would start.
            expected = data.model_copy(update={"final_model": self.state.newest_model(data.rounds + 1)})
        # The dispatcher may publish further events before it reads the end of the run. The end is therefore not applied
        # to the state, which would then explain none of them.
        if not isinstance(data, RunFinished):
            self.state.fold(stored)
        if isinstance(data, RoundPlanned):
            self._assign()
        elif isinstance(data, ImagesLabelled) and self._tasks:
            # The round has begun during the labelling. It can fail before this user's task is published.
            self._assign()
        elif isinstance(data, UpdateSubmitted) and self.state.further_users.of_round(data.round):
            # If a website's visitor sends several updates in a round, the dispatcher adds a task (a further place) for
            # each extra one. Compute it now, because the round can end before that task is published.
            self._assign()
        return expected

    def _is_own(self, data: Payload) -> bool:
        """Return whether the dispatcher's rules have to explain an event. Other roles publish some types, too."""
        match data:
            case RunFinished(status="failed", final_model=None):
                # Deciding sets ``state.problem`` if the run's settings are invalid. Other causes, such as a failure of
                # the labeller or damage to the store, do not show in the events.
                self._decide()
                return bool(self.state.problem)
            case RunFinished():
                # An operator can cancel a run at any time.
                return data.status != "cancelled"
            case RoundStarted():
                # An operator can start a round with special settings. The dispatcher starts rounds without settings.
                # With a rule for early stopping, the dispatcher requests rounds later, so even a plain request may be
                # an operator's. ``round.planned`` is still checked.
                is_plain = data.round > 1 and data == RoundStarted(run=data.run, round=data.round)
                config = self.state.started.config
                return is_plain and not (config.has_stop_rule or config.rounds_on_request)
            case RoundFailed():
                # The dispatcher fails only rounds that it cannot plan. Later failures are the aggregator's.
                return data.round not in self.state.rounds or self.state.rounds[data.round].planned is None
            case _:
                # A checkpoint lists all open runs, so it does not follow from the events of this one.
                return DISPATCHER in data.PUBLISHERS and not isinstance(data, OpenRunsCheckpoint)

    def _decide(self) -> list[Payload]:
        """Return the events of the dispatcher's next action."""
        self._driver.events = []
        # All objects are in memory, so the coroutine never suspends and needs no event loop.
        without_waiting(self._driver.dispatch(self.state))
        return self._driver.events

    def _assign(self) -> None:
        """Keep the tasks that the dispatcher would assign now, to compare later events with them."""
        self._tasks |= {(task.round, task.user): task for task in self._decide() if isinstance(task, TaskAssigned)}

    def _task(self, data: TaskAssigned) -> TaskAssigned | None:
        """Return the task that the dispatcher would assign to this user in this round, if any."""
        if (data.round, data.user) not in self._tasks:
            self._assign()
        return self._tasks.get((data.round, data.user))

    def _expected(self, stored: Stored, outcome: Replay) -> Payload | None:
        """Return the dispatcher's next event, with the recorded values of what the events do not determine."""
        data = stored.event.data
        if isinstance(data, TaskDropped):
            # Labels that have arrived since the decision may have put other actions before this one.
            return data if data in self.state.tasks_to_drop(data.round) else None
        expected = next(iter(self._decide()), None)
        if isinstance(expected, RoundPlanned) and isinstance(data, RoundFailed):
            # Planning failed because of an object in the store. The events do not show that.
            return RoundFailed(run=expected.run, round=expected.round, reason=data.reason)
        if isinstance(expected, RoundFailed) and isinstance(data, RoundFailed):
            return _with_recorded_advice(expected, data)
        if isinstance(expected, RoundPlanned) and isinstance(data, RoundPlanned):
            self._check_spec(data, stored.sequence, outcome)
            expected = earlier_rules.without_later_bound(expected, data)
            # The deadline depends on the dispatcher's clock.
            return expected.model_copy(update={"spec": data.spec, "deadline": data.deadline})
        if isinstance(expected, RunFinished) and isinstance(data, RunFinished) and expected.has_learned_nothing:
            expected = _with_recorded_advice(expected, data)
        if isinstance(data, RunFinished):
            return earlier_rules.end_despite_absent_sites(self.state, data) or expected
        return expected

    def _check_spec(self, planned: RoundPlanned, sequence: int, outcome: Replay) -> None:
        """Compare the settings of a round's tasks, if the recording has the object that ``round.planned`` names."""
        body = self._objects.get(planned.spec.sha256)
        # The dry run has kept the settings of the round that it has just planned.
        expected = self._driver.spec
        if body is None or expected is None:
            return
        try:
            spec: TaskSpec | None = TaskSpec.model_validate_json(body)
        except ValidationError:
            spec = None
        if spec is not None:
            expected = earlier_rules.with_recorded_optimizer(expected, spec)
        outcome.compare(sequence, "dispatcher", f"the spec of round {planned.round}", spec, expected)


def _with_recorded_advice[Failure: (RoundFailed, RunFinished)](expected: Failure, recorded: Failure) -> Failure:
    """Take the recorded reason if it has the same cause."""
    has_same_cause = earlier_rules.without_advice(expected) == earlier_rules.without_advice(recorded)
    return expected.model_copy(update={"reason": recorded.reason}) if has_same_cause else expected


def _is_foreign_command(stored: Stored) -> bool:
    """Return whether another program has requested a round or ended the run. No rule of fedbus explains when."""
    return isinstance(stored.event.data, RoundStarted | RunFinished) and stored.event.is_foreign
