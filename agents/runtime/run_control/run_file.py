"""Build the config of a run from settings that have the structure of a run file.

Options, the dashboard's form and Python arguments all become settings with the structure of a run file.
``resolve_settings`` adds the defaults of the model and the data. ``resolve_choices`` can put the settings of an earlier
run between the two.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from fedbus.agents.core.learning.augment import augmentation_for, default_augmentation
from fedbus.agents.core.rounds.class_sum_settings import with_one_pass
from fedbus.agents.core.rounds.protected_settings import with_changed_protection
from fedbus.agents.core.rounds.settings import SettingsConflictError, check_settings
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.protection import DEFAULT_MIN_USERS, FEWEST_MASKED_SITES, MAX_CLIP_NORM
from fedbus.agents.core.schemas.run_config import (
    LabellingSpec,
    RunConfig,
    noun_for_examples,
)
from fedbus.agents.core.schemas.setting_list import (
    Settings,
    SourcesSpec,
    all_settings,
    describe_settings_error,
    settings_in,
    tables_merged,
)
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.runtime.bundled_files import artifacts_folder, is_sample
from fedbus.agents.runtime.run_control.run_sources import AnySources, RunObjects, RunSources
from fedbus.artifacts.manifest import SUGGESTED_KEY, ArtifactManifest, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.data.encodings import parse_toml, read_text

_TABLES = {"training": "epochs", "labelling": "provider", "sources": "data"}
"""Settings that are always tables, each with one of its settings."""


_SHORT_FORMS: dict[tuple[str, str], Callable[[Any], Any]] = {
    ("", "visitors"): lambda given: {"places": given} if type(given) is int else given,
    ("sources", "classes"): lambda given: [str(given)] if isinstance(given, str | Path) else given,
}
"""Expands a single value to the table or the list of a setting, by its table and name."""


class RunFileError(FedbusError):
    """A settings file (`--config FILE`) is unreadable, or has an unknown key or an invalid value.

    `fedbus run show RUN --toml` prints a complete file.
    """

    code = "run_file_invalid"


@dataclass(frozen=True)
class PreparedRun:
    """A run that can be started: its config, and the sources of its data and model.

    ``note`` explains the defaults that depend on the model, in a sentence. It can be empty. ``earlier`` is the config
    of the run that the settings are taken from.
    """

    config: RunConfig
    sources: AnySources
    note: str = field(default="", compare=False)
    earlier: RunConfig | None = field(default=None, compare=False)

    @property
    def files(self) -> RunSources:
        """The folders of data and model. Raises RunFileError if the run names stored objects instead."""
        if not isinstance(self.sources, RunSources):
            raise RunFileError("an experiment needs files with data and model", hint="replace [objects] by [sources]")
        return self.sources


def read_toml(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file.

    Raises:
        RunFileError: the file cannot be read, or is not valid.
    """
    try:
        return parse_toml(read_text(path))
    except OSError as error:
        raise RunFileError(f"{path} cannot be read: {error.strerror or error}") from None
    except ValueError as error:
        raise RunFileError(f"{path} is not a valid TOML file: {error}") from None


def resolve_settings(content: Settings, folder: Path, where: str = "settings") -> PreparedRun:
    """Return the run that these settings describe. Missing settings get their defaults.

    Args:
        content: a parsed run file.
        folder: start of relative paths.
        where: name of the file in error messages.

    Raises:
        RunFileError: a setting is unknown or has an invalid value.
        SettingsConflictError: two settings contradict each other.
        FedbusError: the artifacts are missing or damaged.
    """
    try:
        content = config_names(content)
        objects = content.pop("objects", None)
        sources = sources_in(content.pop("sources", {}), folder)
        training = content["training"] = dict(content.get("training", {}))
        note = ""
        if objects is None and not ("kind" in content and "learning_rate" in training):
            manifest = load_manifest(sources.artifacts, verify=False)
            content.setdefault("kind", manifest.kind)
            defaults = _model_defaults(manifest, training)
            training |= defaults
            note = _describe_defaults(manifest, defaults)
        training.setdefault("augmentation", default_augmentation().model_dump())
        _check_keys(content, "")
        # With sites or stored objects, ``sources.users`` names the sample although the run has other data.
        is_elsewhere = sources.edges or content.get("sites") or content.get("visitors")
        only_sample = objects is None and not is_elsewhere and is_sample(sources.users)
        config = with_defaults(RunConfig.model_validate(content), sample=only_sample)
        if config.has_class_sums:
            config, note = (
                with_one_pass(config),
                "class sums count each example once, so no setting of training applies",
            )
        labelling = with_absolute_model(config.labelling, folder)
        config = config.model_copy(update={"labelling": labelling})
        return PreparedRun(config, sources if objects is None else RunObjects.model_validate(objects), note)
    except (AttributeError, TypeError) as error:
        raise RunFileError(f"{where}: expected a table of settings: {error}") from None
    except ValidationError as error:
        raise RunFileError(
            f"{where}: {describe_settings_error(error)}", hint="fedbus run show RUN --toml prints a valid file"
        ) from None


