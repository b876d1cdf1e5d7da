"""Start a prepared run, by publishing its first event: ``run.started``.

That event has all that the agents need: the config, and references to data and a model in the object store. Live runs
and simulations both begin here. ``begin_run`` adds the checks for an operator's request, such as a free name.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.agents.core.labels.scoring import labeller_name
from fedbus.agents.core.rounds.kinds import learning_of
from fedbus.agents.core.rounds.running_statistics import batch_norms_of
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_criterion, check_settings
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.events import ImagesLabelled, RoundStarted, RunFinished, RunStarted
from fedbus.agents.core.schemas.fits import FitProgress
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.manifest import FROM_NAMES_KEY, SUGGESTED_KEY, TRAINABLE, ArtifactManifest
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import EventBus, get_large
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import decode_examples
from fedbus.requests.sources import AnySources, RunObjects, StoredSources
from fedbus.runs.local_user import local_user
from fedbus.runs.lookup import await_event, first_event, is_deleted
from fedbus.runs.public_tokens import check_new_run
from fedbus.runs.steering import names_people
from fedbus.starting.attack_start import prepare_attack
from fedbus.starting.head_start import with_first_head
from fedbus.starting.stored_sources import store_sources

REFUSAL_S = 3.0
"""Seconds to wait for a labeller to refuse a new run."""


class Starter(NamedTuple):
    """The person who starts a run (``by``), and the ``researcher`` whose tokens may open it, if there is one."""

    by: str = ""
    researcher: str | None = None


NOBODY = Starter()


async def start_run(
    bus: EventBus,
    run: str,
    config: RunConfig,
    sources: AnySources | StoredSources,
    simulated: Simulated | None = None,
    starter: Starter = NOBODY,
) -> RunStarted:
    """Store those of a run's artifacts and data that are not in the object store yet, and publish its start.

    Raises:
        DataMismatchError: data, model and settings do not match, or new data for a stored model were standardised
            differently than its training data.
        ObjectMissingError: an object that ``sources`` names is missing.
        FedbusError: artifacts or data are missing or damaged, there are too few examples, a setting is unknown, or
            another run of this name exists.
    """
    check_settings(config)
    # Ordinary clients run neither own code nor fits.
    if config.code_digest and not (config.sites or simulated):
        raise SettingsConflictError("own code is only for runs at sites and simulations", hint="add `sites`")
    if config.fit and not (config.sites or simulated):
        raise SettingsConflictError(f"the {config.fit} model is only for sites and simulations", hint="add `sites`")
    stored = await store_sources(bus, config, sources)
    earlier_sums = sources.sums if isinstance(sources, RunObjects) else None
    return await publish_start(bus, run, config, stored, simulated, starter, earlier_sums)


async def publish_start(
    bus: EventBus,
    run: str,
    config: RunConfig,
    sources: StoredSources,
    simulated: Simulated | None,
    starter: Starter = NOBODY,
    earlier_sums: Ref | None = None,
) -> RunStarted:
    """Publish the start of a run whose data and model are stored.

    Raises:
        SettingsConflictError: the held-out examples cannot measure the run's criterion.
        UndefendedRunError: a public token names the run, and one visitor could ruin it.
    """
    if needs_measuring(config):
        await check_measurable(bus, config, sources.dataset)
    try:
        manifest = ArtifactManifest.model_validate_json(await bus.objects.get(sources.artifacts))
    except ValidationError:
        # A model of own code has another kind of manifest, without a graph. A damaged manifest can pass here too,
        # because clients will refuse the run's tasks and report the reason.
        manifest = None
    has_labeller = config.labelling.provider != "truth"
    # Class sums imply a new head, so their start need not say so.
    may_have_new_head = has_labeller and not config.has_class_sums
    if simulated and sources.incomplete_rows:
        simulated = simulated.model_copy(update={"incomplete_rows": sources.incomplete_rows})
    started = RunStarted(
        run=run,
        config=config,
        config_digest=hashlib.sha256(config.model_dump_json().encode()).hexdigest(),
        artifacts=sources.artifacts,
        base_model=sources.base_model,
        users=config.users,
        partition=sources.partition,
        simulated=simulated,
        by=starter.by,
        owner=starter.researcher,
        forked_from=sources.forked_from,
        # The aggregator needs the sizes of the batch norms, to tell their running statistics from the other parameters.
        batch_norms=batch_norms_of(manifest) if manifest else (),
        new_head=may_have_new_head and manifest is not None and _has_random_head(manifest, sources.base_model),
        untrained=manifest is not None and _is_untrained(config, manifest, sources.base_model),
        unlearned=sources.unlearned,
        findings=sources.findings,
        fit=await _first_sums(bus, config, sources) if config.fit else _sums_for(config, manifest),
        # This supplies the field `dataset` in every run, and the hostile users if the run simulates an attack.
        **await prepare_attack(bus, config, sources.dataset),
    )
    if has_labeller:
        started = await _with_true_classes(bus, started)
    if config.has_class_sums:
        started = await with_first_head(bus.objects, started, earlier_sums)
    await check_new_run(bus, started)
    await bus.publish(started)
    return started


def _is_untrained(config: RunConfig, manifest: ArtifactManifest, base_model: Ref) -> bool:
    """Return whether a run surely starts from a model that has seen no example of its classes."""
    if config.population.keeps_coming and manifest.base.get(FROM_NAMES_KEY):
        # A page is meant to predict from the names of the classes until its visitors have taught them.
        return False
    if config.has_class_sums:
        return True
    has_random_weights = manifest.has_new_head or SUGGESTED_KEY in manifest.base
    return has_random_weights and base_model.sha256 == manifest.files[TRAINABLE].sha256


def _has_random_head(manifest: ArtifactManifest, base_model: Ref) -> bool:
    """Return whether a run starts from a new head as it was built, which knows neither examples nor class names."""
    if not manifest.has_new_head or manifest.base.get(FROM_NAMES_KEY):
        return False
    return base_model.sha256 == manifest.files[TRAINABLE].sha256


async def _with_true_classes(bus: EventBus, started: RunStarted) -> RunStarted:
    """Copy what the dataset knows about the truth into the event, because not all of its readers may fetch that."""
    dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    score = dataset.labeller_score
    if score and score.labeller != labeller_name(started.config.labelling):
        # The run reuses the data of one with another labeller.
        score = None
    return started.model_copy(update={"true_classes": dataset.true_classes, "labeller_score": score})


def needs_measuring(config: RunConfig) -> bool:
    """Return whether a run has a criterion that not all test sets can measure."""
    return config.has_stop_rule or config.best_by != DEFAULT_CRITERION


async def check_measurable(bus: EventBus, config: RunConfig, dataset_ref: Ref) -> None:
    """Check that the run's data can measure the criterion that selects its best round or stops it."""
    dataset = RunDataset.model_validate_json(await bus.objects.get(dataset_ref))
    if dataset.held_out is None:
        # The server has no held-out labels, so the criterion can only be checked against the names of the classes.
        check_criterion(config, dataset.classes, None)
        return
    _, labels = decode_examples(await get_large(bus.objects, dataset.held_out), None)
    if labels is not None:
        check_criterion(config, dataset.classes, labels)


