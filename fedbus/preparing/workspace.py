"""Provide folders and report messages while ``RunPreparer`` turns requests into runs that are ready to start."""

from __future__ import annotations

import atexit
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from fedbus.bus.process.systems import create_private_folder
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.preparing.listener import PreparationListener


class Workspace:
    """The folders and the listener that all requests of one ``RunPreparer`` share.

    An experiment prepares many similar runs, so ``note_once`` and ``warn_once`` drop repeated messages.

    Args:
        listener: shows notes, warnings and progress to the person who starts the run.
        data_folder: a lasting folder for the files of a single request, or None for temporary folders.
    """

    def __init__(self, listener: PreparationListener, data_folder: Path | None) -> None:
        self.listener = listener
        self._data_folder = data_folder
        self._temporary = ExitStack()
        self._reported: set[str] = set()

    @property
    def is_temporary(self) -> bool:
        """Whether the folders are deleted by ``close``, or when the program ends."""
        return self._data_folder is None

    def new_folder(self) -> Path:
        """Return a folder for the datasets or the first model of a request."""
        if self._data_folder:
            # An existing folder may be the operator's own, which keeps its permissions.
            create_private_folder(self._data_folder)
            return self._data_folder
        atexit.register(self._temporary.close)
        return self._temporary.enter_context(temporary_folder("data"))

    def close(self) -> None:
        """Delete the temporary folders."""
        self._temporary.close()

    def note_once(self, line: str) -> None:
        """Pass a note to the listener, unless an earlier request had the same."""
        self._once(self.listener.note, line)

    def warn_once(self, line: str) -> None:
        """Pass a warning to the listener, unless an earlier request had the same."""
        self._once(self.listener.warn, line)

    def _once(self, report: Callable[[str], None], line: str) -> None:
        if line not in self._reported:
            self._reported.add(line)
            report(line)
