"""The plans of released commits replay with the rules of their time, and their results keep their numbers."""

import json
from pathlib import Path

import pytest

import fedbus
from fedbus.replays.earlier_rules import with_recorded_refusals
from fedbus.statistics.studies.results import RefusedResult
from tests.stored.replaying import assert_same_numbers, replayed_to_its_bits
from tests.stored.unpacking import unpack_sample
from tests.support.planned_trial import SITES


@pytest.mark.parametrize(
    ("commit", "name", "may_have_misread"),
    [("c3590a83f", "trial", True), ("b24d00ce7", "trial", False), ("b24d00ce7", "doubts", False)],
)
def test_a_plan_replays_and_keeps_its_results(commit: str, name: str, may_have_misread: bool, tmp_path: Path) -> None:
    unpack_sample("plans", commit, tmp_path)

    replayed_to_its_bits(tmp_path / f"{name}.jsonl").save_report(tmp_path / "new")

    assert_same_numbers(tmp_path / f"{name}-report", tmp_path / "new")
    page = (tmp_path / "new/report.html").read_text()
    assert ("at the sites of this study may have misread" in page) == may_have_misread
    assert "No row left" not in page


def test_the_first_plan_file_gives_the_same_stored_plan_and_the_same_numbers(tmp_path: Path) -> None:
    unpack_sample("plans", "c3590a83f", tmp_path)
    sites = {name: tmp_path / f"{name}.csv" for name in SITES}

    new = fedbus.simulate(sites=sites, plan=tmp_path / "plan.toml", approve_small_cells=True)

    assert new.view.started.base_model == fedbus.load_recording(tmp_path / "trial.jsonl").view.started.base_model
    new.recording.save_report(tmp_path / "new")
    assert_same_numbers(tmp_path / "trial-report", tmp_path / "new")
    assert new.table("medians").median_from.notna().all()
    assert "may have misread" not in (tmp_path / "new/report.html").read_text()


def test_a_plan_replays_with_the_results_that_it_gave_despite_the_outlines(tmp_path: Path) -> None:
    path = unpack_sample("plans", "b24d00ce7", tmp_path) / "doubts.jsonl"
    header, started, *others = path.read_text().splitlines(keepends=True)
    # Without the sites' summaries, the start would have had no findings, and only the joins would show the doubts.
    line = json.loads(started)
    del line["event"]["data"]["findings"]
    path.write_text("".join([header, f"{json.dumps(line)}\n", *others]))
    replayed_to_its_bits(path)


def test_the_doubts_of_which_an_old_plan_only_warned_stop_a_new_one(tmp_path: Path) -> None:
    folder = unpack_sample("plans", "b24d00ce7", tmp_path) / "doubts"
    sites = {name: folder / f"{name}.csv" for name in SITES}
    with pytest.raises(fedbus.FedbusError, match="sex has different codes"):
        fedbus.simulate(sites=sites, plan=folder / "plan.toml", approve_small_cells=True)


@pytest.mark.parametrize(
    ("reason", "is_accepted"),
    [("The earlier version of fedbus at bern merges the categories of 'arm'", True), ("At bern, 'arm' is rare", False)],
)
def test_a_replay_accepts_only_the_refusal_for_an_outdated_site(reason: str, is_accepted: bool, tmp_path: Path) -> None:
    made = fedbus.load_recording(unpack_sample("plans", "b24d00ce7", tmp_path) / "doubts.jsonl").view.study_result
    recorded = made.model_copy(update={"results": (RefusedResult(reasons=(reason,)), *made.results[1:])})
    assert with_recorded_refusals(made, recorded) == (recorded if is_accepted else made)
