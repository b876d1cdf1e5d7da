"""Describe and read the dashboard's form for a new run, and return the equivalent command and run file."""

from __future__ import annotations

import dataclasses
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from pathlib import Path
from typing import Any, Literal

from pydantic import ValidationError

from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_config import (
    DEFAULT_LABEL_MODEL,
    DEFAULT_STRATEGY,
    EXAMPLE_MODEL,
    MAX_STALENESS,
    LabellingSpec,
)
from fedbus.agents.core.strategies.registry import built_in, create_strategy
from fedbus.agents.runtime.run_control.data_defaults import BY_USER, partition_for
from fedbus.agents.runtime.run_control.run_file import (
    RunFile,
    RunFileError,
    RunObjects,
    objects_of,
    run_of,
    settings_toml,
)
from fedbus.agents.runtime.run_control.run_lookup import BEST, RoundChoice
from fedbus.agents.runtime.run_control.run_setup import RunSources
from fedbus.artifacts.manifest import MANIFEST_NAME as ARTIFACTS_MANIFEST
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import MANIFEST_NAME, Dataset, load_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.partition import partition

Kind = Literal["number", "choice", "text"]


@dataclass(frozen=True)
class Field:
    """A setting in the form.

    Attributes:
        name: the setting in a run file, such as ``quorum.fraction``.
        option: the equivalent option of ``fedbus run start``.
        value: the default. An empty value leaves the setting out.
        more: whether the form hides this field under further settings.
    """

    name: str
    option: str
    label: str
    help: str
    value: str
    kind: Kind = "number"
    choices: tuple[str, ...] = ()
    more: bool = False


def fields() -> tuple[Field, ...]:
    """Return all fields in the order of the form."""
    return (
        Field("users", "--users", "Users", "Number of simulated users.", "100"),
        Field("images_per_user", "--examples", "Examples", "Examples per user.", "20"),
        Field(
            "rounds", "--rounds", "Rounds", "Number of rounds. Each round aggregates updates into a new model.", "10"
        ),
        Field(
            "strategy",
            "--strategy",
            "Strategy",
            "Aggregation strategy. fedavg averages the updates. anchored also keeps the model near its start.",
            DEFAULT_STRATEGY,
            "choice",
            tuple(built_in()),
        ),
        Field(
            "quorum.fraction",
            "--quorum",
            "Quorum",
            "Fraction of a round's users whose updates close it, up to 1.",
            "1.0",
        ),
        Field(
            "quorum.deadline_s",
            "--deadline",
            "Deadline",
            "Seconds after which a round without its quorum is extended. By default, it fails after three such periods "
            "in a row without any progress of a client.",
            "300.0",
        ),
        Field(
            "fraction",
            "--fraction",
            "Fraction",
            "Fraction of the users that each round selects, up to 1.",
            "1.0",
            more=True,
        ),
        Field(
            "quorum.grace_s",
            "--grace",
            "Grace",
            "Seconds to wait for further updates after the quorum.",
            "0.0",
            more=True,
        ),
        Field(
            "asynchronous.buffer",
            "--buffer",
            "Buffer",
            "Train asynchronously: make a new model from this many updates, without waiting for slow clients.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.period_s",
            "--period",
            "Period",
            "Train asynchronously: make a new model after this many seconds from the updates so far.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.staleness_exponent",
            "--staleness-exponent",
            "Staleness exponent",
            "With a buffer or period: an update that is T models old is multiplied by (1 + T)^-exponent. Default: 0.5.",
            "",
            more=True,
        ),
        Field(
            "asynchronous.max_staleness",
            "--max-staleness",
            "Largest staleness",
            f"With a buffer or period: reject updates that are more models old. Default: {MAX_STALENESS}.",
            "",
            more=True,
        ),
        Field("seed", "--seed", "Seed", "Random seed.", "0", more=True),
        Field(
            "labelling.provider",
            "--labeller",
            "Labeller",
            "truth uses the dataset's labels, model an image classifier, openai a vision model, recorded a file.",
            "truth",
            "choice",
            ("truth", "model", "recorded", "openai"),
            more=True,
        ),
        Field(
            "labelling.model",
            "--label-model",
            "Model that labels",
            f"With the labeller model: a name on the Hugging Face hub, such as {EXAMPLE_MODEL}.",
            DEFAULT_LABEL_MODEL,
            "text",
            more=True,
        ),
        Field(
            "labelling.error_rate",
            "--label-noise",
            "Wrong labels",
            "Fraction of labels replaced by wrong ones, with the labeller truth.",
            "0.05",
            more=True,
        ),
        Field(
            "training.learning_rate",
            "--learning-rate",
            "Learning rate",
            "Learning rate of round 1. Default: that of the model.",
            "",
            more=True,
        ),
        Field(
            "training.learning_rate_decay",
            "--learning-rate-decay",
            "Learning rate decay",
            "Multiply the learning rate by this after every round.",
            "0.85",
            more=True,
        ),
        Field("training.epochs", "--epochs", "Epochs", "Local epochs that a client trains per task.", "1", more=True),
        Field(
            "training.augmentations",
            "--augmentations",
            "Augmented copies",
            "Augmented copies of each misclassified image that is trained on. Default: 6.",
            "",
            more=True,
        ),
        Field(
            "training.encoding",
            "--encoding",
            "Encoding",
            "Encoding of uploaded updates: float32, float16, int8 or topk:FRACTION.",
            "float32",
            "text",
            more=True,
        ),
        Field(
            "clip_to_median",
            "--clip-to-median",
            "Clip to median",
            "Scale down updates whose L2 norm exceeds this multiple of the round's median. Use 1.5 if you do not "
            "trust all clients. Empty: never.",
            "",
            more=True,
        ),
        Field(
            "max_update_norm",
            "--max-update-norm",
            "Largest norm",
            "Reject updates with a larger L2 norm. Empty: accept any.",
            "",
            more=True,
        ),
    )


