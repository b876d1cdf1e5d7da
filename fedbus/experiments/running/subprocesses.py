"""Manage the child processes of an experiment: one for each run, and one for the dashboard of a sweep."""

from __future__ import annotations

import gc
import multiprocessing
import os
import signal
import threading
import time
import warnings
from collections.abc import Callable
from multiprocessing.process import BaseProcess
from typing import Any

from fedbus.simulation.workers.elastic import START_METHOD

PARENT_CHECK_S = 1.0
"""Seconds between checks whether the parent process still runs. After it has ended, the result has no use."""


def start_child(function: Callable[..., None], *arguments: object, daemon: bool | None = None) -> BaseProcess:
    """Call a function in a new process that ignores Ctrl-C, and ends when this process ends, however that happens."""
    context: Any = multiprocessing.get_context(START_METHOD)
    process: BaseProcess = context.Process(target=_run_child, args=(os.getpid(), function, *arguments), daemon=daemon)
    with warnings.catch_warnings():
        # Python warns of a fork while any other thread runs. The progress display has one, which the child never uses.
        warnings.simplefilter("ignore", DeprecationWarning)
        process.start()
    return process


def _run_child(parent: int, function: Callable[..., None], *arguments: object) -> None:
    """Call the function in the child process, and exit as soon as the process with the ID ``parent`` is gone."""

    def end_with_parent() -> None:
        # An orphan is adopted by another process, which changes its parent's ID.
        while os.getppid() == parent:
            time.sleep(PARENT_CHECK_S)
        os._exit(1)

    # Inherited garbage may contain native objects with threads. A forked process lacks these threads, and can crash if
    # it frees such an object. So the garbage collector must leave all inherited objects alone.
    gc.freeze()
    # Ctrl-C reaches all processes of the terminal. The parent ends this one itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    threading.Thread(target=end_with_parent, daemon=True).start()
    function(*arguments)
