"""Read a file with real devices: a table in any format that ``fedbus data prepare`` reads, or JSON.

The name of a column shows which property of a device it has, and in which unit. JSON files, such as the traces of
FedScale and FLASH, are converted to such a table first.
"""

from __future__ import annotations

import json
import math
import re
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import zip_longest
from pathlib import Path
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.tools.simulation.devices import DAY_S, FleetError
from fedbus.agents.tools.simulation.traces import Periods, Trace, merged_periods
from fedbus.bus.errors import FedbusError
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.file_access import read_text
from fedbus.data.formats.table_files import MAX_BYTES, read_table
from fedbus.data.tables.content import Content, read_as
from fedbus.data.tables.marks import plain
from fedbus.data.tables.notation import Notation, find_notation
from fedbus.data.tables.table import Table, as_column
from fedbus.data.wording import some_of

Property = Literal["name", "speed", "time", "download", "upload", "network", "from", "to", "repeat"]


class Meaning(NamedTuple):
    """The meaning of a column.

    Attributes:
        property: ``speed`` is in examples per second and ``time`` in seconds per example; ``network`` is the bandwidth
            in both directions.
        factor: converts the column's numbers to seconds, or to bytes per second. None if the name has no unit.
    """

    property: Property
    factor: float | None = 1.0


_UNITS = "download_kbit_s, download_Mbit_s or download_bytes_s"
"""Examples of names with a unit, for messages."""
_SECONDS = {"ms": 1e-3, "s": 1.0, "min": 60.0, "h": 3_600.0, "": 1.0}
_SPELLINGS = {"sec": "s", "second": "s", "minute": "min", "hour": "h", "hr": "h", "millisecond": "ms"}
_TIMES: dict[str, Property] = {
    **dict.fromkeys(("from", "start", "begin"), "from"),
    **dict.fromkeys(("to", "end", "until"), "to"),
    **dict.fromkeys(("repeat", "finishtime"), "repeat"),
}
_NETWORK: dict[str, Property] = {"down": "download", "up": "upload", "": "network"}
_NAME = re.compile(r"(?:(?:user|device|client|phone)(?:s?name|id)?|name|g?uid|id)", re.I)
_EXAMPLE = r"(?:example|sample|image)s?"
_SPEED = re.compile(rf"{_EXAMPLE}(?:/|per)s(?:ec(?:ond)?)?", re.I)
_TIME = re.compile(rf"(?:train(?:ing)?)?(?P<unit>m?s|sec(?:ond)?s?|milliseconds?)(?:/|per){_EXAMPLE}", re.I)
_PERIOD = re.compile(rf"(?:online|available)?(?P<end>{'|'.join(_TIMES)})(?:time)?(?P<unit>[a-z]*)", re.I)
_BANDWIDTH = re.compile(r"(?:(?P<way>down|up)(?:load)?|bandwidth|network)(?:speed|rate)?(?P<unit>.*)", re.I)
_RATE = re.compile(r"(?P<size>[kmg]?)(?P<what>bits?|bytes?|b)(?P<per>ps|/?(?:per)?s(?:ec(?:ond)?)?)", re.I)


def meaning_of(name: str) -> Meaning | None:
    """Return the meaning of the column with this name, or None if it does not describe devices."""
    plain = re.sub(r"[\s_()\[\].,-]", "", name)
    if _NAME.fullmatch(plain):
        return Meaning("name")
    if _SPEED.fullmatch(plain):
        return Meaning("speed")
    if match := _TIME.fullmatch(plain):
        return Meaning("time", _seconds_in(match["unit"]))
    if (match := _PERIOD.fullmatch(plain)) and (factor := _seconds_in(match["unit"])):
        return Meaning(_TIMES[match["end"].lower()], factor)
    if (match := _BANDWIDTH.fullmatch(plain)) and (not match["unit"] or _RATE.fullmatch(match["unit"])):
        return Meaning(_NETWORK[(match["way"] or "").lower()], _bytes_per_second_in(match["unit"]))
    return None


