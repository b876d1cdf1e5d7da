"""Resolve the draft of a run into its complete and valid ``RunConfig``.

Every way to start a run ends with this step. It adds the defaults of the model, validates all settings, and adds the
defaults that follow from other settings. It reads only manifests, so callers also use it to find mistakes before slow
work.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.learning.augment import augmentation_for, default_augmentation
from fedbus.agents.core.rounds.defences import default_outlier_factor
from fedbus.agents.core.rounds.kinds import learning_of
from fedbus.agents.core.rounds.protected_settings import with_protected_defaults
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.criterion import AUTO
from fedbus.agents.core.schemas.draft import Draft, SettingField
from fedbus.agents.core.schemas.run_config import (
    AugmentationSpec,
    LabellingSpec,
    RunConfig,
    Select,
    default_decay,
    noun_for_examples,
)
from fedbus.agents.core.schemas.sources_spec import SourcesSpec
from fedbus.agents.core.schemas.written_settings import describe_settings_error
from fedbus.agents.runtime.bundled_files import artifacts_folder, is_sample
from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest, load_manifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.requests.inheritance import merge_settings
from fedbus.requests.parsing import RunFileError, check_names, with_masks_expanded
from fedbus.requests.sources import AnySources, RunObjects, RunSources
from fedbus.statistics.fit_settings import with_all_sites_in_each_total

STORED_OBJECTS: SettingField[RunObjects] = SettingField("objects")
"""The table that names data and a model in the object store, in place of the files under ``sources``."""


@dataclass(frozen=True)
class PreparedRun:
    """A run that can be started: its config, and the sources of its data and model.

    ``note`` explains the defaults that depend on the model, in a sentence. It can be empty. ``earlier`` is the config
    of the run that the settings are taken from, and ``changes`` are those that the requester has named instead.
    """

    config: RunConfig
    sources: AnySources
    note: str = field(default="", compare=False)
    earlier: RunConfig | None = field(default=None, compare=False)
    changes: Draft | None = field(default=None, compare=False)

    @property
    def files(self) -> RunSources:
        """The folders of data and model. Raises RunFileError if the run names stored objects instead."""
        if not isinstance(self.sources, RunSources):
            raise RunFileError("an experiment needs files with data and model", hint="replace [objects] by [sources]")
        return self.sources


def resolve(draft: Draft, folder: Path, origin: str = "settings") -> PreparedRun:
    """Return the run that a draft describes. Missing settings get their defaults.

    Args:
        folder: start of relative paths.
        origin: names the settings in error messages, for instance by their file.

    Raises:
        RunFileError: a setting is unknown or has an invalid value.
        SettingsConflictError: two settings contradict each other.
        FedbusError: the artifacts are missing or damaged.
    """
    try:
        return _resolve(with_masks_expanded(draft), folder)
    except (AttributeError, TypeError) as error:
        raise RunFileError(f"{origin}: expected a table of settings: {error}") from None
    except ValidationError as error:
        # The dashboard's form finds the faulty fields in the context of this error.
        raise RunFileError(
            f"{origin}: {describe_settings_error(error)}", hint="fedbus run show RUN --toml prints a valid file"
        ) from None


def resolve_and_check(
    draft: Draft, folder: Path = Path(), origin: str = "settings", *, earlier: RunConfig | None = None
) -> PreparedRun:
    """Return the run as ``resolve`` does, after the checks that its settings fit each other.

    Its config lists all settings of the strategy, including the defaults. Label noise is switched off if the draft
    names another labeller than ``truth``, because only the dataset's true labels are falsified on purpose.

    Args:
        earlier: the config of a run whose settings apply unless the draft changes them.

    Raises:
        FedbusError: the strategy, one of its settings or the encoding is unknown. See also ``resolve``.
    """
    if draft.written(fields.LABELLER) not in (None, "truth"):
        draft = draft.changed(fields.LABEL_NOISE.to(0.0))
    changes = None
    if earlier is not None:
        changes = draft
        draft = merge_settings(earlier, draft)
    run = resolve(draft, folder, origin)
    config = with_all_sites_in_each_total(run.config)
    config = config.model_copy(update={"strategy_settings": _all_strategy_settings(config)})
    return replace(run, config=config, earlier=earlier, changes=changes)


def _all_strategy_settings(config: RunConfig) -> dict[str, bool | int | float | str]:
    """Check the run's settings, and return those of its strategy with each default that an event can hold.

    The run stores these defaults, so that a later change of them does not affect it.
    """
    settings = {}
    for name, value in check_settings(config).model_dump().items():
        if type(value) in (bool, int, str) or (type(value) is float and math.isfinite(value)):
            settings[name] = value
    return settings | {name: value for name, value in config.strategy_settings.items() if name not in settings}


def _resolve(draft: Draft, folder: Path) -> PreparedRun:
    """Do the work of ``resolve``, which turns the errors of the validation into messages for users."""
    files = sources_in(draft, folder)
    objects = draft.written(STORED_OBJECTS)
    has_training_settings = bool(draft.table(fields.TRAINING))
    note = ""

    # Statistical fits and the models of the user's own code have no artifacts. Their drafts have both settings already.
    needs_manifest = fields.TASK_TYPE not in draft or fields.LEARNING_RATE not in draft
    if objects is None and needs_manifest:
        manifest = load_manifest(files.artifacts, verify=False)
        defaults = defaults_of_model(manifest, draft)
        draft = draft.changed(defaults)
        note = describe_defaults(manifest, defaults)

    if draft.is_on(fields.STOP_AT) and draft.get(fields.BEST_BY) == AUTO:
        # The target is an accuracy, so the result must be the round that has reached it.
        draft = draft.without(fields.BEST_BY)
    config = with_protected_defaults(_validated(draft))

    # ``files.users`` defaults to the bundled sample, even if the run's data are elsewhere: in the object store, or
    # with real users.
    has_other_data = objects is not None or config.population.keeps_examples
    config = with_defaults(config, sample=not has_other_data and is_sample(files.users))
    config = learning_of(config).with_defaults(_with_default_decay(config))
    if config.outlier_factor is None:
        config = config.model_copy(update={"outlier_factor": default_outlier_factor(config)})
    if config.has_class_sums:
        note = "class sums take no training steps, so no setting of training applies" if has_training_settings else ""
    config = config.model_copy(update={"labelling": with_absolute_model(config.labelling, folder)})
    return PreparedRun(config, files if objects is None else RunObjects.model_validate(objects), note)


def _validated(draft: Draft) -> RunConfig:
    if fields.AUGMENTATION not in draft:
        draft = draft.changed(fields.AUGMENTATION.to(default_augmentation()))
    content = draft.without(fields.SOURCES, STORED_OBJECTS).as_tables()
    check_names(content)
    return RunConfig.model_validate(content)


def sources_spec(draft: Draft) -> SourcesSpec:
    """Return the table ``sources``. Raise RunFileError for an unknown name, and ValidationError for a wrong value."""
    content = draft.table(fields.SOURCES)
    check_names(content, fields.SOURCES.path)
    return SourcesSpec.model_validate(content)


def sources_in(draft: Draft, folder: Path) -> RunSources:
    """Return the folders of the table ``sources``, or the bundled ones. Relative paths start at ``folder``."""
    spec = sources_spec(draft)
    artifacts = artifacts_folder(spec.artifacts or RunSources.artifacts, folder)
    data = folder / (spec.data or RunSources.users)
    held_out = None if spec.held_out is None else folder / spec.held_out
    return RunSources(artifacts, data, held_out, spec.partition)


def with_defaults(config: RunConfig, *, sample: bool) -> RunConfig:
    """Return the config with the defaults that depend on its data, task type and selection of examples.

    A run forms its training steps in one of two ways. If it trains on misclassified images, a step is one image with
    its augmented copies, and the batch size is None. All other runs use plain batches without copies. ``config.steps``
    contains the selection, the batch size and the number of copies that apply, and they are written into ``training``.

    Args:
        sample: whether all users have the bundled sample. Labelling errors are simulated by default only there.

    Raises:
        SettingsConflictError: the config sets a number of augmented copies, but the run does not use any.
    """
    if not sample and "error_rate" not in config.labelling.model_fields_set:
        config = config.model_copy(update={"labelling": config.labelling.model_copy(update={"error_rate": 0.0})})
    training = config.training
    steps = config.steps
    if steps.batch_size is None:
        return config
    if training.augmentations and "augmentations" in training.model_fields_set:
        raise SettingsConflictError(
            "only misclassified images get augmented copies",
            hint="omit the augmentations, or train on misclassified images (`training.train_on=misclassified`)",
        )
    return config.model_copy(update={"training": training.model_copy(update=steps._asdict())})


def _with_default_decay(config: RunConfig) -> RunConfig:
    """Return the config with the decay of the learning rate that suits its rounds, unless it has a chosen one."""
    if config.sends_sums or "learning_rate_decay" in config.training.model_fields_set:
        return config
    # A late visitor counts as much as an early one.
    return with_decay(config, 1.0 if config.population.keeps_coming else default_decay(config.rounds))


def with_decay(config: RunConfig, decay: float) -> RunConfig:
    """Return the config with this decay of the learning rate."""
    return config.model_copy(update={"training": config.training.model_copy(update={"learning_rate_decay": decay})})


def with_absolute_model(spec: LabellingSpec, folder: Path) -> LabellingSpec:
    """Return the settings with an absolute path if the labeller's model is a folder.

    The labeller can have another working directory. ``folder`` is the start of relative paths.
    """
    path = folder / Path(spec.model).expanduser()
    if spec.provider != "model" or not path.is_dir():
        return spec
    return spec.model_copy(update={"model": str(path.absolute())})


def defaults_of_model(manifest: ArtifactManifest, chosen: Draft) -> Draft:
    """Return the model's values for the settings that are not among the chosen ones."""
    defaults = []
    if fields.TASK_TYPE not in chosen:
        defaults.append(fields.TASK_TYPE.to(manifest.kind))
    if fields.LEARNING_RATE not in chosen:
        defaults.append(fields.LEARNING_RATE.to(manifest.optimizer.learning_rate))
    if fields.AUGMENTATION not in chosen:
        defaults.append(fields.AUGMENTATION.to(_augmentation(manifest)))
    # Only misclassified images get augmented copies. So choosing a number of copies means training on those images,
    # and the model's defaults for the selection and the epochs do not apply.
    if fields.AUGMENTED_COPIES not in chosen:
        train_on = chosen.get(fields.TRAIN_ON)
        if fields.TRAIN_ON not in chosen and (train_on := _default_selection(manifest, chosen)):
            defaults.append(fields.TRAIN_ON.to(train_on))
        # "mismatched" is the stored value for training only on misclassified examples.
        if fields.EPOCHS not in chosen and train_on != "mismatched" and manifest.epochs > 1:
            defaults.append(fields.EPOCHS.to(manifest.epochs))
    return Draft().changed(*defaults)


