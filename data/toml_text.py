"""Parse TOML that a user has written, within a limit on its nesting."""

from __future__ import annotations

import re
import tomllib
from contextlib import suppress
from typing import Any

from fedbus.data.encodings import decode_utf_8

MAX_TOML_DEPTH = 50
"""Most levels of tables and lists in a TOML file. Settings have about five."""
_BLANKS_AROUND_KEY = re.compile(r"^[\w \t\xa0.=-]+", re.MULTILINE)


def decode_toml(content: bytes) -> str:
    """Return the text of a TOML file. Raise UnicodeError if it is not UTF-8."""
    # Text from a web page or an e-mail can have no-break spaces around its keys, where TOML forbids them.
    return _BLANKS_AROUND_KEY.sub(lambda blanks: blanks[0].replace("\xa0", " "), decode_utf_8(content))


def parse_toml(text: str) -> dict[str, Any]:
    """Return the content of a TOML text. Raise ValueError if it is invalid, or too deeply nested for Python's stack."""
    with suppress(RecursionError):
        content = tomllib.loads(text)
        level: list[Any] = [content]
        for _ in range(MAX_TOML_DEPTH):
            values: list[Any] = []
            for outer in level:
                values += outer.values() if isinstance(outer, dict) else outer
            level = [value for value in values if isinstance(value, dict | list)]
            if not level:
                return content
    raise ValueError(f"it has more than {MAX_TOML_DEPTH} levels of tables and lists")
