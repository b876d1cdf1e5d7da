"""Draw the result of ``fedbus audit-privacy`` as a PNG.

The audit tries to rebuild a user's images from what a run reveals. Below the verdict, the first column has the true
images. Each of three further columns has the pictures that the attack made from one update or sum of updates, with
their correlation to the true image. The run's settings are to the right of the columns.

Positions are in pixels from the top left corner. The small numbers that are added to them are gaps between texts.
"""

from __future__ import annotations

import base64
import io
import textwrap
from typing import Any

import numpy as np
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle

from fedbus.agents.core.privacy.audit import Audit
from fedbus.data.matplotlib_text import drawable, without_glyph_warnings

_INK = "#171a26"
_GREY = "#555c72"
_RED = "#b42318"
_EMPTY_FILL = "#f0f1f7"
_COLOURS = {"rebuilt": _RED, "traces": "#b4490b", "no match": _GREY}
"""The colour of a picture's caption, by how much of the true image the attack has found."""
# All lengths are in pixels.
_WIDTH = 1240
_MARGIN = 28
_SIDE = 170
"""The side of a picture."""
_COLUMN, _ROW = 214, 204
"""The distances between two columns, and between two rows."""
_DPI = 72
"""With this resolution, a point of a font is one pixel."""
_COLUMN_COUNT = 4
"""The column of the true images, and those of the three attacks."""
_TEXT_ABOVE, _TEXT_BELOW = 58, 60
"""The heights reserved for a column's title, and for its result."""
_LINE_SPACING = 1.35


def audit_picture(audit: Audit) -> bytes:
    """Return the content of the PNG file."""
    sheet = _Sheet(audit)
    title = f"{audit.user} in round {audit.round} of {audit.run}: protection {'on' if audit.is_protected else 'off'}"
    top = sheet.write(_MARGIN, _MARGIN, title, letters=110, size=21, weight="bold") + 6
    top = sheet.write(_MARGIN, top, audit.verdict, letters=140, size=16, color=_RED if audit.has_leak else _INK) + 22
    if audit.columns:
        bottom = sheet.columns(top)
        left = _MARGIN + _COLUMN_COUNT * _COLUMN + 8
        letters = 46
    else:
        # Without pictures, the settings take the whole width.
        bottom = top
        left = _MARGIN
        letters = 150
    for name, value in audit.settings:
        top = sheet.write(left, top, name, letters, weight="bold")
        top = sheet.write(left, top, value, letters) + 7
    for note in audit.notes:
        top = sheet.write(left, top + 7, note, letters + 4, size=12, color=_GREY)
    return sheet.png(max(top, bottom) + _MARGIN)


class _Sheet:
    """A figure whose coordinates are pixels from the top left corner."""

    def __init__(self, audit: Audit) -> None:
        self._audit = audit
        self._figure = Figure(dpi=_DPI)
        FigureCanvasAgg(self._figure)
        self._axes = self._figure.add_axes((0, 0, 1, 1))
        self._axes.set_axis_off()

    def write(self, left: float, top: float, text: str, letters: int, size: int = 13, **style: Any) -> float:
        """Write a text, wrapped after at most ``letters`` characters, and return the vertical position below it."""
        for line in textwrap.wrap(text, letters):
            self._axes.text(left, top + size, drawable(line), fontsize=size, **{"color": _INK, **style})
            top += _LINE_SPACING * size
        return top

    def columns(self, top: float) -> float:
        """Draw the four columns, and return the position below them."""
        audit = self._audit
        first_row = top + _TEXT_ABOVE
        below = first_row + len(audit.images) * _ROW
        self.write(_MARGIN, top, "True image", letters=30, weight="bold")
        for row, image in enumerate(audit.images):
            self._captioned(_MARGIN, first_row + row * _ROW, image.pixels, drawable(image.label, 26), _INK)
        baseline = f"the mean image, which is no secret, reaches {audit.baseline:.2f}"
        self.write(_MARGIN, below, baseline, letters=28, size=12, color=_GREY)
        for index, column in enumerate(audit.columns, 1):
            left = _MARGIN + index * _COLUMN
            below_title = self.write(left, top, column.title, letters=30, weight="bold")
            self.write(left, below_title, column.origin, letters=32, size=12, color=_GREY)
            if not column.pictures:
                height_of_all_rows = below - first_row - _ROW + _SIDE
                self._blank(left, first_row, height_of_all_rows, "nothing to attack")
            for row, picture in enumerate(column.pictures):
                score = f"{picture.correlation:.2f}: {picture.finding}"
                self._captioned(left, first_row + row * _ROW, picture.pixels, score, _COLOURS[picture.finding])
            colour = _RED if column.has_leak else _INK
            below_result = self.write(left, below, column.result, letters=26, weight="bold", color=colour)
            # The control is the same comparison with other people's images. It shows what matches by chance.
            self.write(left, below_result, column.control, letters=27, size=12, color=_GREY)
        return below + _TEXT_BELOW

    def png(self, height: float) -> bytes:
        """Return the sheet down to this position."""
        self._figure.set_size_inches(_WIDTH / _DPI, round(height) / _DPI)
        self._axes.set(xlim=(0, _WIDTH), ylim=(round(height), 0))
        stream = io.BytesIO()
        with without_glyph_warnings():
            self._figure.savefig(stream, format="png", dpi=_DPI)
        return stream.getvalue()

    def _captioned(self, left: float, top: float, pixels: str, caption: str, colour: str) -> None:
        self._picture(left, top, pixels)
        self.write(left, top + _SIDE + 4, caption, letters=30, color=colour)

    def _picture(self, left: float, top: float, pixels: str) -> None:
        """Draw an image from its bytes [height, width, channels] in base64. Without any, draw a placeholder."""
        if not pixels:
            self._blank(left, top, _SIDE, "withheld")
            return
        height = self._audit.height
        width = self._audit.width
        values = np.frombuffer(base64.b64decode(pixels), np.uint8).reshape(height, width, -1)
        scale = _SIDE / max(height, width)
        extent = (left, left + width * scale, top + height * scale, top)
        colours = np.broadcast_to(values, (height, width, 3))
        self._axes.imshow(colours, extent=extent, interpolation="nearest", aspect="auto")

    def _blank(self, left: float, top: float, height: float, text: str) -> None:
        """Draw a grey box in place of pictures, with a text in its centre."""
        self._axes.add_patch(Rectangle((left, top), _SIDE, height, color=_EMPTY_FILL))
        self.write(left + _SIDE / 2, top + height / 2 - 9, text, 30, color=_GREY, ha="center")
