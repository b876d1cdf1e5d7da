"""Prepare a run that starts from a model of an earlier run, with its artifacts, data and settings.

Such a successor (``fedbus run start --from``) takes only the model, or the class sums of visitors behind it, and begins
like any new run. The requester names only the *changes* to the earlier run's settings.

``started`` is always the earlier run's first event. A successor is made in three steps: the changes are parsed,
``with_sites_of`` adds the participants, and ``successor_with`` adds model and data.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.agents.core.rounds.run_state import quorum_of
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import RoundClosed, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import DataAtSitesError
from fedbus.agents.core.schemas.run_kinds import has_class_sums
from fedbus.agents.core.schemas.setting_tables import Settings
from fedbus.agents.core.schemas.sources_spec import SITE_SOURCES
from fedbus.agents.core.views.best import ScoredRound, name_of
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.metric import criterion_text
from fedbus.agents.core.views.result import is_chosen
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus, find_data
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.values import Ref
from fedbus.coordinator.deletion.withdrawn_runs import SiteWithdrawnError
from fedbus.coordinator.site_lookup import SiteDirectory, summaries_for_plan, with_invited
from fedbus.data.wording import some_of
from fedbus.own_code.source import code_digest
from fedbus.requests.counts import convert_counts
from fedbus.requests.data_defaults import PARTITION_PATHS
from fedbus.requests.parsing import RunFileError, config_names
from fedbus.requests.resolving import STORED_OBJECTS, PreparedRun, resolve_and_check
from fedbus.requests.sources import DataForModel, RunObjects, objects_of
from fedbus.runs.lineage import withdrawn_sites_in
from fedbus.runs.lookup import end_of
from fedbus.runs.models import ModelUnknownError, RoundChoice, RunModels, find_models
from fedbus.runs.site_restart import what_begins_anew
from fedbus.visitors.settings import with_places


@dataclass(frozen=True)
class Successor:
    """A new run that starts from the model of round ``round`` of ``run``.

    Attributes:
        scored: that model's round with its score, or ``None`` if it was not evaluated.
        warning: a sentence if no round was chosen and the result is clearly worse than the best model, else empty.
        prepared: settings of the new run, and the sources of its data and model.
        notes: sentences on what the sites do not take over.
    """

    run: str
    round: int
    scored: ScoredRound | None
    warning: str
    prepared: PreparedRun
    notes: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.prepared.config.is_study:
            has_same_plan = isinstance(self.prepared.sources, RunObjects)
            return f"the {'plan' if has_same_plan else 'settings'} of {self.run}"
        if self.prepared.config.teaches_sites:
            return f"the classes and the teacher of {self.run}"
        score = ""
        if self.scored:
            score = f" ({criterion_text(self.scored.criterion, self.scored.score, is_named=True)})"
        model = name_of(0) if self.round == 0 else f"the model of {name_of(self.round)}"
        return f"{model} of {self.run}{score}"


async def successor_of(bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Settings) -> Successor:
    """Return the settings and sources of a run that starts from a model of another run.

    Args:
        started: start event of the other run, which may still be running.
        choice: the round whose model to use: its number, ``best``, or ``None`` for the run's result.
        changes: settings that differ from the other run's, structured like a run file. ``sources`` names new data.

    Raises:
        ModelUnknownError: the other run has no such model.
        SiteWithdrawnError: that model has learned from a withdrawn site.
        RunFileError: a setting in ``changes`` is unknown, has an invalid value, or cannot differ from the other run's.
        SettingsConflictError: the settings contradict each other.
        FedbusError: the strategy, one of its settings or the encoding is unknown.
    """
    draft = await with_sites_of(bus, started, _parse_changes(started.config, changes))
    return await successor_with(bus, started, choice, convert_counts(draft, started.config.users))


def _parse_changes(earlier: RunConfig, changes: Settings) -> Draft:
    """Return the changes as a draft, under their names in ``RunConfig``."""
    tables = config_names(changes)
    if earlier.sites:
        # The Python API takes these as plain arguments, such as ``code=``. A draft has them under ``sources``.
        arguments = {name: tables.pop(name) for name in SITE_SOURCES if name in tables}
        tables["sources"] = tables.get("sources", {}) | arguments
    return Draft(tables)


async def successor_with(bus: EventBus, started: RunStarted, choice: RoundChoice, changes: Draft) -> Successor:
    """Return the successor as ``successor_of`` does, for changes that ``with_sites_of`` has returned."""
    earlier = started.config
    run_models = await find_models(bus, started)
    choice = _round_to_continue(started, choice, changes)
    number = run_models.pick(choice)
    model = run_models.models[number]

    await _check_not_withdrawn(bus, started, number)
    _check_same_model(started, changes)
    if earlier.sites and (number or earlier.skip_alone):
        # For comparison, each site also trains a model on its data alone. If ``number`` is above 0, that model would
        # start from what all sites have learned together, so the comparison is skipped.
        changes = changes.changed(fields.SKIP_ALONE.to(True))
    notes: list[str] = []
    if earlier.is_study and fields.PLAN_FILE in changes:
        run = await _with_new_plan(bus, started, changes, notes.append)
    elif fields.DATA in changes:
        run = _with_new_data(started, model, changes)
    else:
        run = await _with_same_data(bus, started, model, changes)

    if run.config.outlier_factor:
        earlier_norm = await _usual_norm_after(bus, started, number)
        run = replace(run, config=run.config.model_copy(update={"earlier_norm": earlier_norm}))

    if isinstance(run.sources, RunObjects | DataForModel) and (end := await end_of(bus, started.run)):
        run = replace(run, sources=_with_unlearned(run.sources, end))

    if isinstance(run.sources, RunObjects) and _keeps_sums(earlier, changes):
        run = replace(run, sources=run.sources.model_copy(update={"sums": _sums_of(run_models, number)}))
        notes.append("it keeps the labels in that model, which can no longer be taken out")

    warning = run_models.warning(number) if choice is None else ""
    notes += what_begins_anew(earlier, run.config)
    return Successor(started.run, number, _shown_score(started, run_models, number), warning, run, tuple(notes))


def _shown_score(started: RunStarted, models: RunModels, number: int) -> ScoredRound | None:
    """Return a round with its score. That of the run's result leaves out the examples that chose it, as everywhere."""
    scored = models.scores.get(number)
    if scored is None or number != models.result_round:
        return scored
    has = contents_of(started)
    has_stop_rule = started.config.has_stop_rule
    was_chosen = is_chosen(models.scores.values(), has, has_ended=models.has_ended, has_stop_rule=has_stop_rule)
    return scored.on_report_half() if was_chosen else scored


