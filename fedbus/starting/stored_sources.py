"""Put the data and the model of a new run into the object store, or find them there.

Every kind of sources ends as three objects: the model's manifest, its first weights, and a ``RunDataset``.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.learning.scores import Indices
from fedbus.agents.core.rounds.model_requirements import check_methods, depends_on_model
from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.schemas.fits import FitName
from fedbus.agents.core.schemas.photo_labels import UserPhotos
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import JSON_TYPE, EventBus, Objects, put_document
from fedbus.bus.objects.store import SHORT_BYTES
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.migration import edge_of
from fedbus.bus.schemas.buckets import HELD_OUT, SHARED
from fedbus.bus.schemas.invitations import holder_of
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import Dataset, load_dataset
from fedbus.data.image_format import Resizing
from fedbus.data.user_dataset import HEADER_BYTES, MEDIA_TYPE, encode_examples
from fedbus.own_code.simulated import OwnCode
from fedbus.preparing.checks.data_checks import DataMismatchError, check_schema
from fedbus.preparing.checks.run_data import ReadData, ReadSources, read_data, read_run_data, user_name
from fedbus.preparing.statistics.fit_start import write_fit
from fedbus.requests.sources import AnySources, DataForModel, RunObjects, RunSources, SiteSources, StoredSources
from fedbus.starting.attack_start import without_backdoor
from fedbus.starting.parallel_writes import in_parallel

_GROUP_SIZE = 50
"""Number of users in a group. If their examples are small, they are stored in batches, which is faster."""


async def store_sources(bus: EventBus, config: RunConfig, sources: AnySources | StoredSources) -> StoredSources:
    """Check that data and model suit a run, and store what the object store lacks.

    For a new model, the result's base model is the manifest's file ``TRAINABLE``, which contains the first weights.

    Raises:
        DataMismatchError: the data do not suit the model or the settings.
        ObjectMissingError: the sources name an object that this bus does not have.
        FedbusError: a file is missing or damaged, or the settings cannot work with this model.
    """
    if isinstance(sources, StoredSources):
        return sources
    if isinstance(sources, RunObjects):
        return replace(await _find_objects(bus, config, sources), unlearned=sources.unlearned)
    if isinstance(sources, DataForModel):
        return replace(await _put_data_for_model(bus, config, sources), unlearned=sources.unlearned)
    if isinstance(sources, SiteSources):
        return await _put_site_sources(bus, config, sources)
    # Neither a fit nor own code comes with artifacts, so their first model is created here.
    if config.table_fit:
        return await _put_for_fit(bus, config, sources, config.table_fit)
    if sources.code and config.kind == OWN_CODE:
        return await _put_for_code(bus, config, sources, sources.code)
    return await put_sources(bus, read_run_data(config, sources), sources)


def _real_users(config: RunConfig) -> tuple[UserShard, ...]:
    """Return a user without examples for each site, or for each place."""
    if config.population.takes_places:
        return tuple(UserShard(user=f"place-{number + 1}", shard=None) for number in range(config.users))
    # The holder names the site's token, so that no other client gets the site's tasks.
    return tuple(UserShard(user=site, shard=None, holder=holder_of(site)) for site in config.sites)


async def _put_site_sources(bus: EventBus, config: RunConfig, sources: SiteSources) -> StoredSources:
    """Store the model of a run with real users, and the operator's labelled examples, if there are any."""
    manifest = sources.manifest
    check_protected_start(config, manifest.trainable_count)
    if isinstance(manifest, ArtifactManifest):
        # Only a model with ONNX graphs has such a manifest. Its optimizer must suit methods such as SCAFFOLD.
        check_methods(config, manifest)
    held_out = await _put_labelled(bus, sources.held_out)
    trusted = await _put_labelled(bus, sources.trusted)
    teacher = await bus.objects.put(sources.teacher, media_type=MEDIA_TYPE) if sources.teacher else None
    described = RunDataset(
        users=_real_users(config), held_out=held_out, trusted=trusted, teacher=teacher, **sources.fields
    )
    dataset = await put_document(bus.objects, described)
    if sources.base_model:
        await bus.objects.put(sources.base_model, media_type=manifest.files[TRAINABLE].media_type)
        artifacts = await put_document(bus.objects, manifest)
    else:
        artifacts = await put_artifacts(bus, manifest, sources.artifacts)
    findings = sources.fields.get("findings", ())
    return StoredSources(dataset, artifacts, manifest.files[TRAINABLE].ref, partition=None, findings=findings)


