"""Answer the gateway's questions about runs from the event stream.

``Runs`` knows which runs a client may join, which tasks are still open, and which objects are *secret*: those that
clients may not download, such as held-out examples.

The gateway fills it in this order:

1. ``begin`` skips the events before the oldest open run, so that the gateway starts quickly.
2. ``fold`` takes each later event. A run is *open* from its ``run.started`` to its ``run.finished``.
3. Meanwhile, ``recall`` takes the main events of the skipped runs, all of which have finished.
4. ``finish_recall`` marks the end of that. Before it, ``is_secret`` cannot decide for every object.

Tasks come from the broker by another path, so a task can arrive before the start or ``round.planned`` of its run
has been read.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from datetime import datetime
from typing import Any

from fedbus.agents.core.client_protocol import rights
from fedbus.agents.core.client_protocol.absence import Attendance
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.client_protocol.open_run import Ended, OpenRunState, RoundUpdates
from fedbus.agents.core.client_protocol.owner_attendance import attendance_of
from fedbus.agents.core.client_protocol.recent_objects import RecentObjects
from fedbus.agents.core.client_protocol.rights import RunScope
from fedbus.agents.core.client_protocol.run_lines import StartFacts, line_as_json
from fedbus.agents.core.client_protocol.shared_model import ModelInUse
from fedbus.agents.core.client_protocol.site_data import SiteDataIndex
from fedbus.agents.core.rounds.run_protection import STRICTEST_PROTECTION, Protection, protection_of
from fedbus.agents.core.rounds.update_checks import Expected
from fedbus.agents.core.schemas.events import ModelEvaluated, RunDeleted, RunFinished, RunStarted, TaskAssigned
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.status import RunSummary
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref

MAX_REJECTIONS = 3
"""Maximum number of published rejections per task, besides the one that abandons the task. This limits the space that
they take in the stream."""
RECALLED_EVENTS = (RunStarted, RunFinished, ModelEvaluated, RunDeleted)
"""The event types that ``Runs.recall`` needs of a finished run."""
_UNREAD_RUN = StartFacts()
"""Stands for the facts of a run whose start has not been read yet."""


class Runs:
    """All runs that have been read.

    Attributes:
        sequence: stream sequence of the latest event.
        after: the gateway started to read the stream after this sequence. All runs that started up to it are finished.
        knows_all: True once finished runs have been read, too.
        objects: the objects of open and just finished runs.
        site_data: which events and objects have data of sites.
        attendance: for each open run with sites, which messages of the sites are still missing.
        models: for each open run, its shared model.
    """

    def __init__(self) -> None:
        self.sequence = self.after = 0
        self._summaries = defaultdict[str, RunSummary](RunSummary)
        """The status and scores of each run, for the list of runs.

        A run's end may be read before ``recall`` adds its start. Until then, its summary is not listed."""
        self._open: dict[str, OpenRunState] = {}
        self.objects = RecentObjects()
        self.site_data = SiteDataIndex()
        self._scopes: dict[str, RunScope] = {}
        self._ended_at: dict[str, datetime] = {}
        self.attendance: dict[str, Attendance] = {}
        self.models: dict[str, ModelInUse] = {}
        self._deleted: set[str] = set()
        self._facts: dict[str, StartFacts] = {}
        self._secret: set[str] = set()
        """Digests that at least one run keeps from clients. Clients of another run may still need them."""
        self.knows_all = True

    def __contains__(self, run: str) -> bool:
        return run in self._summaries and self._summaries[run].started_at is not None

    def begin(self, after: int) -> None:
        """Start with the first event after this sequence; ``recall`` adds the finished runs before it."""
        self.sequence = self.after = after
        self.knows_all = False

    def fold(
        self, stored: Stored, dataset: RunDataset | None = None, manifest: ManifestFiles | None = None
    ) -> Ended | None:
        """Process the next event of the stream, and return the task, round or run that it ended, if any.

        Args:
            dataset, manifest: the documents that a ``run.started`` names, if they can be read.
        """
        self.sequence = max(self.sequence, stored.sequence)
        data = stored.event.data
        if isinstance(data, RunStarted) and data.run not in self:
            # Events of the run before its start have no effect.
            self._summaries.pop(data.run, None)
            self._start_run(data, dataset, manifest)
        self._note_end(stored)
        # Each of these trackers picks the events that concern it. The first two exist only while the run is open.
        if data.run in self.models:
            self.models[data.run].fold(data)
        if data.run in self.attendance:
            self.attendance[data.run].fold(data)
        self.site_data.fold(data)
        self.objects.fold(data, dataset, manifest)
        self._summaries[data.run].fold(stored)
        run = self._open.get(data.run)
        if run is None:
            return None
        if isinstance(data, RunFinished):
            del self._open[data.run], self.models[data.run]
            self.attendance.pop(data.run, None)
            return (data.run,)
        return run.fold(data)

    def _start_run(self, started: RunStarted, dataset: RunDataset | None, manifest: ManifestFiles | None) -> None:
        config = started.config
        self._open[started.run] = OpenRunState(
            config=config,
            protection=protection_of(config),
            classes=len(dataset.classes) if dataset else None,
            needed={ref.sha256 for ref in _needed_in_all_rounds(started, dataset, manifest)},
            artifacts=started.artifacts,
        )
        self._mark_secret(started, dataset)
        self._keep_facts(started, dataset)
        self.models[started.run] = ModelInUse(started)
        if config.sites:
            self.attendance[started.run] = attendance_of(started)

    def recall(self, stored: Stored, dataset: RunDataset | None = None) -> None:
        """Process one of the ``RECALLED_EVENTS`` up to the sequence ``after``."""
        data = stored.event.data
        summary = self._summaries[stored.event.data.run]
        if isinstance(data, RunStarted):
            self._mark_secret(data, dataset)
            self._keep_facts(data, dataset)
        self._note_end(stored)
        # ``summary.sequence`` is that of the run's start, and 0 until it is read. Only events after the start count.
        if isinstance(data, RunStarted) or 0 < summary.sequence < stored.sequence:
            summary.fold(stored)

    def _keep_facts(self, started: RunStarted, dataset: RunDataset | None) -> None:
        """Store what has to be known about a run even after it has finished."""
        self._facts.setdefault(started.run, StartFacts.of(started.config, dataset))
        self._scopes.setdefault(started.run, RunScope.of(started))
        self.site_data.fold(started)

    def _note_end(self, stored: Stored) -> None:
        data = stored.event.data
        if isinstance(data, RunFinished):
            self._ended_at.setdefault(data.run, stored.time)
        if isinstance(data, RunDeleted):
            self._deleted.add(data.run)

    def scope_of(self, run: str) -> RunScope | None:
        """Return the facts that decide for whom a run exists; None if its start is unread, or if it was deleted."""
        scope = self._scopes.get(run)
        if scope is None or run in self._deleted:
            return None
        return scope if run in self._open else replace(scope, ended_at=self._ended_at.get(run))

    def scopes(self) -> Iterator[RunScope]:
        """Yield the scope of each run, oldest first."""
        oldest_first = sorted(self._scopes, key=lambda run: self._summaries[run].sequence)
        return filter(None, map(self.scope_of, oldest_first))

    def _facts_of(self, run: str) -> StartFacts:
        return self._facts.get(run, _UNREAD_RUN)

    def replace_summary(self, run: str, events: Iterable[Stored]) -> None:
        """Rebuild a finished run's summary, after an erasure of scores or from more events than ``recall`` takes."""
        self._summaries[run] = summary = RunSummary()
        for stored in events:
            summary.fold(stored)

    def finish_recall(self) -> None:
        """Mark all finished runs as read."""
        self.knows_all = True

    def as_json(self, grant: Grant | None = None) -> list[dict[str, Any]]:
        """Return the runs for ``GET /runs``, oldest first: all, or those that exist for a token."""
        lines = []
        for name, summary in sorted(self._summaries.items(), key=lambda item: item[1].sequence):
            if summary.started_at is None or name in self._deleted:
                continue
            if grant is not None and not rights.knows(grant, self.scope_of(name)):
                continue
            line = line_as_json(name, summary, summary.started_at, self._facts_of(name), self._open.get(name))
            lines.append(line if grant is None else rights.shown_line(grant, line))
        return lines

    @property
    def open_names(self) -> list[str]:
        """The names of the open runs, oldest first."""
        return list(self._open)

    def protection_of(self, name: str) -> Protection:
        """Return an open run's rules on masking updates.

        A task can arrive before its run's start was read, so any other run gets the strictest rules.
        """
        return self._open[name].protection if name in self._open else STRICTEST_PROTECTION

    def has_public_progress(self, name: str) -> bool:
        """Return whether every login may know the counts and losses of single users in an open run."""
        return name in self._open and not self._open[name].config.population.keeps_examples

    def admits(self, client: ClientSession, run: str) -> bool:
        """Return whether a client can get tasks of a run.

        It must be able to mask, or to sum classes, if the run needs that. Visitors get only runs for visitors, and
        other clients never do.
        """
        if self._facts_of(run).has_class_sums and not client.can_sum_classes:
            return False
        is_able = self.protection_of(run).admits(can_mask=client.can_mask)
        if client.is_visitor != self._facts_of(run).has_visitors:
            return False
        return is_able and run not in client.refused_runs and self._may_work_in(client.grant, run)

    def _may_work_in(self, grant: Grant | None, run: str) -> bool:
        if grant is None:
            return True
        if run not in self._open:
            # The run's start may not have been read yet. The task of a site names its holder, so nobody else gets it.
            return grant.opens(run)
        scope = self._scopes[run]
        # An administrator knows the runs at sites, but they have no task for anybody else.
        return rights.knows(grant, scope) and (grant.site is not None or not scope.sites)

    def closed_to(self, client: ClientSession) -> list[str]:
        """Return the open runs of which a client gets no task."""
        return [name for name in self._open if not self.admits(client, name)]

    def has_nothing_for(self, client: ClientSession) -> bool:
        """Return whether the scheduler should fetch no task for a client, because it could not take any.

        That holds if some open run excludes the client, and none of the runs that admit it has an open round.
        """
        closed = self.closed_to(client)
        others = (run for name, run in self._open.items() if name not in closed)
        return bool(closed) and not any(run.has_open_round for run in others)

    def with_helper(self, helper: str) -> tuple[str, ...]:
        """Return the open runs that name this helper, oldest first."""
        return tuple(name for name, run in self._open.items() if helper in run.protection.helpers)

    def with_site(self, site: str) -> tuple[str, ...]:
        """Return the open runs that name this site, oldest first."""
        return tuple(name for name, run in self._open.items() if site in run.config.sites)

    def of_researcher(self, researcher: str) -> tuple[str, ...]:
        """Return the runs that a researcher has started, open or finished."""
        return tuple(scope.run for scope in self.scopes() if scope.owner == researcher)

    # Secret objects

    def is_secret(self, sha256: str) -> bool | None:
        """Return whether clients may not read this object; None if that depends on finished runs not read yet.

        An object that clients of an open run need is never secret. Otherwise one run could hide the model or examples
        of another by naming them as its held-out examples.
        """
        secret = sha256 in self._secret
        if not secret and self.knows_all:
            return False
        if any(sha256 in run.needed for run in self._open.values()):
            return False
        return True if secret else None

    def _mark_secret(self, started: RunStarted, dataset: RunDataset | None) -> None:
        """Hide the held-out examples, the trusted ones, the true labels and the dataset document.

        The document contains the digests of the others, with which a client could confirm a guess of their content.
        """
        parts = (dataset.held_out, dataset.trusted, dataset.truth) if dataset else ()
        if dataset is not None and not any(parts):
            # The run has nothing to hide. A document that could not be read is hidden as a precaution.
            return
        secrets = (started.dataset, *parts)
        self._secret.update(ref.sha256 for ref in secrets if ref is not None)

    # State of runs and tasks

    def _round(self, name: str, number: int) -> RoundUpdates:
        """Return a round of an open run. If none of its events was read, return an empty round."""
        run = self._open.get(name)
        if run is None or number not in run.rounds:
            return RoundUpdates()
        return run.rounds[number]

    def visitor_round(self, name: str, number: int | None = None) -> RoundUpdates | None:
        """Return a round of an open run with visitors, by default its newest. Return None for other runs."""
        run = self._open.get(name)
        if run is None or not run.config.population.takes_places:
            return None
        return self._round(name, number or run.planned)

    def why_over(self, key: TaskKey, sequence: int) -> str | None:
        """Return why the task needs no update any more, or None if it does.

        ``sequence`` is the stream sequence of the task's event.
        """
        name, number, user = key
        if name not in self._open:
            summary = self._summaries.get(name)
            if summary is not None and summary.finished is not None:
                return f"the run is {summary.status}"
            # A task from before ``after`` belongs to a finished run. A later one may be of a run that is not read yet.
            return "the run is over" if sequence <= self.after else None
        round_ = self._round(name, number)
        if round_.over:
            return round_.over
        if user in round_.refused:
            return "the task was abandoned, because no client can do it"
        return "the task's update was submitted" if user in round_.submitted else None

    def is_done_by_others(self, key: TaskKey, client: str) -> bool:
        """Return whether the task's round has updates, but none of this client.

        Only then is a bad update held against the client. Otherwise, the run's settings may be the cause.
        """
        name, number, _ = key
        clients = self._round(name, number).clients
        return bool(clients) and client not in clients

    def deadline_s(self, key: TaskKey) -> float:
        """Return the length of the task's round in seconds.

        Until its ``round.planned`` is read, that is the run's setting, or the default if the run is unknown.
        """
        name, number, _ = key
        planned = self._round(name, number).planned
        if planned is not None:
            return planned.deadline_s
        quorum = self._open[name].config.quorum if name in self._open else QuorumSpec()
        return quorum.deadline_s

    def may_reject(self, key: TaskKey, attempt: str) -> bool:
        """Return whether to publish a rejection, and count it if so.

        One rejection is published for each attempt, and at most ``MAX_REJECTIONS`` for each task. None is published for
        runs that are over or unknown.
        """
        name, number, user = key
        if name not in self._open:
            return False
        published = self._open[name].rounds[number].rejections[user]
        if attempt in published or len(published) >= MAX_REJECTIONS:
            return False
        published.add(attempt)
        return True

    def undo_rejection(self, key: TaskKey, attempt: str) -> None:
        """Undo ``may_reject`` after the rejection could not be published."""
        name, number, user = key
        self._round(name, number).rejections[user].discard(attempt)

    def needed(self, task: TaskAssigned) -> list[Ref]:
        """Return the objects that a client downloads for the task, first those that all tasks of the round share."""
        planned = self._round(task.run, task.round).planned
        control = planned.server_state if planned and self._open[task.run].config.has_control else None
        refs = (task.spec, planned.base_model if planned else None, control, task.shard, task.state)
        return [ref for ref in refs if ref is not None]

    def expected(self, task: TaskAssigned) -> Expected | None:
        """Return the properties that the task's update must have; None if its run is not open or its round unknown."""
        if (planned := self._round(task.run, task.round).planned) is None:
            return None
        run = self._open[task.run]
        return Expected(
            config=run.config,
            parameters=planned.values,
            base_model=planned.base_model.sha256,
            classes=run.classes,
            labels=task.labels,
            largest_value=planned.largest_value,
            epochs=task.epochs,
        )


def _needed_in_all_rounds(
    started: RunStarted, dataset: RunDataset | None, manifest: ManifestFiles | None
) -> Iterator[Ref]:
    """Yield the objects that clients download in any round. Each ``round.planned`` names further ones."""
    yield from (started.artifacts, started.base_model)
    if dataset:
        yield from (user.shard for user in dataset.users if user.shard)
    if dataset and dataset.teacher:
        yield dataset.teacher
    if manifest:
        yield from (file for file in manifest.files.values() if file is not None)
