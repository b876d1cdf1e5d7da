"""Follow the replies of the helpers in a closed round of a protected run, and decide when the round has to fail."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime, timedelta

from fedbus.agents.core.schemas.events import FailureCode, MasksSummed, SealsChecked
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.data.wording import number_of


@dataclass
class HelperReplies:
    """The two replies of each helper, by name: first its check of the seals, then its sum of the masks.

    Attributes:
        closed_at: when the round closed.
    """

    spec: ProtectionSpec
    closed_at: datetime | None = None
    checks: dict[str, SealsChecked] = field(default_factory=dict)
    sums: dict[str, MasksSummed] = field(default_factory=dict)

    @property
    def are_checked(self) -> bool:
        """Whether all helpers have checked the seals. Until then, a bad seal can still remove a user from the round."""
        return len(self.checks) == len(self.spec.helpers)

    @property
    def are_complete(self) -> bool:
        """Whether all helpers have sent their sums."""
        return len(self.sums) == len(self.spec.helpers)

    @property
    def awaited(self) -> tuple[str, ...]:
        """The helpers whose next reply is missing."""
        replied = self.sums if self.are_checked else self.checks
        return tuple(name for name in self.spec.helpers if name not in replied)

    @property
    def deadline(self) -> datetime | None:
        """When the round stops waiting for the helpers, or None if it does not wait for them."""
        if self.closed_at is None or self.are_complete:
            return None
        return self.closed_at + timedelta(seconds=self.spec.helper_wait_s)

    def fold(self, reply: SealsChecked | MasksSummed) -> bool:
        """Apply a reply. Ignore it and return False if it is repeated, too early or not from a helper of the run."""
        if self.closed_at is None or reply.helper not in self.awaited:
            return False
        if isinstance(reply, SealsChecked) and not self.are_checked:
            self.checks[reply.helper] = reply
        elif isinstance(reply, MasksSummed) and self.are_checked:
            self.sums[reply.helper] = reply
        else:
            return False
        return True

    def failure(self, users: int, now: datetime) -> tuple[FailureCode, str] | None:
        """Return why the round can have no model, or None if it still can. ``users`` counts its remaining updates."""
        for check in self.checks.values():
            if check.refusal:
                return "helper_refused", f"the helper {check.helper} refuses the round: {check.refusal}"
        # The helpers unmask no sum of fewer users, because it would reveal too much about each one.
        if self.are_checked and users < self.spec.min_users:
            left = number_of(users, "updates", commas=False)
            return "too_few", f"the helpers accept the seals of {left}, and need {self.spec.min_users} (--min-users)"
        deadline = self.deadline
        if deadline is not None and now >= deadline:
            return "helper_missing", (
                f"a helper did not answer within {self.spec.helper_wait_s:g} s; missing: {', '.join(self.awaited)}; "
                "the round's updates stay masked (start the helper, then continue: fedbus fork RUN --at ROUND --live)"
            )
        return None
