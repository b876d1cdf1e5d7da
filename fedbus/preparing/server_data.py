"""Turn the data that a request names into what a run on the server needs: datasets, artifacts and a partition.

``RunOnServer`` calls ``with_datasets``, ``with_artifacts_and_partition`` and ``label_once``, in this order. Each of
them does nothing if the request does not need it.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from numbers import Real
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.confusion import MAX_DENSE_CLASSES
from fedbus.agents.core.rounds.protected_settings import check_protection, with_protected_defaults
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.criterion import AUTO
from fedbus.agents.core.schemas.draft import Draft, SettingField
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, LabellingSpec, RunConfig
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.artifacts.task_type_names import OWN_CODE
from fedbus.data.class_descriptions import DescribedClasses
from fedbus.data.dataset import MANIFEST_NAME, load_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.splits import note_common_users
from fedbus.data.wording import number_of
from fedbus.preparing.checks.unused_examples import unused_in
from fedbus.preparing.labels.photo_labels import check_labels, label_held_out
from fedbus.preparing.models.default import ensure_artifacts
from fedbus.preparing.raw_sources import is_raw, may_have_photos, prepare_raw
from fedbus.preparing.server_request import CheckedRequest
from fedbus.preparing.workspace import Workspace
from fedbus.requests.data_defaults import (
    BY_USER,
    DEFAULT_EXAMPLES,
    DEFAULT_USERS,
    PartitionChoice,
    partition_for,
    partition_of_all,
    users_in,
    without_held_out,
)
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import resolve, sources_in
from fedbus.requests.sources import RunSources

IMBALANCE = 2
"""Classes are imbalanced if the largest has clearly more than this multiple of the smallest one's examples."""


class _Conversion(NamedTuple):
    """All that decides which datasets raw data become. ``labelling`` is None if the files' own labels are used."""

    data: Path
    held_out: Path | None
    model: str | None
    classes: DescribedClasses | None
    seed: int
    labelling: LabellingSpec | None


class _Converted(NamedTuple):
    """The users' dataset that was made from raw data, and the artifacts of a pretrained model for it."""

    users: Path
    artifacts: Path | None


