"""Find the kind of problem that the coordinator learns when an error keeps a site out of a run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.bus.errors import FedbusError
from fedbus.own_code.source import OwnCodeError
from fedbus.sites.examples.memory import memory_problem
from fedbus.sites.learner import SiteProblemError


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


@contextmanager
def as_site_problem() -> Iterator[None]:
    """Turn an error of own code into SiteProblemError. The coordinator learns only its short ``problem`` code."""
    try:
        yield
    except OwnCodeError as error:
        raise SiteProblemError(error.problem, error.message, hint=error.hint) from None
