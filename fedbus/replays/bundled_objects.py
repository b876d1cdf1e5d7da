"""Find objects of a run that its recording lacks, but that come with fedbus: the sample data and the default model.

This module builds the bundled objects again and compares them by SHA-256, so what is found has the same bytes as in the
run.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterator, Mapping

import numpy as np

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import find
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import partition
from fedbus.data.user_dataset import encode_examples
from fedbus.requests.sources import RunSources


def examples_and_model(started: RunStarted, objects: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the examples and the files of the model that a recording lacks, if they come with fedbus.

    Args:
        objects: the recorded objects, which include the run's dataset and the manifest of its model.

    Raises:
        ObjectMissingError: the recording lacks one of these two.
    """
    dataset = RunDataset.model_validate_json(find(objects, started.dataset))
    manifest = ManifestFiles.model_validate_json(find(objects, started.artifacts))
    # If a simulated backdoor has altered a shard, only the original can be among the sample data.
    shards = (user.clean or user.shard for user in dataset.users)
    refs = [dataset.held_out, *shards, *filter(None, manifest.files.values())]
    return bundled_objects(started, {ref.sha256 for ref in refs if ref} - objects.keys())


def bundled_objects(started: RunStarted, wanted: Collection[str]) -> dict[str, bytes]:
    """Return those of the wanted objects that come with fedbus, by SHA-256.

    Args:
        started: the start event of the run. Its settings tell how its data were partitioned.
        wanted: SHA-256 of each object to look for.
    """
    missing = set(wanted)
    found = dict[str, bytes]()
    if not missing:
        return found
    for data in _candidates(started):
        digest = hashlib.sha256(data).hexdigest()
        if digest in missing:
            found[digest] = data
            missing.remove(digest)
            if not missing:
                break
    return found


def _candidates(started: RunStarted) -> Iterator[bytes]:
    """Yield the files of the default model, the held-out examples of the sample, and the examples of each user."""
    for file in load_manifest(DEFAULT_ARTIFACTS).files.values():
        yield (DEFAULT_ARTIFACTS / file.path).read_bytes()
    held_out = load_dataset(DEFAULT_HELD_OUT_DATA)
    yield encode_examples(held_out.examples, held_out.labels)
    users = load_dataset(DEFAULT_USERS_DATA)
    config = started.config
    try:
        owned = partition(
            users, config.users, config.images_per_user, started.partition or RunSources.partition, seed=config.seed
        )
    except FedbusError:
        # The sample cannot be partitioned with the run's settings, so the run must have used other data.
        return
    for indices in owned:
        yield encode_examples(users.examples[np.asarray(indices)])
