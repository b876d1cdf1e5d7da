"""Adapt typer's commands and groups to what every command of fedbus needs.

- A command's module is imported only when the command is used, so that the others start fast (``lazy``).
- ``--help`` fits on a screen, and ``--help-all`` has everything (``help_screens.py``).
- An error names a setting by its key in backticks, which is replaced by the running command's option (``spelled``).

A command's function can carry attributes, which decorators such as ``with_settings`` set: ``main_options`` for the
short help, and the ``claimed_parameter`` of ``claims``.
"""

from __future__ import annotations

from collections import UserDict
from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup
from typer.main import get_command, get_group

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.folder_listing import MAX_DEPTH
from fedbus.bus.process.folder_locks import claimed
from fedbus.bus.process.installation import check_single_version
from fedbus.bus.process.server_features import has_server_features, require_server_features
from fedbus.cli.shared.help_screens import first_sentence, option_row, print_command_help, print_help
from fedbus.cli.shared.token_options import added_options, applied_options

SITE_MODULES = frozenset(
    {
        *(f"fedbus.cli.sites.{name}" for name in ("helper", "site", "site_audit", "site_join", "site_studies")),
        *(f"fedbus.cli.results.{name}" for name in ("model", "predict")),
        "fedbus.cli.datasets.review",
    }
)
"""The modules with the commands of sites and helpers. All others need ``has_server_features``."""
_available_options: ContextVar[frozenset[str]] = ContextVar("available_options", default=frozenset())
"""The options of the running command. ``FedbusCommand.invoke`` sets them for ``spelled``."""


def spelled(text: str) -> str:
    """Return a message with the running command's options in place of the keys of their settings."""
    if "`" not in text:
        return text
    # Imported here, because it loads pydantic, which some commands do not need.
    from fedbus.agents.core.schemas.spelling import as_options

    return as_options(text, _available_options.get())


def claims[F: Callable[..., None]](parameter: str) -> Callable[[F], F]:
    """Return a decorator for a command that is refused while another one writes into the folder of this parameter."""

    def decorate(command: F) -> F:
        vars(command)["claimed_parameter"] = parameter
        return command

    return decorate


def _help_all_option() -> Any:
    """Return the hidden option ``--help-all``. It is taken from a dummy command that declares it."""

    def show(ctx: Any, _: Any, is_wanted: bool) -> None:
        # Parsing is resilient during shell completion, which must print no help.
        if is_wanted and not ctx.resilient_parsing:
            ctx.command.format_help(ctx, None, everything=True)
            raise typer.Exit

    def declaration(help_all: Annotated[bool, typer.Option("--help-all", hidden=True, is_eager=True)] = False) -> None:
        """Declare the option in the only way that all versions of typer have."""

    app = typer.Typer(add_completion=False)
    app.command()(declaration)
    (option,) = get_command(app).params
    option.callback = show
    option.expose_value = False
    return option


_HELP_ALL = _help_all_option()


class FedbusGroup(TyperGroup):
    """The class of every group of commands. Its ``--help`` has one sentence for each, and ``--help-all`` has all."""

    def get_params(self, ctx: Any) -> list[Any]:
        """Add ``--help-all``."""
        options: list[Any] = super().get_params(ctx)
        # Typer's own flags, such as --help, default to None. It would load pydantic to check that value, which takes a
        # third of the time of a command's help.
        for option in options:
            if getattr(option, "is_flag", False) and option.default is None:
                option.default = False
        return [*options, _HELP_ALL]

    def format_help(self, ctx: Any, formatter: Any, *, everything: bool = False) -> None:
        """Print each command with its first sentence, below its heading."""
        sections: dict[str, list[tuple[str, str]]] = {}
        for name in self.list_commands(ctx):
            command: Any = self.get_command(ctx, name)
            if not command.hidden:
                heading = command.rich_help_panel if isinstance(command.rich_help_panel, str) else "Commands"
                sections.setdefault(heading, []).append((name, first_sentence(command.help or "")))
        options = {"Options": [option_row(option, ctx) for option in self.params]} if self.params else {}
        print_help(self, ctx, sections | options)


class SitesPart(FedbusGroup):
    """The part of a group that sites have. Any other command is refused for lack of the whole fedbus."""

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Return the command, or a stand-in for it."""
        return super().get_command(ctx, cmd_name) or _refusing_command(cmd_name)


class FedbusCommand(TyperCommand):
    """The class of every command. It adds ``--help-all`` and the options for a token, and words the errors."""

    def __init__(self, *arguments: Any, **attributes: Any) -> None:
        super().__init__(*arguments, **attributes)
        # These are the options for a token, such as --token-file. ``applied_options`` consumes them in ``invoke``.
        self.params += added_options(self)

    def get_params(self, ctx: Any) -> list[Any]:
        """Add ``--help-all``."""
        return [*super().get_params(ctx), _HELP_ALL]

    def format_help(self, ctx: Any, formatter: Any, *, everything: bool = False) -> None:
        """Print the help."""
        print_command_help(self, ctx, getattr(self.callback, "main_options", ()), everything=everything)

    def invoke(self, ctx: Any) -> Any:
        """Run the command, and replace the keys of settings in its errors by the command's options."""
        check_single_version()
        # With --config, the settings come from a file, which uses the keys. So no option replaces them.
        options = () if ctx.params.get("config_file") else self.params
        token = _available_options.set(frozenset(name for option in options for name in option.opts))
        try:
            _check_depth(ctx.params.values())
            folder = ctx.params.get(getattr(self.callback, "claimed_parameter", ""))
            with applied_options(ctx), claimed(None if folder is None else Path(folder)):
                return super().invoke(ctx)
        except WrongUsageError as error:
            message = "; ".join(filter(None, (error.message, error.hint)))
            raise typer.BadParameter(spelled(message), ctx) from None
        except FedbusError as error:
            # The backticks in a plan's mistakes belong to its formulas.
            if error.code != "plan_invalid":
                error.args = (spelled(error.message), *error.args[1:])
            error.hint = spelled(error.hint)
            raise
        finally:
            _available_options.reset(token)


