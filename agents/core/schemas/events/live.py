"""The live messages, which are not stored."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AwareDatetime, Field

from fedbus.agents.core.schemas.events.base import AGGREGATOR, RoundToken, RunToken, UserToken
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.results import Count, Loss
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.bus.schemas.payload import EVERY_ROLE, GATEWAY, Live, Token
from fedbus.bus.schemas.values import Frozen, Name, Ref, optional


class Progress(Live):
    """A client reports how far it is with a task. The gateway publishes this several times a task."""

    TYPE = "progress"
    PUBLISHERS = (GATEWAY,)
    run: RunToken = Field(description="name of the run")
    round: RoundToken = Field(description="number of the round, from 1")
    user: UserToken = Field(description="name of the user whose examples the task trains on")
    client: Name = Field(description="name of the client that trains the task")
    phase: Literal["predict", "train", "upload"] = Field(
        description="predict: it compares predictions with labels; train: it trains; upload: it sends the update"
    )
    images_seen: Count = Field(description="examples predicted so far")
    mismatched_images: Count = Field(default=0, description="examples whose prediction differs from their label")
    trained_images: Count = Field(
        default=0, description="examples trained on so far; each epoch and augmented copy counts"
    )
    loss: Loss | None = Field(default=None, description="cross-entropy of the newest training step, nats")


class PartialSumReady(Live):
    """One of several aggregators that split a round has added up a part of the updates.

    Another aggregator that misses this message adds those updates itself.
    """

    TYPE = "share"
    PUBLISHERS = (AGGREGATOR,)
    run: RunToken = Field(description="name of the run")
    round: RoundToken = Field(description="number of the round, from 1")
    aggregator: Annotated[Name, Token("process of the aggregator, as in its heartbeat")] = Field(
        description="id of the aggregator, the same as in its heartbeats"
    )
    share: int = Field(
        ge=0, description="part of this aggregator: the updates whose stream sequence modulo `of` is this"
    )
    of: int = Field(ge=1, description="number of aggregators that split the round")
    through: int = Field(ge=0, description="stream sequence up to which the part's updates are added")
    sum: Ref | None = Field(
        default=None,
        description="raw little-endian int64, one a parameter: the sum of the part's updates; set once the round is "
        "closed",
    )


SITES_EVERY_S = 0.5
"""Seconds between two ``SitesSeen`` of a gateway."""


MAX_PROCESS_ID = 32
"""Most characters of the random ID with which a site's process names itself."""


class TakenSeat(Frozen):
    """The process that is connected with the token of a site."""

    token: Name = Field(description="ID of the token")
    process: str = Field(max_length=MAX_PROCESS_ID, description="random ID of the process; empty if it sent none")
    silent_s: float = Field(description="seconds since its last message")


class SitesSeen(Live):
    """A gateway lists the invited sites, and says which are connected to it. It does so twice a second."""

    TYPE = "sites"
    PUBLISHERS = (GATEWAY,)
    SUBSCRIBERS = (GATEWAY,)
    sites: Annotated[tuple[SiteState, ...], Field(max_length=MAX_SITES)] = Field(description="sites with a valid token")
    seats: tuple[TakenSeat, ...] = optional((), "the processes of sites that are connected to this gateway")


class Heartbeat(Live):
    """An agent is running. Each agent publishes this every two seconds."""

    TYPE = "hb"
    PUBLISHERS = EVERY_ROLE
    role: Annotated[Name, Token("role of the agent", is_publisher=True)] = Field(description="role of the agent")
    id: Annotated[Name, Token("process of the agent")] = Field(description="id of the agent's process")
    time: AwareDatetime = Field(description="time at the agent's clock")
    uptime_s: float = Field(ge=0, description="seconds since the agent first connected to the broker")
    state: dict[str, int | float | str] = Field(
        default_factory=dict, description="status values of the agent by name, such as its number of published events"
    )
