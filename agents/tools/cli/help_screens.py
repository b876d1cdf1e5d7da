"""Lay out the help of commands, so that it fits on one screen. ``--help-all`` has everything.

Commands, parameters and contexts are typer's. Their classes differ between its versions, so they are ``Any`` here.
"""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from rich.console import RenderableType

from fedbus.agents.tools.cli.console import console, one_line

MAX_LINES = 60
"""Lines of a command's ``--help`` in a terminal with 80 columns. Typer adds an empty one."""
MIN_COLUMNS, MAX_COLUMNS = 50, 120
_NAME_COLUMNS = 22
"""Width of the left column. The text of a longer name begins on the next line."""
Row = tuple[str, str]
"""A name and its description."""


def print_help(command: Any, context: Any, sections: Mapping[str, Iterable[Row]], last_line: str = "") -> None:
    """Print the usage and the description of a command or group, and these rows below their headings."""
    console.print(*_lines(command, context, sections, last_line), sep="\n", soft_wrap=True)


def print_command_help(command: Any, context: Any, main_options: Collection[str], *, everything: bool) -> None:
    """Print all options of a command if they fit, or with ``everything``. Otherwise print the main ones briefly.

    Args:
        main_options: options that a short help describes although they have a heading of their own.
    """
    parameters = [each for each in command.params if not each.hidden]
    sections: dict[str, list[Row]] = {}
    for each in parameters:
        heading = each.rich_help_panel or f"{each.param_type_name.capitalize()}s"
        sections.setdefault(heading, []).append(option_row(each, context))
    if everything or len(_lines(command, context, sections, "")) < MAX_LINES:
        print_help(command, context, sections)
        return
    shown = [each for each in parameters if not each.rich_help_panel or each.opts[0] in main_options]
    shown.sort(key=lambda each: (each.param_type_name != "argument", each.opts[0] not in main_options))
    while True:
        others = [each for each in parameters if each not in shown]
        topics = dict.fromkeys((each.rich_help_panel or each.opts[0]).lower() for each in others)
        last_line = "--help-all has details" + (
            f", and {len(others)} more options, on: {', '.join(topics)}." if others else "."
        )
        brief = {"Main options": [option_row(each, context, is_brief=True) for each in shown]}
        if len(shown) <= 1 or len(_lines(command, context, brief, last_line)) < MAX_LINES:
            print_help(command, context, brief, last_line)
            return
        shown.pop()


def option_row(parameter: Any, context: Any, *, is_brief: bool = False) -> Row:
    """Return the row of an option or argument. A brief one has only the first sentence and the default."""
    names, text = parameter.get_help_record(context)
    if parameter.param_type_name == "option" and parameter.is_flag:
        names = ", ".join([*parameter.opts, *parameter.secondary_opts])
    names = re.sub(r"<(\w+)( range)?>", lambda found: {"str": "TEXT"}.get(found[1], found[1].upper()), names)
    if is_brief:
        default = re.search(r"Default: [^\[]*|\[default: .*\]|\[required\]", text)
        text = f"{first_sentence(parameter.help or '')} {default[0] if default else ''}"
    return names, " ".join(text.split())


def first_sentence(text: str) -> str:
    """Return the first sentence of a help text."""
    return re.split(r"(?<=\.)\s", " ".join(text.split()), maxsplit=1)[0]


def _lines(command: Any, context: Any, sections: Mapping[str, Iterable[Row]], last_line: str) -> list[RenderableType]:
    usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
    lines: list[RenderableType] = [one_line(("Usage:", "bold"), f" {usage}")]
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        lines += ["", *_wrapped(paragraph)]
    for heading, section in sections.items():
        rows = list(section)
        indent = min(max(len(name) for name, _ in rows), _NAME_COLUMNS) + 4
        lines += ["", one_line((f"{heading}:", "bold"))]
        for name, text in rows:
            first, *rest = ([""] if len(name) > _NAME_COLUMNS else []) + _wrapped(text, indent) or [""]
            lines.append(one_line("  ", (name, "cyan"), first[len(name) + 2 :]))
            lines += rest
    return [*lines, "", *_wrapped(last_line)] if last_line else lines


def _wrapped(text: str, indent: int = 0) -> list[str]:
    width = min(max(console.width, MIN_COLUMNS), MAX_COLUMNS) - indent
    return [" " * indent + line for line in textwrap.wrap(text, width, break_on_hyphens=False, break_long_words=False)]
