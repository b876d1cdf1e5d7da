"""Simulate a run at sites on one machine. The sites work as live ones do, so the run ends with the same model.

Unlike live sites, these mix no secret into the seeds of their own code, and none is ever absent. A problem ends the
simulation with the full error, which a live site keeps to itself.
"""

from __future__ import annotations

import hashlib
import logging
import time
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

from fedbus.agents.core.privacy.masks import key_stream
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted, TaskAssigned, UserEvaluated
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.driver import without_waiting
from fedbus.agents.runtime.pooling import pooled_evaluation
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.buckets import SITE_RESULTS
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.data.wording import one_line
from fedbus.requests.sources import SiteSources
from fedbus.runs.views.refusals import IN_REHEARSAL, refusal_lines
from fedbus.simulation.arrivals import InOrder
from fedbus.simulation.kept_objects import KeptModels
from fedbus.simulation.round_data import RoundEnd, RoundInputs, TrainedUpdate, checked_update
from fedbus.simulation.run import SimulatedRun
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, SimulationRefusedError
from fedbus.simulation.time_shares import CpuSeconds, TimeShares
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.opening import open_learner, participant_with
from fedbus.sites.participant import Participant
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.statistics.studies.screen import requested_study
from fedbus.starting.begin import begin_run

_OF_INVALID_VALUES = ("unfit", "missing_column", "missing_misfits", "may_be_unlisted")
_LOGGED_INVALID_VALUES = 10
log = logging.getLogger(__name__)


def rehearse(
    run: str,
    config: RunConfig,
    sources: SiteSources,
    data: Mapping[str, Path],
    options: SimulationOptions,
    *,
    approves_small_cells: bool = False,
) -> SimulatedBus:
    """Simulate a run whose sites have these data, by name. They agree to any noise or minimum that the run shares.

    Raises:
        SimulationRefusedError: an option is only for simulated users.
        SiteProblemError: a site cannot read its data, or its code fails. Or a linear fit would not be exact.
    """
    _check_options(options)
    # Updates arrive in the order of their tasks, and none is late.
    arrivals = InOrder()
    objects = MemoryObjects()
    bus = MemoryBus(EventLog(arrivals.clock), objects)
    started = run_to_end(begin_run(bus, run, config, sources, simulated=Simulated()))
    dataset = RunDataset.model_validate_json(objects.read(started.dataset))
    with temporary_folder("sites") as folder, ExitStack() as learners:
        sites = _Sites(started, dataset, objects, folder, keeps_models=options.keeps_updates)
        for name in config.sites:
            (folder / name).mkdir()
            budget = _budget_of(name, config, folder / name)
            setup = SiteSetup(data[name], code=sources.code, python=sources.python, budget=budget)
            if config.share_min_count:
                setup = replace(setup, shares_min_count=True, min_count=min(setup.min_count, config.share_min_count))
            site_run = SiteRun(name, started, dataset, sources.manifest, folder / name, sites.file_of)
            site_run = replace(site_run, has_approved_small_cells=approves_small_cells)
            with _naming(name):
                setup = replace(setup, allowed=_planned_columns(site_run))
                learner = learners.enter_context(closing(open_learner(setup, site_run)))
                sites.members[name] = participant_with(setup, site_run, learner)
        joins = [member.joined for member in sites.members.values()]
        if lines := refusal_lines(joins, config, IN_REHEARSAL):
            raise SiteProblemError("inexact", "\n".join(lines))
        if config.is_study:
            _log_invalid_values(sites.members)
        for joined in joins:
            bus.log.append(joined)
        began = time.monotonic()
        cpu_before = time.process_time()
        executor = evaluations = sites
        simulation = SimulatedRun(
            bus.log,
            objects,
            dataset,
            arrivals,
            executor,
            evaluations,
            keeps_updates=options.keeps_updates,
            watch=options.watch,
        )
        finished = simulation.finish()
        cpu_s = time.process_time() - cpu_before
        # The result states how the CPU time was spent. Here, one process did all the work.
        shares = TimeShares.of(time.monotonic() - began, 1, [CpuSeconds(engine=0, jobs=cpu_s, total=cpu_s)])
        return SimulatedBus(started, finished, bus, shares)


def summaries_of(data: Mapping[str, Path]) -> dict[str, bytes]:
    """Return the summary that each site would send with its default options."""
    summaries = {}
    for name, path in data.items():
        with _naming(name):
            summaries[name] = summary_of(SiteSetup(path))
    return summaries


def _planned_columns(run: SiteRun) -> tuple[str, ...]:
    """Return the columns that a plan analyses. Its reader has warned of those for which live sites need --allow."""
    columns = requested_study(run).plan.columns if run.started.config.is_study else ()
    return tuple(column.name for column in columns if column.type != "id")