async def _put_labelled(bus: EventBus, dataset: Dataset | None, indices: Indices | None = None) -> Ref | None:
    if dataset is None:
        return None
    # A gigabyte takes seconds, in which the connection to the broker must stay alive.
    content = await asyncio.to_thread(dataset.encoded, indices, with_labels=True)
    stored = await bus.objects.put(content, media_type=MEDIA_TYPE, bucket=HELD_OUT)
    # Comparisons recognise equal data by the dataset's digest, also across versions. Readers search all their buckets.
    return stored.model_copy(update={"bucket": SHARED})


async def _find_objects(bus: EventBus, config: RunConfig, sources: RunObjects) -> StoredSources:
    """Reuse the stored data and model of an earlier run.

    The users lose their states, such as personal models, unless the new run is a fork that continues the earlier one.
    Images that a simulated backdoor attack has marked are replaced by their originals.
    """
    dataset_ref = await find_object(bus, sources.dataset, "dataset")
    artifacts = await find_object(bus, sources.artifacts, "artifacts")
    base_model = await find_object(bus, sources.base_model, "base model")
    dataset = await _earlier_dataset(bus, config, dataset_ref)
    if config.population.keeps_examples:
        dataset = dataset.model_copy(update={"users": _real_users(config)})
        dataset_ref = await put_document(bus.objects, dataset)
    if any(user.shard and edge_of(user.shard) for user in dataset.users):
        raise DataMismatchError(
            "the run's dataset has users at edge sites, which this version lacks",
            hint="start a new run at sites that have joined with fedbus site join",
        )
    if len(dataset.users) != config.users:
        raise DataMismatchError(
            f"the run's dataset has {len(dataset.users)} users, and its settings {config.users}",
            hint="to change the users, replace [objects] by files under [sources]",
        )
    parameters = base_model.size // np.float32().itemsize
    check_protected_start(config, parameters)
    # Load the manifest only if the run uses a method, such as SCAFFOLD, that some models cannot train with.
    if depends_on_model(config):
        check_methods(config, ArtifactManifest.model_validate_json(await bus.objects.get(artifacts)))
    if sources.forked_from is None:
        dataset_ref, dataset = await put_with_states(bus.objects, dataset_ref, dataset, states={})
    dataset_ref = await without_backdoor(bus, dataset_ref, dataset)
    return StoredSources(dataset_ref, artifacts, base_model, dataset.partition, sources.forked_from, dataset.findings)


async def find_object(bus: EventBus, name: str, role: str) -> Ref:
    """Return the reference to an object that a run reuses, or raise ObjectMissingError."""
    ref = await bus.objects.info(name)
    if ref is None:
        raise ObjectMissingError(f"this bus has no {role} {name}", hint="replace [objects] by files under [sources]")
    return ref


async def _earlier_dataset(bus: EventBus, config: RunConfig, ref: Ref) -> RunDataset:
    """Read the dataset of an earlier run, and check that its examples are where the new run expects them."""
    try:
        dataset = RunDataset.model_validate_json(await bus.objects.get(ref))
    except ValidationError as error:
        raise DataMismatchError(
            f"the run's dataset {ref.name} is malformed: {describe_error(error)}",
            hint="replace [objects] by files under [sources]",
        ) from None
    if dataset.teacher and not config.teaches_sites:
        raise DataMismatchError(
            "the earlier run's sites label their own photos", hint="keep its `sites`, its labeller and its strategy"
        )
    # Sites keep their held-out examples too. So a stored held-out part shows whether the data are on the server.
    has_held_out = dataset.held_out is not None
    if has_held_out == config.has_held_out:
        return dataset
    if config.sites:
        raise DataMismatchError("the earlier run has its examples on the server", hint="leave `sites` out")
    raise DataMismatchError("the earlier run has its examples at sites", hint="name them in `sites`")


