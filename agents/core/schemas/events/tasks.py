"""The events of an open round: its request, its tasks, and their updates."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Annotated, Literal, Self

from pydantic import AwareDatetime, Field

from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.agents.core.schemas.engine_kinds import EngineKind, kind_of
from fedbus.agents.core.schemas.events.base import AGGREGATOR, DISPATCHER, RoundPayload, UserPayload
from fedbus.agents.core.schemas.fits import MAX_SUMS
from fedbus.agents.core.schemas.photo_labels import Weights
from fedbus.agents.core.schemas.protection import RoundProtection, Seals
from fedbus.agents.core.schemas.results import UpdateMetrics, UploadTimings, blank_metrics
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.buckets import UPDATES
from fedbus.bus.schemas.payload import BULK, GATEWAY, OPERATOR, Document, Token
from fedbus.bus.schemas.values import (
    MAX_EXAMPLES_PER_USER,
    MAX_SIMULATED_USERS,
    Name,
    Ref,
    RefWithin,
    Sha256,
    ShortText,
    optional,
)

FROM_IMAGES = 0
"""Value of ``TaskAssigned.seed`` with which an image has the same augmented copies in every task.

Clients can then cache what the model's frozen layers compute. That makes steps quick, so they also train on the images
that the model already predicts right."""


class RoundStarted(RoundPayload):
    """A round was requested. The dispatcher can refuse the request, so the round may never take place.

    If the dispatcher accepts, ``round.planned`` follows. If it refuses, the event goes to the dead letter queue with
    the reason. Fields that are left out follow from the run's settings and its newest model.
    """

    TYPE = "round.started"
    PUBLISHERS = (OPERATOR, DISPATCHER, GATEWAY)
    base_model: Ref | None = Field(
        default=None, description="model to train from; by default the newest model of the run"
    )
    fraction: float | None = Field(default=None, gt=0, le=1, description="fraction of the run's users to select")
    quorum: Annotated[float, Field(gt=0, le=1)] | None = Field(
        default=None, description="fraction of the selected users whose updates close the round"
    )
    deadline_s: float | None = Field(default=None, gt=0, le=86_400, description="seconds until the round's deadline")
    without: Removal | None = optional(
        None, "only with class sums of visitors: labels to take out; the round before ends, and this one has no places"
    )
    while_labelling: bool = optional(
        False,
        "assign each task as soon as its user is labelled; only in synchronous runs without secure aggregation "
        "that train with up to 1,000 simulated users and need all updates",
    )
    by: Name | None = optional(
        None, "only if sites label their own photos: the site for which the gateway has requested the round"
    )
    sites: Annotated[tuple[Name, ...], Field(max_length=MAX_SITES)] = optional(
        (), "only with by: the sites that get a task, which are that one and any that have left; empty: all sites"
    )


class RoundPlanned(RoundPayload):
    """The dispatcher accepted a requested round and decided how it is trained.

    One ``task.assigned`` or ``task.dropped`` follows for each selected user.
    """

    TYPE = "round.planned"
    PUBLISHERS = (DISPATCHER,)
    base_model: Ref = Field(description="model that the clients train from")
    spec: Annotated[Ref, Document(TaskSpec)] = Field(
        description="JSON object: the TaskSpec that every task of the round shares"
    )
    users: int = Field(
        ge=0,
        le=MAX_SIMULATED_USERS,
        description="number of selected users, each with one task; 0 only if an asynchronous run has no free "
        "user with a privacy budget, or if the round takes labels out",
    )
    carried: int = optional(
        0,
        "only in asynchronous runs: open tasks of earlier rounds, whose updates can count in this one",
        ge=0,
        le=MAX_SIMULATED_USERS,
    )
    quorum: int = Field(ge=1, le=MAX_SIMULATED_USERS, description="accepted updates that close the round")
    learning_rate: float = Field(gt=0, description="learning rate of the clients in this round")
    deadline: AwareDatetime = Field(
        description="time at which the round closes if it has a quorum; else it is extended or fails"
    )
    deadline_s: float = Field(gt=0, description="seconds from the plan to the first deadline")
    server_state: Ref | None = Field(
        default=None, description="vectors that the strategy kept from the previous round, such as momenta"
    )
    largest_value: Annotated[float, Field(gt=0)] | None = optional(
        None, "largest magnitude that a value of an update may have; with it, the sum of all updates cannot overflow"
    )
    protection: RoundProtection | None = optional(None, "only with secure aggregation")
    sums: int = optional(
        0, "only in fits and with class sums: number of 64-bit integers in an update", ge=0, le=MAX_SUMS
    )
    without: Removal | None = optional(None, "only with class sums: earlier labels that the round takes out")

    def time_after(self, seconds: float) -> datetime:
        """Return the time this many seconds after the round's opening."""
        return self.deadline + timedelta(seconds=seconds - self.deadline_s)

    @property
    def values(self) -> int:
        """Number of values in an update: the sums of a fit, or else the float32 parameters of the model."""
        return self.sums or self.base_model.size // 4

    @property
    def tasks(self) -> int:
        """Number of tasks whose updates can count in the round."""
        return self.users + self.carried


