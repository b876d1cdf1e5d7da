"""Settings of an asynchronous run, in which clients train all the time and rounds do not wait for them."""

from __future__ import annotations

from pydantic import Field

from fedbus.bus.schemas.values import Frozen

MAX_STALENESS = 10
"""Models. An update that is 10 models old still counts for 30 % with the default exponent."""


class AsynchronousSpec(Frozen):
    """When an asynchronous run makes a new model, and how much old updates count.

    Source: Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation (2022, arXiv 2106.06639), known as
    FedBuff. A run with only ``period_s`` is also called semi-synchronous.

    The staleness of an update is the number of models that were published since the one that it was trained from.
    """

    buffer: int | None = Field(
        default=None, ge=1, le=100_000, description="number of updates that make a new model; null: no such number"
    )
    period_s: float | None = Field(
        default=None,
        gt=0,
        le=86_400,
        description="seconds after which a new model is made from the updates so far, or from the next one if there "
        "are none; null: no such time",
    )
    staleness_exponent: float = Field(
        default=0.5,
        ge=0,
        le=10,
        description="the values of an update with staleness t are multiplied by (1 + t) to the power of minus this",
    )
    max_staleness: int = Field(
        default=MAX_STALENESS, ge=0, le=10_000, description="largest staleness of an update; older ones are rejected"
    )
