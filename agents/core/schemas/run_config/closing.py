"""The settings that say when a round closes."""

from __future__ import annotations

from fedbus.agents.core.schemas.setting import setting
from fedbus.bus.schemas.values import Frozen


class QuorumSpec(Frozen):
    """Conditions under which a round closes."""

    fraction: float = setting(
        1.0,
        "Fraction of a round's users whose updates close it. Below 1, the result depends on timing. A round "
        "also waits for every connected site.",
        gt=0,
        le=1,
        option="--quorum",
        first_screen=6,
        is_main=True,
        always_stored=True,
    )
    grace_s: float = setting(
        0.0,
        "Seconds to wait for further updates after the quorum.",
        ge=0,
        le=3_600,
        option="--grace",
        always_stored=True,
    )
    deadline_s: float = setting(
        300.0,
        "Seconds after which a round without its quorum is extended, or fails. At sites: after which a round with "
        "its quorum leaves an absent site out. With visitors: after which a silent one loses its place at the latest.",
        gt=0,
        le=86_400,
        option="--deadline",
        first_screen=7,
        always_stored=True,
    )
    extensions: int = setting(
        2,
        "How many times in a row the deadline is extended although no client made progress.",
        ge=0,
        le=100,
        always_stored=True,
    )


class AsynchronousSpec(Frozen):
    """When an asynchronous run makes a new model, and how much old updates count.

    Source: Nguyen et al., Federated Learning with Buffered Asynchronous Aggregation (2022, arXiv 2106.06639), known as
    FedBuff. A run with only ``period_s`` is also called semi-synchronous.

    The staleness of an update is the number of models that were published since the one that it was trained from.
    """

    buffer: int | None = setting(
        None,
        "Train asynchronously: make a new model from this many updates, without waiting for slow clients.",
        ge=1,
        le=100_000,
        always_stored=True,
    )
    period_s: float | None = setting(
        None,
        "Train asynchronously: make a new model after this many seconds from the updates so far, or from the next "
        "one if there are none. With visitors: close a round then with its quorum, by default 2.",
        gt=0,
        le=86_400,
        option="--period",
        always_stored=True,
    )
    staleness_exponent: float = setting(
        0.5,
        "With a buffer or period: multiply an update that is T models old by (1 + T)^-exponent.",
        ge=0,
        le=10,
        always_stored=True,
    )
    # An update that is 10 models old still counts for 30 % with the default exponent.
    max_staleness: int = setting(
        10, "With a buffer or period: reject updates that are more models old.", ge=0, le=10_000, always_stored=True
    )
