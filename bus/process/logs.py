"""Write the logs of all processes as readable lines or as JSON, and make untrusted or secret text safe for them."""

from __future__ import annotations

import json as json_format
import logging
import re
import sys
import time
from datetime import UTC, datetime
from typing import TextIO

from fedbus.bus.manual import with_local_pages

CONTEXT = ("run", "round", "user", "trace")
"""Attributes of log records that are added to the line if they are set."""
_LOGIN = re.compile(r"//[^/\s]*@")
_TOKEN = re.compile(r"(token=)[^&#/\s]+")
# The control characters of ASCII and Latin-1.
_ESCAPES = {code: f"\\x{code:02x}" for code in [*range(0x20), *range(0x7F, 0xA0)]}
_ESCAPES |= {ord("\n"): "\\n", ord("\r"): "\\r", ord("\t"): "\\t"}
# Line separators, and characters that change the direction of the text after them.
_ESCAPES |= {code: f"\\u{code:04x}" for code in (0x200E, 0x200F, *range(0x2028, 0x202F), *range(0x2066, 0x206A))}
# JSON has escaped those below the blank in its strings already. Outside of strings, they are its layout.
_JSON_ESCAPES = {code: f"\\u{code:04x}" for code in _ESCAPES if code > ord(" ")}


def configure(role: str, json: bool = False, level: int = logging.INFO) -> None:
    """Log to stderr, in place of all earlier handlers. Each line names the process's ``role``, such as "gateway"."""
    handler = _Stderr()
    handler.setFormatter(JsonFormatter(role) if json else LineFormatter(role))
    root = logging.getLogger()
    for old in list(root.handlers):
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(level)
    for verbose in ("nats", "httpx", "httpcore", "httpx2", "httpcore2", "openai", "watchfiles"):
        logging.getLogger(verbose).setLevel(logging.WARNING)


class _Stderr(logging.StreamHandler[TextIO]):
    """Write to the current ``sys.stderr``: a live display replaces it to print log lines above itself."""

    def emit(self, record: logging.LogRecord) -> None:
        self.stream = sys.stderr
        super().emit(record)


def without_login(url: str) -> str:
    """Return an address without the user, password or token in it, so that it can be shown or logged."""
    return _TOKEN.sub(r"\1***", _LOGIN.sub("//***@", url))


def escaped(text: str) -> str:
    """Escape control characters, so that text from clients cannot forge log lines or move the cursor."""
    return text.translate(_ESCAPES)


def escaped_json(text: str) -> str:
    """Return JSON with the same values, in which no control character is left for a terminal to obey."""
    return text.translate(_JSON_ESCAPES)


class LineFormatter(logging.Formatter):
    """``HH:MM:SS role  message  run=… round=… user=…``, with tracebacks on the lines below."""

    def __init__(self, role: str) -> None:
        super().__init__()
        self._role = role

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one line, with its traceback below."""
        level = "" if record.levelno <= logging.INFO else f"{record.levelname}: "
        clock = time.strftime("%H:%M:%S", time.localtime(record.created))
        message = with_local_pages(record.getMessage())
        parts = [f"{clock} {self._role:<10} {level}{escaped(message)}"]
        parts += [f"{key}={escaped(str(value))}" for key, value in _context(record).items()]
        line = "  ".join(parts)
        traceback = self.formatException(record.exc_info).split("\n") if record.exc_info else []
        return "\n".join([line, *map(escaped, traceback)])


class JsonFormatter(logging.Formatter):
    """One JSON object per line: time, level, role, logger, message, context, and the traceback as one string."""

    def __init__(self, role: str) -> None:
        super().__init__()
        self._role = role

    def format(self, record: logging.LogRecord) -> str:
        """Return the record as one JSON object."""
        fields = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "role": self._role,
            "logger": record.name,
            "message": with_local_pages(record.getMessage()),
            **_context(record),
        }
        if record.exc_info:
            fields["traceback"] = self.formatException(record.exc_info)
        return json_format.dumps(fields, default=str)


def _context(record: logging.LogRecord) -> dict[str, object]:
    values = {key: getattr(record, key, None) for key in CONTEXT}
    return {key: value for key, value in values.items() if value is not None}
