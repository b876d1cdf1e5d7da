"""Choose the defaults that follow from a prepared dataset: its partition among simulated users, and a model for it.

The preparation of a run and the dashboard's form call this when the operator names only the data. *Artifacts* are the
files of a trainable model. A *suggested* model is a small one that fedbus builds for the form of the data.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.rounds.settings import check_methods
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.setting_list import all_settings
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.run_control.data_checks import check_form
from fedbus.agents.runtime.run_control.run_sources import RunSources
from fedbus.artifacts.errors import ExportError, ManifestError
from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest, load_manifest
from fedbus.artifacts.model_input import form_of, quantity_of
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.artifacts.suggested_build import build_command, build_suggested, describe_suggested
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER
from fedbus.data.dataset import MANIFEST_NAME, USERS, DatasetManifest, load_dataset, read_manifest
from fedbus.data.wording import OTHER_DATA

PARTITION_PATHS = ("users", "images_per_user", "sources.partition")
"""The settings of a run that decide on its partition, in the order of the fields of ``UserExamples``."""
DEFAULT_USERS, DEFAULT_EXAMPLES = (all_settings()[path].default for path in PARTITION_PATHS[:2])
"""Number of users and examples per user if the dataset is large enough."""
FEW_USERS = 10
"""Smallest number of users for a small dataset. With fewer, a run would hardly show how federated learning works."""
BY_USER = "by-user"


class UserExamples(NamedTuple):
    """How a dataset is partitioned: number of users, examples of each, and scheme."""

    users: int
    examples: int
    partition: str

    def __str__(self) -> str:
        count = f"up to {self.examples}" if self.partition == BY_USER else f"{self.examples}"
        options = f"`users={self.users}` `examples_per_user={self.examples}` `sources.partition={self.partition}`"
        return f"{number_of(self.users, 'users')} with {count} examples each ({options})"

    def by_path(self) -> dict[str, Any]:
        """Return the three values by the paths of their settings."""
        return dict(zip(PARTITION_PATHS, self, strict=True))


def partition_for(
    dataset: DatasetManifest, *, users: int | None = None, examples: int | None = None, partition: str | None = None
) -> UserExamples:
    """Return a partition that the dataset has enough examples for. Arguments that are not None are kept.

    If the dataset names the user of each example, users keep their own examples. Otherwise, the defaults are used, with
    fewer users for a small dataset.
    """
    total = len(dataset.images)
    owned = Counter(entry.user for entry in dataset.images)
    has_owners = None not in owned and len(owned) > 1
    if has_owners and partition in (None, BY_USER):
        largest = min(max(owned.values()), MAX_IMAGES_PER_USER)
        return UserExamples(users or min(len(owned), DEFAULT_USERS), examples or largest, BY_USER)
    examples = examples or min(DEFAULT_EXAMPLES, max(1, total // (users or FEW_USERS)))
    users = users or min(DEFAULT_USERS, max(1, total // examples))
    return UserExamples(users, examples, partition or RunSources.partition)


def users_in(dataset: DatasetManifest) -> set[str]:
    """Return the users that a dataset names."""
    return {entry.user for entry in dataset.images if entry.user is not None}


def without_held_out(users: int, dataset: DatasetManifest, data: Path) -> int:
    """Return the number of users who can train, if ``users`` also counts those held out beside ``data``."""
    owners = users_in(dataset)
    held_out_manifest = RunSources(users=data).evaluated_on / MANIFEST_NAME
    needs_more_owners = 0 < len(owners) < users
    if not needs_more_owners or not held_out_manifest.is_file():
        return users
    all_owners = owners | users_in(read_manifest(held_out_manifest))
    return len(owners) if users <= len(all_owners) else users


def ensure_artifacts(
    data: Path,
    *,
    report: Callable[[str], None],
    stage: Callable[[str], None] = lambda _: None,
    is_temporary: bool = False,
) -> Path:
    """Return the artifacts to train on a dataset: the bundled ones if they fit it, or else those of a suggested model.

    The suggested model is built in a folder beside the dataset, unless that folder has artifacts that fit.

    Args:
        data: folder of the users' dataset.
        report: called with lines for the operator, about a suggested model.
        stage: called with a short text before each slow part of a build.
        is_temporary: whether the folder will be deleted. No advice and no manifest names it then, so that the same
            data give the same artifacts, and experiments find their earlier runs.

    Raises:
        DatasetError: the dataset is missing or damaged.
        ExportError: torch is not installed, fedbus suggests no model for such data, or the folder has another model.
    """
    dataset = load_dataset(data, verify=False).manifest
    if fits(load_manifest(DEFAULT_ARTIFACTS, verify=False), dataset):
        return DEFAULT_ARTIFACTS
    if not dataset.classes:
        hint = f"prepare a folder with a subfolder for each class, or pass the labels in Python: see {OTHER_DATA}"
        raise ExportError(f"{data} has no labels, and a model has at least two classes", hint=hint)
    folder = data.parent / "model" if data.name == USERS else data.parent / f"{data.resolve().name}-model"
    if is_temporary:
        built = build_suggested(data, folder, stage=stage, command=build_command(Path(USERS), Path(folder.name)))
        report(describe_suggested(built, data, folder)[0])
        return folder
    if (folder / MANIFEST_NAME).exists():
        manifest = _earlier_manifest(folder)
        if fits(manifest, dataset):
            report(f"{data} does not fit the default model, so {folder} is trained: {manifest.name}")
            return folder
        if SUGGESTED_KEY not in manifest.base:
            raise ExportError(
                f"{folder} has a model that does not fit {data}", hint="pass `sources.artifacts`, or remove that folder"
            )
    report(
        f"{data} does not fit the default model. Building a suggested one, the same as: {build_command(data, folder)}"
    )
    for line in describe_suggested(build_suggested(data, folder, stage=stage), data, folder):
        report(line)
    return folder


def fits(manifest: ArtifactManifest, dataset: DatasetManifest) -> bool:
    """Return whether a model takes the examples of a dataset and has its classes or its quantity."""
    model = manifest.model
    quantity = model.quantity if isinstance(model, VectorSpec) else None
    return (form_of(model), model.classes, quantity) == (dataset.form, dataset.classes, quantity_of(dataset))


def _earlier_manifest(folder: Path) -> ArtifactManifest:
    try:
        return load_manifest(folder, verify=False)
    except ManifestError as error:
        raise ExportError(error.message, hint="pass `sources.artifacts`, or remove that folder") from None


def check_model(config: RunConfig, sources: RunSources) -> None:
    """Check that a run's methods and data fit its model, as far as the manifests show it.

    Raises:
        SettingsConflictError: a method does not work with the model.
        DataMismatchError: the data have another form or other classes.
        ProtectionConflictError, NoiseTooStrongError: a protected run cannot work with the model.
    """
    manifest = load_manifest(sources.artifacts, verify=False)
    check_protected_start(config, manifest.trainable_count, has_edges=bool(sources.edges))
    check_methods(config, manifest)
    for folder in (sources.users, sources.evaluated_on):
        dataset = manifest_in(folder)
        check_form(str(folder), str(dataset.form), dataset.classes, manifest)


def manifest_in(folder: Path) -> DatasetManifest:
    """Return the manifest of a dataset, or raise DatasetError. It is read again if the file has changed."""
    path = folder / MANIFEST_NAME
    if not path.is_file():
        return read_manifest(path)
    changed = path.stat()
    return _manifest(path, changed.st_mtime_ns, changed.st_size)


@lru_cache(maxsize=16)
def _manifest(path: Path, changed_ns: int, size: int) -> DatasetManifest:
    return read_manifest(path)