class TaskAssigned(UserPayload):
    """One user's training task of a round is ready. The gateway gives it to a connected client."""

    TYPE = "task.assigned"
    PUBLISHERS = (DISPATCHER,)
    shard: Annotated[Ref | None, BULK] = Field(
        default=None,
        description="safetensors object with the user's examples; null for a real user, whose task has no labels",
    )
    labels: Annotated[tuple[int | None, ...], Field(max_length=MAX_EXAMPLES_PER_USER)] = Field(
        description="class index of each example, in the order of the object; null for an example to leave out"
    )
    spec: Annotated[Ref, Document(TaskSpec)] = Field(
        description="JSON object: the TaskSpec that every task of the round shares"
    )
    seed: int = Field(
        ge=0,
        lt=2**32,
        description="seed of the task's random augmentations and batch order; 0: the copies of an image are drawn from "
        "the image itself",
    )
    epochs: int | None = optional(
        None, "only for stragglers: passes over the selected examples, in place of those of the spec", ge=1, le=100
    )
    state: Annotated[Ref | RefWithin | None, BULK] = optional(
        None,
        "raw little-endian float32: the user's state after their previous task, if the run keeps one; "
        "null: there is none yet",
    )
    holder: Name | None = optional(
        None,
        "ID of the token whose client has the user's examples, or site-NAME; only it gets the task; null: any client",
    )
    weights: Weights = optional((), "as in images.labelled; a client gets them only if its hello has weights")


class TaskDropped(UserPayload):
    """A round was planned during the labelling, and none of this user's examples got a label.

    The user gets no task, and the round needs one update fewer.
    """

    TYPE = "task.dropped"
    PUBLISHERS = (DISPATCHER,)


class UpdateSubmitted(UserPayload):
    """A client trained a task, and the gateway checked and stored its update.

    The first update of each user counts towards the quorum, unless the aggregator rejects it later.
    """

    TYPE = "update.submitted"
    PUBLISHERS = (GATEWAY,)
    base_model: Sha256 = Field(description="SHA-256 of the model that the client trained from")
    update: Ref | RefWithin = Field(description="the encoded update, as an object or as a part of one")
    encoding: str = Field(max_length=32, description="encoding of the update's values, such as float32")
    state: Annotated[Ref | RefWithin | None, BULK] = optional(
        None, "raw little-endian float32: the user's new state, if the run keeps one"
    )
    metrics: UpdateMetrics = Field(description="measurements of the client")
    client: Name = Field(description="name of the client that trained the task")
    engine: str = Field(max_length=64, description="training engine of the client, with version and platform")
    norm: float | None = optional(None, "L2 norm of the update, computed by the gateway", ge=0)
    times: UploadTimings | None = optional(None, "milestones of the task, measured by the gateway")
    seals: Seals = optional(
        (), "only with live secure aggregation: the encrypted seed of each helper's mask, in the order of the helpers"
    )

    @property
    def client_kind(self) -> EngineKind:
        """Kind of the client. Recordings without ``metrics.platform`` have it only in the name of the engine."""
        return self.metrics.platform or kind_of(self.engine)

    def public(self) -> Self:
        """Make the update of a site or visitor look like a masked one."""
        if self.update.bucket != UPDATES:
            return self
        return self.model_copy(update={"metrics": blank_metrics(self.metrics.platform), "norm": None, "times": None})


RejectionCode = Literal[
    "stale",
    "digest",
    "size",
    "shape",
    "nonfinite",
    "magnitude",
    "norm",
    "duplicate",
    "unknown_task",
    "metrics",
    "refused",
    "seal",
]
HARMLESS_REJECTIONS: frozenset[RejectionCode] = frozenset({"stale", "duplicate"})
"""Codes that need no reaction. Usually another client was faster, or the round had ended."""


class UpdateRejected(UserPayload):
    """An update does not count, or no client could do the task.

    The gateway rejects invalid uploads. The aggregator rejects submitted updates that are late, repeated or unreadable.
    """

    TYPE = "update.rejected"
    PUBLISHERS = (AGGREGATOR, GATEWAY)
    attempt: Annotated[Name, Token("name of the rejected attempt")] = Field(
        description="name of the rejected attempt, because one task can have several"
    )
    code: RejectionCode = Field(
        description="stale: the round had ended, or the update was trained from another model; "
        "digest: bytes are missing or corrupt; size, shape: it cannot be decoded; nonfinite: it has a NaN or an "
        "infinity; magnitude: a value is above the round's largest_value; norm: its L2 norm is above the limit of "
        "the run or round; duplicate: the user's update was submitted before; unknown_task: the round has no such "
        "task; metrics: the client's numbers contradict the task; refused: no client can do the task; "
        "seal: a seal is missing, or a helper does not accept it"
    )
    reason: ShortText = Field(description="the reason as a sentence")
    client: Name = Field(description="name of the client that sent the update, or had the task last")
    drops_sums: bool = optional(False, "only if sites label their own photos: the site's earlier sums leave the model")