async def _put_data_for_model(bus: EventBus, config: RunConfig, sources: DataForModel) -> StoredSources:
    """Store new data for a stored model, after a check that they are like its training data."""
    try:
        manifest = ArtifactManifest.model_validate_json(await bus.objects.get(sources.artifacts))
        earlier_dataset = RunDataset.model_validate_json(await bus.objects.get(sources.trained_on))
    except ValidationError as error:
        raise DataMismatchError(
            f"the model's artifacts or dataset have an unsupported format: {describe_error(error)}"
        ) from None
    # The schema is checked first. ``read_run_data`` would report other columns only as a wrong number of values.
    table = load_dataset(sources.data.users, verify=False).manifest.table
    check_schema(sources.data.users, table, "the model's training data", earlier_dataset.table)
    read = read_run_data(config, sources.data, manifest)
    if read.users.manifest.scaling != earlier_dataset.scaling:
        raise DataMismatchError(
            f"{sources.data.users} was standardised differently than the model's training data",
            hint="start a run without --from, which trains a new model",
        )
    return await _with_data(bus, read, sources.data.partition, sources.artifacts, sources.base_model)


async def put_sources(
    bus: EventBus, read: ReadSources, sources: RunSources, *, without_roles: Collection[str] = ()
) -> StoredSources:
    """Store the local artifacts and data that have been read from ``sources``."""
    manifest = read.manifest
    artifacts = await put_artifacts(bus, manifest, sources.artifacts, without_roles=without_roles)
    return await _with_data(bus, read, sources.partition, artifacts, manifest.files[TRAINABLE].ref)


async def _with_data(bus: EventBus, read: ReadData, partition: str, artifacts: Ref, base_model: Ref) -> StoredSources:
    """Store the data, and return them with a stored model."""
    dataset = await _put_dataset(bus, read, partition)
    incomplete = 0 if read.scored is None else len(read.held_out) - len(read.scored)
    return StoredSources(dataset, artifacts, base_model, partition, findings=read.findings, incomplete_rows=incomplete)


async def _put_for_code(bus: EventBus, config: RunConfig, sources: RunSources, code: OwnCode) -> StoredSources:
    """Store the first model of own code, and the data unless the code reads them."""
    read = None if code.data else read_data(config, sources, None, knows_classes=True)
    with temporary_folder("model") as folder:
        manifest = code.write_initial(config, folder)
        check_protected_start(config, manifest.trainable_count)
        artifacts = await put_artifacts(bus, manifest, folder)
    base_model = manifest.files[TRAINABLE].ref
    if read:
        return await _with_data(bus, read, sources.partition, artifacts, base_model)
    # ``code.data`` has a file for each user, which the code reads itself. The ``unseen`` users only evaluate.
    users = tuple(UserShard(user=name, shard=None) for name in code.data if name not in code.unseen)
    dataset = await put_document(bus.objects, RunDataset(classes=(), users=users, held_out=None))
    return StoredSources(dataset, artifacts, base_model, partition=None)


async def _put_for_fit(bus: EventBus, config: RunConfig, sources: RunSources, name: FitName) -> StoredSources:
    """Store the data of a simulated fit, and the base model that follows from their schema."""
    read = read_data(config, sources, None, knows_classes=False)
    with temporary_folder("model") as folder:
        manifest = write_fit(name, read.users.manifest, folder, read.owned)
        artifacts = await put_artifacts(bus, manifest, folder)
    return await _with_data(bus, read, sources.partition, artifacts, manifest.files[TRAINABLE].ref)


async def put_artifacts(
    bus: EventBus, manifest: AnyManifest, folder: Path, *, without_roles: Collection[str] = ()
) -> Ref:
    """Store the files of a model, and its manifest, whose reference it returns."""
    for role, file in manifest.files.items():
        if role not in without_roles:
            await bus.objects.put_file(folder / file.path, file.media_type)
    return await put_document(bus.objects, manifest)


