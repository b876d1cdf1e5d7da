"""Which objects a recording takes, and which damage its reader notices."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.recording.files import RecordingContent, RecordingCounts, bus_of, load_recording, record
from tests.support.builders import RUN, Stream, config, ref_of, run_started

EXAMPLES, MODEL, FINAL = b"examples", b"first model", b"the final model"
AT_EDGE = ref_of(b"stays at the edge").model_copy(update={"bucket": "site-north"})
USERS = (UserShard(user="a", shard=ref_of(EXAMPLES)), UserShard(user="b", shard=AT_EDGE))
DATASET = RunDataset(classes=("x", "y"), users=USERS, held_out=None).model_dump_json().encode()


@pytest.fixture
def events() -> list:
    stream = Stream()
    refs = {"dataset": ref_of(DATASET), "artifacts": AT_EDGE, "base_model": ref_of(MODEL)}
    stream.add(run_started(config()).model_copy(update=refs))
    stream.add(RunFinished(run=RUN, status="completed", rounds=1, final_model=ref_of(FINAL)), after_s=3)
    return stream.events


@pytest.fixture
def bus(events: list) -> MemoryBus:
    objects = {ref_of(data).sha256: data for data in (EXAMPLES, MODEL, FINAL, DATASET, b"unused")}
    return bus_of(RecordingContent(RUN, "all", events, objects))


async def _only_final(_: object) -> list:
    return [ref_of(FINAL)]


@pytest.mark.parametrize(
    ("options", "include", "objects"),
    [
        ({}, "replay", [DATASET, MODEL, FINAL]),
        ({"include": "all"}, "all", [DATASET, MODEL, EXAMPLES, FINAL]),
        ({"include": "all", "expired": lambda _: {ref_of(DATASET).sha256}}, "all", [MODEL, FINAL]),
        ({"select": _only_final}, "summary", [FINAL]),
        ({"select": _only_final, "expired": lambda _: {ref_of(FINAL).sha256}}, "summary", []),
    ],
)
async def test_examples_are_recorded_only_on_request_and_only_for_this_account(
    bus: MemoryBus, events: list, tmp_path: Path, options: dict, include: str, objects: list[bytes]
) -> None:
    path = tmp_path / "run.jsonl.gz"
    assert await record(bus, RUN, path, **options) == RecordingCounts(2, len(objects))
    loaded = load_recording(path)
    assert (loaded.run, loaded.include, loaded.events, [*loaded.objects.values()]) == (RUN, include, events, objects)
    assert path.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("damaged", "line"),
    [
        (lambda text: text[:-1], 6),
        (lambda text: text[: text.rindex('{"ref"')], 5),
        (lambda text: text.replace('"events":2', '"events":3'), 6),
        (lambda text: text.replace('"sequence":2', '"sequence":1'), 3),
        (lambda text: text.replace('"run":"run"', '"run":"other"', 1), 2),
        (lambda text: text.replace('"subject":"', '"subject":"x', 1), 2),
        (lambda text: text.replace('"base64":"Z', '"base64":"Y'), 5),
        (lambda text: text.replace(f'"size":{len(FINAL)},', '"size":1,'), 6),
    ],
)
async def test_damage_is_refused_with_its_line(
    bus: MemoryBus, tmp_path: Path, damaged: Callable[[str], str], line: int
) -> None:
    path = tmp_path / "run.jsonl"
    await record(bus, RUN, path)
    path.write_text(damaged(path.read_text()))
    with pytest.raises(MalformedRecordingError, match=f"line {line}:"):
        load_recording(path)
