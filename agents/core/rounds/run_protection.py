"""Choose the server's rules that differ between plain and protected runs.

The client's counterpart is in ``fedbus.agents.core.privacy.client_uploads``.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.privacy_budget import AnonymousBudget, Budget, OneTaskBudget, PrivacyBudget, UsersOfRound
from fedbus.agents.core.rounds.update_checks import (
    Expected,
    UpdateRefusedError,
    check_metrics,
    check_size,
    check_values,
)
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import UpdateMetrics, blank_metrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import FedbusError


class NoSingleUpdatesError(FedbusError):
    """The run used secure aggregation, so its recording has only the sum of each round.

    `fedbus replay --strategy` works with strategies that need only this sum. For the rest, simulate a plain run.
    """

    code = "no_single_updates"

    def __init__(self, wanted: str) -> None:
        super().__init__(
            f"{wanted} needs single updates. This recording has none: that is the purpose of secure aggregation",
            hint="simulate the run without protection, with --equal-weights",
        )


class Protection:
    """The interface, with the rules of a plain run: the server sees every update.

    Attributes:
        helpers: the names of the run's helpers, in the order of an update's seals.
        has_reports: whether each upload contains its user's accuracy and loss, of which the run publishes the means.
        why_statistics_are_clipped: explains to the operator what clipping does to the statistics of batch norms.
    """

    helpers: tuple[str, ...] = ()
    has_reports = False
    why_statistics_are_clipped = "they count towards the norm to which updates are clipped"

    def new_budget(self, started: RunStarted, assigned: UsersOfRound) -> Budget:
        """Return the rules for how often each user may be selected. ``assigned`` returns the users of a round."""
        config = started.config
        counts_once = config.learning.accumulates and not config.population.keeps_examples
        return OneTaskBudget(started, assigned) if counts_once else Budget(started)

    def admits(self, *, can_mask: bool) -> bool:
        """Return whether a client may get tasks, depending on whether it is able to mask its updates."""
        return True

    def check_seals(self, seals: Sequence[str]) -> None:
        """Raise ``UpdateRefusedError`` unless an update has one seal for each helper. Only helpers can open them."""
        if len(seals) != len(self.helpers):
            raise UpdateRefusedError(
                "seal", f"an update has one seal for each helper of its run: {len(self.helpers)}, not {len(seals)}"
            )

    def check_metrics(self, metrics: UpdateMetrics, expected: Expected, *, has_predictions: bool = True) -> None:
        """Raise ``UpdateRefusedError`` unless the metrics fit their task."""
        check_metrics(metrics, expected, has_predictions=has_predictions)

    def check_values(self, data: Buffer | None, size: int, expected: Expected) -> float | None:
        """Return the L2 norm of an update of ``size`` bytes, or None if its values cannot be read.

        ``data`` is None if a recording lacks the bytes. An invalid update raises ``UpdateRefusedError``.
        """
        if expected.config.sends_sums:
            # Sums can be any integers.
            check_size(size, expected, limit=size)
            return None
        return None if data is None else check_values(data, expected)

    def public[T](self, measured: T) -> T | None:
        """Return a measurement that depends on one user's examples, such as a duration, or None if it is secret."""
        return measured

    def public_metrics(self, metrics: UpdateMetrics) -> UpdateMetrics:
        """Return the metrics of an update as events may have them."""
        return metrics

    def require_single_updates(self, wanted: str) -> None:
        """Raise ``NoSingleUpdatesError`` if the server has only sums. ``wanted`` names what needs more."""


class _Masked(Protection):
    """The rules of a protected run: the server sees only the noisy sum of a round."""

    why_statistics_are_clipped = "secure aggregation has to clip them and add any noise, as they reveal data too"

    def __init__(self, helpers: tuple[str, ...], *, has_reports: bool = True) -> None:
        self.helpers = helpers
        self.has_reports = has_reports

    def new_budget(self, started: RunStarted, assigned: UsersOfRound) -> Budget:
        if started.config.population.keeps_coming:
            return AnonymousBudget(started, assigned)
        return PrivacyBudget(started, assigned)

    def admits(self, *, can_mask: bool) -> bool:
        return can_mask

    def check_metrics(self, metrics: UpdateMetrics, expected: Expected, *, has_predictions: bool = True) -> None:
        if metrics != self.public_metrics(metrics):
            raise UpdateRefusedError(
                "metrics", "the metrics of a masked update have 1 example and no other measurement"
            )

    def check_values(self, data: Buffer | None, size: int, expected: Expected) -> None:
        """Check only that the size is the expected one, because masked values look random."""
        check_size(size, expected, limit=size)

    def public(self, measured: object) -> None:
        return None

    def public_metrics(self, metrics: UpdateMetrics) -> UpdateMetrics:
        return blank_metrics(metrics.platform)

    def require_single_updates(self, wanted: str) -> None:
        raise NoSingleUpdatesError(wanted)


_PLAIN_PROTECTION = Protection()
STRICTEST_PROTECTION: Protection = _Masked(helpers=())
"""Stands for the protection of a run whose start has not been read yet."""


def protection_of(config: RunConfig) -> Protection:
    """Return the rules of a run with these settings. They keep no state."""
    if config.protection is None:
        return _PLAIN_PROTECTION
    # A user that sends sums trains nothing, and so has no loss to report.
    return _Masked(config.protection.helpers, has_reports=not config.sends_sums)
