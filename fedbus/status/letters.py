"""Find the dead letters that hold up a run. Those of notifiers, and those that were made up for, do not."""

from __future__ import annotations

import math
import time

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import events_of, events_of_type, matches
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.runs.views.run import RunView
from fedbus.status import advice
from fedbus.status.needs import REPLACEABLE, awaited, needed

LETTERS_READ = 100
"""Number of the oldest open dead letters that are read, and of the newest. A flood must not slow the diagnosis."""
FRESH_S = 2.0
"""Seconds for which one reading serves all runs."""


class BlockingLetters:
    """The open dead letters, as far as runs wait because of them."""

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._letters: list[DeadLetter] = []
        self._read_at = -math.inf

    async def obstacles(self, view: RunView) -> list[Obstacle]:
        """Return the newest letter of each role that still matters to the run."""
        if time.monotonic() - self._read_at >= FRESH_S:
            self._letters, _ = await self._bus.list_dead_letters(LETTERS_READ, LETTERS_READ)
            self._read_at = time.monotonic()
        of_run = [letter for letter in self._letters if matches(events_of(view.run), letter.subject)]
        if not of_run:
            return []
        expected = {role: result.TYPE for role, result in REPLACEABLE.items() if role in needed(view)}
        if not view.rounds:
            expected["operator"] = RoundStarted.TYPE
        found = [await self._newest_of(role, event_type, view, of_run) for role, event_type in expected.items()]
        return [obstacle for obstacle in found if obstacle]

    async def _newest_of(self, role: str, event_type: str, view: RunView, letters: list[DeadLetter]) -> Obstacle | None:
        results = events_of_type(event_type, view.run)
        newest_result = await self._bus.newest(results)
        for letter in reversed(letters):
            has_worked_since = newest_result is not None and newest_result.time > letter.time
            if letter.consumer == role and letter.retry_at is None and not has_worked_since:
                return advice.given_up(letter)
            is_refused = not letter.consumer and matches(results, letter.subject)
            # An event about a round that does not exist is never corrected, and must not mark the run for good.
            still_matters = role in awaited(view) or not has_worked_since
            if is_refused and still_matters and await self._bus.find(letter.subject) is None:
                return advice.refused_event(letter, event_type, role)
        return None
