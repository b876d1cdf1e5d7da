"""Define and construct the values that pass between a simulated run and its learner.

The learner can be in another process, so all these values can be pickled.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import encode_state
from fedbus.agents.core.learning.score_sums import PooledSums
from fedbus.agents.core.learning.scores import ModelScores
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.privacy.client_uploads import RoundUploads, uploads_for
from fedbus.agents.core.rounds.outliers import SureNorms
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.errors import FedbusError
from fedbus.simulation.helpers import mask_seed

Vector = NDArray[np.float32]


Scores = ModelScores | PooledSums
"""The scores of a model: by class from an engine, or as means from own code."""


@dataclass(frozen=True)
class RoundInputs:
    """What all tasks of a round share.

    Attributes:
        spec: the round's training settings.
        model: the stored model that the round starts from.
        largest: the largest allowed magnitude of a value in an update.
        most_trained: for each user with a time limit, the number of examples that the device can train within it.
        control: the server's control variate, if the run has one.
        states: the states of users who have one, as bytes.
        masks_from: the run's seed, if the updates of a protected run get masks.
        predicts: whether the users' examples are predicted before the training.
        summing: the run's config if a worker process may add up its updates and return only their sum, or else None.
        sure_norms: creates the test of which updates are no outliers, and so may be added up.
    """

    spec: TaskSpec
    model: bytes
    largest: float | None
    most_trained: Mapping[str, float] = field(default_factory=dict)
    control: Vector | None = None
    states: Mapping[str, bytes] = field(default_factory=dict)
    masks_from: int | None = None
    predicts: bool = True
    summing: RunConfig | None = None
    sure_norms: Callable[[], SureNorms] = SureNorms

    @cached_property
    def base(self) -> Vector:
        """The trainable parameters in ``model``; a fit has none. Users who train together need the very same array."""
        return np.frombuffer(self.model, "<f4")

    @cached_property
    def uploads(self) -> RoundUploads:
        """The client's way to encode and check this round's updates, with or without masks."""
        return uploads_for(self.spec)

    def mask_seeds(self, user: str, helpers: int) -> list[bytes]:
        """Return the seed of the user's mask for each helper, or none if updates get no masks."""
        seed = self.masks_from
        if seed is None:
            return []
        return [mask_seed(seed, position, self.spec.round, user) for position in range(helpers)]

    def states_of(self, tasks: Sequence[TaskAssigned]) -> dict[str, bytes]:
        """Return the states of only these tasks' users, because those of all users can take much memory."""
        return {task.user: self.states[task.user] for task in tasks if task.user in self.states}

    def state_of(self, user: str) -> Vector | None:
        """Return the user's state, or None before the first one."""
        data = self.states.get(user)
        return None if data is None else np.frombuffer(data, "<f4")

    def end_of(self, user: str) -> Callable[[int], bool]:
        """Return a function that takes the number of trained examples, and returns whether the user's time is up."""
        most = self.most_trained.get(user, math.inf)
        return lambda trained: trained >= most


@dataclass(frozen=True)
class RoundEnd:
    """What the evaluation of own code needs besides the model. The default describes the base model.

    Attributes:
        states: the states that the users have after the round.
        training: the metrics of the round's updates, in the order of their users' names.
    """

    round: int = 0
    states: Mapping[str, bytes] = field(default_factory=dict)
    training: tuple[ScoreSums, ...] = ()


BEFORE_TRAINING = RoundEnd()


@dataclass(frozen=True)
class TrainedUpdate:
    """The result of one user's task.

    Attributes:
        data: the encoded update; empty if the task failed, or if a worker has summed it.
        norm: the L2 norm of the update; None if it is masked.
        state: the user's new state, if the run keeps one.
        problem: why the task cannot be done; empty if it was.
        summed_bytes: the size of the encoded update, if a worker has summed it.
        total: set in the last of a series of updates that a worker has summed. It is the sum of that series.
        training: the metrics that own code has returned.
    """

    user: str
    data: bytes
    sha256: str
    norm: float | None
    metrics: UpdateMetrics | None
    problem: str = ""
    state: bytes | None = None
    summed_bytes: int = 0
    total: bytes = b""
    training: ScoreSums | None = None


def checked_update(user: str, result: TaskResult, shared: RoundInputs) -> TrainedUpdate:
    """Encode and check an update, as client and gateway do. An invalid one is a failed task."""
    try:
        data, norm = shared.uploads.simulate(result, partial(shared.mask_seeds, user), shared.largest)
        state = None if result.state is None else encode_state(result.state)
    except FedbusError as error:
        return failed_update(user, error)
    return TrainedUpdate(user, data, hashlib.sha256(data).hexdigest(), norm, result.metrics, state=state)


def failed_update(user: str, error: FedbusError) -> TrainedUpdate:
    """Return the result of a task that cannot be done."""
    return TrainedUpdate(user, data=b"", sha256="", norm=0.0, metrics=None, problem=error.message)
