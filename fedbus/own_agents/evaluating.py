"""Let a user's function make the predictions that the evaluator scores."""

from __future__ import annotations

import asyncio
import contextlib
import reprlib
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, SupportsFloat

import numpy as np
from numpy.typing import ArrayLike, NDArray

from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.events import EVALUATOR, EvaluationFailed, ModelEvaluated, RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.evaluator import service
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.client import Bus
from fedbus.bus.interface import EventBus
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.values import Ref
from fedbus.bus.workers.worker import Handler
from fedbus.own_agents.agent import OwnAgent, without_rivals
from fedbus.own_agents.calls import AgentFunction
from fedbus.own_agents.errors import AgentResultError
from fedbus.own_agents.results import checked_logits, checked_metrics, class_indices
from fedbus.own_agents.units import columns_of, in_original_units, standardised


@dataclass(frozen=True)
class RoundModel:
    """The model of one round, which an ``Evaluator`` gets.

    Attributes:
        run: Name of the run.
        round: Number of the round, or 0 for the base model.
        classes: Names of the run's classes, in the order of their indices.
        examples: The run's test examples, in the form of ``UserExamples``.
        columns: For a table, the names of the values in a row.
        labels: Their class indices, int64 [n].
        parameters: The trained tensors by name, float32. Frozen ones are not among them.
        predict: Returns the model's logits, float32 [n, classes], for any examples of the same form.
    """

    run: str
    round: int
    classes: tuple[str, ...]
    examples: NDArray[Any] = field(repr=False)
    columns: tuple[str, ...]
    labels: NDArray[np.int64] = field(repr=False)
    parameters: Mapping[str, NDArray[np.float32]] = field(repr=False)
    predict: Callable[[ArrayLike], NDArray[np.float32]] = field(repr=False)


@dataclass(frozen=True)
class Predictions:
    """The result of an ``Evaluator``, from which fedbus computes accuracy, loss and the results by class.

    Attributes:
        logits: Logits or log-probabilities [n, classes], for the same examples in every round.
        labels: The index or name of each example's true class.
        metrics: Up to 32 further numbers by name, which reports show.
    """

    logits: ArrayLike
    labels: Sequence[int | str] | NDArray[np.integer[Any]]
    metrics: Mapping[str, SupportsFloat] = field(default_factory=dict)


class Evaluator(OwnAgent[RoundModel]):
    """An agent that scores each round's model by your function's predictions. The built-in evaluator must not run.

    Args:
        name: The name under which reports show it.
        evaluate: Returns a model's predictions, for the test examples or for your own.
    """

    _ROLE = EVALUATOR
    _RESULTS = (ModelEvaluated, EvaluationFailed)
    _inputs = service.INPUTS

    def __init__(self, name: str, evaluate: Callable[[RoundModel], Predictions | Awaitable[Predictions]]) -> None:
        super().__init__(name, evaluate)

    async def _serve(self, function: AgentFunction[RoundModel], bus: Bus, stop: asyncio.Event) -> None:
        async with without_rivals(bus, EVALUATOR, self.name):
            with temporary_folder("evaluator") as cache:
                await _FunctionEvaluator(bus, cache, function).serve(bus, stop, permanent=(AgentResultError,))

    @contextlib.contextmanager
    def _handler(self, function: AgentFunction[RoundModel], bus: EventBus) -> Iterator[Handler]:
        with temporary_folder("evaluator") as cache:
            yield _FunctionEvaluator(bus, cache, function).handle


class _FunctionEvaluator(service.Evaluator):
    def __init__(self, bus: EventBus, cache: Path, function: AgentFunction[RoundModel]) -> None:
        super().__init__(bus, cache)
        self._function = function

    def _own_name(self, started: RunStarted) -> str | None:
        is_classifier = traits_of(started.config.kind).named_classes
        return self._function.agent if is_classifier else None

    async def _scores(self, started: RunStarted, number: int, model: Ref) -> ModelScores:
        if self._own_name(started) is None:
            return await super()._scores(started, number, model)
        scorer = await self._scorer(started)
        values = await self._parameters(model)
        manifest = ArtifactManifest.model_validate_json(await self._bus.objects.get(started.artifacts))
        dataset = RunDataset.model_validate_json(await self._bus.objects.get(started.dataset))

        def predict(examples: ArrayLike) -> NDArray[np.float32]:
            checked = _in_form_of(scorer.examples, examples)
            return scorer.outputs_for(standardised(checked, dataset), values)

        # The function gets copies, so that a change in place cannot reach later rounds.
        round_model = RoundModel(
            run=started.run,
            round=number,
            classes=scorer.classes,
            examples=in_original_units(scorer.examples, dataset),
            columns=columns_of(dataset),
            labels=scorer.labels.copy(),
            parameters={tensor.name: values[tensor.span].reshape(tensor.shape).copy() for tensor in manifest.trainable},
            predict=predict,
        )
        result = await self._function(round_model, about=f"round {number}")
        try:
            return await asyncio.to_thread(_scores_of, result, scorer)
        except ValueError as error:
            raise AgentResultError(f"for round {number}, {self._function.agent} returned {error}") from None


def _in_form_of(held_out: NDArray[Any], given: ArrayLike) -> NDArray[Any]:
    """Return examples with the type of the held-out ones. Raise ValueError if the model would misread them."""
    examples = np.asarray(given)
    has_shape = examples.shape[1:] == held_out.shape[1:] and len(examples) > 0
    if not has_shape or not np.can_cast(examples.dtype, held_out.dtype, "same_kind"):
        shape = ", ".join(map(str, held_out.shape[1:]))
        raise ValueError(f"predict takes {held_out.dtype} [n, {shape}], not {examples.dtype} {list(examples.shape)}")
    return np.ascontiguousarray(examples, held_out.dtype)


def _scores_of(result: object, scorer: HeldOutScorer) -> ModelScores:
    if not isinstance(result, Predictions):
        raise ValueError(f"{reprlib.repr(result)} instead of fedbus.Predictions(logits, labels)")
    logits = checked_logits(result.logits, classes=len(scorer.classes))
    given = result.labels
    if np.array_equal(given, scorer.labels):
        # These are certainly indices, even if the classes have numbers as names.
        given = [scorer.classes[index] for index in scorer.labels]
    labels = class_indices(given, scorer.classes, count=len(logits))
    if None in labels:
        raise ValueError("an example without a label")
    scores = scorer.scores_for(logits, np.array(labels, np.int64))
    return replace(scores, metrics=checked_metrics(result.metrics))
