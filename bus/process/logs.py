"""Write the logs of all processes as readable lines or as JSON, and make untrusted or secret text safe for them."""

from __future__ import annotations

import json as json_format
import logging
import re
import sys
import time
from datetime import UTC, datetime
from typing import TextIO

from fedbus.bus.escapes import escaped as escaped
from fedbus.bus.escapes import escaped_json as escaped_json
from fedbus.bus.manual import with_local_pages

CONTEXT = ("run", "round", "user", "trace")
"""Attributes of log records that are added to the line if they are set."""
_LOGIN = re.compile(r"//[^/\s]*@")
_TOKEN = re.compile(r"(token=)[^&#/\s]+")


def configure(role: str, json: bool = False, level: int = logging.INFO) -> None:
    """Log to stderr, in place of all earlier handlers. Each line names the process's ``role``, such as "gateway"."""
    handler = _Stderr()
    handler.setFormatter(JsonFormatter(role) if json else LineFormatter(role))
    root = logging.getLogger()
    for old in list(root.handlers):
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(level)
    for verbose in ("nats", "httpx2", "httpcore2", "openai", "watchfiles"):
        logging.getLogger(verbose).setLevel(logging.WARNING)


class _Stderr(logging.StreamHandler[TextIO]):
    """Write to the current ``sys.stderr``: a live display replaces it to print log lines above itself."""

    def emit(self, record: logging.LogRecord) -> None:
        self.stream = sys.stderr
        super().emit(record)


def without_login(url: str) -> str:
    """Return an address without the user, password or token in it, so that it can be shown or logged."""
    return _TOKEN.sub(r"\1***", _LOGIN.sub("//***@", url))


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
