from __future__ import annotations

import base64
import dataclasses
import json
import re
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.events import RoundFailed, RoundStarted, UpdateRejected, UpdateSubmitted
from fedbus.reports.build import NoSuchRunError, build_report, round_report
from fedbus.reports.content import RunReport
from fedbus.reports.text.results import best_in_words, results_in_words
from fedbus.reports.text.rounds import summary_table
from fedbus.reports.write import json_file, render_html, replace_report
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, Stream, assigned, config, planned, run_started, submitted
from tests.unit.reports.runs import CLASSES, IMAGES, a_run, evaluated, model_of


def report_of(**options: bool | int):
    stream, details = a_run(**options)
    return report_on(stream, details)


def report_on(stream: Stream, details: dict[str, Any], **clients: int) -> RunReport:
    """Return the report of the stream's run. ``clients`` are the numbers of started clients, if known."""
    view = RunView.of(stream.events)
    newest = view.newest_evaluation
    known = EvaluationDetails.model_validate(details[newest.details.sha256]) if newest else None
    return build_report(view, known, clients=clients or None)


def test_the_json_has_the_documented_keys(tmp_path: Path):
    path, *_ = replace_report(tmp_path / "new" / "folder", json_file(report_of()))
    content = json.loads(path.read_text())
    documented = {
        *("run", "status", "seed", "users", "images_per_user", "augmentations"),
        *("clients", "base", "rounds", "final", "wall_seconds"),
    }
    assert documented <= content.keys()
    assert content["clients"].keys() == {"browser", "native", "other"}
    assert content["base"].keys() == {"accuracy", "loss", "precision", "recall", "f1", "auc"}
    round_keys = {
        *("round", "accuracy", "loss", "mismatched_images", "trained_images"),
        *("updates_accepted", "updates_missing", "seconds", "model_sha256"),
    }
    assert all(round_keys <= row.keys() for row in content["rounds"])
    assert {"accuracy", "model_sha256"} <= content["final"].keys()


def test_a_round_sums_over_its_accepted_updates_and_is_timed_from_start_to_model():
    first = report_of().rounds[0]
    assert (first.updates_accepted, first.updates_missing, first.updates_rejected) == (2, 0, 1)
    assert (first.mismatched_images, first.trained_images) == (4, 28)
    assert first.seconds == pytest.approx(3.25)
    assert first.evaluation_seconds == pytest.approx(0.5)
    assert first.model_sha256 == model_of(1).sha256


def test_clients_are_counted_by_their_engines_unless_their_numbers_are_given():
    stream, details = a_run()
    assert report_on(stream, details).clients.model_dump() == {"browser": 1, "native": 1, "other": 0}
    assert report_on(stream, details, browser=2, native=0).clients.browser == 2


def test_a_client_with_an_unknown_engine_is_counted_and_included_in_the_times():
    stream, details = a_run()
    for index, stored in enumerate(stream.events):
        if isinstance(stored.event.data, UpdateSubmitted):
            data = stored.event.data.model_copy(update={"engine": "abacus 2"})
            event = stored.event.model_copy(update={"data": data})
            stream.events[index] = dataclasses.replace(stored, event=event)
    report = report_on(stream, details)
    assert report.clients.model_dump() == {"browser": 0, "native": 0, "other": 2}
    assert report.time.overhead_share == report_of().time.overhead_share


def test_time_in_which_clients_do_not_compute_is_overhead():
    report = report_of()
    assert report.time.labelling == pytest.approx(1.5)
    assert (report.time.predict, report.time.train) == (pytest.approx(1.0), pytest.approx(2.0))
    assert report.time.overhead_share == pytest.approx(1 - 3.0 / (2 * report.wall_seconds))


def test_labels_and_per_class_results_are_reported():
    report = report_of()
    assert report.labels is not None
    assert report.labels.dropped == {"unknown": 1}
    assert (report.labels.images, report.labels.prompt_tokens) == (6, 300)
    assert [class_report.name for class_report in report.per_class] == list(CLASSES)
    assert sum(class_report.images for class_report in report.per_class) == IMAGES
    assert report.confusion is not None
    right = sum(report.confusion.final[i][i] for i in range(len(CLASSES)))
    assert right / IMAGES == report.final.accuracy == report.rounds[-1].accuracy


def test_without_evaluation_details_only_the_results_per_class_are_missing():
    stream, details = a_run()
    report = build_report(RunView.of(stream.events), None)
    assert report == report_on(stream, details).model_copy(update={"per_class": (), "confusion": None})