def _seconds_in(unit: str) -> float | None:
    """Return the seconds in a unit of time, or None if it is unknown."""
    unit = unit.lower()
    singular = unit.removesuffix("s") if len(unit) > 2 else unit
    return _SECONDS.get(_SPELLINGS.get(singular, singular))


def _bytes_per_second_in(unit: str) -> float | None:
    """Return the bytes per second in a unit of bandwidth, or None if it is missing, unknown or ambiguous.

    ``kb/s`` is ambiguous: some write it for kilobits, others for kilobytes.
    """
    match = _RATE.fullmatch(unit)
    if match is None:
        return None
    scale = {"": 1.0, "k": 1e3, "m": 1e6, "g": 1e9}[match["size"].lower()]
    if match["what"].lower() == "b":
        if match["what"] == "B":
            return scale
        return scale / 8 if match["per"].lower() == "ps" else None
    return scale / 8 if match["what"].lower().startswith("bit") else scale


MAX_DEVICES, MAX_PERIODS = 1_000_000, 20_000_000
"""Largest numbers of devices and of their periods in a file. They take up to 0.5 GB of memory."""
_LARGEST = 1e12
"""Largest number in any column, in its own unit, so that no time becomes infinite."""
_COLUMNS = "examples_per_s or ms_per_example, download_kbit_s, upload_kbit_s, from_s and to_s"
_LIMITS: tuple[Property, Property] = "from", "to"
_ONE_KIND = "write all times as seconds since the start of the run, or all as dates"
_PICKLES = b"\x80", b"(dp", b"(lp", b"}q", b"]q"
"""First bytes of pickle files with a dictionary or a list. Since protocol 2, the first byte is always the same."""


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
    if start.startswith(_PICKLES):
        raise FleetError(
            f"{path} is a pickle file, which can run any program when it is opened",
            hint="if you trust it, convert it: python -c \"import json, pickle; json.dump(pickle.load(open('"
            f"{path.name}', 'rb')), open('{path.name}.json', 'w'))\"",
        )
    try:
        return trace_of(_read_devices(path) or read_table(path))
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
    speed, time = columns.numbers("speed"), columns.numbers("time")
    if speed is None and time is not None:
        speed = 1 / time
    network = columns.numbers("network")
    download, upload = columns.numbers("download"), columns.numbers("upload")
    download, upload = network if download is None else download, network if upload is None else upload
    if periods is None and speed is None and download is None and upload is None:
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