PARTITION_FIELDS = ("users", "images_per_user")
"""Fields that the form omits if the new run uses the data of another run, because it then has the same partition."""


BEGINS_WITH = "begins_with"
"""Name of the field that selects the model of another run from which a new one starts.

It is not a setting, so ``read_form`` does not accept it. Its caller sets ``base_model`` of the
argument ``like`` to the selected model instead."""
MODELS: Mapping[str, RoundChoice] = {"its base model": 0, "its best model": BEST, "its newest model": None}


def field_of_model() -> Field:
    """Return the field that selects the model of another run from which the new one starts."""
    base, *_ = MODELS
    return Field(
        BEGINS_WITH,
        "--round",
        "Start from",
        "Model of that run from which the new run starts.",
        base,
        "choice",
        tuple(MODELS),
    )


@dataclass(frozen=True)
class FormResult:
    """The run that a form describes, or the form's problems by field name.

    A problem that does not belong to one field has an empty name.
    """

    run: RunFile | None
    problems: Mapping[str, str] = dataclasses.field(default_factory=dict)


@dataclass(frozen=True)
class LabelledSources(RunSources):
    """Folders with data and model, and the labeller of their runs as in the option ``--labeller``."""

    labeller: str = "truth"


PARTITION = "sources.partition"
"""Name of the field that distributes the examples of own data to users."""
_CLOSING = {"buffer", "period_s"}
"""Settings of the table ``asynchronous`` of which a run needs at least one."""
_IMAGES_ONLY = ("training.augmentations",)
"""Fields that have no effect on other data than images."""


def fields_for(sources: RunSources) -> tuple[Field, ...]:
    """Return the fields for data that were prepared for this run, with fitting numbers of users and examples.

    Raises:
        DatasetError: there is no dataset.
    """
    manifest = _dataset(sources.users).manifest
    fitting = partition_for(manifest)
    values = {
        "users": str(fitting.users),
        "images_per_user": str(fitting.examples),
        "labelling.error_rate": "0",
        "training.epochs": _epochs(sources),
    }
    if isinstance(sources, LabelledSources):
        labelling = LabellingSpec.model_validate({"provider": sources.labeller})
        values |= {"labelling.provider": labelling.provider, "labelling.model": labelling.model}
    schemes = ("in-order", "dirichlet:0.3", "shards:2")
    partition_field = Field(
        PARTITION,
        "--partition",
        "Partition",
        "by-user: one user for each owner in the data. in-order: random examples for each user. dirichlet and shards: "
        "users with different classes.",
        fitting.partition,
        "choice",
        (BY_USER, *schemes) if fitting.partition == BY_USER else schemes,
    )
    shown = [
        replace(field, value=values.get(field.name, field.value))
        for field in fields()
        if manifest.image is not None or field.name not in _IMAGES_ONLY
    ]
    return (*shown[:2], partition_field, *shown[2:])


def _epochs(sources: RunSources) -> str:
    """Return the default number of local epochs for the model.

    A model that fedbus suggests may still be built while the form is shown. It always has one epoch.
    """
    if not (sources.artifacts / ARTIFACTS_MANIFEST).is_file():
        return "1"
    return str(load_manifest(sources.artifacts, verify=False).epochs)


def filled_from(started: RunStarted) -> tuple[Field, ...]:
    """Return the fields with the settings of an existing run, except those of its partition."""
    config = started.config.model_dump(mode="json")
    return tuple(
        replace(field, value=_text(_at(config, field.name))) for field in fields() if field.name not in PARTITION_FIELDS
    )


