"""Read from their logs why the clients that a command has started cannot join the gateway."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import time
from collections.abc import Callable
from pathlib import Path

from fedbus.agents.runtime.connection_failures import TRYING_AGAIN
from fedbus.cli.watching.stall_diagnosis import NO_CLIENT
from fedbus.system.client_mix import ClientMix

LOG_POLL_S = 1.0
"""Seconds between two looks at the logs."""
REPORT_AFTER_S = 4.0
"""Seconds after which a client that cannot join is reported. A restarting gateway is usually back sooner."""
TAIL_BYTES = 4096
"""Bytes read from the end of a log to find its last line, which has a few hundred."""


class StartedClients:
    """The clients that this process started. Each writes a log in the folder ``logs``.

    Args:
        mix: how many browser clients and native (Python) clients were started. Only the native ones' logs are read.
        none_started: the text of ``none_joined`` if this process has started no client at all.
    """

    def __init__(self, mix: ClientMix, logs: Path, *, none_started: str = NO_CLIENT) -> None:
        self._none_started = none_started
        self._mix = mix
        self._logs = logs
        self._started_at = time.time()

    @property
    def none_joined(self) -> str:
        """The line to report if no client is connected."""
        if self._mix == ClientMix():
            return self._none_started
        return f"no client has joined yet; waiting for {self._mix}, with logs in {self._logs}"

    def failing(self) -> dict[str, str]:
        """Return the native clients that cannot join the gateway now, each with the reason in its log."""
        names = (f"native-{number}" for number in range(1, self._mix.native + 1))
        reasons = {name: self._reason(self._logs / f"{name}.log") for name in names}
        return {name: reason for name, reason in reasons.items() if reason}

    def _reason(self, log: Path) -> str:
        """Return why the client with this log cannot join. It is empty if the client can, or has no current log."""
        with contextlib.suppress(OSError), log.open("rb") as file:
            # Ignore a log that was last written before this start.
            if os.fstat(file.fileno()).st_mtime >= self._started_at:
                file.seek(max(0, file.seek(0, os.SEEK_END) - TAIL_BYTES))
                return reason_in(file.read().decode(errors="replace"))
        return ""

    async def report_failures(self, report: Callable[[str], None]) -> None:
        """Report clients that cannot join for ``REPORT_AFTER_S`` seconds, once for each reason, until cancelled."""
        failing_since: dict[str, float] = {}
        reported: set[str] = set()
        while True:
            await asyncio.sleep(LOG_POLL_S)
            failing = self.failing()
            now = time.monotonic()
            failing_since = {name: failing_since.get(name, now) for name in failing}
            if not failing:
                reported.clear()
            for name, reason in failing.items():
                if now - failing_since[name] >= REPORT_AFTER_S and reason not in reported:
                    reported.add(reason)
                    report(f"{name}: {reason}")


def reason_in(log: str) -> str:
    """Return why a client cannot join its gateway, or an empty string if it can.

    As long as a client cannot join, the last line of its log is a warning with the reason, followed by
    ``TRYING_AGAIN``. The line is plain text, or JSON if ``FEDBUS_LOG_JSON`` is set.
    """
    lines = log.splitlines()
    line = lines[-1] if lines else ""
    if line.startswith("{"):
        with contextlib.suppress(ValueError):
            line = str(json.loads(line).get("message", ""))
    if not line.endswith(TRYING_AGAIN):
        return ""
    return line.rpartition("WARNING: ")[2].removesuffix(TRYING_AGAIN)
