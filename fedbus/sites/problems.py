"""Find the kind of problem that the coordinator learns when an error keeps a site out of a run."""

from __future__ import annotations

from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.bus.errors import FedbusError
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.memory import memory_problem


def as_problem(error: Exception) -> SiteProblemError:
    """Convert any error into a problem, whose kind the coordinator may learn."""
    match error:
        case SiteProblemError():
            return error
        case ProtectionRefusedError() | StatementError():
            return SiteProblemError("unprotected", error.message, hint=error.hint)
        case MemoryError():
            return memory_problem("this run")
        case FedbusError():
            return SiteProblemError("failed", error.message, hint=error.hint)
    return SiteProblemError("failed", f"{type(error).__name__}: {error}")
