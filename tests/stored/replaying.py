"""Replay and report the recordings among the samples."""

from pathlib import Path

import pandas as pd

import fedbus
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.bus.recording.files import load_recording
from tests.support.verified import problems_of


def replayed_to_its_bits(path: Path) -> fedbus.Recording:
    """Return a recording, after checking that a replay and a verification compute each of its models again."""
    recording = fedbus.load_recording(path)
    published = [event.data for event in recording.events() if isinstance(event.data, ModelPublished)]
    outcome = recording.replay()
    assert outcome.differences == []
    assert outcome.models == {event.round: event.model.sha256 for event in published} != {}
    content = load_recording(path)
    assert not problems_of(content.events, content.objects)
    return recording


def assert_same_numbers(old: Path, new: Path) -> None:
    """Check that each table of an old report has the same numbers in a new one, which may have further columns."""
    tables = list(old.glob("*.csv"))
    assert tables
    for table in tables:
        expected = pd.read_csv(table).select_dtypes("number").dropna(axis="columns", how="all")
        found = pd.read_csv(new / table.name)[expected.columns]
        pd.testing.assert_frame_equal(found, expected, rtol=1e-9, obj=table.name)
