"""Decide which round of a run receives an event."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from functools import partial

from fedbus.agents.core.rounds.kinds import population_of
from fedbus.agents.core.rounds.submissions import sequence_in
from fedbus.agents.core.schemas.events import (
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.envelope import Stored


class RoundRouter:
    """Assigns the events of one run to its rounds.

    In a synchronous run, each round receives its own events. In an asynchronous run, an update belongs to the first
    round that closes with it, whatever round its task is from. ``RoundClosed.through`` is the last sequence a round
    includes, and later updates are delivered again to the next round. So the events alone decide, and every reader of
    the stream gets the same result.

    For example, round 1 decides to close through sequence 10, while another update arrives at sequence 11. That update
    first goes to round 1, which is still collecting, and is also kept in ``_undecided``. ``RoundClosed`` removes only
    the entries up to 10 from that list. So the opening of round 2 is followed by a second delivery of update 11.

    Pass every event of the run once to ``deliveries``, in stream order.
    """

    def __init__(self, config: RunConfig) -> None:
        self._is_asynchronous = config.asynchronous is not None
        self._interrupted_by = partial(population_of(config).interrupted_round, config)
        self._last = config.rounds
        self._bases: dict[int, str] = {}
        """SHA-256 of each planned round's base model."""
        self._open_tasks: set[tuple[int, str]] = set()
        """Round and user of the tasks without an update."""
        self._collecting: int | None = None
        """The round that receives updates now; None between the end of one round and the opening of the next."""
        self._final: int | None = None
        """The round after which no other one receives updates."""
        self._closed: list[tuple[int, int]] = []
        """For each closed round, the sequence of its last update and its number."""
        self._undecided: list[tuple[int, Stored]] = []
        """The updates and rejections that no closed round includes, each with the sequence to compare with ``through``.

        The rejection of a submitted update has the sequence of that update, so that both reach the same round."""
        self._waiting: tuple[Stored, ...] = ()
        """The events that were undecided when the newest round was planned."""
        self._refused: dict[int, int] = {}
        """For each update without an open task or with a wrong base model, the round that it names, by sequence."""

    def deliveries(self, stored: Stored) -> Iterator[tuple[int, Stored]]:
        """Yield the events to apply now, each with the number of its round: this one, and those that waited for it."""
        numbers = self.rounds_of(stored)
        for number in numbers:
            yield number, stored
        if isinstance(stored.event.data, RoundPlanned):
            for number in numbers:
                for event in self.waiting():
                    yield number, event

    def rounds_of(self, stored: Stored) -> tuple[int, ...]:
        """Record an event, and return the rounds that receive it. Empty if it belongs to none, or has to wait."""
        data = stored.event.data
        if not isinstance(data, RoundPayload) or data.round == 0:
            return ()
        if interrupted := self._interrupted_by(data):
            return interrupted, data.round
        if not self._is_asynchronous:
            return (data.round,)
        match data:
            case RoundPlanned():
                self._open(data)
            case TaskAssigned():
                self._open_tasks.add((data.round, data.user))
            case UpdateSubmitted():
                if (data.round, data.user) not in self._open_tasks or data.base_model != self._bases.get(data.round):
                    # The round that the update names rejects it, as in a synchronous run.
                    self._refused[stored.sequence] = data.round
                    return (data.round,)
                self._open_tasks.remove((data.round, data.user))
                return self._collect(stored.sequence, stored)
            case UpdateRejected():
                return self._fold_rejection(stored, data)
            case RoundClosed() | RoundFailed():
                self._end(data)
        return (data.round,)

    def waiting(self) -> tuple[Stored, ...]:
        """Return the events that the round planned last has to receive as soon as it is open."""
        return self._waiting

    def _open(self, data: RoundPlanned) -> None:
        """Let a newly planned round collect updates, beginning with those that no closed round includes."""
        if data.round not in self._bases:
            self._bases[data.round] = data.base_model.sha256
            self._collecting = data.round
            self._waiting = tuple(event for _, event in self._undecided)

    def _collect(self, position: int, stored: Stored) -> tuple[int, ...]:
        """Return the round that is collecting updates, if any. Keep the event, in case that round closes without it."""
        if self._final is not None:
            return (self._final,)
        self._undecided.append((position, stored))
        return () if self._collecting is None else (self._collecting,)

    def _fold_rejection(self, stored: Stored, data: UpdateRejected) -> tuple[int, ...]:
        """Return the round of the rejected update, or of a task that no client can do."""
        # ``attempt`` has the update's sequence, unless a gateway has rejected the upload before it reached the stream.
        if (sequence := sequence_in(data.attempt)) is None:
            if data.code == "refused":
                # This code abandons the task. After any other, a client may try again.
                self._open_tasks.discard((data.round, data.user))
            return self._collect(stored.sequence, stored)
        if sequence in self._refused:
            return (self._refused[sequence],)
        # The update belongs to the first round that has closed at or after its sequence.
        index = bisect_left(self._closed, (sequence, 0))
        if index == len(self._closed):
            return self._collect(sequence, stored)
        _, number = self._closed[index]
        return (number,)

    def _end(self, data: RoundClosed | RoundFailed) -> None:
        """Stop collecting for a round that has ended, and keep the events that came too late for it."""
        if data.round != self._collecting:
            return
        self._collecting = None
        if isinstance(data, RoundFailed) or data.round >= self._last:
            # No further round will be planned, so this one receives all later updates.
            self._final = data.round
            self._undecided = []
            return
        self._closed.append((data.through, data.round))
        self._undecided = [(position, event) for position, event in self._undecided if position > data.through]
