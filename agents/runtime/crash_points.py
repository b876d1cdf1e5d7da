"""Names of the agents' crash points. The name of each new call of ``crash_point`` must be added here.

A name consists of the agent's role and the step that it has reached. Most points lie just after a step. One that ends
in ``_put`` follows the storing of an object that no event refers to yet. One with the type of an event, such as
``round.closed``, follows its publication. ``planning``, ``closing`` and ``failing`` lie just before that decision is
published.
"""

from __future__ import annotations

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.crash_points import unknown_points

LABELLER = ("labeller.received", "labeller.decided", "labeller.published")
DISPATCHER = (
    "dispatcher.planning",
    "dispatcher.spec_put",
    "dispatcher.round.planned",
    "dispatcher.task.assigned",
    "dispatcher.round.started",
    "dispatcher.run.finished",
)
AGGREGATOR = (
    "aggregator.received",
    "aggregator.added",
    "aggregator.closing",
    "aggregator.round.closed",
    "aggregator.model_put",
    "aggregator.state_put",
    "aggregator.model.published",
)
EVALUATOR = ("evaluator.received", "evaluator.evaluated", "evaluator.details_put", "evaluator.published")
# The gateway fetches a task from the broker (delivered), and gives it to a client (leased). When the client declares
# its upload complete (committed), the gateway checks and stores the update, and publishes its event (submitted).
GATEWAY = (
    "gateway.delivered",
    "gateway.leased",
    "gateway.upload_begun",
    "gateway.chunk_written",
    "gateway.committed",
    "gateway.checked",
    "gateway.object_put",
    "gateway.submitted",
)
CLIENT = (
    "client.assigned",
    "client.trained",
    "client.upload_begun",
    "client.chunk_sent",
    "client.committed",
    "client.update_sent",
)
SHARING_POINTS = ("aggregator.sum_put", "aggregator.merged")
"""Reached only if several aggregators split a round."""
RARE_POINTS = ("aggregator.failing", "dispatcher.runs.settled", *SHARING_POINTS)
"""Not reached by a single successful run: they need a failed strategy or a lost object, many finished runs, or several
aggregators."""
PROTECTED_POINTS = (
    "helper.key_stored",
    "helper.checked",
    "helper.before_sync",
    "helper.synced",
    "helper.sent",
    "helper.key_deleted",
    "gateway.sum_put",
)
"""Reached only in protected runs."""
POINTS = (*LABELLER, *DISPATCHER, *AGGREGATOR, *EVALUATOR, *GATEWAY, *CLIENT)
"""The points of an ordinary successful run, including those of uploads in chunks."""


def check_crash_points() -> None:
    """Reject unknown names in ``FEDBUS_CRASH_AT``, because a test with a misspelled one would test nothing.

    Raises:
        FedbusError: a name is neither in this module nor in ``fedbus.bus.process.crash_points``.
    """
    known = (*POINTS, *RARE_POINTS, *PROTECTED_POINTS)
    if unknown := unknown_points(known):
        raise FedbusError(
            f"FEDBUS_CRASH_AT has unknown points: {', '.join(unknown)}", hint=f"known points: {', '.join(known)}"
        )
