"""The types and phrases by which other modules recognise a note or a hint of the preparation.

A note's type decides whether it is shown, and is lost when the note is rewritten. A phrase marks the advice that a
rewrite replaces. Its writer and its reader both take it from here.
"""

from __future__ import annotations

import re

SKIPPED_HIDDEN = "hidden and system files and folders that were skipped"

# Advice that the dashboard's form replaces.
SEE_HELP = "see fedbus data prepare --help"
OTHER_COLUMNS = "--column chooses other columns, once for each"
IGNORES_USERS = "ignores them"

# Advice that goes on to name a file for the next command.
PREPARE_IT = "prepare it:"
PREPARE_ONE = "prepare one of them, such as"
WRITE_FILE = "write {file} with this command"


class ColumnsNote(str):
    """Says which columns are the label, the inputs, or left out."""


class HiddenFilesNote(str):
    """Names the hidden files that were skipped."""


class SplitNote(str):
    """Says how the test set was chosen, and names the option for another choice."""


def before_advised_file(text: str) -> str | None:
    """Return a note or a hint up to its advice that names a file, or None if it has no such advice."""
    write_any = re.escape(WRITE_FILE).replace(re.escape("{file}"), ".*")
    advice = re.search(f"{write_any}|{re.escape(PREPARE_IT)} |{re.escape(PREPARE_ONE)} ", text)
    return None if advice is None else text[: advice.start()]
