"""Follow the state that each user's next task begins with.

Any client may get a user's next task, so the state is uploaded with the update, and the dispatcher puts its reference
into that task.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from fedbus.agents.core.rounds.submissions import sequence_in
from fedbus.agents.core.schemas.events import RoundClosed, RoundPlanned, UpdateRejected, UpdateSubmitted
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref


@dataclass
class UserStates:
    """The newest state of each user whose update counted in its round.

    States change only when a round closes. So a dispatcher that restarts while it assigns a round's tasks assigns the
    same states again.

    Attributes:
        are_controls: whether the states are control variates (SCAFFOLD). The server's control variate is the mean of
            theirs. A round that does not start from the newest model resets all of them.
    """

    are_controls: bool = False
    _first: Mapping[str, Ref] = field(default_factory=dict)
    """In a fork, the states that its users had in the original run."""
    _states: dict[str, Ref] = field(default_factory=dict)
    _submitted: dict[int, tuple[int, str, Ref]] = field(default_factory=dict)
    """States of rounds that are not closed: round, user and state by the update's stream sequence."""
    _closed: int = 0
    """The last closed round."""
    _were_reset: bool = False
    """Whether a round has reset the control variates. ``begin`` can be called later, and must not bring them back."""

    def begin(self, states: Mapping[str, Ref]) -> None:
        """Set the states that users have until an update of theirs counts."""
        self._first = {} if self._were_reset else states

    def fold(self, stored: Stored) -> None:
        """Apply one event of the run. Applying it twice changes nothing."""
        data = stored.event.data
        match data:
            # A round without a server state resets the server's control variate, so those of the users go as well.
            case RoundPlanned() if self.are_controls and data.server_state is None and data.round > self._closed:
                self._first = {}
                self._states = {}
                self._were_reset = True
            case UpdateSubmitted() if data.state is not None and data.round > self._closed:
                self._submitted[stored.sequence] = data.round, data.user, data.state
            case UpdateRejected() if (sequence := sequence_in(data.attempt)) is not None:
                self._submitted.pop(sequence, None)
            case RoundClosed() if data.round > self._closed:
                self._closed = data.round
                for outlier in data.outliers:
                    self._submitted.pop(outlier, None)
                for sequence, (number, user, state) in self._submitted.items():
                    if sequence <= data.through and number == data.round:
                        self._states[user] = state
                self._submitted = {}

    def of(self, user: str) -> Ref | None:
        """Return the state that the user's next task begins with, or None before the first one."""
        return self._states.get(user) or self._first.get(user)

    def all(self) -> Collection[Ref]:
        """Return the states of all users."""
        return {**self._first, **self._states}.values()