def _sums_for(config: RunConfig, manifest: ArtifactManifest | None) -> FitProgress | None:
    """Return how many sums each update has in the first round, or None if users train weights."""
    sums = learning_of(config).first_sums(config, manifest) if manifest else 0
    return FitProgress(sums=sums) if sums else None


async def _first_sums(bus: EventBus, config: RunConfig, sources: StoredSources) -> FitProgress:
    """Return how many sums each update has in the first round of a fit.

    Raises:
        SettingsConflictError: the base model is not the untrained one of the fit's artifacts.
    """
    if config.is_study:
        from fedbus.preparing.statistics.study_start import first_sums_of_study

        return await first_sums_of_study(bus.objects, config, sources)
    # Imported here, because other runs need no solver.
    from fedbus.statistics.fits.model import read_model
    from fedbus.statistics.fits.run_fit import fit_of

    with suppress(ValidationError):
        manifest = FitManifest.model_validate_json(await bus.objects.get(sources.artifacts))
        if sources.base_model.sha256 == manifest.files[TRAINABLE].sha256:
            # The settings can add noise or a round of counts, which ask for other sums than the manifest names.
            formula = read_model(await bus.objects.get(sources.base_model)).formula
            return FitProgress(sums=fit_of(config).start(formula).sums)
    raise SettingsConflictError(
        "a fit cannot start from a trained model, because its result depends only on the rows",
        hint="start another run with `sources.model`",
    )