async def _put_dataset(bus: EventBus, read: ReadData, partition: str) -> Ref:
    """Store the shards, the held-out examples, the true labels for the labeller, and the dataset that lists them."""
    shared_data = read.users
    owned = read.owned
    held_out = read.held_out
    names = [user_name(index, len(owned)) for index in range(len(owned))]

    async def put(group: Sequence[Sequence[int]]) -> list[Ref]:
        if max(map(len, group)) * shared_data.manifest.form.nbytes + HEADER_BYTES <= SHORT_BYTES:
            shards = [encode_examples(shared_data.take(indices)) for indices in group]
            return await bus.objects.put_all(shards, media_type=MEDIA_TYPE)
        return [await put_large(indices) for indices in group]

    async def put_large(indices: Sequence[int]) -> Ref:
        return await bus.objects.put(await asyncio.to_thread(shared_data.encoded, indices), media_type=MEDIA_TYPE)

    groups = [owned[start : start + _GROUP_SIZE] for start in range(0, len(owned), _GROUP_SIZE)]
    shards = [ref for refs in await in_parallel(put, groups) for ref in refs]
    photos = await _put_photos(bus, read)
    labels = shared_data.labels
    truth = {name: labels[np.asarray(indices)].tolist() for name, indices in zip(names, owned, strict=True)}
    dataset = RunDataset(
        classes=tuple(shared_data.classes),
        users=tuple(
            UserShard(user=name, shard=shard, photos=of_user)
            for name, shard, of_user in zip(names, shards, photos, strict=True)
        ),
        held_out=await _put_labelled(bus, held_out, read.scored),
        unseen=read.unseen,
        true_classes=read.true_classes,
        labeller_score=held_out.manifest.labeller_score,
        keeps_predictions=read.keeps_predictions,
        truth=await bus.objects.put(json.dumps(truth).encode(), media_type=JSON_TYPE),
        name=shared_data.manifest.name if read.has_labelled_photos else "",
        partition=partition,
        scaling=shared_data.manifest.scaling,
        table=shared_data.manifest.table,
        resizing=_other_resizing(read),
        grey_range=shared_data.manifest.grey_range,
        findings=read.findings,
    )
    return await put_document(bus.objects, dataset)


def _other_resizing(read: ReadData) -> Resizing | None:
    """Return how the images were resized, unless the model says the same."""
    if not isinstance(read, ReadSources) or not isinstance(read.manifest.model, ImageSpec):
        return None
    resizing = read.users.manifest.resizing
    return None if resizing == input_of(read.manifest).resizing else resizing


async def _put_photos(bus: EventBus, read: ReadData) -> Sequence[Ref | None]:
    """Store the files and the true labels of each user's photos, if the run has a labeller."""
    if not read.has_labelled_photos:
        return [None] * len(read.owned)
    entries = read.users.manifest.entries
    labels = {true.photo: true.label for true in read.true_labels}
    reviewed = {true.photo for true in read.true_labels if true.is_reviewed}

    async def put(indices: Sequence[int]) -> Ref:
        photos = UserPhotos(
            files=tuple(entries[index].source for index in indices),
            true_labels=tuple(map(labels.get, indices)),
            reviewed=tuple(position for position, index in enumerate(indices) if index in reviewed),
        )
        return await bus.objects.put(photos.model_dump_json().encode())

    return await in_parallel(put, read.owned)


async def put_with_states(
    objects: Objects, ref: Ref, dataset: RunDataset, states: Mapping[str, Ref]
) -> tuple[Ref, RunDataset]:
    """Set the states with which a dataset's users begin, and return the reference and the content of the result.

    Users who are not in ``states`` begin without one. The dataset is stored again only if it has changed.

    Args:
        ref: the reference to ``dataset``.
        states: the state of each user who has one.
    """
    if all(user.state == states.get(user.user) for user in dataset.users):
        return ref, dataset
    users = tuple(user.model_copy(update={"state": states.get(user.user)}) for user in dataset.users)
    changed = dataset.model_copy(update={"users": users})
    return await put_document(objects, changed), changed
