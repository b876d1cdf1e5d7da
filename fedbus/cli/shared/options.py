"""Offer the settings of a run as options of commands."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from types import GenericAlias
from typing import Annotated, Any, get_args, get_origin

import typer

from fedbus.agents.core.schemas.run_config import MAX_ROUNDS
from fedbus.agents.core.schemas.setting_list import Setting, all_settings, settings_with_options
from fedbus.agents.core.schemas.setting_tables import nested
from fedbus.agents.core.strategies.registry import built_in
from fedbus.bus.schemas.values import MAX_USERS

_FOR_COMMANDS: Mapping[str, Mapping[str, Any]] = {
    # The declared limit is higher, for users without examples, which only the Python API can simulate.
    "users": {"limits": {"ge": 1, "le": MAX_USERS}},
    # The declared limit is a special value that means "no last round", which this option does not take.
    "rounds": {"limits": {"ge": 1, "le": MAX_ROUNDS}},
    # A value can be several names with commas. They are split and checked against the invited sites later.
    "sites": {"value_type": tuple[str, ...]},
    "quorum.fraction": {
        "limits": {"gt": 0},
        "help": f"{all_settings()['quorum.fraction'].help} A number above 1 is a count of updates.",
    },
}
"""How the options of some settings differ from their declarations, by path."""


def with_settings[C: Callable[..., Any]](
    *, without: Collection[str] = (), has_sites: bool = False, has_code: bool = False, **changes: Mapping[str, Any]
) -> Callable[[C], C]:
    """Give a command an option for each setting of a run. It receives them as ``**options``, for ``given_settings``.

    Args:
        without: the paths of settings that the command does not take.
        has_sites: whether the command can start runs whose participants keep their data. It then gets the options
            that the help lists under "Sites", "Visitors" and "Own code".
        has_code: whether it gets the options under "Own code", for custom training code, even without ``has_sites``.
        changes: attributes of ``Setting`` that differ for this command, by the name of the option.
    """
    hidden_groups = []
    if not has_sites:
        hidden_groups += ["Sites", "Visitors"]
        if not has_code:
            hidden_groups.append("Own code")

    def extend(command: C) -> C:
        signature = inspect.signature(command, eval_str=True)
        parameters = [
            parameter for parameter in signature.parameters.values() if parameter.kind != parameter.VAR_KEYWORD
        ]
        settings = [setting for setting in settings_with_options() if setting.path not in without]
        settings = [setting for setting in settings if setting.group not in hidden_groups]
        for setting in settings:
            name = _parameter(setting)
            option = option_of(setting.path, **changes.get(name, {}))
            option.rich_help_panel = setting.group
            annotation: Any = Annotated[_type(setting), option]
            default = False if setting.value_type is bool else None
            parameters.append(
                inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotation)
            )
        command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
        # Typer reads the signature, and ``FedbusCommand`` the main options.
        vars(command)["__signature__"] = inspect.Signature(parameters)
        vars(command)["main_options"] = {setting.option for setting in settings if setting.is_main}
        return command

    return extend


def option_of(path: str, **changes: Any) -> Any:
    """Return the option of a setting, which checks its value. ``changes`` replace attributes of ``Setting``."""
    setting = replace(all_settings()[path], **{**_FOR_COMMANDS.get(path, {}), **changes})

    def check(value: Any) -> Any:
        if value is None:
            return None
        if problem := setting.problem_with(_value(setting, value)):
            raise typer.BadParameter(problem)
        return value

    sentences = [setting.help]
    if path == "strategy":
        sentences.append(f"Built in: {', '.join(built_in())}.")
    if setting.is_repeated:
        sentences.append("Repeat it for several.")
    if setting.shown_default:
        sentences.append(f"Default: {setting.shown_default}.")
    # Choices and NAME=VALUE pairs are checked later, in ``given_settings``, which has its own messages for them.
    callback = None if setting.choices or get_origin(setting.value_type) is dict else check
    return typer.Option(
        setting.option, metavar=_metavar(setting), help=" ".join(sentences), callback=callback, show_default=False
    )


def _parameter(setting: Setting) -> str:
    """Return the name of the Python parameter for a setting's option, such as ``train_on`` for ``--train-on``."""
    return setting.option.removeprefix("--").replace("-", "_")


def _type(setting: Setting) -> Any:
    """Return the type to which typer converts the option. ``Setting.parse`` converts texts further."""
    if setting.is_repeated:
        # The first type argument is that of a tuple's items, or of a mapping's keys. The keys are texts, and so are
        # the NAME=VALUE entries by which a mapping is given.
        entry = get_args(setting.value_type)[0]
        if get_origin(entry) is Annotated:
            entry = get_args(entry)[0]
        return GenericAlias(list, entry) | None
    if setting.value_type is bool:
        return bool
    # A table is a setting that contains further settings. Its option is one text.
    if setting.choices or setting.is_table:
        return str | None
    return setting.value_type | None


def _metavar(setting: Setting) -> str | None:
    """Return the form of a value for the help. The reference has the limits, and an error names the broken one."""
    if setting.value_type is int:
        return "INT"
    if setting.value_type is float:
        upper = setting.limits.get("le", setting.limits.get("lt"))
        return "FRACTION" if upper == 1 else "NUMBER"
    return setting.metavar or None


def given_settings(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that are on the command line as settings, with the names of ``RunConfig``.

    Args:
        options: values by the name of their parameter. Those that are no settings are ignored.

    Raises:
        typer.BadParameter: a value is not among the choices of its option, or not ``NAME=VALUE``.
    """
    by_path = {setting.path: _value(setting, value) for setting, value in given_options(options).items()}
    # ``params`` has free names for custom training code. They bypass ``nested``, which would split them at dots.
    params = {"params": by_path.pop("params")} if "params" in by_path else {}
    return nested(by_path) | params


def given_options(options: Mapping[str, Any]) -> dict[Setting, Any]:
    """Return the settings whose options are on the command line, with their values as typer has read them."""
    values = {}
    for setting in settings_with_options():
        value = options.get(_parameter(setting))
        # An option that is left out is None, or False if it is a flag. A 0 counts.
        if value is not None and value is not False:
            values[setting] = value
    return values


def _value(setting: Setting, option_value: Any) -> Any:
    """Convert an option's value to that of its setting. Raise ``typer.BadParameter`` if it has none."""
    try:
        value = setting.parse(option_value)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    if setting.choices and setting.problem_with(value):
        choices = setting.choices
        meant = ""
        if setting.path == "labelling.provider":
            # The choice "model" is written with the model's name. A value with a slash looks like such a name alone.
            if value.startswith("model:"):
                return value
            choices = tuple("model:NAME" if choice == "model" else choice for choice in choices)
            meant = f"; did you mean model:{value}?" if "/" in value and ":" not in value else ""
        raise typer.BadParameter(
            f"{setting.option} is {', '.join(choices[:-1])} or {choices[-1]}, not {value!r}{meant}"
        )
    return value
