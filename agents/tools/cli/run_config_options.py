"""Turn the options of a run into its config, or into settings of a run file."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import reduce
from pathlib import Path
from typing import Any, NamedTuple, get_args

import typer
from pydantic import ValidationError

from fedbus.agents.core.rounds.settings import check_settings, with_defaults
from fedbus.agents.core.schemas.attacks import NO_ATTACK, AttackSpec
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.run_config import (
    DEFAULT_STRATEGY,
    LEARNING_RATE_DECAY,
    AsynchronousSpec,
    LabellingSpec,
    QuorumSpec,
    RunConfig,
    Select,
    TrainingSpec,
)
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.labeller.costs import shutdown_notice
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.bundled_files import is_sample
from fedbus.agents.runtime.location import read_site
from fedbus.agents.runtime.run_control.data_defaults import (
    BY_USER,
    artifacts_for,
    partition_for,
    users_in,
    without_held_out,
)
from fedbus.agents.runtime.run_control.run_file import config_value, defaults_of, describe_defaults, with_absolute_model
from fedbus.agents.runtime.run_control.run_lookup import BEST, RoundChoice
from fedbus.agents.tools.cli.console import console, print_notice
from fedbus.agents.tools.cli.options import DATA, LABEL_MODEL
from fedbus.agents.tools.cli.progress_bar import stages
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.dataset import load_dataset
from fedbus.data.splits import note_common_users

LABELLERS = ("truth", "recorded", "openai", "model")


class DataOptions(NamedTuple):
    """The options of a run that depend on its data."""

    artifacts: Path
    users: int
    examples: int
    partition: str


def fit_to_data(
    context: typer.Context, data: Path, options: DataOptions, *, artifacts: Path | None = None
) -> DataOptions:
    """Return options that fit the dataset ``--data``. Options on the command line are kept.

    Without ``--artifacts``, a model is built if the default one does not fit. Without ``--data``, nothing changes.

    Args:
        artifacts: a model that was built for the dataset.

    Raises:
        FedbusError: the dataset is missing or damaged, or no model can be built for it.
    """
    if not is_given(context, "data"):
        return options
    given = {name: value if is_given(context, name) else None for name, value in options._asdict().items()}
    dataset = load_dataset(data, verify=False).manifest
    if (held_out := context.params.get("held_out")) and (owners := users_in(dataset)):
        note_common_users(owners, users_in(load_dataset(Path(held_out), verify=False).manifest), print_notice)
    if given["users"] != 0:
        chosen = partition_for(dataset, users=given["users"], examples=given["examples"], partition=given["partition"])
        if chosen.partition in (BY_USER, "by-folder"):
            chosen = chosen._replace(users=without_held_out(asked := chosen.users, dataset, data))
            if chosen.users < asked:
                print_notice(
                    f"{chosen.users} users train instead of {asked}, because the others are held out; to train all, "
                    "prepare the data with --split within-users"
                )
        if chosen != options[1:]:
            console.print(f"{data} has {number_of(len(dataset.images), 'examples')}: {chosen}", soft_wrap=True)
            options = options._replace(**chosen._asdict())
    if artifacts is not None:
        options = options._replace(artifacts=artifacts)
    elif given["artifacts"] is None:
        with stages() as stage:
            folder = artifacts_for(data, report=lambda line: console.print(line, soft_wrap=True), stage=stage)
        options = options._replace(artifacts=folder)
    return options


def make_config(
    *,
    artifacts: Path,
    users: int,
    images: int,
    rounds: int,
    seed: int,
    quorum: float,
    data: Path = DATA,
    fraction: float = 1.0,
    labeller: str = "truth",
    label_model: str = LABEL_MODEL,
    label_noise: float | None = None,
    learning_rate: float | None = None,
    learning_rate_decay: float = LEARNING_RATE_DECAY,
    epochs: int | None = None,
    augmentations: int | None = None,
    select: str | None = None,
    batch_size: int | None = None,
    time_limit: float | None = None,
    momentum: float = 0.0,
    weight_decay: float = 0.0,
    proximal: float = 0.0,
    personal: Sequence[str] | None = None,
    ditto: float = 0.0,
    stragglers: float | None = None,
    drop_stragglers: bool = False,
    held_back: float = 0.0,
    attack: str | None = None,
    encoding: str = "float32",
    deadline: float = 300.0,
    grace: float = 0.0,
    buffer: int | None = None,
    period: float | None = None,
    staleness_exponent: float | None = None,
    max_staleness: int | None = None,
    max_update_norm: float | None = None,
    over_norm: str = "refuse",
    clip_to_median: float = 0.0,
    strategy: str | None = None,
    strategy_set: Sequence[str] | None = None,
) -> RunConfig:
    """Return the run config for these options. It includes the defaults of the strategy's options.

    Raises:
        typer.BadParameter: an option has an invalid value that typer does not detect.
        FedbusError: the strategy, one of its options or the encoding is unknown, or two options contradict each other.
    """
    labelling = parse_labeller(labeller, label_model, label_noise if labeller == "truth" else 0.0)
    chosen, norm_action = config_value("select", select), config_value("over_norm", over_norm)
    if chosen not in (None, *get_args(Select)):
        raise typer.BadParameter(f"--train-on is misclassified or all, not {select!r}")
    if norm_action not in ("refuse", "clip"):
        raise typer.BadParameter(f"--norm-action is reject or clip, not {over_norm!r}")
    if quorum > 1 and quorum != int(quorum):
        raise typer.BadParameter("--quorum is a fraction up to 1, or a whole number of updates")
    if quorum > users:
        raise typer.BadParameter(f"--quorum {quorum:g} is more than the run's {users} users")
    if drop_stragglers and stragglers is None:
        raise typer.BadParameter("--drop-stragglers needs --stragglers")
    manifest = load_manifest(artifacts, verify=False)
    training = _given(
        epochs=epochs,
        augmentations=augmentations,
        select=chosen,
        batch_size=batch_size,
        time_limit_s=time_limit,
        learning_rate=learning_rate,
        learning_rate_decay=learning_rate_decay,
        encoding=encoding,
        momentum=momentum,
        weight_decay=weight_decay,
        proximal=proximal,
        personal=personal,
        ditto=ditto,
        stragglers=None if stragglers is None else {"fraction": stragglers, "drop": drop_stragglers},
    )
    defaults = defaults_of(manifest, training)
    if note := describe_defaults(manifest, defaults):
        console.print(note, soft_wrap=True)
    strategy = strategy or DEFAULT_STRATEGY
    settings = create_strategy(strategy, parse_settings(strategy_set or ())).model_dump()
    asynchronous = _given(
        buffer=buffer, period_s=period, staleness_exponent=staleness_exponent, max_staleness=max_staleness
    )
    config = RunConfig(
        seed=seed,
        rounds=rounds,
        users=users,
        images_per_user=images,
        fraction=fraction,
        kind=manifest.kind,
        quorum=QuorumSpec(fraction=quorum if quorum <= 1 else quorum / users, deadline_s=deadline, grace_s=grace),
        labelling=labelling,
        training=TrainingSpec.model_validate(training | defaults),
        max_update_norm=max_update_norm,
        over_norm=norm_action,
        clip_to_median=clip_to_median or None,
        held_back=held_back,
        attack=parse_attack(attack),
        strategy=strategy,
        strategy_settings=settings,
        asynchronous=AsynchronousSpec.model_validate(asynchronous) if asynchronous else None,
    )
    check_settings(config)
    warn_of_shutdown(config)
    return with_defaults(config, sample=is_sample(data))


def parse_labeller(labeller: str, model: str = LABEL_MODEL, noise: float | None = None) -> LabellingSpec:
    """Parse the value of ``--labeller``.

    Raises:
        typer.BadParameter: there is no such labeller.
    """
    if labeller not in LABELLERS and not labeller.startswith("model:"):
        meant = f"; did you mean model:{labeller}?" if "/" in labeller and ":" not in labeller else ""
        raise typer.BadParameter(f"--labeller is truth, model:NAME, recorded or openai, not {labeller!r}{meant}")
    try:
        spec = LabellingSpec.model_validate(_given(provider=labeller, model=model, error_rate=noise))
    except ValidationError as error:
        raise typer.BadParameter(describe_error(error), param_hint="'--labeller'") from None
    return with_absolute_model(spec, Path())


def warn_of_shutdown(config: RunConfig) -> None:
    """Print a warning if OpenAI has shut down, or will shut down, the model that labels this run."""
    if config.labelling.provider != "openai":
        return
    if notice := shutdown_notice(config.labelling.model, LabellerSettings()):
        typer.echo(f"{notice} (--label-model)", err=True)


def _given(**settings: object) -> dict[str, object]:
    """Return the settings that have a value. The others get their defaults later."""
    return {name: value for name, value in settings.items() if value is not None}


_SETTINGS = {
    "users": "users",
    "examples": "images_per_user",
    "rounds": "rounds",
    "seed": "seed",
    "fraction": "fraction",
    "quorum": "quorum.fraction",
    "deadline": "quorum.deadline_s",
    "grace": "quorum.grace_s",
    "buffer": "asynchronous.buffer",
    "period": "asynchronous.period_s",
    "staleness_exponent": "asynchronous.staleness_exponent",
    "max_staleness": "asynchronous.max_staleness",
    "labeller": "labelling.provider",
    "label_model": "labelling.model",
    "label_noise": "labelling.error_rate",
    "learning_rate": "training.learning_rate",
    "learning_rate_decay": "training.learning_rate_decay",
    "epochs": "training.epochs",
    "augmentations": "training.augmentations",
    "train_on": "training.select",
    "batch_size": "training.batch_size",
    "time_limit": "training.time_limit_s",
    "momentum": "training.momentum",
    "weight_decay": "training.weight_decay",
    "proximal": "training.proximal",
    "personal": "training.personal",
    "ditto": "training.ditto",
    "stragglers": "training.stragglers.fraction",
    "drop_stragglers": "training.stragglers.drop",
    "held_back": "held_back",
    "attack": "attack",
    "encoding": "training.encoding",
    "max_update_norm": "max_update_norm",
    "norm_action": "over_norm",
    "clip_to_median": "clip_to_median",
    "strategy": "strategy",
    "strategy_set": "strategy_settings",
    "artifacts": "sources.artifacts",
    "data": "sources.data",
    "held_out": "sources.held_out",
    "partition": "sources.partition",
    "site": "sources.sites",
}
"""For each parameter of ``run start``, its setting in a run file."""


def given_settings(context: typer.Context, users: int) -> dict[str, Any]:
    """Return the options that are given on the command line, as settings of a run file.

    Args:
        context: the context of ``run start``.
        users: number of users if the command line has no ``--users``. Those of ``--site`` are added.
    """
    options = {name: value for name, value in context.params.items() if name in _SETTINGS and is_given(context, name)}
    if options.get("site"):
        options["users"] = options.get("users", users) + sum(
            len(read_site(Path(site)).users) for site in options["site"]
        )
    if (quorum := options.get("quorum", 0)) > 1:
        options["quorum"] = quorum / options.get("users", users)
    if "strategy_set" in options:
        options["strategy_set"] = parse_settings(options["strategy_set"])
    if options.get("clip_to_median") == 0:
        options["clip_to_median"] = None
    settings: dict[str, Any] = {}
    for name, value in options.items():
        *tables, key = _SETTINGS[name].split(".")
        reduce(lambda table, inner: table.setdefault(inner, {}), tables, settings)[key] = value
    return settings


def is_given(context: typer.Context, name: str) -> bool:
    """Return whether this parameter is given on the command line."""
    source = context.get_parameter_source(name)
    return source is not None and source.name == "COMMANDLINE"


def round_choice(text: str | None, option: str = "--round") -> RoundChoice:
    """Parse the value of ``--round``, or of another ``option`` that takes a round.

    Raises:
        typer.BadParameter: the value is neither a number nor ``best``.
    """
    if text is None or text == BEST:
        return text
    if text.isascii() and text.isdigit():
        return int(text)
    raise typer.BadParameter(f"{text!r} is neither a round number nor best", param_hint=f"'{option}'")


def parse_attack(text: str | None) -> AttackSpec | None:
    """Parse the value of ``--attack``.

    Raises:
        typer.BadParameter: the attack or one of its settings does not exist, or has an invalid value.
    """
    try:
        return None if text in (None, NO_ATTACK) else AttackSpec.model_validate(text)
    except ValidationError as error:
        raise typer.BadParameter(describe_error(error, part="setting"), param_hint="'--attack'") from None


def parse_settings(texts: Sequence[str]) -> dict[str, bool | int | float | str]:
    """Parse ``NAME=VALUE`` texts. Numbers, ``true`` and ``false`` are converted, and other values stay text.

    Raises:
        typer.BadParameter: a text is not of this form, or a name occurs twice.
    """
    settings: dict[str, bool | int | float | str] = {}
    for text in texts:
        name, equals, value = text.partition("=")
        if not (name and equals):
            raise typer.BadParameter(f"--strategy-set takes NAME=VALUE, not {text!r}")
        if name in settings:
            raise typer.BadParameter(f"--strategy-set has {name} more than once")
        settings[name] = _value(value)
    return settings


def _value(text: str) -> bool | int | float | str:
    if text in ("true", "false"):
        return text == "true"
    for kind in (int, float):
        with contextlib.suppress(ValueError):
            return kind(text)
    return text