def read_form(texts: Mapping[str, str], like: RunStarted | RunSources | None = None) -> FormResult:
    """Validate a form. Missing fields have their default values.

    Args:
        texts: the entered texts by field name.
        like: start event of a run from which the new one takes its data, model and other settings, or folders with data
            and model. Default: the bundled data and model.
    """
    earlier = like if isinstance(like, RunStarted) else None
    sources = like if isinstance(like, RunSources) else RunSources()
    content: dict[str, Any] = {}
    try:
        known = _fields_like(like)
        if unknown := sorted(texts.keys() - {field.name for field in known}):
            return FormResult(None, {unknown[0]: "there is no such setting"})
        if earlier is not None:
            content = earlier.config.model_dump(mode="json", exclude_none=True)
            content["objects"] = objects_of(earlier).model_dump()
        elif like is not None:
            content["sources"] = {"artifacts": sources.artifacts, "data": sources.users}
        for field in known:
            _put(content, field.name, _text_of(field, texts))
        if not content["asynchronous"].keys() & _CLOSING:
            # The other settings of this table have no effect in a synchronous run.
            del content["asynchronous"]
        if earlier is not None and content["strategy"] != earlier.config.strategy:
            content.pop("strategy_settings", None)
        run = run_of(content, Path())
        check_settings(run.config)
        # The event run.started contains all settings of the strategy, including its defaults.
        strategy_settings = create_strategy(run.config.strategy, run.config.strategy_settings).model_dump()
        run = replace(run, config=run.config.model_copy(update={"strategy_settings": strategy_settings}))
    except RunFileError as error:
        cause = error.__context__
        if not isinstance(cause, ValidationError):
            return FormResult(None, {"": error.message})
        return FormResult(None, dict(_by_field(cause)))
    except FedbusError as error:
        return FormResult(None, {"": f"{error.message} ({error.hint})" if error.hint else error.message})
    if isinstance(run.sources, RunSources):
        config, scheme = run.config, run.sources.partition
        try:
            partition(_dataset(sources.users), config.users, config.images_per_user, scheme, seed=config.seed)
        except PartitionError as error:
            return FormResult(None, {"users": error.message})
    return FormResult(run)


def _text_of(field: Field, texts: Mapping[str, str]) -> str:
    """Return the text of a field. A choice without a value has its default."""
    text = texts.get(field.name, field.value).strip()
    return text or (field.value if field.kind == "choice" else "")


def _fields_like(like: RunStarted | RunSources | None) -> tuple[Field, ...]:
    if like is None:
        return fields()
    return filled_from(like) if isinstance(like, RunStarted) else fields_for(like)


def _dataset(folder: Path) -> Dataset:
    """Open a dataset folder. Reading its manifest again for each change of the form would be slow."""
    changed = (folder / MANIFEST_NAME).stat().st_mtime_ns if (folder / MANIFEST_NAME).exists() else 0
    return _open_dataset(folder, changed)


@lru_cache(maxsize=4)
def _open_dataset(folder: Path, changed: int) -> Dataset:
    return load_dataset(folder, verify=False)


def as_file(run: RunFile) -> str:
    """Return the equivalent run file for ``fedbus run start --config``."""
    return settings_toml(run.config, run.sources if isinstance(run.sources, RunObjects | RunSources) else None)


def as_command(name: str, texts: Mapping[str, str], like: RunStarted | RunSources | None = None) -> str:
    """Return the command that starts the same run.

    If ``like`` is a run, the command reads the file run.toml, which must contain the text of ``as_file``.
    """
    words = ["fedbus", "run", "start", "--start-round", *(["--name", name] if name else [])]
    if isinstance(like, RunStarted):
        return shlex.join([*words, "--config", "run.toml"])
    defaults = {field.name: field.value for field in fields()}
    if like is not None:
        words += ["--data", str(like.users), "--artifacts", str(like.artifacts)]
        defaults |= {
            PARTITION: RunSources.partition,
            "labelling.error_rate": "0",
            "training.epochs": _epochs(like),
        }
    is_asynchronous = any(texts.get(f"asynchronous.{name}", "").strip() for name in _CLOSING)
    for field in _fields_like(like):
        text = _text_of(field, texts)
        if field.name.startswith("asynchronous.") and not is_asynchronous:
            continue
        if text:
            words += [field.option, text] if text != defaults[field.name] else []
        elif field.value and not _value_if_empty(field.name):
            # An empty field turns this limit off. On the command line, 0 does.
            words += [field.option, "0"]
    return shlex.join(words)


@cache
def _value_if_empty(name: str) -> str:
    """Return the value that ``read_form`` gives a setting whose field is empty. It is empty for a limit that is off."""
    run = read_form({name: ""}).run
    return "" if run is None else _text(_at(run.config.model_dump(mode="json"), name))


def _by_field(error: ValidationError) -> Iterator[tuple[str, str]]:
    for details in error.errors(include_url=False, include_input=False):
        name = ".".join(map(str, details["loc"]))
        single = ValidationError.from_exception_data(error.title, [details])  # type: ignore[list-item]
        yield name, describe_error(single).removeprefix(f"{name}: ")


def _at(content: Mapping[str, Any], path: str) -> object:
    value: Any = content
    for part in path.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return value


def _text(value: object) -> str:
    return "" if value is None else str(value)


def _put(content: dict[str, Any], path: str, text: str) -> None:
    *tables, name = path.split(".")
    for table in tables:
        content = content.setdefault(table, {})
    if text:
        content[name] = text
    else:
        content.pop(name, None)
