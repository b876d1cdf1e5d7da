"""Verifies events and objects in memory, as ``fedbus verify`` does with a recording."""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.recording.files import RecordingContent
from fedbus.bus.schemas.envelope import Stored
from fedbus.replays.verify import Problem, verify_recording


def problems_of(events: Iterable[Stored], objects: dict[str, bytes]) -> list[Problem]:
    """Return the problems of a run whose updates and models are all in ``objects``."""
    return without_waiting(verify_recording(RecordingContent("run", "replay", list(events), objects))).problems
