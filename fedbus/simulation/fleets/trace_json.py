"""Convert a JSON file with real devices, such as a trace of FedScale or FLASH, to a table for ``trace_files.py``."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from itertools import zip_longest
from pathlib import Path
from typing import Any

from fedbus.data.encodings import preview, read_beginning, read_text
from fedbus.data.formats.table_files import MAX_BYTES
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.table import Table
from fedbus.simulation.fleets.fleet import DAY_S, FleetError
from fedbus.simulation.fleets.trace_columns import meaning_of

_DEVICE_FIELDS = frozenset({"computation", "communication", "active", "down_u", "up_u", "messages", "periods"})
"""Fields that JSON files with devices have, and plain tables do not."""
_FORWARD_AND_BACKWARD = 3
"""FedScale's traces have the time to predict. It assumes that training takes three times as long."""
_CHARGING = "charging"
_WIFI = "wifi"
_LOCKED = "locked"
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


def read_json_devices(path: Path) -> Table | None:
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
    if not _may_be_json(path):
        return None
    try:
        content = json.loads(read_text(path))
    except ValueError, RecursionError:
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
    # The first record must have a field that describes a device.
    if not any(name in _DEVICE_FIELDS or meaning_of(name) for name in next(iter(values))):
        return None
    rows = [row for number, (name, record) in enumerate(records, 1) for row in _rows(path, number, name, record)]
    names = dict.fromkeys(name for row in rows for name in row)
    return Table(str(path), {name: as_column([row.get(name) for row in rows]) for name in names})


def _may_be_json(path: Path) -> bool:
    """Return whether a file is not too large, and begins like an object or a list."""
    if not path.is_file() or path.stat().st_size > MAX_BYTES:
        return False
    return preview(read_beginning(path)).lstrip().startswith(("{", "["))


def _rows(path: Path, number: int, name: str | None, record: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield a row for each period in which a device is available, or a single row if its record has no periods.

    ``number`` is the record's position, for errors. ``name`` is its key, or None if the file is a list. The column
    ``repeat_s`` is the length of the trace, after which the periods repeat.
    """
    device: dict[str, Any] = {} if name is None else {"device": name}
    periods: Sequence[_Period] | None = None
    try:
        for field, value in record.items():
            match field:
                # FedScale: milliseconds to predict one example, and the bandwidth in kbit/s.
                case "computation":
                    device["ms_per_example"] = _FORWARD_AND_BACKWARD * value
                case "communication":
                    device["network_kbit_s"] = value
                # FLASH: the bandwidths in KiB/s.
                case "down_u":
                    device["download_bytes_s"] = 1024 * value
                case "up_u":
                    device["upload_bytes_s"] = 1024 * value
                case "periods":
                    periods = [(float(start), float(end)) for start, end in value]
                case "active" if isinstance(value, list):
                    # FedScale: "active" lists the starts of the periods, and "inactive" their ends.
                    # A phone that is still available at the end of the trace has no last time in "inactive".
                    device["repeat_s"] = record["finish_time"]
                    pairs = zip_longest(value, record["inactive"], fillvalue=record["finish_time"])
                    periods = [(start, end) for start, end in pairs if start < end]
                case "messages":
                    # FLASH: the log of a phone's changes of state.
                    periods, device["repeat_s"] = _periods_of_phone(value)
                case "inactive" | "finish_time" if "active" in record:
                    # The case "active" reads these fields.
                    pass
                case _ if name is None:
                    device[field] = value
                case _:
                    # The device's key in the file replaces a name among its fields.
                    meaning = meaning_of(field)
                    if meaning is None or meaning.property != "name":
                        device[field] = value
    except (KeyError, TypeError, ValueError) as error:
        raise FleetError(
            f"{path}, device {name or number}: its field {field} is malformed: {error}", hint="correct the file"
        ) from None
    if periods is None:
        yield device
        return
    if not periods:
        # A device that is never available has an empty period.
        periods = [(0.0, 0.0)]
    for start, end in periods:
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
    period_start: float | None = None
    now = 0.0
    lines = [line.strip().partition("\t") for line in messages.split("\n") if line.strip()]
    for time, _, change in lines:
        try:
            moment = datetime.fromisoformat(time.strip())
        except ValueError:
            continue
        if midnight is None:
            midnight = moment.replace(hour=0, minute=0, second=0)
        now = max(now, (moment - midnight) / timedelta(seconds=1))
        if effect := _CHANGES.get(change.strip().lower()):
            condition, holds = effect
            state[condition] = holds
        may_train = all(state.values())
        if may_train and period_start is None:
            period_start = now
        elif not may_train and period_start is not None:
            periods.append((period_start, now))
            period_start = None
    if lines and midnight is None:
        first_time, _, _ = lines[0]
        raise ValueError(f"{first_time[:40]!r} is not a time")
    if period_start is not None:
        periods.append((period_start, now))
    return periods, max(1, math.ceil(now / DAY_S)) * DAY_S
