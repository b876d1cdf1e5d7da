"""Read and write run files: a run's settings in TOML, for ``run start --config`` and ``run show --toml``."""

from __future__ import annotations

import json
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path
from typing import Any, get_args

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.agents.core.learning.augment import augmentation_for, default_augmentation
from fedbus.agents.core.rounds.settings import with_defaults
from fedbus.agents.core.schemas.events import ForkedFrom, RunStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig, noun_for_examples
from fedbus.agents.core.strategies.fedavg import Anchored
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, is_sample
from fedbus.agents.runtime.run_control.run_setup import DataForModel, RunSources
from fedbus.artifacts.manifest import SUGGESTED, ArtifactManifest, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.encodings import read_text

HEAD = """# Settings of the fedbus run {run}. fedbus run start --config FILE starts the same run again.
# To use this file on another bus, replace [objects] by [sources]. The run then starts from the artifacts' base model:
# [sources]
# artifacts = "DIR"
# data = "DIR"
# held_out = "DIR"
# partition = {partition}

"""


NAMES = {
    "": {"examples_per_user": "images_per_user", "norm_action": "over_norm"},
    "training": {"train_on": "select"},
}
"""Settings whose name in run files differs from that in ``RunConfig``: for each table, the new and the old name.

The old names in ``RunConfig`` are part of events and must not change. Run files may use either name. fedbus writes the
new one, which the documentation uses.
"""
TABLES = {"training": "epochs", "labelling": "provider", "sources": "data"}
"""Settings that are always tables, each with one of its settings."""
VALUES = {"over_norm": {"reject": "refuse"}, "select": {"misclassified": "mismatched"}}
"""The same for values: for each setting, by its name in ``RunConfig``, the new and the old spelling."""


class RunFileError(FedbusError):
    """A run file cannot be read, or has an unknown setting or an invalid value."""

    code = "run_file_invalid"


class _Sources(BaseModel):
    model_config = ConfigDict(extra="forbid")

    artifacts: Path = RunSources.artifacts
    data: Path = RunSources.users
    held_out: Path | None = None
    partition: str = RunSources.partition
    sites: tuple[Path, ...] = ()


class RunObjects(BaseModel):
    """Names of a run's objects that are already in the object store."""

    model_config = ConfigDict(extra="forbid")

    dataset: str = Field(pattern=r"^sha256-[0-9a-f]{64}$")
    artifacts: str = Field(pattern=r"^sha256-[0-9a-f]{64}$")
    base_model: str = Field(pattern=r"^sha256-[0-9a-f]{64}$")
    forked_from: ForkedFrom | None = Field(default=None, exclude_if=lambda origin: origin is None)


AnySources = RunSources | RunObjects | DataForModel
"""Sources of a run's data and model: files, the object store, or new data files for a model in the store."""


@dataclass(frozen=True)
class RunFile:
    """The contents of a run file: the config, and the sources of data and model.

    ``note`` explains the defaults that depend on the model, in a sentence. It can be empty.
    """

    config: RunConfig
    sources: AnySources
    note: str = field(default="", compare=False)


def read_run_file(path: Path) -> RunFile:
    """Read a run file. Missing settings get their defaults, and relative paths start at the file's folder.

    Raises:
        RunFileError: the file cannot be read, or has an unknown setting or an invalid value.
        SettingsConflictError: two settings contradict each other.
        FedbusError: the artifacts are missing or damaged.
    """
    return run_of(read_toml(path), path.parent, str(path))


def read_toml(path: Path) -> dict[str, Any]:
    """Return the content of a TOML file.

    Raises:
        RunFileError: the file cannot be read, or is not valid.
    """
    try:
        return tomllib.loads(read_text(path))
    except OSError as error:
        raise RunFileError(f"{path} cannot be read: {error.strerror or error}") from None
    except (tomllib.TOMLDecodeError, UnicodeError) as error:
        raise RunFileError(f"{path} is not a valid TOML file: {error}") from None