async def _usual_norm_after(bus: EventBus, started: RunStarted, number: int) -> float | None:
    """Return the usual norm of updates up to a round. Without it, a user with a rare class would be an outlier."""
    closed = await find_data(bus, RoundClosed, run=started.run, round=number)
    return (closed.usual_norm or None) if closed else started.config.earlier_norm


def _with_unlearned(sources: RunObjects | DataForModel, end: RunFinished) -> RunObjects | DataForModel:
    """Return the sources with the classes that the earlier run has not taught its model."""
    if isinstance(sources, DataForModel):
        return replace(sources, unlearned=end.unlearned)
    return sources.model_copy(update={"unlearned": end.unlearned})


def _round_to_continue(started: RunStarted, choice: RoundChoice, changes: Draft) -> RoundChoice:
    """Return the chosen round, or 0 for a model that is solved from sums which the users will send again."""
    strategy = changes.get(fields.STRATEGY) if fields.STRATEGY in changes else started.config.strategy
    if started.config.visitors and has_class_sums(strategy) != started.config.has_class_sums:
        raise RunFileError(
            f"the limits for the visitors of {started.run} do not fit the other strategy: only one has class sums",
            hint="start a new run, without --from",
        )
    if has_class_sums(strategy) and not _keeps_sums(started.config, changes):
        if choice not in (None, 0):
            raise RunFileError(
                f"a run with class sums begins without any label, so it cannot continue a model of {started.run}",
                hint="leave out --round, because the users send their sums again",
            )
        return 0
    return 0 if started.config.learning.converges else choice


def _keeps_sums(earlier: RunConfig, changes: Draft) -> bool:
    """Return whether a successor takes over the class sums. Unlike sites, visitors do not send theirs again."""
    return earlier.has_class_sums and earlier.population.keeps_coming and fields.DATA not in changes


