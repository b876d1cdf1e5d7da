"""Call pyreadstat, and refuse the files that it would read in part or wrongly without an error."""

from __future__ import annotations

import codecs
import mmap
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.data.encodings import decode, encoding_of
from fedbus.data.errors import TableError, incomplete_table_error, reading
from fedbus.data.formats.statistical.kinds import (
    CATALOG_ENDING,
    CPORT,
    OLD_STATA,
    PORTABLE,
    SAS,
    STATA,
    TRANSPORT,
    FileKind,
)
from fedbus.data.formats.statistical.labels import Labels
from fedbus.data.wording import some_of

MAX_CELLS = 200_000_000
"""Most cells of a file. Reading takes at least 16 bytes of memory for each."""
_BYTES_AS_TEXT = "ISO-8859-1"
"""An encoding in which any bytes are valid, and can be restored."""
_RECORD_BYTES = 80
"""A transport file is filled with blanks up to a multiple of this length."""
_ROWS_HEADER = b"HEADER RECORD*******OBS"


class Loaded(NamedTuple):
    """The data frame and the metadata of pyreadstat, and the value labels by column. Missing codes are NaN."""

    frame: Any
    metadata: Any
    labels: dict[str, Labels]
    notes: tuple[str, ...] = ()

    def noting(self, note: str) -> Loaded:
        """Return the content with a further note."""
        return self._replace(notes=(*self.notes, note))


def load(path: Path, kind: FileKind, encoding: str | None) -> Loaded:
    """Return the content of a file. Call it in a child process."""
    if kind is CPORT:
        raise TableError(f"{path} was written by PROC CPORT", hint="import it in SAS, and use the .sas7bdat file")
    header = _parse(path, kind, _BYTES_AS_TEXT, metadataonly=True).metadata
    row_bytes = max(1, sum(header.variable_storage_width.values()))
    rows = header.number_rows or path.stat().st_size // row_bytes
    if rows * header.number_columns > MAX_CELLS:
        raise TableError(
            f"{path} has {rows:,} rows of {header.number_columns:,} columns; the maximum is {MAX_CELLS:,} cells",
            hint="save only the columns that you need",
        )
    _check_end(path, kind, row_bytes)
    loaded = _decoded(path, kind, encoding)
    if loaded.frame.empty:
        raise incomplete_table_error(str(path))
    if len(loaded.frame) < (header.number_rows or 0):
        raise _cut_off_error(path)
    if kind in (SAS, TRANSPORT):
        return _with_catalog(loaded, path, encoding)
    # An old file of Stata may be cut off within its labels. But whole files also name labels that nobody has defined.
    lacking = [name for name in loaded.metadata.variable_to_label if name not in loaded.labels]
    if lacking:
        return loaded.noting(f"{path.name} lacks the value labels of {some_of(lacking)}, so their codes are read")
    return loaded


def _parse(path: Path, kind: FileKind, encoding: str | None, **options: object) -> Loaded:
    import pyreadstat

    if kind is not PORTABLE:
        options["encoding"] = encoding
    frame, metadata = getattr(pyreadstat, kind.reader)(path.absolute(), disable_datetime_conversion=True, **options)
    return Loaded(frame, metadata, metadata.variable_value_labels)


def _decoded(path: Path, kind: FileKind, encoding: str | None) -> Loaded:
    """Read a file in the given encoding, in its own, or else in that which a text file with its words would get."""
    if encoding:
        return _parse(path, kind, encoding)
    if kind.names_encoding:
        with suppress(UnicodeDecodeError):
            return _parse(path, kind, None)
    loaded = _parse(path, kind, _BYTES_AS_TEXT)
    texts = [text.encode(_BYTES_AS_TEXT, "replace") for text in _texts(loaded) if not text.isascii()]
    if not texts:
        return loaded
    content = _without_cut_letters(texts) or b" ".join(texts)
    with reading(path, TableError, UnicodeError, hint="name its encoding, such as --encoding cp1250"):
        note = decode(content).note
        # For "UTF-8" in capitals, ReadStat does not drop the rest of a letter that SAS has cut in two.
        loaded = _parse(path, kind, encoding_of(content))
    return loaded.noting(f"{path.name} {note}") if note else loaded


def _without_cut_letters(texts: Iterable[bytes]) -> bytes | None:
    """Join texts that are UTF-8 but for their last letters, which SAS can cut in two. Return None for others."""
    with suppress(UnicodeDecodeError):
        whole = " ".join(codecs.getincrementaldecoder("utf-8")().decode(text) for text in texts)
        # Without a whole letter as evidence, the end of "café" in CP1252 would pass for a cut one.
        return None if whole.isascii() else whole.encode()
    return None


def _texts(loaded: Loaded) -> Iterator[str]:
    for name, stored_as in loaded.metadata.readstat_variable_types.items():
        yield name
        yield from loaded.labels.get(name, {}).values()
        if stored_as == "string":
            yield from loaded.frame[name].dropna().unique()


def _check_end(path: Path, kind: FileKind, row_bytes: int) -> None:
    """Raise TableError if a file does not end as its format demands, or has a second table."""
    with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        is_whole = True
        if kind is TRANSPORT:
            first_row = content.find(_ROWS_HEADER) + _RECORD_BYTES
            if content.find(_ROWS_HEADER, first_row) >= 0:
                raise TableError(f"{path} has several tables", hint="export each one into a file of its own")
            rest = (len(content) - first_row) % row_bytes
            is_whole = len(content) % _RECORD_BYTES == 0 and not content[len(content) - rest :].strip(b" \0")
        elif kind in (STATA, OLD_STATA) and content[:1] == b"<":
            # The value labels come last.
            is_whole = b"</stata_dta>" in content[-_RECORD_BYTES:]
    if not is_whole:
        raise _cut_off_error(path)


def _cut_off_error(path: Path) -> TableError:
    return TableError(f"{path} ends too early", hint="check that the file was saved and copied completely")


def _with_catalog(loaded: Loaded, path: Path, encoding: str | None) -> Loaded:
    """Add the value labels of a catalog beside a file of SAS. It has the file's name, or SAS's default name."""
    import pyreadstat

    catalogs = {file.stem.lower(): file for file in path.parent.glob("*") if file.suffix.lower() == CATALOG_ENDING}
    if not catalogs:
        return loaded
    catalog = catalogs.get(path.stem.lower()) or catalogs.get("formats")
    if catalog is None:
        note = f"{path.name} was read without value labels; to use a catalog, call it {path.stem}{CATALOG_ENDING}"
        return loaded.noting(note)
    with reading(catalog, TableError, Exception, hint="copy it again, or remove it to read the codes without labels"):
        _, metadata = pyreadstat.read_sas7bcat(catalog.absolute(), encoding=encoding)
    by_format: dict[str, Any] = {_format_name(name): labels for name, labels in metadata.value_labels.items()}
    displays = loaded.metadata.original_variable_types
    labels = {name: by_format.get(_format_name(display), {}) for name, display in displays.items() if display}
    return loaded._replace(labels=labels).noting(f"the value labels are from {catalog.name}")


def _format_name(display: str) -> str:
    """Return a display format of SAS without its width: SEX for `sex6.`."""
    return display.upper().rstrip("0123456789.")
