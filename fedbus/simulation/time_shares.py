"""Measure what the cores do during a simulation.

All times are CPU times. A process that waits for a core inside an engine's call would otherwise count as computing.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, cast


class Stopwatch:
    """Adds up the CPU seconds of this process in some calls."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def timed[**P, T](self, function: Callable[P, T]) -> Callable[P, T]:
        """Wrap a function, so that the stopwatch runs during its calls."""

        def call(*arguments: P.args, **options: P.kwargs) -> T:
            started = time.process_time()
            try:
                return function(*arguments, **options)
            finally:
                self.seconds += time.process_time() - started

        return call

    def timed_engine[T](self, engine: T) -> T:
        """Wrap an engine, so that the stopwatch runs during the calls of its methods."""
        return cast(T, _TimedMethods(engine, self))


class _TimedMethods:
    """A proxy for an engine that times each call of a method."""

    def __init__(self, engine: object, stopwatch: Stopwatch) -> None:
        self._engine = engine
        self._stopwatch = stopwatch

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._engine, name)
        if callable(member):
            member = self._stopwatch.timed(member)
            # Later calls find the attribute, and no longer come here.
            setattr(self, name, member)
        return member


class CpuSeconds(NamedTuple):
    """The CPU time of a process: in the engine, in tasks and evaluations including the engine, and in total."""

    engine: float = 0.0
    jobs: float = 0.0
    total: float = 0.0


@dataclass(frozen=True)
class TimeShares:
    """What the cores did from the first round of a simulation to its end. The four shares add up to 1.

    Attributes:
        seconds: Duration of all rounds.
        cores: Number of cores that the simulation could use.
        arithmetic: Share of the cores' time inside the engine or the training function.
        tasks: Share for the other work of clients and evaluator: batches, checks, encodings, hashes and scores.
        server: Share for events, the sum of the updates, and messages between processes.
        idle: Share in which cores waited, or worked for other programs.
    """

    seconds: float
    cores: int
    arithmetic: float
    tasks: float
    server: float
    idle: float

    @classmethod
    def of(cls, seconds: float, cores: int, processes: list[CpuSeconds]) -> TimeShares:
        """Return the shares of these processes together."""
        engine, jobs, total = map(sum, zip(*processes, strict=True))
        # The threads of a training function can use further cores.
        available = max(seconds * cores, total)
        # The total includes the jobs, which include the engine. The differences are arithmetic, tasks, server and idle.
        parts = (engine, jobs - engine, total - jobs, available - total)
        return cls(seconds, cores, *(max(0.0, part) / available for part in parts))

    def __str__(self) -> str:
        cores = "cores" if self.cores > 1 else "core"
        return (
            f"{self.seconds:.1f} s on {self.cores} {cores}: {self.arithmetic:.0%} arithmetic, "
            f"{self.tasks:.0%} other client work, {self.server:.0%} server, {self.idle:.0%} idle or other programs"
        )
