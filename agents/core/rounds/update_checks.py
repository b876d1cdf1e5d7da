"""Check the size, the metrics and the values of an unmasked update against its task.

The gateway runs these checks before it publishes an update, and a replay repeats them.

A task usually comes with the examples and labels of a simulated user, so the server can recompute the client's counts.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from fedbus.agents.core.learning.encodings import STATE_ENCODING, Buffer, encoded_size, update_norm
from fedbus.agents.core.learning.example_counts import account
from fedbus.agents.core.rounds.submissions import code_of
from fedbus.agents.core.schemas.corrections import NOT_PREDICTED
from fedbus.agents.core.schemas.events import RejectionCode
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import MAX_SHORT_TEXT


class UpdateRefusedError(FedbusError):
    """The gateway rejects an update. ``code`` is the code of ``update.rejected``."""

    def __init__(self, code: RejectionCode, reason: str) -> None:
        super().__init__(reason[:MAX_SHORT_TEXT])
        self.code: RejectionCode = code


@dataclass(frozen=True)
class Expected:
    """The properties that a task's update must have.

    Attributes:
        config: the run's config.
        parameters: number of trainable parameters.
        base_model: SHA-256 of the model at the start of the round.
        classes: number of classes; None if it is unknown.
        labels: the class of each of the task's examples; None for examples without a label.
        largest_value: largest absolute value of an element; None without such a bound.
        epochs: the passes over the examples if the client is a straggler; None: those of the run's config.
    """

    config: RunConfig
    parameters: int
    base_model: str
    classes: int | None
    labels: Sequence[int | None]
    largest_value: float | None = None
    epochs: int | None = None

    @property
    def size(self) -> int:
        """Size of the upload in bytes: the update, and any float32 user state."""
        return self.update_size + (4 * self.parameters if self.config.keeps_user_state else 0)

    @property
    def update_size(self) -> int:
        """Size of the encoded update in bytes."""
        return encoded_size(self.config.encoding, self.parameters)


def check_size(size: int, expected: Expected, limit: int) -> None:
    """Check the size of an update, which is possible before its bytes arrive.

    Raises:
        UpdateRefusedError: ``size``.
    """
    if size > limit:
        raise UpdateRefusedError("size", f"an update may have at most {limit} bytes, not {size}")
    if size != expected.size:
        encoding = expected.config.encoding
        state = " and the user's state" if expected.config.keeps_user_state else ""
        raise UpdateRefusedError(
            "size", f"{expected.parameters} parameters as {encoding}{state} take {expected.size} bytes, not {size}"
        )


def check_metrics(metrics: UpdateMetrics, expected: Expected, *, has_predictions: bool = True) -> None:
    """Check that a client's metrics agree with the task's labels and with each other.

    Args:
        has_predictions: False for the replay of a simulation that skipped them. Clients always predict.

    Raises:
        UpdateRefusedError: ``metrics``.
    """
    # Own code can load its own data. Its task then has no labels either.
    may_keep_examples = expected.config.population.keeps_examples or expected.config.learning.has_own_training
    if may_keep_examples and not expected.labels:
        _check_real_user(metrics, expected.config)
    elif metrics.own_examples:
        _check_own_examples(metrics, expected.labels)
    else:
        _check_task_examples(metrics, expected, has_predictions)


def _check_real_user(metrics: UpdateMetrics, config: RunConfig) -> None:
    """Check the metrics of a real user. The server has none of its examples, so only limits apply."""
    most = config.max_own_examples
    if not metrics.own_examples or metrics.predictions or not 1 <= metrics.examples <= most:
        raise UpdateRefusedError("metrics", f"a real user has 1 to {most} own examples, and no predictions")
    if metrics.corrected > metrics.judged:
        raise UpdateRefusedError("metrics", "corrected is at most judged")


def _check_own_examples(metrics: UpdateMetrics, labels: Sequence[int | None]) -> None:
    """Check a client that has trained its own examples in place of the task's.

    The number of examples is the update's weight, and cannot be verified. So the client must claim that of the task.
    """
    labelled = sum(label is not None for label in labels)
    _check_count("examples", metrics.examples, labelled)
    _check_count("predictions", len(metrics.predictions), 0)
    _check_count("mismatched_images", metrics.mismatched_images, 0)


def _check_task_examples(metrics: UpdateMetrics, expected: Expected, has_predictions: bool) -> None:
    """Compute the counts from the client's predictions and the task's labels, and compare them with its own."""
    config = expected.config
    labels = expected.labels
    # A run that trains only on misclassified examples cannot skip the predictions.
    predicts = has_predictions or config.steps.select != "all"
    _check_count("predictions", len(metrics.predictions), len(labels) if predicts else 0)
    top = expected.classes if expected.classes is not None else 2**31
    classes = metrics.predictions
    if config.skips_unlabelled:
        pairs = zip(classes, labels, strict=False)
        classes = tuple(value for value, label in pairs if (value, label) != (NOT_PREDICTED, None))
    if not all(0 <= value < top for value in classes):
        raise UpdateRefusedError("metrics", f"a prediction must be a class from 0 to {top - 1}")
    steps = config.steps
    training = config.training
    # Under a time limit, a client may stop early. ``account`` accepts its count if a training step ends there.
    stopped_after = None if training.time_limit_s is None else metrics.trained_images
    epochs = expected.epochs or training.epochs
    predictions: Sequence[int] = metrics.predictions
    if not predicts:
        # Without predictions, no example counts as misclassified.
        predictions = [label or 0 for label in labels]
    counts = account(predictions, labels, steps, epochs, stopped_after=stopped_after)
    _check_count("examples", metrics.examples, counts.labelled)
    _check_count("mismatched_images", metrics.mismatched_images, counts.mismatched)
    _check_count("trained_images", metrics.trained_images, counts.trained)


def _check_count(name: str, reported: int, correct: int) -> None:
    if reported != correct:
        raise UpdateRefusedError("metrics", f"{name} is {correct} for this task, not {reported}")


def check_values(data: Buffer, expected: Expected) -> float:
    """Decode an update in parts and return its L2 norm.

    All values must be finite and within the round's bound. If the run rejects large updates, the norm is checked, too.

    Raises:
        UpdateRefusedError: ``size``, ``shape``, ``nonfinite``, ``magnitude`` or ``norm``.
    """
    encoding = expected.config.encoding
    bound = expected.largest_value
    try:
        norm = update_norm(data, encoding, expected.parameters, largest=bound)
    except FedbusError as error:
        raise UpdateRefusedError(code_of(error), error.message) from None
    if problem := norm_problem(norm, expected.config):
        raise UpdateRefusedError("norm", problem)
    return norm


def norm_problem(norm: float, config: RunConfig) -> str:
    """Return why the run rejects an update with this L2 norm, or an empty string if it accepts it."""
    largest = config.max_update_norm
    if largest is None or norm <= largest or config.over_norm != "refuse":
        return ""
    return f"the update's L2 norm is {norm:.6g}, and the run accepts at most {largest:g}"


def check_state(state: Buffer, expected: Expected) -> None:
    """Check that all values of a user's state are finite, and that their number fits the model.

    If the run's config does not keep user states, a state can only come from the training function of a simulation.
    That function chooses what the state means, so nothing is checked.

    Raises:
        UpdateRefusedError: ``size`` or ``nonfinite``.
    """
    if not expected.config.keeps_user_state:
        return
    try:
        update_norm(state, STATE_ENCODING, expected.parameters)
    except FedbusError as error:
        code: RejectionCode = "size" if error.code == "size" else "nonfinite"
        raise UpdateRefusedError(code, f"the state of the user: {error.message}") from None
