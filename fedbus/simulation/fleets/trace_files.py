"""Read the trace of ``--devices FILE``: any table that fedbus reads, or JSON.

The name of a column shows which property of a device it has, and in which unit (``Meaning``). JSON files, such as the
traces of FedScale and FLASH, are converted to such a table first.

Throughout, ``index`` has the device of each row, and ``count`` is the number of devices.
"""

from __future__ import annotations

import re
from array import array
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.errors import FedbusError
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.formats.table_files import read_table
from fedbus.data.tables.content import Content, read_as
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.spellings import plain
from fedbus.data.tables.table import Table
from fedbus.data.wording import some_of
from fedbus.simulation.fleets.available_periods import Periods, merged_periods
from fedbus.simulation.fleets.fleet import DAY_S, FleetError
from fedbus.simulation.fleets.trace_columns import Property, bytes_per_second_in, meaning_of
from fedbus.simulation.fleets.trace_json import read_json_devices
from fedbus.simulation.fleets.traces import Trace

_UNITS = "download_kbit_s, download_Mbit_s or download_bytes_s"
"""Examples of names with a unit, for messages."""
MAX_DEVICES = 1_000_000
MAX_PERIODS = 20_000_000
"""Largest numbers of devices and of their periods in a file. They take up to 0.5 GB of memory."""
_LARGEST_NUMBER = 1e12
"""Largest number in any column, in its own unit, so that no time becomes infinite."""
_COLUMNS = "examples_per_s or ms_per_example, download_kbit_s, upload_kbit_s, from_s and to_s"
_LIMITS: tuple[Property, Property] = "from", "to"
_ONE_KIND = "write all times as seconds since the start of the run, or all as dates"
_PICKLE_PREFIXES = b"\x80", b"(dp", b"(lp", b"}q", b"]q"
"""First bytes of pickle files with a dictionary or a list. Since protocol 2, the first byte is always the same."""
_ZONE = re.compile(r":\d\d[^-+]*(?:Z|(?P<offset>[-+]\d\d:?\d\d))$")
"""The end of a text with a time and its time zone."""
_DIGITS = 3
"""Decimals of a second that are kept. A date as a 64-bit number of days is exact to about a microsecond."""


def read_trace(path: Path) -> Trace:
    """Read the devices of a file.

    Raises:
        FleetError: the file cannot be read, does not describe devices, or has an impossible value.
    """
    try:
        with path.open("rb") as stream:
            start = stream.read(3)
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from None
    if start.startswith(_PICKLE_PREFIXES):
        raise FleetError(
            f"{path} is a pickle file, which can run any program when it is opened",
            hint="if you trust it, convert it: python -c \"import json, pickle; json.dump(pickle.load(open('"
            f"{path.name}', 'rb')), open('{path.name}.json', 'w'))\"",
        )
    try:
        return trace_of(read_json_devices(path) or read_table(path))
    except QuestionError as error:
        raise FleetError(f"{path}: {error.message}", hint="write numbers as 1234.5, and dates as 2026-12-31") from None
    except TableError as error:
        raise FleetError(error.message, hint=error.hint) from None


def trace_of(table: Table) -> Trace:
    """Return the devices in a table. A device can have several rows, one for each period in which it is available.

    Raises:
        FleetError: the table does not describe devices, or has an impossible value.
        QuestionError: its numbers or dates can be read in several ways.
    """
    columns = _Columns(table)
    index, names = columns.devices()
    count = int(index.max()) + 1
    periods = columns.periods(index, count)
    speed = columns.numbers("speed")
    time = columns.numbers("time")
    if speed is None and time is not None:
        speed = 1 / time
    network = columns.numbers("network")
    download = columns.numbers("download")
    upload = columns.numbers("upload")
    if download is None:
        download = network
    if upload is None:
        upload = network
    if all(column is None for column in (periods, speed, download, upload)):
        raise FleetError(
            f"{table.source} has no column about devices; it has {table.names}", hint=f"name its columns {_COLUMNS}"
        )
    return Trace(
        table.source,
        names,
        count,
        examples_per_s=None if speed is None else columns.of_device(speed, index, count),
        download_bytes_s=None if download is None else columns.of_device(download, index, count),
        upload_bytes_s=None if upload is None else columns.of_device(upload, index, count),
        periods=periods,
        notes=columns.notes(),
    )


class _Column(NamedTuple):
    """The name of a column, and the factor to seconds or to bytes per second, unless the name has no unit."""

    name: str
    factor: float | None


