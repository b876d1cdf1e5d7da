"""The events with which a run ends, and those that can follow its end."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.agents.core.schemas.class_sums import ClassIndices
from fedbus.agents.core.schemas.events.base import DISPATCHER, LABELLER, UserToken
from fedbus.agents.core.schemas.results import OpenRun
from fedbus.bus.schemas.audit import Person
from fedbus.bus.schemas.payload import OPERATOR, Payload
from fedbus.bus.schemas.values import Name, Ref, RoundNumber, ShortText, optional

MAX_OPEN_RUNS = 400
"""Most runs that one ``runs.settled`` can list: 400 long names take 64 KiB. While more runs are open, the
dispatcher does not publish the event."""


class RunFinished(Payload):
    """The run ended. Later events of the run have no effect."""

    TYPE = "run.finished"
    PUBLISHERS = (OPERATOR, LABELLER, DISPATCHER)
    status: Literal["completed", "failed", "cancelled"] = Field(
        description="completed: all rounds have a model; failed: the run cannot go on; cancelled: an operator ended it"
    )
    reason: ShortText = Field(default="", description="the reason as a sentence, if there is one")
    rounds: int = Field(ge=0, description="number of rounds that have a model")
    final_model: Ref | None = Field(default=None, description="newest model of the run, if it is known")
    by: Person = optional("", "only in live runs at sites: who cancelled the run; empty if unknown")
    unlearned: ClassIndices = optional((), "indices of the classes without training examples, which are not offered")
    has_learned_nothing: bool = optional(False, "all updates were empty or had one class, so there is no model to use")


class SiteWithdrawn(Payload):
    """The operator erases what a site has sent to this finished run. Models and pooled scores stay.

    If the site had sent an update, the updates of all sites are erased.
    """

    TYPE = "site.withdrawn"
    PUBLISHERS = (OPERATOR,)
    user: UserToken = Field(description="name of the site")
    first_round: RoundNumber = optional(0, "first round with an update of the site; 0 if there is none")


MAX_HEIRS = 1_500
"""Most runs, and most sites, that a ``run.deleted`` lists."""
Heirs = Annotated[tuple[Name, ...], Field(max_length=MAX_HEIRS)]


class RunDeleted(Payload):
    """The operator erases this finished run. Its ``run.finished`` stays, and its name cannot be used again."""

    TYPE = "run.deleted"
    PUBLISHERS = (OPERATOR,)
    continued_by: Heirs = optional((), "the runs at sites that began with one of its models")
    sites: Heirs = optional((), "the sites that those models contain")
    withdrawn: Heirs = optional((), "those of them that were withdrawn")


class OpenRunsCheckpoint(Payload):
    """The dispatcher lists all open runs, once for every 50 runs that ended.

    Agents that start read the stream from the oldest open run, and not from its beginning. The event stays true for
    ever: each run that began at or before ``sequence`` and is not listed has ended. ``run`` is the run that ended last.
    """

    TYPE = "runs.settled"
    PUBLISHERS = (DISPATCHER,)
    sequence: int = Field(ge=1, description="stream sequence of the run.finished after which the list was made")
    open: Annotated[tuple[OpenRun, ...], Field(max_length=MAX_OPEN_RUNS)] = Field(
        default=(), description="all runs that have not ended"
    )
