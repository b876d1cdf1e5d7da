"""Escape control characters, so that a terminal shows the text of others and does not obey it."""

from __future__ import annotations

# The control characters of ASCII and Latin-1.
_ESCAPES = {code: f"\\x{code:02x}" for code in [*range(0x20), *range(0x7F, 0xA0)]}
_ESCAPES |= {ord("\n"): "\\n", ord("\r"): "\\r", ord("\t"): "\\t"}
# Line separators, and characters that change the direction of the text after them.
_ESCAPES |= {code: f"\\u{code:04x}" for code in (0x200E, 0x200F, *range(0x2028, 0x202F), *range(0x2066, 0x206A))}
# JSON has escaped those below the blank in its strings already. Outside of strings, they are its layout.
_JSON_ESCAPES = {code: f"\\u{code:04x}" for code in _ESCAPES if code > ord(" ")}


def escaped(text: str) -> str:
    """Escape control characters, so that text from clients cannot forge log lines or move the cursor."""
    return text.translate(_ESCAPES)


def escaped_lines(text: str) -> str:
    """Escape control characters, but keep the line breaks."""
    return "\n".join(map(escaped, text.split("\n")))


def escaped_json(text: str) -> str:
    """Return JSON with the same values, in which no control character is left for a terminal to obey."""
    return text.translate(_JSON_ESCAPES)
