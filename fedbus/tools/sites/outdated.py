"""Tell a site and its coordinator that a run needs a later version of fedbus at the site."""

from __future__ import annotations

from pydantic import ValidationError

from fedbus.bus.schemas.problems import describe_error
from fedbus.tools.sites.learner import SiteProblemError

_SIGNS_OF_A_LATER_VERSION = frozenset({"extra_forbidden", "literal_error", "union_tag_invalid", "enum"})
"""The names that pydantic gives to an unknown field, and to an unknown choice."""


def outdated_error(message: str) -> SiteProblemError:
    """Return the error for something that only a later version can read."""
    hint = "this site has to upgrade fedbus: see docs/sites/join.md#upgrade"
    return SiteProblemError("outdated", message, hint=hint)


def unreadable_error(message: str, error: ValidationError) -> SiteProblemError:
    """Return the error for a document of the coordinator, which is either from a later version or damaged."""
    described = f"{message}: {describe_error(error)}"
    if any(problem["type"] in _SIGNS_OF_A_LATER_VERSION for problem in error.errors()):
        return outdated_error(described)
    return SiteProblemError(
        "failed", described, hint="if the coordinator has a later version of fedbus, install that one"
    )
