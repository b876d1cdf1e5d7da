"""Repeat a diagnosis, and report when its result changes."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence

from fedbus.agents.core.schemas.obstacles import Obstacle

CHECK_S = 1.0
"""Seconds between two diagnoses."""
COUNTDOWN_S = 20.0
"""Seconds between two reports of a labeller's delay, whose reason can contain a countdown."""
Report = Callable[[Sequence[Obstacle]], None]


async def report_changes(diagnose: Callable[[], Awaitable[list[Obstacle]]], report: Report) -> None:
    """Pass all present obstacles to ``report`` whenever one appears or disappears, until cancelled."""
    reported: list[Obstacle] = []
    reported_at = time.monotonic()
    while True:
        await asyncio.sleep(CHECK_S)
        obstacles = await diagnose()
        has_changed = _without_countdowns(obstacles) != _without_countdowns(reported)
        is_countdown_due = obstacles != reported and time.monotonic() - reported_at >= COUNTDOWN_S
        if has_changed or is_countdown_due:
            report(obstacles)
            reported = obstacles
            reported_at = time.monotonic()


def _without_countdowns(obstacles: Sequence[Obstacle]) -> list[str]:
    return [obstacle.problem if obstacle.kind == "labelling" else str(obstacle) for obstacle in obstacles]


class ObstacleLog:
    """Writes a line for each obstacle when it appears, also if it has been there before."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._present: Sequence[Obstacle] = ()

    def report(self, obstacles: Sequence[Obstacle]) -> None:
        """Take all present obstacles, and write the new ones."""
        for obstacle in obstacles:
            if obstacle not in self._present:
                self._write(str(obstacle))
        self._present = obstacles
