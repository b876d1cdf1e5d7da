"""Draw a QR code as text."""

from __future__ import annotations

from itertools import zip_longest

_BLOCKS = {(0, 0): " ", (1, 0): "▀", (0, 1): "▄", (1, 1): "█"}
"""The character for two cells above each other, of which 1 is dark. That makes the cells about square."""


def qr_rows(text: str) -> list[str]:
    """Return the lines of a QR code with its margin, for dark characters on a light background."""
    # Imported here, because it loads slowly, and most commands do not need it.
    import segno

    rows = [list(row) for row in segno.make_qr(text).matrix_iter()]
    pairs = zip_longest(rows[::2], rows[1::2], fillvalue=[0] * len(rows))
    return ["".join(_BLOCKS[cells] for cells in zip(upper, lower, strict=True)) for upper, lower in pairs]
