from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.core.schemas.draft import Draft
from fedbus.data.errors import PreparationError
from fedbus.demo.storage import check_demo_room
from fedbus.requests.resolving import resolve
from fedbus.requests.sources import RunSources
from fedbus.system.client_mix import ClientMix
from tests.unit.data.test_size_limits import free_on_disks


def test_a_demo_needs_room_for_the_copies_that_it_lacks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    config = resolve(Draft({}), tmp_path).config
    store = tmp_path / "state"
    free_on_disks(monkeypatch, 2_000_000)
    with pytest.raises(PreparationError, match=r"state, which has 2\.0 MB"):
        check_demo_room(config, RunSources(), ClientMix(browser=1), store)
    # An interrupted demo has stored them already.
    store.mkdir()
    with (store / "stored").open("wb") as file:
        file.truncate(10**8)
    check_demo_room(config, RunSources(), ClientMix(browser=1), store)