class _Columns:
    """The columns of a table by the property that they have."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._found: dict[Property, tuple[str, float | None]] = {}
        self._ignored = []
        for name in table.columns:
            meaning = meaning_of(name)
            if meaning is None:
                self._ignored.append(name)
            elif meaning.property == "name" and "name" in self._found:
                # Some files have the model of a user's device, too.
                used = self._found["name"][0]
                chosen, other = (name, used) if "user" in name.lower() else (used, name)
                self._found["name"] = chosen, None
                self._ignored.append(other)
            elif meaning.property in self._found:
                raise self._error(f"has two columns for the same: {self._found[meaning.property][0]} and {name}")
            else:
                self._found[meaning.property] = name, meaning.factor
        numeric = [name for kind, (name, _) in self._found.items() if kind != "name"]
        self._notation: Notation = find_notation(table, numeric)

    def notes(self) -> tuple[str, ...]:
        """Return the notes of the reader, and one about columns that have no known property."""
        ignored = (f"columns without a meaning for devices: {some_of(self._ignored)}",) if self._ignored else ()
        return *self._table.notes, *ignored

    def devices(self) -> tuple[NDArray[np.int64], Mapping[str, int]]:
        """Return the index of each row's device, int64 [rows], and the index of each name."""
        import pandas

        rows = len(self._table)
        names: Mapping[str, int] = {}
        index = np.arange(rows)
        if "name" in self._found:
            column = self._found["name"][0]
            texts = [text and (plain(text) or None) for text in self._table.texts(column, "")]
            found, distinct = pandas.factorize(np.array(texts, object))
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
        """Return a column in seconds, bytes or examples per second, with NaN for gaps, or None if it is missing."""
        if kind not in self._found:
            return None
        name, factor = self._found[kind]
        content = self._numbers(name)
        if kind in ("download", "upload", "network"):
            factor = _bytes_per_second_in(content.unit.replace(" ", "")) if content.unit else factor
            if factor is None:
                raise self._error(
                    f"does not say in which unit {name} is", hint=f"put it into the name of the column: {_UNITS}"
                )
        numbers = np.asarray(content.numbers, np.float64)
        wrong = np.flatnonzero((numbers < least) | (numbers > _LARGEST))
        if len(wrong):
            row = int(wrong[0])
            raise self._error(f"{name} is {numbers[row]:g}", row, hint=f"it must be from {least:g} to {_LARGEST:g}")
        return numbers * (factor or 1.0)

    def periods(self, index: NDArray[np.int64], count: int) -> Periods | None:
        """Return the available periods of the devices, or None if the table has none."""
        limits = self._limits()
        if not limits:
            return None
        # A gap means that the period has no such limit.
        gaps = np.full(len(index), np.nan)
        starts, ends = limits.get("from", gaps), limits.get("to", gaps)
        starts, ends = np.where(np.isnan(starts), 0.0, starts), np.where(np.isnan(ends), np.inf, ends)
        backwards = np.flatnonzero(ends < starts)
        if len(backwards):
            row = int(backwards[0])
            start, end = (
                f"{name} is {self._table.texts(name, '')[row]}" for name, _ in map(self._found.__getitem__, _LIMITS)
            )
            raise self._error(f"a period ends before it starts: {start}, {end}", row)
        repeat = self.numbers("repeat")
        repeat_s = np.full(count, np.inf) if repeat is None else np.array(self.of_device(repeat, index, count))
        repeat_s[np.isnan(repeat_s)] = np.inf
        return merged_periods(index, starts, ends, repeat_s)

    def _limits(self) -> dict[Property, NDArray[np.float64]]:
        """Return starts and ends of the periods in seconds since the start of the run, with NaN for gaps."""
        names = {kind: self._found[kind][0] for kind in _LIMITS if kind in self._found}
        dates = {kind: content for kind, name in names.items() if (content := self._dates(name))}
        if not dates:
            return {kind: numbers for kind in names if (numbers := self.numbers(kind, least=0)) is not None}
        for kind, name in names.items():
            if kind not in dates and self._numbers(name).filled:
                raise self._error(f"has numbers in {name}, but dates in {names[next(iter(dates))]}", hint=_ONE_KIND)
        try:
            return dict(zip(dates, _seconds_since_start(list(dates.values())), strict=True))
        except _MixedTimesError as error:
            raise self._error(f"has {error}", hint="write all of them in the same way") from None

    def of_device(self, values: NDArray[np.float64], index: NDArray[np.int64], count: int) -> array[float]:
        """Return the value of each device. Its rows must agree; some may have gaps."""
        result = np.full(count, np.nan)
        known = ~np.isnan(values)
        # The first row of a device counts, so it is written last.
        result[index[known][::-1]] = values[known][::-1]
        differs = np.flatnonzero(known & (result[index] != values))
        if len(differs):
            row = int(differs[0])
            raise self._error("a device has another speed than in an earlier row", row, hint="give it one value")
        return array("d", result.tobytes())

    def _numbers(self, name: str) -> Content:
        return self._checked(name, read_as("number", self._table.cells(name), self._notation))

    def _dates(self, name: str) -> Content | None:
        """Return a column of dates, or None if most of its cells are something else, or it is empty."""
        dates = read_as("date", self._table.cells(name), self._notation)
        return self._checked(name, dates) if dates.filled and dates.filled >= dates.unreadable else None

    def _checked(self, name: str, content: Content) -> Content:
        if content.unreadable:
            row, cell = content.example
            raise self._error(f"{name} is {cell!r}, which is not a {content.kind}", row)
        if content.numbers.ndim != 1:
            raise self._error(f"{name} has several numbers in a row")
        return content

    def _error(self, problem: str, row: int | None = None, *, hint: str = "") -> FedbusError:
        place = "" if row is None else f", {self._table.row(row)}:"
        return FleetError(f"{self._table.source}{place} {problem}", hint=hint or "correct the file")


