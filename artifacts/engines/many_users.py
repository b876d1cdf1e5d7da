"""Train many simulated users at once with one ONNX graph. All users start from the same parameters.

`batching.py` derives this graph from the artifacts' training step, for one batch size at a time. It may take the
parameters as one vector, or divided into their tensors, which is faster. A model for which no such graph can be derived
is trained user by user with the ordinary `StepEngine`, which also does all predictions.

The graph for `many` users has a first axis for them, and the graph for a single user does not.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Mapping, Sequence
from math import prod
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx.external_data_helper import load_external_data_for_model

from fedbus.artifacts.engines.batching import step_for
from fedbus.artifacts.engines.separate_parameters import part_names
from fedbus.artifacts.engines.sessions import OPEN_ERRORS, Floats, InferenceSession, open_derived
from fedbus.artifacts.engines.static_graph import NotBatchableError
from fedbus.artifacts.engines.step import StepEngine, beside_weights, soft_targets
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.graph_names import (
    ANCHOR,
    FEATURES,
    LOSS,
    NEW_PARAMETERS,
    NEW_STATE,
    PARAMETERS,
    RATE,
    STATE,
    STEP,
    TARGETS,
)
from fedbus.artifacts.manifest import ArtifactManifest

log = logging.getLogger(__name__)

_CALL_BYTES = 1 << 25
"""Memory for the activations and parameters of all users in one call. More does not fit into processors' caches."""
_MOST_WEIGHTS = 1 << 25
"""Most frozen weights that each session may copy: 128 MB as float32."""
_TOLERANCE = 1e-4
"""Largest relative difference between two updates that can come from rounding."""
_MOST_USERS = 64
"""Most users in one call. More would hardly make a step of a tiny model faster."""


class _Session(NamedTuple):
    """An open training step for batches of one size, and the numbers of values in the trained tensors."""

    run: InferenceSession
    sizes: tuple[int, ...]


