"""Raw data are prepared once, and only for a request that can work."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

import fedbus
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.tools.starting.preparer import RunPreparer
from fedbus.agents.tools.starting.request import RUN_FILE, PreparationListener, RunRequest
from tests.broker.gateway.test_data import photos


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    (tmp_path / "photos.zip").write_bytes(photos())
    return tmp_path / "photos.zip"


def test_runs_share_their_datasets_until_the_preparer_is_closed(archive: Path) -> None:
    with closing(RunPreparer()) as preparer:
        first, second, other_split = (
            preparer.prepare(
                RunRequest({**own, "sources": {"data": archive.name}}, RUN_FILE, archive.parent)
            ).files.users
            for own in ({}, {"rounds": 3}, {"seed": 1})
        )
        assert first == second != other_split
        assert first.is_dir()
    assert not first.exists()


def test_held_out_examples_can_be_raw_too(archive: Path) -> None:
    report = fedbus.simulate(data=archive, sources={"held_out": archive}, rounds=1, workers=1).report()
    assert report.held_out_images == 30


@pytest.mark.parametrize(
    ("settings", "sources", "problem"),
    [
        ({"round": 3}, {}, "no setting round"),
        ({"strategy": "fedavgg"}, {}, "fedavgg"),
        ({}, {"modle": "a/b"}, "modle"),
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
            RunRequest({**settings, "sources": {"data": archive, **sources}}, RUN_FILE)
        )
