"""Translate between the settings of a run and the dashboard's form for a new run.

The form has a field for each setting that has an option, except those with paths. All its values are texts.

Some tables of settings are optional, such as ``protection`` for secure aggregation. The form always shows their fields,
so it has to infer from the texts whether the run has the table.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import ValidationError

from fedbus.agents.core.rounds.protection_notices import Notice
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.criterion import AUTO
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.fields import ARTIFACTS, DATA
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.setting_list import Setting, all_settings, settings_with_options
from fedbus.agents.core.schemas.setting_tables import flat, nested, tables_merged
from fedbus.agents.core.strategies.registry import built_in
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.artifacts.manifest import MANIFEST_NAME as ARTIFACTS_MANIFEST
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.errors import PartitionError
from fedbus.preparing.checks.unused_examples import unused_in
from fedbus.preparing.models.new_head import has_new_linear_head
from fedbus.preparing.models.recommended import recommended_settings
from fedbus.preparing.preparer import RunPreparer
from fedbus.preparing.server_data import has_imbalanced_labels
from fedbus.requests.data_defaults import PARTITION_PATHS, PartitionChoice, partition_for, partition_of_all
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.parsing import RunFileError
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import STORED_OBJECTS, PreparedRun, resolve_and_check
from fedbus.requests.run_toml import settings_toml
from fedbus.requests.sources import RunObjects, RunSources, objects_of
from fedbus.runs.models import BEST, NEWEST, RoundChoice

Basis = RunStarted | RunSources | None
"""Source of a form's defaults, data and model: an earlier run, folders, or None for the bundled data and model."""
_SCHEMES = (RunSources.partition, "iid", "dirichlet:0.3", "shards:2")
"""The partitions that the form always offers. The first is the default."""
_NO = "no"
_YES = "yes"
_PROTECT = "protection.enabled"
MODELS: Mapping[str, RoundChoice] = {"its base model": 0, "its best model": BEST, "its newest model": NEWEST}
"""The models of an earlier run that a new run can begin with, by their texts in the form."""


@dataclass(frozen=True)
class Field:
    """A setting in the form.

    Attributes:
        name: the path of the setting, such as ``quorum.fraction``.
        option: the equivalent option of ``fedbus run start``.
        value: the default. An empty value leaves the setting out.
        more: whether the form has this field among its advanced settings, under the heading ``group``.
    """

    name: str
    option: str
    label: str
    help: str
    value: str
    kind: Literal["number", "choice", "text"]
    choices: tuple[str, ...] = ()
    more: bool = False
    group: str = ""


BEGINS_WITH = Field(
    name="begins_with",
    option="--round",
    label="Start from",
    help="Model of that run from which the new run starts.",
    value=next(iter(MODELS)),
    kind="choice",
    choices=tuple(MODELS),
)
"""The field that selects the model of another run from which a new one starts.

It is not a setting, so ``read_form`` ignores it. Its caller sets ``base_model`` of the argument ``basis`` to the
selected model instead."""


@dataclass(frozen=True)
class FormResult:
    """The run that a form describes, or the form's problems by field name.

    A problem that does not belong to one field has an empty name. ``notices`` are for the operator of a valid run.
    """

    run: PreparedRun | None
    problems: Mapping[str, str] = dataclasses.field(default_factory=dict)
    notices: Sequence[Notice] = ()


@dataclass(frozen=True)
class LabelledSources(RunSources):
    """Folders with data and model, and the labeller of their runs as in the option ``--labeller``."""

    labeller: str = "truth"
    has_own_classes: bool = False


