"""Write the elements of HTML and SVG so that every text stays text."""

from __future__ import annotations

from html import escape

from fedbus.data.wording import one_line


class Markup(str):
    """HTML or SVG in which all texts are escaped already."""


def element(tag: str, *children: str, **attributes: str | float | None) -> Markup:
    """Return an element, and escape all that is not ``Markup``. Write ``class_`` and ``font_size`` for such names."""
    opening = [tag]
    for name, value in attributes.items():
        if value is not None:
            text = _escaped(value) if isinstance(value, str) else f"{value:g}"
            opening.append(f'{name.rstrip("_").replace("_", "-")}="{text}"')
    content = "".join(child if isinstance(child, Markup) else _escaped(child) for child in children)
    return Markup(f"<{' '.join(opening)}>{content}</{tag}>")


def _escaped(text: str) -> str:
    # XML forbids control characters, and a mark of direction would reverse the numbers after it.
    return escape(one_line(text))
