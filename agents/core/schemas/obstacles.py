"""What keeps a run from going on, as the dashboard, commands and programs get it from the diagnosis."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from fedbus.bus.schemas.values import Frozen

ObstacleKind = Literal["broker", "storage", "agent", "event", "labelling", "client", "helper", "site", "start"]
FAULTS: tuple[ObstacleKind, ...] = ("broker", "storage", "agent", "event", "labelling")
"""The kinds in which something is broken. In the others, the run waits for a participant."""


class Obstacle(Frozen):
    """One reason why a run cannot go on or cannot end. ``str`` gives the line that ``fedbus watch`` prints."""

    kind: ObstacleKind = Field(description="the broken part, or the awaited participant")
    who: str = Field(default="", description="the agent's role, or the name of the helper")
    problem: str = Field(description="the problem, as one clause")
    reason: str = Field(default="", description="the error behind it, if one is known")
    advice: str = Field(default="", description="what to do")
    command: str = Field(default="", description="the command that does it, if there is one")

    @property
    def is_fault(self) -> bool:
        """Whether something is broken. Otherwise, the run only waits for a participant."""
        return self.kind in FAULTS

    def __str__(self) -> str:
        line = self.problem
        if self.reason:
            line += f": {self.reason}"
        if self.advice:
            line += f"; {self.advice}"
        if self.command:
            line += f": {self.command}"
        return line


class RunObstacles(Frozen):
    """The diagnosis of one open run."""

    run: str = Field(description="name of the run")
    obstacles: tuple[Obstacle, ...] = Field(description="empty if nothing is known to be wrong")


class ServerStatus(Frozen):
    """The response to ``GET /status``."""

    obstacles: tuple[Obstacle, ...] = Field(description="faults of broker and storage, which would stop any run")
    runs: tuple[RunObstacles, ...] = Field(description="the diagnosed runs")
