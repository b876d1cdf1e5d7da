"""Tell the requester of a demo what happens. ``fedbus demo`` has the listener that prints."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.client import Bus
from fedbus.labels.label_list import LabelList
from fedbus.preparing.listener import PreparationListener
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.views.run import RunView
from fedbus.system.client_mix import ClientMix


class DemoListener(PreparationListener, ABC):
    """Shows the steps of a demo. After Ctrl-C, ``run_labeller`` and ``run_live`` raise KeyboardInterrupt."""

    @abstractmethod
    def busy(self, work: str) -> AbstractContextManager[None]:
        """Enclose slow work that has no countable items."""

    @abstractmethod
    def counting(self, work: str, total: int) -> AbstractContextManager[Callable[[int], None]]:
        """Enclose slow work. Yield a function that takes the number of finished items."""

    @abstractmethod
    def resolved(self, run: PreparedRun) -> None:
        """Report the defaults that the run has got."""

    @abstractmethod
    def notices(self, notices: list[Notice]) -> None:
        """Report what the requester should know before labels cost time or money."""

    @abstractmethod
    def expects(self, seconds: dict[str, float], config: RunConfig, mix: ClientMix) -> None:
        """Report the expected seconds of a long run, by the names of its steps."""

    @abstractmethod
    def run_live[T](self, work: Coroutine[Any, Any, T], run: str, logs: Path) -> T:
        """Carry out the steps that need the broker, and return their result."""

    @abstractmethod
    def clients_start(self, mix: ClientMix, dashboard: str, logs: Path) -> None:
        """Report the clients that are about to start, and the address of the run's page."""

    @abstractmethod
    async def follow(self, bus: Bus, run: str, logs: Path) -> RunView:
        """Show a run until it has ended, and return its last view."""

    @abstractmethod
    def about_labels(self, labels: LabelList) -> list[str]:
        """Return the advice on the run's list of labels. This is called in a thread, while the results are written."""
