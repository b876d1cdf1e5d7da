"""Keep all cores busy with the encoder while the demo starts, if teacher and student share that encoder.

Its passes are nearly all the work of such a run, and the start alone would leave cores idle. They fill the caches of
labels and of features, so that labeller, clients and evaluator never open the encoder.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from threading import Event

import numpy as np

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.image_encoder import open_encoder
from fedbus.agents.labeller.label_images import raw_labels_in_groups
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.model_cache import earlier_build, siglip_artifacts
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.process.tasks import background
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.data.dataset import StoredImages, load_dataset
from fedbus.data.user_dataset import decode_examples
from fedbus.preparing.checks.run_data import ReadSources
from fedbus.requests.request import RunRequest
from fedbus.requests.sources import RunSources

Wait = Callable[[], Awaitable[None]]
_REFRESH_S = 0.5
_BUILD_POLL_S = 0.1


def has_one_pass(request: RunRequest, labelling: LabellingSpec) -> bool:
    """Return whether the model that finds a request's own classes is also the backbone that learns them."""
    is_same_model = labelling.provider == "model" and labelling.model == request.draft.get(fields.MODEL)
    return is_same_model and fields.CLASSES in request.draft


@contextmanager
def opening_encoder(model: str) -> Iterator[None]:
    """Open the labeller's encoder as soon as the block has built it. That takes one core for seconds."""
    has_ended = threading.Event()

    def open_when_built() -> None:
        while not earlier_build(model):
            if has_ended.wait(_BUILD_POLL_S):
                return
        # The first pass compiles the encoder.
        open_encoder(siglip_artifacts(model)).features([np.zeros((1, 1, 3), np.uint8)])

    with ThreadPoolExecutor(1) as pool:
        # After an error, the labeller tries again, and reports it.
        pool.submit(open_when_built)
        try:
            yield
        finally:
            has_ended.set()


@asynccontextmanager
async def passing_photos(data: ReadSources, labelling: LabellingSpec) -> AsyncIterator[Wait]:
    """Label the users' photos during the block. Yield a function that waits for the last, and shows the progress."""
    photos = StoredImages(data.users, [index for indices in data.owned for index in indices])
    done = 0

    def count(photos: int) -> None:
        nonlocal done
        done += photos

    async def label() -> None:
        descriptions = class_descriptions(data.manifest)
        settings = LabellerSettings()
        async with model_labeller(data.users.classes, labelling, settings, count, descriptions=descriptions) as teacher:
            await raw_labels_in_groups(teacher.raw_labels, photos)

    async def finish() -> None:
        with progress_bar("labelling the users' photos", len(photos)) as show:
            while not passes.done():
                show(done)
                await asyncio.wait([passes], timeout=_REFRESH_S)

    async with background(label()) as passes:
        yield finish


@contextmanager
def computing_features(sources: RunSources) -> Iterator[None]:
    """Compute features in a thread until the block ends. The evaluator computes the rest, and reports any error."""
    # Copy the examples now, because the labelling may replace their files.
    examples, _ = decode_examples(load_dataset(sources.evaluated_on, verify=False).encoded(with_labels=True), None)
    has_ended = Event()

    def compute() -> None:
        # A damaged file must not leave wrong features in the cache.
        manifest = load_manifest(sources.artifacts, verify=True)
        files = artifact_paths(manifest, sources.artifacts)
        engine = open_remembering(manifest, files, choice=choose(offered=manifest.engines))
        task_type = open_task_type(manifest.kind, manifest.model)
        for example in examples:
            if has_ended.is_set():
                return
            engine.features(task_type.inputs(example[None]))

    with ThreadPoolExecutor(1) as thread:
        thread.submit(compute)
        try:
            yield
        finally:
            has_ended.set()