def _default_selection(manifest: ArtifactManifest, chosen: Draft) -> Select | None:
    """Return the examples to train on, or None to leave that to the task type."""
    # A user's misclassified images are too few for a personal model, which then loses to the shared one.
    ditto = chosen.get(fields.DITTO)
    has_personal_models = chosen.is_on(fields.PERSONAL) or bool(ditto)
    if has_personal_models and isinstance(manifest.model, ImageSpec):
        return "all"
    return manifest.train_on


def _augmentation(manifest: ArtifactManifest) -> AugmentationSpec:
    augmentation = augmentation_for(manifest.model)
    if "prefix" in manifest.files:
        # The prefix is the model's frozen layers. ``per_image`` gives an image the same augmented copies in every
        # round, so that clients can cache the outputs of these layers.
        return augmentation.model_copy(update={"per_image": True})
    return augmentation


def describe_defaults(manifest: ArtifactManifest, defaults: Draft) -> str:
    """Return a sentence about the examples and epochs in the result of ``defaults_of_model``, or an empty text."""
    phrases_by_key = {}
    if fields.TRAIN_ON in defaults:
        phrases_by_key[fields.TRAIN_ON.key] = f"on all {noun_for_examples(manifest.kind)}"
    if fields.EPOCHS in defaults:
        phrases_by_key[fields.EPOCHS.key] = f"for {manifest.epochs} epochs"
    # The sentence explains why clients train on all examples, so it does not fit a model that selects only some.
    if not phrases_by_key or defaults.get(fields.TRAIN_ON) == "mismatched":
        return ""
    if manifest.has_new_head:
        reason = "the model has a new head"
    elif SUGGESTED_KEY in manifest.base:
        # This key marks a model that fedbus has chosen and built for the data, without any pretraining.
        reason = "the model has random weights"
    elif fields.TRAIN_ON in defaults and manifest.train_on != "all":
        reason = "each user has a personal model"
    else:
        reason = "the model may not know these classes yet"
    training = " ".join(phrases_by_key.values())
    keys = ", ".join(f"`{key}`" for key in phrases_by_key)
    return f"{reason}, so clients train {training} ({keys})"
