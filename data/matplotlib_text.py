"""Let matplotlib draw any name from a dataset, including dollar signs and characters that its font lacks."""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Iterator

from fedbus.data.wording import short


def drawable(text: str, longest: int = 200) -> str:
    """Return the text so that matplotlib draws it literally, cut to `longest` characters.

    Control characters would make an SVG file invalid, and dollar signs would begin a formula.
    """
    plain = "".join(char if char.isprintable() else "\N{REPLACEMENT CHARACTER}" for char in " ".join(text.split()))
    return short(plain, longest).replace("$", r"\$")


@contextlib.contextmanager
def without_glyph_warnings() -> Iterator[None]:
    """Suppress matplotlib's warning for each character that the font lacks. It draws a box for such a character."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", r"Glyph \d+ ", UserWarning)
        yield
