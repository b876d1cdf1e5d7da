"""Name sound and masks, from which the models of fedbus do not learn, and lead to the manual."""

from __future__ import annotations

from pathlib import Path
from shlex import quote

from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_images import file_column
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA, Note

MASKS_REASON = "the models of fedbus learn no segmentation"
OWN_CODE_HINT = f"to train with your own code, see {OTHER_DATA}"
_SOUND_ENDINGS = (".wav", ".flac", ".mp3", ".ogg", ".opus", ".m4a", ".aac", ".aif", ".aiff", ".wma", ".sph")


def is_sound(cell: object) -> bool:
    """Return whether a value is the name of a sound file, or sound as the library `datasets` stores it."""
    if isinstance(cell, dict):
        return "sampling_rate" in cell or is_sound(cell.get("path")) or is_sound(cell.get("bytes"))
    if isinstance(cell, bytes):
        return cell.startswith((b"fLaC", b"OggS", b"ID3")) or cell[8:12] == b"WAVE"
    return isinstance(cell, str) and cell.lower().endswith(_SOUND_ENDINGS)


def sound_error(place: object, otherwise: str = "") -> PreparationError:
    """Return the error for a file, folder or column with sound. `otherwise` is appended to its hint."""
    hint = f"convert the recordings to spectrograms: see {OTHER_DATA}{otherwise}"
    return PreparationError(f"{place} has sound, which fedbus does not read", hint=hint)


def check_columns(table: Table, options: SourceOptions, note: Note) -> None:
    """Raise PreparationError if a table's examples are sound or its labels are images. Note masks and boxes."""
    first = {name: cells[0] for name, cells in table.columns.items() if len(cells) and name not in options.without}
    images = [name for name, cell in first.items() if isinstance(cell, dict) and "bytes" in cell]
    for name, cell in first.items():
        place = f"the column {name} of {table.source}"
        if is_sound(cell) and all(map(is_sound, filter(None, table.columns[name]))):
            error = sound_error(
                place, "" if name in images else f"; --without {quote(name)} learns from the other columns"
            )
            # Images and fractions may have been computed from the recordings. Other columns only describe them.
            is_useful = options.column or images or file_column(table, Path(table.source).parent)
            if name in images or not (is_useful or any(c.has_fractions for c in Contents(table, Notation()).values())):
                raise error
            note(f"{error.message}; {error.hint}")
        elif name in images[1:] and name == (options.label or table.label):
            raise PreparationError(f"{place} has images as labels, but {MASKS_REASON}", hint=OWN_CODE_HINT)
        elif name in images[1:] or (images and isinstance(cell, dict) and "bbox" in cell):
            note(f"{place} is left out: {MASKS_REASON}, boxes or pairs of images; {OWN_CODE_HINT}")