def resolve_choices(
    choices: Settings, folder: Path = Path(), where: str = "settings", *, earlier: RunConfig | None = None
) -> PreparedRun:
    """Return the run for the settings that a user has chosen with options or in a form, after all checks.

    Its config lists all settings of the strategy, including the defaults.

    Args:
        choices: settings with the names of ``RunConfig``.
        folder, where: see ``resolve_settings``.
        earlier: the config of a run whose settings apply unless they are chosen.

    Raises:
        FedbusError: the strategy, one of its settings or the encoding is unknown. See also ``resolve_settings``.
    """
    if choices.get("labelling", {}).get("provider") not in (None, "truth"):
        choices = tables_merged(choices, {"labelling": {"error_rate": 0.0}})
    file = resolve_settings(choices if earlier is None else merge_settings(earlier, choices), folder, where)
    strategy_settings = create_strategy(file.config.strategy, file.config.strategy_settings).model_dump()
    config = file.config.model_copy(update={"strategy_settings": strategy_settings})
    check_settings(config)
    return replace(file, config=config, earlier=earlier)


def merge_settings(earlier: RunConfig, changes: Settings) -> dict[str, Any]:
    """Return a run's settings with these changes, in which ``None`` stands for the default.

    Settings that depend on a changed one get their defaults again.
    """
    content = earlier.model_dump(mode="json")
    labelling, training = content["labelling"], content["training"]
    if changes.get("training", {}).get("select", earlier.steps.select) != earlier.steps.select:
        for name in ("select", "augmentations", "batch_size"):
            training.pop(name, None)
    if changes.get("strategy", earlier.strategy) != earlier.strategy:
        content.pop("strategy_settings", None)
    if "sources" in changes:
        # The default depends on the data: only in the bundled sample, some labels are replaced by wrong ones.
        labelling.pop("error_rate")
    if changes.get("labelling", {}).get("provider") not in (None, "model") and earlier.labelling.provider == "model":
        # Other providers do not have this model.
        labelling.pop("model")
    return _without_none(with_changed_protection(content, changes))


def _without_none(table: Settings) -> dict[str, Any]:
    given = ((name, value) for name, value in table.items() if value is not None)
    return {name: _without_none(value) if isinstance(value, Mapping) else value for name, value in given}


def with_absolute_model(spec: LabellingSpec, folder: Path) -> LabellingSpec:
    """Return the settings with an absolute path if the labeller's model is a folder.

    The labeller can have another working directory. ``folder`` is the start of relative paths.
    """
    path = folder / Path(spec.model).expanduser()
    if spec.provider != "model" or not path.is_dir():
        return spec
    return spec.model_copy(update={"model": str(path.absolute())})


def config_names(settings: Settings, table: str = "") -> dict[str, Any]:
    """Return settings with the names and values that ``RunConfig`` has for them. Run files may use these too.

    Args:
        table: the path of the table that has the settings.

    Raises:
        RunFileError: a setting is given under both names, or a table of settings has another value.
    """
    known = {name: each for each in settings_in(table) for name in (each.name, each.field_name)}
    result: dict[str, Any] = {}
    for name, value in settings.items():
        value = _SHORT_FORMS.get((table, name), lambda same: same)(value)
        if (setting := known.get(name)) is None:
            result[name] = value
        elif setting.field_name in result:
            raise RunFileError(
                f"{setting.name} and {setting.field_name} are the same setting", hint="leave one of them out"
            )
        elif setting.is_table and isinstance(value, Mapping):
            result[setting.field_name] = config_names(value, setting.path)
        elif example := _TABLES.get(setting.path):
            raise RunFileError(f"{name} is a table of settings", hint=f"set one of them, such as {name}.{example}")
        else:
            result[setting.field_name] = setting.stored(value)
    return _with_masks(result) if not table and "masked" in result else result


def _with_masks(settings: dict[str, Any]) -> dict[str, Any]:
    """Replace ``masked`` by the settings that it stands for. The sums of 2,000 users have room for that norm."""
    if not isinstance(is_masked := settings.pop("masked"), bool):
        raise RunFileError("`masked` is true or false")
    if not is_masked:
        return settings
    given = settings.get("protection", {})
    if not isinstance(given, Mapping) or given.get("noise") or given.get("epsilon"):
        raise RunFileError(
            "`masked` is protection without noise",
            hint="for noise, use `protection.enabled` instead, or add `row_epsilon` to a fit",
        )
    fewest = DEFAULT_MIN_USERS if "visitors" in settings else FEWEST_MASKED_SITES
    protection = {"noise": 0.0, "epsilon": None, "min_users": fewest, **given}
    return {"max_update_norm": MAX_CLIP_NORM, **settings, "protection": protection}


