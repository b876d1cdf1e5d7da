"""Write a site's log to its terminal, so that no quoted text can forge a line."""

from __future__ import annotations

import logging

from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.logs import escaped


def print_logs() -> None:
    """Send the site's log to the terminal."""
    handler = logging.StreamHandler()
    handler.setFormatter(_Lines("%(asctime)s  %(message)s", "%H:%M:%S"))
    logging.basicConfig(level=logging.WARNING, handlers=[handler], force=True)
    logging.getLogger("fedbus.sites").setLevel(logging.INFO)


class _Lines(logging.Formatter):
    """Writes the time and the message. It escapes control characters, because messages can quote the coordinator."""

    def format(self, record: logging.LogRecord) -> str:
        text = with_local_pages(super().format(record))
        # A traceback has several lines. With the indent, a line break in a cell cannot forge a line of the log.
        return "\n    ".join(map(escaped, text.split("\n")))
