"""The phrases by which other modules recognise a note or a hint of the preparation.

Notes and hints are plain sentences, which are rewritten on their way to a person and so cannot carry a code. A module
that writes one of these phrases takes it from here, as does the module that looks for it.
"""

from __future__ import annotations

import re

# Beginnings of notes.
SKIPPED_HIDDEN = "hidden and system files and folders that were skipped"
LABEL_IS = "the label is"
LEFT_OUT = "left out:"
INPUT_COLUMNS = "input columns:"

# Advice that the dashboard's form replaces.
SEE_HELP = "see fedbus data prepare --help"
OTHER_COLUMNS = "--column chooses other columns, once for each"
IGNORES_USERS = "ignores them"

# Advice that goes on to name a file for the next command.
PREPARE_IT = "prepare it:"
PREPARE_ONE = "prepare one of them, such as"
WRITE_FILE = "write {file} with this command"


def is_on_columns(note: str) -> bool:
    """Return whether a note says which columns are the label, the inputs, or left out."""
    return note.startswith((f"{LABEL_IS} ", f"{LEFT_OUT} ", f"{INPUT_COLUMNS} "))


def before_advised_file(text: str) -> str | None:
    """Return a note or a hint up to its advice that names a file, or None if it has no such advice."""
    write_any = re.escape(WRITE_FILE).replace(re.escape("{file}"), ".*")
    advice = re.search(f"{write_any}|{re.escape(PREPARE_IT)} |{re.escape(PREPARE_ONE)} ", text)
    return None if advice is None else text[: advice.start()]