_ZONE = re.compile(r":\d\d[^-+]*(?:Z|(?P<offset>[-+]\d\d:?\d\d))$")
"""The end of a text with a time and its time zone."""
_DIGITS = 3
"""Decimals of a second that are kept. A date as a 64-bit number of days is exact to about a microsecond."""


class _MixedTimesError(ValueError):
    """The times of a file cannot be compared. The text names the two kinds that it has."""


def _seconds_since_start(columns: Sequence[Content]) -> list[NDArray[np.float64]]:
    """Return columns of dates in seconds since the start of the run, with NaN for gaps.

    The run starts at the midnight before the earliest date of all columns, in the time zone of that date.

    Raises:
        _MixedTimesError: some dates have a time zone, and others have none.
    """
    days = [np.asarray(column.numbers, np.float64) for column in columns]
    earliest = min((float(np.nanmin(column)) for column in days if not np.isnan(column).all()), default=0.0)
    offset = _offset_at(earliest, columns) / timedelta(days=1)
    midnight = np.floor(np.round((earliest + offset) * DAY_S, _DIGITS) / DAY_S) - offset
    return [np.round((column - midnight) * DAY_S, _DIGITS) for column in days]


def _offset_at(day: float, columns: Sequence[Content]) -> timedelta:
    """Return the offset from UTC that a date of the columns has. Dates without a time zone count as UTC."""
    offset, kinds = timedelta(), set[bool]()
    for column in columns:
        if column.cells is None:
            kinds |= {False} if column.filled else set()
            continue
        zones = [_ZONE.search(str(value)) for value in column.cells.values]
        kinds |= {zone is not None for zone in zones}
        for row in np.flatnonzero(column.numbers == day)[:1].tolist():
            zone = zones[column.cells.codes[row]]
            if zone and zone["offset"]:
                offset = datetime.strptime(zone["offset"], "%z").utcoffset() or offset
    if len(kinds) > 1:
        raise _MixedTimesError("dates with a time zone and dates without one")
    return offset


_SPECIAL = frozenset({"computation", "communication", "active", "down_u", "up_u", "messages", "periods"})
"""Fields that only these formats have."""
_FORWARD_AND_BACKWARD = 3
"""FedScale's traces have the time to predict. It assumes that training takes three times as long."""
_CHARGING, _WIFI, _LOCKED = "charging", "wifi", "locked"
_CHANGES = {
    "battery_charged_on": (_CHARGING, True),
    "battery_charged_off": (_CHARGING, False),
    "screen_lock": (_LOCKED, True),
    "screen_unlock": (_LOCKED, False),
    "wifi": (_WIFI, True),
    **dict.fromkeys(("unknown", "2g", "3g", "4g", "5g"), (_WIFI, False)),
}
"""Events in FLASH's traces that decide whether a phone may train: it must be locked, charging and in a WiFi."""
_Period = tuple[float, float]


