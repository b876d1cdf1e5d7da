"""Choose what leaves a client or a site for its tasks: plain updates with their details, or only masked updates."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import REPORT_LENGTH, encode_update, update_norm
from fedbus.agents.core.learning.task import TaskProgress, TaskResult, encode_upload
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.masks import LARGEST_REPORTED_LOSS, SEED_BYTES, add_masks, to_integers
from fedbus.agents.core.privacy.seals import SealContext, seal
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import Statement, TaskProtection
from fedbus.agents.core.schemas.results import UpdateMetrics, blank_metrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.errors import FedbusError

MaskSeeds = Callable[[int], Sequence[bytes]]
"""Takes the number of helpers, and returns a simulated user's seed for each. An empty result leaves the masks out."""


class ProtectedTaskError(FedbusError):
    """A client cannot do a task with secure aggregation. The cause may describe examples, so only its log has it."""

    code = "protected_task"


@dataclass(frozen=True)
class TaskUpload:
    """Result of a task: the bytes to upload, which are the encoded update and maybe the user's state, and metrics.

    A masked update also has seals. Each repeated upload sends the same bytes and seals.
    """

    data: bytes
    metrics: UpdateMetrics
    seals: tuple[str, ...] = ()


class RoundUploads:
    """What a client sends in a round without protection. ``_MaskedUploads`` overrides it for protected rounds.

    Attributes:
        spec: the settings of the round's tasks.
        allows_states: whether a user state may leave the client.
    """

    allows_states = True

    def __init__(self, spec: TaskSpec) -> None:
        self.spec = spec

    def encode(self, task: TaskAssigned, result: TaskResult) -> TaskUpload:
        """Return all that the client sends for a task.

        Raises:
            FedbusError: the update cannot be encoded, or a helper's seal key is invalid (``StatementError``).
        """
        return TaskUpload(encode_upload(result, self.spec.encoding), result.metrics)

    def simulate(self, result: TaskResult, seeds: MaskSeeds, largest: float | None) -> tuple[bytes, float | None]:
        """Return the encoded update of a simulated user, and its L2 norm if a gateway would see it.

        Raises:
            FedbusError: a gateway would reject the update, for example for a magnitude above ``largest``.
        """
        if result.sums is not None:
            return encode_upload(result, self.spec.encoding), None
        data = encode_update(result.delta, self.spec.encoding)
        return data, update_norm(data, self.spec.encoding, len(result.delta), largest=largest)

    def public_progress(self, progress: TaskProgress) -> TaskProgress:
        """Return what the gateway may know of a task's progress."""
        return progress

    def public_error(self, error: FedbusError) -> FedbusError:
        """Return what the gateway may know of a task's failure."""
        return error


class _MaskedUploads(RoundUploads):
    """The rules of a protected round: only the phase and the masked update leave the client."""

    allows_states = False

    def __init__(self, spec: TaskSpec, terms: TaskProtection, statements: Sequence[Statement]) -> None:
        super().__init__(spec)
        self._terms = terms
        self._statements = statements

    def encode(self, task: TaskAssigned, result: TaskResult) -> TaskUpload:
        # Two uploads must never share a seed, because their difference would have no mask.
        seeds = [os.urandom(SEED_BYTES) for _ in self._terms.helpers]
        seals = tuple(
            seal(
                seed,
                statement.seal_key,
                SealContext(task.run, task.round, task.user, statement.helper, task.spec.sha256),
            )
            for seed, statement in zip(seeds, self._statements, strict=True)
        )
        data = self._masked(result, seeds)
        return TaskUpload(data, blank_metrics(result.metrics.platform), seals)

    def simulate(self, result: TaskResult, seeds: MaskSeeds, largest: float | None) -> tuple[bytes, None]:
        return self._masked(result, seeds(len(self._terms.helpers))), None

    def _masked(self, result: TaskResult, seeds: Sequence[bytes]) -> bytes:
        """Return the masked delta or sums. Refuse sums if noise is promised, which cannot hide unbounded values."""
        if result.sums is None:
            return masked_bytes(result.delta, result.metrics, self._terms.clip_norm, seeds)
        if any(statement.noise for statement in self._statements):
            raise ProtectionRefusedError("the helpers promise noise for clipped updates, and sums are not clipped")
        return masked_sums(result.sums, seeds)

    def public_progress(self, progress: TaskProgress) -> TaskProgress:
        return TaskProgress(progress.phase, 0)

    def public_error(self, error: FedbusError) -> FedbusError:
        return ProtectedTaskError("the cause is in the client's log, because the run uses secure aggregation")


def uploads_for(spec: TaskSpec, statements: Sequence[Statement] = ()) -> RoundUploads:
    """Return the client's rules for a round.

    Args:
        spec: the content of ``task.spec``. The caller has checked its digest.
        statements: the helpers' statements, after ``check_task`` has verified them. Only ``encode`` needs them.
    """
    return RoundUploads(spec) if spec.protection is None else _MaskedUploads(spec, spec.protection, statements)


def masked_bytes(delta: NDArray[np.float32], metrics: UpdateMetrics, clip_norm: float, seeds: Sequence[bytes]) -> bytes:
    """Clip a delta, append a report with the user's accuracy and loss, and return both as masked integers."""
    accuracy = 1 - metrics.mismatched_images / max(1, metrics.examples)
    relative_loss = (metrics.loss_last or 0.0) / LARGEST_REPORTED_LOSS
    values = to_integers(delta, clip_norm, accuracy, relative_loss)
    add_masks(values, seeds)
    return values.astype("<u8", copy=False).tobytes()


def masked_sums(sums: NDArray[np.int64], seeds: Sequence[bytes]) -> bytes:
    """Return masked sums. They are not clipped, and zeros take the place of the report of accuracy and loss."""
    values = np.pad(sums, (0, REPORT_LENGTH)).view(np.uint64)
    add_masks(values, seeds)
    return values.astype("<u8", copy=False).tobytes()
