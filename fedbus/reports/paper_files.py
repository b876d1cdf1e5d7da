"""Produce a paper's files: report.html, a CSV file for each table with rows, and an SVG file for each figure."""

from __future__ import annotations

from fedbus.reports.write import REPORT_HTML
from fedbus.result_tables.typed import as_csv
from fedbus.runs.views.run import RunView
from fedbus.statistics.paper.blocks import Figure
from fedbus.statistics.paper.data_tables import COLUMNS, study_table
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.paper.entries import sentences
from fedbus.statistics.paper.figures.panel import WIDE, svg_file


def paper_files(paper: Paper) -> dict[str, bytes]:
    """Return the files by name, with report.html as the last."""
    texts = {}
    for name in COLUMNS:
        table = study_table(paper.study, name)
        if table.rows:
            texts[f"{name}.csv"] = as_csv(table)
    figures = [block for block in paper.blocks if isinstance(block, Figure)]
    for number, figure in enumerate(figures, 1):
        caption = sentences(*paper.study.warnings, figure.lead, figure.notes)
        texts[f"figure-{number}.svg"] = svg_file(figure.title, caption, figure.draw(WIDE))
    texts[REPORT_HTML] = paper.page()
    return {name: text.encode() for name, text in texts.items()}


def paper_of(view: RunView) -> Paper | None:
    """Return the paper of a study whose result the view has, and None for any other run."""
    if view.study_result is None or view.started is None:
        return None
    return Paper(view.study_result, view.run, is_rehearsal=view.started.simulated is not None)
