"""A run is started, labelled, recorded and analysed on the bus in memory, with the code that a broker's runs use."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path

import pytest
from pydantic import SecretStr

from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.schemas.events import ImagesLabelled, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig, TrainingSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller.providers import Provider
from fedbus.agents.labeller.service import Labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.recording.files import load_recording, record
from fedbus.bus.schemas.envelope import Stored
from fedbus.requests.sources import RunObjects, RunSources
from fedbus.runs.steering import cancel_run
from fedbus.starting.begin import RunNameTakenError, begin_run
from tests.support.small_data import sources
from tests.unit.agents.labeller.label_server import label_server

RUN = "run"


@pytest.fixture
def bus() -> MemoryBus:
    return MemoryBus(EventLog(lambda: datetime.now(UTC)), MemoryObjects())


def config(users: int, images: int, **labelling: object) -> RunConfig:
    return RunConfig(
        users=users,
        images_per_user=images,
        labelling=LabellingSpec.model_validate(labelling),
        training=TrainingSpec(augmentation=default_augmentation()),
    )


async def start_and_label(
    bus: MemoryBus, settings: RunConfig, labeller: LabellerSettings, data: RunSources | None = None
) -> RunStarted:
    """Start a run and label it, without waiting for anybody."""
    started = await begin_run(bus, RUN, settings, data or sources(), awaits_labeller=False)
    (event,) = [stored for stored in bus.log if stored.event.data == started]
    await Labeller(bus, labeller).handle(event)
    return started


def labels_in(events: list[Stored]) -> dict[str, tuple[int | None, ...]]:
    payloads = [stored.event.data for stored in events]
    return {data.user: data.labels for data in payloads if isinstance(data, ImagesLabelled)}


async def test_a_run_is_started_labelled_and_recorded(bus: MemoryBus, tmp_path: Path) -> None:
    started = await start_and_label(bus, config(5, 4, error_rate=0.0), LabellerSettings())
    await record(bus, RUN, tmp_path / "run.jsonl", include="all")
    recording = load_recording(tmp_path / "run.jsonl")
    assert recording.events == list(bus.log)
    dataset = RunDataset.model_validate_json(recording.objects[started.dataset.sha256])
    assert dataset.truth is not None
    truth = json.loads(recording.objects[dataset.truth.sha256])
    assert labels_in(recording.events) == {user: tuple(labels) for user, labels in truth.items()}
    assert {user.shard.sha256 for user in dataset.users} <= recording.objects.keys()
    first = recording.events[0].event
    assert {stored.event.causationid for stored in recording.events[1:]} == {first.id}


async def test_recorded_labels_are_used(bus: MemoryBus, tmp_path: Path) -> None:
    (tmp_path / "labels.json").write_text(json.dumps({"user-000": ["Bag", "coat"], "user-001": ["sandal", None]}))
    labeller = LabellerSettings(labels_file=tmp_path / "labels.json")
    await start_and_label(bus, config(2, 2, provider="recorded"), labeller)
    assert labels_in(list(bus.log)) == {"user-000": (8, 4), "user-001": (5, None)}


async def test_a_vision_model_labels_the_users(bus: MemoryBus, tmp_path: Path) -> None:
    with label_server("t-shirt", "bag") as server:
        labeller = LabellerSettings(
            cache=tmp_path / "labels.sqlite", openai_api_key=SecretStr("key"), openai_base_url=server.url
        )
        await start_and_label(bus, config(2, 2, provider="openai"), labeller)
    found = labels_in(list(bus.log))
    assert found.keys() == {"user-000", "user-001"}
    assert {label for labels in found.values() for label in labels} <= {0, 8}


async def test_an_image_classifier_labels_the_users(bus: MemoryBus, tmp_path: Path) -> None:
    model = DEFAULT_ARTIFACTS / "base"
    started = await start_and_label(
        bus, config(2, 5, provider=f"model:{model}"), LabellerSettings(cache=tmp_path / "labels.sqlite")
    )
    events = [stored.event.data for stored in bus.log if isinstance(stored.event.data, ImagesLabelled)]
    assert {(event.provider, event.model) for event in events} == {("model", str(model))}
    dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    assert dataset.truth is not None
    truth = json.loads(await bus.objects.get(dataset.truth))
    pairs = [pair for event in events for pair in zip(event.labels, truth[event.user], strict=True)]
    assert len(pairs) == 10
    # The classifier was trained on such images, and is right about more than two thirds of them.
    assert sum(label == true for label, true in pairs) >= 5


async def test_a_run_that_cannot_be_labelled_has_failed(bus: MemoryBus, tmp_path: Path) -> None:
    await start_and_label(bus, config(2, 2, provider="recorded"), LabellerSettings(labels_file=tmp_path / "none"))
    last = list(bus.log)[-1].event.data
    assert isinstance(last, RunFinished)
    assert (last.status, last.rounds) == ("failed", 0)


async def test_a_run_starts_again_from_its_objects(bus: MemoryBus) -> None:
    settings = config(2, 2)
    first = await begin_run(bus, RUN, settings, sources())
    with pytest.raises(RunNameTakenError):
        await begin_run(bus, RUN, settings, sources())
    objects = RunObjects(dataset=first.dataset.name, artifacts=first.artifacts.name, base_model=first.base_model.name)
    again = await begin_run(bus, "again", settings, objects)
    assert (again.dataset, again.artifacts, again.base_model) == (first.dataset, first.artifacts, first.base_model)
    assert (await cancel_run(bus, "again")).status == "cancelled"


@pytest.mark.parametrize(("cancelled_at", "labelled"), [("user-001", 2), ("user-002", 4), (None, 5)])
async def test_a_cancelled_run_is_labelled_only_to_the_end_of_the_current_group(
    bus: MemoryBus, monkeypatch: pytest.MonkeyPatch, cancelled_at: str | None, labelled: int
) -> None:
    asked = []

    def in_pairs(labeller: SimulatedLabeller) -> Provider:
        async def label(user: UserShard) -> UserLabels:
            asked.append(user.user)
            if user.user == cancelled_at:
                await cancel_run(bus, RUN)
            return labeller.label(user.user)

        return Provider(label, users_at_once=2)

    monkeypatch.setattr("fedbus.agents.labeller.service.truth_provider", in_pairs)
    await start_and_label(bus, config(5, 2), LabellerSettings())
    assert sorted(asked) == [*labels_in(list(bus.log))] == [f"user-{index:03}" for index in range(labelled)]
