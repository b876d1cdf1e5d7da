"""Report the progress of a run's preparation to its requester.

Preparing can take minutes: it builds a model, converts files and labels examples. Python programs use this listener as
it is. Commands and the dashboard have subclasses that show progress bars.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, TypeVar

from fedbus.agents.runtime.run_control.prepared_data import PreparedData
from fedbus.agents.tools.simulation.blocking import run_to_end
from fedbus.bus.errors import FedbusError
from fedbus.data.preparing.options import Preparation
from fedbus.data.wording import Progress

T = TypeVar("T")


class PreparationListener:
    """Reports what the preparation of a run does. This class passes lines to ``say``, and shows no progress."""

    def __init__(self, say: Callable[[str], object] = lambda line: None) -> None:
        self._say = say

    def note(self, line: str) -> None:
        """Take a line about a choice, or about slow work that begins."""
        self._say(line)

    def warn(self, line: str) -> None:
        """Take a line about something that the requester may not want."""
        self.note(line)

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Enclose the build of a model. Yield a function that takes the name of each stage."""
        return nullcontext(lambda stage: None)

    def reading(self, preparation: Preparation) -> AbstractContextManager[Progress]:
        """Enclose the conversion of files into datasets. Yield a function that takes its progress."""
        self.note(f"preparing {preparation.source}")
        return _advising_prepare()

    def prepared(self, preparation: Preparation, data: PreparedData, *, has_labels: bool) -> None:
        """Take the result of that conversion. Without ``has_labels``, a labeller replaces the labels of the files."""
        if has_labels:
            for line in data.notes:
                self.note(line)
        for finding in data.manifests[0].findings:
            if has_labels or finding.kind != "labels":
                advice = " (fedbus.prepare takes such options)" if finding.options else ""
                self.warn(f"warning: {finding}{advice}")

    def run_labeller(self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Run ``work`` to its end. Pass it a function that takes the numbers of labelled examples and of all."""
        self.note("labelling the held-out examples")
        return run_to_end(work(lambda done, total: None))


@contextmanager
def _advising_prepare() -> Iterator[Progress]:
    """Tell a Python program where to pass the options of the command that an error's hint names."""
    try:
        yield lambda step, done, total: None
    except FedbusError as error:
        if "--" in error.hint:
            error.add_note('fedbus.prepare takes such options, as in data=fedbus.prepare(FILE, label="COLUMN")')
        raise
