"""A recording replays with the rules of the version that made it.

Commit c6f98618 simulated ``batch_norm_c6f98618.jsonl.gz``: a model with one batch norm of four channels, ``fedavgm``,
and a training function that sets all variances to 0.1. In round 3, one of the three users adds 1,000 to a weight.
"""

from __future__ import annotations

from pathlib import Path

import numpy as np

from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.bus.recording.files import load_recording
from fedbus.replays.replay import replay_run
from tests.support.verified import problems_of


def test_negative_variances_and_an_absurd_update_replay_to_the_same_bits() -> None:
    recording = load_recording(Path(__file__).with_name("batch_norm_c6f98618.jsonl.gz"))
    published = [stored.event.data for stored in recording.events if isinstance(stored.event.data, ModelPublished)]
    _, second, third = (np.frombuffer(recording.objects[each.model.sha256], "<f4") for each in published)
    assert (second[-4:] < 0).all()
    assert third[0] > 100
    outcome = replay_run(recording.events, recording.objects)
    assert not outcome.differences
    assert outcome.models == {each.round: each.model.sha256 for each in published}
    assert not problems_of(recording.events, dict(recording.objects))
