"""Decide whether a site may request the next round of a run whose rounds come on request.

An owner is there for a few minutes, and wants a model from the labels that she has just given. So her site can request
a round. Only it gets a task, because the latest sums of the others stand. Masks cancel only within their round, and a
larger quorum needs other sites too, so such runs have an ordinary round instead. Keeping her sums outside of rounds
would need new events, and would give her no model during her visit.

A run ends with its last round. Each site therefore has a share of the rounds, and the last ones are the coordinator's.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection
from typing import Literal

from fedbus.agents.core.rounds.run_state import quorum_of
from fedbus.agents.core.schemas.events import ModelPublished, RoundFailed, RoundStarted, RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.payload import Payload
from fedbus.data.wording import number_of

SHARES = 20
"""One site can request one in this many of the run's rounds."""
KEPT_SHARES = 2
"""The shares at the end of the run that only the coordinator can request."""
Obstacle = Literal["open", "used_up"]


class NoRoundError(Exception):
    """The site cannot request a round: while one is ``open``, or for good because its rounds are ``used_up``."""

    def __init__(self, obstacle: Obstacle, reason: str) -> None:
        super().__init__(reason)
        self.obstacle = obstacle


def needs_one_update(config: RunConfig) -> bool:
    """Return whether the update of a single site gives a model."""
    return config.protection is None and quorum_of(config.quorum.fraction, len(config.sites)) == 1


class SiteRequests:
    """The requests for the rounds of one open run.

    Attributes:
        model: the newest model, if there is one.
    """

    def __init__(self, started: RunStarted) -> None:
        self._run = started.run
        self._config = started.config
        self.model: ModelPublished | None = None
        self._next = 1
        """The first round that has not ended."""
        self._requested: dict[int, RoundStarted] = {}
        """The requests for that round and later ones."""
        self._counts = Counter[str]()

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            case RoundStarted() if data.round >= self._next:
                self._requested[data.round] = data
                self._counts[data.by or ""] += 1
            case ModelPublished() | RoundFailed() if data.round == self._next:
                self._requested.pop(data.round, None)
                self._next += 1
                if isinstance(data, ModelPublished):
                    self.model = data

    @property
    def open(self) -> RoundStarted | None:
        """The request of the round that is under way, if any."""
        return self._requested.get(self._next)

    @property
    def has_queued(self) -> bool:
        """Whether the coordinator has requested the round after the open one."""
        return self._next + 1 in self._requested

    def request(self, site: str, departed: Collection[str]) -> RoundStarted:
        """Return the event with which a site requests the next round, or raise NoRoundError.

        Args:
            departed: the sites whose sums must leave the model. They get a task, so that they can be excused from it.
        """
        if self.open:
            raise NoRoundError("open", f"round {self._next} is open; try again when it has ended")
        self._check_limits(site)
        sites: tuple[str, ...] = ()
        if needs_one_update(self._config):
            in_model = self.model.head.sites if self.model and self.model.head else ()
            sites = tuple(sorted({site, *(other for other in in_model if other in departed)}))
        return RoundStarted(run=self._run, round=self._next, by=site, sites=sites)

    def _check_limits(self, site: str) -> None:
        rounds = self._config.rounds
        share = math.ceil(rounds / SHARES)
        way_on = "ask the coordinator to make the next model, and stay connected meanwhile"
        if self._counts[site] >= share:
            used = number_of(share, "rounds")
            raise NoRoundError("used_up", f"this site has requested {used}, and can request no more; {way_on}")
        if self._next > rounds - KEPT_SHARES * share:
            raise NoRoundError("used_up", f"the run's last rounds are kept for the coordinator; {way_on}")
