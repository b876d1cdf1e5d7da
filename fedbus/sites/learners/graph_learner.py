"""Train and evaluate a run's ONNX model (its graph) on a site's data, with the engines of all native clients.

This is the learner of a site without own code. A site without a full class sends updates of zeros, because a real
update could reveal its few examples.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.encodings import decode_state, encode_state
from fedbus.agents.core.learning.local_method import UserVectors, personal_parameters
from fedbus.agents.core.learning.score_sums import sums_of_halves
from fedbus.agents.core.learning.scores import Indices
from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.real_users import Problem, ScoreSums, UserSums
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.sites.examples.site_data import read_site_examples
from fedbus.sites.learner import LocalTask, SiteLearner, SiteRun, SiteSetup, Trained, Vector, mapped_vector


class _OwnTask(NamedTuple):
    """A site's ``TaskOfUser``: it trains for the round's epochs, on private examples with plain labels."""

    labels: tuple[int, ...]
    seed: int
    epochs: None = None
    weights: tuple[()] = ()
    shard: None = None


class GraphLearner(SiteLearner[Vector]):
    """A learner that needs no code. ``examples`` are those for training and the held-out ones."""

    read = staticmethod(mapped_vector)

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        data = read_site_examples(setup, run)
        training = data.training
        held_out = data.held_out
        self._halves = data.halves
        """The indices of the two halves of the held-out examples, or None if they are too few to score a model."""
        self._minimum_of_scores = setup.minimum_of_scores(run)
        self._training_persons = data.training_persons
        self._held_out_persons = data.held_out_persons
        self._has_full_class = data.has_full_class
        self._training_examples = training.examples
        self.examples = training, held_out
        manifest = run.manifest
        assert isinstance(manifest, ArtifactManifest)
        assert training.labels is not None
        assert held_out.labels is not None
        self.sizes = len(training.labels), len(held_out.labels)
        self._labels = tuple(training.labels.tolist())
        self._tensors = manifest.trainable
        self._type = open_task_type(run.started.config.kind, manifest.model)
        choice = choose(offered=manifest.engines)
        self._files = {role: run.file_of(file.ref) for role, file in choice.files(manifest).items()}
        self._engine = open_remembering(manifest, self._files, choice=choice)
        self._scorer = HeldOutScorer(
            self._engine, self._type, held_out.examples, held_out.labels, classes=run.dataset.classes
        )
        self._pass_frozen_layers(run.check)

    def _pass_frozen_layers(self, check: Callable[[], None]) -> None:
        """Let the engine cache the outputs of the frozen layers. That is slow, so ``check`` can interrupt it."""
        if not self._engine.has_frozen_layers:
            return
        for example in self._training_examples:
            check()
            self._engine.features(self._type.inputs(example[None]))

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Train on all training examples. Return an empty update if it would describe too few of them."""
        if not self._has_full_class:
            nothing = np.zeros(len(parameters), np.float32)
            # With SCAFFOLD, each update needs a control variate as its state.
            zero_control = encode_state(nothing) if task.spec.has_control else None
            return Trained(delta=nothing, examples=len(self._labels), state=zero_control)
        spec = task.spec
        deadline = time.monotonic() + (spec.time_limit_s or math.inf)
        own_task = _OwnTask(self._labels, task.seed)
        state = decode_state(task.state, len(parameters)) if task.state else None
        vectors = UserVectors(state, task.control, personal_parameters(self._tensors, spec.personal))
        examples = self._training_examples
        base = np.array(parameters)

        def is_out_of_time(trained: int) -> bool:
            return time.monotonic() >= deadline

        inputs = TaskInputs(own_task, spec, examples, base, is_out_of_time, vectors, predicts=False)
        # Each report of progress is a chance to cancel the training.
        result = run_task(inputs, self._type, self._engine, lambda progress: task.check(), time.monotonic)
        new_state = None if result.state is None else encode_state(result.state)
        return Trained(delta=result.delta, examples=len(examples), state=new_state)

    def evaluate(self, parameters: Vector, task: LocalTask) -> UserSums | Problem:
        """Return the sums from which the server computes scores, or the code of the reason why there are none.

        Each half of the held-out examples has its own sums.
        """
        labels = self._scorer.labels
        if self._halves is None:
            return "few_persons" if self._held_out_persons.recur else "too_few"
        outputs = self._scorer.outputs_now(np.array(parameters), task.check)

        def sums_of(rows: Indices) -> ScoreSums:
            return self._type.sums(outputs[rows], labels[rows], self._minimum_of_scores, self._held_out_persons[rows])

        return sums_of_halves(sums_of, self._halves)
