"""Say which stored objects an event gives to the participants of its run, and of which kind they are.

Objects are named by their content, and several runs can share one. So an object belongs to a run if an event of the run
names it. Whatever ``objects_of`` leaves out is only for administrators. That includes all updates, because they can
reveal examples, and because one stored object can hold the small updates of several runs.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from fedbus.agents.core.client_protocol.rights import Kind, is_unpooled
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundPlanned,
    RunStarted,
    TaskAssigned,
)
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

NAMING_EVENTS = (ImagesLabelled, RoundPlanned, TaskAssigned, ModelPublished, ModelEvaluated)
"""The event types after a run's start in which ``objects_of`` finds objects."""


class RunObject(NamedTuple):
    """An object of a run. Only a state has a ``user``, and it replaces that user's earlier state."""

    sha256: str
    kind: Kind
    user: str | None = None


def objects_of(
    data: Payload, started: RunStarted, dataset: RunDataset | None = None, manifest: ManifestFiles | None = None
) -> Iterator[RunObject]:
    """Yield the objects of an event in the run ``started``. Pass ``dataset`` and ``manifest`` with its start."""
    if dataset and dataset.teacher:
        yield RunObject(dataset.teacher.sha256, "models")
    if isinstance(data, TaskAssigned) and data.state is not None:
        yield RunObject(data.state.sha256, "states", data.user)
    for kind, refs in _shared(data, started, manifest).items():
        yield from (RunObject(ref.sha256, kind) for ref in refs if ref is not None)


def _shared(data: Payload, started: RunStarted, manifest: ManifestFiles | None) -> dict[Kind, list[Ref | None]]:
    match data:
        case RunStarted():
            files = manifest.files.values() if manifest else ()
            # A dataset that refers to held-out examples is a secret, which no token gets.
            return {"outline": [data.dataset, data.artifacts], "models": [data.base_model, *files]}
        case ImagesLabelled():
            return {"examples": [data.shard]}
        case RoundPlanned():
            # Clients need the server state for methods such as SCAFFOLD, unless it could reveal examples.
            state = None if started.config.learning.has_secret_state else data.server_state
            return {"outline": [data.spec], "models": [data.base_model, state]}
        case TaskAssigned():
            return {"outline": [data.spec], "examples": [data.shard]}
        case ModelPublished(fit=fit) if fit is not None:
            study = [fit.study.result, fit.study.whole] if fit.study else []
            return {"models": [data.model], _kind_of_scores(data, started): [fit.result], "plan results": study}
        case ModelPublished():
            return {"models": [data.model]}
        case ModelEvaluated():
            return {_kind_of_scores(data, started): [data.details]}
    return {}


def _kind_of_scores(data: ModelPublished | ModelEvaluated, started: RunStarted) -> Kind:
    return "site figures" if started.config.sites and is_unpooled(data) else "scores"
