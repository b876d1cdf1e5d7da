"""Define the tables of the label cache."""

from __future__ import annotations

from typing import Any

from fedbus.bus.formats import StoredFormat

type Row = tuple[Any, ...]

LABEL_CACHE = StoredFormat("the label cache", 1)
CACHE_NAME = "labels.sqlite"
TABLES = {
    # Only local models give probabilities and embeddings.
    "labels": """
        image TEXT, model TEXT, prompt TEXT, text TEXT, failure TEXT NOT NULL,
        prompt_tokens INTEGER NOT NULL, completion_tokens INTEGER NOT NULL, probabilities TEXT, embedding BLOB,
        PRIMARY KEY (image, model, prompt)
    """,
    # For each key without a server, the key with a server that uses its raw labels.
    "heirs": "model TEXT, inherited TEXT, prompt TEXT NOT NULL, PRIMARY KEY (model, inherited)",
    # The caches in stores that were copied, each as its path and its time of modification.
    "copied": "file TEXT PRIMARY KEY",
}
"""The columns of each table."""
LABEL_COLUMNS = 9
REPLACING_REFUSALS = """
ON CONFLICT DO UPDATE SET (text, failure, prompt_tokens, completion_tokens, probabilities, embedding) = (
    excluded.text, excluded.failure, excluded.prompt_tokens, excluded.completion_tokens,
    excluded.probabilities, excluded.embedding
) WHERE labels.failure = 'refused'
"""
"""The end of an insertion into ``labels``. A new raw label replaces a refusal, but no other existing one."""
