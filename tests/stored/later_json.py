"""Turn a JSON file into one of a later version."""

import json
from pathlib import Path


def make_later(path: Path) -> None:
    """Give the file the next number, and a field that this version does not know."""
    fields = json.loads(path.read_bytes())
    path.write_text(json.dumps(fields | {"version": 2, "later": True}, indent=1))
