"""Name files after runs and helpers, even if the system reserves such a name, as Windows does with ``aux``."""

from __future__ import annotations

from fedbus.bus.process.systems import is_valid_name

_ESCAPE = "_"
"""No name of a run or a helper begins with this."""


def to_file_name(name: str) -> str:
    """Return the name of a file or folder for a run or a helper."""
    return name if is_valid_name(name) else _ESCAPE + name


def from_file_name(file_name: str) -> str:
    """Return the name that ``to_file_name`` was given."""
    return file_name.removeprefix(_ESCAPE)
