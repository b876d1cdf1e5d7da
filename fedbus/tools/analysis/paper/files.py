"""Write a paper's folder: report.html, a CSV file for each table with rows, and an SVG file for each figure."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection
from pathlib import Path

from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.outputs import OutputTakenError, check_output
from fedbus.tools.analysis.fit_tables import FIT_FILES
from fedbus.tools.analysis.paper.blocks import Figure
from fedbus.tools.analysis.paper.data_tables import COLUMNS, study_table
from fedbus.tools.analysis.paper.document import Paper
from fedbus.tools.analysis.paper.entries import sentences
from fedbus.tools.analysis.paper.figures.panel import WIDE, svg_file
from fedbus.tools.analysis.report.write import check_report_outputs
from fedbus.tools.analysis.result_table import as_csv

_FIGURE_NAME = re.compile(r"figure-\d+\.svg")


def write_paper(paper: Paper, folder: Path) -> list[Path]:
    """Replace an earlier report's files, and return the new ones with report.html as the last.

    Raises:
        OutputTakenError: fedbus did not write one of these files. Nothing has changed then.
    """
    contents = {}
    for name in COLUMNS:
        table = study_table(paper.study, name)
        if table.rows:
            contents[f"{name}.csv"] = as_csv(table)
    figures = [block for block in paper.blocks if isinstance(block, Figure)]
    for number, figure in enumerate(figures, 1):
        caption = sentences(*paper.study.warnings, figure.lead, figure.notes)
        contents[f"figure-{number}.svg"] = svg_file(figure.title, caption, figure.draw(WIDE))
    contents["report.html"] = paper.page()

    check_report_outputs(folder)
    beginnings = _beginnings(folder)
    for name, beginning in FIT_FILES.items():
        beginnings[name] = f"{beginning}|{beginnings.get(name, beginning)}"
    for name in contents.keys() & beginnings.keys():
        check_output(folder / name, beginnings[name])
    folder.mkdir(parents=True, exist_ok=True)
    for name, content in contents.items():
        write_atomically(folder / name, content.encode(), durable=False)
    _remove(folder, beginnings, kept=contents)
    return [folder / name for name in contents]


def remove_paper(folder: Path) -> None:
    """Remove the tables and figures of a study, after another run's report has replaced its page."""
    _remove(folder, _beginnings(folder))


def _beginnings(folder: Path) -> dict[str, str]:
    """Return the pattern by which each table and figure of a paper is recognised, by the name of its file."""
    tables = {f"{name}.csv": ",".join(columns) + "\n" for name, columns in COLUMNS.items()}
    figures = [path.name for path in folder.glob("*.svg") if _FIGURE_NAME.fullmatch(path.name)]
    return tables | dict.fromkeys(figures, '<svg class="fedbus"')


def _remove(folder: Path, beginnings: dict[str, str], kept: Collection[str] = ()) -> None:
    for name, beginning in beginnings.items():
        path = folder / name
        if name not in kept and path.is_file() and path.stat().st_size:
            # Somebody else's file of the same name stays.
            with contextlib.suppress(OutputTakenError):
                check_output(path, beginning)
                path.unlink()