class RunNameTakenError(FedbusError):
    """A run with this name exists, or was deleted. Choose another `--name`, or omit it."""

    code = "run_exists"


class RunRefusedError(FedbusError):
    """The labeller rejected the run immediately, for the reason in the message.

    `OPENAI_API_KEY` and `FEDBUS_LABELS_FILE` must be set for the labeller's process. The run has failed; start another
    one under a new name.
    """

    code = "run_refused"


async def begin_run(
    bus: EventBus,
    run: str,
    config: RunConfig,
    sources: AnySources | StoredSources,
    *,
    first_round: bool = False,
    awaits_labeller: bool = True,
    simulated: Simulated | None = None,
    starter: Starter | None = None,
) -> RunStarted:
    """Store a run's data and model on the bus if they are not there yet, and publish the run's start.

    Args:
        first_round: start round 1 too.
        awaits_labeller: wait up to ``REFUSAL_S`` seconds for the labeller's first labels or its refusal. Set it to
            false if the caller labels the run itself.
        simulated: how the run is simulated, if it is.
        starter: who starts a run at sites. Default: the local user.

    Raises:
        RunNameTakenError: a run of this name exists.
        RunRefusedError: the labeller has ended the run within ``REFUSAL_S`` seconds, because it cannot label it.
        FedbusError: data or model are missing, damaged or do not match, or a setting is unknown.
    """
    await check_free(bus, run)
    if not names_people(config, simulated):
        starter = NOBODY
    elif starter is None:
        starter = Starter(local_user())
    try:
        started = await start_run(bus, run, config, sources, simulated, starter)
    except ConflictingEventError:
        # Another operator started a run of this name after the check.
        await check_free(bus, run)
        raise
    # The provider "truth" takes the labels from the dataset, so it depends on no setting of the labeller.
    # Sites label their photos themselves.
    if awaits_labeller and config.labelling.provider != "truth" and not config.teaches_sites:
        await _check_refusal(bus, run)
    if first_round:
        await bus.publish(RoundStarted(run=run, round=1))
    return started


async def _check_refusal(bus: EventBus, run: str) -> None:
    """Wait until the labeller has labelled the first examples of a new run, or has ended the run.

    Without either, return after ``REFUSAL_S`` seconds.

    Only the labeller can check whether it has labels for the run, because its settings contain the API key or the file
    of labels.

    Raises:
        RunRefusedError: the labeller has ended the run.
    """
    subjects = [events_of_type(event.TYPE, run) for event in (ImagesLabelled, RunFinished)]
    first = await await_event(bus, subjects, within_s=REFUSAL_S)
    if isinstance(first, RunFinished):
        raise RunRefusedError(
            f"run {run} {first.status}: {first.reason}", hint="fix this where the labeller runs, and start another run"
        )


async def check_free(bus: EventBus, run: str) -> None:
    """Check that no event belongs to a run of this name.

    Raises:
        RunNameTakenError: a run of this name exists.
    """
    if await is_deleted(bus, run):
        raise RunNameTakenError(
            f"the name {run!r} belongs to a deleted run, and cannot be used again", hint="choose another --name"
        )
    if (item := await first_event(bus, run)) is not None:
        raise RunNameTakenError(
            f"the name {run!r} is taken: {item.event.data.TYPE} of {item.time:%Y-%m-%d %H:%M:%S} UTC",
            hint="choose another --name, or leave it out",
        )
