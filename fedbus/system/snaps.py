"""Recognise a program that is a snap, as Ubuntu's Chromium is.

A snap has its own ``/tmp``, and cannot read the hidden folders of the user's home.
"""

from __future__ import annotations

import contextlib
import re
from pathlib import Path

_SCRIPT_BYTES = 1 << 16
"""Bytes to read of a program, which is enough for a script that starts another."""
_STARTS_SNAP = re.compile(rb"^\s*exec \S*/snap/bin/([a-z0-9-]+)", re.MULTILINE)


def snap_folder(program: Path) -> Path | None:
    """Create and return the folder that a snap shares with its user. Return None for other programs, or without one."""
    # RuntimeError means that the account has no home. The snap then fails with its own message.
    with contextlib.suppress(OSError, RuntimeError):
        if name := _snap_name(program):
            snaps = Path.home() / "snap"
            snaps.mkdir(mode=0o700, exist_ok=True)
            folder = snaps / name / "common"
            folder.mkdir(parents=True, exist_ok=True)
            return folder
    return None


def _snap_name(program: Path) -> str:
    if program.resolve().name == "snap":
        # /snap/bin/NAME is a link to the program snap, and further links can lead to it.
        while program.readlink().name != "snap":
            program = program.parent / program.readlink()
        return program.name.partition(".")[0]
    # Ubuntu's chromium-browser is a script that starts the snap.
    with program.open("rb") as file:
        started = _STARTS_SNAP.search(file.read(_SCRIPT_BYTES))
    return started[1].decode() if started else ""
