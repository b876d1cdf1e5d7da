"""Declare the limits that protect the gateway. ``GatewaySettings`` reads them from the environment."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict, Field

from fedbus.agents.core.client_protocol.messages import MAX_CHUNK_BYTES

BAN_S = 60.0
"""Seconds of a ban. This limits the gateway's work for rejected updates, and lets a repaired client return soon."""


class Limits(BaseModel):
    """Limits for clients, uploads and leases."""

    model_config = ConfigDict(frozen=True)

    # With the defaults, a silent client is disconnected after 15 s. Another client may get its task 3 s later, but the
    # first one can resume its lease for 75 s.
    lease_s: float = Field(
        default=75.0,
        gt=0,
        le=3_600,
        description="seconds for which a disconnected client keeps its tasks. After three seconds, another client may"
        " get them too",
    )
    heartbeat_s: float = Field(
        default=5.0,
        gt=0,
        le=300,
        description="seconds between a client's pings. A client that is silent for three times as long is disconnected",
    )
    max_clients: int = Field(default=1_000, ge=1, le=100_000, description="connected clients")
    # A token for one run can stand in a public web page. This keeps one person from taking all its connections.
    max_address_clients: int = Field(
        default=32, ge=1, le=100_000, description="connected clients at one IP address that share a token for one run"
    )
    # All uploads share the spool, so ``max_spool_bytes`` needs room for at least one update.
    max_upload_bytes: int = Field(default=1 << 30, ge=1, description="size of an update")
    chunk_bytes: int = Field(
        default=MAX_CHUNK_BYTES,
        ge=1_024,
        le=MAX_CHUNK_BYTES,
        description="size of upload chunks. A lost connection repeats one chunk at most",
    )
    max_spool_bytes: int = Field(default=8 << 30, ge=1, description="total size of unfinished uploads")
    max_errors: int = Field(
        default=10, ge=1, le=1_000, description="invalid messages after which a connection is closed"
    )
    # Each rejected update is counted twice: for the client's name, and for its token and address, so that a new name
    # does not evade a ban. Reaching either limit bans the client until ``ban_s`` after the latest rejection.
    max_rejections: int = Field(
        default=5, ge=1, le=1_000, description="rejected updates in a row after which a client is banned"
    )
    max_address_rejections: int = Field(
        default=20,
        ge=1,
        le=10_000,
        description="rejected updates after which all clients of one token at one IP address are banned; "
        "an accepted update halves the count",
    )
    max_token_tasks: int = Field(
        default=1_000,
        ge=1,
        le=1_000_000,
        description="tasks that the clients of one token hold together; fewer after failures",
    )
    ban_s: float = Field(default=BAN_S, ge=0, le=86_400, description="seconds that a banned client is refused")
    messages_per_s: float = Field(
        default=1_000.0,
        gt=0,
        le=1e6,
        description="messages per second of a client. The gateway reads a faster one more slowly",
    )
