"""Write the tables of a sweep or a cross-validation into its folder, as CSV, Markdown and LaTeX."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.bus.process.outputs import Output
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.result_tables.text import TextTable, as_latex, as_markdown
from fedbus.result_tables.typed import ResultTable, as_csv

if TYPE_CHECKING:
    from fedbus.experiments.sweeps.results import SweepResults

_TABLES = Output("tables of an experiment")
_NAMES = ("results.csv", "runs.csv", "curves.csv", "table.md", "table.tex")


def check_tables(folder: Path) -> None:
    """Raise OutputTakenError unless an experiment may write its tables into this folder."""
    _TABLES.check(*(folder / name for name in _NAMES))


def write_tables(results: SweepResults, folder: Path) -> list[Path]:
    """Write ``results.csv``, ``runs.csv``, ``curves.csv``, ``table.md`` and ``table.tex``. See ``write_files``."""
    tables = {"results": results.table(), "runs": results.run_table(), "curves": results.curve_table()}
    return write_files(folder, text_table(results), **tables)


def write_files(folder: Path, table: TextTable, **data: ResultTable) -> list[Path]:
    """Write a CSV file for each name in ``data``, and ``table`` as Markdown and LaTeX. Return their paths.

    Raises:
        OutputTakenError: one of the files is foreign or edited.
    """
    texts = {f"{name}.csv": as_csv(rows) for name, rows in data.items()}
    texts |= {"table.md": as_markdown(table), "table.tex": as_latex(table)}
    return _TABLES.write_all(folder, {name: text.encode() for name, text in texts.items()})
