"""``fedbus replay`` with another strategy or without users shows what the recorded models would have been."""

from __future__ import annotations

import csv
import dataclasses
from pathlib import Path

import pytest
from typer.testing import CliRunner, Result

import fedbus
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.recording.files import load_recording
from fedbus.cli.main import app
from fedbus.replays.what_if import OtherAggregation, WhatIf
from tests.support.small_data import few_held_out

USERS = 4


@pytest.fixture(scope="module")
def recording(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("recorded") / "run.jsonl"
    small = ("--users", str(USERS), "--examples", "5", "--rounds", "2", "--held-out", str(few_held_out()))
    options = ("--workers", "1", "--record", str(path), "--include", "all", "--strategy", "fedavg")
    result = CliRunner().invoke(app, ["simulate", *small, *options])
    assert result.exit_code == 0, result.output
    return path


def replay(*arguments: object) -> Result:
    return CliRunner().invoke(app, ["replay", *map(str, arguments)], env={"COLUMNS": "200"})


def test_the_recorded_strategy_gives_the_recorded_scores(recording: Path) -> None:
    run = fedbus.load_recording(recording)
    table = run.what_if(strategy="fedavg")
    recorded = run.table("rounds").iloc[1:]
    assert table["accuracy"].tolist() == table["recorded_accuracy"].tolist() == recorded["accuracy"].tolist()
    assert table["loss"].tolist() == pytest.approx(recorded["loss"].tolist())


def test_the_influence_of_a_user_is_the_difference_that_its_update_makes(recording: Path) -> None:
    run = fedbus.load_recording(recording)
    influence = run.influence(round=2)
    user = influence.iloc[0]
    left_out = run.what_if(without=[user["user"]]).iloc[1]
    assert len(influence) == USERS
    assert influence["loss_change"].is_monotonic_increasing
    assert user["loss"] == pytest.approx(left_out["loss"])
    assert user["loss_change"] == pytest.approx(left_out["recorded_loss"] - left_out["loss"])


def test_the_command_writes_its_table_as_csv(recording: Path, tmp_path: Path) -> None:
    out = tmp_path / "median.csv"
    result = replay(recording, "--strategy", "median", "--without", "user-001", "-o", out)
    assert result.exit_code == 0, result.output
    assert "median instead of fedavg, without user-001" in result.stdout
    assert "Each round starts from its recorded model" in result.stdout
    first, _ = csv.DictReader(out.read_text().splitlines())
    assert (first["round"], first["updates"]) == ("1", str(USERS - 1))
    assert first["loss"] != first["recorded_loss"]


def test_each_user_is_left_out_in_turn(recording: Path) -> None:
    result = replay(recording, "--without", "each")
    assert result.exit_code == 0, result.output
    assert all(f"user-00{index}" in result.stdout for index in range(USERS))
    assert "round 2, the most helpful update first" in result.stdout


def test_other_users_can_be_left_out_as_well(recording: Path) -> None:
    result = replay(recording, "--without", "each", "--without", "user-001")
    assert result.exit_code == 0, result.output
    assert "without user-001, influence of each user's update" in result.stdout
    assert "user-000" in result.stdout
    assert result.stdout.count("user-001") == 1


def test_a_recording_without_updates_or_examples_names_the_command_that_records_them(recording: Path) -> None:
    recorded = load_recording(recording)
    with pytest.raises(ObjectMissingError, match="has no updates") as caught:
        WhatIf(dataclasses.replace(recorded, include="summary"))
    assert "--include all" in caught.value.hint
    started = recorded.events[0].event.data
    assert isinstance(started, RunStarted)
    dataset = RunDataset.model_validate_json(recorded.objects[started.dataset.sha256])
    del recorded.objects[dataset.held_out.sha256]
    with pytest.raises(ObjectMissingError, match="has no test examples") as caught:
        WhatIf(recorded).by_round(OtherAggregation("median"))
    assert "--include all" in caught.value.hint


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--strategy", "median", "--strategy", "fedadam"), "choose one --strategy"),
        (("--strategy", "median", "--agent", "gateway"), "--agent repeats the recorded decisions"),
        (("--round", "1"), "--round needs --without each"),
        (("-o", "a.csv"), "--out is for the table"),
        (("--without", "bob"), "it has those of user-000"),
    ],
)
def test_options_that_do_not_fit_are_refused(recording: Path, arguments: tuple[str, ...], message: str) -> None:
    result = replay(recording, *arguments)
    assert result.exit_code
    assert message in " ".join(f"{result.output} {getattr(result.exception, 'hint', '')}".split())
