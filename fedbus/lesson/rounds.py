"""Carry out the training of a lesson on the bus, while ``Classroom`` keeps its state and its rules.

Each round is a run of its own, because a run's places and strategy are fixed at its start, which replays rely on. So a
strategy's state, such as momentum, is reset in each round. A lesson has no recording, and does not survive a
restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import secrets
import time
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.core.learning.interfaces import Tensor
from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, RoundPlanned, RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import QuorumSpec, RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.schemas.visitors import place_name
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus, put_document
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import Ref
from fedbus.lesson.classroom import Classroom, LessonModel, Phone, quorum_among, worst
from fedbus.lesson.kept_model import kept_page
from fedbus.lesson.messages import Cheating
from fedbus.lesson.model_folder import ensure_lesson_artifacts
from fedbus.lesson.predictions import PhotoPredictor
from fedbus.lesson.recipe import ignored_users, run_config
from fedbus.requests.sources import StoredSources
from fedbus.runs.steering import cancel_run
from fedbus.starting.begin import begin_run
from fedbus.starting.stored_sources import put_artifacts

DEADLINE_S = 10.0
"""Seconds after which a round without its quorum is repeated without the silent phones."""
GRACE_S = 1.5
"""Seconds for which a round waits for the last phones after its quorum."""
AGENTS_S = 30.0
"""Seconds for the agents to plan a round, and again to make its model. After them, the round is repeated."""
PACE_S = 2.0
"""Seconds from one round to the next while the training goes on, so that the class can follow the curve."""
BURST_S = 0.05
"""Seconds in which further changes are collected after one. Otherwise each update would rebuild all views."""


class Lesson:
    """A lesson on a bus.

    Attributes:
        room: the state. Its ``models`` begin with the untrained one, and each successful round adds another.
        photos: the JPEG file of each test photo, by ID.
        model_objects: the digests of the models and their files, which phones also load outside of a run.
        ended: set when the teacher has ended the lesson.
    """

    _predictor: PhotoPredictor
    """Set by ``open``."""

    def __init__(self, bus: EventBus, room: Classroom, model_folder: Path) -> None:
        self.room = room
        self.photos: dict[str, bytes] = {}
        self.model_objects: set[str] = set()
        self.ended = asyncio.Event()
        self._bus = bus
        self._model_folder = model_folder
        self._features: dict[str, Tensor] = {}
        """The output of the frozen layers for each test photo, by ID. All models of the lesson share it."""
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
        """Open the lesson with an untrained model for these things, and drop any earlier test photos.

        If the teacher only corrects the names of the things, models and photos stay. Raises as ``check_things``.
        """
        self.room.check_things(things)
        if self.room.is_renaming(things):
            self.room.things = tuple(things)
            return
        async with self._predicting:
            predictor = await asyncio.to_thread(
                lambda: PhotoPredictor(ensure_lesson_artifacts(self._model_folder, len(things)))
            )
            artifacts = await put_artifacts(self._bus, predictor.manifest, predictor.folder)
            self.model_objects.update(file.sha256 for file in predictor.manifest.files.values())
            weights = predictor.manifest.files[TRAINABLE].ref
            untrained = LessonModel(weights, await self._spec(artifacts, weights, len(things)))
            self.room.open(things, artifacts, untrained)
            self._predictor = predictor
            self.photos = {}
            self._features = {}

    async def add_photo(self, thing: int, file: bytes) -> None:
        """Add a test photo of the thing with this index, and predict it with all models so far.

        Raises:
            LessonError: see ``Classroom.check_test_photo``.
            ImageFileError: the file is unreadable.
        """
        async with self._predicting:
            self.room.check_test_photo(thing)
            photo = secrets.token_hex(16)
            features = await asyncio.to_thread(self._predictor.features, file)
            for model in self.room.models:
                model.guesses |= await self._guesses(model, {photo: features})
            self.room.test_photos[photo] = thing
            self.photos[photo] = file
            self._features[photo] = features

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
            phones, began = await self._begin_round()
            self.notify()
            try:
                result = await self._round(f"lesson-{number}", phones)
            except FedbusError as error:
                # Show the error and repeat the round. Raising it would end the lesson, and delete all photos.
                result = f"The laptop cannot finish the round, and tries again: {error.message}"
            async with self._predicting:
                if isinstance(result, LessonModel):
                    result.guesses = await self._guesses(result, dict(self._features))
                self.room.end_round(phones, result)
            self.notify()
            await self._pause_until(began + PACE_S)

    async def _begin_round(self) -> tuple[list[Phone], float]:
        """Wait until a round can begin. Return its phones, and the time of its beginning."""
        while True:
            now = time.monotonic()
            if phones := self.room.begin_round(now):
                return phones, now
            await self.change(timeout_s=1.0)

    async def _pause_until(self, end: float) -> None:
        """Wait until this time on the monotonic clock, or until the teacher stops the training."""
        while self.room.training != "stopped":
            left_s = end - time.monotonic()
            if left_s <= 0:
                return
            await self.change(left_s)

    async def _round(self, run: str, phones: Sequence[Phone]) -> LessonModel | str:
        """Run one round, and return its model, or a sentence for the projector on why it has none.

        One timeout is moved along three phases: the agents plan the round, a quorum of phones sends updates, and the
        agents make the model.
        """
        is_defended = self.room.is_defended
        loop = asyncio.get_running_loop()
        quorum = quorum_among(phones, is_defended=is_defended)
        config = await self._start(run, phones, quorum, is_defended)
        # Events name a phone by its place, from the ID of its access token and the run's only round, 1.
        by_user = {place_name(phone.token, 1): phone for phone in phones}
        updates_by_sequence: dict[int, UpdateSubmitted] = {}
        cheating: dict[str, Cheating] = {}
        counted: list[UpdateSubmitted] = []
        is_planned = False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(AGENTS_S) as timeout, self._bus.follow(events_of(run), essential=True) as items:
                async for item in items:
                    if not isinstance(item, Stored):
                        continue
                    match item.event.data:
                        case RoundPlanned():
                            # The phones join like a website's visitors, whose rounds have no deadline. So set one here.
                            is_planned = True
                            timeout.reschedule(loop.time() + DEADLINE_S)
                        case UpdateSubmitted(user=user) as update:
                            phone = by_user[user]
                            phone.progress = "sent"
                            phone.sent += 1
                            self.room.updates += 1
                            updates_by_sequence[item.sequence] = update
                            # Note how the phone cheats at this moment, because the teacher can change that at any time.
                            cheating[user] = self.room.cheats(phone)
                            self.notify()
                            if len(updates_by_sequence) == quorum:
                                timeout.reschedule(loop.time() + AGENTS_S)
                        case RoundClosed() as closed:
                            counted = _counted(updates_by_sequence, closed)
                        case ModelPublished(model=weights):
                            break
                        case RunFinished(reason=reason):
                            return f"The round has no model, and is repeated: {reason}"
            # The loop has ended at ``ModelPublished``, which has set ``weights``.
            spec = await self._spec(self._artifacts, weights, len(self.room.things))
            ignored = await self._ignored(config, counted) if is_defended else set()
            return LessonModel(
                weights,
                spec,
                changes={by_user[update.user].token: update.norm or 0.0 for update in counted},
                ignored={by_user[user].token for user in ignored},
                cheating=worst([cheating[update.user] for update in counted]),
                is_defended=is_defended,
            )
        # The timeout has passed.
        await cancel_run(self._bus, run)
        if is_planned and len(updates_by_sequence) < quorum:
            return f"Only {len(updates_by_sequence)} of {len(phones)} phones have answered. The round is repeated."
        return "The laptop is too busy, and repeats the round. Close other programs."

    async def _start(self, run: str, phones: Sequence[Phone], quorum: int, is_defended: bool) -> RunConfig:
        """Start a run with a place for each phone, which only its token gets. Return the run's settings."""
        things = len(self.room.things)
        newest = self.room.models[-1].weights
        # The photos stay on the phones, so a place has no ``shard`` of examples on the server.
        places = tuple(UserShard(user=phone.token, shard=None, holder=phone.token) for phone in phones)
        dataset = RunDataset(classes=tuple(map(str, range(things))), users=places, held_out=None)
        closing = QuorumSpec(fraction=quorum / len(phones), grace_s=GRACE_S)
        config = run_config(len(phones), things, is_defended=is_defended).model_copy(update={"quorum": closing})
        # The run starts from the newest model. It has no partition (None), because the server divides no examples.
        sources = StoredSources(await put_document(self._bus.objects, dataset), self._artifacts, newest, None)
        await begin_run(self._bus, run, config, sources, first_round=True)
        return config

    async def _ignored(self, config: RunConfig, updates: Sequence[UpdateSubmitted]) -> set[str]:
        """Return the users whose updates the robust strategy has left out."""
        files = {submitted.user: await self._bus.objects.get(submitted.update) for submitted in updates}
        return await asyncio.to_thread(ignored_users, config, files, self._predictor.manifest.trainable_count)

    @property
    def _artifacts(self) -> Ref:
        assert self.room.artifacts is not None, "phones are ready only in an open lesson"
        return self.room.artifacts

    async def _spec(self, artifacts: Ref, weights: Ref, things: int) -> Ref:
        """Store the document with which a phone loads a model to predict with it."""
        # Phones load models through the settings of a task. Nothing is trained with these, so those for 1 phone serve.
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
        stored = await put_document(self._bus.objects, spec)
        self.model_objects.update(ref.sha256 for ref in (stored, artifacts, weights))
        return stored

    async def _guesses(self, model: LessonModel, features: dict[str, Tensor]) -> dict[str, int]:
        """Return the index of the thing that a model predicts for each test photo, by the photo's ID."""
        if not features:
            return {}
        return await asyncio.to_thread(self._predictor.guesses, await self._bus.objects.get(model.weights), features)


def _counted(updates_by_sequence: dict[int, UpdateSubmitted], closed: RoundClosed) -> list[UpdateSubmitted]:
    """Return the updates in the model: those up to the stream sequence ``closed.through`` that are no outliers."""
    in_time = [sequence for sequence in updates_by_sequence if sequence <= closed.through]
    return [updates_by_sequence[sequence] for sequence in in_time if sequence not in closed.outliers]
