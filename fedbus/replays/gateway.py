"""Replay the gateway, which decides on single updates: whether each is valid, and whether it came in time."""

from __future__ import annotations

import math

from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.upload_rules import submission
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.submissions import is_attempt_of_stream
from fedbus.agents.core.rounds.update_checks import Expected, UpdateRefusedError, check_state
from fedbus.agents.core.schemas.events import RunStarted, TaskAssigned, UpdateRejected, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.envelope import Stored
from fedbus.replays.outcome import EventOrReason, Replay
from fedbus.replays.recorded import Objects

_LATE_CODES = ("stale", "duplicate")
"""Codes of rejections that follow from the events alone."""
NORM_TOLERANCE = 1e-12
"""Maximum relative difference of an update's L2 norm, because its last digits depend on the CPU."""


class GatewayReplay:
    """Repeats the gateway's decisions on updates with the recorded events and objects.

    Accepted updates are validated again. Updates that the gateway rejected are not stored. So a rejection can be
    checked only if its reason is that the update came too late or twice.

    Args:
        has_updates: whether the recording includes the bytes of updates. A summary does not.
    """

    def __init__(self, dataset: RunDataset, objects: Objects, *, has_updates: bool = True) -> None:
        self._dataset = dataset
        self._has_updates = has_updates
        self._objects = objects
        self._runs = Runs()
        """The gateway's own table of runs and tasks, which gets each event after its check."""
        self._is_simulated = False
        """Simulated updates lack seals."""
        self._has_predictions = True
        """Whether updates must report predictions. A simulation can skip them."""
        self._tasks: dict[TaskKey, tuple[TaskAssigned, Expected | None]] = {}
        """Each task by run, round and user, with the facts against which the gateway checks its update."""

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Apply the next event. If it is a decision on an update, repeat that, and add differences to ``outcome``.

        For an accepted update, return the replayed event, or a text with the reason to refuse it. Return any other
        event unchanged.
        """
        data = stored.event.data
        decided: EventOrReason = data
        match data:
            case RunStarted():
                self._is_simulated = data.simulated is not None
                self._has_predictions = data.simulated is None or data.simulated.has_predictions
            case UpdateSubmitted():
                decided = self._decision(data, outcome)
                outcome.expect(stored, "gateway", f"the update of {data.user} in round {data.round}", decided)
            # A rejection's ``attempt`` names either an upload that the gateway refused, or an update in the event
            # stream that the aggregator refused later. AggregatorReplay checks the second kind.
            case UpdateRejected() if not is_attempt_of_stream(data.attempt) and data.code in _LATE_CODES:
                outcome.checked["gateway"] += 1
                is_late = self._runs.why_over((data.run, data.round, data.user), stored.sequence) is not None
                what = f"the rejection of an update of {data.user} in round {data.round}"
                outcome.compare(stored.sequence, "gateway", what, data.code, data.code if is_late else "accepted")
        self._runs.fold(stored, self._dataset)
        if isinstance(data, TaskAssigned):
            # Remember now what the gateway expects of the update. The update may come much later in the recording.
            self._tasks.setdefault((data.run, data.round, data.user), (data, self._runs.expected(data)))
        return decided

    def _decision(self, data: UpdateSubmitted, outcome: Replay) -> UpdateSubmitted | str:
        """Validate an update again. Return the event that the gateway would publish, or why it would refuse."""
        task, expected = self._tasks.get((data.run, data.round, data.user), (None, None))
        if task is None or expected is None:
            return "unknown_task: the task was not assigned before this update"
        update = self._objects.get(data.update.sha256)
        # An update may be missing only in a summary, or in an old round whose objects the run has deleted.
        if update is None and self._has_updates and data.round >= outcome.first_round:
            return "digest: the recording has no such object"
        rules = protection_of(expected.config)
        # Only a recording with all objects has the user states.
        state = None if data.state is None else self._objects.get(data.state.sha256)
        try:
            if state is not None:
                check_state(state, expected)
            rules.check_metrics(data.metrics, expected, has_predictions=self._has_predictions)
            if not self._is_simulated:
                rules.check_seals(data.seals)
            # The digest of the update was checked when the recording was read.
            replayed_norm = rules.check_values(update, data.update.size, expected)
            norm = _norm_to_expect(replayed_norm, recorded=rules.public(data.norm))
        except UpdateRefusedError as error:
            return f"{error.code}: {error.message}"
        return submission(
            task,
            expected,
            data.update,
            data.metrics,
            client=data.client,
            engine=data.engine,
            norm=norm,
            state=data.state,
            seals=data.seals,
        )


def _norm_to_expect(replayed: float | None, recorded: float | None) -> float | None:
    """Return the norm to put into the replayed event, which is then compared exactly with the recorded event.

    That is the recorded norm, unless both norms are known and differ by more than rounding.
    """
    is_same = recorded is None or replayed is None or math.isclose(replayed, recorded, rel_tol=NORM_TOLERANCE)
    return recorded if is_same else replayed
