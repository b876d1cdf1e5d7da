"""The gateway's state of all runs, derived from the event stream: their list, open tasks and secret objects.

Secret objects are those that clients may not download, such as held-out examples.

At its start, the gateway skips the events before the oldest open run. It reads the main events of finished runs later,
in the background (``recall``). Until that is complete, only the objects that open runs need are known not to be secret.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from pydantic import TypeAdapter

from fedbus.agents.core.client_protocol.absence import Attendance
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.leases import TaskKey
from fedbus.agents.core.client_protocol.secret_sums import SecretSums
from fedbus.agents.core.client_protocol.shared_model import ModelInUse
from fedbus.agents.core.client_protocol.site_data import SiteDataIndex
from fedbus.agents.core.rounds.answer_round import most_updates_of_visitor
from fedbus.agents.core.rounds.run_protection import STRICTEST_PROTECTION, Protection, protection_of
from fedbus.agents.core.rounds.settings import uses_methods
from fedbus.agents.core.rounds.submissions import is_attempt_of_stream
from fedbus.agents.core.rounds.update_checks import Expected
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    ModelEvaluated,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunDeleted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import SignedStatement
from fedbus.agents.core.schemas.run_config import SCAFFOLD, QuorumSpec, RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import ManifestFiles
from fedbus.agents.core.views.best import best_json
from fedbus.agents.core.views.metric import further_criterion
from fedbus.agents.core.views.status import RunStatus, RunSummary
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload, references
from fedbus.bus.schemas.values import Ref

MAX_REJECTIONS = 3
"""Maximum number of published rejections per task, besides the one that abandons the task. This limits the space that
they take in the stream."""
LISTED_CLASSES = 4
"""Number of class names in a line of ``GET /runs``, which pages request every few seconds."""
RECALLED_EVENTS = (RunStarted, RunFinished, ModelEvaluated, RunDeleted)
"""The event types that ``Runs.recall`` needs of a finished run."""
Ended = TaskKey | tuple[str, int] | tuple[str]
"""The key of a task, a round or a run that is over. Everything in it is over, too."""


@dataclass
class RunLine:
    """A run in the response to ``GET /runs``. If the run estimates a quantity, each accuracy is R².

    ``models`` is the newest round with an evaluated model, or the number of models after the end or with visitors.
    ``best_json`` describes the fields ``best_…``. The response omits a field that has its default.
    """

    run: str
    status: RunStatus
    rounds: int
    models: int
    users: int
    kind: str
    started_at: str
    accuracy: float | None
    base_accuracy: float | None
    best_round: int | None
    best_accuracy: float | None
    best_is_independent: bool | None
    best_by: str = DEFAULT_CRITERION
    """The criterion that has selected ``best_round``."""
    further: str = ""
    """A criterion that says more about the newest model than its accuracy, if there is one."""
    further_value: float | None = None
    is_protected: bool = False
    helpers: dict[str, SignedStatement | None] | None = None
    """Only for an open protected run: the statement of each helper, or null until it has joined."""
    artifacts: Ref | None = None
    """Only for an open run: the manifest of its artifacts, which describes the examples that its model takes."""
    classes: tuple[str, ...] = ()
    """The first names of the ``class_count`` classes. Every token that lists the run can read them in its manifest."""
    class_count: int = 0
    is_at_sites: bool = False
    is_fit: bool = False
    """Whether only invited sites train the run. Other clients ignore it."""
    has_visitors: bool = False
    """Whether only visitors train the run, each on own examples."""
    has_class_sums: bool = False
    """Whether clients send class sums, in which each example counts once."""


_LINE = TypeAdapter(RunLine)


def _listed(
    name: str,
    run: RunSummary,
    started_at: datetime,
    opened: _OpenRun | None,
    classes: tuple[tuple[str, ...], int],
    *,
    has_visitors: bool,
    has_class_sums: bool,
) -> dict[str, Any]:
    best: dict[str, Any] = best_json(run.best)
    criterion, score = run.best.criterion if run.best else Criterion(), run.score
    further = further_criterion(criterion, run.kind, score.accuracy, score.recall) if score else None
    if score and score.accuracy is None and score.declared("loss") is not None:
        further = further or Criterion("loss")
    line = RunLine(
        run=name,
        status=run.status,
        rounds=run.rounds,
        models=max(run.models if run.has.shared_model else run.evaluated, run.finished.rounds if run.finished else 0),
        users=run.users,
        kind=run.kind,
        started_at=started_at.astimezone(UTC).isoformat(),
        accuracy=run.score.accuracy if run.score else None,
        base_accuracy=run.base.accuracy if run.base else None,
        best_by=str(criterion),
        further=str(further or ""),
        further_value=further.value(score) if further and score else None,
        is_protected=run.has.budget,
        **best,
        helpers=opened.statements if opened else None,
        artifacts=opened.artifacts if opened else None,
        classes=classes[0],
        class_count=classes[1],
        is_fit=run.has.coefficients,
        is_at_sites=not (run.has.labels or has_visitors),
        has_visitors=has_visitors,
        has_class_sums=has_class_sums,
    )
    return dict(_LINE.dump_python(line, mode="json", exclude_defaults=True))


@dataclass
class _Round:
    """The updates of one round.

    Attributes:
        over: why no more updates are accepted, or an empty text if they are.
        submitted: users whose update was submitted.
        clients: the clients that submitted them, each with its users.
        per_visitor: the most places that one visitor may fill.
        networks, per_address: the visitors of each network who have filled a place at this gateway, and their limit.
        refused: users whose task was abandoned.
        rejections: names of the attempts whose rejection was published, by user. Each lease of a task is an attempt.
    """

    plan: RoundPlanned | None = None
    over: str = ""
    submitted: set[str] = field(default_factory=set)
    clients: dict[str, set[str]] = field(default_factory=dict)
    per_visitor: int = 0
    networks: dict[str, set[str]] = field(default_factory=dict)
    per_address: int = 0
    refused: set[str] = field(default_factory=set)
    rejections: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))

    def end(self, reason: str) -> None:
        """Accept no more updates, and free the memory that was only needed to check them."""
        self.over = self.over or reason
        self.submitted.clear()
        self.clients.clear()
        self.networks.clear()
        self.refused.clear()


@dataclass
class _OpenRun:
    """A run that has not finished. ``needed`` holds the digests of the objects that its clients download.

    ``planned`` is the number of its latest round with a plan.
    """

    config: RunConfig
    protection: Protection
    classes: int | None
    has_methods: bool
    needed: set[str]
    artifacts: Ref
    planned: int = 0
    joined: dict[str, SignedStatement] = field(default_factory=dict)
    rounds: defaultdict[int, _Round] = field(default_factory=lambda: defaultdict(_Round))

    @property
    def statements(self) -> dict[str, SignedStatement | None] | None:
        """The statement of each helper that has joined, or None in a plain run."""
        return {name: self.joined.get(name) for name in self.protection.helpers} or None


class Runs:
    """All runs that have been read.

    Attributes:
        sequence: stream sequence of the latest event.
        after: the gateway started to read the stream after this sequence. All runs that started up to it are finished.
        knows_all: True once finished runs have been read, too.
        of_sites: the runs that name each site, open or finished.
        site_data: which events and objects have data of sites.
        secret_sums: which objects have class sums.
        attendance: what the sites of each open run still owe, if it has any.
        models: the model that the pages of each open run use.
    """

    def __init__(self) -> None:
        self.sequence = self.after = 0
        self._summaries = defaultdict[str, RunSummary](RunSummary)
        """A run's end may be read before ``recall`` adds its start. Until then, its summary is not listed."""
        self._open: dict[str, _OpenRun] = {}
        self.of_sites = defaultdict[str, list[str]](list)
        self.site_data = SiteDataIndex()
        self.secret_sums = SecretSums()
        self._owners: dict[str, str] = {}
        self.attendance: dict[str, Attendance] = {}
        self.models: dict[str, ModelInUse] = {}
        self._deleted: set[str] = set()
        self._with_visitors: set[str] = set()
        self._with_class_sums: set[str] = set()
        self._classes: dict[str, tuple[tuple[str, ...], int]] = {}
        """The first class names of each run, and its number of classes."""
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
        """Process the next event of the stream, and return the task, round or run that it ended.

        Args:
            dataset, manifest: the documents that a ``run.started`` names, if they can be read.
        """
        self.sequence = max(self.sequence, stored.sequence)
        data = stored.event.data
        if isinstance(data, RunStarted) and data.run not in self:
            # Events of the run before its start have no effect.
            self._summaries.pop(data.run, None)
            needed = {ref.sha256 for ref in _needed_in_all_rounds(data, dataset, manifest)}
            classes = len(dataset.classes) if dataset else None
            self._open[data.run] = _OpenRun(
                data.config, protection_of(data.config), classes, needs_new_clients(data.config), needed, data.artifacts
            )
            self._mark_secret(data, dataset)
            self._keep_facts(data, dataset)
            self.models[data.run] = ModelInUse(data)
            if data.config.sites:
                self.attendance[data.run] = Attendance(data)
        if isinstance(data, RunDeleted):
            self._deleted.add(data.run)
        if data.run in self.models:
            self.models[data.run].fold(data)
        if data.run in self.attendance:
            self.attendance[data.run].fold(data)
        self.site_data.fold(data)
        self.secret_sums.fold(data)
        self._summaries[data.run].fold(stored)
        run = self._open.get(data.run)
        return None if run is None else self._update(run, data)

    def recall(self, stored: Stored, dataset: RunDataset | None = None) -> None:
        """Process one of the ``RECALLED_EVENTS`` up to the sequence ``after``."""
        data, summary = stored.event.data, self._summaries[stored.event.data.run]
        if isinstance(data, RunStarted):
            self._mark_secret(data, dataset)
            self._keep_facts(data, dataset)
        if isinstance(data, RunDeleted):
            self._deleted.add(data.run)
        if isinstance(data, RunStarted) or 0 < summary.sequence < stored.sequence:
            summary.fold(stored)

    def _keep_facts(self, started: RunStarted, dataset: RunDataset | None) -> None:
        if started.config.visitors:
            self._with_visitors.add(started.run)
        if started.config.has_class_sums:
            self._with_class_sums.add(started.run)
        if started.owner:
            self._owners[started.run] = started.owner
        self.site_data.fold(started)
        self.secret_sums.fold(started)
        for site in started.config.sites:
            self.of_sites[site].append(started.run)
        if dataset is not None:
            self._classes.setdefault(started.run, (dataset.classes[:LISTED_CLASSES], len(dataset.classes)))

    def replace_summary(self, run: str, events: Iterable[Stored]) -> None:
        """Summarise a finished run again, because some of its scores may be erased."""
        self._summaries[run] = summary = RunSummary()
        for stored in events:
            summary.fold(stored)

    def finish_recall(self) -> None:
        """Mark all finished runs as read."""
        self.knows_all = True

    def as_json(self, only: str | None = None) -> list[dict[str, Any]]:
        """Return the runs for ``GET /runs``, oldest first: all, or ``only`` the one with this name."""
        return [
            _listed(
                name,
                run,
                run.started_at,
                self._open.get(name),
                self._classes.get(name, ((), 0)),
                has_visitors=name in self._with_visitors,
                has_class_sums=name in self._with_class_sums,
            )
            for name, run in sorted(self._summaries.items(), key=lambda item: item[1].sequence)
            if run.started_at is not None and name not in self._deleted and only in (None, name)
        ]

    @property
    def with_methods(self) -> set[str]:
        """The open runs with a training method that clients of earlier versions do not know."""
        return {name for name, run in self._open.items() if run.has_methods}

    def protection_of(self, name: str) -> Protection:
        """Return the protection of an open run, or else the strictest: a task can arrive before its run's start."""
        return self._open[name].protection if name in self._open else STRICTEST_PROTECTION

    def admits(self, client: ClientSession, run: str) -> bool:
        """Return whether a client can get tasks of a run."""
        return self._is_meant_for(client, run) and not self._lacks_class_sums(client, run)

    def needs_class_sums(self, client: ClientSession) -> bool:
        """Return whether a client cannot send class sums, although all open runs that it could join have them."""
        if client.can_sum_classes:
            return False
        meant = [run for run in self._open if self._is_meant_for(client, run)]
        return bool(meant) and all(self._lacks_class_sums(client, run) for run in meant)

    def _lacks_class_sums(self, client: ClientSession, run: str) -> bool:
        # Nobody else can do a site's task. The site declines it, and so tells the operator why.
        return run in self._with_class_sums and not client.can_sum_classes and client.site is None

    def _is_meant_for(self, client: ClientSession, run: str) -> bool:
        is_able = self.protection_of(run).admits(can_mask=client.can_mask)
        if client.is_visitor != (run in self._with_visitors):
            return False
        return is_able and not client.is_barred_from(run) and self.is_for(client.site, run)

    def closed_to(self, client: ClientSession) -> list[str]:
        """Return the open runs of which a client gets no task."""
        return [name for name in self._open if not self.admits(client, name)]

    def has_nothing_for(self, client: ClientSession) -> bool:
        """Return whether a client is left out of some open run, while none of the other runs has an open round."""
        closed = self.closed_to(client)
        others = (run for name, run in self._open.items() if name not in closed)
        return bool(closed) and not any(run.planned and not run.rounds[run.planned].over for run in others)

    def with_helper(self, helper: str) -> tuple[str, ...]:
        """Return the open protected runs that name this helper, oldest first."""
        return tuple(name for name, run in self._open.items() if helper in run.protection.helpers)

    def with_site(self, site: str) -> tuple[str, ...]:
        """Return the open runs that name this site, oldest first."""
        return tuple(name for name, run in self._open.items() if site in run.config.sites)

    def of_researcher(self, researcher: str) -> tuple[str, ...]:
        """Return the runs that a researcher has started, open or finished."""
        own = (run for run, owner in self._owners.items() if owner == researcher)
        return tuple(run for run in own if run not in self._deleted)

    def is_for(self, site: str | None, run: str) -> bool:
        """Return whether a run can have tasks for this site, or with None for other clients. An unread one can."""
        if run not in self._open:
            return True
        config = self._open[run].config
        return site in config.sites if site else config.users > len(config.sites)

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
        return secret or None

    def _mark_secret(self, started: RunStarted, dataset: RunDataset | None) -> None:
        """Hide the held-out and trusted examples, the true labels and the dataset document.

        The document contains the digests of the others, with which a client could confirm a guess of their content.
        """
        parts = (dataset.held_out, dataset.trusted, dataset.truth) if dataset else ()
        if dataset is not None and not any(parts):
            return
        secrets = (started.dataset, *parts)
        self._secret.update(ref.sha256 for ref in secrets if ref is not None)

    # State of runs and tasks

    def _update(self, run: _OpenRun, data: Payload) -> Ended | None:
        match data:
            case RunFinished():
                del self._open[data.run], self.models[data.run]
                self.attendance.pop(data.run, None)
                return (data.run,)
            case HelperJoined():
                run.joined.setdefault(data.helper, data.signed)
            case RoundClosed() | RoundFailed():
                return _end_round(run, data)
            case UpdateSubmitted():
                run.rounds[data.round].submitted.add(data.user)
                run.rounds[data.round].clients.setdefault(data.client, set()).add(data.user)
                return data.run, data.round, data.user
            # The aggregator can also reject an update that is already in the stream. The gateway ignores that.
            case UpdateRejected() if not is_attempt_of_stream(data.attempt):
                run.rounds[data.round].rejections[data.user].add(data.attempt)
                # This code means that the task was abandoned.
                if data.code == "refused":
                    run.rounds[data.round].refused.add(data.user)
                    return data.run, data.round, data.user
            case RoundPlanned():
                run.rounds[data.round].plan = run.rounds[data.round].plan or data
                if spec := run.config.visitors:
                    run.rounds[data.round].per_address = spec.per_address or max(1, (data.quorum - 1) // 2)
                    run.rounds[data.round].per_visitor = most_updates_of_visitor(run.config)
                run.planned = max(run.planned, data.round)
                run.needed.update(reference.ref.sha256 for reference in references(data))
                return _end_stale(run, data)
        return None

    def _round(self, name: str, number: int) -> _Round:
        """Return a round of an open run. If none of its events was read, return an empty round."""
        run = self._open.get(name)
        return (run.rounds.get(number) if run is not None else None) or _Round()

    def visitor_round(self, name: str, number: int | None = None) -> _Round | None:
        """Return a round of an open run with visitors, by default its newest. Return None for other runs."""
        run = self._open.get(name)
        return self._round(name, number or run.planned) if run and run.config.visitors else None

    def why_over(self, key: TaskKey, sequence: int) -> str | None:
        """Return why the task needs no update any more, or None if it does.

        ``sequence`` is the stream sequence of the task's event.
        """
        name, number, user = key
        if name not in self._open:
            if (summary := self._summaries.get(name)) is not None and summary.finished is not None:
                return f"the run is {summary.status}"
            return "the run is over" if sequence <= self.after else None
        round_ = self._round(name, number)
        if round_.over:
            return round_.over
        if user in round_.refused:
            return "the task was abandoned, because no client can do it"
        return "the task's update was submitted" if user in round_.submitted else None

    def is_done_by_others(self, key: TaskKey, client: str) -> bool:
        """Return whether the task's round has updates, but none of this client."""
        clients = self._round(key[0], key[1]).clients
        return bool(clients) and client not in clients

    def deadline_s(self, key: TaskKey) -> float:
        """Return the length of the task's round in seconds.

        Until its plan is read, that is the run's setting, or the default if the run is unknown.
        """
        if (plan := self._round(key[0], key[1]).plan) is not None:
            return plan.deadline_s
        return (self._open[key[0]].config.quorum if key[0] in self._open else QuorumSpec()).deadline_s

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
        self._round(key[0], key[1]).rejections[key[2]].discard(attempt)

    def needed(self, task: TaskAssigned) -> list[Ref]:
        """Return the objects that a client downloads for the task, first those that all tasks of the round share."""
        plan = self._round(task.run, task.round).plan
        control = plan.server_state if plan and self._open[task.run].config.strategy == SCAFFOLD else None
        refs = (task.spec, plan.base_model if plan else None, control, task.shard, task.state)
        return [ref for ref in refs if ref is not None]

    def expected(self, task: TaskAssigned) -> Expected | None:
        """Return the properties that the task's update must have; None if its run is not open or its plan unknown."""
        if (plan := self._round(task.run, task.round).plan) is None:
            return None
        run = self._open[task.run]
        return Expected(
            config=run.config,
            parameters=plan.values,
            base_model=plan.base_model.sha256,
            classes=run.classes,
            labels=task.labels,
            largest_value=plan.largest_value,
            epochs=task.epochs,
        )


def needs_new_clients(config: RunConfig) -> bool:
    """Return whether clients of earlier versions cannot do the tasks of a run with these settings."""
    return uses_methods(config) or config.training.stragglers is not None


def _end_round(run: _OpenRun, data: RoundClosed | RoundFailed) -> Ended | None:
    """End the round. In an asynchronous run, its tasks stay open, and all of them end with the last round."""
    if run.config.asynchronous is None:
        run.rounds[data.round].end("the round is over")
        return data.run, data.round
    if isinstance(data, RoundClosed) and data.round < run.config.rounds:
        return None
    for number in {data.round, *run.rounds}:
        run.rounds[number].end("the last round is over")
    return (data.run,)


def _end_stale(run: _OpenRun, plan: RoundPlanned) -> Ended | None:
    """End the tasks of an asynchronous run whose updates are too old from this plan on."""
    spec = run.config.asynchronous
    if spec is None or (number := plan.round - spec.max_staleness - 1) not in run.rounds:
        return None
    run.rounds[number].end("the task is too old: the run has newer models")
    return plan.run, number


def _needed_in_all_rounds(
    started: RunStarted, dataset: RunDataset | None, manifest: ManifestFiles | None
) -> Iterator[Ref]:
    """Yield the objects that clients download in any round. Each round's plan names further ones."""
    yield from (started.artifacts, started.base_model)
    yield from (user.shard for user in (dataset.users if dataset else ()) if user.shard)
    yield from (file for file in (manifest.files.values() if manifest else ()) if file is not None)
