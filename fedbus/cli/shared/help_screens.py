"""Lay out the help of commands, so that it fits on one screen. ``--help-all`` has everything.

Commands, parameters and contexts are typer's. Their classes differ between its versions, so they are ``Any`` here.
A parameter's ``rich_help_panel`` is the heading of its topic, if it has one, and ``opts[0]`` is its main spelling.
"""

from __future__ import annotations

import inspect
import re
import textwrap
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from rich.console import RenderableType

from fedbus.bus.manual import with_local_pages
from fedbus.cli.shared.console import console, one_line

MAX_LINES = 60
"""Lines of a command's ``--help`` in a terminal with 80 columns. Typer adds an empty one."""
MIN_COLUMNS = 50
MAX_COLUMNS = 120
"""The help is as wide as the terminal, within these limits."""
_NAME_COLUMNS = 22
"""Width of the left column. The text of a longer name begins on the next line."""
_PLACEHOLDERS = {"str": "TEXT", "float": "NUMBER"}
_RANGE = re.compile(r"(; |(?<=\[))([-\d.e]+<=?)?x[<>]=?[-+\d.e]+")
"""The limits that typer adds to its note on a number, as in ``[default: 0; 0<=x<=65535]``."""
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
    parameters = [parameter for parameter in command.params if not parameter.hidden]
    sections: dict[str, list[Row]] = {}
    for parameter in parameters:
        heading = parameter.rich_help_panel or f"{parameter.param_type_name.capitalize()}s"
        sections.setdefault(heading, []).append(option_row(parameter, context))
    if everything or len(_lines(command, context, sections, "")) < MAX_LINES:
        print_help(command, context, sections)
    else:
        _print_main_options(command, context, parameters, main_options)


def _print_main_options(command: Any, context: Any, parameters: list[Any], main_options: Collection[str]) -> None:
    """Print as many of the most important parameters as fit, and name the topics of the others."""

    def is_candidate(parameter: Any) -> bool:
        """Return whether the short help may show a parameter: it belongs to no special topic, or is a main option."""
        return not parameter.rich_help_panel or parameter.opts[0] in main_options

    def rank(parameter: Any) -> tuple[bool, bool]:
        """Sort arguments first, and then the main options."""
        return parameter.param_type_name != "argument", parameter.opts[0] not in main_options

    shown = sorted(filter(is_candidate, parameters), key=rank)
    # Drop the least important parameter until the help fits.
    while True:
        others = [parameter for parameter in parameters if parameter not in shown]
        last_line = "--help-all has details."
        if others:
            topics = dict.fromkeys((other.rich_help_panel or other.opts[0]).lower() for other in others)
            last_line = f"--help-all has details, and {len(others)} more options, on: {', '.join(topics)}."
        brief = {"Main options": [option_row(parameter, context, is_brief=True) for parameter in shown]}
        if len(shown) <= 1 or len(_lines(command, context, brief, last_line)) < MAX_LINES:
            print_help(command, context, brief, last_line)
            return
        shown.pop()


def option_row(parameter: Any, context: Any, *, is_brief: bool = False) -> Row:
    """Return the row of an option or argument. A brief one has only the first sentence and the default."""
    names, text = parameter.get_help_record(context)
    if parameter.param_type_name == "option" and parameter.is_flag:
        names = ", ".join([*parameter.opts, *parameter.secondary_opts])
    # Write placeholders such as <str> and <int range> as TEXT and INT.
    names = re.sub(r"<(\w+)( range)?>", lambda found: _PLACEHOLDERS.get(found[1], found[1].upper()), names)
    text = _RANGE.sub("", text).replace("[; ", "[").removesuffix("[]")
    if is_brief:
        # The default is our own sentence "Default: …", or the note in brackets that typer appends.
        default = re.search(r"Default: [^\[]*|\[default: .*\]|\[required\]", text)
        text = f"{first_sentence(parameter.help or '')} {default[0] if default else ''}"
    return names, " ".join(text.split())


def first_sentence(text: str) -> str:
    """Return the first sentence of a help text."""
    return re.split(r"(?<=\.)\s", " ".join(text.split()), maxsplit=1)[0]


def _lines(command: Any, context: Any, sections: Mapping[str, Iterable[Row]], last_line: str) -> list[RenderableType]:
    """Return the wrapped lines of a help screen: usage, description, the sections in two columns, and the last line."""
    usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
    lines: list[RenderableType] = [one_line(("Usage:", "bold"), f" {usage}")]
    for paragraph in inspect.cleandoc(command.help or "").split("\n\n"):
        lines += ["", *_wrapped(paragraph)]
    for heading, section in sections.items():
        rows = list(section)
        # A name has two blanks on each side.
        indent = min(max(len(name) for name, _ in rows), _NAME_COLUMNS) + 4
        lines += ["", one_line((f"{heading}:", "bold"))]
        for name, text in rows:
            description = _wrapped(text, indent)
            if len(name) > _NAME_COLUMNS or not description:
                description.insert(0, "")
            # The name replaces a part of the first line's indent.
            first, *rest = description
            lines.append(one_line("  ", (name, "cyan"), first[len(name) + 2 :]))
            lines += rest
    return [*lines, "", *_wrapped(last_line)] if last_line else lines


def _wrapped(text: str, indent: int = 0) -> list[str]:
    width = min(max(console.width, MIN_COLUMNS), MAX_COLUMNS) - indent
    text = with_local_pages(text)
    return [" " * indent + line for line in textwrap.wrap(text, width, break_on_hyphens=False, break_long_words=False)]
