"""The labeller agent. It handles ``run.started`` and publishes one ``images.labelled`` for each user of the run.

The broker delivers each run to one labeller, which calls ``handle`` and alone can fail the run. Other labellers join in
through ``help_others``. Each skips the users whose ``images.labelled`` it has read.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import AsyncIterator, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from importlib import import_module
from itertools import batched
from typing import Any
from weakref import WeakValueDictionary

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.labels.errors import ApiUnavailableError, LabellingError, TruthMissingError, own_labeller_needed
from fedbus.agents.core.labels.labels import UserLabels, fitting, images_labelled
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.schemas.events import ImagesLabelled, RunFinished, RunStarted
from fedbus.agents.core.schemas.photo_labels import Answers
from fedbus.agents.core.schemas.run_config import OWN_LABELLER
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller.command_context import CommandContext
from fedbus.agents.labeller.costs import shutdown_notice
from fedbus.agents.labeller.providers import (
    Provider,
    check_provider,
    labels_from,
    model_labeller,
    recorded_provider,
    truth_provider,
    unusable_providers,
)
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.labeller.true_labels import WithTrueLabels
from fedbus.agents.runtime.heartbeats import SEEN, UNUSABLE, in_heartbeats, is_delayed, report_delay, report_silence
from fedbus.agents.runtime.metric_values import age_s
from fedbus.agents.runtime.start_position import find_start_position
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import CaughtUp, EventBus, get_large
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import background, gather_or_cancel, run_until
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_SHORT_TEXT, Ref
from fedbus.bus.workers.worker import work
from fedbus.data.errors import UserDatasetError
from fedbus.data.user_dataset import decode_examples

RUNS_AT_ONCE = 4
"""Runs that one labeller labels at the same time, so that a slow API does not hold up the next run."""
ACK_WAIT_S = 10.0
"""Seconds until the broker gives the runs of a crashed labeller to another one."""
HELP_AFTER_S = 3.0
"""Seconds after the start of a run at which other labellers begin to help. Short labellings need no help."""
CHECK_EVERY_S = 0.5
"""Seconds between two checks whether the labelling of an ended run waits for the API and can therefore be cancelled."""
log = logging.getLogger(__name__)


class Labeller:
    """Read the dataset of a run, get the labels from a provider, and publish them."""

    def __init__(self, bus: EventBus, settings: LabellerSettings) -> None:
        self._bus = bus
        self._settings = settings
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """A lock for each run, held while this labeller works on the run.

        The broker may deliver a run that this labeller already helps to label."""

    async def serve(self, bus: Bus, stop: asyncio.Event, *, permanent: tuple[type[Exception], ...] = ()) -> None:
        """Handle the broker's runs until ``stop`` is set. Errors in ``permanent`` make a run's start a dead letter."""
        # The number of deliveries is unlimited, so that a run gets its labels even if the API is down for hours.
        async with (
            bus.pull(
                "labeller",
                events_of_type("run.started"),
                ack_wait_s=ACK_WAIT_S,
                max_ack_pending=RUNS_AT_ONCE,
                max_deliver=-1,
            ) as consumer,
            background(self.help_others()),
        ):
            await run_until(stop, work(consumer, self.handle, concurrency=RUNS_AT_ONCE, permanent=permanent))

    async def handle(self, stored: Stored) -> None:
        """Label the users of a new run that have no labels yet.

        If the run cannot be labelled, publish ``run.finished`` with the status failed and a reason that tells the
        operator what to change.
        """
        started = stored.event.data
        assert isinstance(started, RunStarted)
        crash_point("labeller.received")
        try:
            await self.label_run(stored)
        except (LabellingError, UserDatasetError, ObjectMissingError, ObjectCorruptError) as error:
            log.error("%s [%s] %s", error.message, error.code, error.hint, extra={"run": started.run})
            reason = f"labelling: {error.with_hint}"
            # An operator may have cancelled the run meanwhile. The first run.finished counts.
            with contextlib.suppress(ConflictingEventError):
                await self._bus.publish(
                    RunFinished(run=started.run, status="failed", reason=reason[:MAX_SHORT_TEXT], rounds=0),
                    cause=stored.event,
                )

    async def label_run(self, stored: Stored) -> None:
        """Label as ``handle`` does, but raise every error."""
        started = stored.event.data
        assert isinstance(started, RunStarted)
        async with self._locks.setdefault(started.run, asyncio.Lock()):
            await self._label(started, stored.event)

    async def help_others(self) -> None:
        """Help to label each run, ``HELP_AFTER_S`` seconds after its start at the earliest, until cancelled.

        Skip runs that this labeller already works on.

        Errors here do not end a run. The labeller to which the broker gave the run decides that.
        """
        # All runs that started before this position have ended.
        position = await find_start_position(self._bus)
        async with self._bus.follow(events_of_type("run.started"), after=position.after, essential=True) as items:
            async for item in items:
                if isinstance(item, CaughtUp) or not isinstance(item.event.data, RunStarted):
                    continue
                started = item.event.data
                await asyncio.sleep(HELP_AFTER_S - age_s(item.time))
                lock = self._locks.setdefault(started.run, asyncio.Lock())
                if not lock.locked():
                    async with lock:
                        await self._help(started, item.event)

    async def _help(self, started: RunStarted, cause: Event) -> None:
        try:
            await self._label(started, cause, helps=True)
        except FedbusError as error:
            log.warning("cannot help to label the run: %s", error.message, extra={"run": started.run})

    async def _has_ended(self, run: str) -> bool:
        return await self._bus.find(events_of_type("run.finished", run)) is not None

    async def _label(self, started: RunStarted, cause: Event, *, helps: bool = False) -> None:
        """Label the run's remaining users. ``helps`` is true if the broker gave the run to another labeller."""
        if await self._has_ended(started.run):
            report_delay(started.run, "")
            return
        delay = ""
        try:
            async with _labelled_users(self._bus, started.run) as done:
                if len(done) < started.users and not started.config.population.keeps_examples:
                    work = self._label_remaining(started, done, cause, helps=helps)
                    if _may_wait(started):
                        await self._until_run_ends(started.run, work)
                    else:
                        await work
        except ApiUnavailableError as error:
            # The broker delivers the run again. A labeller that only helps does not try again.
            delay = "" if helps else _retry_notice(error)
            raise
        finally:
            report_delay(started.run, delay)

    async def _until_run_ends(self, run: str, work: Coroutine[Any, Any, None]) -> None:
        """Run ``work``, but cancel it if it still waits for the API after the run has ended, which can take hours."""
        is_useless = asyncio.Event()

        async def follow() -> None:
            async with self._bus.follow(events_of_type("run.finished", run), essential=True) as items:
                async for item in items:
                    if not isinstance(item, CaughtUp):
                        break
            # The run has ended. A request in flight is paid for, so do not cancel it. Wait until the provider pauses
            # before its next request, which it announces through ``report_delay``.
            while not is_delayed(run):  # noqa: ASYNC110
                await asyncio.sleep(CHECK_EVERY_S)
            is_useless.set()

        async with background(follow()):
            await run_until(is_useless, work)

    async def _label_remaining(self, started: RunStarted, done: set[str], cause: Event, *, helps: bool) -> None:
        """Label and publish the users who are not in ``done``, in groups, until the run ends."""
        try:
            dataset = RunDataset.model_validate_json(await self._bus.objects.get(started.dataset))
        except ObjectMissingError as error:
            raise LabellingError(f"the run's dataset: {error.message}") from None
        except ValidationError as error:
            raise LabellingError(f"the run's dataset object is malformed: {describe_error(error)}") from None
        waiting = [user for user in dataset.users if user.user not in done]
        if not waiting:
            return
        async with self._provider(started, dataset) as provider:
            await provider.check_cost(waiting)
            labeller = await WithTrueLabels.measured(provider, started.config, dataset, self._bus.objects)
            described = replace(provider, notice=labeller.notice)
            if helps:
                # The other labeller takes the users in order. A random order avoids labelling the same ones.
                random.shuffle(waiting)
            # Other labellers add to ``done`` meanwhile. Two labellers may still label the same user at once.
            remaining = (user for user in waiting if user.user not in done)
            for users in batched(remaining, provider.users_at_once, strict=False):
                if await self._has_ended(started.run):
                    return
                labels = await gather_or_cancel(map(labeller.label, users))
                await self._publish(started, described, users, labels, cause)

    @contextlib.asynccontextmanager
    async def _provider(self, started: RunStarted, dataset: RunDataset) -> AsyncIterator[Provider]:
        """Open the provider that the run's settings name. An own labeller replaces this step."""
        spec = started.config.labelling
        if spec.provider == "truth":
            truth = await self._truth(dataset)
            seed = started.config.seed
            classes = len(dataset.classes)
            yield truth_provider(SimulatedLabeller(truth, classes=classes, error_rate=spec.error_rate, seed=seed))
        elif spec.provider == OWN_LABELLER:
            raise own_labeller_needed()
        elif spec.provider == "recorded":
            matcher = LabelMatcher(dataset.classes, threshold=self._settings.match_threshold)
            yield recorded_provider(self._settings.labels_file, self._images, matcher)
        elif spec.provider == "model":
            async with self._model_provider(started, dataset.classes) as provider:
                yield provider
        else:
            # Report a missing key before the import, which takes seconds on a busy machine. In a thread, it does not
            # stop the heartbeats.
            check_provider(spec.provider, self._settings)
            await asyncio.to_thread(import_module, "fedbus.agents.labeller.openai_provider")
            from fedbus.agents.labeller.openai_provider import openai_provider

            if notice := shutdown_notice(spec.model, self._settings):
                log.warning(notice, extra={"run": started.run})
            command = CommandContext(
                on_delay=partial(report_delay, started.run), on_silence=partial(report_silence, started.run)
            )
            descriptions = await self._descriptions(started)
            async with openai_provider(
                dataset.classes, spec, self._settings, self._images, command, descriptions=descriptions
            ) as provider:
                yield provider

    @contextlib.asynccontextmanager
    async def _model_provider(self, started: RunStarted, classes: Sequence[str]) -> AsyncIterator[Provider]:
        """Open a model on this machine. Heartbeats count its photos, because their events may come only at the end."""
        spec = started.config.labelling
        matcher = LabelMatcher(classes, threshold=self._settings.match_threshold)
        descriptions = await self._descriptions(started)
        seen = {started.run: 0}

        def count(photos: int) -> None:
            seen[started.run] += photos

        async with model_labeller(classes, spec, self._settings, count, descriptions=descriptions) as labeller:
            with in_heartbeats(SEEN, lambda: seen):
                # Users share the cores, so labelling several at once is not faster.
                yield Provider(
                    labels_from(labeller.raw_labels, self._images, matcher),
                    users_at_once=1,
                    notice=labeller.notice,
                    min_probability=self._settings.min_probability_of(spec.model),
                )

    async def _descriptions(self, started: RunStarted) -> dict[str, str]:
        """Return what the operator has written about the run's classes."""
        try:
            manifest = ArtifactManifest.model_validate_json(await self._bus.objects.get(started.artifacts))
        except ValidationError as error:
            raise LabellingError(f"the manifest of the run's model is malformed: {describe_error(error)}") from None
        return class_descriptions(manifest)

    async def _truth(self, dataset: RunDataset) -> bytes:
        """Return the file with the true labels of the users."""
        if dataset.truth is not None:
            return await self._bus.objects.get(dataset.truth)
        raise TruthMissingError("the run's dataset has no true labels", hint="choose another labeller for it")

    async def _images(self, shard: Ref) -> NDArray[np.uint8]:
        images, _ = decode_examples(await get_large(self._bus.objects, shard))
        if len(images) > MAX_EXAMPLES_PER_USER:
            raise LabellingError(
                f"a user has {len(images)} images, more than {MAX_EXAMPLES_PER_USER} (object {shard.sha256})"
            )
        return images

    async def _put_answers(self, labels: UserLabels) -> Ref:
        """Store a user's answers. They reveal the photos, so they avoid JSON's media type, which viewers may read."""
        return await self._bus.objects.put(Answers(photos=labels.answers).model_dump_json().encode())

    async def _publish(
        self,
        started: RunStarted,
        provider: Provider,
        users: Sequence[UserShard],
        labels: Sequence[UserLabels],
        cause: Event,
    ) -> None:
        run = started.run
        event_of = partial(
            images_labelled, prompt_version=provider.prompt_version, notice=provider.notice, own_name=provider.own_name
        )
        events = []
        for user, of_user in zip(users, labels, strict=True):
            answers = await self._put_answers(of_user) if user.photos else None
            events.append(fitting(event_of(started, user, of_user, answers=answers)))
        crash_point("labeller.decided")
        try:
            await self._bus.publish_many(events, cause=cause)
            crash_point("labeller.published")
        except ConflictingEventError as error:
            # Another labeller was faster. The first labels of a user count.
            log.info("%s", error.message, extra={"run": run})
        dropped = sum(len(user_labels.dropped) for user_labels in labels)
        who = users[0].user if len(users) == 1 else f"{len(users)} users"
        log.info("labelled %s, %d images dropped", who, dropped, extra={"run": run})


def _retry_notice(error: ApiUnavailableError) -> str:
    return f"{error.message}; the labeller tries again" + (f" ({error.hint})" if error.hint else "")


def _may_wait(started: RunStarted) -> bool:
    """Return whether the labelling may have to wait for an API."""
    return started.config.labelling.provider == "openai"


async def serve(bus: Bus, stop: asyncio.Event) -> None:
    """Run the labeller until ``stop`` is set."""
    settings = LabellerSettings()
    unusable = unusable_providers(settings)
    with in_heartbeats(UNUSABLE, lambda: unusable):
        await Labeller(bus, settings).serve(bus, stop)


@contextlib.asynccontextmanager
async def _labelled_users(bus: EventBus, run: str) -> AsyncIterator[set[str]]:
    """Yield the names of the users with labels, as a set that grows with each new event until the block ends."""
    labelled: set[str] = set()
    is_complete = asyncio.Event()

    async def follow() -> None:
        async with bus.follow(events_of_type("images.labelled", run), essential=True) as items:
            async for item in items:
                if isinstance(item, CaughtUp):
                    is_complete.set()
                elif isinstance(item.event.data, ImagesLabelled):
                    labelled.add(item.event.data.user)

    async with background(follow()):
        await is_complete.wait()
        yield labelled
