"""Keep all cores busy while a demo prepares and starts. This work only fills caches, in which the agents find it.

- With *one pass*, teacher and student share an encoder, whose passes are nearly all the work of the run. They
  begin while the system starts, so that labeller, clients and evaluator never open the encoder.
- While a remote labeller answers, the model's frozen layers run on the held-out examples.
- ``labeller_ahead`` labels photos during the build of a model.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager, nullcontext
from subprocess import Popen
from threading import Event

import numpy as np

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.image_encoder import open_encoder
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.labeller.label_images import raw_labels_in_groups
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.model_cache import earlier_build, siglip_artifacts
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.process.tasks import background
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import decode_examples
from fedbus.demo.cached_labels import users_photos
from fedbus.demo.labeller_ahead import LabellingAhead, labelling_ahead
from fedbus.demo.listener import DemoListener
from fedbus.preparing.checks.run_data import ReadSources
from fedbus.preparing.labels.photo_labels import download_labeller
from fedbus.preparing.models.pretrained import has_backbone
from fedbus.preparing.server_request import CheckedRequest
from fedbus.requests.request import RunRequest
from fedbus.requests.sources import RunSources

Wait = Callable[[], Awaitable[None]]
_REFRESH_S = 0.5
_BUILD_POLL_S = 0.1


def has_one_pass(request: RunRequest, labelling: LabellingSpec) -> bool:
    """Return whether the model that finds a request's own classes is also the backbone that learns them."""
    is_same_model = labelling.provider == "model" and labelling.model == request.draft.get(fields.MODEL)
    return is_same_model and fields.CLASSES in request.draft


def label_ahead(
    checked: CheckedRequest, labelling: LabellingSpec, listener: DemoListener, *, is_one_pass: bool
) -> AbstractContextManager[Popen[bytes] | None]:
    """Label photos during a block, if the request needs a build, and has a labeller that starts quickly."""
    photos = checked.request.source(fields.DATA)
    model = checked.request.pretrained_model
    if photos is None or model is None or labelling.provider != "model" or traits_of(labelling.model).needs_torch:
        return nullcontext()
    if has_backbone(model):
        return nullcontext()
    download_labeller(labelling, listener)
    classes = checked.classes or DescribedClasses(())
    job = LabellingAhead(
        # A labeller with the model's own encoder would have to wait for the build.
        photos=None if is_one_pass else photos,
        model=model,
        labelling=labelling,
        classes=classes.names,
        descriptions=dict(classes.descriptions),
    )
    return labelling_ahead(job)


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
async def passing_photos(data: ReadSources, labelling: LabellingSpec, listener: DemoListener) -> AsyncIterator[Wait]:
    """Label the users' photos during the block. Yield a function that waits for the last, and shows the progress."""
    photos = users_photos(data)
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
        with listener.counting("labelling the users' photos", len(photos)) as show:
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
