"""Turn an exception of a user's Python file into an error with the line that caused it, and with advice."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from textwrap import shorten

from fedbus.artifacts.building.diagnosis import COLOUR_CODES, MAX_QUOTE_LENGTH, user_location
from fedbus.artifacts.errors import ExportError
from fedbus.bus.errors import FedbusError

_GPU_WORDS = re.compile(r"CUDA|NVIDIA|\bmps\b|\bMPS\b")
_HINTS = {
    "weights_only": "pass weights_only=False to torch.load if you trust the file",
    "no known parent package": "add an empty file __init__.py to its folder",
    "Can't get attribute": "define or import the class in this file, as the program did that saved the module",
    "No such file": "paths are relative to the current folder, or to that of this file",
    "Images.__init__()": "as in fedbus.Images(224, channels=3)",
    "Model.__init__()": "as in fedbus.Model(net, fedbus.Images(224), classes=10)",
    "module 'fedbus' has no attribute": "the input of a model is a fedbus.Images, Vectors or Text",
}
"""Hints by a part of the exception's message."""


def program_error(source: str, file: Path, error: BaseException) -> FedbusError:
    """Return the error for an exception that a program has raised. `source` names the program in the message."""
    where = user_location(error)
    if isinstance(error, FedbusError):
        # The program has passed wrong arguments to fedbus.
        return type(error)(f"{error.message}{where}", hint=error.hint)
    if isinstance(error, SystemExit):
        return ExportError(
            f"{source} ends the program{where}",
            hint="give arguments of its command line default values, or read them below if __name__ == '__main__'",
        )
    message = shorten(COLOUR_CODES.sub("", str(error)), MAX_QUOTE_LENGTH, placeholder=" …")
    return ExportError(f"{source} fails{where}: {type(error).__name__}: {message}", hint=_hint(message, file, error))


def _hint(message: str, file: Path, error: BaseException) -> str:
    """Return advice on an exception of the program, or an empty text if its cause is not a known one."""
    if isinstance(error, ImportError) and error.name:
        name = error.name.partition(".")[0]
        hidden = file.parent / f"{name}.py"
        if hidden.exists() and name in sys.modules:
            return f"rename {hidden.name}: Python has another module of this name"
        if isinstance(error, ModuleNotFoundError):
            return f"install the package that contains {name} beside fedbus, or copy {name}.py beside {file.name}"
    if _GPU_WORDS.search(message):
        return "artifacts are built on the CPU: leave out .cuda(), and pass map_location='cpu' to torch.load"
    return next((hint for part, hint in _HINTS.items() if part in message), "")
