"""Interpret the name of a column in a trace (``--devices FILE``).

``download (Mbit/s)`` is a bandwidth, ``ms_per_example`` a time for training, and ``from_h`` the start of a period in
which the device is available. The patterns match names from which spaces and most punctuation are removed.
"""

from __future__ import annotations

import re
from typing import Literal, NamedTuple

Property = Literal["name", "speed", "time", "download", "upload", "network", "from", "to", "repeat"]
_SECONDS = {"ms": 1e-3, "s": 1.0, "min": 60.0, "h": 3_600.0, "": 1.0}
_SPELLINGS = {"sec": "s", "second": "s", "minute": "min", "hour": "h", "hr": "h", "millisecond": "ms"}
_TIMES: dict[str, Property] = {
    **dict.fromkeys(("from", "start", "begin"), "from"),
    **dict.fromkeys(("to", "end", "until"), "to"),
    **dict.fromkeys(("repeat", "finishtime"), "repeat"),
}
_NETWORK: dict[str, Property] = {"down": "download", "up": "upload", "": "network"}
_NAME = re.compile(r"(?:(?:user|device|client|phone)(?:s?name|id)?|name|g?uid|id)", re.I)
"""Matches the column that identifies a device, such as ``device_id``."""
_EXAMPLE = r"(?:example|sample|image)s?"
_SPEED = re.compile(rf"{_EXAMPLE}(?:/|per)s(?:ec(?:ond)?)?", re.I)
"""Matches a speed of training, such as ``images/s``."""
_TIME = re.compile(rf"(?:train(?:ing)?)?(?P<unit>m?s|sec(?:ond)?s?|milliseconds?)(?:/|per){_EXAMPLE}", re.I)
"""Matches the training time of one example, such as ``train_ms_per_sample``."""
_PERIOD = re.compile(rf"(?:online|available)?(?P<end>{'|'.join(_TIMES)})(?:time)?(?P<unit>[a-z]*)", re.I)
"""Matches a time of the availability, such as ``online_from_h``. Without a unit, it is in seconds."""
_BANDWIDTH = re.compile(r"(?:(?P<way>down|up)(?:load)?|bandwidth|network)(?:speed|rate)?(?P<unit>.*)", re.I)
"""Matches a bandwidth, such as ``upload_speed_kbps``. Without a direction, it applies to both."""
_RATE = re.compile(r"(?P<size>[kmg]?)(?P<what>bits?|bytes?|b)(?P<per>ps|/?(?:per)?s(?:ec(?:ond)?)?)", re.I)
"""Matches the unit of a bandwidth, such as ``Mbit/s``, ``kbps`` or ``bytes_per_second``."""


class Meaning(NamedTuple):
    """The meaning of a column.

    Attributes:
        property: ``speed`` is in examples per second and ``time`` in seconds per example; ``network`` is the bandwidth
            in both directions. ``from`` and ``to`` bound a period in which the device is available, and ``repeat`` is
            the time after which its periods begin again.
        factor: converts the column's numbers to seconds, or to bytes per second. None for a bandwidth whose unit is
            missing or ambiguous.
    """

    property: Property
    factor: float | None = 1.0


def meaning_of(name: str) -> Meaning | None:
    """Return the meaning of the column with this name, or None if it does not describe devices."""
    plain = re.sub(r"[\s_()\[\].,-]", "", name)
    if _NAME.fullmatch(plain):
        return Meaning("name")
    if _SPEED.fullmatch(plain):
        return Meaning("speed")
    if match := _TIME.fullmatch(plain):
        return Meaning("time", _seconds_in(match["unit"]))
    if match := _PERIOD.fullmatch(plain):
        factor = _seconds_in(match["unit"])
        if factor:
            return Meaning(_TIMES[match["end"].lower()], factor)
    if match := _BANDWIDTH.fullmatch(plain):
        unit = match["unit"]
        direction = match["way"] or ""
        if not unit or _RATE.fullmatch(unit):
            return Meaning(_NETWORK[direction.lower()], bytes_per_second_in(unit))
    return None


def _seconds_in(unit: str) -> float | None:
    """Return the seconds in a unit of time, or None if it is unknown."""
    unit = unit.lower()
    # The s of "s" and "ms" is not a plural.
    singular = unit.removesuffix("s") if len(unit) > 2 else unit
    return _SECONDS.get(_SPELLINGS.get(singular, singular))


def bytes_per_second_in(unit: str) -> float | None:
    """Return the bytes per second in a unit of bandwidth, or None if it is missing, unknown or ambiguous.

    ``kb/s`` is ambiguous: some write it for kilobits, others for kilobytes.
    """
    match = _RATE.fullmatch(unit)
    if match is None:
        return None
    scale = {"": 1.0, "k": 1e3, "m": 1e6, "g": 1e9}[match["size"].lower()]
    if match["what"] == "b":
        # A small "b" certainly means bits only in "bps". A capital "B" means bytes, and is handled below.
        return scale / 8 if match["per"].lower() == "ps" else None
    are_bits = match["what"].lower().startswith("bit")
    return scale / 8 if are_bits else scale
