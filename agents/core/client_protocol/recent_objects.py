"""Keep the objects of open and just finished runs in memory, so that the check of a download needs no request."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from fedbus.agents.core.client_protocol.object_kinds import RunObject, objects_of
from fedbus.agents.core.schemas.events import RunFinished, RunStarted
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.payload import Payload

KEPT_FINISHED = 8
"""Finished runs that stay in memory. Their clients may still be downloading, and sites export the last model."""


@dataclass
class _OfRun:
    """The objects of one run by digest, and the latest state of each user."""

    started: RunStarted
    by_digest: dict[str, set[RunObject]] = field(default_factory=dict)
    states: dict[str, RunObject] = field(default_factory=dict)

    def add(self, named: RunObject) -> None:
        if named.user is not None:
            if earlier := self.states.get(named.user):
                self._remove(earlier)
            self.states[named.user] = named
        self.by_digest.setdefault(named.sha256, set()).add(named)

    def _remove(self, named: RunObject) -> None:
        self.by_digest[named.sha256].remove(named)
        if not self.by_digest[named.sha256]:
            del self.by_digest[named.sha256]


class RecentObjects:
    """The objects of the runs whose start ``fold`` was given, until ``KEPT_FINISHED`` later ones have finished."""

    def __init__(self) -> None:
        self._runs: dict[str, _OfRun] = {}
        self._finished = deque[str]()

    def __contains__(self, run: str) -> bool:
        return run in self._runs

    def fold(self, data: Payload, dataset: RunDataset | None = None, manifest: ManifestFiles | None = None) -> None:
        """Add the objects of the next event."""
        if isinstance(data, RunStarted):
            self._runs.setdefault(data.run, _OfRun(data))
        if (run := self._runs.get(data.run)) is None:
            return
        for named in objects_of(data, run.started, dataset, manifest):
            run.add(named)
        if isinstance(data, RunFinished) and data.run not in self._finished:
            self._finished.append(data.run)
            if len(self._finished) > KEPT_FINISHED:
                del self._runs[self._finished.popleft()]

    def find(self, sha256: str) -> Iterator[tuple[str, RunObject]]:
        """Yield each run that has this object, with what the object is there."""
        for name, run in self._runs.items():
            for named in run.by_digest.get(sha256, ()):
                yield name, named
