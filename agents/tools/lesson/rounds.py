"""Carry out a lesson on the bus: store its model, start a run for each round, and predict the test photos."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import logging
import secrets
import time
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.schemas.events import ModelPublished, RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import QuorumSpec, RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.run_control.run_commands import begin_run, cancel_run
from fedbus.agents.runtime.run_control.run_setup import put_artifacts
from fedbus.agents.runtime.run_control.run_sources import StoredSources
from fedbus.agents.tools.lesson.classroom import Classroom, Phone, RoundModel, quorum_among, worst
from fedbus.agents.tools.lesson.kept_model import kept_page
from fedbus.agents.tools.lesson.messages import Cheating
from fedbus.agents.tools.lesson.model_folder import ensure_lesson_artifacts
from fedbus.agents.tools.lesson.predictions import PhotoPredictor
from fedbus.agents.tools.lesson.recipe import ignored_users, run_config
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import JSON_TYPE, EventBus, put_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import MEDIA_TYPE, encode_examples

DEADLINE_S = 10.0
"""Seconds after which a round without its quorum is repeated without the silent phones."""
GRACE_S = 1.5
"""Seconds for which a round waits for the last phones after its quorum."""
AGENTS_S = 30.0
"""Further seconds after which a round is repeated although no agent has ended it."""
PACE_S = 2.0
"""Seconds from one round to the next while the training goes on, so that the class can follow the curve."""
BURST_S = 0.05
"""Seconds in which further changes are collected after one. Otherwise each update would rebuild all views."""
log = logging.getLogger(__name__)


class Lesson:
    """A lesson on a bus.

    Attributes:
        photos: the JPEG file of each test photo, by ID.
        ended: set when the teacher has ended the lesson.
    """

    _predictor: PhotoPredictor
    """Set by ``open``."""

    def __init__(self, bus: EventBus, room: Classroom, model_folder: Path) -> None:
        self.room = room
        self.photos: dict[str, bytes] = {}
        self.ended = asyncio.Event()
        self._bus = bus
        self._model_folder = model_folder
        self._features: dict[str, Tensor] = {}
        self._changed = asyncio.Event()
        self._predicting = asyncio.Lock()
        """Held while a model or a test photo is added, so that each model has a guess for each photo."""

    def notify(self) -> None:
        """Wake everything that waits for a change of the classroom."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def change(self, timeout_s: float) -> None:
        """Wait for the next change of the classroom, or for the timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._changed.wait()
                await asyncio.sleep(BURST_S)

    async def open(self, things: Sequence[str]) -> None:
        """Open the lesson with an untrained model, or correct its names. Raise as ``Classroom.check_things``."""
        self.room.check_things(things)
        if self.room.is_renaming(things):
            self.room.things = tuple(things)
            return
        async with self._predicting:
            predictor = await asyncio.to_thread(
                lambda: PhotoPredictor(ensure_lesson_artifacts(self._model_folder, len(things)))
            )
            artifacts = await put_artifacts(self._bus, predictor.manifest, predictor.folder)
            weights = predictor.manifest.files[TRAINABLE].ref
            self.room.open(things, artifacts, RoundModel(weights, await self._spec(artifacts, weights, len(things))))
            self._predictor, self.photos, self._features = predictor, {}, {}

    async def add_photo(self, thing: int, file: bytes) -> None:
        """Add a test photo, and predict it with all models so far.

        Raises:
            LessonError: see ``Classroom.check_test_photo``.
            ImageFileError: the file is unreadable.
        """
        async with self._predicting:
            self.room.check_test_photo(thing)
            photo, features = secrets.token_hex(16), await asyncio.to_thread(self._predictor.features, file)
            for model in self.room.models:
                model.guesses |= await self._guesses(model, {photo: features})
            self.room.test_photos[photo], self.photos[photo], self._features[photo] = thing, file, features

    def remove_photo(self, photo: str) -> None:
        """Remove a test photo if it exists."""
        for by_photo in (self.room.test_photos, self.photos, self._features):
            by_photo.pop(photo, None)

    async def kept_model(self) -> bytes:
        """Return the newest model as a page that needs no server. Raise LessonError if the lesson is not open."""
        self.room.check_open()
        weights = await self._bus.objects.get(self.room.models[-1].weights)
        return await asyncio.to_thread(kept_page, self._predictor.folder, weights, self.room.things)

    async def train(self) -> None:
        """Train a round whenever the teacher wants one, until cancelled."""
        for number in itertools.count(1):
            while not (phones := self.room.begin_round(began := time.monotonic())):
                await self.change(1.0)
            self.notify()
            try:
                result = await self._round(f"lesson-{number}", phones)
            except FedbusError as error:
                # Ending the command would delete the photos of the whole class.
                result = f"The laptop cannot finish the round, and tries again: {error.message}"
            async with self._predicting:
                if isinstance(result, RoundModel):
                    result.guesses = await self._guesses(result, dict(self._features))
                self.room.end_round(phones, result)
            self.notify()
            while self.room.training != "stopped" and (left_s := began + PACE_S - time.monotonic()) > 0:
                await self.change(left_s)

    async def _round(self, run: str, phones: Sequence[Phone]) -> RoundModel | str:
        """Run one round, and return its model or why it has none."""
        is_defended = self.room.is_defended
        config = await self._start(run, phones, is_defended)
        by_user = {phone.token: phone for phone in phones}
        changes: list[UpdateSubmitted] = []
        cheating: list[Cheating] = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(DEADLINE_S + AGENTS_S), self._bus.follow(events_of(run)) as items:
                async for item in items:
                    match item.event.data if isinstance(item, Stored) else None:
                        case UpdateSubmitted(user=user) as update:
                            phone = by_user[user]
                            phone.progress, phone.sent = "sent", phone.sent + 1
                            self.room.updates += 1
                            changes.append(update)
                            cheating.append(self.room.cheats(phone))
                            self.notify()
                        case ModelPublished(model=weights, updates=updates):
                            break
                        case RunFinished(reason=reason):
                            log.info("a round has no model: %s", reason)
                            return f"Only {len(changes)} of {len(phones)} phones have answered. The round is repeated."
            # The dispatcher would wait for an evaluation, but the laptop has no photos of the class.
            await self._bus.publish(RunFinished(run=run, status="completed", rounds=1, final_model=weights))
            spec = await self._spec(self._artifacts, weights, len(self.room.things))
            # Later updates came after the round had closed.
            norms = {by_user[update.user].token: update.norm or 0.0 for update in changes[:updates]}
            model = RoundModel(weights, spec, norms, (), worst(cheating[:updates]), is_defended)
            if is_defended:
                files = {update.user: await self._bus.objects.get(update.update) for update in changes[:updates]}
                users = await asyncio.to_thread(ignored_users, config, files, self._predictor.manifest.trainable_count)
                model.ignored = {by_user[user].token for user in users}
            return model
        await cancel_run(self._bus, run)
        return "The laptop is too busy, and repeats the round. Close other programs."

    async def _start(self, run: str, phones: Sequence[Phone], is_defended: bool) -> RunConfig:
        """Start a run whose users are the phones. Each has one black stand-in example, so all weigh the same."""
        objects, things = self._bus.objects, self.room.things
        image = np.zeros((1, *self._predictor.image_shape), np.uint8)
        shard = await objects.put(encode_examples(image), media_type=MEDIA_TYPE)
        truth = json.dumps({phone.token: [0] for phone in phones}).encode()
        dataset = RunDataset(
            classes=tuple(map(str, range(len(things)))),
            users=tuple(UserShard(user=phone.token, shard=shard, holder=phone.token) for phone in phones),
            held_out=await objects.put(encode_examples(image, np.zeros(1, np.int64)), media_type=MEDIA_TYPE),
            truth=await objects.put(truth, media_type=JSON_TYPE),
        )
        fraction = quorum_among(phones, is_defended=is_defended) / len(phones)
        quorum = QuorumSpec(fraction=fraction, grace_s=GRACE_S, deadline_s=DEADLINE_S, extensions=0)
        config = run_config(len(phones), len(things), is_defended=is_defended).model_copy(update={"quorum": quorum})
        newest = self.room.models[-1].weights
        sources = StoredSources(await put_document(objects, dataset), self._artifacts, newest, None)
        await begin_run(self._bus, run, config, sources, first_round=True)
        return config

    @property
    def _artifacts(self) -> Ref:
        assert self.room.artifacts is not None, "phones are ready only in an open lesson"
        return self.room.artifacts

    async def _spec(self, artifacts: Ref, weights: Ref, things: int) -> Ref:
        """Store the document with which a phone loads a model to predict with it."""
        config = run_config(1, things, is_defended=False)
        spec = TaskSpec(
            run="lesson",
            round=1,
            artifacts=artifacts,
            base_model=weights,
            learning_rate=config.training.learning_rate,
            epochs=config.training.epochs,
            augmentations=config.steps.augmentations,
            augmentation=config.training.augmentation,
            encoding=config.encoding,
        )
        return await put_document(self._bus.objects, spec)

    async def _guesses(self, model: RoundModel, features: dict[str, Tensor]) -> dict[str, int]:
        if not features:
            return {}
        return await asyncio.to_thread(self._predictor.guesses, await self._bus.objects.get(model.weights), features)
