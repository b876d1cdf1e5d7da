"""Lay out the results of a sweep as a table for people, and write it as Markdown or LaTeX."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.core.views.metric import Metric
from fedbus.agents.tools.experiments.grid import in_words
from fedbus.agents.tools.experiments.results import Measure, Spread, SweepResults

SHOWN: tuple[Measure, ...] = ("final", "best", "loss")
"""The measures of a table that shows several."""
NONE = "–"
"""Shown instead of a missing value."""
PLUS_MINUS = " ± "
SHARED = "final accuracy, best accuracy and loss are those of the shared model, not of the personal ones"
_MARKDOWN = re.compile(r"([\\`*_\[\]<>|~$&])")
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
    """A table of texts. The first ``labels`` columns name the settings, and the others have results."""

    caption: str
    headings: list[str]
    rows: list[list[str]]
    labels: int


def text_table(results: SweepResults, measure: Measure = "final") -> TextTable:
    """Return the table of a sweep.

    If the sweep names ``columns``, each cell has the mean and the standard deviation of one measure. Otherwise, there
    is a row for each combination of settings and a column for each measure.
    """
    sweep = results.sweep
    names = [dimension.name for dimension in sweep.dimensions]
    at_rows, at_columns = ([names.index(name) for name in part] for part in (sweep.rows, sweep.columns))
    headings = [short_name(name, names) for name in sweep.rows]
    rows: dict[tuple[str, ...], list[str]] = {}
    if not sweep.columns:
        shown: tuple[Measure, ...] = ("users", *SHOWN) if results.measures_users else SHOWN
        for entry in sweep.entries:
            cells = [cell_of(results, results.spread(entry, each), each, len(entry.runs)) for each in shown]
            rows[tuple(entry.labels[at] for at in at_rows)] = cells
        measures = [heading_of(results, each) for each in shown]
        return _joined(caption_of(results), headings + measures, rows)
    columns: dict[tuple[str, ...], None] = {}
    cells_at: dict[tuple[tuple[str, ...], tuple[str, ...]], str] = {}
    for entry in sweep.entries:
        row, column = (tuple(entry.labels[at] for at in part) for part in (at_rows, at_columns))
        rows[row], columns[column] = [], None
        cells_at[row, column] = cell_of(results, results.spread(entry, measure), measure, len(entry.runs))
    for row, cells in rows.items():
        cells += [cells_at[row, column] for column in columns]
    caption = f"{heading_of(results, measure)}; {caption_of(results, measure)}"
    named = [", ".join(map(in_words, sweep.columns, column)) for column in columns]
    return _joined(caption, headings + named, rows)


def heading_of(results: SweepResults, measure: Measure) -> str:
    """Return the name of a measure, with its unit."""
    has_unit = measure != "loss" and results.metric.is_percentage
    return f"{measure_name(measure, results.metric)}{' (%)' if has_unit else ''}"


def measure_name(measure: Measure, metric: Metric) -> str:
    """Return the name of a measure, such as "best accuracy"."""
    match measure:
        case "loss":
            return "final loss"
        case "users":
            return f"users' {metric.name}"
        case _:
            return f"{measure} {metric.name}"


def caption_of(results: SweepResults, measure: Measure = "final") -> str:
    """Return a sentence about the numbers in the table."""
    seeds = max((len(entry.runs) for entry in results.sweep.entries), default=0)
    text = "one seed" if seeds == 1 else f"mean{PLUS_MINUS}standard deviation over {seeds} seeds"
    return f"{text}; {SHARED}" if results.has_personal and measure != "users" else text


def cell_of(results: SweepResults, spread: Spread | None, measure: Measure, seeds: int) -> str:
    """Format a result, such as "76.4 ± 0.5", and say so if some of its seeds are missing."""
    if spread is None:
        return NONE
    is_percentage = measure != "loss" and results.metric.is_percentage
    parts = [
        f"{100 * value:.1f}" if is_percentage else f"{value:.3f}"
        for value in (spread.mean, spread.deviation)
        if value is not None
    ]
    missing = f" ({spread.seeds} of {seeds} seeds)" if spread.seeds < seeds else ""
    return PLUS_MINUS.join(parts) + missing


def short_name(name: str, names: Sequence[str]) -> str:
    """Return the last part of a setting's dotted name, if no other name ends like it."""
    last = name.rpartition(".")[2]
    return last if [other.rpartition(".")[2] for other in names].count(last) == 1 else name


def as_markdown(table: TextTable) -> str:
    """Return the table as Markdown. Its texts stay text."""
    lines = [[_markdown(cell) for cell in row] for row in (table.headings, *table.rows)]
    widths = [max(3, *map(len, column)) for column in zip(*lines, strict=True)]
    rule = ["-" * width if at < table.labels else "-" * (width - 1) + ":" for at, width in enumerate(widths)]
    padded = [
        [f"{cell:{'<' if at < table.labels else '>'}{widths[at]}}" for at, cell in enumerate(row)] for row in lines
    ]
    text = "".join(f"| {' | '.join(row)} |\n" for row in (padded[0], rule, *padded[1:]))
    return f"{text}\n{_markdown(table.caption)}\n"


def as_latex(table: TextTable) -> str:
    """Return the table as LaTeX, for the package booktabs. Its texts stay text."""
    header, *rows = [_latex_row(row) for row in (table.headings, *table.rows)]
    columns = "l" * table.labels + "r" * (len(table.headings) - table.labels)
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


def _joined(caption: str, headings: list[str], rows: dict[tuple[str, ...], list[str]]) -> TextTable:
    labels = len(next(iter(rows), ()))
    return TextTable(caption, headings, [[*row, *cells] for row, cells in rows.items()], labels)


def _markdown(text: str) -> str:
    return _MARKDOWN.sub(r"\\\1", _one_line(text))


def _latex(text: str) -> str:
    return "".join(_LATEX.get(character, character) for character in _one_line(text))


def _latex_row(cells: Sequence[str]) -> str:
    text = " & ".join(map(_latex, cells))
    # After the end of a row or a rule, LaTeX would read these characters as an option of that command.
    return _LATEX_OPTION.sub(r"{\1}", text) + r" \\"


def _one_line(text: str) -> str:
    """Replace control characters and line breaks, which would end a row."""
    return "".join(character if character.isprintable() else " " for character in text)
