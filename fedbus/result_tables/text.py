"""Format a table of texts as Markdown, LaTeX or HTML."""

from __future__ import annotations

import re
from collections.abc import Sequence
from html import escape
from typing import NamedTuple

from fedbus.data.wording import markdown_text, one_line

NONE = "–"
"""Shown instead of a missing value."""
_LATEX_OPTION = re.compile(r"^ *([\[*])")
_LATEX = {
    "\\": r"\textbackslash{}",
    "~": r"\textasciitilde{}",
    "^": r"\textasciicircum{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    "|": r"\textbar{}",
    '"': r"\textquotedbl{}",
    "±": r"$\pm$",
    "²": r"\textsuperscript{2}",
    "–": "--",
    **{character: f"\\{character}" for character in "&%$#_{}"},
}


class TextTable(NamedTuple):
    """A table of texts. The first ``labels`` columns name the rows, and the others have results."""

    caption: str
    headings: Sequence[str]
    rows: Sequence[Sequence[str]]
    labels: int = 1


def as_html(table: TextTable) -> str:
    """Return the table as HTML, for notebooks. Markup in its texts is escaped."""
    head = "".join(f"<th>{escape(heading)}</th>" for heading in table.headings)
    body = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in table.rows)
    caption = f"<caption>{escape(table.caption)}</caption>"
    return f"<table>{caption}<thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def as_markdown(table: TextTable) -> str:
    """Return the table as Markdown. Markup in its texts is escaped."""
    lines = [[markdown_text(cell) for cell in row] for row in (table.headings, *table.rows)]
    # The rule below a heading needs three characters.
    widths = [max(3, *map(len, column)) for column in zip(*lines, strict=True)]
    columns = []
    for index, (cells, width) in enumerate(zip(zip(*lines, strict=True), widths, strict=True)):
        if index < table.labels:
            heading, *body = [cell.ljust(width) for cell in cells]
            rule = "-" * width
        else:
            heading, *body = [cell.rjust(width) for cell in cells]
            rule = ":".rjust(width, "-")
        columns.append([heading, rule, *body])
    text = "".join(f"| {' | '.join(row)} |\n" for row in zip(*columns, strict=True))
    return f"{text}\n{markdown_text(table.caption)}\n"


def as_latex(table: TextTable) -> str:
    """Return the table as LaTeX, for the package booktabs. Special characters in its texts are escaped."""
    header, *rows = [_latex_row(row) for row in (table.headings, *table.rows)]
    columns = "".join("l" if index < table.labels else "r" for index in range(len(table.headings)))
    lines = [
        f"% {_latex(table.caption)}",
        r"% \usepackage{booktabs}",
        rf"\begin{{tabular}}{{{columns}}}",
        r"\toprule",
        header,
        r"\midrule",
        *rows,
        r"\bottomrule",
        r"\end{tabular}",
    ]
    return "\n".join(lines) + "\n"


def _latex(text: str) -> str:
    return "".join(_LATEX.get(character, character) for character in one_line(text))


def _latex_row(cells: Sequence[str]) -> str:
    text = " & ".join(map(_latex, cells))
    # LaTeX would read a leading [ or * as an option of the line break or rule before it. Braces prevent that.
    return _LATEX_OPTION.sub(r"{\1}", text) + r" \\"
