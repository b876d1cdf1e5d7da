"""Provide the undisturbed reference run, and collect the survived disturbances for a table at the end."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

import pytest
import pytest_asyncio

from fedbus.system import local_system
from tests.chaos.system import Outcome, complete, small
from tests.commands import launcher
from tests.commands.conftest import warm_launcher as warm_launcher
from tests.conftest import SURVIVED

RUNS = 20


@dataclass(frozen=True)
class Survived:
    """A disturbance, and the run that still produced the same model."""

    what: str
    outcome: Outcome

    def cells(self) -> tuple[str, str, str, str]:
        """Return a row of the table at the end of the tests."""
        restarts = sum(self.outcome.restarts.values())
        return (
            self.what,
            f"{self.outcome.seconds:5.1f} s",
            f"{restarts} restarts",
            f"model {self.outcome.model[:12]}",
        )


Undisturbed = Callable[[str], Awaitable[Outcome]]


@pytest.fixture(scope="session")
def undisturbed_with(tmp_path_factory: pytest.TempPathFactory) -> Undisturbed:
    """Return the undisturbed run of a strategy. Each strategy runs only once per session."""
    outcomes: dict[str, Outcome] = {}

    async def run(strategy: str) -> Outcome:
        if strategy not in outcomes:
            folder = tmp_path_factory.mktemp("undisturbed") / "system"
            # Fixtures of the session run before ``warm_launcher``.
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(local_system, "launcher", launcher.warm_launcher)
                outcomes[strategy] = _sound(await complete(folder, config=small(strategy=strategy)))
        return outcomes[strategy]

    return run


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def undisturbed(undisturbed_with: Undisturbed) -> Outcome:
    """Return the undisturbed run of the default strategy."""
    return await undisturbed_with("fedavg")


def _sound(outcome: Outcome) -> Outcome:
    assert outcome.status == "completed"
    assert outcome.verdict.problems == []
    assert outcome.restarts == {}
    return outcome


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--runs", type=int, default=RUNS, help="number of consecutive runs on a cluster")


@pytest.fixture
def runs(request: pytest.FixtureRequest) -> int:
    """Return the number of consecutive runs on a cluster."""
    return int(request.config.getoption("--runs", RUNS))


@pytest.fixture
def survived(request: pytest.FixtureRequest) -> Iterator[list[Survived]]:
    """Yield a list to which tests add survived disturbances, for the table at the end."""
    entries: list[Survived] = []
    yield entries
    request.node.user_properties += [(SURVIVED, entry.cells()) for entry in entries]
