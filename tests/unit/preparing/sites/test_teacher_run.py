"""The names of the classes are enough to start a run at sites with unlabelled photos."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.labels.teacher_file import read_teacher, teacher_bytes
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.labeller.classifiers import open_classifier
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.api.run_settings import request_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.coordinator.site_lookup import with_sites
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.run_toml import as_toml
from fedbus.starting.begin import begin_run
from tests.support.photo_sites import CLASSES, write_teacher


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("coordinator")
    write_teacher(folder / "siglip")
    (folder / "vit").mkdir()
    (folder / "vit" / "config.json").write_text('{"model_type": "vit"}')
    (folder / "classes.csv").write_text("name,description\nrest,everything else\nrust,red\nmoss,lime\n")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(folder / "cache"))
        patch.setenv("HF_HUB_OFFLINE", "1")
        patch.chdir(folder)
        yield folder


def at_sites(request: RunRequest) -> PreparedRun:
    draft = with_sites(request.draft, ("bern", "lyon", "oslo"))
    return RunPreparer().prepare(replace(request, draft=draft, knows_sites=True, is_live=True))


def prepared(model: str | None = "siglip", **settings: Any) -> PreparedRun:
    return at_sites(request_of({"sites": "all", "classes": list(CLASSES), **settings}, None, model))


def new_bus() -> MemoryBus:
    return MemoryBus(EventLog(lambda: datetime.now(UTC)), MemoryObjects())


async def started(bus: MemoryBus, name: str, run: PreparedRun) -> RunStarted:
    return await begin_run(bus, name, run.config, run.sources)


async def test_the_sites_get_the_labellers_teacher_and_the_classes_in_their_order(folder: Path) -> None:
    bus = new_bus()
    start = await started(bus, "parts", prepared(classes=["classes.csv"]))
    dataset = RunDataset.model_validate_json(await bus.objects.get(start.dataset))
    assert dataset.classes == ("rest", "rust", "moss")
    assert dataset.teacher is not None
    teacher = await bus.objects.get(dataset.teacher)
    descriptions = {"rest": "everything else", "rust": "red", "moss": "lime"}
    local: Any = open_classifier("siglip", dataset.classes, LabellerSettings().min_probability, descriptions)
    assert teacher == teacher_bytes(local.teacher)
    assert read_teacher(teacher).classes == ("rust", "moss", "rest")
    assert np.frombuffer(await bus.objects.get(start.base_model), np.float32).any()
    assert (start.config.teaches_sites, start.config.labelling.model) == (True, str(folder / "siglip"))


def test_the_model_can_be_named_as_student_as_teacher_or_as_both(folder: Path) -> None:
    expected = prepared().config
    assert prepared(None, labelling={"model": "siglip"}).config == expected
    assert prepared(None, labelling={"provider": "model:siglip"}).config == expected
    assert prepared(labelling={"provider": "model", "model": str(folder / "siglip")}).config == expected


async def test_its_run_file_starts_the_same_run_with_objects_and_with_sources() -> None:
    bus = new_bus()
    first = await started(bus, "first", prepared(masked=True))
    settings = tomllib.loads(as_toml(first))
    again = await started(bus, "again", at_sites(RunRequest.from_settings(settings)))
    del settings["objects"]
    settings["sources"] = {"classes": list(CLASSES)}
    elsewhere = await started(new_bus(), "elsewhere", at_sites(RunRequest.from_settings(settings)))
    for other in (again, elsewhere):
        assert other.model_copy(update={"run": "first"}) == first


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"labelling": {"provider": "openai"}}, "only a SigLIP can label photos at sites"),
        ({"labelling": {"provider": "truth"}}, "only a SigLIP can label photos at sites"),
        ({"labelling": {"model": "vit"}}, "one encoder is both teacher and student"),
        ({"strategy": "fedavg"}, "cannot use `strategy=fedavg`"),
        ({"like": "schema.json"}, "cannot have `sources.like`"),
        ({"code": "study.py"}, "cannot have `sources.code`"),
        ({"sources": {"data": "photos"}}, "cannot have `sources.data`"),
        ({"model": "vit"}, "needs a SigLIP with both encoders"),
        ({"model": "linear"}, "needs a SigLIP as `sources.model`"),
        ({"best_by": "loss"}, "cannot have `best_by`"),
        ({"classes": ["red"]}, "takes 2 to"),
        ({"classes": None, "labelling": {"provider": "model:siglip"}}, "needs the names of the classes"),
    ],
)
def test_settings_that_cannot_work_are_refused(settings: dict[str, Any], reason: str) -> None:
    with pytest.raises(FedbusError, match=reason):
        prepared(**settings)


def test_a_simulation_of_sites_is_refused() -> None:
    request = replace(request_of({"sites": ["bern"], "classes": list(CLASSES)}, None, None), knows_sites=True)
    with pytest.raises(FedbusError, match="a simulation of sites cannot have a teacher"):
        RunPreparer().prepare(request)