def run_of(content: Mapping[str, Any], folder: Path, where: str = "settings") -> RunFile:
    """Return the run that these settings describe. This raises the same errors as ``read_run_file``.

    Args:
        content: a parsed run file.
        folder: start of relative paths.
        where: name of the file in error messages.
    """
    try:
        content = config_names(content)
        objects = content.pop("objects", None)
        sources = _sources(content.pop("sources", {}), folder)
        training = content["training"] = dict(content.get("training", {}))
        note = ""
        if objects is None and not ("kind" in content and "learning_rate" in training):
            manifest = load_manifest(sources.artifacts, verify=False)
            content.setdefault("kind", manifest.kind)
            defaults = defaults_of(manifest, training)
            training |= defaults
            note = describe_defaults(manifest, defaults)
        training.setdefault("augmentation", default_augmentation().model_dump())
        _check_keys(content, RunConfig, "")
        config = with_defaults(RunConfig.model_validate(content), sample=is_sample(sources.users))
        labelling = with_absolute_model(config.labelling, folder)
        config = config.model_copy(update={"labelling": labelling})
        return RunFile(config, sources if objects is None else RunObjects.model_validate(objects), note)
    except (AttributeError, TypeError) as error:
        raise RunFileError(f"{where}: expected a table of settings: {error}") from None
    except ValidationError as error:
        raise RunFileError(
            f"{where}: {describe_error(error)}", hint="fedbus run show RUN --toml prints a valid file"
        ) from None


def with_absolute_model(spec: LabellingSpec, folder: Path) -> LabellingSpec:
    """Return the settings with an absolute path if the labeller's model is a folder.

    The labeller can have another working directory. ``folder`` is the start of relative paths.
    """
    path = folder / Path(spec.model).expanduser()
    if spec.provider != "model" or not path.is_dir():
        return spec
    return spec.model_copy(update={"model": str(path.absolute())})