class ManyUsersEngine:
    """Predict with a model, and train a copy of it for each of several users. Not thread-safe.

    Args:
        files: the paths of the engine's files, as for `StepEngine`.

    Raises:
        EngineError: onnxruntime cannot open a file.
    """

    def __init__(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int = 1) -> None:
        self._manifest = manifest
        self._files = files
        self._threads = threads
        self._single = StepEngine(manifest, files, threads=threads)
        """The ordinary engine. Its `task_feeds` keep what all users share: initial parameters and learning rate."""
        self._single.use_fastest_runtime()
        self.features = self._single.features
        self.predict = self._single.predict
        self._model: onnx.ModelProto | None = None
        self._sessions: dict[tuple[int, bool], _Session | None] = {}
        """The sessions by batch size and `many`. A value is None if no such graph can be derived or opened."""
        self._ignores_padding: bool | None = None
        """Whether padding a batch with examples whose targets are zero leaves a step unchanged. None until tested."""
        self._parameters: list[Floats] = []
        """The parameters of all users, each [users, values]: one array for all, or one per tensor; see `_divide`."""
        self._state: Floats | None = None
        """The optimizer's state, [users, vectors, trainable_count], or None for an optimizer without one."""
        self._steps = np.zeros(0, np.int64)
        """The number of steps that each user has taken."""

    def most_users(self, batch: int) -> int:
        """Return how many users can be trained at once, with batches of this size. At least 1.

        It is 1 if the model is large, or if it has a recurrent layer.
        """
        # Each user has the old and the new parameters, and the optimizer's state, in float32.
        vectors = 2 + self._single.spec.state
        parameter_bytes = np.float32().itemsize * vectors * self._manifest.trainable_count
        user_bytes = self._manifest.memory.step_per_image * batch + parameter_bytes
        most = min(_MOST_USERS, _CALL_BYTES // user_bytes)
        return most if most > 1 and self._session(batch, many=True) else 1

    def begin(self, base: Floats, learning_rate: float | None, users: int) -> None:
        """Start tasks for a number of users, all with the same parameters float32 [trainable_count].

        `predict` uses these parameters, also after training steps. A learning rate of None is for tasks that only
        predict.
        """
        self._single.begin(base, learning_rate)
        self._steps = np.zeros(users, np.int64)
        # `base` need not be copied for a single user, whose steps replace the tensors and never write into them.
        self._parameters = [base[None] if users == 1 else np.repeat(base[None], users, 0)]
        state = self._single.task_feeds().get(STATE)
        self._state = None if state is None else np.zeros((users, *state.shape), np.float32)

    def train_step(
        self, users: Sequence[int], features: Sequence[Floats], labels: Sequence[NDArray[np.int64]]
    ) -> Floats:
        """Take an optimizer step for some of the users, and return the losses before it, float32 [k].

        Args:
            users: the numbers of k different users, from 0.
            features: a batch for each of them: results of `features`, [n, ...].
            labels: the class indices of each batch, int64 [n, ...].

        Raises:
            EngineError: an array does not fit the model.
        """
        losses = np.zeros(len(users), np.float32)
        # Users share a call if they need the same session, and have taken equally many steps, because a call has only
        # one step number. `alike` lists their positions in the arguments, by batch size and number of steps.
        alike: dict[tuple[int, int], list[int]] = defaultdict(list)
        # Sort by user, so that `_advance` can address consecutive users with a slice.
        for position in sorted(range(len(users)), key=users.__getitem__):
            size = self._session_size(features[position], labels[position])
            alike[size, int(self._steps[users[position]])].append(position)
        for (size, _), positions in alike.items():
            chosen = np.array([users[position] for position in positions])
            batches = np.array([_padded(features[position], size) for position in positions])
            targets = self._padded_targets([labels[position] for position in positions], size)
            losses[positions] = self._advance(chosen, batches, targets)
            self._steps[chosen] += 1
        return losses

    def parameters(self) -> Floats:
        """Return the parameters of all users, float32 [users, trainable_count]."""
        return np.concatenate(self._parameters, 1)

    def set_parameters(self, parameters: Floats) -> None:
        """Replace the parameters of all users by a copy of these, float32 [users, trainable_count]."""
        self._parameters = [parameters.copy()]

    def _targets(self, labels: NDArray[np.int64]) -> Floats:
        return soft_targets(labels, self._single.spec.outputs, self._manifest.label_smoothing)

    def _padded_targets(self, labels: Sequence[NDArray[np.int64]], size: int) -> Floats:
        """Return the targets [users, size, ...] of several batches. Those of missing examples are zero."""
        targets = self._targets(np.concatenate(labels))
        shape = (len(labels), size, *targets.shape[1:])
        if len(targets) == len(labels) * size:
            return targets.reshape(shape)
        lengths = np.array([len(batch) for batch in labels])
        padded = np.zeros(shape, np.float32)
        padded[np.arange(size) < lengths[:, None]] = targets
        return padded

    def _advance(self, users: NDArray[np.int64], features: Floats, targets: Floats) -> Floats:
        """Take a step for users with the same number of earlier steps, store its results, and return the losses.

        All arrays have a first axis for the users.
        """
        user_count = len(self._steps)
        many = user_count > 1
        everyone = len(users) == user_count
        session = self._session(features.shape[1], many=many)
        if many and session is None:
            raise EngineError(
                "the model cannot train several users at once", hint="train as many as most_users returns"
            )
        if session is None:
            return self._advance_alone(features[0], targets[0])
        self._divide(session.sizes)
        rows: Any
        if many:
            # Slices of consecutive users are not copied.
            are_consecutive = users[-1] - users[0] == len(users) - 1
            rows = slice(users[0], users[-1] + 1) if are_consecutive else users
            feeds = {FEATURES: features, TARGETS: targets}
        else:
            # The graph for one user has no axis for the users.
            rows = 0
            feeds = {FEATURES: features[0], TARGETS: targets[0]}
        for name, tensor in zip(_names(PARAMETERS, session.sizes), self._parameters, strict=True):
            feeds[name] = tensor[rows]
        names = [LOSS, *_names(NEW_PARAMETERS, session.sizes)]
        task = self._single.task_feeds()
        feeds[RATE] = task[RATE]
        if ANCHOR in task:
            anchors = np.split(task[ANCHOR], np.cumsum(session.sizes)[:-1])
            feeds |= dict(zip(_names(ANCHOR, session.sizes), anchors, strict=True))
        if self._state is not None:
            feeds |= {STATE: self._state[rows], STEP: np.array(self._steps[users[0]] + 1, np.float32)}
            names.append(NEW_STATE)
        # The results are the new tensors, followed by the optimizer's new state if it has one.
        losses, *results = session.run.run(names, feeds)
        for index, new in enumerate(results[: len(session.sizes)]):
            if everyone:
                self._parameters[index] = new.reshape(len(users), -1)
            else:
                self._parameters[index][rows] = new.reshape(len(users), -1)
        if self._state is not None:
            self._state[rows] = results[-1]
        return np.asarray(losses, np.float32).reshape(-1)

    def _advance_alone(self, features: Floats, targets: Floats) -> Floats:
        """Take a step for the only user with the graph that serves batches of any size."""
        self._divide((self._manifest.trainable_count,))
        (whole,) = self._parameters  # [1, trainable_count]
        feeds = {**self._single.task_feeds(), PARAMETERS: whole[0]}
        if self._state is not None:
            # `advance` adds 1 to the step number itself, and writes its results into `feeds`.
            feeds |= {STATE: self._state[0], STEP: np.array(self._steps[0], np.float32)}
        loss = self._single.advance(feeds, features, targets)
        self._parameters = [feeds[PARAMETERS].reshape(1, -1)]
        if self._state is not None:
            self._state = feeds[STATE][None]
        return np.array([loss], np.float32)

    def _divide(self, sizes: Sequence[int]) -> None:
        """Divide the parameters into tensors of these sizes, unless they are divided already."""
        if len(self._parameters) != len(sizes):
            whole = self._parameters[0] if len(self._parameters) == 1 else self.parameters()
            parts = np.split(whole, np.cumsum(sizes)[:-1], axis=1)
            self._parameters = [np.ascontiguousarray(part) for part in parts]

    def _session_size(self, features: Floats, labels: NDArray[np.int64]) -> int:
        """Return the batch size of the session for a batch.

        A user's last batch is often smaller. To save opening another session, it is padded to the next size that has
        one, unless padding changes the result, as it does with batch norms.
        """
        size = len(features)
        many = len(self._steps) > 1
        larger = []
        for batch, is_for_many in self._sessions:
            if is_for_many == many and batch > size:
                larger.append(batch)
        if not larger:
            return size
        if self._ignores_padding is None:
            self._ignores_padding = self._find_padding_ignored(features, labels)
        return min(larger) if self._ignores_padding else size

    def _find_padding_ignored(self, features: Floats, labels: NDArray[np.int64]) -> bool:
        """Take a step with and without an example that has no target, and return whether the results are equal."""
        targets = self._targets(labels)
        results = []
        for padding in (0, 1):
            feeds = self._single.task_feeds().copy()
            size = len(features) + padding
            loss = self._single.advance(feeds, _padded(features, size), _padded(targets, size, factor=0))
            results.append((loss, feeds[PARAMETERS] - self._single.task_feeds()[PARAMETERS]))
        (loss, change), (padded_loss, padded_change) = results
        difference = np.linalg.norm(change - padded_change)
        return bool(np.isclose(loss, padded_loss, rtol=1e-5) and difference <= _TOLERANCE * np.linalg.norm(change))

    def _session(self, batch: int, *, many: bool) -> _Session | None:
        """Return the session for batches of this size, or None if there is none."""
        if (batch, many) not in self._sessions:
            self._sessions[batch, many] = self._opened(batch, many=many)
        return self._sessions[batch, many]

    def _opened(self, batch: int, *, many: bool) -> _Session | None:
        """Derive and open the graph for this batch size. Return None if the ordinary engine must be used instead."""
        try:
            if self._model is None:
                self._model = read_step(self._files, most_weights=_MOST_WEIGHTS)
            step = step_for(self._model, batch, many=many)
            return _Session(open_derived(step.model.SerializeToString(), self._threads), step.sizes)
        except NotBatchableError:
            return None
        except OPEN_ERRORS as error:
            # The artifacts' own graph is open already, and gives the same results.
            log.warning("users are trained with the slower step, because onnxruntime rejects the faster one: %s", error)
            return None


def read_step(files: Mapping[str, Path], *, most_weights: int, role: str = "step") -> onnx.ModelProto:
    """Return the training step, or the graph with another role, with its frozen weights.

    Raises:
        NotBatchableError: it has more than `most_weights` values, of which each session would need its own copy.
    """
    with beside_weights(files) as paths:
        model: onnx.ModelProto = onnx.load(paths[role], load_external_data=False)
        if sum(prod(tensor.dims) for tensor in model.graph.initializer) > most_weights:
            raise NotBatchableError("the model is too large")
        load_external_data_for_model(model, str(Path(paths[role]).parent))
    return model


def _names(vector: str, sizes: Sequence[int]) -> tuple[str, ...]:
    """Return the names of a vector's parts in a session, or its own name if it is not divided."""
    return part_names(vector, len(sizes)) if len(sizes) > 1 else (vector,)


def _padded(rows: Floats, size: int, factor: int = 1) -> Floats:
    """Return the rows, followed by copies of the first one multiplied by a factor, up to a number of rows."""
    missing = size - len(rows)
    return np.concatenate([rows, np.repeat(factor * rows[:1], missing, 0)]) if missing else rows
