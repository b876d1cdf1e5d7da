"""Record a run in a file, for ``fedbus record`` and for simulations.

The bus writes the file. This module chooses the objects of a summary, which needs knowledge of federated learning.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Literal

from fedbus.agents.core.schemas.events import ModelEvaluated, RoundPlanned, SiteWithdrawn, UserEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.retention import expired_in
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.weights import whole_model_roles
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.documents import read_document
from fedbus.bus.recording.files import RecordingCounts, record
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.values import Ref
from fedbus.replays.recorded import first_start
from fedbus.runs.fit_result import result_in
from fedbus.runs.lookup import events_so_far
from fedbus.runs.models import find_models

RecordedObjects = Literal["summary", "replay", "all"]
"""Which objects ``record_run`` records.

- ``summary``: what reports, the dashboard, model exports and ``--from`` need, without updates. Of the models, only the
  base model, the best and the newest are recorded.
- ``replay``: also all updates and models.
- ``all``: also the users' examples and all artifacts."""


async def record_run(
    bus: EventBus,
    run: str,
    path: Path,
    *,
    include: RecordedObjects = "replay",
    can_continue: bool = True,
    progress: Callable[[int, int], None] = lambda done, total: None,
) -> RecordingCounts:
    """Write a run, as far as it has got, to a ``.jsonl`` or ``.jsonl.gz`` file.

    Withdrawing a site from a run deletes its updates, so the recording of such a run is always a summary. Unless it
    ``can_continue``, a summary lacks the files that only the training needs.

    This raises the same errors as ``fedbus.bus.recording.files.record``.
    """
    # Objects that an endless run has deleted cannot be recorded any more.
    if include == "summary" or await events_so_far(bus, run, SiteWithdrawn):
        select = partial(summary_objects, bus, can_continue=can_continue)
        return await record(bus, run, path, select=select, expired=expired_in, progress=progress)
    return await record(bus, run, path, include=include, expired=expired_in, progress=progress)


async def summary_objects(bus: EventBus, events: Sequence[Stored], *, can_continue: bool) -> list[Ref]:
    """Return the objects of a summary, each once.

    Raises:
        FedbusError: the run's dataset or artifacts are missing or malformed.
    """
    payloads = [stored.event.data for stored in events]
    if (started := first_start(events)) is None:
        return []
    dataset = await read_document(bus, started.dataset, RunDataset)
    models = await find_models(bus, started)
    rounds = {0, models.newest, models.result_round}
    if models.best:
        rounds.add(models.best.round)
    refs: list[Ref | None] = [started.dataset, started.artifacts, dataset.truth]
    # Fits and own code have no ONNX graph. A fit has a table of results instead.
    if started.config.has_graph:
        manifest = await read_document(bus, started.artifacts, ArtifactManifest)
        refs += [file.ref for file in manifest.files.values()] if can_continue else _exported_files(manifest)
    refs.append(result_in(events))
    refs += [models.models[number] for number in sorted(rounds)]
    # Add each round's training settings, each evaluation's results by class, and the sums behind each site's scores.
    refs += [data.spec for data in payloads if isinstance(data, RoundPlanned)]
    refs += [data.details for data in payloads if isinstance(data, ModelEvaluated)]
    refs += [data.sums for data in payloads if isinstance(data, UserEvaluated)]
    by_digest = {ref.sha256: ref for ref in refs if ref is not None}
    return list(by_digest.values())


def _exported_files(manifest: ArtifactManifest) -> list[Ref]:
    """Return the files that an export of the run's model needs, or none if the model cannot be exported."""
    try:
        return [manifest.files[role].ref for role in whole_model_roles(manifest)]
    except ModelExportError:
        return []
