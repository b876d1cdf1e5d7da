"""Read a run file: a TOML file with the settings of a run, as ``fedbus run start --config`` takes it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fedbus.data.toml_text import decode_toml, parse_toml
from fedbus.requests.parsing import RunFileError


def read_toml(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file.

    Raises:
        RunFileError: the file cannot be read, or is not valid.
    """
    try:
        return parse_toml(decode_toml(path.read_bytes()))
    except OSError as error:
        raise RunFileError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError as error:
        raise RunFileError(f"{path} is not a valid TOML file: {error}") from None