def _log_invalid_values(members: Mapping[str, Participant]) -> None:
    """Log the first cells that do not fit a plan, because its refusals refer to the sites' logs."""
    lines = []
    for name, member in members.items():
        answer = member.joined.fit
        has_invalid_values = answer and any(remark.kind in _OF_INVALID_VALUES for remark in answer.remarks)
        if has_invalid_values and (cells := member.own_cells):
            lines += [f"{name}: {sentence}" for sentence in cells.invalid_values]
    for line in lines[:_LOGGED_INVALID_VALUES]:
        log.warning("%s", one_line(line))


def _check_options(options: SimulationOptions) -> None:
    """Refuse each option that is not at its default, apart from the two that also apply to sites."""
    allowed = SimulationOptions(keeps_updates=options.keeps_updates, watch=options.watch)
    for name, value in vars(allowed).items():
        if getattr(options, name) != value:
            raise SimulationRefusedError(f"{name} is for simulated users, and not for sites", hint="leave it out")


def _budget_of(site: str, config: RunConfig, folder: Path) -> RowBudget | None:
    """Return a privacy budget of exactly the run's ε, or None if the run has no noise.

    The noise is derived from the run's public seed. That makes it repeatable, but it protects nothing.
    """
    if config.row_epsilon is None:
        return None
    seed = hashlib.sha256(f"{config.seed} {site}".encode()).digest()
    return RowBudget(folder, config.row_epsilon, config.noise_sharers, key_stream(seed))


class _Sites:
    """Trains and evaluates for a ``SimulatedRun``, as its ``Executor`` and its ``Evaluations``, by asking each site.

    The run calls ``train`` for each round, and ``begin`` for each model, starting with the base model. It then
    publishes the events from ``next`` while any ``are_waiting``. Nothing cancels the work, so the sites get an empty
    lambda as their check for that.
    """

    engine = "site native"
    """Name of the software that trains, as events contain it."""

    def __init__(
        self, started: RunStarted, dataset: RunDataset, objects: MemoryObjects, folder: Path, *, keeps_models: bool
    ) -> None:
        self._started = started
        self._classes = dataset.classes
        self._objects = objects
        self._folder = folder
        self._models = KeptModels(started, objects, keeps_all=keeps_models)
        """Frees the memory of old models after their evaluation, except for the base model and the best."""
        self._of_base: list[UserEvaluated] = []
        """The sites' evaluations of the base model, which every later evaluation is compared with."""
        self._events = deque[Payload]()
        self.members: dict[str, Participant] = {}

    def file_of(self, ref: Ref) -> Path:
        """Return a file with an object, in place of the download of a live site."""
        path = self._folder / ref.sha256
        if not path.exists():
            path.write_bytes(self._objects.read(ref))
        return path

    def train(self, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> Iterator[TrainedUpdate]:
        """Let each site train its task, and yield the updates in order."""
        for task in tasks:
            if task.state:
                # Put the site's state from its previous round where ``file_of`` finds it.
                (self._folder / task.state.sha256).write_bytes(shared.states[task.user])
            with _naming(task.user):
                result = self.members[task.user].train(task, shared.spec, lambda: None)
            # Delete this task's input files, because those of all rounds could fill the disk.
            for ref in filter(None, (task.state, shared.spec.control, shared.spec.base_model)):
                (self._folder / ref.sha256).unlink(missing_ok=True)
            yield checked_update(task.user, result, shared)

    @property
    def are_waiting(self) -> bool:
        return bool(self._events)

    def begin(self, model: Ref, end: RoundEnd) -> None:
        """Let each site score a model. Queue their events, and then the one with the score over all sites."""
        if not self._started.config.learning.has_scores:
            return
        number = end.round
        evaluations = []
        for name, member in self.members.items():
            with _naming(name):
                message = member.evaluate(number, model, lambda: None).message
            # The message has an event, and the sums behind its score. The event gets a reference to the stored sums.
            sums = None
            if message.sums:
                sums = self._objects.add(message.sums.model_dump_json().encode(), JSON_TYPE, SITE_RESULTS)
            evaluations.append(message.event.model_copy(update={"sums": sums}))
        if not self._of_base:
            self._of_base = evaluations
        # This is a coroutine. With objects in memory, ``without_waiting`` can run it without an event loop.
        pooled = pooled_evaluation(self._objects, self._started, self._classes, self._of_base, evaluations)
        self._events += [*evaluations, without_waiting(pooled)]
        self._models.add(number, model)

    def next(self) -> Payload:
        """Remove the oldest event from the queue, and return it."""
        event = self._events.popleft()
        if isinstance(event, ModelEvaluated | EvaluationFailed):
            # The round's result decides which models are still needed.
            self._models.fold(event)
        return event


@contextmanager
def _naming(site: str) -> Iterator[None]:
    """Put the site's name before the message of an error."""
    try:
        yield
    except FedbusError as error:
        error.args = (f"{site}: {error.message}",)
        raise
