"""Report the progress of a run's preparation to its requester.

Preparing can take minutes: it builds a model, converts files and labels examples. Python programs use this listener as
it is. Commands and the dashboard have subclasses that show progress bars.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.blocking import run_to_end
from fedbus.data.preparing.options import Preparation
from fedbus.data.wording import Progress, number_of, some_of
from fedbus.preparing.datasets.folder import PreparedData


class PreparationListener:
    """Reports what the preparation of a run does. This class passes lines to ``say``, and shows no progress."""

    lists_skipped_files = False
    """Whether ``prepared`` lists all that gave no example, so that no notice of the run has to."""

    def __init__(self, say: Callable[[str], object] = lambda line: None) -> None:
        self._say = say

    def note(self, line: str) -> None:
        """Report a choice that the preparation has made, or slow work that begins."""
        self._say(line)

    def warn(self, line: str) -> None:
        """Report something that the requester may not want."""
        self.note(line)

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Enclose the build of a model. Yield a function that takes the name of each stage."""
        return nullcontext(lambda stage: None)

    def reading(self, preparation: Preparation) -> AbstractContextManager[Progress]:
        """Enclose the conversion of files into datasets. Yield a function of the step, its done items and its total."""
        self.note(f"preparing {preparation.source}")
        return _advising_prepare()

    def prepared(self, preparation: Preparation, data: PreparedData, *, has_labels: bool) -> None:
        """Report the guesses and the warnings of a finished conversion of files into datasets.

        If ``has_labels`` is false, a labeller will replace the labels of the files, so faults of these do not matter.
        """
        if has_labels:
            for line in data.notes:
                self.note(line)
        elif skipped := [entry.source for manifest in data.manifests for entry in manifest.skipped]:
            self.note(f"skipped {number_of(len(skipped), 'files')}: {some_of(skipped)}")
        # The first manifest is that of the training data.
        for finding in data.manifests[0].findings:
            if has_labels or finding.kind != "labels":
                advice = " (fedbus.prepare takes such options)" if finding.options else ""
                self.warn(f"warning: {finding}{advice}")

    def run_labeller[T](self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Label the held-out examples by running the coroutine function ``work``, and return its result.

        ``work`` takes a callback for its progress, which it calls with the number of labelled examples and their total.
        """
        self.note("labelling the test examples")
        return run_to_end(work(lambda done, total: None))


@contextmanager
def _advising_prepare() -> Iterator[Progress]:
    """Yield a callback that ignores progress, and adapt the errors of the block to Python programs.

    The hint of an error may advise an option such as ``--label``. A program has no command line, so a note is added
    that shows the matching argument of ``fedbus.prepare``.
    """
    try:
        yield lambda step, done, total: None
    except FedbusError as error:
        if "--" in error.hint:
            error.add_note('fedbus.prepare takes such options, as in data=fedbus.prepare(FILE, label="COLUMN")')
        raise