def _sums_of(models: RunModels, number: int) -> Ref:
    if number not in models.sums:
        raise ModelUnknownError(
            f"{models.run} no longer keeps the class sums of round {number}",
            hint="leave out --round to start from the model that its pages use",
        )
    return models.sums[number]


def _with_new_data(started: RunStarted, model: Ref, changes: Draft) -> PreparedRun:
    """Return a run that trains the stored model on the files of ``sources.data``."""
    if fit := started.config.fit:
        raise RunFileError(
            f"a fit of other data takes nothing from {started.run}", hint=f"start it with `sources.model={fit}`"
        )
    run = resolve_and_check(changes, earlier=started.config)
    return replace(run, sources=DataForModel(run.files, started.artifacts, model, started.dataset))


async def _with_new_plan(
    bus: EventBus, started: RunStarted, changes: Draft, note: Callable[[str], None]
) -> PreparedRun:
    """Return a study that takes only the sites and settings of the earlier one."""
    from fedbus.preparing.statistics.study_start import with_plan

    run = resolve_and_check(changes, earlier=started.config)
    path = Path(str(changes.written(fields.PLAN_FILE)))
    return with_plan(run, path, await summaries_for_plan(bus, run.config.sites, started.config), note)


async def _with_same_data(bus: EventBus, started: RunStarted, model: Ref, changes: Draft) -> PreparedRun:
    """Return a run that reuses the earlier run's stored dataset and artifacts, with ``model`` as its base model."""
    _check_same_files(started, changes)
    _check_same_partition(started, changes)
    # A run on stored objects names them in a setting, in place of the paths of files.
    objects = objects_of(started).model_copy(update={"base_model": model.name})
    run = resolve_and_check(changes.changed(STORED_OBJECTS.to(objects)), earlier=started.config)
    await check_held_back(bus, started, model, run.config)
    return run


async def with_sites_of(bus: EventBus, started: RunStarted, changes: Draft) -> Draft:
    """Return the changes, completed with the new run's sites or with its number of visitors in a round.

    Raises:
        FedbusError: a site has no valid invitation, or the changes move the data between server and sites.
    """
    config = started.config
    changes = with_places(changes, config)
    if fields.PLAN_FILE in changes and not config.is_study:
        raise RunFileError(
            f"{started.run} has no analysis plan", hint="start a new run with `sites` and `sources.plan`"
        )
    if changes.is_on(fields.VISITORS) and not config.visitors:
        raise RunFileError(
            f"{started.run} has no visitors", hint="start a run with `sources.model` or `sources.artifacts`"
        )
    if not config.sites:
        if changes.is_on(fields.SITES):
            raise RunFileError(f"{started.run} has its examples on the server", hint="leave `sites` out")
        if any(field in changes for field in (fields.CODE, fields.INITIAL, fields.PYTHON)):
            raise RunFileError(f"{started.run} has no own code", hint="start a new run with `sources.code`")
        return changes
    if config.teaches_sites and (fields.LABELLING in changes or changes.table(fields.SOURCES)):
        raise RunFileError(
            f"a run that continues {started.run} has its classes and its teacher",
            hint="start a new run with `sources.classes`, without --from; the sites keep their labels",
        )
    changes = _without_files(started, changes)
    # The sites are those of the earlier run by default. Only a live bus can check their invitations.
    assert isinstance(bus, Bus | SiteDirectory), "simulations have called check_on_server"
    changes = await with_invited(bus, changes.with_defaults(fields.SITES.to(config.sites)))
    if config.teaches_sites and quorum_of(config.quorum.fraction, config.users) == 1:
        # One site stays enough for a round, however many the new run has.
        changes = changes.with_defaults(fields.QUORUM_FRACTION.to(1 / len(changes.get(fields.SITES) or config.sites)))
    return changes


