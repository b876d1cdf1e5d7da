"""Read the datasets of a run on the server, check that they suit its model, and divide them among its users."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from fedbus.agents.core.learning.scores import Indices
from fedbus.agents.core.rounds.model_requirements import check_methods
from fedbus.agents.core.rounds.protection_notices import check_protected_start
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, RunConfig
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_USERS
from fedbus.data.dataset import USERS, Dataset, load_dataset
from fedbus.data.partition import Partition, including, including_own, partition
from fedbus.data.size_limits import check_test_size, check_user_sizes
from fedbus.data.true_classes import has_true_classes
from fedbus.data.unseen_things import unseen_photos
from fedbus.preparing.checks.data_checks import (
    DataMismatchError,
    check_classes_trained,
    check_fit,
    check_form,
    check_labelled,
    check_schema,
)
from fedbus.preparing.checks.data_findings import doubtful_findings
from fedbus.preparing.checks.scored_rows import scored_rows
from fedbus.requests.manifest_cache import manifest_in

if TYPE_CHECKING:
    from fedbus.requests.sources import RunSources, TrueLabel


@dataclass(frozen=True)
class ReadData:
    """A run's data.

    Attributes:
        users: the dataset that the simulated users share.
        owned: for each simulated user, the indices of that user's examples in ``users``.
        findings: the warnings of the data check that make the run's scores doubtful.
        unseen: the indices of the held-out photos of things that no user has.
        true_classes: whether the run has a labeller, but the held-out photos have the classes of their folders.
        keeps_predictions: whether evaluations store each held-out photo's prediction, for the photos of the report.
        has_labelled_photos: whether the examples are photos, and a labeller labels them.
        true_labels: the classes that a person has given some of these photos.
        scored: the indices of the held-out examples that score the run, or None for all.
    """

    users: Dataset
    held_out: Dataset
    owned: Sequence[Sequence[int]]
    findings: tuple[str, ...] = ()
    unseen: tuple[int, ...] = ()
    true_classes: bool = False
    keeps_predictions: bool = False
    has_labelled_photos: bool = False
    true_labels: tuple[TrueLabel, ...] = ()
    scored: Indices | None = None


@dataclass(frozen=True, kw_only=True)
class ReadSources(ReadData):
    """A run's data and the manifest of its model, after the check that they match."""

    manifest: ArtifactManifest


def read_run_data(
    config: RunConfig,
    sources: RunSources,
    manifest: ArtifactManifest | None = None,
    *,
    verify_model: bool = True,
    verify_data: bool = True,
) -> ReadSources:
    """Read data and model, and check that they match. This raises the same errors as ``start_run``.

    Args:
        manifest: the manifest of a model that another run trained. By default, the model in ``sources.artifacts``.
        verify_model: whether to check the digests of that folder's files.
        verify_data: the same for the datasets.
    """
    if config.sites:
        raise DataMismatchError("a run at sites has no data on the server", hint="use `sources.like` or `sources.code`")
    if config.visitors:
        raise DataMismatchError("a run with visitors has no data on the server", hint="leave `sources.data` out")
    # Usually, each held-out class needs training examples. That check is skipped for a model that may know the classes
    # already: one that another run has trained, or a pretrained one with its original classifier.
    knows_classes = manifest is not None
    if manifest is None:
        manifest = load_manifest(sources.artifacts, verify=verify_model)
        # "fresh_head" means that the model's classifier was replaced.
        is_pretrained = "source" in manifest.base
        knows_classes = is_pretrained and not manifest.base.get("fresh_head")
    if manifest.kind != config.kind:
        raise DataMismatchError(f"{sources.artifacts} is for the task type {manifest.kind}, not {config.kind}")
    # The model must suit any secure aggregation, and its optimizer must suit methods such as FedProx or SCAFFOLD.
    check_protected_start(config, manifest.trainable_count)
    check_methods(config, manifest)
    data = read_data(config, sources, manifest, knows_classes=knows_classes, verify=verify_data)
    return ReadSources(manifest=manifest, **vars(data))


def check_model(config: RunConfig, sources: RunSources) -> None:
    """Check that a run's methods and data fit its model, as far as the manifests show it.

    Raises:
        SettingsConflictError: a method does not work with the model.
        DataMismatchError: the data have another form or other classes.
        ProtectionConflictError, NoiseTooStrongError: a protected run cannot work with the model.
    """
    manifest = load_manifest(sources.artifacts, verify=False)
    check_protected_start(config, manifest.trainable_count)
    check_methods(config, manifest)
    for folder in (sources.users, sources.evaluated_on):
        dataset = manifest_in(folder)
        check_form(str(folder), str(dataset.form), dataset.classes, manifest)


