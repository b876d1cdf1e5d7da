"""Write the tables of a sweep into its folder."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from fedbus.agents.tools.analysis.tables import ResultTable, as_csv
from fedbus.agents.tools.analysis.text_tables import (
    as_latex,
    as_markdown,
)
from fedbus.agents.tools.experiments.results import SweepResults
from fedbus.agents.tools.experiments.scores import (
    Measure,
)
from fedbus.agents.tools.experiments.text_table import text_table
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import HEAD_BYTES, check_output

FORMULA = ("=", "+", "-", "@", "\t", "\r")
"""First characters of texts that a spreadsheet would read as a formula."""
_CAPTION = r"[^\n]*(?:one seed|standard deviation over \d+ seeds)"
_OURS = {
    "results.csv": r"(?:[^\n]*,)?seeds,final_\w+_mean,final_\w+_std,",
    "runs.csv": r"(?:[^\n]*,)?seed,final_\w+,best_\w+,final_loss,",
    # The caption follows the rows. If the table is too large for it to be read, the rows have to suffice.
    "table.md": rf"(?:\|[^\n]*\n)+\n{_CAPTION}|(?=.{{{HEAD_BYTES}}})(?:\|[^\n]*\n)+(?:\|[^\n]*)?\Z",
    "table.tex": rf"% {_CAPTION}[^\n]*\n% \\usepackage\{{booktabs\}}\n",
}
"""For each table, a regular expression for the beginning of those that a sweep has written."""


def check_tables(folder: Path) -> None:
    """Check that a sweep may write its tables into this folder.

    Raises:
        OutputTakenError: one of the files exists, and no sweep has written it.
    """
    for name, ours in _OURS.items():
        check_output(folder / name, ours)


def write_tables(results: SweepResults, folder: Path, measure: Measure = "final") -> list[Path]:
    """Write ``results.csv``, ``runs.csv``, ``table.md`` and ``table.tex``, and return their paths.

    Raises:
        OutputTakenError: one of the files exists, and no sweep has written it.
    """
    check_tables(folder)
    table = text_table(results, measure)
    texts = {
        "results.csv": safe_csv(results.table()),
        "runs.csv": safe_csv(results.run_table()),
        "table.md": as_markdown(table),
        "table.tex": as_latex(table),
    }
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        write_atomically(folder / name, text.encode())
    return [folder / name for name in texts]


def safe_csv(table: ResultTable) -> str:
    """Return the table as CSV. An apostrophe precedes texts that a spreadsheet would read as a formula."""
    rows = [tuple(_text(cell) for cell in row) for row in table.rows]
    return as_csv(ResultTable({_text(name): kind for name, kind in table.columns.items()}, rows))


def _text(cell: Any) -> Any:
    if not (isinstance(cell, str) and cell.startswith(FORMULA)):
        return cell
    try:
        float(cell)
    except ValueError:
        return f"'{cell}"
    return cell
