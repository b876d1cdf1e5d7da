"""Collect the status values that this process adds to its heartbeats.

A heartbeat is a periodic message with a flat mapping, its ``state``. A value about one run has the key "NAME RUN".
Parts of an agent register counts with ``in_heartbeats``. The labeller, which asks a model's API for labels, also
reports why it waits: a *delay* before its next request, or a *silence* after requests that it has sent.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping

CLIENTS = "clients"
"""Key of a gateway's number of connected clients."""
OUTDATED = "outdated clients"
"""Key of the number of clients that a gateway refused because of their older version."""
LEFT_OUT = "left out of"
"""Start of the keys of a gateway's numbers of clients that get no task of a run. A space and the run's name follow."""
STORAGE = "storage"
"""Key of the reason why an agent cannot store anything. It is missing while the agent can."""
DELAY = "delay"
"""Start of the keys under which a labeller reports why it waits for its API.

A space and the run's name follow, except in heartbeats of older versions. The value is a sentence.
"""
_Source = Callable[[], int | Mapping[str, int]]
"""Returns one count, or a count for each run by the run's name."""
_sources: list[tuple[str, _Source]] = []
_reasons: dict[str, str] = {}
"""By run, the reason why its labelling waits before it sends the next request."""
_silences: dict[str, str] = {}
"""By run, a sentence about requests that were sent and get no answer."""


def heartbeat_values() -> dict[str, int | str]:
    """Return the present values. The values of sources with the same name are added up."""
    counts = Counter[str]()
    for name, source in _sources:
        value = source()
        if isinstance(value, int):
            counts[name] += value
        else:
            counts.update({f"{name} {run}": count for run, count in value.items()})
    # A silence is sent under the key of a delay too. If a run has both, the delay's reason is sent.
    delays = {f"{DELAY} {run}": reason for run, reason in (_silences | _reasons).items()}
    return {**counts, **delays}


def delays_in(state: Mapping[str, int | float | str]) -> dict[str, str]:
    """Return the reasons in a heartbeat's ``state`` why labelling waits, by run.

    The name of the run is empty for a labeller of an older version, which does not report it.
    """
    delays = {}
    for name, reason in state.items():
        key, _, run = name.partition(" ")
        if key == DELAY and reason:
            delays[run] = str(reason)
    return delays


@contextlib.contextmanager
def in_heartbeats(name: str, source: _Source) -> Iterator[None]:
    """Add the value of ``source``, or its value for each run, to every heartbeat until the block ends."""
    entry = (name, source)
    _sources.append(entry)
    try:
        yield
    finally:
        _sources.remove(entry)


def report_delay(run: str, reason: str) -> None:
    """Report why a run's labelling waits before its next request, and end its silence. "" ends the delay too."""
    _silences.pop(run, None)
    _reasons.pop(run, None)
    if reason:
        _reasons[run] = reason


def report_silence(run: str, reason: str) -> None:
    """Report that requests in flight get no answer, or end that with "". ``is_delayed`` ignores a silence."""
    _silences.pop(run, None)
    if reason:
        _silences[run] = reason


def is_delayed(run: str) -> bool:
    """Return whether a run's labelling waits before its next request, according to ``report_delay``."""
    return run in _reasons
