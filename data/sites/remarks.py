"""Carry what the merging of summaries has to tell the analyst, and word the edits of `schema.json` that it proposes."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import NamedTuple

from fedbus.data.wording import Note, listed


class Remarks(NamedTuple):
    """Two receivers of sentences.

    Attributes:
        conflict: gets each disagreement between sites that still allows a schema. A site settles it.
        check: gets each thing that the summaries leave open. The analyst settles it, usually by editing the schema.
    """

    conflict: Note
    check: Note


def sites_that(sites: Collection[str], singular: str, plural: str) -> str:
    """Return some sites with the verb that suits their number, such as "lyon has" or "lyon, oslo have"."""
    return f"{listed(sites)} {singular if len(sites) == 1 else plural}"


def entry_of(name: str, kind: str) -> str:
    """Return the entry of a column with this type in a summary. Words in capitals are for the analyst to replace."""
    if kind == "words":
        return json.dumps({"type": "category", "name": name, "categories": ["FIRST", "SECOND"]}, ensure_ascii=False)
    further = {"number": ', "low": LOW, "high": HIGH', "date": ', "first": "YYYY-MM-DD"'}.get(kind, "")
    return f'{{"type": "{kind}", "name": {json.dumps(name, ensure_ascii=False)}{further}}}'
