"""Define the response from which a web page learns which of a run's models to use."""

from __future__ import annotations

from pydantic import AwareDatetime, Field

from fedbus.agents.core.schemas.class_sums import ClassIndices
from fedbus.bus.schemas.values import Frozen, Name, Ref, optional


class Places(Frozen):
    """The newest round of an open run with visitors."""

    round: int = Field(ge=0, description="number of the round; 0 until the operator starts the first one")
    count: int = Field(ge=1, description="number of its places")
    taken: int = Field(ge=0, description="places that have an update")
    max_examples: int = Field(ge=1, description="most examples that a visitor trains for one update")
    missing: int | None = optional(
        None, "further visitors without whom the round cannot close; if absent, one for each free place", ge=0
    )
    period_end: AwareDatetime | None = optional(
        None, "only while a period keeps the round open: the time from which it closes if no visitor is missing"
    )


class Rounds(Frozen):
    """A range of rounds. It is empty if ``last`` is less than ``first``."""

    first: int = Field(ge=0, description="number of its first round")
    last: int = Field(ge=0, description="number of its last round")


class Standing(Frozen):
    """What the operator has dropped of one visitor's answers."""

    pseudonym: Name = Field(description="the visitor's name in the run's events")
    dropped: tuple[Rounds, ...] = Field(description="rounds whose answers of this visitor the newest model is without")


class SharedModel(Frozen):
    """The response to ``GET /runs/{run}/model``: the model that pages use now."""

    artifacts: Ref = Field(description="JSON object: the manifest, whose files are the same in all rounds")
    weights: Ref = Field(description="raw little-endian float32: the trained parameters")
    round: int = Field(ge=0, description="round that made them; 0 for the base model; falls if the operator goes back")
    is_open: bool = Field(description="false once the run has ended")
    places: Places | None = Field(default=None, description="only for an open run with visitors")
    answers: int | None = Field(
        default=None,
        ge=0,
        description="only with visitors: their examples in this model; without class sums, an example counts in each "
        "round that trains it, and a masked update counts as one",
    )
    trusted: int = Field(default=0, ge=0, description="only with class sums: the operator's examples in this model")
    unlearned: ClassIndices = optional((), "only once the run has ended: indices of the classes not to offer")
    awaits_score: bool = optional(False, "true while a newer model waits for its score, before pages may get it")
    standings: tuple[Standing, ...] = optional(
        (), "only with `?client=NAME`: one for the request's token, and then one for each `token_id`"
    )
