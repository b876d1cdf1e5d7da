"""Everything that describes a run of a regression target names R² and the mean error, and no accuracy."""

from __future__ import annotations

import io

from rich.console import Console

from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.metric import list_heading
from fedbus.api.results import report_of
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.cli.shared.listed_runs import ListedRun, result_note, update_summaries
from fedbus.cli.watching.event_lines import log_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.reports.build import build_report
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import round_rows, table_of
from fedbus.reports.text.rounds import summary_table
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, START, config, planned, run_started
from tests.vectors.view_case import closed, evaluated, published

BASE = Score(accuracy=0, loss=1.5, mean_absolute_error=41_234.5)
NEW = Score(accuracy=0.5, loss=0.5, mean_absolute_error=225)
EVENTS = [
    Stored(at, START, new_event(data, source="test"))
    for at, data in enumerate(
        [
            run_started(config(rounds=2, users=1).model_copy(update={"kind": "regression"})),
            evaluated(0, 0).model_copy(update={"base": BASE, "updated": BASE}),
            planned(1, 1),
            closed(3),
            published(),
            evaluated(1, 0).model_copy(update={"base": BASE, "updated": NEW}),
        ],
        start=1,
    )
]


def shown(content: object) -> str:
    text = io.StringIO()
    Console(file=text, width=200).print(content)
    return text.getvalue()


def test_texts_about_a_run_of_a_regression_target_have_its_metrics() -> None:
    view, runs = RunView(RUN), dict[str, ListedRun]()
    lines = []
    for event in EVENTS:
        view.fold(event)
        update_summaries(runs, event)
        lines.append(log_line(event, view) or "")
    assert lines[1] == "base model: R² 0.000 on 10 test examples"
    assert lines[-1].startswith("round 1: R² 0.500 on test examples (no clear change), mean error 225, loss 0.500, ")
    assert (runs[RUN].quality, result_note(runs[RUN])) == ("R² 0.500", "round 1, no clear change")
    assert [list_heading(kinds) for kinds in ((), ("vectors",), ("vectors", "regression"))] == [
        *("accuracy", "accuracy", "score")
    ]
    texts = [
        shown(RunPicture(view, START, height=40)),
        shown(summary_table(build_report(view, None))),
        report_of(view, None)._repr_html_(),
    ]
    for text in texts:
        assert all(part in text for part in ("R²", "0.500", "mean error", "225"))
        assert "accuracy" not in text
        assert "misclassified" not in text


def test_tables_and_exports_of_a_run_of_a_regression_target_have_its_metrics() -> None:
    view = RunView.of(EVENTS)
    table = table_of(view, "rounds")
    assert list(table.columns)[:3] == ["round", "r2", "loss"]
    assert [dict(zip(table.columns, row, strict=True))["mean_absolute_error"] for row in table.rows] == [41_234.5, 225]
    base, first = (round_metrics(row, view) for row in round_rows(view))
    assert base == {"r2": 0, "loss": 1.5, "mean_absolute_error": 41_234.5}
    assert (first["r2"], "accuracy" in first) == (0.5, False)
