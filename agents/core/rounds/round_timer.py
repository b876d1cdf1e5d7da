"""Keep a round's deadline, and extend it."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta

from fedbus.agents.core.schemas.events import MAX_EXTENSIONS, RoundExtended, RoundPlanned

EXTENSION_SHARE = 0.25
"""While clients make progress, the deadline is extended by this share of the round's time so far, and by at least one
period. So a round of several days needs only some tens of extensions."""


@dataclass
class RoundTimer:
    """The deadline of one round. The time until the first one, ``RoundPlanned.deadline_s``, is one *period*.

    Attributes:
        extensions: how often the deadline was extended.
        idle_extensions: how many of the latest extensions followed a period in which no client made progress.
        has_progress: whether a client made progress since the last deadline. The aggregator sets it, because messages
            about progress are not in the stream. The next extension resets it.
    """

    deadline: datetime | None = None
    extensions: int = 0
    idle_extensions: int = 0
    has_progress: bool = False

    def fold(self, extended: RoundExtended) -> None:
        """Move the deadline. Extensions are numbered, so that a repeated event does not move it again."""
        if extended.extension != self.extensions + 1:
            return
        self.extensions = extended.extension
        self.deadline = extended.deadline
        self.idle_extensions = 0 if extended.progress else self.idle_extensions + 1
        self.has_progress = False

    def extended(self, planned: RoundPlanned, now: datetime, *, progress: bool, most_idle: int) -> RoundExtended | None:
        """Return the event that extends the deadline, which has passed, or None after the last extension.

        Args:
            most_idle: the run's limit of consecutive extensions without progress. ``MAX_EXTENSIONS`` counts all.
        """
        assert self.deadline is not None
        if self.extensions >= MAX_EXTENSIONS or not (progress or self.idle_extensions < most_idle):
            return None
        period_s = planned.deadline_s
        if progress:
            planned_at = planned.deadline - timedelta(seconds=period_s)
            period_s = max(period_s, EXTENSION_SHARE * (self.deadline - planned_at).total_seconds())
        # The deadline moves by one period. If it passed more than a period ago, as after an outage, clients still get
        # at least one whole period from now: it then skips the missed periods and the current one, and adds one more.
        missed = int((now - self.deadline).total_seconds() // period_s)
        periods = missed + 2 if missed else 1
        deadline = self.deadline + timedelta(seconds=period_s) * periods
        return RoundExtended(
            run=planned.run, round=planned.round, extension=self.extensions + 1, deadline=deadline, progress=progress
        )
