"""Define the entries of the audit trail, which says who did what with the data of sites.

The trail is a NATS stream that keeps the newest ``KEPT_ENTRIES`` messages of each subject.
"""

from __future__ import annotations

import secrets
from datetime import UTC, datetime
from typing import Annotated, Literal

from pydantic import AwareDatetime, ConfigDict, Field, StringConstraints

from fedbus.bus.schemas.values import Frozen, Name, ShortText, SiteName

MAX_PERSON = 64
Person = Annotated[str, StringConstraints(max_length=MAX_PERSON)]
"""Who did something: the name in a token, or a user of the operating system. Empty if unknown."""
Action = Literal["invited", "revoked", "started", "cancelled", "withdrew", "deleted", "undid", "read", "refused"]
GATEWAY_ACTIONS: tuple[Action, ...] = ("read", "refused")
"""The actions that a gateway records. Its clients can cause any number of these, so only the newest are kept."""
KEPT_ENTRIES = 10_000
"""Entries of such an action that are kept for each token and site. They take about 3 MB."""
AUDIT_STREAM = "AUDIT"
ALL_AUDIT_ENTRIES = "audit.>"


class AuditEntry(Frozen):
    """One entry. It has names, and no data of a site."""

    model_config = ConfigDict(extra="ignore")

    id: Name = Field(default_factory=lambda: secrets.token_hex(8))
    time: AwareDatetime = Field(default_factory=lambda: datetime.now(UTC))
    action: Action
    by: Person = ""
    sites: tuple[SiteName, ...] = ()
    run: Name | None = None
    token: Name | None = Field(default=None, description="ID of the token that was created, revoked or used")
    detail: ShortText = ""

    @property
    def subject(self) -> str:
        """The subject that stores the entry, which decides how long it is kept.

        A gateway's entries share a subject for each token and site, so one token's requests cannot push out the entries
        of another. Every other entry has a subject of its own, and is never pushed out.
        """
        key = (str(self.token), *self.sites) if self.action in GATEWAY_ACTIONS else (self.id,)
        return ".".join(("audit", self.action, *key))


def audit_filter(action: Action) -> str:
    """Return the filter for all entries of one action."""
    return f"audit.{action}.>"
