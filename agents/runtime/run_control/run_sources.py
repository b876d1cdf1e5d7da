"""Name the sources of a run's data and model, and read those that are files."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.rounds.settings import check_methods
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.results import ForkedFrom
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.core.schemas.setting_list import SourcesSpec
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.agents.runtime.location import read_edge
from fedbus.agents.runtime.own_code.simulated import OwnCode
from fedbus.agents.runtime.run_control.data_checks import (
    DataMismatchError,
    check_classes_trained,
    check_fit,
    check_form,
    check_labelled,
    check_schema,
    doubtful_findings,
)
from fedbus.artifacts.code_manifest import AnyManifest
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.bus.schemas.values import MAX_USERS, ObjectName, Ref
from fedbus.data.dataset import HELD_OUT, USERS, Dataset, load_dataset
from fedbus.data.partition import partition


@dataclass(frozen=True)
class RunSources:
    """The sources of a run's artifacts and data.

    Attributes:
        artifacts: folder of the training artifacts.
        users: dataset of the simulated users.
        held_out: dataset for evaluation. Default: the folder ``held_out`` next to ``users``, where ``fedbus data
            prepare`` writes it.
        partition: scheme that assigns examples to users, such as ``in-order`` or ``iid``.
        edges: files ``site.json`` of edge sites, whose users also take part. ``RunConfig.users`` includes them.
        code: own code, with which a simulation trains. If it has a model, ``artifacts`` has no meaning.
    """

    artifacts: Path = DEFAULT_ARTIFACTS
    users: Path = DEFAULT_USERS_DATA
    held_out: Path | None = None
    partition: str = SourcesSpec().partition
    edges: tuple[Path, ...] = ()

    code: OwnCode | None = None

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

    ``trained_on`` is the dataset that the model was trained on.
    """

    data: RunSources
    artifacts: Ref
    base_model: Ref
    trained_on: Ref


class RunObjects(BaseModel):
    """Names of a run's objects that are already in the object store."""

    model_config = ConfigDict(extra="forbid")

    dataset: ObjectName
    artifacts: ObjectName
    base_model: ObjectName
    forked_from: ForkedFrom | None = Field(default=None, exclude_if=lambda origin: origin is None)


def objects_of(started: RunStarted) -> RunObjects:
    """Return the names of a run's data and model in the object store."""
    return RunObjects(
        dataset=started.dataset.name, artifacts=started.artifacts.name, base_model=started.base_model.name
    )


@dataclass(frozen=True)
class SiteSources:
    """The model of a run with sites or visitors, which keep their data.

    Attributes:
        fields: the fields of ``RunDataset`` that tell sites how to read their data.
        code, python: own code and its interpreter, with which a simulation trains. Neither is stored.
        held_out: examples on which the server measures the models of visitors.
        trusted: the operator's examples, from which a head of class sums starts.
    """

    artifacts: Path
    manifest: AnyManifest
    fields: Mapping[str, Any]
    code: str | None = None
    python: Path | None = None
    held_out: Dataset | None = None
    trusted: Dataset | None = None


AnySources = RunSources | RunObjects | DataForModel | SiteSources
"""Sources of a run's data and model: files, the object store, new data for a stored model, or sites."""


@dataclass(frozen=True)
class StoredSources:
    """A run's data and model in the object store."""

    dataset: Ref
    artifacts: Ref
    base_model: Ref
    partition: str | None
    forked_from: ForkedFrom | None = None
    findings: tuple[str, ...] = ()


@dataclass(frozen=True)
class ReadData:
    """A run's data.

    ``owned`` are the indices of each simulated user's examples. ``at_edges`` are the users of edge sites.
    """

    users: Dataset
    held_out: Dataset
    owned: Sequence[Sequence[int]]
    at_edges: tuple[UserShard, ...] = ()
    findings: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class ReadSources(ReadData):
    """A run's data and the manifest of its model, after the check that they match."""

    manifest: ArtifactManifest


def read_sources(config: RunConfig, sources: RunSources, manifest: ArtifactManifest | None = None) -> ReadSources:
    """Read data and model, and check that they match. This raises the same errors as ``start_run``.

    Args:
        manifest: the manifest of a model that another run trained. By default, the model in ``sources.artifacts``.
    """
    if config.sites:
        raise DataMismatchError("a run at sites has no data on the server", hint="use `sources.like` or `sources.code`")
    if config.visitors:
        raise DataMismatchError("a run with visitors has no data on the server", hint="leave `sources.data` out")
    # Such a model, and one with its original head, may know classes that these users do not have.
    knows_classes = manifest is not None
    if manifest is None:
        manifest = load_manifest(sources.artifacts)
        knows_classes = "source" in manifest.base and not manifest.base.get("fresh_head")
    if manifest.kind != config.kind:
        raise DataMismatchError(f"{sources.artifacts} is for the task type {manifest.kind}, not {config.kind}")
    check_protected_start(config, manifest.trainable_count, has_edges=bool(sources.edges))
    check_methods(config, manifest)
    return ReadSources(manifest=manifest, **vars(read_data(config, sources, manifest, knows_classes=knows_classes)))


