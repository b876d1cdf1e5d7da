"""Recognise the files by their first bytes. Pickles and texts also have the endings `.sav`, `.dta` and `.por`."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from fedbus.data.encodings import read_beginning
from fedbus.data.formats.statistical.dates import Calendar, sas_calendar, spss_calendar, stata_calendar


class FileKind(NamedTuple):
    """A format, with a pattern of its first bytes, and the name of the function of pyreadstat that reads it."""

    program: str
    start: bytes
    reader: str
    calendar_of: Callable[[str], Calendar | None]
    names_encoding: bool = True


SPSS = FileKind("SPSS", rb"\$FL[23]@\(#\)", "read_sav", spss_calendar)
PORTABLE = FileKind("SPSS", rb".{40}ASCII SPSS PORT FILE|.{456,470}SPSSPORT", "read_por", spss_calendar)
STATA = FileKind("Stata", rb"<stata_dta>", "read_dta", stata_calendar)
# Before Stata 13, a file begins with its version, its byte order and the number 1. Unicode came with Stata 14.
_OLD_STATA_START = rb"[\x66-\x73][\x01\x02]\x01|<stata_dta><header><release>117"
OLD_STATA = STATA._replace(start=_OLD_STATA_START, names_encoding=False)
SAS = FileKind("SAS", rb"\x00{12}\xc2\xea\x81\x60", "read_sas7bdat", sas_calendar)
TRANSPORT = FileKind("SAS", rb"HEADER RECORD\*{7}LIB", "read_xport", sas_calendar, names_encoding=False)
CPORT = TRANSPORT._replace(start=rb"\*\*COMPRESSED\*\* ")
"""Files of PROC CPORT, which often have the ending of transport files. Only SAS can read them."""
CATALOG_ENDING = ".sas7bcat"
_KINDS = (SPSS, PORTABLE, OLD_STATA, STATA, SAS, TRANSPORT, CPORT)


def statistical_kind(path: Path) -> FileKind | None:
    """Return the format of a data file of SPSS, Stata or SAS, and None for anything else."""
    with suppress(OSError):
        if path.is_file():
            start = read_beginning(path)
            return next((kind for kind in _KINDS if re.match(kind.start, start, re.DOTALL)), None)
    return None
