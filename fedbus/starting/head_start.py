"""Solve the first head of a run with class sums, from its class names and its trusted examples.

This makes the model useful before round 1. The class names count only if the encoder reads texts. If sites label
their own photos, the first head is their teacher.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

import numpy as np

from fedbus.agents.core.labels.caption_teacher import InvalidTeacherError
from fedbus.agents.core.labels.teacher_file import read_teacher
from fedbus.agents.core.learning.class_sums import HeadShape
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.class_sums import FirstHead
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.storage import bucket_of_server_state
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.class_texts import class_texts
from fedbus.artifacts.manifest import FROM_NAMES_KEY, TOKENIZER, ArtifactManifest, artifact_paths
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.bus.interface import Objects
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.values import Ref
from fedbus.class_sums.memory import HeadMemory, as_parameters
from fedbus.class_sums.settings import head_shape
from fedbus.class_sums.taught import taught_head
from fedbus.class_sums.taught_sum import TaughtState
from fedbus.data.tokens import open_tokenizer


async def with_first_head(objects: Objects, started: RunStarted, earlier_sums: Ref | None) -> RunStarted:
    """Store the first head and its sums, and return the run's first event with that head as its base model.

    ``earlier_sums`` is the server state of a run that this one continues. It already has names and trusted examples.

    Raises:
        NoLinearHeadError: the trained part of the model is not a linear head.
        InvalidTeacherError: sites are to label their own photos, but no teacher fits the model.
    """
    manifest = ArtifactManifest.model_validate_json(await objects.get(started.artifacts))
    shape = head_shape(started.config, manifest)
    if started.config.teaches_sites:
        return await _with_teacher_as_head(objects, started, shape, manifest.trainable_count)
    if earlier_sums:
        memory = HeadMemory.read(await objects.get(earlier_sums)).for_new_run()
    else:
        memory = await _new_memory(objects, started, manifest, shape)
    model = await asyncio.to_thread(memory.model, manifest.trainable_count)
    return started.model_copy(
        update={
            "base_model": await objects.put(model.tobytes(), media_type=started.base_model.media_type),
            "server_state": await objects.put(memory.to_bytes(), bucket=bucket_of_server_state(started.config)),
            "head": FirstHead(**memory.counts.model_dump(), **shape._asdict()),
        }
    )


async def _with_teacher_as_head(objects: Objects, started: RunStarted, shape: HeadShape, parameters: int) -> RunStarted:
    dataset = RunDataset.model_validate_json(await objects.get(started.dataset))
    if dataset.teacher is None:
        raise InvalidTeacherError(
            "the run's sites are to label their own photos, but its dataset has no teacher",
            hint="name the classes: fedbus run start --sites NAMES --classes NAMES",
        )
    teacher = read_teacher(await objects.get(dataset.teacher))
    teacher.check_fit(dataset.classes, shape.features)
    state = TaughtState(dataset.classes, teacher)
    model = as_parameters(taught_head(None, teacher, dataset.classes), parameters)
    return started.model_copy(
        update={
            "base_model": await objects.put(model.tobytes(), media_type=started.base_model.media_type),
            "server_state": await objects.put(state.to_bytes(), bucket=bucket_of_server_state(started.config)),
            "head": FirstHead(**HeadMemory.first(shape).counts.model_dump(), **shape._asdict()),
            # The teacher knows every class.
            "untrained": False,
        }
    )


async def _new_memory(
    objects: Objects, started: RunStarted, manifest: ArtifactManifest, shape: HeadShape
) -> HeadMemory:
    dataset = RunDataset.model_validate_json(await objects.get(started.dataset))
    trusted = await objects.get(dataset.trusted) if dataset.trusted else None
    if trusted is None and not isinstance(manifest.model, TextClassifierSpec):
        # There is nothing to encode, and fetching the encoder would take a second.
        return HeadMemory.first(shape, None)
    # Fetch only the tokenizer, and the files of the engine that this machine chooses.
    roles = {*choose(offered=manifest.engines).files(manifest), TOKENIZER}
    with temporary_folder("model") as folder:
        files = {role: path for role, path in artifact_paths(manifest, folder).items() if role in roles}
        for role, path in files.items():
            await asyncio.to_thread(path.write_bytes, await objects.get(manifest.files[role].ref))
        return await asyncio.to_thread(first_memory, manifest, files, shape, trusted)


def first_memory(
    manifest: ArtifactManifest, files: Mapping[str, Path], shape: HeadShape, trusted: bytes | None = None
) -> HeadMemory:
    """Return the server's memory before the first update. The same encoder as in clients computes the features.

    Args:
        files: the files of the model, by their roles in the manifest.
        trusted: the encoded trusted examples with their labels.
    """
    engine = open_remembering(manifest, files, choice=choose(offered=manifest.engines))
    task_type = open_task_type(manifest.kind, manifest.model)

    def features_of(examples: Tensor) -> Floats:
        return UserFeatures(task_type, engine, examples).at(slice(None)).astype(np.float64)

    names = None
    # The key is false if the model was built with a random head, instead of one that starts from the class names.
    if isinstance(manifest.model, TextClassifierSpec) and manifest.base.get(FROM_NAMES_KEY, True):
        tokenizer = open_tokenizer(files.get(TOKENIZER))
        names = features_of(tokenizer.encode_texts(class_texts(manifest), manifest.model.tokens))
    memory = HeadMemory.first(shape, names)
    if trusted is None:
        return memory
    examples, labels = task_type.decode(trusted)
    assert labels is not None
    return memory.with_trusted(features_of(examples), labels)
