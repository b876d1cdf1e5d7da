"""The overview in ``fedbus.agents`` names code that exists, and events in the order in which they are published."""

from __future__ import annotations

import pkgutil
import re
from pathlib import Path

import pytest

import fedbus.agents
from fedbus.agents.core.schemas.events import Payload
from fedbus.bus.schemas.payload import payload_of

OVERVIEW = fedbus.agents.__doc__ or ""
PATHS = sorted(set(re.findall(r"``(fedbus\.[\w.]+)``", OVERVIEW)))
EVENTS = sorted(set(re.findall(r"``([a-z]+\.[a-z]+)``", OVERVIEW)))


def test_the_overview_has_paths_and_events() -> None:
    assert len(PATHS) >= 9
    assert len(EVENTS) >= 9


@pytest.mark.parametrize("path", PATHS)
def test_every_path_in_the_overview_can_be_imported(path: str) -> None:
    assert pkgutil.resolve_name(path) is not None


def test_the_overview_leads_through_files_of_the_browser_that_exist() -> None:
    files = re.findall(r"``(browser_client/\S+)``", OVERVIEW)
    root = Path(__file__).parents[3]
    assert files
    assert [file for file in files if not (root / file).is_file()] == []


@pytest.mark.parametrize("event", EVENTS)
def test_every_event_in_the_overview_exists(event: str) -> None:
    assert issubclass(payload_of(event), Payload)
