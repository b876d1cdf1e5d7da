"""The round of a run in which each site's latest update counts until the site replaces it."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime

from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import RoundFailed, UpdateRejected
from fedbus.agents.core.schemas.real_users import NO_NEW_SUMS
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref


@dataclass
class StandingRound(RoundState):
    """Closes once every site has an update or is excused, however few updates count.

    A round that would change nothing is dropped instead.

    The events tell which update of each site is the latest, and its round has already stored it. So keeping it takes
    no further space, and erasing a run's updates erases it too.

    Attributes:
        earlier: for each site, its latest update in the models before this round.
        departed: the sites whose earlier update no longer counts.
    """

    waits_for_all: bool = True
    earlier: dict[str, Ref] = field(default_factory=dict)
    departed: set[str] = field(default_factory=set)

    @property
    def standing(self) -> dict[str, Ref]:
        """The earlier updates that are neither replaced nor taken out."""
        if self.helper_replies is not None:
            # Masks cancel only within their round.
            return {}
        replaced = self.departed | self.counted.keys()
        return {site: update for site, update in sorted(self.earlier.items()) if site not in replaced}

    def follow(self, previous: RoundState) -> None:
        """Take over the updates in the previous round's model. A round without a model has changed nothing."""
        assert isinstance(previous, StandingRound)
        if previous.failed is not None:
            self.earlier = previous.earlier
            return
        self.earlier = previous.standing | {site: pending.update.update for site, pending in previous.counted.items()}

    def _fold_rejection(self, rejected: UpdateRejected) -> None:
        if rejected.drops_sums and self.open and rejected.user not in self.counted:
            self.departed.add(rejected.user)
        super()._fold_rejection(rejected)

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None."""
        if not self.open or self.planned is None:
            return super().decide(now)
        if len(self.counted) + len(self.excluded) < self.planned.users:
            return None
        if self._changes_nothing:
            return RoundFailed(run=self.run, round=self.round, reason=NO_NEW_SUMS, code="too_few")
        # The quorum needs no check here: the gateway excludes absent sites only once it is met, or if it is 1. If
        # updates are rejected after that, the remaining ones give a model, unless the helpers find too few of them.
        return self._close("all")

    @property
    def _changes_nothing(self) -> bool:
        """Whether all tasks were given up, and no earlier update leaves the model."""
        is_unanswered = not self.counted and self.excluded <= self.rejections.abandoned.keys()
        return is_unanswered and self.departed.isdisjoint(self.earlier)
