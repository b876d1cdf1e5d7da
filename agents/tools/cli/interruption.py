"""Notice Ctrl-C without an exception, for commands that start processes."""

from __future__ import annotations

import signal
import threading
from types import FrameType, TracebackType


class Interruption:
    """Notes the first Ctrl-C within its block, for a loop that asks for it. The second raises ``KeyboardInterrupt``.

    Python ignores a ``KeyboardInterrupt`` that is raised within some callbacks, such as those of ``os.fork``.
    ``signal.signal`` works only in the main thread. In other threads, and if the program already handles the signal,
    Ctrl-C keeps its effect.
    """

    def __init__(self) -> None:
        self._is_noted = self._is_handled = False

    def __enter__(self) -> Interruption:
        if (
            threading.current_thread() is threading.main_thread()
            and signal.getsignal(signal.SIGINT) is signal.default_int_handler
        ):
            signal.signal(signal.SIGINT, self._note)
            self._is_handled = True
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        if self._is_handled:
            signal.signal(signal.SIGINT, signal.default_int_handler)
            self._is_handled = False

    def is_noted(self) -> bool:
        """Return whether Ctrl-C was pressed."""
        return self._is_noted

    def _note(self, number: int, frame: FrameType | None) -> None:
        self._is_noted = True
        signal.signal(signal.SIGINT, signal.default_int_handler)
