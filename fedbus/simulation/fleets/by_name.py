"""Turn the text of ``--devices`` into a fleet."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path

from fedbus.agents.core.schemas.name_value import parse_setting
from fedbus.data.wording import Note, one_line
from fedbus.simulation.fleets.drawn import FLEETS, FleetSpec, SimulatedFleet, spec_with
from fedbus.simulation.fleets.fleet import FleetError
from fedbus.simulation.fleets.trace_files import read_trace
from fedbus.simulation.fleets.traces import Trace, TracedFleet

log = logging.getLogger(__name__)

_SPEED_SETTINGS = frozenset({"examples_per_s", "spread", "slow", "slowdown"})
_NETWORK_SETTINGS = frozenset({"download_bytes_s", "upload_bytes_s", "network_spread"})
_PERIOD_SETTINGS = frozenset({"available", "available_s", "night"})
"""Settings that have no effect if a file determines speeds, bandwidths or available periods."""


def open_fleet(devices: str, seed: int, note: Note | None = None) -> SimulatedFleet | TracedFleet:
    """Return the devices that a user names.

    Args:
        devices: a name from ``FLEETS`` or a file, then settings from ``FleetSpec``, separated by commas: ``phones``,
            ``phones,slow=0.2,dropout=5%`` or ``devices.csv,dropout=0.1``. The setting ``available`` can also be a file.
        seed: all random choices follow from it.
        note: gets each note on the files, such as their unused columns. Default: it is logged as a warning.

    Raises:
        FleetError: a name, setting or file is missing or invalid.
    """
    fleet = _named_fleet(devices, seed)
    if isinstance(fleet, TracedFleet):
        for line in fleet.notes:
            (note or log.warning)(one_line(line))
    return fleet


def _named_fleet(devices: str, seed: int) -> SimulatedFleet | TracedFleet:
    # The name of a file can contain commas, so try the whole text first.
    head, *rest = [devices] if Path(devices).is_file() else devices.split(",")
    has_only_settings = "=" in head and not Path(head).is_file()
    if has_only_settings:
        rest.insert(0, head)
        head = "phones"
    settings = dict(map(_setting, rest))
    available = None
    # `available` is either a number, or the path of a second trace with the periods in which devices are available.
    if isinstance(settings.get("available"), str):
        available = read_trace(Path(str(settings.pop("available"))))
        if available.periods is None:
            raise FleetError(
                f"{available.source} does not say when devices are available", hint="add the columns from_s and to_s"
            )
    if head in FLEETS:
        spec = spec_with(FLEETS[head], settings)
        if available is None:
            return SimulatedFleet(spec, seed)
        _check_unused(spec, _PERIOD_SETTINGS, available.source)
        # Only the periods come from a file. Speeds and bandwidths are still drawn from the distributions.
        return TracedFleet(None, spec, seed, available)
    looks_like_path = any(character in head for character in "./\\")
    if not Path(head).exists() and not looks_like_path:
        raise FleetError(f"unknown devices {head!r}", hint=f"use {', '.join(FLEETS)}, or a file with devices")
    return _traced_fleet(read_trace(Path(head)), settings, seed, available)


def _traced_fleet(trace: Trace, settings: dict[str, float | str], seed: int, available: Trace | None) -> TracedFleet:
    """Return the devices of a file. The properties that it lacks are those of phones with these settings."""
    # The built-in phones drop out at random. Measured devices should do so only if the settings ask for it.
    spec = spec_with(FLEETS["phones"].model_copy(update={"dropout": 0.0}), settings)
    if trace.examples_per_s is not None:
        _check_unused(spec, _SPEED_SETTINGS, trace.source)
    if trace.download_bytes_s is not None and trace.upload_bytes_s is not None:
        _check_unused(spec, _NETWORK_SETTINGS, trace.source)
    if trace.periods is not None or available is not None:
        _check_unused(spec, _PERIOD_SETTINGS, (available or trace).source)
    return TracedFleet(trace, spec, seed, available)


def with_files(devices: str, renamed: Callable[[str], str]) -> str:
    """Return the text for the same devices with other names for its files.

    Args:
        devices: a text as for ``open_fleet``.
        renamed: is called with each part that may name a file. It returns the new name, or else the part unchanged.
    """
    # The name of a file can contain commas.
    whole = renamed(devices)
    if whole != devices:
        return whole
    parts = []
    for part in devices.split(","):
        name, equals, value = part.partition("=")
        if equals and name.strip() == "available":
            parts.append(f"{name}={renamed(value.strip())}")
        else:
            parts.append(renamed(part))
    return ",".join(parts)


def _setting(text: str) -> tuple[str, float | str]:
    """Parse NAME=VALUE. The value must be a number, except that ``available`` can name a file."""
    try:
        name, value = parse_setting(text)
    except ValueError as error:
        raise FleetError(str(error), hint="write NAME=VALUE, such as slow=0.2") from None
    if isinstance(value, str | bool) and name != "available":
        raise FleetError(f"{name} needs a number, not {value!r}", hint=f"write {name}=0.2, for example")
    return name, value


def _check_unused(spec: FleetSpec, determined: frozenset[str], source: str) -> None:
    """Reject settings that would have no effect, because the file determines them."""
    if unused := sorted(spec.model_fields_set & determined):
        raise FleetError(f"{source} determines this itself, so {unused[0]} has no effect", hint=f"omit {unused[0]}")
