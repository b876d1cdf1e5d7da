"""Refuse to compute a run again after a site was withdrawn.

A withdrawal deletes what the site has sent, so the run's models no longer follow from the remaining events.
"""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.events import SiteWithdrawn
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored


class SiteWithdrawnError(FedbusError):
    """A site was [withdrawn](../sites/consortium.md#withdraw-a-site) from this run, so nobody can compute it again.

    Its reports and models still work, but a new run cannot start from a model that has learned from the site.
    """

    code = "site_withdrawn"


def check_not_withdrawn(events: Iterable[Stored]) -> None:
    """Raise SiteWithdrawnError if a withdrawal has erased some events of this run."""
    for stored in events:
        if isinstance(data := stored.event.data, SiteWithdrawn):
            raise SiteWithdrawnError(
                f"{data.run} cannot be computed again: the site {data.user} was withdrawn, and its data are deleted",
                hint="fedbus report and fedbus model export still work",
            )
