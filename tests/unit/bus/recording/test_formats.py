"""Earlier recordings are upgraded, and later ones are refused."""

from __future__ import annotations

import gzip
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from fedbus.agents.core.learning.scores import MAX_LOSS
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.results import LARGEST_LOSS
from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.formats import LaterFormatError, StoredFormat
from fedbus.bus.recording import migration
from fedbus.bus.recording.files import load_recording
from fedbus.bus.recording.migration import FORMAT, upgrade_event
from fedbus.bus.schemas.payload import Payload, new_role, payloads
from tests.conftest import SMALL_RUN
from tests.unit.bus.declarations import temporary_declarations


def rewritten(folder: Path, change: Callable[[list[dict[str, Any]]], None]) -> Path:
    """Write the small recorded run, which has format 1, with changed lines."""
    lines = [json.loads(line) for line in gzip.decompress(SMALL_RUN.read_bytes()).splitlines()]
    change(lines)
    path = folder / "run.jsonl"
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines))
    return path


def diverged(lines: list[dict[str, Any]]) -> None:
    """Set a loss to null, as format 1 wrote the score of a model whose loss was not a number."""
    scores = [line["event"]["data"]["updated"] for line in lines if ".model.evaluated." in line.get("subject", "")]
    scores[-1]["loss"] = None


def test_a_recording_of_format_1_is_read(tmp_path: Path) -> None:
    recording = load_recording(SMALL_RUN)
    assert recording.format == 1
    evaluated = [stored.event.data for stored in recording.events if isinstance(stored.event.data, ModelEvaluated)]
    assert all(event.updated.loss < 10 for event in evaluated)


def test_a_loss_that_format_1_could_not_store_becomes_the_largest_one(tmp_path: Path) -> None:
    recording = load_recording(rewritten(tmp_path, diverged))
    last = [stored.event.data for stored in recording.events if isinstance(stored.event.data, ModelEvaluated)][-1]
    assert last.updated.loss == LARGEST_LOSS == MAX_LOSS
    assert last.base.loss < 10


def test_an_event_of_format_1_is_refused_in_format_2(tmp_path: Path) -> None:
    def change(lines: list[dict[str, Any]]) -> None:
        diverged(lines)
        lines[0]["fedbus-recording"] = 2

    with pytest.raises(MalformedRecordingError, match="loss"):
        load_recording(rewritten(tmp_path, change))


@pytest.mark.parametrize("version", [0, -1, True, "1", None])
def test_a_header_needs_a_format(tmp_path: Path, version: object) -> None:
    path = rewritten(tmp_path, lambda lines: lines[0].update({"fedbus-recording": version}))
    with pytest.raises(MalformedRecordingError, match="header"):
        load_recording(path)


def test_a_later_format_is_refused_whatever_its_header_has(tmp_path: Path) -> None:
    path = tmp_path / "run.jsonl"
    path.write_text(f'{{"fedbus-recording":{FORMAT.number + 1}}}\n')
    with pytest.raises(LaterFormatError, match=f"run.jsonl has format {FORMAT.number + 1}"):
        load_recording(path)


def test_a_summary_of_format_2_stays_one(tmp_path: Path) -> None:
    header = {"fedbus-recording": 2, "include": "view", "summary": True}
    assert load_recording(rewritten(tmp_path, lambda lines: lines[0].update(header))).include == "summary"


def test_upgrades_are_applied_one_after_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "FORMAT", StoredFormat("the recording", 4))
    steps = {1: lambda data: data | {"first": True}, 3: lambda data: data | {"third": "first" in data}}
    with temporary_declarations():
        new_role("porter")
        type(
            "DoorOpened",
            (Payload,),
            {"TYPE": "door.opened", "PUBLISHERS": ("porter",), "UPGRADES": steps, "__module__": __name__},
        )
        event = {"type": "fedbus.door.opened", "data": {}}
        assert upgrade_event(event, 1)["data"] == {"first": True, "third": True}
        assert upgrade_event(event, 2)["data"] == {"third": False}
        assert upgrade_event(event, 4) == event


def test_upgrades_exist_only_for_readable_formats() -> None:
    assert {step for payload in payloads() for step in payload.UPGRADES} <= set(range(1, FORMAT.number))