def objects_of(started: RunStarted) -> RunObjects:
    """Return the names of a run's data and model in the object store."""
    return RunObjects(
        dataset=started.dataset.name, artifacts=started.artifacts.name, base_model=started.base_model.name
    )


def sources_in(content: Settings, folder: Path) -> RunSources:
    """Return the folders of the table ``sources``. Relative paths start at ``folder``."""
    _check_keys(content, "sources")
    spec = SourcesSpec.model_validate(content)
    artifacts = artifacts_folder(spec.artifacts or RunSources.artifacts, folder)
    data = folder / (spec.data or RunSources.users)
    held_out = None if spec.held_out is None else folder / spec.held_out
    return RunSources(artifacts, data, held_out, spec.partition, tuple(folder / edge for edge in spec.sites))


def _check_keys(content: Settings, table: str) -> None:
    """Reject unknown settings, with a hint at the one that may be meant."""
    known = {each.field_name: each for each in settings_in(table)}
    for name, value in content.items():
        if name not in known:
            if not table and name in SourcesSpec.model_fields:
                raise RunFileError(f"{name} belongs under sources", hint=f"write sources.{name}")
            names = [each.name for each in known.values()]
            suggestion = f"did you mean {near}? " if (near := _similar(name, table, names)) else ""
            if content.get("code_digest") and near != "params":
                suggestion = f"for the code, write params.{name}; {suggestion}"
            raise RunFileError(
                f"a run has no setting {f'{table}.' if table else ''}{name}",
                hint=f"{suggestion}there are {', '.join(names)}",
            )
        if known[name].is_table and isinstance(value, Mapping):
            _check_keys(value, known[name].path)


def _similar(name: str, table: str, known: Sequence[str]) -> str:
    """Return a setting that an unknown name in this table may stand for, or an empty text."""
    keys = {each.name: each.key for each in reversed(list(all_settings().values()))}
    if name not in keys:
        if near := get_close_matches(name, known, n=1):
            return near[0]
        name = next(iter(get_close_matches(name, keys, n=1)), "")
    key = keys.get(name, "")
    return f"{key} outside of [{table}]" if table and key else key


def _model_defaults(manifest: ArtifactManifest, training: Settings) -> dict[str, Any]:
    """Return the defaults of a model for the settings that ``training`` does not contain.

    Args:
        manifest: the manifest of the model's artifacts.
        training: the chosen settings, with the names of ``TrainingSpec``.
    """
    augmentation = augmentation_for(manifest.model)
    if "prefix" in manifest.files:
        # Run the frozen layers only once for each copy.
        augmentation = augmentation.model_copy(update={"per_image": True})
    defaults: dict[str, Any] = {
        "learning_rate": manifest.optimizer.learning_rate,
        "augmentation": augmentation.model_dump(),
    }
    # Only misclassified images get augmented copies, so their number implies that selection.
    if "augmentations" not in training:
        if manifest.train_on:
            defaults["select"] = manifest.train_on
        if (defaults | dict(training)).get("select") != "mismatched" and manifest.epochs > 1:
            defaults["epochs"] = manifest.epochs
    return {name: value for name, value in defaults.items() if name not in training}


def _describe_defaults(manifest: ArtifactManifest, defaults: Settings) -> str:
    """Return a sentence about the examples and epochs in the result of ``_model_defaults``, or an empty text."""
    settings = {"select": f"on all {noun_for_examples(manifest.kind)}", "epochs": f"for {manifest.epochs} epochs"}
    if defaults.get("select") == "mismatched" or not (chosen := [name for name in settings if name in defaults]):
        return ""
    if manifest.has_new_head:
        reason = "the model has a new head"
    elif SUGGESTED_KEY in manifest.base:
        reason = "the model has random weights"
    else:
        reason = "the model may not know these classes yet"
    training = " ".join(settings[name] for name in chosen)
    options = ", ".join(f"`{all_settings()[f'training.{name}'].key}`" for name in chosen)
    return f"{reason}, so clients train {training} ({options})"


def with_defaults(config: RunConfig, *, sample: bool) -> RunConfig:
    """Return the config with the defaults that depend on its data, task type and selection of examples.

    Runs that do not train on misclassified images use plain batches without augmented copies.

    Args:
        sample: whether all users have the bundled sample. Labelling errors are simulated by default only there.

    Raises:
        SettingsConflictError: the config sets a number of augmented copies, but the run does not use any.
    """
    if not sample and "error_rate" not in config.labelling.model_fields_set:
        config = config.model_copy(update={"labelling": config.labelling.model_copy(update={"error_rate": 0.0})})
    training, steps = config.training, config.steps
    if steps.batch_size is None:
        return config
    if training.augmentations and "augmentations" in training.model_fields_set:
        raise SettingsConflictError(
            "only misclassified images get augmented copies",
            hint="omit the augmentations, or train on misclassified images (`training.train_on=misclassified`)",
        )
    return config.model_copy(update={"training": training.model_copy(update=steps._asdict())})
