"""The evaluator agent: scores each round's model and the base model on the run's held-out examples."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import OrderedDict
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.learning.evaluation import EvaluationDetails, details_of, evaluation_of, scores_in
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task_types import TaskTypeUnknownError, open_task_type
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    UserEvaluated,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.runtime.engines import EngineUnavailableError, choose, open_remembering
from fedbus.agents.runtime.pooling import pooled_evaluation
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import EventBus, find_data, get_large, put_document
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import run_until
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Ref
from fedbus.bus.workers.worker import work

INPUTS = (RunStarted, ModelPublished, UserEvaluated)
MODELS_KEPT = 2
"""Loaded models kept in memory, each with its held-out examples. Two runs can then alternate without reloading."""
RUNS_KEPT = 16
"""Runs whose start event and base scores are kept in memory."""
ACK_WAIT_S = 10.0
"""Seconds without a sign of life from an evaluator after which the broker gives its model to another one."""
ATTEMPTS = 5
"""How often a model is tried, by any evaluator, before its evaluation fails."""
log = logging.getLogger(__name__)


class EvaluationError(FedbusError):
    """The evaluator cannot compare the models: test data has no labels or other classes, a model has the wrong
    size, or the base model was scored by another evaluator or on other examples.

    Correct the dataset or the evaluator, and start another run.
    """

    code = "evaluation_impossible"


class Evaluator:
    """Evaluates models and publishes the scores. ``cache`` is a folder for the files of the artifacts."""

    def __init__(self, bus: EventBus, cache: Path) -> None:
        self._bus = bus
        self._cache = cache
        self._scorers: OrderedDict[tuple[str, str], HeldOutScorer] = OrderedDict()
        self._started: OrderedDict[str, RunStarted] = OrderedDict()
        self._base: OrderedDict[str, ModelScores] = OrderedDict()

    async def serve(self, bus: Bus, stop: asyncio.Event, *, permanent: tuple[type[Exception], ...] = ()) -> None:
        """Handle the broker's events until ``stop`` is set. Errors in ``permanent`` get no second attempt."""
        filters = [events_of_type(kind.TYPE) for kind in INPUTS]
        # The worker counts the attempts, and the broker has no limit (max_deliver=-1). With one, a crash in the last
        # attempt would leave the model without evaluation.failed, and the run would keep waiting.
        async with bus.pull("evaluator", filters, ack_wait_s=ACK_WAIT_S, max_ack_pending=8, max_deliver=-1) as consumer:
            working = work(
                consumer,
                self.handle,
                concurrency=1,
                permanent=(EvaluationError, *permanent),
                attempts=ATTEMPTS,
                on_dead_letter=self.give_up,
            )
            await run_until(stop, working)

    async def handle(self, stored: Stored) -> None:
        """Evaluate a base model or a round's model, or pool the sites' evaluations. Publish ``model.evaluated``."""
        crash_point("evaluator.received")
        match stored.event.data:
            case RunStarted() as started:
                number = 0
                model = started.base_model
            case ModelPublished() as published:
                started = await self._start_of(published.run)
                number = published.round
                model = published.model
            case UserEvaluated() as evaluation:
                await self._pool(await self._start_of(evaluation.run), evaluation.round, stored)
                return
            case _:
                return
        if not started.config.has_held_out:
            # The server has no examples to score on. Either the sites send their evaluations later, or the run is not
            # evaluated.
            return
        evaluated = await self._evaluate(started, number, model)
        crash_point("evaluator.details_put")
        try:
            await self._bus.publish(evaluated, cause=stored.event)
            crash_point("evaluator.published")
        except ConflictingEventError:
            # Another evaluator was faster. Its scores may differ in the last digits.
            log.info("already evaluated", extra={"run": started.run, "round": number})
        else:
            log.info(
                "%s %.4f, base %.4f",
                evaluated.updated.metric.name,
                evaluated.updated.value,
                evaluated.base.value,
                extra={"run": started.run, "round": number},
            )

    async def _pool(self, started: RunStarted, number: int, cause: Stored) -> None:
        """Publish the evaluation of a round if all sites have sent theirs, also for the base model."""
        if await find_data(self._bus, ModelEvaluated, run=started.run, round=number):
            return
        teaches = started.config.teaches_sites
        # A hundred absent sites are excused at once, and each excuse would find the same failure.
        if teaches and await find_data(self._bus, EvaluationFailed, run=started.run, round=number):
            return
        evaluations = await self._user_evaluations(started, number)
        if not evaluations:
            return
        # Sites with a teacher compare each model with the teacher, and not with the base model.
        of_base = [] if teaches else await self._user_evaluations(started, 0)
        if not (of_base or teaches):
            return
        classes = RunDataset.model_validate_json(await self._bus.objects.get(started.dataset)).classes
        evaluated = await pooled_evaluation(self._bus.objects, started, classes, of_base, evaluations)
        crash_point("evaluator.details_put")
        await self._bus.publish(evaluated, cause=cause.event)
        crash_point("evaluator.published")

    async def _user_evaluations(self, started: RunStarted, number: int) -> list[UserEvaluated]:
        """Return the evaluations of all sites for a round, or none if one is missing."""
        evaluations = []
        # Sites are excused in the order of their names, so the last is the most likely to be missing.
        for user in sorted(started.config.sites, reverse=True):
            evaluation = await find_data(self._bus, UserEvaluated, run=started.run, round=number, user=user)
            if evaluation is None:
                return []
            evaluations.append(evaluation)
        return evaluations

    async def give_up(self, stored: Stored, reason: str) -> None:
        """Publish ``evaluation.failed`` after the last attempt, so that the run does not wait for this evaluation."""
        match data := stored.event.data:
            case RunStarted():
                number, model = 0, data.base_model.sha256
            case ModelPublished():
                number, model = data.round, data.model.sha256
            case UserEvaluated():
                number, model = data.round, data.model
            case _:
                return
        failed = EvaluationFailed(run=data.run, round=number, model=model, reason=reason[:MAX_SHORT_TEXT])
        with contextlib.suppress(ConflictingEventError):
            # A conflict means that the failure was published before, with another reason.
            await self._bus.publish(failed, cause=stored.event)

    async def _start_of(self, run: str) -> RunStarted:
        if run not in self._started:
            if (started := await find_data(self._bus, RunStarted, run=run)) is None:
                raise EvaluationError(f"run {run} published a model but has no start event")
            _keep(self._started, run, started, RUNS_KEPT)
        return self._started[run]

    async def _evaluate(self, started: RunStarted, number: int, model: Ref) -> ModelEvaluated:
        """Score a model, store the details, and return the event that compares it with the base model."""
        scorer = await self._scorer(started)
        base = await self._published_base_scores(started)
        if base is None:
            base = await self._scores(started, 0, started.base_model)
        updated = base
        if model.sha256 != started.base_model.sha256:
            updated = await self._scores(started, number, model)
        if updated.by_class.examples != base.by_class.examples:
            raise EvaluationError(f"round {number} was scored on other examples than the base model")
        crash_point("evaluator.evaluated")
        details = details_of(scorer.classes, base, updated, is_round_0=number == 0)
        ref = await put_document(self._bus.objects, details)
        evaluated = evaluation_of(
            started.run,
            number,
            model.sha256,
            base,
            updated,
            ref,
            best_by=started.config.best_by,
            classes=scorer.classes,
        )
        return evaluated.model_copy(update={"evaluator": self._own_name(started)})

    def _own_name(self, started: RunStarted) -> str | None:
        """Return the name of the own evaluator that scores this run, or None for the built-in method."""
        return None

    async def _scores(self, started: RunStarted, number: int, model: Ref) -> ModelScores:
        """Score the model of round ``number``. An own evaluator replaces this step."""
        scorer = await self._scorer(started)
        return await scorer.scores(await self._parameters(model))

    async def _published_base_scores(self, started: RunStarted) -> ModelScores | None:
        """Return the base model's scores from the evaluation of round 0, or None if they are missing or unreadable."""
        run = started.run
        if run in self._base:
            return self._base[run]
        evaluated = await find_data(self._bus, ModelEvaluated, run=run, round=0)
        if evaluated is None or not evaluated.details:
            return None
        if evaluated.evaluator != self._own_name(started):
            first = f"the evaluator {evaluated.evaluator}" if evaluated.evaluator else "the built-in evaluator"
            raise EvaluationError(f"{first} has scored this run's base model, so only it can score the other models")
        try:
            details = EvaluationDetails.model_validate_json(await self._bus.objects.get(evaluated.details))
            # In round 0, both results belong to the base model. The second is more complete, because details have the
            # results by class on half of the examples only for the updated model.
            _, updated = scores_in(evaluated, details)
            _keep(self._base, run, updated, RUNS_KEPT)
            return self._base[run]
        except ObjectMissingError, ObjectCorruptError, ValueError:
            log.warning("the details of an evaluation cannot be read", extra={"run": run, "round": evaluated.round})
            return None

    async def _parameters(self, model: Ref) -> NDArray[np.float32]:
        content = await self._bus.objects.get(model)
        if len(content) % 4:
            raise EvaluationError(
                f"model {model.sha256} has {len(content)} bytes, which is not a multiple of 4 (float32)"
            )
        return np.frombuffer(content, "<f4").astype(np.float32)

    async def _scorer(self, started: RunStarted) -> HeldOutScorer:
        key = (started.artifacts.sha256, started.dataset.sha256)
        if key not in self._scorers:
            _keep(self._scorers, key, await self._open(started), MODELS_KEPT)
        self._scorers.move_to_end(key)
        return self._scorers[key]

    async def _open(self, started: RunStarted) -> HeldOutScorer:
        """Load the run's model and held-out examples. Raise EvaluationError if they do not fit together."""
        try:
            manifest = ArtifactManifest.model_validate_json(await self._bus.objects.get(started.artifacts))
            dataset = RunDataset.model_validate_json(await self._bus.objects.get(started.dataset))
        except ValidationError as error:
            raise EvaluationError(f"the run's manifest or dataset is malformed: {describe_error(error)}") from None
        try:
            task_type = open_task_type(started.config.kind, manifest.model)
            choice = choose(offered=manifest.engines)
        except (TaskTypeUnknownError, EngineUnavailableError) as error:
            raise EvaluationError(error.message, hint=error.hint) from None
        examples, labels = task_type.decode(await get_large(self._bus.objects, on_server(dataset.held_out)))
        if labels is None or not len(labels) or not 0 <= labels.min() <= labels.max() < len(manifest.model.classes):
            raise EvaluationError("the test images have no labels, or labels outside the model's classes")
        if manifest.model.classes != dataset.classes:
            raise EvaluationError("the model and the run's dataset have different classes")
        log.info("engine %s: %s", choice.name, choice.reason, extra={"run": started.run})
        paths = {}
        for role, file in choice.files(manifest).items():
            paths[role] = self._cache / file.sha256
            if not paths[role].exists():
                await self._bus.objects.fetch_to(file.ref, paths[role])
        engine = await asyncio.to_thread(open_remembering, manifest, paths, choice=choice)
        return HeldOutScorer(
            engine,
            task_type,
            examples,
            labels,
            classes=dataset.classes,
            backdoor=dataset.backdoor,
            unseen=dataset.unseen,
            keeps_predictions=dataset.keeps_predictions,
            runtime=engine.runtime,
        )


def _keep[K, V](kept: OrderedDict[K, V], key: K, value: V, most: int) -> None:
    """Add a value to a cache, and drop the oldest ones beyond ``most``."""
    kept[key] = value
    while len(kept) > most:
        kept.popitem(last=False)


async def serve(bus: Bus, stop: asyncio.Event) -> None:
    """Run the evaluator until ``stop`` is set."""
    with temporary_folder("evaluator") as cache:
        await Evaluator(bus, cache).serve(bus, stop)
