"""Reword the advice to leave a table's column out. A terminal has ``--without`` for that, and the form a checkbox."""

from __future__ import annotations

import re
import shlex

_OPTION = r"--without (?:'[^']*'|\"[^\"]*\"|[^\s'\"])+"
"""The option with a name that is quoted for a shell."""
_CARD = "under “Columns”"


def for_checkboxes(advice: str) -> str:
    """Return a note or a finding's advice for the page that lists the table's columns."""
    advice = re.sub(r"with --without$", _CARD, advice)
    advice = re.sub(rf"add ({_OPTION}(?: {_OPTION})*)$", _untick, advice)
    # The column of the users has a field of its own.
    return re.sub(rf"; {_OPTION} ignores them$", "", advice)


def for_unread_file(hint: str) -> str:
    """Return the hint of an error, after which the page lists no columns."""
    return re.sub(rf"(?<= out): {_OPTION}$", " of the file", hint)


def _untick(options: re.Match[str]) -> str:
    names = shlex.split(options[1])[1::2]
    return f"untick {', '.join(names)} {_CARD}"