class ServerData:
    """Provides the data of requests. It remembers the slow work, which the runs of an experiment share."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._listener = workspace.listener
        self._converted: dict[_Conversion, _Converted] = {}
        self._artifacts_by_data: dict[Path, Path] = {}
        self._unlabelled: dict[Path, Mapping[str, str]] = {}
        """The held-out datasets that still need labels, each with the descriptions of its classes."""

    def with_datasets(self, checked: CheckedRequest) -> RunRequest:
        """Return the request with datasets and artifacts in place of raw data and a pretrained model."""
        request = checked.request
        data = request.source(fields.DATA)
        if data is None or not is_raw(data):
            return request
        config = _trial_config(request)
        held_out = _raw_held_out(request)
        converted = self._convert_once(data, held_out, checked, config)

        request = request.without(fields.MODEL).changed(fields.DATA.to(converted.users))
        if held_out:
            # The held-out dataset is now beside that of the users, where a run looks for it by default.
            request = request.without(fields.HELD_OUT)
        if converted.artifacts:
            request = request.changed(fields.ARTIFACTS.to(converted.artifacts))
        return request

    def with_artifacts_and_partition(self, request: RunRequest) -> RunRequest:
        """Return the request with the artifacts and the partition that its dataset needs, unless it names them."""
        data = request.source(fields.DATA)
        if data is None:
            return request
        draft = request.draft
        if not (data / MANIFEST_NAME).is_file():
            # This raises an error that explains what the folder has instead.
            load_dataset(data)
        request = self._with_partition(request, data)
        # Neither a fit nor own code needs a network built.
        if fields.FIT in draft or fields.ARTIFACTS in draft or draft.get(fields.TASK_TYPE) == OWN_CODE:
            return request
        return _with_artifacts(request, self._artifacts_once(draft, data))

    def label_once(self, held_out: Path, labelling: LabellingSpec) -> None:
        """Label a held-out dataset, if ``with_datasets`` has left it without labels."""
        if held_out in self._unlabelled:
            label_held_out(held_out, labelling, self._listener, descriptions=self._unlabelled[held_out])
            del self._unlabelled[held_out]

    def _convert_once(
        self, data: Path, held_out: Path | None, checked: CheckedRequest, config: RunConfig
    ) -> _Converted:
        """Convert raw data, or reuse an equal conversion. Record held-out data that ``label_once`` must label."""
        model, classes = checked.request.pretrained_model, checked.classes
        labelling = config.labelling
        has_labels = labelling.provider == "truth"
        if labelling.provider == OWN_LABELLER and not may_have_photos(data):
            # The label column of a table or of texts still gives the classes, and the truth of the held-out examples.
            has_labels = True
        conversion = _Conversion(
            data=data.resolve(),
            held_out=held_out.resolve() if held_out else None,
            model=model,
            classes=classes,
            seed=config.seed,
            labelling=None if has_labels else labelling,
        )
        if conversion not in self._converted:
            if not checked.has_usable_labeller:
                check_provider(labelling.provider, LabellerSettings(), model=labelling.model)
            preparation = Preparation(data, self._workspace.new_folder(), held_out=held_out, seed=config.seed)
            prepared, artifacts = prepare_raw(
                preparation, model, self._listener, has_labels=has_labels, classes=classes
            )
            check_labels(prepared.manifests[0], labelling)
            self._converted[conversion] = _Converted(prepared.folders[0], artifacts)
            if not has_labels:
                self._unlabelled[prepared.folders[1]] = classes.descriptions if classes else {}
        return self._converted[conversion]

    def _is_converted(self, data: Path) -> bool:
        return any(converted.users == data for converted in self._converted.values())

    def _artifacts_once(self, draft: Draft, data: Path) -> Path:
        """Return the bundled artifacts if they suit the dataset, or else those of a model that is built for it."""
        if data not in self._artifacts_by_data:
            _check_protection_early(draft)
            is_temporary = self._is_converted(data) and self._workspace.is_temporary
            with self._listener.building() as stage:
                self._artifacts_by_data[data] = ensure_artifacts(
                    data, report=self._listener.note, stage=stage, is_temporary=is_temporary
                )
        return self._artifacts_by_data[data]

    def _with_partition(self, request: RunRequest, data: Path) -> RunRequest:
        """Return the request with numbers of users and examples, and a scheme, that the dataset is large enough for."""
        self._warn_of_common_users(data, request.source(fields.HELD_OUT))
        draft = request.draft
        users = _count(draft, fields.USERS)
        examples = _count(draft, fields.EXAMPLES_PER_USER)
        # ``written`` returns a value as it was typed. For a setting that was left out, both sides are None.
        if users != draft.written(fields.USERS) or examples != draft.written(fields.EXAMPLES_PER_USER):
            # A count is not a positive whole number. It is refused later.
            return request
        written_scheme = draft.written(fields.PARTITION)
        scheme = None if written_scheme is None else str(written_scheme or "")

        dataset = manifest_in(data)
        # With a paid labeller, a chosen size also limits the cost.
        is_limited = draft.written(fields.LABELLER) == "openai" and (users or examples)
        if fields.CLASSES in draft and not (is_limited and _needed_examples(draft) < len(dataset.entries)):
            chosen = partition_of_all(dataset, scheme, users=users, examples=examples)
        else:
            chosen = partition_for(
                dataset, users=users, examples=examples, partition=scheme, has_labeller=_has_labeller(draft)
            )
        # In these schemes, each person in the data is a user. The requested number of users may include held-out
        # persons, who cannot train.
        if chosen.partition in (BY_USER, "by-folder"):
            chosen = self._without_held_out_users(chosen, data)
        if self._is_converted(data):
            # This raises an error for an impossible partition, before a model or labels cost time and money.
            unused_in(data, chosen, draft.get(fields.SEED) or 0)
        # Print the partition only if it differs from what the settings and the usual defaults suggest.
        expected = PartitionChoice(
            users=users or DEFAULT_USERS,
            examples=examples or DEFAULT_EXAMPLES,
            partition=scheme or RunSources.partition,
        )
        if chosen != expected:
            # A converted dataset may be deleted again.
            name = dataset.name if self._is_converted(data) else data
            count = number_of(len(dataset.entries), "examples", commas=False)
            self._workspace.note_once(f"{name} has {count}: {chosen}")

        request = request.changed(fields.USERS.to(chosen.users), fields.EXAMPLES_PER_USER.to(chosen.examples))
        return request if scheme else request.changed(fields.PARTITION.to(chosen.partition))

    def _warn_of_common_users(self, data: Path, held_out: Path | None) -> None:
        """Warn if the same persons have examples in both the training data and the held-out data."""
        dataset = manifest_in(data)
        if held_out is None:
            return
        if owners := users_in(dataset):
            evaluated = users_in(load_dataset(held_out, verify=False).manifest)
            note_common_users(owners, evaluated, self._workspace.warn_once)

    def _without_held_out_users(self, asked: PartitionChoice, data: Path) -> PartitionChoice:
        """Reduce the number of users, with a warning, if it counts persons whose examples are all held out."""
        users = without_held_out(asked.users, manifest_in(data), data)
        if users < asked.users:
            self._listener.warn(
                f"{users} users train instead of {asked.users}, because the others are held out; to train all, "
                "prepare the data with --split within-users"
            )
        return asked._replace(users=users)


def with_criterion(request: RunRequest) -> RunRequest:
    """Let ``AUTO`` choose the best round by default, if the labels of the training data are imbalanced."""
    draft = request.draft
    folder = sources_in(draft, request.folder).users
    # A labeller's labels are not known yet.
    if _has_labeller(draft) or not (folder / MANIFEST_NAME).is_file():
        return request
    return request.with_defaults(fields.BEST_BY.to(AUTO)) if has_imbalanced_labels(folder) else request


def has_imbalanced_labels(folder: Path) -> bool:
    """Return whether the accuracy would say little about the dataset in this folder."""
    dataset = manifest_in(folder)
    if dataset.has_windows or dataset.continuous_label or len(dataset.classes) > MAX_DENSE_CLASSES:
        return False
    sizes = Counter(entry.label for entry in dataset.entries if entry.label is not None).values()
    return bool(sizes) and _is_imbalanced(sizes)


def _is_imbalanced(sizes: Collection[int]) -> bool:
    """Return whether these sizes of classes differ by ``IMBALANCE``, and by more than a small sample explains."""
    excess = max(sizes) - IMBALANCE * min(sizes)
    standard_error = math.sqrt(max(sizes) + IMBALANCE**2 * min(sizes))
    return excess > 2 * standard_error


def _trial_config(request: RunRequest) -> RunConfig:
    """Check the settings before the slow work, and return them without users and quorum, which depend on the data."""
    draft = request.draft.without(fields.USERS, fields.QUORUM)
    config = resolve(draft, request.folder, request.origin).config
    # This raises an error for an unknown strategy, or for an invalid setting of it.
    strategy = create_strategy(config.strategy, config.strategy_settings)
    check_protection(config, strategy, knows_users=False)
    return config


def _check_protection_early(draft: Draft) -> None:
    """Raise ProtectionConflictError if a setting needs single updates, which secure aggregation hides in their sum."""
    draft = draft.without(fields.SOURCES, fields.USERS, fields.QUORUM)
    content = draft.with_defaults(fields.AUGMENTATION.to(default_augmentation())).as_tables()
    # The settings of an experiment can also name the simulated devices, which are not a part of RunConfig.
    content.pop("devices", None)
    # Invalid values are refused later, with the other settings.
    with suppress(ValidationError):
        config = with_protected_defaults(RunConfig.model_validate(content))
        if config.protection is not None:
            check_protection(config, create_strategy(config.strategy, config.strategy_settings), knows_users=False)


def _raw_held_out(request: RunRequest) -> Path | None:
    """Return the held-out data if they need a conversion too."""
    held_out = request.source(fields.HELD_OUT)
    if held_out and not held_out.exists():
        raise PreparationError(
            f"`sources.held_out={held_out}` does not exist", hint="fedbus data prepare takes a fraction too"
        )
    return held_out if is_raw(held_out) else None


def _with_artifacts(request: RunRequest, artifacts: Path) -> RunRequest:
    # Relative paths in the settings start at the request's folder.
    path = artifacts if request.folder == Path() else artifacts.absolute()
    return request.changed(fields.ARTIFACTS.to(path))


def _has_labeller(draft: Draft) -> bool:
    return draft.written(fields.LABELLER) not in (None, "truth")


def _needed_examples(draft: Draft) -> int:
    users = _count(draft, fields.USERS) or DEFAULT_USERS
    examples = _count(draft, fields.EXAMPLES_PER_USER) or DEFAULT_EXAMPLES
    return users * examples


def _count(draft: Draft, field: SettingField[int]) -> int | None:
    """Return a setting, rounded down, if it is written as a positive number."""
    value = draft.written(field)
    if isinstance(value, Real) and 0 < float(value) < math.inf:
        return int(float(value))
    return None
