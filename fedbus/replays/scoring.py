"""Run recorded models on recorded held-out examples, so that a replay can check the run's scores."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset, on_server
from fedbus.agents.runtime.engines import EngineUnavailableError, choose, open_engine
from fedbus.artifacts.engines.runtimes import machine_runtime, onnx_runtime
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.replays.earlier_rules import ScorerOfBothRankings
from fedbus.replays.evaluations import HeldOut
from fedbus.replays.recorded import Objects, find_object, first_start
from fedbus.statistics.fit_examples import FitScorer


@contextlib.contextmanager
def recorded_held_out(recording: RecordingContent) -> Iterator[HeldOut | None]:
    """Yield a function that evaluates models on the recording's held-out examples.

    Yield ``None`` for a recording without all objects, which ``--include all`` records. Also do so if the server has no
    held-out examples, or if only the user's own code can run the model.

    Raises:
        EngineUnavailableError: this machine cannot round the frozen layers as the run's evaluator did.
        FedbusError: see ``opened_held_out``.
    """
    started = first_start(recording.events)
    has_objects = recording.include == "all"
    if started and has_objects and started.config.has_held_out and not started.config.learning.has_own_scores:
        if not started.config.fit:
            _check_rounding(_manifest_of(started, recording.objects), recording.events)
        with opened_held_out(started, recording.objects, recording.events) as held_out:
            yield held_out
    else:
        yield None


def _runtimes(events: Sequence[Stored]) -> set[str | None]:
    """Return the libraries that computed the frozen layers for the recorded scores."""
    payloads = (stored.event.data for stored in events)
    return {data.runtime for data in payloads if isinstance(data, ModelEvaluated)}


def _check_rounding(manifest: ArtifactManifest, events: Sequence[Stored]) -> None:
    """Raise EngineUnavailableError unless this machine computes the frozen layers as for the recorded scores."""
    runtimes = _runtimes(events)
    if len(runtimes) > 1:
        raise EngineUnavailableError("the run's evaluators computed the frozen layers with different libraries")
    own = onnx_runtime(manifest)
    if missing := runtimes - {own, machine_runtime() or own}:
        name = missing.pop() or "an unknown version of onnxruntime"
        raise EngineUnavailableError(f"the run computed the frozen layers with {name}, which may round otherwise")


def _manifest_of(started: RunStarted, objects: Objects) -> ArtifactManifest:
    try:
        return ArtifactManifest.model_validate_json(find_object(objects, started.artifacts))
    except ValidationError as error:
        raise MalformedRecordingError(
            f"another version of fedbus wrote the recorded model's manifest: {describe_error(error)}",
            hint="replay only the other agents with --agent, or use the version that recorded the run",
        ) from None


@contextlib.contextmanager
def opened_held_out(started: RunStarted, objects: Objects, events: Sequence[Stored]) -> Iterator[HeldOut]:
    """Yield a function that evaluates models on the run's held-out examples.

    Args:
        objects: bytes by SHA-256, with the held-out examples and the files of the model.
        events: the recorded events. If possible, the frozen layers get the runtime of their evaluations.

    Raises:
        MalformedRecordingError: another version of fedbus wrote the model's manifest, or the examples have no labels.
        ObjectMissingError: the examples or a part of the model are missing.
        FedbusError: this machine has no engine for the model, or this version does not know its type of task.
    """
    dataset = RunDataset.model_validate_json(find_object(objects, started.dataset))
    if started.config.fit:
        # A fit has no ONNX graph to run.
        of_fit = FitManifest.model_validate_json(find_object(objects, started.artifacts))
        yield FitScorer(of_fit, dataset, find_object(objects, on_server(dataset.held_out))).scores_now
        return
    manifest = _manifest_of(started, objects)
    task_type = open_task_type(started.config.kind, manifest.model)
    examples, labels = task_type.decode(find_object(objects, on_server(dataset.held_out)))
    if labels is None:
        raise MalformedRecordingError(
            "the recorded test examples have no labels", hint="replay only the other agents with --agent"
        )
    with temporary_folder("replay") as folder:
        paths = {}
        # Engines open files by path, so these are written out of the recording first.
        choice = choose(offered=manifest.engines)
        for role, file in choice.files(manifest).items():
            paths[role] = folder / file.sha256
            write_atomically(paths[role], find_object(objects, file.ref), durable=False)
        engine = open_engine(manifest, paths, choice=choice, with_runtime=machine_runtime() in _runtimes(events))
        classes = manifest.model.classes
        scorer = ScorerOfBothRankings(
            engine,
            task_type,
            examples,
            labels,
            classes=classes,
            backdoor=dataset.backdoor,
            unseen=dataset.unseen,
            keeps_predictions=dataset.keeps_predictions,
        )
        yield lambda model: scorer.scores_now(np.frombuffer(model, "<f4").astype(np.float32))
