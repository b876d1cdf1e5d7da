"""Store a run's data and model on the bus, and publish ``run.started``.

If the run has an attack, this also selects its hostile users, and gives some of their images the patch of a backdoor.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.rounds.attacks.hostile_users import AttackError, patched_examples, select_hostile, with_patch
from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.rounds.running_statistics import batch_norms_of
from fedbus.agents.core.rounds.settings import (
    SettingsConflictError,
    check_criterion,
    check_methods,
    check_settings,
    depends_on_model,
)
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.fits import FitName, FitProgress
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.run_control.data_checks import DataMismatchError, check_schema
from fedbus.agents.runtime.run_control.fit_start import write_fit
from fedbus.agents.runtime.run_control.head_start import with_first_head
from fedbus.agents.runtime.run_control.run_sources import (
    AnySources,
    DataForModel,
    ReadData,
    RunObjects,
    RunSources,
    SiteSources,
    StoredSources,
    read_data,
    read_sources,
    user_name,
)
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import JSON_TYPE, EventBus, Objects, put_document
from fedbus.bus.objects.store import SHORT_BYTES
from fedbus.bus.process.files import temporary_folder
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.tokens import holder_of
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import Dataset, load_dataset
from fedbus.data.user_dataset import MEDIA_TYPE, decode_examples, encode_examples

T = TypeVar("T")
R = TypeVar("R")
_PARALLEL_WRITES = 16
"""Most groups of users whose examples are stored, or users whose images get a patch, at the same time."""
_GROUP_SIZE = 50
"""Number of users in a group. If their examples are small, they are stored in batches, which is faster."""


class Starter(NamedTuple):
    """Who starts a run, as ``RunStarted`` names them."""

    by: str = ""
    owner: str | None = None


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
    if config.code_digest and not (config.sites or simulated):
        raise SettingsConflictError("own code is only for runs at sites and simulations", hint="add `sites`")
    if config.fit and not (config.sites or simulated):
        raise SettingsConflictError(f"the {config.fit} model is only for sites and simulations", hint="add `sites`")
    if isinstance(sources, StoredSources):
        stored = sources
    elif isinstance(sources, RunObjects):
        stored = await _find_objects(bus, config, sources)
    elif isinstance(sources, DataForModel):
        stored = await _put_data_for_model(bus, config, sources)
    elif isinstance(sources, SiteSources):
        stored = await _put_site_sources(bus, config, sources)
    elif config.fit:
        stored = await _put_for_fit(bus, config, sources, config.fit)
    elif sources.code and config.kind == OWN_CODE:
        stored = await _put_for_code(bus, config, sources, sources.code)
    else:
        stored = await put_sources(bus, config, sources)
    return await publish_start(bus, run, config, stored, simulated, starter)


def _real_users(config: RunConfig) -> tuple[UserShard, ...]:
    if config.visitors:
        return tuple(UserShard(user=f"place-{number + 1}", shard=None) for number in range(config.users))
    return tuple(UserShard(user=site, shard=None, holder=holder_of(site)) for site in config.sites)


async def _put_site_sources(bus: EventBus, config: RunConfig, sources: SiteSources) -> StoredSources:
    manifest = sources.manifest
    check_protected_start(config, manifest.trainable_count)
    if isinstance(manifest, ArtifactManifest):
        check_methods(config, manifest)
    held_out = await _put_labelled(bus, sources.held_out)
    trusted = await _put_labelled(bus, sources.trusted)
    dataset = await put_document(
        bus.objects, RunDataset(users=_real_users(config), held_out=held_out, trusted=trusted, **sources.fields)
    )
    artifacts = await put_artifacts(bus, manifest, sources.artifacts)
    return StoredSources(dataset, artifacts, manifest.files[TRAINABLE].ref, partition=None)


async def _put_labelled(bus: EventBus, dataset: Dataset | None) -> Ref | None:
    if dataset is None:
        return None
    return await bus.objects.put(encode_examples(dataset.examples, dataset.labels), media_type=MEDIA_TYPE)


async def _find_objects(bus: EventBus, config: RunConfig, sources: RunObjects) -> StoredSources:
    """Return the data and the model of an earlier run, without the states and patches that only this run had."""
    objects, forked_from = sources.model_dump(), sources.forked_from
    refs: dict[str, Ref] = {}
    for role in ("dataset", "artifacts", "base_model"):
        if (ref := await bus.objects.info(objects[role])) is None:
            raise ObjectMissingError(
                f"this bus has no {role.replace('_', ' ')} {objects[role]}",
                hint="replace [objects] by files under [sources]",
            )
        refs[role] = ref
    try:
        dataset = RunDataset.model_validate_json(await bus.objects.get(refs["dataset"]))
    except ValidationError as error:
        raise DataMismatchError(
            f"the run's dataset {refs['dataset'].name} is malformed: {describe_error(error)}",
            hint="replace [objects] by files under [sources]",
        ) from None
    if config.has_held_out == (dataset.held_out is None):
        where, hint = ("on the server", "leave `sites` out") if config.sites else ("at sites", "name them in `sites`")
        raise DataMismatchError(f"the earlier run has its examples {where}", hint=hint)
    if config.has_real_users:
        dataset = dataset.model_copy(update={"users": _real_users(config)})
        refs["dataset"] = await put_document(bus.objects, dataset)
    if len(dataset.users) != config.users:
        raise DataMismatchError(
            f"the run's dataset has {len(dataset.users)} users, and its settings {config.users}",
            hint="to change the users, replace [objects] by files under [sources]",
        )
    check_protected_start(config, refs["base_model"].size // 4, has_edges=dataset.has_edges)
    if depends_on_model(config):
        check_methods(config, ArtifactManifest.model_validate_json(await bus.objects.get(refs["artifacts"])))
    if forked_from is None:
        refs["dataset"], dataset = await put_with_states(bus.objects, refs["dataset"], dataset, {})
    refs["dataset"] = await _without_backdoor(bus, refs["dataset"], dataset)
    return StoredSources(**refs, partition=dataset.partition, forked_from=forked_from, findings=dataset.findings)


async def _put_data_for_model(bus: EventBus, config: RunConfig, sources: DataForModel) -> StoredSources:
    """Store new data for a stored model, after a check that they are like its training data."""
    try:
        manifest = ArtifactManifest.model_validate_json(await bus.objects.get(sources.artifacts))
        before = RunDataset.model_validate_json(await bus.objects.get(sources.trained_on))
    except ValidationError as error:
        raise DataMismatchError(
            f"the model's artifacts or dataset have an unsupported format: {describe_error(error)}"
        ) from None
    # This comes first, because it explains a different number of values.
    table = load_dataset(sources.data.users, verify=False).manifest.table
    check_schema(sources.data.users, table, "the model's training data", before.table)
    read = read_sources(config, sources.data, manifest)
    if read.users.manifest.scaling != before.scaling:
        raise DataMismatchError(
            f"{sources.data.users} was standardised differently than the model's training data",
            hint="start a run without --from, which trains a new model",
        )
    dataset = await _put_dataset(bus, read, sources.data.partition)
    return StoredSources(dataset, sources.artifacts, sources.base_model, sources.data.partition, findings=read.findings)


async def put_sources(bus: EventBus, config: RunConfig, sources: RunSources) -> StoredSources:
    """Store artifacts and data. This raises the same errors as ``start_run``."""
    read = read_sources(config, sources)
    manifest = read.manifest
    return StoredSources(
        dataset=await _put_dataset(bus, read, sources.partition),
        artifacts=await put_artifacts(bus, manifest, sources.artifacts),
        base_model=manifest.files[TRAINABLE].ref,
        partition=sources.partition,
        findings=read.findings,
    )


async def _put_for_code(bus: EventBus, config: RunConfig, sources: RunSources, code: OwnCode) -> StoredSources:
    """Store the first model of own code, and the data unless the code reads them."""
    read = None if code.data else read_data(config, sources, None, knows_classes=True)
    with temporary_folder("model") as folder:
        manifest = code.write_initial(config, folder)
        check_protected_start(config, manifest.trainable_count)
        model = await put_artifacts(bus, manifest, folder), manifest.files[TRAINABLE].ref
    if read:
        dataset = await _put_dataset(bus, read, sources.partition)
        return StoredSources(dataset, *model, sources.partition, findings=read.findings)
    users = tuple(UserShard(user=name, shard=None) for name in code.data if name not in code.unseen)
    return StoredSources(
        await put_document(bus.objects, RunDataset(classes=(), users=users, held_out=None)), *model, None
    )


async def _put_for_fit(bus: EventBus, config: RunConfig, sources: RunSources, name: FitName) -> StoredSources:
    """Store the data of a simulated fit, and the base model that follows from their schema."""
    read = read_data(config, sources, None, knows_classes=False)
    with temporary_folder("model") as folder:
        manifest = write_fit(name, read.users.manifest, folder)
        artifacts = await put_artifacts(bus, manifest, folder)
    dataset = await _put_dataset(bus, read, sources.partition)
    return StoredSources(dataset, artifacts, manifest.files[TRAINABLE].ref, sources.partition, findings=read.findings)


async def put_artifacts(bus: EventBus, manifest: AnyManifest, folder: Path) -> Ref:
    """Store the files of a model, and its manifest, whose reference it returns."""
    for file in manifest.files.values():
        await bus.objects.put_file(folder / file.path, file.media_type)
    return await put_document(bus.objects, manifest)


async def publish_start(
    bus: EventBus,
    run: str,
    config: RunConfig,
    sources: StoredSources,
    simulated: Simulated | None,
    starter: Starter = NOBODY,
) -> RunStarted:
    """Publish the start of a run whose data and model are stored.

    Raises:
        SettingsConflictError: the held-out examples cannot measure the run's criterion.
    """
    if config.has_stop_rule or config.best_by != DEFAULT_CRITERION:
        dataset = RunDataset.model_validate_json(await bus.objects.get(sources.dataset))
        if dataset.held_out is None:
            check_criterion(config, dataset.classes, None)
        elif (labels := decode_examples(await bus.objects.get(dataset.held_out), None)[1]) is not None:
            check_criterion(config, dataset.classes, labels)
    try:
        batch_norms = batch_norms_of(ArtifactManifest.model_validate_json(await bus.objects.get(sources.artifacts)))
    except ValidationError:
        # Own code has no graph. Clients return the tasks of any other such run with the reason.
        batch_norms = ()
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
        owner=starter.owner,
        forked_from=sources.forked_from,
        batch_norms=batch_norms,
        findings=sources.findings,
        fit=await _first_sums(bus, config, sources) if config.fit else None,
        **await _prepare_attack(bus, config, sources.dataset),
    )
    if config.has_class_sums:
        started = await with_first_head(bus.objects, started)
    await bus.publish(started)
    return started


async def _first_sums(bus: EventBus, config: RunConfig, sources: StoredSources) -> FitProgress:
    """Return what the first round of a fit needs. Raise SettingsConflictError unless the fit is at its beginning."""
    # Imported here, because other runs need no solver.
    from fedbus.agents.core.fits.model import read_model
    from fedbus.agents.core.fits.noisy.fit import noisy_fit_of

    with suppress(ValidationError):
        manifest = FitManifest.model_validate_json(await bus.objects.get(sources.artifacts))
        if sources.base_model.sha256 == manifest.files[TRAINABLE].sha256:
            if noisy := noisy_fit_of(config):
                study = read_model(await bus.objects.get(sources.base_model)).study
                return FitProgress(sums=noisy.start(study).sums)
            return FitProgress(sums=manifest.sums)
    raise SettingsConflictError(
        "a fit cannot start from a trained model, because its result depends only on the rows",
        hint="start another run with `sources.model`",
    )


async def _put_dataset(bus: EventBus, read: ReadData, partition: str) -> Ref:
    users, owned, held_out = read.users, read.owned, read.held_out
    names = [user_name(index, len(owned)) for index in range(len(owned))]

    async def put(group: Sequence[Sequence[int]]) -> list[Ref]:
        shards = [encode_examples(users.examples[np.asarray(indices)]) for indices in group]
        if max(map(len, shards)) <= SHORT_BYTES:
            return await bus.objects.put_all(shards, media_type=MEDIA_TYPE)
        return [await bus.objects.put(shard, media_type=MEDIA_TYPE) for shard in shards]

    groups = [owned[start : start + _GROUP_SIZE] for start in range(0, len(owned), _GROUP_SIZE)]
    shards = [ref for refs in await _in_parallel(put, groups) for ref in refs]
    labels = users.labels
    truth = {name: labels[np.asarray(indices)].tolist() for name, indices in zip(names, owned, strict=True)}
    dataset = RunDataset(
        classes=tuple(users.classes),
        users=(
            *(UserShard(user=name, shard=shard) for name, shard in zip(names, shards, strict=True)),
            *read.at_edges,
        ),
        held_out=await _put_labelled(bus, held_out),
        truth=await bus.objects.put(json.dumps(truth).encode(), media_type=JSON_TYPE),
        partition=partition,
        scaling=users.manifest.scaling,
        table=users.manifest.table,
        findings=read.findings,
    )
    return await put_document(bus.objects, dataset)


async def _in_parallel(work: Callable[[T], Awaitable[R]], items: Sequence[T]) -> list[R]:
    """Return the results of ``work`` in the order of ``items``, with at most ``_PARALLEL_WRITES`` running at a time."""
    slots = asyncio.Semaphore(_PARALLEL_WRITES)

    async def run(item: T) -> R:
        async with slots:
            return await work(item)

    return await gather_or_cancel(map(run, items))


async def put_with_states(
    objects: Objects, ref: Ref, dataset: RunDataset, states: Mapping[str, Ref]
) -> tuple[Ref, RunDataset]:
    """Return the dataset in which users begin with these states, and others without any, and its reference.

    It is stored if it is new.

    Args:
        ref: the reference to ``dataset``.
        states: the state of each user who has one.
    """
    if all(user.state == states.get(user.user) for user in dataset.users):
        return ref, dataset
    users = tuple(user.model_copy(update={"state": states.get(user.user)}) for user in dataset.users)
    changed = dataset.model_copy(update={"users": users})
    return await put_document(objects, changed), changed


async def _prepare_attack(bus: EventBus, config: RunConfig, dataset: Ref) -> dict[str, Any]:
    """Return the fields of ``run.started`` that depend on the run's attack: the dataset, and the hostile users.

    Args:
        dataset: the run's dataset in the object store.

    Raises:
        AttackError: the attack is impossible with these users or classes.
    """
    if (spec := config.attack) is None:
        return {"dataset": dataset}
    stored = RunDataset.model_validate_json(await bus.objects.get(dataset))
    users = [user.user for user in stored.users]
    if len(users) != config.users:
        # The users of such a simulation have no examples, and only one of them is in the dataset.
        if not spec.changes_updates:
            raise AttackError(
                f"{spec.kind} changes the users' examples, and these users have none",
                hint="choose another attack: sign-flip",
            )
        users = [user_name(index, config.users) for index in range(config.users)]
    attackers = select_hostile(spec, users)
    if spec.kind == "label-flip":
        return {"dataset": dataset, "attackers": attackers, "classes": len(stored.classes)}
    if spec.kind == "backdoor":
        dataset = await put_document(bus.objects, await _with_backdoor(bus, config, spec, stored, attackers))
    return {"dataset": dataset, "attackers": attackers}


async def _without_backdoor(bus: EventBus, ref: Ref, dataset: RunDataset) -> Ref:
    """Return the dataset without the patches that an earlier run has added to images."""
    if dataset.backdoor is None:
        return ref
    users = tuple(user.model_copy(update={"shard": user.clean or user.shard, "clean": None}) for user in dataset.users)
    return await put_document(bus.objects, dataset.model_copy(update={"users": users, "backdoor": None}))


async def _with_backdoor(
    bus: EventBus, config: RunConfig, spec: AttackSpec, dataset: RunDataset, attackers: Sequence[str]
) -> RunDataset:
    """Add the patch to images of the hostile users."""
    if spec.target >= len(dataset.classes):
        raise AttackError(
            f"the backdoor has the target {spec.target}, and the data only {len(dataset.classes)} classes",
            hint=f"use target=0 to target={len(dataset.classes) - 1}",
        )
    users = {user.user: user for user in dataset.users}
    if at_edge := next((name for name in attackers if users[name].examples.edge), None):
        raise AttackError(
            f"the images of {at_edge} do not leave their edge site, so they cannot get a patch",
            hint="choose another attack, or other hostile users with seed=1",
        )

    async def patch(name: str) -> UserShard:
        clean = users[name].examples
        images = decode_examples(await bus.objects.get(clean))[0].copy()
        chosen = np.array(sorted(patched_examples(config, spec, name, len(images))))
        images[chosen] = with_patch(images[chosen])
        patched = await bus.objects.put(encode_examples(images), media_type=MEDIA_TYPE)
        return users[name].model_copy(update={"shard": patched, "clean": clean})

    users |= {patched.user: patched for patched in await _in_parallel(patch, attackers)}
    return dataset.model_copy(update={"users": tuple(users.values()), "backdoor": spec.target})