class _Columns:
    """The columns of a table by the property that they have."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._found: dict[Property, _Column] = {}
        self._ignored = []
        for name in table.columns:
            meaning = meaning_of(name)
            if meaning is None:
                self._ignored.append(name)
            elif meaning.property == "name" and "name" in self._found:
                # Some files name both the user and the model of the phone. Only the user identifies a device.
                if "user" in name.lower():
                    self._ignored.append(self._found["name"].name)
                    self._found["name"] = _Column(name, None)
                else:
                    self._ignored.append(name)
            elif meaning.property in self._found:
                raise self._error(f"has two columns for the same: {self._found[meaning.property].name} and {name}")
            else:
                self._found[meaning.property] = _Column(name, meaning.factor)
        numeric = [column.name for kind, column in self._found.items() if kind != "name"]
        self._notation: Notation = find_notation(table, numeric)

    def notes(self) -> tuple[str, ...]:
        """Return the notes of the reader, and one about columns that have no known property."""
        ignored = (f"columns without a meaning for devices: {some_of(self._ignored)}",) if self._ignored else ()
        return *self._table.notes, *ignored

    def devices(self) -> tuple[NDArray[np.int64], Mapping[str, int]]:
        """Return the index of each row's device, int64 [rows], and the index of each name."""
        import pandas

        # Without a column of names, each row is a device of its own.
        rows = len(self._table)
        names: Mapping[str, int] = {}
        index = np.arange(rows)
        if "name" in self._found:
            column = self._found["name"].name
            # The second argument would name an option in error messages. A trace has none.
            texts = list(self._table.texts(column, ""))
            for row, text in enumerate(texts):
                if text:
                    # A name that consists of spaces counts as missing.
                    texts[row] = plain(text) or None
            found, distinct = pandas.factorize(np.array(texts, object))
            # A missing name gets the code -1.
            if (found < 0).any():
                row = int(np.argmin(found))
                raise self._error(f"has no name in column {column}", row, hint="name each device")
            index = np.asarray(found, np.int64)
            names = {str(name): number for number, name in enumerate(distinct)}
        if index.max() >= MAX_DEVICES or rows > MAX_PERIODS:
            raise self._error(
                f"has {index.max() + 1:,} devices in {rows:,} rows; at most {MAX_DEVICES:,} in {MAX_PERIODS:,} are "
                "possible"
            )
        return index, names

    def numbers(self, kind: Property, *, least: float = 1e-9) -> NDArray[np.float64] | None:
        """Return a column in seconds, bytes or examples per second, with NaN for empty cells, or None if it is absent.

        Values below ``least`` are refused. The default excludes 0, because speeds and times are used as divisors.
        """
        if kind not in self._found:
            return None
        name, factor = self._found[kind]
        content = self._numbers(name)
        if kind in ("download", "upload", "network"):
            if content.unit:
                # A unit in the cells overrides that in the column's name.
                factor = bytes_per_second_in(content.unit.replace(" ", ""))
            if factor is None:
                raise self._error(
                    f"does not say in which unit {name} is", hint=f"put it into the name of the column: {_UNITS}"
                )
        numbers = np.asarray(content.numbers, np.float64)
        wrong = np.flatnonzero((numbers < least) | (numbers > _LARGEST_NUMBER))
        if len(wrong):
            row = int(wrong[0])
            raise self._error(
                f"{name} is {numbers[row]:g}", row, hint=f"it must be from {least:g} to {_LARGEST_NUMBER:g}"
            )
        return numbers * (factor or 1.0)

    def periods(self, index: NDArray[np.int64], count: int) -> Periods | None:
        """Return the available periods of the devices, or None if the table has none."""
        limits = self._limits()
        if not limits:
            return None
        # A missing value means that the period has no such limit.
        missing = np.full(len(index), np.nan)
        starts = limits.get("from", missing)
        ends = limits.get("to", missing)
        starts = np.where(np.isnan(starts), 0.0, starts)
        ends = np.where(np.isnan(ends), np.inf, ends)
        backwards = np.flatnonzero(ends < starts)
        if len(backwards):
            row = int(backwards[0])
            names = [self._found[kind].name for kind in _LIMITS]
            start, end = (f"{name} is {self._table.texts(name, '')[row]}" for name in names)
            raise self._error(f"a period ends before it starts: {start}, {end}", row)
        # An infinite interval means that a device's periods do not recur.
        repeat = self.numbers("repeat")
        repeat_s = np.full(count, np.inf) if repeat is None else np.array(self.of_device(repeat, index, count))
        repeat_s[np.isnan(repeat_s)] = np.inf
        return merged_periods(index, starts, ends, repeat_s)

    def _limits(self) -> dict[Property, NDArray[np.float64]]:
        """Return starts and ends of the periods in seconds since the start of the run, with NaN for missing values."""
        names = {kind: self._found[kind].name for kind in _LIMITS if kind in self._found}
        dates = {}
        for kind, name in names.items():
            if content := self._dates(name):
                dates[kind] = content
        if not dates:
            seconds = {kind: self.numbers(kind, least=0) for kind in names}
            return {kind: column for kind, column in seconds.items() if column is not None}
        # If one limit has dates, the other must have dates too, or be empty.
        for kind, name in names.items():
            if kind not in dates and self._numbers(name).filled:
                raise self._error(f"has numbers in {name}, but dates in {names[next(iter(dates))]}", hint=_ONE_KIND)
        try:
            return dict(zip(dates, _seconds_since_start(list(dates.values())), strict=True))
        except _MixedTimesError as error:
            raise self._error(f"has {error}", hint="write all of them in the same way") from None

    def of_device(self, values: NDArray[np.float64], index: NDArray[np.int64], count: int) -> array[float]:
        """Return the value of each device. Its rows must agree; some may have missing values."""
        result = np.full(count, np.nan)
        is_filled = ~np.isnan(values)
        # With repeated indices, the last assignment wins. Reversing the rows thus keeps each device's first value.
        result[index[is_filled][::-1]] = values[is_filled][::-1]
        differs = np.flatnonzero(is_filled & (result[index] != values))
        if len(differs):
            row = int(differs[0])
            raise self._error("a device has another speed than in an earlier row", row, hint="give it one value")
        return array("d", result.tobytes())

    def _numbers(self, name: str) -> Content:
        """Parse a column. The result's ``numbers`` have a value for each row, or NaN."""
        return self._checked(name, read_as("number", self._table.cells(name), self._notation))

    def _dates(self, name: str) -> Content | None:
        """Return a column of dates, or None if most of its cells are something else, or it is empty."""
        dates = read_as("date", self._table.cells(name), self._notation)
        are_dates = dates.filled and dates.filled >= dates.unreadable
        return self._checked(name, dates) if are_dates else None

    def _checked(self, name: str, content: Content) -> Content:
        """Return a parsed column. Raise FleetError if a cell was unreadable, or has several numbers."""
        if content.unreadable:
            row, cell = content.example
            raise self._error(f"{name} is {cell!r}, which is not a {content.kind}", row)
        if content.numbers.ndim != 1:
            raise self._error(f"{name} has several numbers in a row")
        return content

    def _error(self, problem: str, row: int | None = None, *, hint: str = "") -> FedbusError:
        location = "" if row is None else f", {self._table.row(row)}:"
        return FleetError(f"{self._table.source}{location} {problem}", hint=hint or "correct the file")