def read_data(
    config: RunConfig, sources: RunSources, manifest: ArtifactManifest | None, *, knows_classes: bool
) -> ReadData:
    """Read and partition the data. ``manifest`` is None if only own code knows the model."""
    if config.users > MAX_USERS:
        raise DataMismatchError(
            f"a run has at most {MAX_USERS:,} users with examples, not {config.users:,}",
            hint="simulate more of them with a function that has its own data: fedbus.simulate(…, own_data=True)",
        )
    evaluated_on = sources.evaluated_on
    if sources.edges and config.users == sum(len(read_edge(path).users) for path in sources.edges):
        # Only edge sites train, so the users' dataset, which has a default, takes no part.
        sources = replace(sources, users=evaluated_on, held_out=evaluated_on)
    users = load_dataset(sources.users)
    if sources.held_out is None and not evaluated_on.exists():
        raise DataMismatchError(
            f"no held-out dataset found next to {sources.users}",
            hint="pass `sources.held_out`, or prepare both together: fedbus data prepare SOURCE -o DIR --held-out 0.1",
        )
    if sources.held_out is None and sources.users.resolve() == evaluated_on.resolve():
        raise DataMismatchError(
            f"{sources.users} has the held-out examples, so a run would be evaluated on what it is trained on",
            hint=f"train on {sources.users.parent / USERS}, or name another dataset with `sources.held_out`",
        )
    held_out = load_dataset(evaluated_on)
    if manifest:
        check_fit(manifest, users, sources.users)
    check_schema(evaluated_on, held_out.manifest.table, sources.users, users.manifest.table)
    if manifest:
        check_fit(manifest, held_out, evaluated_on)
    elif (users.manifest.form, users.classes) != (held_out.manifest.form, held_out.classes):
        raise DataMismatchError(
            f"{evaluated_on} has other classes or inputs than {sources.users}", hint="prepare both together"
        )
    if users.manifest.scaling != held_out.manifest.scaling:
        raise DataMismatchError(
            f"{evaluated_on} was standardised differently than {sources.users}",
            hint="prepare both together: fedbus data prepare SOURCE --standardise --held-out FRACTION_OR_SOURCE",
        )
    at_edges = _users_at_edges(config.users, sources, manifest, users) if manifest else ()
    simulated = config.users - len(at_edges)
    owned = (
        partition(users, simulated, config.images_per_user, sources.partition, seed=config.seed) if simulated else []
    )
    check_labelled(held_out, evaluated_on, range(len(held_out)), "evaluation needs")
    # The labels of users of edge sites are not known here.
    if not knows_classes and not at_edges:
        check_classes_trained(users, sources.users, held_out, evaluated_on)
    if config.labelling.provider == "truth":
        used = [index for indices in owned for index in indices]
        check_labelled(users, sources.users, used, "the labeller 'truth' needs")
    findings = doubtful_findings(config, users.manifest, held_out.manifest)
    return ReadData(users, held_out, owned, at_edges, findings)


def _users_at_edges(
    total: int, sources: RunSources, manifest: ArtifactManifest, local: Dataset
) -> tuple[UserShard, ...]:
    """Return the users of edge sites after checking that their data match the model and the ``local`` dataset.

    ``total`` is the number of users in the run, including the simulated ones.
    """
    edges = {path: read_edge(path) for path in sources.edges}
    simulated = total - sum(len(edge.users) for edge in edges.values())
    if simulated < 0:
        raise DataMismatchError(f"the run has {total} users, but its sites have {total - simulated}")
    names = {user_name(index, simulated) for index in range(simulated)}
    for path, edge in edges.items():
        check_schema(path, edge.table, sources.users, local.manifest.table)
        check_form(str(path), edge.form, edge.classes, manifest)
        if edge.scaling != local.manifest.scaling:
            raise DataMismatchError(
                f"{path} was standardised differently than {sources.users}",
                hint=f"prepare the site's data like the others: fedbus data prepare SOURCE --like {sources.users}",
            )
        for member in edge.users:
            if member.user in names:
                raise DataMismatchError(
                    f"user {member.user} of {path} is already in the run", hint="give each site a unique name"
                )
            names.add(member.user)
    return tuple(member for edge in edges.values() for member in edge.users)


def user_name(index: int, users: int, *, prefix: str = "user") -> str:
    """Return the name of user ``index`` of ``users``, with leading zeros so that names sort by number."""
    return f"{prefix}-{index:0{max(3, len(str(users - 1)))}}"
