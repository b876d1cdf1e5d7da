"""Take the raw labels of unnumbered caches into today's, and name the keys under which those were stored.

Their tables are emptied, but stay. A version that still runs would take a missing table for damage, and clear the file.
The next opening migrates the rows that it has added.
"""

from __future__ import annotations

import hashlib
import json
import logging
import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

from fedbus.agents.labeller.cache_tables import CACHE_NAME, REPLACING_REFUSALS, Row
from fedbus.agents.labeller.costs import read_models
from fedbus.agents.labeller.prompt import Prompt
from fedbus.agents.labeller.settings import LabellerSettings

UNNUMBERED_TABLES = {
    "answers": ("text", "failure", "prompt_tokens", "completion_tokens"),
    "probabilities": ("probabilities", "embedding"),
    "refusals": (),
}
"""The columns of each table that follow its key. The first versions had only ``answers``."""
_KEY = ("image", "model", "prompt")
# Two kinds of rows are dropped. A refusal that `refusals` does not list may have been a used-up token limit. And a
# local model's raw labels need probabilities. Only its prompt has no hyphen.
_TAKE_IN = f"""
INSERT OR IGNORE INTO labels
SELECT answers.*, probabilities, embedding
FROM answers LEFT JOIN probabilities USING (image, model, prompt) LEFT JOIN refusals USING (image, model, prompt)
WHERE (failure != 'refused' OR refusals.image IS NOT NULL) AND (prompt GLOB '*-*' OR probabilities IS NOT NULL)
{REPLACING_REFUSALS}
"""
_SOLD_MODELS = re.compile(r"(?:^|[/:.])(?:(?:chat)?gpt-\d|o\d\b|claude-|gemini-)", re.IGNORECASE)
"""Models without public weights. A local server with such a model is a proxy for a paid API."""
# The first versions hashed their prompt into the key. These are its parts, which must never change.
_FIRST_UNKNOWN = "I don't know"
_FIRST_INSTRUCTIONS = (
    "You label images for training a classifier. For each image choose the one class that names what it shows, and "
    "write the class exactly as given. If no class fits, or you cannot tell, write: I don't know\n"
    "Classes, one a line:\n"
)
_FIRST_MAX_ENUM = 200
log = logging.getLogger(__name__)


def has_unnumbered_rows(database: sqlite3.Connection) -> bool:
    """Return whether there is anything to take in."""
    tables = database.execute("SELECT 1 FROM sqlite_schema WHERE name = 'answers'").fetchall()
    return bool(tables and database.execute("SELECT 1 FROM answers LIMIT 1").fetchall())


def take_in_unnumbered(database: sqlite3.Connection) -> int:
    """Move the valid rows to the table ``labels`` within the caller's transaction, and return their number."""
    if not has_unnumbered_rows(database):
        return 0
    create_unnumbered_tables(database)
    count = database.execute(_TAKE_IN).rowcount
    for table in UNNUMBERED_TABLES:
        database.execute(f"DELETE FROM {table}")
    return count


def create_unnumbered_tables(database: sqlite3.Connection) -> None:
    """Create those that are missing, so that rows from any source can be taken in alike."""
    for table, columns in UNNUMBERED_TABLES.items():
        listed = ", ".join((*_KEY, *columns))
        database.execute(f"CREATE TABLE IF NOT EXISTS {table} ({listed}, PRIMARY KEY (image, model, prompt))")


def unnumbered_among(found: Iterable[Row]) -> dict[str, list[Row]]:
    """Return the rows from the pages of a damaged file that are as wide as an unnumbered table, by its name."""
    tables = {len(_KEY) + len(columns): table for table, columns in UNNUMBERED_TABLES.items()}
    rows: dict[str, list[Row]] = {}
    for row in found:
        if len(row) in tables:
            rows.setdefault(tables[len(row)], []).append(row)
    return rows


def copy_from_store(cache: sqlite3.Connection, store: Path) -> None:
    """Copy the paid raw labels that the first versions kept in the store, and log their number.

    That file is not changed, and is copied again only if it has changed. So what the operator deletes stays deleted.
    """
    earlier = store / CACHE_NAME
    if not earlier.is_file():
        return
    file = f"{earlier.absolute()} {earlier.stat().st_mtime_ns}"
    try:
        with closing(sqlite3.connect(f"{earlier.absolute().as_uri()}?mode=ro", uri=True)) as old, cache:
            # The operator may keep today's cache in the store.
            if not has_unnumbered_rows(old) or cache.execute("SELECT 1 FROM copied WHERE file = ?", (file,)).fetchall():
                return
            models = [model for (model,) in old.execute("SELECT DISTINCT model FROM answers ORDER BY model")]
            cache.execute("INSERT OR IGNORE INTO copied VALUES (?)", (file,))
            create_unnumbered_tables(cache)
            answers = old.execute("SELECT * FROM answers")
            cache.executemany("INSERT OR IGNORE INTO answers VALUES (?, ?, ?, ?, ?, ?, ?)", answers)
            added = take_in_unnumbered(cache)
    except sqlite3.Error as error:
        log.warning("cannot read the paid answers of an older version in %s: %s", earlier, error)
        return
    if added:
        message = "copied %d paid answers of an older version from %s; runs use them with --label-model %s"
        log.info(message, added, earlier, " or ".join(models))


def first_key(prompt: Prompt, model: str, settings: LabellerSettings) -> str | None:
    """Return the key of the first versions' raw labels for this question, or None if they must not be used."""
    # The first prompt had no descriptions.
    if prompt.described or not _trusts_first_labels(model, settings):
        return None
    raw_label: dict[str, object] = {"type": "string"}
    if len(prompt.names) <= _FIRST_MAX_ENUM:
        raw_label["enum"] = list(dict.fromkeys((*prompt.names, _FIRST_UNKNOWN)))
    schema = {
        "type": "object",
        "properties": {"image_1": {"$ref": "#/$defs/class"}},
        "required": ["image_1"],
        "additionalProperties": False,
        "$defs": {"class": raw_label},
    }
    question = json.dumps([_FIRST_INSTRUCTIONS + "\n".join(prompt.names), schema, prompt.detail])
    return f"1-{prompt.detail}-{hashlib.sha256(question.encode()).hexdigest()[:16]}"


def _trusts_first_labels(model: str, settings: LabellerSettings) -> bool:
    """Return whether to use the raw labels of the first versions, which sent several images to any server.

    A self-hosted server may have dropped some images, and the cache does not show which. Asking it again is free. Paid
    APIs refuse what does not fit, so any sign of payment keeps the raw labels.
    """
    is_hosted = urlsplit(settings.openai_base_url or "").scheme == "https"
    has_price = bool(read_models(settings.prices).facts(model).input)
    is_sold = _SOLD_MODELS.search(model) is not None
    return settings.server_sees_all or is_hosted or has_price or is_sold