class _MixedTimesError(ValueError):
    """The times of a file cannot be compared. The text names the two kinds that it has."""


def _seconds_since_start(columns: Sequence[Content]) -> list[NDArray[np.float64]]:
    """Return columns of dates in seconds since the start of the run, with NaN for missing values.

    The run starts at the midnight before the earliest date of all columns, in the time zone of that date.

    Raises:
        _MixedTimesError: some dates have a time zone, and others have none.
    """
    # Parsed dates are days since 1970 in UTC. Rounding keeps a date at exactly midnight from falling on the day before.
    days = [np.asarray(column.numbers, np.float64) for column in columns]
    earliest = min((float(np.nanmin(column)) for column in days if not np.isnan(column).all()), default=0.0)
    offset = _offset_at(earliest, columns) / timedelta(days=1)
    local_s = np.round((earliest + offset) * DAY_S, _DIGITS)
    midnight = np.floor(local_s / DAY_S) - offset
    return [np.round((column - midnight) * DAY_S, _DIGITS) for column in days]


def _offset_at(day: float, columns: Sequence[Content]) -> timedelta:
    """Return the offset from UTC with which the columns write the date ``day``. Dates without a zone count as UTC.

    This also raises _MixedTimesError if only some dates have a time zone.
    """
    offset = timedelta()
    has_zone = set[bool]()
    for column in columns:
        if column.cells is None:
            # These dates were no texts, so they name no zone.
            if column.filled:
                has_zone.add(False)
            continue
        # ``values`` are the distinct texts of the column, and ``codes`` has each row's index into them.
        zones = [_ZONE.search(str(value)) for value in column.cells.values]
        has_zone |= {zone is not None for zone in zones}
        rows = np.flatnonzero(column.numbers == day)
        if len(rows):
            text_index = column.cells.codes[rows[0]]
            zone = zones[text_index]
            if zone and zone["offset"]:
                offset = datetime.strptime(zone["offset"], "%z").utcoffset() or offset
    if len(has_zone) > 1:
        raise _MixedTimesError("dates with a time zone and dates without one")
    return offset