def config_names(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings with the names and values that ``RunConfig`` has for them.

    Raises:
        RunFileError: a setting is given under both names, or a table of settings has another value.
    """
    result = _renamed(settings, NAMES[""])
    for table, example in TABLES.items():
        if not isinstance(result.get(table, {}), Mapping):
            raise RunFileError(f"{table} is a table of settings", hint=f"set one of them, such as {table}.{example}")
    if "training" in result:
        result["training"] = _renamed(result["training"], NAMES["training"])
    return result


def _renamed(table: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    result: dict[str, Any] = {}
    for name, value in table.items():
        config_name = names.get(name, name)
        if config_name in result:
            both = next(f"{new} and {old}" for new, old in names.items() if old == config_name)
            raise RunFileError(f"{both} are the same setting", hint="leave one of them out")
        result[config_name] = config_value(config_name, value)
    return result


def config_value(config_name: str, value: Any) -> Any:
    """Return the value that ``RunConfig`` has for this value of a setting."""
    if config_name == "clip_to_median" and value == 0:
        # 0 means "never", as for the option.
        return None
    return VALUES.get(config_name, {}).get(value, value) if isinstance(value, str) else value


def file_names(content: Mapping[str, Any]) -> dict[str, Any]:
    """Return settings of a ``RunConfig`` with the names and values of run files, the inverse of ``config_names``."""

    def renamed(table: Mapping[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
        new_names = {old: new for new, old in names.items()}
        return {new_names.get(name, name): _file_value(name, value) for name, value in table.items()}

    result = renamed(content, NAMES[""])
    return result | {table: renamed(result[table], NAMES[table]) for table in NAMES if table in result}


def _file_value(config_name: str, value: Any) -> Any:
    return next((new for new, old in VALUES.get(config_name, {}).items() if old == value), value)


def as_toml(started: RunStarted) -> str:
    """Return a run file that starts the same run again on the same bus."""
    return HEAD.format(
        run=started.run, partition=json.dumps(started.partition or RunSources.partition)
    ) + settings_toml(started.config, objects_of(started).model_copy(update={"forked_from": started.forked_from}))


def objects_of(started: RunStarted) -> RunObjects:
    """Return the names of a run's data and model in the object store."""
    return RunObjects(
        dataset=started.dataset.name, artifacts=started.artifacts.name, base_model=started.base_model.name
    )


def settings_toml(config: RunConfig, sources: RunObjects | RunSources | None = None) -> str:
    """Return a run file with these settings. Without ``sources`` the run uses the bundled sample and model."""
    content = file_names(config.model_dump(mode="json"))
    if isinstance(sources, RunObjects):
        content["objects"] = sources.model_dump()
    elif sources is not None and sources != RunSources():
        folders = {"artifacts": str(sources.artifacts), "data": str(sources.users)}
        content["sources"] = {**folders, "partition": sources.partition}
    return "\n".join(_lines(content)) + "\n"


def _sources(content: Mapping[str, Any], folder: Path) -> RunSources:
    sources = _Sources.model_validate(content)
    sites = tuple(folder / site for site in sources.sites)
    held_out = None if sources.held_out is None else folder / sources.held_out
    return RunSources(folder / sources.artifacts, folder / sources.data, held_out, sources.partition, sites)


def _check_keys(content: Mapping[str, Any], schema: type[BaseModel], table: str) -> None:
    """Reject unknown settings. Pydantic would ignore them, so a misspelt setting would have no effect."""
    for name, value in content.items():
        if name not in schema.model_fields:
            if not table and name in _Sources.model_fields:
                raise RunFileError(f"{name} belongs under sources", hint=f"write sources.{name}")
            known = _names_in(schema, table)
            suggestion = f"did you mean {near}? " if (near := _similar(name, table, known)) else ""
            raise RunFileError(
                f"a run has no setting {f'{table}.' if table else ''}{name}",
                hint=f"{suggestion}there are {', '.join(known)}",
            )
        if isinstance(value, Mapping) and (inner := _tables_in(schema).get(name)):
            _check_keys(value, inner, f"{table}.{name}" if table else name)


def _tables_in(schema: type[BaseModel]) -> dict[str, type[BaseModel]]:
    """Return the settings of a schema that are tables, with their own schemas."""
    return {
        name: kind
        for name, field in schema.model_fields.items()
        for kind in get_args(field.annotation) or (field.annotation,)
        if isinstance(kind, type) and issubclass(kind, BaseModel)
    }


def _names_in(schema: type[BaseModel], table: str) -> list[str]:
    """Return the names that run files have for the settings of a table."""
    new_names = {old: new for new, old in NAMES.get(table, {}).items()}
    return [new_names.get(name, name) for name in schema.model_fields] + ([] if table else ["sources"])


def _paths(schema: type[BaseModel] = RunConfig, table: str = "") -> Iterator[str]:
    """Yield the dotted names of all settings, those of a table before those of the tables in it."""
    prefix = f"{table}." if table else ""
    yield from (f"{prefix}{name}" for name in _names_in(schema, table))
    for name, inner in _tables_in(schema).items():
        yield from _paths(inner, f"{prefix}{name}")


def _similar(name: str, table: str, known: Sequence[str]) -> str:
    """Return a setting that an unknown name in this table may stand for, or an empty text."""
    paths: dict[str, str] = {}
    for path in _paths():
        paths.setdefault(path.rpartition(".")[2], path)
    if name not in paths:
        if near := get_close_matches(name, known, n=1):
            return near[0]
        name = next(iter(get_close_matches(name, paths, n=1)), "")
    path = paths.get(name, "")
    return f"{path} outside of [{table}]" if table and path else path


def _lines(content: Mapping[str, Any], table: str = "") -> Iterator[str]:
    # TOML has no null. A missing setting means the same.
    plain = {name: value for name, value in content.items() if not isinstance(value, Mapping) and value is not None}
    if table and plain:
        yield f"\n[{table}]"
    for name, value in plain.items():
        # JSON strings, numbers, booleans and lists are valid TOML.
        yield f"{name} = {json.dumps(value, ensure_ascii=True)}"
    for name, value in content.items():
        if isinstance(value, Mapping):
            yield from _lines(value, f"{table}.{name}" if table else name)


def demo_strategy(users: Path, artifacts: Path) -> str | None:
    """Return a strategy with which this model forgets less than with the default one, or None.

    Args:
        users: the folder with the users' data.
    """
    if is_sample(users) and artifacts.resolve() == DEFAULT_ARTIFACTS.resolve():
        return Anchored.NAME
    manifest = load_manifest(artifacts, verify=False)
    fits = not manifest.new_classes and Whitened().fits([tensor.shape for tensor in manifest.trainable])
    return Whitened.NAME if fits else None


def defaults_of(manifest: ArtifactManifest, training: Mapping[str, Any]) -> dict[str, Any]:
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


def describe_defaults(manifest: ArtifactManifest, defaults: Mapping[str, Any]) -> str:
    """Return a sentence about the examples and epochs in the result of ``defaults_of``, or an empty text."""
    settings = {"select": f"on all {noun_for_examples(manifest.kind)}", "epochs": f"for {manifest.epochs} epochs"}
    options = {"select": "--train-on", "epochs": "--epochs"}
    if defaults.get("select") == "mismatched" or not (chosen := [name for name in settings if name in defaults]):
        return ""
    if manifest.has_new_head:
        reason = "the model has a new head"
    elif SUGGESTED in manifest.base:
        reason = "the model has random weights"
    else:
        reason = "the model may not know these classes yet"
    training = " ".join(settings[name] for name in chosen)
    return f"{reason}, so clients train {training} ({', '.join(options[name] for name in chosen)})"