def fields(basis: Basis = None) -> tuple[Field, ...]:
    """Return the fields in the order of the form, with their defaults.

    Raises:
        DatasetError: ``basis`` names a folder without a dataset.
    """
    settings = [setting for setting in settings_with_options() if not setting.why_no_form]
    # ``first_screen`` is the position among the main fields, from 1. Advanced settings have 0, and come last.
    settings.sort(key=lambda setting: (not setting.first_screen, setting.first_screen))
    if isinstance(basis, RunStarted):
        config = basis.config.model_dump(mode="json")
        # A field shows either one value or a whole table.
        values = {**dict(flat(config)), **config}
        # The earlier run's examples are already divided among its users.
        return tuple(_field(setting, values) for setting in settings if setting.path not in PARTITION_PATHS)
    if basis is None:
        return tuple(_field(setting, {}) for setting in settings)
    manifest = manifest_in(basis.users)
    # The numbers of users and examples, and the partition, get defaults that suit this dataset.
    values = partition_for(manifest, has_labeller=_has_labeller(basis)).by_path() | _option_defaults(basis)
    if isinstance(basis, LabelledSources):
        labelling = LabellingSpec.model_validate({"provider": basis.labeller})
        values |= {"labelling.provider": labelling.provider, "labelling.model": labelling.model}
    if isinstance(basis, LabelledSources) and basis.has_own_classes:
        values |= partition_of_all(manifest).by_path()
    values |= _defaults_of_model(basis) | _defaults_of_labels(basis)
    if manifest.image is None:
        settings = [setting for setting in settings if setting.path != "training.augmentations"]
    return tuple(_field(setting, values) for setting in settings)


def _has_labeller(basis: RunSources) -> bool:
    return isinstance(basis, LabelledSources) and basis.labeller != "truth"


def _defaults_of_labels(basis: RunSources) -> dict[str, str]:
    """Return the criterion that the command would choose for these labels, by path, unless that is the usual one."""
    is_imbalanced = not _has_labeller(basis) and has_imbalanced_labels(basis.users)
    return {"best_by": AUTO} if is_imbalanced else {}


def _defaults_of_model(basis: RunSources) -> dict[str, Any]:
    """Return the values of the fields whose usual defaults do not suit the model, by path."""
    has_own_classes = isinstance(basis, LabelledSources) and basis.has_own_classes
    is_built = (basis.artifacts / ARTIFACTS_MANIFEST).is_file()
    if has_own_classes or (is_built and has_new_linear_head(basis.artifacts)):
        return {"strategy": CLASS_SUMS, "rounds": 1}
    # These fields stay empty, because their defaults depend on the other settings.
    recommendations = recommended_settings(Draft(), basis.artifacts) if is_built else []
    return {recommendation.path: None for recommendation in recommendations}


def _field(setting: Setting, values: Mapping[str, Any]) -> Field:
    """Return the field of a setting. ``values`` replace the defaults of some settings, by path."""
    value = _text(setting, values.get(setting.path, setting.fixed_default))
    choices = setting.choices
    if setting.value_type is bool:
        choices = (_NO, _YES)
    elif setting.path == "strategy":
        choices = tuple(built_in())
    elif setting.path == "sources.partition":
        choices = _SCHEMES
    help_text = f"{setting.help} Default: {setting.default_text}." if setting.default_text else setting.help
    if choices == _SCHEMES:
        help_text += " The command takes further schemes and values than this list."
    if setting.is_repeated:
        # Such a setting has several entries, and its option is given once for each.
        help_text += f" Write {setting.metavar}, with spaces between several."
    if choices and value not in choices:
        # A default can be missing from the list: the partition by-user, the operator's own strategy, or an empty text
        # if the model decides.
        choices = (value, *choices)
    kind: Literal["number", "choice", "text"] = "text"
    if choices:
        kind = "choice"
    elif setting.value_type in (int, float):
        kind = "number"
    return Field(
        name=setting.path,
        option=setting.option,
        label=setting.label,
        help=help_text,
        value=value,
        kind=kind,
        choices=choices,
        more=not setting.first_screen,
        group=setting.group or "",
    )


def _text(setting: Setting, value: Any) -> str:
    """Return the value of a setting as the text of its field."""
    if setting.value_type is bool:
        return _YES if value else _NO
    if isinstance(value, Mapping):
        words = [f"{name}={json.dumps(inner)}" for name, inner in value.items() if inner is not None]
        if not setting.is_table:
            return shlex.join(words)
        # A table is written as its bare first value, and then NAME=VALUE pairs. For an attack, that value is its kind.
        return ",".join([next(iter(value.values())), *words[1:]])
    if isinstance(value, list):
        return shlex.join(value)
    return "" if value is None else str(setting.written(value))


