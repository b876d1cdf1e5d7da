"""Recognise data from which the models of fedbus cannot learn, such as sound or segmentation masks.

Without these checks, fedbus would silently train on whatever else the source has.
"""

from __future__ import annotations

from pathlib import Path

from fedbus.bus.process.systems import shell_word
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_images import file_column
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA, Note

MASKS_REASON = "the models of fedbus learn no segmentation"
OWN_CODE_HINT = "to train with your own code, see docs/use/own_code.md"
_SOUND_ENDINGS = (".wav", ".flac", ".mp3", ".ogg", ".opus", ".m4a", ".aac", ".aif", ".aiff", ".wma", ".sph")


def is_sound(cell: object) -> bool:
    """Return whether a value is the name or the bytes of a sound file, or sound as Hugging Face's `datasets` has it."""
    if isinstance(cell, dict):
        return "sampling_rate" in cell or is_sound(cell.get("path")) or is_sound(cell.get("bytes"))
    if isinstance(cell, bytes):
        return cell.startswith((b"fLaC", b"OggS", b"ID3")) or cell[8:12] == b"WAVE"
    return isinstance(cell, str) and cell.lower().endswith(_SOUND_ENDINGS)


def sound_error(location: object, otherwise: str = "") -> PreparationError:
    """Return the error for a file, folder or column with sound. `otherwise` is appended to its hint."""
    hint = f"convert the recordings to spectrograms: see {OTHER_DATA}{otherwise}"
    return PreparationError(f"{location} has sound, which fedbus does not read", hint=hint)


def check_columns(table: Table, options: SourceOptions, note: Note) -> None:
    """Raise PreparationError if a table's examples are sound or its labels are images.

    If the table is still useful without a column of sound, masks or boxes, only pass a sentence about it to `note`.
    """
    wanted = {name: cells for name, cells in table.columns.items() if name not in options.without}
    first_cells = {name: cells[0] for name, cells in wanted.items() if len(cells)}
    # Hugging Face's `datasets` embeds a file in a cell as {"bytes": …, "path": …}. The first such column has the
    # examples. Further ones are masks or the second images of pairs.
    embedded = [name for name, cell in first_cells.items() if _has_key(cell, "bytes")]
    further_images = embedded[1:]
    for name, cell in first_cells.items():
        location = f"the column {name} of {table.source}"
        if is_sound(cell) and all(map(is_sound, filter(None, table.columns[name]))):
            if name in embedded:
                raise sound_error(location)
            error = sound_error(location, f"; --without {shell_word(name)} learns from the other columns")
            # The table is useful without its sound if `--column` names the inputs, or if it has images or features.
            if not (options.column or embedded or _has_derived_inputs(table)):
                raise error
            note(f"{error.message}; {error.hint}")
        elif name in further_images and name == (options.label or table.label):
            raise PreparationError(f"{location} has images as labels, but {MASKS_REASON}", hint=OWN_CODE_HINT)
        elif name in further_images or (embedded and _has_key(cell, "bbox")):
            note(f"{location} is left out: {MASKS_REASON}, boxes or pairs of images; {OWN_CODE_HINT}")


def _has_key(cell: object, key: str) -> bool:
    return isinstance(cell, dict) and key in cell


def _has_derived_inputs(table: Table) -> bool:
    """Return whether a table may have inputs that were computed from its recordings.

    Names of image files may be spectrograms, and numbers with fractions may be acoustic features. Words and whole
    numbers, such as the speaker, usually only describe a recording.
    """
    if file_column(table, Path(table.source).parent):
        return True
    return any(content.has_fractions for content in Contents(table, Notation()).values())