def read_data(
    config: RunConfig,
    sources: RunSources,
    manifest: ArtifactManifest | None,
    *,
    knows_classes: bool,
    verify: bool = True,
) -> ReadData:
    """Read and partition the data. Raise DataMismatchError if they do not suit the model or each other.

    Args:
        manifest: None if the model has no training artifacts, because it is solved from sums or defined by own code.
        knows_classes: whether the model may be evaluated on classes of which no user has an example.
        verify: whether to check the digests of the datasets' files.
    """
    if config.users > MAX_USERS:
        raise DataMismatchError(
            f"a run has at most {MAX_USERS:,} users with examples, not {config.users:,}",
            hint="simulate more of them with a function that has its own data: fedbus.simulate(…, own_data=True)",
        )
    evaluated_on = sources.evaluated_on
    users = load_dataset(sources.users, verify=verify)
    held_out = _load_held_out(sources, verify=verify)
    _check_alike(sources, users, held_out, manifest)

    owned = examples_of_users(users, config.users, config, sources)
    check_user_sizes(owned, users.manifest.form.nbytes)
    check_test_size(len(held_out), held_out.manifest.form.nbytes)

    check_labelled(held_out, evaluated_on, range(len(held_out)), "evaluation needs")
    has_labeller = config.labelling.provider != "truth"
    # The labels that a labeller will choose are not known here.
    if not (knows_classes or has_labeller):
        check_classes_trained(users, sources.users, held_out, evaluated_on)
    used = [index for indices in owned for index in indices]
    unseen: tuple[int, ...] = ()
    if not has_labeller:
        # This labeller passes on the dataset's own labels.
        check_labelled(users, sources.users, used, "the labeller 'truth' needs")
    else:
        unseen = unseen_photos((users.manifest.entries[index] for index in used), held_out.manifest.entries)
    findings = doubtful_findings(config, users.manifest, held_out.manifest)
    # An own labeller never sees the held-out examples, so their labels cannot be its own.
    is_own_labeller = config.labelling.provider == OWN_LABELLER
    return ReadData(
        users,
        held_out,
        owned,
        findings,
        unseen,
        true_classes=is_own_labeller or (has_labeller and has_true_classes(held_out.manifest)),
        keeps_predictions=has_labeller,
        has_labelled_photos=has_labeller and users.manifest.image is not None,
        true_labels=sources.true_labels,
        scored=scored_rows(config, sources, held_out),
    )


def examples_of_users(dataset: Dataset, users: int, config: RunConfig, sources: RunSources) -> Partition:
    """Partition a dataset. Photos with true labels take the place of others, but stay with their owners."""
    owned = partition(dataset, users, config.images_per_user, sources.partition, seed=config.seed)
    wanted = [true.photo for true in sources.true_labels]
    if wanted and sources.partition.startswith("by-"):
        whole = partition(dataset, users, MAX_EXAMPLES_PER_USER, sources.partition, seed=config.seed)
        return including_own(owned, whole, wanted)
    return including(owned, wanted)


def _load_held_out(sources: RunSources, *, verify: bool) -> Dataset:
    """Open the dataset for evaluation. If the run names none, it must be beside that of the users."""
    evaluated_on = sources.evaluated_on
    if sources.held_out is None and not evaluated_on.exists():
        raise DataMismatchError(
            f"no test set found next to {sources.users}",
            hint="pass `sources.held_out`, or prepare both together: fedbus data prepare SOURCE -o DIR --held-out 0.1",
        )
    if sources.held_out is None and sources.users.resolve() == evaluated_on.resolve():
        raise DataMismatchError(
            f"{sources.users} has the test examples, so a run would be evaluated on what it is trained on",
            hint=f"train on {sources.users.parent / USERS}, or name another dataset with `sources.held_out`",
        )
    return load_dataset(evaluated_on, verify=verify)


def _check_alike(sources: RunSources, users: Dataset, held_out: Dataset, manifest: ArtifactManifest | None) -> None:
    """Check that both datasets and any model agree on inputs, classes and scaling."""
    evaluated_on = sources.evaluated_on
    # Without a model, the two datasets are compared with each other.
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


def user_name(index: int, users: int) -> str:
    """Return the name of user ``index`` of ``users``, with leading zeros so that names sort by number."""
    return f"user-{index:0{max(3, len(str(users - 1)))}}"