def _option_defaults(sources: RunSources) -> dict[str, Any]:
    """Return those defaults for own data and their model that the form shows as numbers, by path."""
    # A model that fedbus suggests may still be built while the form is shown. It always has one epoch.
    is_built = (sources.artifacts / ARTIFACTS_MANIFEST).is_file()
    epochs = load_manifest(sources.artifacts, verify=False).epochs if is_built else 1
    return {"labelling.error_rate": 0, "training.epochs": epochs}


def read_form(texts: Mapping[str, str], basis: Basis = None) -> FormResult:
    """Validate a form.

    Args:
        texts: the entered texts by field name. Missing fields have their default values.
    """
    try:
        shown = fields(basis)
        accepted = (*shown, BEGINS_WITH) if isinstance(basis, RunStarted) else shown
        if unknown := sorted(texts.keys() - {field.name for field in accepted}):
            return FormResult(None, {unknown[0]: "there is no such setting"})
        tables = {}
        if isinstance(basis, RunStarted):
            # None removes a table that the earlier run may have had.
            tables = nested(dict.fromkeys(_unused_tables(shown, texts)))
        for field, text in _chosen(shown, texts, basis).items():
            try:
                tables = tables_merged(tables, _as_tables(field, text))
            except ValueError as error:
                return FormResult(None, {field.name: str(error).replace(field.option, "this field")})
        return FormResult(_run_of_form(Draft(tables), basis or RunSources()))
    except PartitionError as error:
        return FormResult(None, {"users": error.message})
    except RunFileError as error:
        cause = error.__context__
        return FormResult(None, dict(_by_field(cause)) if isinstance(cause, ValidationError) else {"": error.message})
    except WrongUsageError as error:
        faulty = next((name for name in texts if error.message.startswith(f"`{name}")), "")
        return FormResult(None, {faulty: error.with_hint})
    except FedbusError as error:
        return FormResult(None, {"": error.with_hint})


def _chosen(shown: Sequence[Field], texts: Mapping[str, str], basis: Basis) -> dict[Field, str]:
    """Return the texts that become settings: all filled fields, or only the changes from an earlier run."""
    entered = _entered(shown, texts)
    if not isinstance(basis, RunStarted):
        return {field: text for field, text in entered.items() if text}
    # Unchanged fields are left out, so that settings which depend on a changed one can follow it. The strategy's
    # settings are passed even if unchanged, because the same text may now be meant for another strategy.
    always = texts.keys() & {"strategy_settings"}
    changes = {}
    for field, text in entered.items():
        if text != field.value or field.name in always:
            changes[field] = text
    return changes


def _run_of_form(draft: Draft, basis: RunStarted | RunSources) -> PreparedRun:
    """Return the run with these settings, after a check that its data can be partitioned."""
    if isinstance(basis, RunStarted):
        # The new run reuses the earlier one's stored data and model, and inherits each setting that the draft lacks.
        return resolve_and_check(draft.changed(STORED_OBJECTS.to(objects_of(basis))), earlier=basis.config)
    draft = draft.changed(ARTIFACTS.to(basis.artifacts), DATA.to(basis.users))
    run = RunPreparer().prepare(RunRequest(draft))
    config = run.config
    # Partition the data once, only to raise PartitionError if that fails. ``unused_in`` also caches its result, so the
    # gateway's event loop need not partition them again for the run's notices.
    unused_in(basis.users, PartitionChoice(config.users, config.images_per_user, run.files.partition), config.seed)
    return run


def _as_tables(field: Field, text: str) -> dict[str, Any]:
    """Return the text of a field as a setting in its tables. ``None`` stands for a value that is left out.

    Raises:
        ValueError: the entries of a repeated setting cannot be read.
    """
    setting = all_settings()[field.name]
    if not text:
        return nested({field.name: None})
    value = setting.parse(shlex.split(text) if setting.is_repeated else text)
    if isinstance(value, dict):
        # Set the field's initial entries to None first, so that deleted ones do not come back from the earlier run.
        value = dict.fromkeys(setting.parse(shlex.split(field.value))) | value
    return nested({field.name: value})


