"""Read the operator's held-out and trusted examples for a run with visitors.

Both are converted by the code of ``fedbus data prepare``, whose messages often advise an option of that command. The
operator cannot pass such options when starting a run, so this module rewrites the advice as a change to the file.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec
from fedbus.bus.errors import FedbusError
from fedbus.bus.manual import with_local_pages
from fedbus.data.dataset import Dataset
from fedbus.data.formats.archives import is_archive
from fedbus.data.preparing.options import Preparation
from fedbus.data.preparing.sources import read_source
from fedbus.data.preparing.text_columns import TWO_COLUMNS, text_and_label
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, number_of, some_of
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.listener import PreparationListener

_OPTION = re.compile(r"(?<!\S)--[a-z]")
"""Finds a command-line option in a message."""
_INSTEAD_OF_OPTION = {
    "--encoding": "save the file as UTF-8",
    "--dates": "write dates as 2026-12-31",
    "--decimal": "write numbers as 1234.5",
    "--sheet": "keep only the sheet with the examples",
    "--label-marks": "give each example one of the classes as its label",
}


def read_labelled(path: Path, preparation: Preparation, model: ModelFacts, listener: PreparationListener) -> Dataset:
    """Convert the file or folder at ``path`` into a dataset for the model, as ``preparation`` requests.

    The listener receives notes on guesses and skipped examples. Each note and each ``FedbusError`` names the path.
    """
    notes: list[str] = []
    with listener.reading(preparation) as progress:
        try:
            if isinstance(model, TextClassifierSpec):
                preparation = _with_text_columns(path, preparation, model.classes, notes.append)
            data = prepare_data(preparation, progress=progress)
        except FedbusError as error:
            error.args = (_naming(path, error.message),)
            if _OPTION.search(error.hint):
                error.hint = _instead_of_options(error.hint) or _usual_form(model)
                # Tracebacks show the hint from the exception's notes, which still contain the old one.
                error.__notes__ = [with_local_pages(error.hint)]
            raise
    # The preparation does not split the examples, so there is only one dataset.
    dataset = data.datasets[-1]
    skipped = [f"{entry.source} ({entry.reason})" for entry in dataset.manifest.skipped]
    if skipped:
        notes.append(f"skipped {number_of(len(skipped), 'examples')}: {some_of(skipped)}")
    for line in filter(None, map(_without_options, (*data.notes, *notes))):
        listener.note(_naming(path, line))
    return dataset


def _with_text_columns(path: Path, preparation: Preparation, classes: Sequence[str], note: Note) -> Preparation:
    """Select the text and the label column if the file is a table. Its other columns would otherwise become inputs."""
    if not path.is_file() or is_archive(path):
        return preparation
    table = read_source(path, preparation)
    if not isinstance(table, Table):
        return preparation
    text, label = text_and_label(table, classes)
    others = [name for name in table.columns if name not in (text, label)]
    if others:
        note(f"the texts are in the column {text}; left out: {some_of(others)}")
    return replace(preparation, text=text, label=label)


def _naming(path: Path, line: str) -> str:
    """Begin a line with the file that it is about, unless it does so already."""
    is_named = line.startswith((f"{path} ", f"{path}:", f"{path.name} ", f"cannot read {path}"))
    return line if is_named else f"{path}: {line}"


def _without_options(note: str) -> str:
    """Replace or drop the clauses of a note that name options."""
    clauses = [_instead_of_options(clause) if _OPTION.search(clause) else clause for clause in note.split("; ")]
    return "; ".join(filter(None, clauses))


def _instead_of_options(advice: str) -> str:
    """Return the change to the file that replaces the advised option, or an empty string if there is none."""
    return next((change for option, change in _INSTEAD_OF_OPTION.items() if option in advice), "")


def _usual_form(model: ModelFacts) -> str:
    """Return the general advice: the form of a file that needs no option."""
    if isinstance(model, TextClassifierSpec):
        return TWO_COLUMNS
    if isinstance(model, ImageSpec):
        return "put the photos into one folder for each class"
    return "keep only the model's columns and the label, and fill every cell"
