"""Score an exported ONNX file on its run's held-out examples, to show what 8-bit weights cost."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.artifacts.model_specs import target_scale_in
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus, get_large
from fedbus.bus.recording.documents import read_document
from fedbus.data.dataset import load_dataset
from fedbus.data.tables.schema import Scaling


async def find_held_out(bus: EventBus, started: RunStarted, datasets: Iterable[Path]) -> bytes | memoryview | None:
    """Return the run's held-out examples, or None if its sites keep them, or they were not recorded.

    ``datasets`` are folders that may have them.
    """
    held_out = (await read_document(bus, started.dataset, RunDataset)).held_out
    if held_out is None:
        return None
    with suppress(ObjectMissingError):
        return await get_large(bus.objects, held_out)
    for folder in datasets:
        with suppress(FedbusError, OSError):
            dataset = load_dataset(folder, verify=False)
            # The users' examples can have gigabytes, and are not worth reading.
            if sum((folder / part.path).stat().st_size for part in dataset.manifest.parts) > 2 * held_out.size:
                continue
            content = dataset.encoded(with_labels=True)
            if sha256(content).hexdigest() == held_out.sha256:
                return content
    return None


def score_file(
    path: Path,
    held_out: bytes | memoryview,
    scaling: Scaling | None,
    progress: Callable[[int, int], None],
    unlearned: Sequence[int] = (),
) -> Score:
    """Return the score of an ONNX file.

    Args:
        scaling: how the examples were standardised, if they were.
        unlearned: the indices of the run's classes that the file lacks.
    """
    session = ExportedSession(path)
    task_type = open_task_type(session.kind, session.facts)
    examples, labels = task_type.decode(held_out)
    assert labels is not None
    outputs = []
    for start in range(0, len(examples), session.batch_size):
        inputs = task_type.inputs(examples[start : start + session.batch_size])
        if scaling:
            # The file takes the original values.
            inputs = (inputs * scaling.deviation + scaling.mean).astype(np.float32)
        outputs.append(task_type.output_slice(_as_in_training(session, session.run(inputs))))
        progress(start + len(inputs), len(examples))
    return task_type.scores(with_all_classes(np.concatenate(outputs), unlearned), labels).score


def with_all_classes(logits: NDArray[np.float32], lacking: Sequence[int]) -> NDArray[np.float32]:
    """Return the logits with a column for each lacking class, which is never predicted. Their indices ascend."""
    positions = [index - earlier for earlier, index in enumerate(lacking)]
    return np.insert(logits, positions, -np.inf, axis=1) if lacking else logits


def _as_in_training(session: ExportedSession, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
    """Turn the estimates of a regression back into an output for each level; see ``TargetScale``."""
    target_scale = target_scale_in(session.facts)
    if target_scale is None:
        return outputs
    standardised = (outputs - target_scale.mean) / target_scale.deviation
    levels = standardised_levels(session.facts.classes, target_scale)
    return np.asarray(-np.square(standardised[:, None] - levels), np.float32)