def _entered(shown: Sequence[Field], texts: Mapping[str, str]) -> dict[Field, str]:
    """Return the text of each field that has an effect."""
    unused = _unused_tables(shown, texts)
    entered = {field: _text_of(field, texts) for field in shown if all_settings()[field.name].table not in unused}
    # Changing any setting of protection turns it on, as on the command line. The switch's "no" would contradict that,
    # so it is never passed on.
    return {field: text for field, text in entered.items() if (field.name, text) != (_PROTECT, _NO)}


def _unused_tables(shown: Sequence[Field], texts: Mapping[str, str]) -> set[str]:
    """Return the paths of the optional tables that the form leaves out, such as ``asynchronous``."""
    fields_by_table: dict[str, list[Field]] = {}
    for field in shown:
        setting = all_settings()[field.name]
        if setting.is_optional:
            fields_by_table.setdefault(setting.table, []).append(field)
    return {table for table, members in fields_by_table.items() if not _is_used(members, texts)}


def _is_used(table: Sequence[Field], texts: Mapping[str, str]) -> bool:
    """Return whether the run gets the optional table that has these fields.

    It does if a setting without a default is filled in, such as the buffer of ``asynchronous``. Protection has a switch
    instead. It is used if the switch is on, or if that was off from the start and another field was changed.
    """
    switch = next((field for field in table if field.name == _PROTECT), None)
    if switch is None:
        return any(_text_of(field, texts) for field in table if all_settings()[field.name].fixed_default is None)
    if _text_of(switch, texts) != _NO:
        return True
    is_changed = any(_text_of(field, texts) not in ("", field.value) for field in table)
    return switch.value == _NO and is_changed


def _text_of(field: Field, texts: Mapping[str, str]) -> str:
    """Return the text of a field. A choice without a value has its default."""
    text = texts.get(field.name, field.value).strip()
    if not text and field.kind == "choice":
        return field.value
    return text


def _by_field(error: ValidationError) -> Iterator[tuple[str, str]]:
    """Yield the name of each faulty field, and its problem."""
    for details in error.errors(include_url=False, include_input=False):
        path = ".".join(map(str, details["loc"]))
        # The fault can be in a part of a field, as in attack.users.
        name = next((setting.path for setting in settings_with_options() if path.startswith(f"{setting.path}.")), path)
        single = ValidationError.from_exception_data(error.title, [details])  # type: ignore[list-item]
        yield name, describe_error(single).removeprefix(f"{name}: ")


def as_file(run: PreparedRun) -> str:
    """Return the equivalent run file for ``fedbus run start --config``."""
    return settings_toml(run.config, run.sources if isinstance(run.sources, RunObjects | RunSources) else None)


def as_command(name: str, texts: Mapping[str, str], basis: Basis = None) -> str:
    """Return the command that starts the same run.

    If ``basis`` is a run, the command reads the file run.toml, which must contain the text of ``as_file``.
    """
    words = ["fedbus", "run", "start", "--start-round", *(["--name", name] if name else [])]
    if isinstance(basis, RunStarted):
        return shlex.join([*words, "--config", "run.toml"])
    # The command omits each option that has its default. An empty default here makes it name the option in any case.
    defaults = {field.name: field.value for field in fields()}
    if basis is not None:
        words += ["--data", str(basis.users), "--artifacts", str(basis.artifacts)]
        # The command would choose the partition, the model's defaults and the criterion itself.
        defaults |= dict.fromkeys([*PARTITION_PATHS, *_defaults_of_model(basis), *_defaults_of_labels(basis)], "")
        defaults |= {path: str(value) for path, value in _option_defaults(basis).items()}
        if texts.get("training.select") or texts.get("training.augmentations"):
            # These two can change the model's default of epochs.
            defaults["training.epochs"] = ""
    for field, text in _entered(fields(basis), texts).items():
        setting = all_settings()[field.name]
        if text in ("", defaults[field.name]):
            continue
        if setting.value_type is bool:
            words.append(field.option)
            continue
        # An unclosed quote is a problem of the form, whose command is then not shown.
        with contextlib.suppress(ValueError):
            for entry in shlex.split(text) if setting.is_repeated else [text]:
                words += [field.option, entry]
    return shlex.join(words)
