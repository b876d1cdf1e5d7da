"""Check that a browser works on this machine, by starting it once."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.tools.system.browser_home import browser_environment
from fedbus.agents.tools.system.processes import last_line
from fedbus.bus.process.files import temporary_folder

START_S = 30.0
"""Seconds in which a browser must load an empty page. It takes one to three, and much longer on a busy machine."""
NO_SANDBOX = "finds no usable sandbox"
"""Result of ``start_problem`` if Chromium cannot isolate its processes on this machine."""
_LOG_PREFIX = re.compile(r"^\[[\d:/.]+:[A-Z]+:\S+\] ")
"""Matches what Chromium writes before each message: process, thread, time, level and source file."""


@functools.cache
def start_problem(program: Path, flags: Sequence[str]) -> str:
    """Start ``program`` headless, and return why it cannot load an empty page, or an empty string if it can.

    The result continues a sentence that begins with the program's name. It is cached for the life of this process.
    """
    with temporary_folder("browser") as folder:
        argv = (str(program), *flags, f"--user-data-dir={folder / 'profile'}", "--dump-dom", "about:blank")
        page, messages = folder / "page", folder / "messages"
        # Use files, because a helper process that outlives the browser would keep a pipe open.
        with page.open("wb") as stdout, messages.open("wb") as stderr:
            try:
                process = subprocess.Popen(
                    argv,
                    stdin=subprocess.DEVNULL,
                    stdout=stdout,
                    stderr=stderr,
                    env={**os.environ, **browser_environment(folder / "profile")},
                    start_new_session=True,
                )
            except OSError as error:
                return f"cannot be started: {error.strerror}"
            try:
                code = process.wait(START_S)
            except subprocess.TimeoutExpired:
                return f"loaded no page within {START_S:g} s"
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        shown = page.read_text(errors="replace")
        return "" if "<html" in shown else _reason(f"{shown}\n{messages.read_text(errors='replace')}", code)


def _reason(output: str, code: int) -> str:
    if "No usable sandbox" in output:
        return NO_SANDBOX
    if not output.strip():
        return f"ended with code {code} and no message"
    return f'does not start and prints "{_LOG_PREFIX.sub("", last_line(output))}"'