def _read_devices(path: Path) -> Table | None:
    """Return a table of the devices in a JSON file, with a row for each period in which a device is available.

    The file has an object by device name, or a list of objects. They can have the same fields as the columns of a
    table, and ``periods`` as a list of pairs of seconds. These formats are recognised, too:

    - FedScale (Lai et al. 2022): ``client_device_capacity`` and ``client_behave_trace``, converted to JSON. See
      benchmark/dataset/data/device_info/README.md in github.com/SymbioticLab/FedScale.
    - FLASH (Yang et al. 2021): ``state_traces.json`` and ``speed_distri.json`` in github.com/PKU-Chengxu/FLASH.

    Return None if the file has something else, such as a table.

    Raises:
        FleetError: a device has malformed periods.
    """
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        return None
    with path.open("rb") as stream:
        start = stream.read(64)
    if not start.replace(b"\0", b"").lstrip(b"\xef\xbb\xbf\xff\xfe \r\n\t").startswith((b"{", b"[")):
        return None
    try:
        content = json.loads(read_text(path))
    except (ValueError, RecursionError):
        return None
    if isinstance(content, Mapping):
        records: Iterable[tuple[str | None, Any]] = content.items()
    elif isinstance(content, list):
        records = ((None, record) for record in content)
    else:
        return None
    values = content.values() if isinstance(content, Mapping) else content
    if not values or not all(isinstance(value, Mapping) for value in values):
        return None
    if not any(name in _SPECIAL or meaning_of(name) for name in next(iter(values))):
        return None
    rows = [row for number, (name, record) in enumerate(records, 1) for row in _rows(path, number, name, record)]
    names = dict.fromkeys(name for row in rows for name in row)
    return Table(str(path), {name: as_column([row.get(name) for row in rows]) for name in names})


def _rows(path: Path, number: int, name: str | None, record: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the rows of one device."""
    device: dict[str, Any] = {} if name is None else {"device": name}
    periods: Sequence[_Period] | None = None
    try:
        for field, value in record.items():
            match field:
                case "computation":
                    device["ms_per_example"] = _FORWARD_AND_BACKWARD * value
                case "communication":
                    device["network_kbit_s"] = value
                case "down_u" | "up_u":
                    device["download_bytes_s" if field == "down_u" else "upload_bytes_s"] = 1024 * value
                case "periods":
                    periods = [(float(start), float(end)) for start, end in value]
                case "active" if isinstance(value, list):
                    # A phone that is still available at the end of the trace has no last time in "inactive".
                    device["repeat_s"] = record["finish_time"]
                    pairs = zip_longest(value, record["inactive"], fillvalue=record["finish_time"])
                    periods = [(start, end) for start, end in pairs if start < end]
                case "messages":
                    periods, device["repeat_s"] = _periods_of_phone(value)
                case "inactive" | "finish_time" if "active" in record:
                    pass
                case _ if name is None or getattr(meaning_of(field), "property", "") != "name":
                    device[field] = value
    except (KeyError, TypeError, ValueError) as error:
        raise FleetError(
            f"{path}, device {name or number}: its field {field} is malformed: {error}", hint="correct the file"
        ) from None
    if periods is None:
        yield device
    # A device that is never available has an empty period.
    for start, end in [(0.0, 0.0)] if periods is not None and not periods else periods or ():
        yield {**device, "from_s": start, "to_s": end}


def _periods_of_phone(messages: str) -> tuple[list[_Period], float]:
    """Return the periods in which a phone may train, and the whole days that its trace covers, in seconds.

    Times begin at the midnight before the first message. Each message has a time, a tab and what changed. Messages
    without a valid time are skipped.

    Raises:
        ValueError: no message has a valid time.
    """
    state = {_CHARGING: False, _WIFI: False, _LOCKED: False}
    periods: list[_Period] = []
    midnight: datetime | None = None
    since: float | None = None
    now = 0.0
    lines = [line.strip().partition("\t") for line in messages.split("\n") if line.strip()]
    for time, _, change in lines:
        try:
            moment = datetime.fromisoformat(time.strip())
        except ValueError:
            continue
        midnight = midnight or moment.replace(hour=0, minute=0, second=0)
        now = max(now, (moment - midnight) / timedelta(seconds=1))
        if known := _CHANGES.get(change.strip().lower()):
            state[known[0]] = known[1]
        may_train = all(state.values())
        if may_train and since is None:
            since = now
        elif not may_train and since is not None:
            periods.append((since, now))
            since = None
    if lines and midnight is None:
        raise ValueError(f"{lines[0][0][:40]!r} is not a time")
    if since is not None:
        periods.append((since, now))
    return periods, max(1, math.ceil(now / DAY_S)) * DAY_S
