"""The events with which a round ends: it closes, and gives a model or fails."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import AwareDatetime, Field

from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.events.base import AGGREGATOR, DISPATCHER, HelperToken, RoundPayload
from fedbus.agents.core.schemas.fits import FitProgress
from fedbus.agents.core.schemas.protection import MAX_BAD_SEALS, RoundPrivacy
from fedbus.bus.schemas.payload import GATEWAY, Token
from fedbus.bus.schemas.values import MAX_SIMULATED_USERS, Name, Ref, Sha256, ShortText, optional

MAX_EXTENSIONS = 1_000
"""Maximum number of times that the deadline of one round is extended."""


class RoundExtended(RoundPayload):
    """The deadline passed without a quorum, and the round got a later deadline."""

    TYPE = "round.extended"
    PUBLISHERS = (AGGREGATOR,)
    extension: Annotated[int, Token("1 for the round's first extension")] = Field(
        ge=1, le=MAX_EXTENSIONS, description="number of the extension; 1 is the round's first"
    )
    deadline: AwareDatetime = Field(description="the new deadline")
    progress: bool = optional(
        False, "whether clients made progress since the deadline before; the run does not limit such extensions"
    )


MAX_OUTLIERS = 20_000
"""Most updates that a round leaves out as outliers. Their sequences take up to 260 kB of the event."""


class RoundClosed(RoundPayload):
    """The aggregator stopped accepting updates for the round. ``model.published`` follows, or ``round.failed``.

    The model is made from the accepted updates. Those with a stream sequence above ``through`` came too late. In an
    asynchronous run, they count in the next round.
    """

    TYPE = "round.closed"
    PUBLISHERS = (AGGREGATOR,)
    reason: Literal["quorum", "all", "deadline", "period", "operator"] = Field(
        description="quorum: enough updates, and the time for stragglers is over; all: no task is "
        "left; deadline: the deadline passed with a quorum; period: the period of an asynchronous run is over; "
        "operator: the next round takes labels out"
    )
    accepted: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="users whose update counts")
    missing: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="users without an update")
    rejected: int = Field(
        ge=0, le=MAX_SIMULATED_USERS, description="users whose update was rejected, or whose task no client can do"
    )
    through: int = Field(ge=1, description="stream sequence of the last event that counts")
    outliers: Annotated[tuple[int, ...], Field(max_length=MAX_OUTLIERS)] = optional(
        (), "stream sequences of the updates that are rejected because they are far larger than the others"
    )
    usual_norm: float = optional(
        0.0, "largest usual L2 norm of the rounds so far, divided by its learning rate; smaller updates stay", ge=0
    )


class SealsChecked(RoundPayload):
    """A helper has opened its seals of a closed round. The round leaves out every user whom a helper lists."""

    TYPE = "seals.checked"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    bad: Annotated[tuple[Name, ...], Field(max_length=MAX_BAD_SEALS)] = Field(
        default=(), description="users whose seal does not open, or who may not count again"
    )
    refusal: ShortText = optional("", "why the helper does not answer for this round at all, which then fails")


class MasksSummed(RoundPayload):
    """A helper has added up its masks of a round's users, with noise. It does so only once for each round."""

    TYPE = "masks.summed"
    PUBLISHERS = (GATEWAY,)
    helper: HelperToken = Field(description="name of the helper")
    sum: Ref = Field(description="raw little-endian uint64, as many as in an update: the masks plus the noise")
    inputs: Sha256 = Field(description="inputs_digest of the updates whose masks it has added")


FailureCode = Literal[
    "strategy_failed",
    "strategy_result",
    "object_missing",
    "object_corrupt",
    "too_few",
    "helper_missing",
    "helper_refused",
    "unusable_sum",
    "went_back",
    "fit_failed",
]


class RoundFailed(RoundPayload):
    """The round ended without a model. The dispatcher ends the run, but some runs survive some codes.

    These are the runs with visitors, and those whose sites label their own photos.
    """

    TYPE = "round.failed"
    PUBLISHERS = (DISPATCHER, AGGREGATOR)
    reason: ShortText = Field(description="the reason as a sentence")
    code: FailureCode | None = optional(
        None,
        "set if the strategy failed, an object that the model is made from is missing or corrupt, or the masks of a "
        "round cannot be removed; went_back: the operator has chosen an earlier model for visitors, "
        "or takes labels out before the round can close; "
        "fit_failed: the sums of a fit determine no model; "
        "a round that was closed can fail only with a code",
    )


class ModelPublished(RoundPayload):
    """The aggregator combined the updates of a round into the new global model."""

    TYPE = "model.published"
    PUBLISHERS = (AGGREGATOR,)
    model: Ref = Field(description="raw little-endian float32: trainable parameters of the new model; in a fit: JSON")
    parent: Ref = Field(description="model that the round trained from")
    inputs_digest: Sha256 = Field(description="SHA-256 of the sorted list of (user, update digest, weight)")
    strategy: str = Field(max_length=128, description="the run's aggregation strategy: a name, or module:Class")
    updates: int = Field(ge=0, le=MAX_SIMULATED_USERS, description="number of aggregated updates")
    examples: int = Field(
        ge=0, description="labelled examples of the users with an aggregated update; 1 for a masked one"
    )
    server_state: Ref | None = Field(
        default=None,
        description="raw little-endian float32: the vectors that the strategy keeps for the next round, one after the "
        "other",
    )
    clip_norm: float | None = optional(
        None, "L2 norm to which larger updates were scaled down, if the run clips to the median norm", gt=0
    )
    privacy: RoundPrivacy | None = optional(None, "only with secure aggregation")
    negative_variances: int = optional(
        0, "running variances of batch norms that the updates made negative; they keep their earlier values", ge=0
    )
    outliers: Annotated[tuple[int, ...], Field(max_length=MAX_OUTLIERS)] = optional(
        (),
        "stream sequences of accepted updates that are left out, because they are too large after a simulated attack",
    )
    fit: FitProgress | None = optional(None, "only in fits, whose models are JSON objects: what comes next")
    head: HeadCounts | None = optional(None, "only with class sums: what the model rests on")