class _Commands(UserDict[str, Any]):
    """Commands by name. A value is an import path, ``module:attribute``, until the command is first looked up."""

    def __init__(self, paths: Mapping[str, Mapping[str, str]]) -> None:
        super().__init__({name: path for commands in paths.values() for name, path in commands.items()})
        self._headings = {name: heading for heading, commands in paths.items() for name in commands}

    def __getitem__(self, name: str) -> Any:
        command = super().__getitem__(name)
        if isinstance(command, str):
            self.data[name] = command = _import_command(name, command)
            command.rich_help_panel = self._headings[name]
        return command


def _can_run(path: str) -> bool:
    """Return whether the command with this import path works in this install, and on this system."""
    return path.partition(":")[0] in SITE_MODULES or has_server_features()


def _runnable_rows(
    overview: Mapping[str, Mapping[str, str]], paths: Mapping[str, Mapping[str, str]]
) -> dict[str, list[tuple[str, str]]]:
    """Return the rows of an overview by heading, without the commands that cannot run here."""
    refused: set[str] = set()
    for commands in paths.values():
        refused.update(name for name, path in commands.items() if not _can_run(path))
    sections = {}
    for heading, rows in overview.items():
        kept = [(name, text) for name, text in rows.items() if name not in refused]
        if kept:
            sections[heading] = kept
    return sections


def _import_command(name: str, path: str) -> Any:
    """Import a function as a command, or a ``Typer`` as a group of commands."""
    module, attribute = path.split(":")
    if not _can_run(path):
        return _refusing_command(name)
    target = getattr(import_module(module), attribute)
    if isinstance(target, typer.Typer):
        command: Any = get_group(_with_own_classes(target))
        command.name = name
        return command
    app = typer.Typer(add_completion=False)
    app.command(name, cls=FedbusCommand)(target)
    return get_command(app)


def _refusing_command(name: str) -> Any:
    """Return a stand-in for a command that cannot run here. It says why, whatever its arguments are."""

    def refuse(ctx: typer.Context) -> None:
        require_server_features(ctx.command_path)

    app = typer.Typer(add_completion=False)
    any_arguments = {"allow_extra_args": True, "ignore_unknown_options": True}
    app.command(name, hidden=True, add_help_option=False, context_settings=any_arguments)(refuse)
    return get_command(app)


def _with_own_classes(app: typer.Typer) -> typer.Typer:
    """Make a group, its commands and its subgroups use the classes of this module."""
    # Unless the group has chosen a class, typer has a placeholder object here.
    if not isinstance(app.info.cls, type):
        app.info.cls = FedbusGroup
    for command in app.registered_commands:
        command.cls = FedbusCommand
    for group in app.registered_groups:
        assert group.typer_instance is not None
        _with_own_classes(group.typer_instance)
    return app


def lazy(
    paths: Mapping[str, Mapping[str, str]], overview: Mapping[str, Mapping[str, str]] | None = None
) -> type[FedbusGroup]:
    """Return a class for ``typer.Typer(cls=…)`` whose commands are imported only when they are used.

    Args:
        paths: for each heading in the help, the commands by name with their import paths, ``module:attribute``.
        overview: names and descriptions by heading. ``--help`` prints these, so that it need not import any command.
            If they describe every command, ``--help-all`` does the same.
    """

    class Group(FedbusGroup):
        def __init__(self, **attributes: Any) -> None:
            super().__init__(**{**attributes, "commands": _Commands(paths)})

        def list_commands(self, ctx: Any) -> list[str]:
            return list(self.commands)

        def format_help(self, ctx: Any, formatter: Any, *, everything: bool = False) -> None:
            headings = overview or {}
            sections = _runnable_rows(headings, paths)
            described = {name for rows in headings.values() for name in rows}
            if described.issuperset(self.commands):
                print_help(self, ctx, sections)
            elif everything or overview is None:
                super().format_help(ctx, formatter)
            else:
                last_line = f"{ctx.command_path} COMMAND --help explains a command. --help-all describes all of them."
                print_help(self, ctx, sections, last_line)

    return Group


def _check_depth(values: Iterable[object]) -> None:
    """Refuse a path that is too deep, because Python creates and deletes folders by recursion."""
    for path in values:
        if isinstance(path, Path) and len(path.parts) > MAX_DEPTH:
            raise WrongUsageError(f"{Path(*path.parts[:5])}… is more than {MAX_DEPTH} folders deep")
