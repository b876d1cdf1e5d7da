"""Decide whether text files are read as tables or as prose for a language model, and ask if that is unclear.

The options count besides the content: a named column implies a table, and a tokenizer implies prose.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from fedbus.data.errors import QuestionError
from fedbus.data.formats.table_files import has_table, verdict_on
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.wording import some_of

_JUDGED_FILES = 50
"""Number of the largest files of a folder that are judged."""
_NOTABLE_SHARE = 0.2
"""Share of a folder's bytes in possible tables above which fedbus asks. A few of many poems look regular by chance."""


def is_read_as_table(path: Path, options: SourceOptions) -> bool:
    """Return whether a file is a table: by the options, or else by its ending and content.

    Raises QuestionError if the file may be a table or prose, and no option decides.
    """
    # `speaker` is the option --user-pattern, which finds the users in prose.
    if options.read_as or options.speaker is not None:
        return options.read_as == "table"
    if has_table(path):
        return True
    if verdict_on(path) == "text" or _has_text_options(options):
        return False
    if options.column_names:
        return True
    raise _question(
        f"{path} may be a table or a text: its lines are regular, but not clearly rows",
        "add --read-as table, or --read-as text for a model that learns to continue it",
    )


def check_prose(folder: Path, files: Iterable[Path], options: SourceOptions) -> None:
    """Raise QuestionError if a notable part of a folder of text files may be tables, and no option decides."""
    if options.read_as == "text" or _has_text_options(options):
        return
    all_sizes = Counter({path: path.stat().st_size for path in files})
    sizes = dict(all_sizes.most_common(_JUDGED_FILES))
    tables = [path for path in sizes if verdict_on(path) != "text"]
    if sum(sizes[path] for path in tables) > _NOTABLE_SHARE * sum(sizes.values()):
        raise _question(
            f"{folder} may have tables: {some_of([path.name for path in tables])}",
            "prepare one of them alone, add --read-as table to join them, or --read-as text for a model that learns "
            "to continue all files",
        )


def _has_text_options(options: SourceOptions) -> bool:
    """Return whether an option for prose is set, and none that names a column."""
    text_options = (options.speaker, options.tokens, options.stride, options.tokenizer)
    return not options.column_names and any(option is not None for option in text_options)


def _question(message: str, hint: str) -> QuestionError:
    """Return the error that asks the user to choose a value of `--read-as`."""
    return QuestionError(message, hint=hint, option="read_as", choices=("table", "text"))