def test_an_open_run_has_a_report():
    stream, details = a_run(rounds=1, finished=False)
    stream.add(RoundStarted(run=RUN, round=2))
    report = report_on(stream, details)
    assert report.status == "running"
    assert report.rounds[1].seconds is None
    assert report.final.model_sha256 == model_of(1).sha256


def test_a_run_that_has_only_started_has_a_report():
    stream = Stream()
    stream.add(run_started(config()))
    report = report_on(stream, {})
    assert report.base is None
    assert report.final.accuracy is None


def test_a_run_without_a_new_model_has_no_comparison():
    stream = Stream()
    stream.add(run_started(config()))
    event, details = evaluated(0, 0.6)
    stream.add(event)
    report = report_on(stream, details)
    assert report.per_class
    assert not report.compared


def test_a_failed_round_is_reported_with_its_reason():
    stream, details = a_run(rounds=1, finished=False)
    stream.add(RoundStarted(run=RUN, round=2))
    stream.add(planned(3, 2, round=2))
    stream.add(RoundFailed(run=RUN, round=2, reason="0 of 3 updates were accepted"))
    report = report_on(stream, details)
    assert report.rounds[1].failed == "0 of 3 updates were accepted"
    assert report.rounds[1].updates_missing == 3


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_user_is_either_accepted_rejected_or_missing_in_a_round_that_has_not_closed(has_failed: bool):
    stream = Stream()
    for data in (run_started(config(users=6)), RoundStarted(run=RUN, round=1), planned(6, 6), *map(assigned, "abcdef")):
        stream.add(data)
    stream.add(submitted("a"))
    for user in "bc":
        attempt = f"seq-{stream.add(submitted(user)).sequence}"
        stream.add(
            UpdateRejected(run=RUN, round=1, user=user, attempt=attempt, code="nonfinite", reason="NaN", client="cli")
        )
    if has_failed:
        stream.add(RoundFailed(run=RUN, round=1, reason="too few"))
    view = RunView.of(stream.events)
    report = round_report(view, view.rounds[1])
    assert (report.updates_accepted, report.updates_rejected, report.updates_missing) == (1, 2, 3)


def test_only_a_failure_with_an_error_code_has_the_field_code():
    stream, details = a_run(rounds=1, finished=False)
    stream.add(RoundStarted(run=RUN, round=2))
    stream.add(planned(3, 2).model_copy(update={"round": 2}))
    stream.add(RoundFailed(run=RUN, round=2, reason="the chunks are gone", code="object_missing"))
    report = report_on(stream, details)
    assert (report.rounds[1].failed, report.rounds[1].code) == ("the chunks are gone", "object_missing")
    assert report.model_dump_json().count('"code"') == 1


def test_events_without_a_start_are_rejected():
    stream, _ = a_run()
    with pytest.raises(NoSuchRunError):
        build_report(RunView.of(stream.events[1:]), None)


def test_the_html_is_the_viewer_with_the_runs_embedded():
    viewer = "<title>fedbus</title><noscript></noscript><!-- runs --><script>1</script>"
    page = render_html(viewer, "<b>shop", [b"one", b"two"])
    assert "<title>&lt;b&gt;shop – fedbus</title>" in page
    found = re.findall(r'<script type="application/fedbus">(.*?)</script>', page)
    assert [base64.b64decode(run) for run in found] == [b"one", b"two"]


def test_a_last_model_that_is_worse_than_the_base_model_is_named():
    report = report_of()
    assert not any("worse" in line for line in results_in_words(report))
    *others, last = report.rounds
    rounds = (*others, last.model_copy(update={"accuracy": 0.25}))
    worse = report.model_copy(update={"rounds": rounds, "result": report.result.model_copy(update={"round": 1})})
    line = f"on test images, round {last.round} is worse than the base model: 25.0% instead of 61.0%"
    assert results_in_words(worse)[-1] == line


def test_the_table_has_a_row_for_the_base_model_and_each_round():
    console = Console(width=120, record=True, file=None, quiet=True)
    table = summary_table(report_of())
    with console.capture() as capture:
        console.quiet = False
        console.print(table)
    text = capture.get()
    assert "base" in text
    assert [line.split()[0] for line in text.splitlines() if line.strip()[:1].isdigit()][:2] == ["1", "2"]
    assert "trained includes augmented copies" in text
    assert f"{report_of().rounds[1].accuracy:.1%}" in text
    best = report_of().best
    assert best is not None
    (marked,) = [line for line in text.splitlines() if "best" in line]
    assert best_in_words(report_of()) == f"best: round {best.round}, {best.accuracy:.1%} on test images"
    assert f"best {best.accuracy:.1%}" in marked
    assert marked.split()[0] == (str(best.round) if best.round else "base")
