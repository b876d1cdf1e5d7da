"""Tasks with methods such as FedProx, SCAFFOLD and Ditto, with the results that Python and TypeScript must both get."""

from __future__ import annotations

import base64
import itertools
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.local_method import UserVectors, personal_parameters
from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import TrainableTensor
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.bus.schemas.values import Ref
from fedbus.data.user_dataset import encode_examples

REF = Ref(name="sha256-" + "a" * 64, size=12, sha256="a" * 64)
MODEL = VectorSpec(values=2, classes=("a", "b"), architecture="Small", parameters_total=11, licence="MIT")
TENSORS = (
    TrainableTensor(name="body.weight", shape=(2, 3), offset=0),
    TrainableTensor(name="head.weight", shape=(3,), offset=6),
    TrainableTensor(name="head.bias", shape=(2,), offset=9),
)
PARAMETERS = 11
RATE = 0.05 * 0.85**3
"""A learning rate that float32 cannot represent exactly."""
EVERYTHING: dict[str, Any] = {"momentum": 0.9, "weight_decay": 0.01, "proximal": 0.3}


class EngineWithTargets:
    """An engine whose step number k moves each parameter an eighth of the way to the k-th target."""

    def __init__(self, targets: NDArray[np.float32]) -> None:
        self.taken = 0
        self._targets, self._parameters = targets, np.zeros(PARAMETERS, np.float32)

    def begin(self, base: NDArray[np.float32], learning_rate: float | None) -> None:
        """Set the parameters."""
        self._parameters = base

    def features(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the inputs unchanged."""
        return inputs

    def predict(self, features: NDArray[np.float32]) -> NDArray[np.float32]:
        """Predict the first class for each example."""
        return np.tile(np.array([1, 0], np.float32), (len(features), 1))

    def train_step(self, features: NDArray[np.float32], targets: NDArray[np.int64]) -> float:
        """Take a step. After the last target, the first one comes again."""
        target = self._targets[self.taken % len(self._targets)]
        self.taken += 1
        self._parameters = self._parameters + (target - self._parameters) * np.float32(0.125)
        return 1.0

    def parameters(self) -> NDArray[np.float32]:
        """Return the parameters."""
        return self._parameters.copy()


def local_step_cases() -> list[dict[str, object]]:
    """Return a case for each method and for combinations of them, for users with and without a state."""
    return [
        _case("plain SGD"),
        _case("momentum", momentum=0.9),
        _case("weight decay", weight_decay=0.01),
        _case("proximal", proximal=0.3),
        _case("momentum, weight decay and proximal", **EVERYTHING),
        _case("a straggler", epochs=3, own_epochs=2, **EVERYTHING),
        _case("scaffold, first round", has_control=True),
        _case("scaffold, new user", has_control=True, control=PARAMETERS),
        _case("scaffold", has_control=True, control=PARAMETERS, state=True),
        _case("scaffold, more vectors behind the control variate", has_control=True, control=2 * PARAMETERS),
        _case("scaffold and all corrections", has_control=True, control=PARAMETERS, state=True, **EVERYTHING),
        _case("scaffold without steps", has_control=True, control=PARAMETERS, state=True, labelled=False),
        _case("personal head, new user", personal=("head.",)),
        _case("personal head", personal=("head.",), state=True),
        _case("two personal tensors and all corrections", personal=("head.b", "body"), state=True, **EVERYTHING),
        _case("personal head without steps", personal=("head.",), state=True, labelled=False),
        _case("ditto, new user", ditto=0.7),
        _case("ditto", ditto=0.7, state=True),
        _case("ditto and all corrections", ditto=0.7, state=True, epochs=2, **EVERYTHING),
        _case("ditto without steps", ditto=0.7, state=True, labelled=False),
        _case("statistics, scaffold", statistics=2, has_control=True, control=PARAMETERS, state=True, **EVERYTHING),
        _case("statistics, ditto", statistics=2, ditto=0.7, state=True, **EVERYTHING),
    ]


def _case(
    name: str,
    *,
    epochs: int = 1,
    own_epochs: int | None = None,
    control: int = 0,
    state: bool = False,
    labelled: bool = True,
    **settings: Any,
) -> dict[str, object]:
    generator = np.random.default_rng(11)

    def draw(*shape: int) -> NDArray[np.float32]:
        return generator.normal(size=shape).astype(np.float32)

    examples, base, own, server = draw(5, 2), draw(PARAMETERS), draw(PARAMETERS), draw(2 * PARAMETERS)
    labels = (1, 0, 1, 1, 0) if labelled else (None,) * 5
    task = TaskAssigned(run="run-1", round=4, user="u", shard=REF, labels=labels, spec=REF, seed=6, epochs=own_epochs)
    spec = TaskSpec(
        run="run-1",
        round=4,
        artifacts=REF,
        base_model=REF,
        kind="vectors",
        learning_rate=RATE,
        epochs=epochs,
        augmentations=0,
        select="all",
        batch_size=2,
        augmentation=default_augmentation(),
        encoding="float32",
        **settings,
    )
    vectors = UserVectors(
        state=own if state else None,
        control=server[:control] if control else None,
        personal=personal_parameters(TENSORS, spec.personal),
    )
    steps = 3 * (own_epochs or epochs)
    targets, kind = draw(steps, PARAMETERS), open_task_type("vectors", MODEL)
    engine, shard = EngineWithTargets(targets), encode_examples(examples)
    inputs = TaskInputs(task, spec, kind.decode(shard).examples, base, vectors=vectors)
    result = run_task(inputs, kind, engine, lambda progress: None, itertools.count().__next__)
    return {
        "name": name,
        "model": MODEL.model_dump(mode="json"),
        "tensors": [tensor.model_dump(mode="json") for tensor in TENSORS],
        "spec": spec.model_dump(mode="json"),
        "task": {"labels": labels, "seed": task.seed, "epochs": own_epochs},
        "shard": base64.b64encode(shard).decode(),
        "base": _encoded(base),
        "state": _encoded(vectors.state),
        "control": _encoded(vectors.control),
        "targets": _encoded(targets),
        "steps_taken": engine.taken,
        "trained": result.metrics.trained_images,
        "delta": _encoded(result.delta),
        "new_state": _encoded(result.state),
    }


def _encoded(values: NDArray[np.float32] | None) -> str | None:
    return None if values is None else base64.b64encode(values.astype("<f4").tobytes()).decode()
