"""Write the tables of a sweep or a cross-validation into its folder, as CSV, Markdown and LaTeX.

The user chooses the folder, and may have a results.csv of their own there. So a file is replaced only if it begins like
one that an experiment has written.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import HEAD_BYTES, check_output
from fedbus.tools.analysis.result_table import ResultTable, as_csv
from fedbus.tools.analysis.text_tables import TextTable, as_latex, as_markdown
from fedbus.tools.experiments.results_text import text_table

if TYPE_CHECKING:
    from fedbus.tools.experiments.results import SweepResults


_CAPTION = r"[^\n]*(?:one seed|standard deviation over \d+ (?:seeds|folds))"
"""Matches a table's caption up to the words on its seeds or folds."""
_OWN_FILE_PATTERNS = {
    # A CSV file is recognised by its header. In a sweep, the columns of the varied settings come first. The second
    # alternative for results.csv is the header of a cross-validation.
    "results.csv": r"(?:[^\n]*,)?seeds,final_\w+_mean,final_\w+_std,|fold,training_users,",
    "runs.csv": r"(?:[^\n]*,)?seed,final_\w+,best_\w+,final_loss,",
    "curves.csv": r"(?:[^\n]*,)?seed,central,round,megabytes,seconds\b",
    # In Markdown, the caption follows the rows. Only the first HEAD_BYTES of a file are checked, so the second
    # alternative accepts a long table whose rows fill all of these bytes.
    "table.md": rf"(?:\|[^\n]*\n)+\n{_CAPTION}|(?=.{{{HEAD_BYTES}}})(?:\|[^\n]*\n)+(?:\|[^\n]*)?\Z",
    # In LaTeX, two comments come first: the caption, and the package that the table needs.
    "table.tex": rf"% {_CAPTION}[^\n]*\n% \\usepackage\{{booktabs\}}\n",
}
"""For each table, a regular expression for the beginning of those that a sweep or a cross-validation has written."""


def check_tables(folder: Path) -> None:
    """Check that an experiment may write its tables into this folder.

    Raises:
        OutputTakenError: one of the files exists, and no experiment has written it.
    """
    for name, pattern in _OWN_FILE_PATTERNS.items():
        check_output(folder / name, pattern)


def write_tables(results: SweepResults, folder: Path) -> list[Path]:
    """Write ``results.csv``, ``runs.csv``, ``curves.csv``, ``table.md`` and ``table.tex``. See ``write_files``."""
    tables = {"results": results.table(), "runs": results.run_table(), "curves": results.curve_table()}
    return write_files(folder, text_table(results), **tables)


def write_files(folder: Path, table: TextTable, **data: ResultTable) -> list[Path]:
    """Write a CSV file for each name in ``data``, and ``table`` as Markdown and LaTeX. Return their paths.

    Raises:
        OutputTakenError: one of the files exists, and no experiment has written it.
    """
    check_tables(folder)
    texts = {f"{name}.csv": as_csv(rows) for name, rows in data.items()}
    texts |= {"table.md": as_markdown(table), "table.tex": as_latex(table)}
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in texts.items():
        write_atomically(folder / name, text.encode())
    return [folder / name for name in texts]