def _without_files(started: RunStarted, changes: Draft) -> Draft:
    """Replace new code for the sites by its digest. Refuse other changes to their data or model, but a plan."""
    # Only a run whose sites train with their own code has a digest.
    if started.config.code_digest and fields.CODE in changes:
        digest = code_digest(str(changes.written(fields.CODE)))
        changes = changes.without(fields.CODE).changed(fields.CODE_DIGEST.to(digest))
    refused = [f"sources.{name}" for name in changes.without(fields.PLAN_FILE).table(fields.SOURCES)]
    if fields.EXAMPLES_PER_USER in changes:
        refused.append(fields.EXAMPLES_PER_USER.key)
    if refused:
        raise RunFileError(
            f"the new run reads the sites' data and model as {started.run} did", hint=f"omit `{refused[0]}`"
        )
    return changes if fields.PLAN_FILE in changes else changes.without(fields.SOURCES)


def check_on_server(started: RunStarted) -> None:
    """Refuse to fork or simulate a run whose examples stay with sites or visitors, or which needs its own code."""
    if started.config.population.keeps_examples:
        raise DataAtSitesError(
            f"the examples and states of {started.run} stay at its {started.config.population.noun}",
            hint=f"start a new run there from its model, without their states: fedbus run start --from {started.run}",
        )
    if started.config.learning.has_own_training:
        raise RunFileError(
            f"{started.run} was simulated with own code, which no recording contains",
            hint="continue from its exported model: fedbus simulate --code FILE --initial model.safetensors",
        )


async def check_held_back(bus: EventBus, started: RunStarted, model: Ref, config: RunConfig) -> None:
    """Check that the new run measures users only on examples that the model has not trained on.

    The seed chooses the held-back examples, so another seed or fraction could choose ones that were trained on.

    Raises:
        RunFileError: the model may have trained on them.
    """
    before = started.config
    changed = [name for name in ("held_back", "seed") if getattr(config, name) != getattr(before, name)]
    if not config.held_back or not changed:
        return
    manifest = await read_document(bus, started.artifacts, ArtifactManifest)
    # The file ``TRAINABLE`` has the model's initial weights. They are safe, because no run has trained them.
    if model.sha256 != manifest.files[TRAINABLE].sha256:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new local test sets would have examples on which the model "
            f"of {started.run} has trained",
            hint=f"leave {changed[0]} out, or set held_back to 0 to measure users on the test examples",
        )


async def _check_not_withdrawn(bus: EventBus, started: RunStarted, number: int) -> None:
    """Refuse a model that has learned from a withdrawn site, because all models of the new run would contain it."""
    if withdrawn := sorted(await withdrawn_sites_in(bus, started, number)):
        raise SiteWithdrawnError(
            f"the model of {started.run} has learned from {some_of(withdrawn)}, whose data were withdrawn",
            hint="start again from the untrained model: --round 0 of the first run, with the other sites",
        )


def _check_same_files(started: RunStarted, changes: Draft) -> None:
    """Refuse files for a run with visitors. Their labels so far have not passed a defence that is added now."""
    keys = [f"`sources.{name}`" for name in changes.table(fields.SOURCES)]
    if started.config.visitors and keys:
        raise RunFileError(
            f"a run that continues {started.run} has its model, trusted examples and test set",
            hint=f"repeat the command that started {started.run}, with a new name and with {' and '.join(keys)}. "
            "That run begins without the visitors' labels",
        )


def _check_same_model(started: RunStarted, changes: Draft) -> None:
    """Refuse changes that would replace the model, its task type or the stored objects."""
    run = started.run
    for source in (fields.ARTIFACTS, fields.MODEL, fields.CLASSES):
        if source in changes:
            raise RunFileError(
                f"a run that starts from a model of {run} uses the artifacts of {run}", hint=f"leave `{source.key}` out"
            )
    for field in (fields.TASK_TYPE, fields.FIT, STORED_OBJECTS):
        if field in changes:
            raise RunFileError(
                f"{field.path} cannot be set in a run that starts from a model of {run}", hint="leave it out"
            )


def _check_same_partition(started: RunStarted, changes: Draft) -> None:
    """Refuse changes to how the examples are divided among the users, because the stored dataset is reused."""
    run = started.run
    changed = [path for path in changes.paths() if _decides_partition(path)]
    if changed and not started.config.population.keeps_examples:
        raise RunFileError(
            f"{changed[0]} cannot be changed, because the new run uses the partition of {run}",
            hint="pass `sources.data=DATASET` to create a new partition",
        )


def _decides_partition(path: str) -> bool:
    return path in PARTITION_PATHS or path.startswith("sources.")
