"""Name the sources from which a new run gets its data and its model.

Preparing a run ends with one of ``AnySources``. Starting it turns that into ``StoredSources``, in the object store of
the bus.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.agents.core.schemas.class_sums import ClassIndices
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import ForkedFrom
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.sources_spec import SourcesSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.bus.interface import Objects
from fedbus.bus.schemas.values import ObjectName, Ref
from fedbus.data.dataset import HELD_OUT, Dataset
from fedbus.own_code.simulated import OwnCode


class TrueLabel(NamedTuple):
    """The class that a person has given a photo of the users, by indices. Unless it ``is_reviewed``, a folder did."""

    photo: int
    label: int
    is_reviewed: bool


@dataclass(frozen=True)
class RunSources:
    """The sources of a run's artifacts and data.

    Attributes:
        artifacts: folder of the training artifacts.
        users: dataset of the simulated users.
        held_out: dataset for evaluation. Default: the folder ``held_out`` next to ``users``, where ``fedbus data
            prepare`` writes it.
        partition: scheme that assigns examples to users, such as ``in-order`` or ``iid``.
        code: the Python code of ``--code``, with which a simulation trains. If it defines the model, ``artifacts`` is
            not used.
        true_labels: those that replace the labels of the run's labeller.
        complete_rows: whether the run is compared with a linear model, and so has only that model's test rows.
        are_skipped_listed: whether the requester has just seen which rows and files gave no example.
    """

    artifacts: Path = DEFAULT_ARTIFACTS
    users: Path = DEFAULT_USERS_DATA
    held_out: Path | None = None
    partition: str = SourcesSpec().partition
    code: OwnCode | None = None
    true_labels: tuple[TrueLabel, ...] = ()
    complete_rows: bool = False
    are_skipped_listed: bool = field(default=False, compare=False, repr=False)

    @property
    def datasets(self) -> tuple[Path, ...]:
        """The datasets of the users and of the evaluation, or none if own code reads the data."""
        return () if self.code and self.code.data else (self.users, self.evaluated_on)

    @property
    def evaluated_on(self) -> Path:
        """The folder of the dataset for evaluation."""
        return self.held_out or self.users.parent / HELD_OUT


@dataclass(frozen=True)
class DataForModel:
    """Files with new data for a model that is already in the object store.

    ``trained_on`` is the dataset that the model was trained on, and ``unlearned`` has the classes that it lacked.
    """

    data: RunSources
    artifacts: Ref
    base_model: Ref
    trained_on: Ref
    unlearned: tuple[int, ...] = ()


class RunObjects(BaseModel):
    """Names of a run's objects that are already in the object store."""

    model_config = ConfigDict(extra="forbid")

    dataset: ObjectName
    artifacts: ObjectName
    base_model: ObjectName
    forked_from: ForkedFrom | None = Field(default=None, exclude_if=lambda origin: origin is None)
    unlearned: ClassIndices = Field(default=(), exclude_if=lambda classes: not classes)
    sums: Ref | None = Field(default=None, exclude_if=lambda sums: sums is None)
    """The class sums of an earlier run's visitors, with which this run begins."""


def objects_of(started: RunStarted) -> RunObjects:
    """Return the names of a run's data and model in the object store."""
    return RunObjects(
        dataset=started.dataset.name, artifacts=started.artifacts.name, base_model=started.base_model.name
    )


async def stored_dataset(sources: RunObjects, objects: Objects) -> RunDataset | None:
    """Return the dataset of an earlier run. Without a valid one, the start will say what is wrong."""
    if ref := await objects.info(sources.dataset):
        with suppress(ValidationError):
            return RunDataset.model_validate_json(await objects.get(ref))
    return None


@dataclass(frozen=True)
class SiteSources:
    """The model of a run at sites or with visitors.

    Attributes:
        fields: the fields of ``RunDataset`` that tell sites how to read their data.
        code, python: own code and its interpreter, with which a simulation trains. Neither is stored.
        held_out: examples on which the server measures the models of visitors.
        trusted: the trusted examples of a run with class sums.
        base_model: the only file of a plan, which therefore needs no folder ``artifacts``.
        teacher: the serialised ``CaptionTeacher``, if sites label their own photos.
    """

    artifacts: Path
    manifest: AnyManifest
    fields: Mapping[str, Any]
    code: str | None = None
    python: Path | None = None
    held_out: Dataset | None = None
    trusted: Dataset | None = None
    base_model: bytes = b""
    teacher: bytes = b""


AnySources = RunSources | RunObjects | DataForModel | SiteSources
"""Sources of a run's data and model: files, the object store, new data for a stored model, or sites."""


@dataclass(frozen=True)
class StoredSources:
    """A run's data and model in the object store.

    Attributes:
        partition: the scheme that has assigned the examples to users, if any.
        forked_from: the earlier run and round that this run continues as a fork.
        findings: the warnings of the data check that make the run's scores doubtful.
        unlearned: the classes that a continued model has not learned.
        incomplete_rows: the number of test rows that are left out because of a missing value.
    """

    dataset: Ref
    artifacts: Ref
    base_model: Ref
    partition: str | None
    forked_from: ForkedFrom | None = None
    findings: tuple[str, ...] = ()
    unlearned: tuple[int, ...] = ()
    incomplete_rows: int = 0
