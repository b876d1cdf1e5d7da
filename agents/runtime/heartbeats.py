"""Collect the status values that this process adds to its heartbeats.

A heartbeat's ``state`` is a flat mapping. A value about one run has the key "NAME RUN". The labeller also reports why
it waits: a *delay* before its next request, or a *silence* after requests that it has sent.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator, Mapping

CLIENTS = "clients"
"""Key of a gateway's number of connected clients."""
SILENT = "silent clients"
"""Key of the number of connected clients that have missed a ping."""
LEFT_OUT = "left out of"
"""Start of the keys of a gateway's numbers of clients that get no task of a run. A space and the run's name follow."""
DECLINED = "declined"
"""Start of the keys of a client's error with a task that is still open. A space and the run's name follow."""
SEEN = "photos seen of"
"""Start of the keys of the number of photos that a labeller's model has seen. A space and the run's name follow."""
STORAGE = "storage"
"""Key of the reason why an agent cannot store anything. It is missing while the agent can."""
DELAY = "delay"
"""Start of the keys under which a labeller reports why it waits for its API.

A space and the run's name follow. The value is a sentence.
"""
FAILING = "failing"
"""Start of the keys under which an agent reports why its work on a run fails. A space and the run's name follow."""
UNUSABLE = "unusable"
"""Start of the keys under which a labeller reports why it refuses a provider. A space and the provider follow."""
CRASHED = "crashed"
"""Key of the error that ends a process, in its last heartbeat."""
OWN = "own"
"""Key of the name of a user's own agent."""
_Source = Callable[[], int | Mapping[str, int | str]]
"""Returns one count, or a count or a reason for each run by the run's name."""
_sources: list[tuple[str, _Source]] = []
_reasons: dict[str, str] = {}
"""By run, the reason why its labelling waits before it sends the next request."""
_silences: dict[str, str] = {}
"""By run, a sentence about requests that were sent and get no reply."""


def heartbeat_values() -> dict[str, int | str]:
    """Return the present values. The counts of sources with the same name are added up."""
    counts = Counter[str]()
    texts: dict[str, str] = {}
    for name, source in _sources:
        values = source()
        if isinstance(values, int):
            counts[name] += values
            continue
        for run, value in values.items():
            if isinstance(value, int):
                counts[f"{name} {run}"] += value
            else:
                texts[f"{name} {run}"] = value
    # A silence is sent under the key of a delay too. If a run has both, the delay's reason is sent.
    delays = {f"{DELAY} {run}": reason for run, reason in (_silences | _reasons).items()}
    return {**counts, **texts, **delays}


def reasons_in(state: Mapping[str, int | float | str], kind: str) -> dict[str, str]:
    """Return the reasons in a heartbeat's ``state`` by run. ``kind`` is ``DELAY``, ``FAILING`` or ``DECLINED``.

    With ``UNUSABLE``, they are by provider.
    """
    reasons = {}
    for name, reason in state.items():
        key, _, run = name.partition(" ")
        if key == kind and reason:
            reasons[run] = str(reason)
    return reasons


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
    """Report that requests in flight get no reply, or end that with "". ``is_delayed`` ignores a silence."""
    _silences.pop(run, None)
    if reason:
        _silences[run] = reason


def is_delayed(run: str) -> bool:
    """Return whether a run's labelling waits before its next request, according to ``report_delay``."""
    return run in _reasons
