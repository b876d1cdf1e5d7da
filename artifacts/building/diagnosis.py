"""Point the error messages of a build to the line in the model's code that caused the failure.

Most frames of a failure's traceback belong to torch or fedbus. The innermost frame outside of them is the one to
correct.
"""

from __future__ import annotations

import re
import sysconfig
from collections.abc import Iterable
from pathlib import Path
from traceback import FrameSummary, extract_tb

from fedbus.artifacts.errors import ExportError

MAX_QUOTE_LENGTH = 200
"""Longest quotation in an error message, such as a line of code, in characters."""
_LIBRARY_FOLDERS = (
    Path(__file__).parents[2],
    *(Path(sysconfig.get_path(name)) for name in ("stdlib", "purelib", "platlib")),
)
"""Folders whose code does not belong to the model: fedbus, the standard library and installed packages."""
_CODE_LINE = re.compile(r'File "([^"\n]+)", line (\d+), in .*\n\s*(.+)')
"""Matches a frame in a traceback that torch has formatted as text."""
COLOUR_CODES = re.compile(r"\x1b\[\d*m")
"""Matches the terminal colours in torch's messages, which have to be removed from quotations."""


def user_location(error: BaseException) -> str:
    """Return " in FILE, line N: `code`" for the innermost traceback frame in the model's code, or "" without one."""
    return innermost_user_location(extract_tb(error.__traceback__))


def innermost_user_location(frames: Iterable[FrameSummary]) -> str:
    """Return the `location_text` of the last of the frames that is in the model's code, or "" if none is."""
    user_frames = [frame for frame in frames if is_user_code(frame.filename)]
    return location_text(user_frames[-1]) if user_frames else ""


def frames_in(text: str) -> list[FrameSummary]:
    """Parse the frames of a traceback that is only available as text."""
    return [FrameSummary(file, int(number), "", line=code) for file, number, code in _CODE_LINE.findall(text)]


def forward_error(problem: str, error: Exception) -> ExportError:
    """Wrap an exception of a model's forward pass in an ExportError, with `problem`, the location and its message."""
    hint = "correct the model's code, or the input declared in fedbus.Model"
    return ExportError(f"{problem}{user_location(error)}: {type(error).__name__}: {error}", hint=hint)


def location_text(frame: FrameSummary) -> str:
    """Return a code location as " in FILE, line N: `code`", to append to an error message."""
    code = (frame.line or "").strip()[:MAX_QUOTE_LENGTH]
    return f" in {Path(frame.filename).name}, line {frame.lineno or 0}: `{code}`"


def is_user_code(file: str) -> bool:
    """Return whether a source file belongs neither to fedbus, nor to Python or an installed package."""
    # Code without a file has a name such as <string>.
    return not file.startswith("<") and not any(Path(file).is_relative_to(folder) for folder in _LIBRARY_FOLDERS)
