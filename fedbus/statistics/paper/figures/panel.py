"""Draw lines, areas and texts. They are styled with attributes, so that a file needs no style sheet."""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable, Sequence
from itertools import groupby

from fedbus.statistics.paper.markup import Markup, element

Point = tuple[float, float]
TEXT, SOFT, GRID, ACCENT = "#171a26", "#555c72", "#dfe2ec", "#4a3fdc"
COLOURS = (ACCENT, "#b4490b", "#0a7a52", "#a3257f", "#146c94", "#6b6300")
"""The colours on paper. style.css replaces each in a dark colour scheme."""
DASHES = "4 3"
FONT_SIZE = 12
LINE = 16
GAP = 10
WIDE, NARROW = 760, 330
"""The widths for print and for a phone. Across a journal's page of 180 mm, the first has text of 8 points."""
TALLEST = 880
"""A taller panel would not fit on a printed page with its caption."""
BOLDER = 1.15
"""Bold text is at most about this many times as wide."""
_FONT = {"font_family": "Helvetica, Arial, sans-serif", "font_size": str(FONT_SIZE)}


def text_width(text: str) -> float:
    """Estimate a text's width in DejaVu Sans. Linux often takes that for Helvetica, and it is much wider."""
    return FONT_SIZE * sum(map(_letter_width, text))


def _letter_width(letter: str) -> float:
    if letter in " .,:;'ijlI":
        return 0.32
    if letter in "!()[]/-frt²³":
        return 0.4
    if letter in "+−×=≠<>≤≥~^#&w":
        return 0.84
    if letter in "mMW%@…" or unicodedata.east_asian_width(letter) in "WF":
        return 1.0
    return 0.76 if letter.isupper() else 0.64


def wrapped(text: str, room: float) -> list[str]:
    """Break a text into lines, between words where that is possible."""
    lines = [""]
    for word in text.split():
        if lines[-1] and text_width(f"{lines[-1]} {word}") > room:
            lines.append("")
        for letter in f" {word}" if lines[-1] else word:
            if lines[-1] and text_width(lines[-1] + letter) > room:
                lines.append("")
            lines[-1] += letter
    return lines


class Panel:
    """A drawing that grows downwards. Whoever draws on it increases its ``height``."""

    def __init__(self, width: float) -> None:
        self.width = width
        self.height = 0.0
        self.marks: list[Markup] = []

    def text(self, x: float, y: float, text: str, anchor: str = "start", **style: str | None) -> None:
        """Write one line, whose middle is at ``y``."""
        baseline = y + FONT_SIZE / 3
        self.marks.append(element("text", text, x=x, y=baseline, text_anchor=anchor, **{"fill": TEXT, **style}))

    def paragraph(self, x: float, text: str, room: float, anchor: str = "start", **style: str | None) -> None:
        """Add a text at the bottom, in as many lines as it needs."""
        for line in wrapped(text, room / BOLDER if style.get("font_weight") else room):
            self.text(x, self.height + LINE / 2, line, anchor, **style)
            self.height += LINE

    def line(self, points: Iterable[Point], colour: str = SOFT, width: float = 1, dashes: str | None = None) -> None:
        """Connect points."""
        path = _path(points)
        self.marks.append(
            element("path", d=path, fill="none", stroke=colour, stroke_width=width, stroke_dasharray=dashes)
        )

    def area(self, points: Iterable[Point], colour: str = ACCENT, opacity: float | None = None) -> None:
        """Fill a polygon."""
        self.marks.append(element("path", d=f"{_path(points)}Z", fill=colour, fill_opacity=opacity))

    def square(self, x: float, y: float, side: float) -> None:
        """Mark an estimate."""
        self.marks.append(element("rect", x=x - side / 2, y=y - side / 2, width=side, height=side, fill=ACCENT))

    def svg(self) -> Markup:
        """Return the panel for a page."""
        box = f"0 0 {self.width:g} {self.height:g}"
        return element("svg", *self.marks, width=self.width, height=self.height, viewBox=box, **_FONT)


def _path(points: Iterable[Point]) -> str:
    rounded = (f"{x:.1f} {y:.1f}" for x, y in points)
    return "M" + "L".join(point for point, _ in groupby(rounded))


def svg_file(title: str, caption: str, panels: Sequence[Panel]) -> str:
    """Stack panels into one file, with a white background and a margin."""
    width = max(panel.width for panel in panels) + 2 * GAP
    height: float = GAP
    stacked = []
    for panel in panels:
        stacked.append(element("g", *panel.marks, transform=f"translate({GAP} {height:g})"))
        height += panel.height + GAP
    return element(
        "svg",
        element("title", title),
        element("desc", caption),
        element("rect", width=width, height=height, fill="#fff"),
        *stacked,
        class_="fedbus",
        xmlns="http://www.w3.org/2000/svg",
        width=width,
        height=height,
        viewBox=f"0 0 {width:g} {height:g}",
        **_FONT,
    )
