"""The values that the events of a run with class sums contain. ``fedbus.class_sums`` explains the method."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.agents.core.schemas.results import Count
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.bus.schemas.values import Frozen, Name, RoundNumber, optional

CLASS_SUMS = "class-sums"
"""Name of the strategy that solves for a linear head."""
MAX_REMOVED = 100
"""Most rounds, and most visitors, that one request takes out."""
MAX_LISTED_CLASSES = 1_000
"""Most classes of a model whose unlearned ones are tracked. Longer lists would make events large."""
_ClassIndex = Annotated[int, Field(ge=0, lt=MAX_LISTED_CLASSES)]
ClassIndices = Annotated[tuple[_ClassIndex, ...], Field(max_length=MAX_LISTED_CLASSES)]


class Removal(Frozen):
    """The part of a head's sums that the operator takes out."""

    rounds: Annotated[tuple[RoundNumber, ...], Field(max_length=MAX_REMOVED)] = optional(
        (), "the rounds whose labels no longer count"
    )
    visitors: Annotated[tuple[Name, ...], Field(max_length=MAX_REMOVED)] = optional(
        (), "the clients whose labels so far no longer count; secure aggregation hides these parts"
    )
    fallback: RoundNumber = optional(
        0, "the round of a model from before these labels; pages get it while the new model is held back"
    )


class HeadCounts(Frozen):
    """What a head from class sums rests on."""

    answers: Count = Field(description="examples of users in the head, from all rounds so far")
    trusted: Count = Field(description="the operator's examples in it")
    doubted: Count = Field(description="further labels that are left out, because the trusted examples contradict them")
    first_removable: RoundNumber = Field(description="labels can be taken out from this round on")
    unlearned: ClassIndices = optional((), "indices of the classes without any example, if the run began untrained")
    sites: Annotated[tuple[Name, ...], Field(max_length=MAX_SITES)] = optional(
        (), "only if sites label their own photos: those whose sums are in the head"
    )
    unconfirmed: ClassIndices = optional((), "only then: indices of the classes that nobody there has given to a photo")


class FirstHead(HeadCounts):
    """The base model of a run with class sums."""

    classes: Count = Field(description="number of the head's outputs")
    features: Count = Field(description="number of its inputs")
