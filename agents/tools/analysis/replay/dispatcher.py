"""Replay the dispatcher: round plans, task assignments, the start of further rounds, and the end of the run."""

from __future__ import annotations

from pydantic import ValidationError

from fedbus.agents.core.rounds.plan import (
    AssignTasks,
    Intent,
    PlanRound,
    PublishEvent,
    ReadDataset,
    RunState,
    task_spec,
)
from fedbus.agents.core.schemas.events import (
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
)
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.tools.analysis.replay.outcome import Objects, Replay, find_object
from fedbus.bus.schemas.envelope import Stored


class DispatcherReplay:
    """Repeats the dispatcher's decisions with the recorded events."""

    def __init__(self, started: RunStarted, objects: Objects) -> None:
        self._started = started
        self._objects = objects
        self._state = RunState(started)
        self._tasks: dict[tuple[int, str], TaskAssigned] = {}

    def check(self, stored: Stored, outcome: Replay) -> None:
        """If the dispatcher published this event, repeat its decision from the earlier events."""
        data = stored.event.data
        expected: object = None
        match data:
            case RoundPlanned():
                intent = self._decide()
                expected = self._planned(intent, data, stored, outcome) if isinstance(intent, PlanRound) else intent
            case TaskAssigned():
                expected = self._task(data)
            # An operator can cancel a run at any time. Only the other ends follow from the events.
            case RunFinished() if data.status != "cancelled":
                expected = self._published()
            # An operator can start a round with special settings. The dispatcher starts rounds without settings.
            case RoundStarted() if data.round > 1 and data == RoundStarted(run=data.run, round=data.round):
                expected = self._published()
            case RoundFailed() if not self._is_planned(data.round):
                expected = self._published()
                if isinstance(expected, PlanRound):
                    # Planning failed because of an object in the store. The events do not show that.
                    expected = expected.failed("").model_copy(update={"reason": data.reason})
            case _:
                self._state.fold(stored)
                return
        outcome.checked["dispatcher"] += 1
        outcome.compare(stored.sequence, "dispatcher", f"the event {data.TYPE}", data, expected)
        self._state.fold(stored)

    def _decide(self) -> Intent | None:
        intent = self._state.decide()
        if isinstance(intent, ReadDataset):
            self._state.open(find_object(self._objects, intent.dataset))
            intent = self._state.decide()
        return intent

    def _published(self) -> object:
        """Return the event that the dispatcher publishes next. If its next step is not an event, return the step."""
        intent = self._decide()
        return intent.data if isinstance(intent, PublishEvent) else intent

    def _task(self, data: TaskAssigned) -> TaskAssigned | None:
        if (data.round, data.user) not in self._tasks and isinstance(intent := self._decide(), AssignTasks):
            self._tasks.update({(task.round, task.user): task for task in intent.tasks})
        return self._tasks.get((data.round, data.user))

    def _is_planned(self, number: int) -> bool:
        round_facts = self._state.rounds.get(number)
        return round_facts is not None and round_facts.planned is not None

    def _planned(self, plan: PlanRound, recorded: RoundPlanned, stored: Stored, outcome: Replay) -> RoundPlanned:
        """Return the expected round.planned event, and compare the round's training settings.

        The event refers to an object with these settings, its ``spec``.

        The deadline is taken from the recorded event, because it depends on the dispatcher's clock.
        """
        if (body := self._objects.get(recorded.spec.sha256)) is not None:
            try:
                spec: TaskSpec | None = TaskSpec.model_validate_json(body)
            except ValidationError:
                spec = None
            expected = task_spec(self._started, plan)
            if spec is not None:
                # Do not compare the optimizer. Older dispatchers built its graph from artifacts, which a recording may
                # lack.
                expected = expected.model_copy(update={"optimizer": spec.optimizer})
            outcome.compare(stored.sequence, "dispatcher", f"the spec of round {recorded.round}", spec, expected)
        expected_plan = plan.planned(recorded.spec, stored.time).model_copy(update={"deadline": recorded.deadline})
        # Older dispatchers set no bound on the values in an update.
        bound = None if recorded.largest_value is None else expected_plan.largest_value
        return expected_plan.model_copy(update={"largest_value": bound})
