"""Raw data are prepared once, and only for a request that can work."""

from __future__ import annotations

import math
from contextlib import closing
from pathlib import Path

import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.agents.core.strategies.registry import register_strategy
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from tests.broker.gateway.test_data import heart, photos


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    (tmp_path / "photos.zip").write_bytes(photos())
    return tmp_path / "photos.zip"


def test_runs_share_their_datasets_until_the_preparer_is_closed(archive: Path) -> None:
    with closing(RunPreparer()) as preparer:
        first, second, other_split = (
            preparer.prepare(
                RunRequest.from_settings({**own, "sources": {"data": archive.name}}, archive.parent)
            ).files.users
            for own in ({}, {"rounds": 3}, {"seed": 1})
        )
        assert first == second != other_split
        assert first.is_dir()
    assert not first.exists()


def test_held_out_examples_can_be_raw_too(archive: Path) -> None:
    held_out = archive.with_name("others.zip")
    held_out.write_bytes(photos(first=3))
    report = fedbus.simulate(data=archive, sources={"held_out": held_out}, rounds=1, workers=1).report()
    assert report.held_out_images == 30


@pytest.mark.parametrize(
    ("settings", "sources", "problem"),
    [
        ({"round": 3}, {}, "no setting round"),
        ({"strategy": "fedavgg"}, {}, "fedavgg"),
        ({}, {"modle": "a/b"}, "sources.modle"),
        ({}, {"held_out": "0.3"}, "held_out=0.3` does not exist"),
        ({}, {"model": 3}, "model"),
        ({"strategy": "median", "protection": True}, {}, "single updates"),
        ({"labelling": {"provider": "recorded"}}, {}, "file"),
        ({}, {"model": "a/b", "artifacts": "c"}, "leave out one"),
        ({}, {"model": "a/b", "data": DEFAULT_USERS_DATA}, "needs photos"),
        ({}, {"model": "a/b", "data": "fotos"}, "fotos does not exist"),
    ],
)
def test_a_wrong_request_is_refused_before_any_work(archive: Path, settings: dict, sources: dict, problem: str) -> None:
    with pytest.raises(fedbus.FedbusError, match=problem):
        RunPreparer(PreparationListener(pytest.fail)).prepare(
            RunRequest.from_settings({**settings, "sources": {"data": archive, **sources}})
        )


def test_photos_without_labels_need_a_model_and_a_labeller(tmp_path: Path) -> None:
    for shade in range(10):
        Image.new("L", (8, 8), shade).save(tmp_path / f"{shade}.png")
    with pytest.raises(fedbus.FedbusError, match=r"both `sources\.model=.*`labelling\.provider="):
        fedbus.simulate(data=tmp_path)


def test_too_many_users_are_refused_before_a_model_is_built(tmp_path: Path) -> None:
    (tmp_path / "heart.csv").write_bytes(heart())
    request = RunRequest.from_settings({"users": 500, "sources": {"data": tmp_path / "heart.csv"}})
    with pytest.raises(fedbus.FedbusError, match="500 users"):
        RunPreparer(data_folder=tmp_path / "data").prepare(request)
    assert not (tmp_path / "data" / "model").exists()


@pytest.mark.large
@pytest.mark.full
def test_an_experiment_on_a_raw_table_finds_its_earlier_runs(tmp_path: Path) -> None:
    (tmp_path / "heart.csv").write_bytes(heart())
    for _ in range(2):
        fedbus.compare("fedavg", "fedadam", data=tmp_path / "heart.csv", rounds=1, seeds=2, out=tmp_path, workers=1)
    assert len(list(tmp_path.rglob("*.jsonl.gz"))) == 4


def test_a_run_file_may_count_the_updates_of_its_quorum() -> None:
    request = RunRequest.from_settings({"users": 4, "quorum": {"fraction": 3}})
    assert RunPreparer().prepare(request).config.quorum.fraction == 0.75


def test_a_run_stores_those_defaults_of_its_strategy_that_an_event_can_hold() -> None:
    class Unusual(FedAvg):
        rate: float = 0.5
        limit: float = math.inf
        layers: tuple[int, ...] = (1, 2)

    request = RunRequest.from_settings({"strategy": register_strategy(Unusual)})
    assert RunPreparer().prepare(request).config.strategy_settings == {"rate": 0.5}
