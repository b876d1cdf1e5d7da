"""Keep the pages of public websites away from runs that one visitor can ruin.

Commands check a token that names its website. But the operator can also admit websites with any token, and only the
gateway sees which token such a page has.
"""

from __future__ import annotations

import asyncio

from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.public_runs import missing_defence
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus


class PublicPages:
    """Judges each open run when the first public page needs that, because it may have to read the run's test set."""

    def __init__(self, bus: EventBus, runs: Runs) -> None:
        self._bus = bus
        self._runs = runs
        self._starts: dict[str, RunStarted] = {}
        self._missing: dict[str, str] = {}
        """What each judged run lacks; empty if it has a defence."""
        self._judging = asyncio.Lock()

    def note_start(self, started: RunStarted) -> None:
        """Take a run that has started, and forget those that have ended."""
        # A run at sites has tasks only for them.
        if not started.config.sites:
            self._starts.setdefault(started.run, started)
        for run in self._starts.keys() - self._runs.open_names:
            del self._starts[run]
            self._missing.pop(run, None)

    async def check(self, grant: Grant) -> None:
        """Check that a public page may train with this token. When this returns, that holds for all runs read so far.

        Raises:
            AccessRefusedError: the token opens an open run without a defence (``token``), or a run cannot be read.
        """
        async with self._judging:
            # Further runs can start while one is judged.
            while unjudged := set(self._opened_by(grant)).difference(self._missing):
                await self._judge(self._starts[unjudged.pop()])
        for run in self._opened_by(grant):
            if defence := self._missing[run]:
                remedy = f"a run {defence}" if grant.run else "a token for one run that has a defence"
                raise AccessRefusedError(
                    "token", f"one visitor of this website could ruin the model of {run}; the website needs {remedy}"
                )

    def _opened_by(self, grant: Grant) -> list[str]:
        opened = filter(grant.opens, self._runs.open_names)
        return [run for run in opened if run in self._starts]

    async def _judge(self, started: RunStarted) -> None:
        try:
            self._missing[started.run] = await missing_defence(self._bus, started)
        except FedbusError, TimeoutError, ValueError:
            raise AccessRefusedError("away", f"the test set of {started.run} cannot be read now") from None
